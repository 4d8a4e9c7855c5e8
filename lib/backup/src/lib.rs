//! The formats of backups, and the decisions about them
//! (`docs/design/0038-order-of-backups.md`).
//!
//! A writer adds cuts to an [`index`]. The [`catalog`] has the last index of each backup, and says
//! what can be restored. [`plan`] chooses the cuts of a restore, and [`log`] finds their files.
//! [`prune`] decides what may be deleted.

#![forbid(unsafe_code)]

pub mod catalog;
pub mod digest;
pub mod history;
pub mod index;
pub mod log;
pub mod newer;
pub mod plan;
pub mod prune;
mod record;
pub mod replay;
pub mod slots;

/// How far two correct clocks may differ.
const SKEW_MS_MAX: i64 = 300_000;
