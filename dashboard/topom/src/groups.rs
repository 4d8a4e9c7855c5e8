//! Changes of the members and the master of a group.

pub mod admission;
pub mod handover;
pub mod inquiry;
pub mod promote;
pub mod sync;
