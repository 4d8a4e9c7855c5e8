//! Questions and orders to servers, sentinels and proxies, with the checks that make them safe.

pub(crate) mod addresses;
pub(crate) mod identities;
pub(crate) mod keyspace;
pub(crate) mod memory;
pub(crate) mod names;
pub(crate) mod orders;
pub(crate) mod servers;
pub(crate) mod slot_copies;
pub(crate) mod spare_marks;
pub(crate) mod withheld;
pub(crate) mod witnesses;
pub(crate) mod write_ack;
