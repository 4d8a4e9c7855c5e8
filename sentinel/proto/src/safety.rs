//! Data safety: the rules that keep a failover from losing acknowledged writes.
//!
//! `leases` stops proxies from writing to a deposed master, and `in_sync` tracks the replicas that
//! have every acknowledged write. `restart` and `unreplicated` detect missing data, and
//! `loss` decides whether a promotion may proceed without it. These modules gather the evidence and
//! keep the timers; [`crate::rules`] decides, and `invariants` checks the result. `fence` makes
//! late orders to servers harmless, and `fsync` makes a new master sync its writes.

mod fence;
mod fsync;
pub(crate) mod in_sync;
pub(crate) mod invariants;
pub(crate) mod leases;
pub(crate) mod loss;
pub(crate) mod older;
pub(crate) mod restart;
pub(crate) mod sites;
pub(crate) mod unreplicated;
