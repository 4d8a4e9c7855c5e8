//! The settings, the store and small tools. Nothing here knows of leadership or of peers.

pub(crate) mod config;
pub(crate) mod counters;
pub(crate) mod failure;
pub(crate) mod options;
pub(crate) mod store;
pub(crate) mod task_per_key;
pub(crate) mod timer;
