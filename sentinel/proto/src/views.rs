//! Views: what a sentinel reports to clients and operators.
//!
//! `queries` builds the types of `view` from the machine's state, and `blocked` lists what would
//! prevent a failover now. `event` defines the published events, from which `history` records each
//! failover.

pub(crate) mod blocked;
pub mod event;
pub(crate) mod history;
pub(crate) mod queries;
pub mod view;
