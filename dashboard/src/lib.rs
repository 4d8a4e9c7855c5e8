//! The codis-dashboard daemon: one authority for slots, groups and proxies.
//!
//! The problem: whoever owns the cluster's records must talk to many peers, any of which may hang,
//! and must never let one of them stop the rest. The idea: one value decides
//! ([`codis_topom::Dashboard`]) and one task owns it ([`owner`]). It carries out what the value
//! orders, each call in a task of its own ([`calls`]), and publishes snapshots. Everybody else
//! reads snapshots and sends requests ([`state`]). Each Redis server and sentinel has a task that
//! watches it ([`pollers`], [`sentinels`]).
//!
//! Of several dashboards one leads, under a term that every write and every call to a proxy carries
//! ([`lease`], [`store`]); the others pass calls on to it ([`standby`]).
//!
//! Invariants: no lock is held over a network call; a change is stored before anybody acts on it;
//! the epoch of a group never falls; nothing of a term outlives it; no API call waits longer than
//! its stated limit for a peer.

#![forbid(unsafe_code)]

pub mod api;
pub mod audit;
pub mod calls;
pub mod claims;
pub mod cli;
pub mod config;
pub mod context;
pub mod copies;
mod counters;
pub mod failure;
pub mod groups;
pub mod health;
pub mod keyed;
pub mod keyspace;
pub mod lease;
pub mod lock;
mod maintenance;
pub mod metrics;
pub mod mover;
pub mod names;
pub mod orders;
pub mod owner;
mod pins;
pub mod pollers;
pub mod polls;
pub mod promote;
pub mod proxies;
pub mod rebalance;
pub mod run;
pub mod sentinels;
pub mod servers;
pub mod standby;
pub mod state;
pub mod stats;
pub mod store;
pub mod timer;
mod trends;
mod write_ack;
