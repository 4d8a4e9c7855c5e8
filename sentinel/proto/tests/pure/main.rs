//! A quorum of machines on a small perfect network.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod checkpoints;
mod demotions;
mod epochs;
mod failover;
mod fence;
mod forget;
mod fsync;
mod handover;
mod hardened;
mod history;
mod identities;
mod in_sync;
mod leases;
mod links;
mod loss;
mod minority;
mod names;
mod never_synced;
mod older;
mod parked;
mod power_cut;
mod reboot;
mod refresh;
mod refused;
mod rejoin;
mod restarted;
mod returning;
mod rules;
mod scale;
mod second;
mod server;
mod sites;
mod stalls;
mod standing;
mod storms;
mod timing;
mod unreachable;
mod votes;
mod world;
mod writes;
