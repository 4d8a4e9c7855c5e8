//! The state that the tasks of one term share, and the right to lead.
//!
//! [`context`] joins the parts. [`state`] is the handle of the machine, and [`polls`] has the last
//! answers of all peers. A dashboard without the [`lock`] is a [`standby`].

pub mod audit;
pub mod claims;
pub mod context;
pub(crate) mod cuts;
pub(crate) mod findings;
pub mod lease;
pub mod lock;
pub mod polls;
pub(crate) mod probes;
pub mod proxies;
pub(crate) mod scan;
pub mod standby;
pub mod state;
