//! The pure sentinel: down detection, votes, epochs, failover, candidate choice, hello, events.
//!
//! [`Machine`] is a value. The shell feeds it an [`Input`] with the time of its arrival, drains
//! [`Effect`]s until there are none, and wakes it no later than [`Machine::poll_timeout`]. It owns
//! no socket, no clock and no randomness but a seeded generator, so a simulator can run a whole
//! quorum of them through faults byte for byte the same way twice.

#![forbid(unsafe_code)]
#![warn(clippy::wildcard_enum_match_arm)]

mod core;
mod detection;
mod disk;
mod election;
mod failover;
mod instance;
mod master;
mod membership;
mod operator;
mod safety;
mod schedule;
mod views;

pub mod effect;
pub mod ids;
pub mod input;
pub mod machine;
pub mod persist;
pub mod settings;
pub mod timing;

pub use detection::info;
pub use election::epochs;
pub use failover::refresh as anew;
pub use membership::{hello, hosts, recorded};
pub use views::{event, view};

pub use effect::{Auth, Command, Effect, ReconfigScript};
pub use input::{
    CannotTell, Channel, Configuration, DisconnectReason, Input, Opinion, OrderProbe, OrderRefusal,
    PingReply, Reply, WriteProbe, WriteRefusal,
};
pub use machine::Machine;
