//! What the integration tests of several crates share: real processes that end with the test, real
//! coordinators, ports of their own, and clients that are small enough to see what is on the wire.
//!
//! Only tests depend on it, so it stops where they would: at the first thing that does not work.

#![allow(
    clippy::unwrap_used,
    clippy::new_without_default,
    missing_docs,
    reason = "it is part of tests: they stop where it stops, and read it rather than its pages"
)]

pub mod again;
pub mod backup;
pub mod certs;
pub mod condition;
pub mod disk;
pub mod double;
pub mod ensemble;
pub mod http;
pub mod import;
pub mod need;
pub mod operator;
pub mod oracle;
pub mod plain;
pub mod process;
pub mod product;
pub mod proxy_double;
pub mod redis;
mod remote;
pub mod repeat;
pub mod seeds;
pub mod shared;
pub mod sites;
pub mod state;
pub mod stores;
pub mod tool;
pub mod unsafe_partition;
pub mod wait;

pub use codis_bed_macros::test;
pub use codis_cluster::testing::skip::part as skip;
pub use codis_peers::{fake, load, relay, session};
