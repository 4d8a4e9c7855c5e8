//! Questions and orders to servers, sentinels and proxies, with the checks that make them safe.

pub(crate) mod addresses;
pub(crate) mod identities;
pub mod keyspace;
pub(crate) mod memory;
pub mod names;
pub mod orders;
pub mod servers;
pub mod slot_copies;
pub(crate) mod spare_marks;
pub(crate) mod withheld;
pub(crate) mod witnesses;
pub(crate) mod write_ack;
