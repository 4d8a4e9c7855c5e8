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

pub use route_state::{Problem, RouteState};
pub use set::{SlotSet, WORDS as SLOT_WORDS};
pub use table::{BackendId, Hold, Method, Migration, Route, Table};
pub use write_lease::WriteLease;
