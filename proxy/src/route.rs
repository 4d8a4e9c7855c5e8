//! Which backend a slot's requests go to, as a value: no socket, no clock.
//!
//! [`RouteState`] is what the control side holds and changes: slots as the dashboard filled them,
//! and the master of each group with its epoch. [`Table`] is the immutable snapshot of it that the
//! workers route by.

mod members;
mod route_state;
mod set;
mod table;
mod write_lease;

pub(crate) use route_state::{Problem, RouteState};
pub(crate) use set::{SlotSet, WORDS as SLOT_WORDS};
pub(crate) use table::{BackendId, Hold, Method, Route, Table};
pub(crate) use write_lease::WriteLease;
