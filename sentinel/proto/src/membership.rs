//! Membership: which servers and sentinels belong to a master, and at which addresses.
//!
//! `discovery` learns them from hellos, and `forget` removes instances that have been gone for
//! long. `identity` checks the id of each server, and `resolve` looks host names up. `recorded`
//! follows the members that a dashboard has on record.

pub(crate) mod discovery;
pub(crate) mod forget;
mod identity;
mod recorded;
pub(crate) mod resolve;
