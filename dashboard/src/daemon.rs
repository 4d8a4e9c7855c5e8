//! The process: its start, the [`owner`] of the machine, and the machine's [`calls`].

pub(crate) mod calls;
pub(crate) mod cli;
pub(crate) mod metrics;
pub(crate) mod owner;
pub(crate) mod run;
