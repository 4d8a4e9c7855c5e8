//! The pure sentinel: down detection, votes, epochs, failover, candidate choice, hello, events.
//!
//! [`Machine`] is a pure state machine. The shell passes it each [`Input`] with its arrival time,
//! drains all [`Effect`]s, and wakes it no later than [`Machine::poll_timeout`]. It has no sockets,
//! no clock and only a seeded random generator, so a simulator can run a whole quorum through
//! faults deterministically.

#![forbid(unsafe_code)]
#![warn(clippy::wildcard_enum_match_arm)]

mod core;
mod deprecated;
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
pub mod fence;
pub mod ids;
pub mod input;
pub mod machine;
pub mod persist;
pub mod rules;
pub mod settings;
pub mod timing;

#[allow(deprecated, reason = "this path is the deprecated one")]
pub use deprecated::anew;
pub use detection::info;
pub use election::epochs;
pub use failover::refresh;
pub use membership::{hello, hosts, recorded};
pub use views::{event, view};

pub use effect::{Auth, Command, Effect, ReconfigScript};
pub use input::{
    CannotTell, Channel, Configuration, DisconnectReason, Input, Opinion, OrderProbe, OrderRefusal,
    PingReply, Reply, TcpAcks, WriteProbe, WriteRefusal,
};
pub use machine::Machine;
pub use safety::leases::Standing;
