//! Failure detection: how a sentinel decides that an instance is down.
//!
//! `report` polls INFO. `down` turns that and the PINGs of [`crate::link`] into S_DOWN and O_DOWN.

pub(crate) mod down;
pub(crate) mod report;
