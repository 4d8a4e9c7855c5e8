//! The connections to servers: what is queued and in flight on them, when a write is confirmed,
//! and what is retried. [`pool::Backends`] is the entry point.

pub(crate) mod answered;
mod backlog;
pub(crate) mod companions;
pub(crate) mod conn;
mod deadlines;
mod delays;
pub(crate) mod dial;
pub(crate) mod exclusive;
mod flow;
mod forgotten;
mod isolation;
pub(crate) mod lease;
pub(crate) mod link;
pub(crate) mod loss;
pub(crate) mod marks;
pub(crate) mod notices;
pub(crate) mod plain;
pub(crate) mod pool;
pub(crate) mod refused;
mod reply_limit;
mod reroute;
pub(crate) mod retry;
pub(crate) mod rights;
pub(crate) mod scripts;
mod settle;
mod undecided;
pub(crate) mod write_acks;
