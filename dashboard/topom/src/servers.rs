//! Decisions about single servers: their ids, settings, syncs and health.

pub mod contents;
pub mod fsync;
pub mod identities;
pub mod orders;
pub mod parking;
pub mod replication;
pub mod resync;
pub mod settings;
pub mod slowness;
pub mod writers;
