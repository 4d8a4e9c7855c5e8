//! Hosts, zones and spares.

pub mod hosts;
pub mod sites;
pub mod spares;
pub mod succession;
