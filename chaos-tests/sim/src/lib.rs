//! Seeded simulator of the pure machines together.
//!
//! Each run is one world in virtual time, with one network and one plan of faults. Sentinels,
//! dashboards, the table and the leases of proxies, the start decision of servers and the rule that
//! ends a slot copy are the product's own code. Their shells, the coordinator and the Redis
//! servers, with keys, replication offsets and disks, are simulated. A [`profile::Profile`] selects
//! the parts that run and the faults. Safety is checked after every step, and liveness after the
//! faults have ended ([`check`]).
//!
//! A run is a function of its seed and its profile. Every line of its event log can go into
//! a digest: two runs are the same byte for byte exactly when their digests are.
//!
//! Servers know no terms, so a late order of a former leader is executed once (docs/design/0005).
//! The keys that it touches are not checked from then on, and are counted as `tainted`. A group
//! with an in-sync set has no such exception: its orders may arrive arbitrarily late.

#![forbid(unsafe_code)]

mod brain;
pub mod check;
mod dashboard;
mod disk;
mod fault;
mod keyspace;
mod moment;
mod net;
mod node;
pub mod outcome;
mod plan;
pub mod profile;
mod proxy;
mod queue;
mod rng;
pub mod runner;
pub mod sabotage;
mod show;
mod stock;
mod store;
pub mod trace;
mod view;
mod weights;
mod wire;
mod world;
