//! A quorum of machines on a small perfect network.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod anew;
mod epochs;
mod failover;
mod forget;
mod handover;
mod hardened;
mod history;
mod in_step;
mod leases;
mod links;
mod loss;
mod names;
mod refused;
mod rejoin;
mod restarted;
mod returning;
mod scale;
mod second;
mod server;
mod stalls;
mod storms;
mod timing;
mod votes;
mod world;
mod writes;
