//! The side of the servers: connections, what is in flight on them, and what is sent again.

pub(crate) mod answered;
pub mod conn;
mod deadlines;
pub mod dial;
pub mod held;
pub mod lane;
pub(crate) mod lease;
pub mod link;
pub mod loss;
pub(crate) mod marks;
pub mod refused;
pub mod retry;
pub mod write_acks;
