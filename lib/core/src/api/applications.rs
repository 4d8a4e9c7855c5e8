//! Signs of applications that are connected wrongly.

use serde::{Deserialize, Serialize};

/// A field that the dashboard adds to a master's `INFO`: the clients that bypass the proxies.
pub const WRITERS_FIELD: &str = "codis_direct_writers";
/// A field that the dashboard adds to each server's `INFO` if it has `migration_allow_eviction`.
pub const EVICTION_FIELD: &str = "codis_allows_eviction";

/// The recent requests of one kind that a proxy has refused with `CROSSSLOT`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CrossSlotErrors {
    /// The command.
    pub command: String,
    /// The host of the clients, and their name if they have one.
    pub client: String,
    /// The number of requests.
    pub count: u64,
}

/// How clients reach a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientPorts {
    /// The URL of its port for keys, without a password or a database; `None` without a TCP port.
    pub url: Option<String>,
    /// The connections that its Sentinel port has recently refused.
    pub sentinel_refusals: u64,
}
