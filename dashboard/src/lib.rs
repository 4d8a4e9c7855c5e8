//! The codis-dashboard daemon: one authority for slots, groups and proxies.
//!
//! The owner of the cluster's records talks to many peers. Any of them may hang, and none may delay
//! the others. So one state machine decides ([`codis_topom::Dashboard`]), and one task owns it
//! ([`owner`]). That task executes the machine's effects, each call in its own task ([`calls`]),
//! and publishes snapshots. All other code reads snapshots and sends requests ([`state`]). Each
//! Redis server and sentinel has a task that watches it ([`pollers`], [`sentinels`]).
//!
//! Of several dashboards one leads, under a term that every write and every call to a proxy carries
//! ([`lease`], [`store`]); the others pass calls on to it ([`standby`]).
//!
//! Invariants: no lock is held across a network call; a change is stored before it takes effect;
//! the epoch of a group never falls; nothing of a term outlives it; no API call waits for a peer
//! longer than its stated limit.

#![forbid(unsafe_code)]

pub mod api;
pub mod audit;
mod backups;
pub mod calls;
pub mod claims;
pub mod cli;
pub mod config;
pub mod context;
pub mod copies;
mod counters;
mod deprecated;
pub mod failure;
mod findings;
pub mod groups;
pub mod health;
mod hosts;
mod identities;
mod inspect;
pub mod keyed;
mod keys;
pub mod keyspace;
pub mod lease;
pub mod lock;
mod maintenance;
mod membership;
pub mod metrics;
pub mod mover;
pub mod names;
mod options;
pub mod orders;
pub mod owner;
mod parking;
mod pins;
pub mod pollers;
pub mod polls;
pub mod promote;
pub mod proxies;
pub mod rebalance;
mod recover;
mod replaced;
mod replication;
pub mod resync;
mod run;
pub mod sentinels;
mod server_settings;
pub mod servers;
mod spares;
pub mod standby;
pub mod state;
pub mod stats;
pub mod store;
pub mod timer;
mod witnesses;
mod write_ack;
