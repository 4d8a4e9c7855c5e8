//! The I/O that all Codis HA daemons share: HTTP, settings, logging, metrics and shutdown.
//!
//! A daemon's `main` reads its settings ([`config`]), starts [`telemetry`], determines its address
//! ([`host`]), and then serves ([`http::serve`]) until [`shutdown::Shutdown`] is requested. This
//! crate makes no decisions about a cluster.

pub mod beat;
pub mod build;
pub mod config;
pub mod daemon;
#[cfg(debug_assertions)]
pub mod fault;
pub mod file;
pub mod host;
pub mod http;
pub mod identity;
pub mod metrics;
pub mod peer;
pub mod pidfile;
pub mod probes;
pub mod process;
pub mod resolver;
pub mod secret;
pub mod sentinels;
pub mod shutdown;
pub mod signals;
pub mod telemetry;
pub mod timers;
pub mod tls;
pub mod unsafe_tcp;
pub mod usage;
pub mod watchdog;
