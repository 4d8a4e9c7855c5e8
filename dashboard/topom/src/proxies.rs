//! The slot table and the liveness of each proxy.

pub mod form;
pub mod form_cache;
pub mod pulse;
pub(crate) mod row;
