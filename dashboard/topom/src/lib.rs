//! Decides everything that a dashboard decides, as plain values.
//!
//! Codis 3.2 mixes rules with network calls under one lock, so a slow peer blocks every decision.
//! Here the rules are functions and small state machines over one value, the [`Cluster`]. An edit
//! is checked against it and returns record [`Change`]s. A machine (a promotion, the queue of sync
//! actions, the row of a proxy) takes events and returns effects. The shell stores, calls and
//! waits; this crate does none of that.
//!
//! Invariants: a decision is an effect to store it before it is an effect to act on it; the epoch
//! held for a group never falls; one proxy's row knows nothing of another's.

#![forbid(unsafe_code)]
#![warn(clippy::wildcard_enum_match_arm)]

pub mod admission;
pub mod adopt;
pub mod aliases;
pub mod blocked;
pub mod confirm;
pub mod cut;
pub mod dashboard;
pub mod edit;
pub mod forget;
pub mod form;
pub mod forms;
pub mod fsync;
pub mod goal;
pub mod handover;
pub mod hosts;
pub mod identities;
pub mod inquiry;
pub mod judge;
pub mod leader;
pub mod mover;
pub mod orders;
pub mod parking;
pub mod pins;
pub mod promote;
pub mod pulse;
pub mod rebalance;
pub mod recover;
pub mod replication;
pub mod resync;
pub mod row;
pub mod server_settings;
pub mod sites;
pub mod slowness;
pub mod spares;
mod stamp;
pub mod succession;
pub mod sync;
pub mod tally;
pub mod watchlist;
pub mod write_ack;
pub mod writers;

mod arrivals;
mod change;
mod cluster;
mod holders;
mod refusal;

pub use change::Change;
pub use cluster::{Cluster, Records};
pub use dashboard::Dashboard;
pub use refusal::Refusal;
