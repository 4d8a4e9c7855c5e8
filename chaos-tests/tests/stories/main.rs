//! The promises of the README, on real processes. `make test` runs these.
//!
//! A story needs only what `make up` needs: no root, and no program but ours and `redis-server`.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue fails")]

mod applications;
mod backup;
mod differential;
mod failover;
mod import;
mod in_flight;
mod members;
mod migration;
mod recovery;
mod restart;
mod sites;
mod spares;
