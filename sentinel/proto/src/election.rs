//! Elections: which sentinel may run a failover, and in which epoch.
//!
//! `leader` is the candidate's side and `vote` the voter's. `rejoin` keeps a sentinel that lost its
//! state from voting twice.

pub(crate) mod leader;
pub(crate) mod rejoin;
mod resign;
pub(crate) mod vote;
