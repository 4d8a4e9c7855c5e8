//! A drop-in replacement for redis-sentinel that publishes each topology change immediately.
//!
//! The pure state machine in `codis-sentinel-proto` makes all decisions. This crate provides its
//! I/O: configuration ([`conf`]), durable state ([`state`]), connections ([`links`]), the command
//! port ([`port`]) with its users ([`acl`]), subscribers ([`pubsub`]), scripts ([`scripts`]), TLS
//! (`tls`) and the log ([`log`]). One task, the event loop in [`node`], owns the machine and
//! executes its effects.

mod acl;
mod args;
mod checkpoints;
mod conf;
pub mod fuzzing;
mod history;
mod infos;
mod links;
mod log;
mod metrics;
mod node;
mod port;
mod process;
mod pubsub;
mod random;
mod scripts;
mod simulate;
mod start;
mod state;
mod supervisor;
mod wall;

pub use conf::load::Loader;
pub use start::main;
