//! Failure detection: how a sentinel watches its instances and decides that one is down.
//!
//! `link` owns the connections and sends PING. `report` polls INFO, which `info` parses. `down`
//! turns both into S_DOWN and O_DOWN, and `stall` discounts the time in which this process did not
//! run.

pub(crate) mod down;
pub mod info;
pub(crate) mod link;
pub(crate) mod report;
pub(crate) mod stall;
