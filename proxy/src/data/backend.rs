//! The connections to servers: what is queued and in flight on them, when a write is confirmed,
//! and what is retried. [`pool::Backends`] is the entry point.

pub(crate) mod answered;
mod backlog;
pub(crate) mod companions;
pub mod conn;
mod deadlines;
mod delays;
pub mod dial;
pub(crate) mod exclusive;
mod flow;
mod forgotten;
mod isolation;
pub(crate) mod lease;
pub mod link;
pub mod loss;
pub(crate) mod marks;
pub(crate) mod notices;
pub(crate) mod plain;
pub mod pool;
pub mod refused;
mod reply_limit;
mod reroute;
pub mod retry;
pub(crate) mod rights;
pub(crate) mod scripts;
mod settle;
mod undecided;
pub mod write_acks;
