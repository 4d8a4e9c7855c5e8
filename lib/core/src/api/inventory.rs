//! What a leading dashboard knows of a cluster's hosts and programs, apart from their health.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::description::{Access, DescribedHost};

/// The member `inventory` of `GET /topom/status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// The hosts of the stored description; empty without one.
    pub hosts: Vec<DescribedHost>,
    /// How an application connects, by the stored description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// The admin addresses of the leader, and then of its standbys.
    pub dashboards: Vec<String>,
    /// The addresses of the coordinator's voting members.
    pub coordinators: Vec<String>,
    /// By admin address.
    pub proxies: BTreeMap<String, ProxyInventory>,
}

/// What a proxy has last reported about itself. Codis 3.2 reports none of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyInventory {
    /// The version of its program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The URL of its port for keys, without a password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The digest of its users; empty if it has none. Withheld if no `product_auth` keys it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users_digest: Option<String>,
}
