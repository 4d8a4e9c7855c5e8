//! The settings, the store and small tools. Nothing here knows of leadership or of peers.

pub mod config;
pub(crate) mod counters;
pub mod failure;
pub(crate) mod options;
pub mod store;
pub mod task_per_key;
pub mod timer;
