//! Reports: what a sentinel publishes about one master.
//!
//! `state` describes the master and its instances, `blocked` lists what would prevent a failover
//! now, and `history` records each failover from its events.

mod blocked;
mod history;
pub(crate) mod state;
