//! codis-ha: promotes a replica in place of a dead master, for products without sentinels.
//!
//! Without sentinels, nothing else detects a dead master. The codis-ha of Codis 3.2 acts on a
//! single poll by a single observer: it removes proxies that paused for a second, and deletes old
//! masters from their groups and shuts them down. Here [`judge`] requires several consecutive polls
//! and independent checks (the dashboard's polls, a direct PING, and the link state that the
//! replicas report), and does nothing in case of doubt.
//!
//! Invariants: nothing is ever removed or shut down; a product with sentinels is left to them; a
//! server is never overwritten unless its data is known to belong to its group; there is at most
//! one action per interval; an unreachable dashboard is retried.
//!
//! With `-c` the program is instead the [`watchdog`] of one server, for sets behind twemproxy.

#![forbid(unsafe_code)]

mod act;
mod cli;
mod judge;
mod probe;
mod watch;
mod watchdog;

pub use cli::main;
