//! Network peers for tests and drills.

pub mod load;
pub mod session;
