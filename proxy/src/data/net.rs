//! Sockets, their buffers, and readiness.

pub(crate) mod buffer;
pub(crate) mod outgoing;
pub(crate) mod packets;
pub(crate) mod peers;
pub(crate) mod poller;
pub(crate) mod ready_set;
pub(crate) mod socket;
pub(crate) mod stream;
pub(crate) mod tls;
pub(crate) mod unsafe_io;
