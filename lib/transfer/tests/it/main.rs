//! Copies between real servers, while clients write.

#![allow(missing_docs, clippy::unwrap_used, reason = "tests")]

mod caches;
mod comparison;
mod conditions;
mod faults;
mod flushes;
mod follow;
mod large;
mod load;
mod migrations;
mod pins;
mod replicas;
mod snapshots;
