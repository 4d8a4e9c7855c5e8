//! Membership: which servers and sentinels belong to a master, and at which addresses.
//!
//! `discovery` exchanges the messages that `hello` defines, and `forget` removes instances that
//! have been gone for long. `hosts` and `resolve` map host names to addresses. `recorded` holds the
//! members that a dashboard has on record.

pub(crate) mod discovery;
pub(crate) mod forget;
pub mod hello;
pub mod hosts;
mod identity;
pub mod recorded;
pub(crate) mod resolve;
