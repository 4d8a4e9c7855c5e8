//! The state that the tasks of one term share, and the right to lead.
//!
//! [`context`] joins the parts. [`state`] is the handle of the machine, and [`polls`] has the last
//! answers of all peers. A dashboard without the [`lock`] is a [`standby`].

pub(crate) mod audit;
pub(crate) mod claims;
pub(crate) mod context;
pub(crate) mod cuts;
pub(crate) mod findings;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod polls;
pub(crate) mod probes;
pub(crate) mod proxies;
pub(crate) mod scan;
pub(crate) mod standby;
pub(crate) mod state;
