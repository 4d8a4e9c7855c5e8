//! What an operator requests: changes of several steps, and searches.

pub(crate) mod assignments;
pub(crate) mod groups;
pub(crate) mod hosts;
pub(crate) mod inspect;
pub(crate) mod key_search;
pub(crate) mod maintenance;
pub(crate) mod pins;
pub(crate) mod promote;
pub(crate) mod rebalance;
pub(crate) mod recover;
pub(crate) mod server_settings;
pub(crate) mod spares;
pub(crate) mod zones;
