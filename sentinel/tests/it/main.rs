//! The sentinel as a process, with real Redis servers and stock sentinels on loopback addresses.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod acl;
mod acl_quorum;
mod alerts;
mod candidates;
mod checking;
mod clients;
mod command_table;
mod conf_properties;
mod config;
mod debug;
mod differential;
mod disks;
mod durability;
mod failover;
mod forget;
mod handover;
mod hard_scripts;
mod hardened;
mod history;
mod included;
mod metrics;
mod mixed;
mod names;
mod nat;
mod passwords;
mod port;
mod refused;
mod restarted;
mod rewriting;
mod scripts;
mod second;
mod simulated;
mod starting;
mod support;
mod tls;
mod unix;
mod writes;
