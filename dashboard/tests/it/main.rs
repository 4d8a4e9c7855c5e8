//! The daemon against real Redis servers, sentinels and proxies; doubles stand in only for peers
//! that hang, lie or repeat themselves.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod access;
mod addresses;
mod adoption;
mod api;
mod audit;
mod bad_input;
mod blocked;
mod bring_up;
mod chosen;
mod crash;
mod description;
mod doubles;
mod epochs;
mod files;
mod fresh;
mod hung;
mod hung_all;
mod joining;
mod leadership;
mod lock;
mod lost_state;
mod metrics;
mod min_replicas;
mod mixed;
mod moves;
mod pins;
mod poll;
mod promotion;
mod proxies;
mod recount;
mod servers;
mod shape;
mod stalled;
mod stock;
mod syncing;
mod unlisted;
mod watching;
