//! The process: its start, the [`owner`] of the machine, and the machine's [`calls`].

pub mod calls;
pub mod cli;
pub mod metrics;
pub mod owner;
pub(crate) mod run;
