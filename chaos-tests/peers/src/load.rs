//! The history of a client load, and its checker.

pub mod checker;
mod history;

pub use history::{History, Lane, LaneKind, Op, Outcome};
