//! The data path: what happens between a client's bytes and a backend's bytes.
//!
//! A request passes [`client`], which finds it in the bytes of a socket, [`commands`], which
//! answers, splits or routes it, and [`backend`], which sends it to the server that has its key.
//! Its reply takes the same way back, to the place in the session's ring ([`client::ring`]) that
//! waits for it.
//! [`slots`] holds requests back while routes change and slots migrate. Each [`worker`] is a thread
//! with a runtime, a listener, sessions and connections of its own. No task, lock or allocation is
//! spent on a single request.

pub mod backend;
pub mod client;
pub mod commands;
pub mod net;
pub mod reply;
pub mod request;
pub mod routing;
pub mod session;
pub mod shared;
pub mod stats;
pub mod worker;

#[doc(hidden)]
pub use self::request::raw;

#[doc(hidden)]
pub mod slots {
    pub use super::routing::{migrate, parking};
    pub use super::shared::{drained, fence};
}
