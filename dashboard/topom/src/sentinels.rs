//! What the sentinels should watch, and what follows from their reports.

pub mod adopt;
pub mod blocked;
pub mod confirm;
pub mod forget;
pub mod watchlist;
pub mod write_ack;
