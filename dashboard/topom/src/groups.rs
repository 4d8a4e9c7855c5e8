//! Changes of the members and the master of a group.

pub mod admission;
pub(crate) mod handover;
pub mod inquiry;
pub mod promote;
pub(crate) mod sync;
