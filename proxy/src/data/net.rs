//! Sockets, their buffers, and readiness.

pub mod buffer;
pub mod outgoing;
pub(crate) mod packets;
pub(crate) mod peers;
pub mod poller;
pub mod ready_set;
pub mod socket;
pub mod stream;
pub(crate) mod tls;
pub mod unsafe_io;
