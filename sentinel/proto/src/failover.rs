//! Failover: how the elected leader replaces a master.
//!
//! `steps` drives the sequence, and `candidate` selects the replica. A manual failover also uses
//! `catch_up` or `handover`. `switch` adopts the new address, and `reconf` points the other
//! replicas at it, through `redirect`. `interrupted` completes the promotion of a lost leader.

pub(crate) mod candidate;
pub(crate) mod catch_up;
pub(crate) mod handover;
pub(crate) mod interrupted;
pub(crate) mod reconf;
pub(crate) mod redirect;
pub(crate) mod steps;
pub(crate) mod switch;
