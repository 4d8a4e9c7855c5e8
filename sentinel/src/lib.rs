//! A drop-in replacement for redis-sentinel that publishes each topology change immediately.
//!
//! The pure state machine in `codis-sentinel-proto` makes all decisions. This crate provides its
//! I/O: configuration ([`conf`]), durable state ([`state`]), connections ([`links`]), the command
//! port ([`port`]) with its users ([`acl`]), subscribers ([`pubsub`]), scripts ([`scripts`]), TLS
//! ([`tls`]) and the log ([`log`]). One task, the event loop in [`node`], owns the machine and
//! executes its effects.

pub mod acl;
pub mod args;
pub mod conf;
pub mod fuzzing;
pub use codis_core::glob;
pub mod history;
pub mod infos;
pub mod links;
pub mod log;
pub mod metrics;
pub mod node;
pub mod port;
pub mod process;
pub mod pubsub;
pub mod random;
pub mod scripts;
pub mod simulate;
pub mod start;
pub mod state;
pub mod supervisor;
pub use codis_runtime::tls;
pub mod wall;

pub use codis_runtime::resolver;
