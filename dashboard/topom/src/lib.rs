//! Decides everything that a dashboard decides, as plain values.
//!
//! Codis 3.2 mixes rules with network calls under one lock, so a slow peer blocks every decision.
//! Here the rules are functions and small state machines over one value, the [`Cluster`]. An edit
//! is checked against it and returns record [`Change`]s. A machine (a promotion, the queue of sync
//! actions, the row of a proxy) takes events and returns effects. The shell stores, calls and
//! waits; this crate does none of that.
//!
//! The modules are subjects. Each imports only those before it: [`records`], [`judge`],
//! [`servers`], [`edit`], [`sentinels`], [`proxies`], [`slots`], [`groups`], [`placement`],
//! [`leader`], [`dashboard`] and [`recover`].
//!
//! Invariants: a decision is an effect to store it before it is an effect to act on it; the epoch
//! held for a group never falls; one proxy's row knows nothing of another's.

#![forbid(unsafe_code)]
#![warn(clippy::wildcard_enum_match_arm)]

pub mod dashboard;
pub mod edit;
pub mod groups;
pub mod judge;
pub mod leader;
pub mod placement;
pub mod proxies;
pub mod records;
pub mod recover;
pub mod sentinels;
pub mod servers;
pub mod slots;

pub use dashboard::Dashboard;
pub use records::change::{Change, Edit};
pub use records::cluster::{Cluster, Records};
pub use records::refusal::Refusal;
