//! Which group owns each slot, and how slots migrate.

pub mod cut;
pub mod goal;
pub mod mover;
pub mod pins;
pub mod rebalance;
pub mod tally;
