//! The records of a product as one value, and the changes to them.

pub mod aliases;
pub(crate) mod arrivals;
pub(crate) mod change;
pub(crate) mod cluster;
pub(crate) mod holders;
pub(crate) mod refusal;
pub(crate) mod stamp;
