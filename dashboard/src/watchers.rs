//! Tasks that run for a whole term, and the status that follows from what they see.
//!
//! The [`pollers`] only read. The others keep one property of the peers in line with the records.

pub(crate) mod backups;
pub(crate) mod contents;
pub(crate) mod fsync;
pub(crate) mod health;
pub(crate) mod membership;
pub(crate) mod migrations;
pub(crate) mod parking;
pub(crate) mod placement;
pub(crate) mod pollers;
pub(crate) mod replaced;
pub(crate) mod replication;
pub(crate) mod resync;
pub(crate) mod sentinels;
pub(crate) mod stats;
mod visits;
