//! The protocol holds within the bounds, and needs each of its rules and assumptions.

mod assumptions;
mod bounds;
mod checks;
mod safeguards;
