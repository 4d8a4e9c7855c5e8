//! Copies between real servers, while clients write.

#![allow(missing_docs, clippy::unwrap_used, reason = "tests")]

mod comparison;
mod faults;
mod follow;
mod large;
mod load;
mod replicas;
mod snapshots;
