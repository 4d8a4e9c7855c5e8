//! Failover: how the elected leader replaces a master.
//!
//! `steps` drives the sequence. `candidate` selects the replica, and `unfit` names the reasons to
//! refuse one. A manual failover also uses `refresh`, and `catch_up` or `handover`. `orders` checks
//! that servers accept the commands, `switch` adopts the new address, and `reconf` points the other
//! replicas at it, through `redirect`. `interrupted` completes the promotion of a lost leader.

pub(crate) mod candidate;
pub(crate) mod catch_up;
pub(crate) mod handover;
pub(crate) mod interrupted;
pub(crate) mod orders;
pub(crate) mod reconf;
pub(crate) mod redirect;
pub mod refresh;
pub(crate) mod steps;
pub(crate) mod switch;
pub(crate) mod unfit;
