//! The codis-dashboard daemon: one authority for slots, groups and proxies.
//!
//! The owner of the cluster's records talks to many peers. Any of them may hang, and none may delay
//! the others. So one state machine decides ([`codis_topom::Dashboard`]), and one task owns it
//! ([`daemon::owner`]). That task executes the machine's effects, each call in its own task
//! ([`daemon::calls`]), and publishes snapshots. All other code reads snapshots and sends requests
//! ([`term::state`]). Each Redis server and sentinel has a task that watches it ([`watchers`]).
//!
//! Of several dashboards one leads, under a term that every write and every call to a proxy carries
//! ([`term::lease`], [`base::store`]); the others pass calls on to it ([`term::standby`]).
//!
//! The source has layers: `base`, `term`, `peers`, `watchers`, `operations`, `api` and `daemon`.
//! Each imports only those before it, and no modules of a layer import each other in a cycle.
//!
//! Invariants: no lock is held across a network call; a change is stored before it takes effect;
//! the epoch of a group never falls; nothing of a term outlives it; no API call waits for a peer
//! longer than its stated limit.

#![forbid(unsafe_code)]

mod api;
mod base;
mod daemon;
mod operations;
mod peers;
mod term;
mod watchers;

pub use daemon::cli::main;
pub use operations::groups::WAIT_MAX;
