//! What a proxy reports about clients that delay each other.

use serde::{Deserialize, Serialize};

use super::ProxyStats;

/// All statistics of a proxy. Callers list the fields of [`ProxyStats`], so new ones go here.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FullProxyStats {
    /// The members that have no field here.
    #[serde(flatten)]
    pub stats: ProxyStats,
    /// Its overloaded servers; `None` if the proxy does not detect them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overloads: Option<Vec<Overload>>,
    /// Its failed probes of new connections; `None` if it sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_probes: Option<Vec<crate::probes::Failure>>,
    /// Whether its reads need a lease under `"sync"`; `None` if it does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases_reads: Option<bool>,
    /// Its settings for reads; `None` if it does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<crate::defaults::ReadSettings>,
    /// How its clients reach it; `None` if it does not say.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ports: Option<super::ClientPorts>,
    /// The keyed digest of its users; empty without `proxy_acl_file`, `None` if it does not say.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users_digest: Option<String>,
    /// The version of its program; `None` if it does not say.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// A server at which the backlog of one client keeps delaying others. If those clients use
/// different proxies, each proxy reports only its own half.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Overload {
    /// The address of the server.
    pub server: String,
    /// The address of the client with the most waiting work; empty if none has a backlog.
    pub client: String,
    /// The name of its command, without arguments.
    pub command: String,
    /// The longest wait of another client; 0 if none is delayed.
    pub waited_ms: u64,
}
