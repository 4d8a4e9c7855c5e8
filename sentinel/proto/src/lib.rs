//! The pure sentinel: down detection, votes, epochs, failover, candidate choice, hello, events.
//!
//! [`Machine`] is a pure state machine. The shell passes it each [`Input`] with its arrival time,
//! drains all [`Effect`]s, and wakes it no later than [`Machine::poll_timeout`]. It has no sockets,
//! no clock and only a seeded random generator, so a simulator can run a whole quorum through
//! faults deterministically.
//!
//! The modules form six floors, and a module imports only those before it. A tidy test has their
//! order.
//!
//! 1. *Plain types*: inputs, effects, settings and parsed replies.
//! 2. [`rules`]: the safety rules, as functions without timers.
//! 3. *Parts* own state: the links, the disk, and the parts of one master.
//! 4. *Subjects* combine parts, as methods of that master: detection, elections, failover.
//! 5. The [`machine`] has the entry points, and calls the subjects in their order.
//! 6. *Views* answer queries.

#![forbid(unsafe_code)]
#![warn(clippy::wildcard_enum_match_arm)]

// Plain types.
pub mod effect;
pub mod epochs;
pub mod event;
pub mod fence;
pub mod hello;
pub mod hosts;
pub mod ids;
pub mod info;
mod input;
pub mod persist;
mod recorded;
mod schedule;
mod scripts;
pub mod settings;
pub mod timing;
mod unfit;
pub mod view;

// Rules.
pub mod rules;

// Parts.
mod core;
mod disk;
mod history;
mod holders;
mod link;
mod master;
mod stall;

// Subjects.
mod detection;
mod election;
mod failover;
mod membership;
mod reports;
mod safety;

// The machine.
pub mod machine;
pub mod refresh;

// Views.
mod views;

pub use effect::{Auth, Command, Effect, ReconfigScript};
pub use input::{
    CannotTell, Channel, Configuration, DisconnectReason, Input, Opinion, OrderProbe, OrderRefusal,
    PingReply, Reply, TcpAcks, WriteProbe, WriteRefusal,
};
pub use machine::Machine;
pub use machine::standing::Standing;
