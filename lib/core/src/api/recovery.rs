//! What `records recover` and `records keep` exchange.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::stamp::Stamp;

/// `GET /proxy/witness`: what a proxy knows about the records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyWitness {
    /// The newest records that it has received a table from.
    pub stamp: Stamp,
    /// The slots whose routes differ from its newest layout.
    pub behind: Vec<u16>,
    /// Those of them that it still holds, each with its owner in that layout.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub opened: BTreeMap<u16, u32>,
    /// The admin addresses of the other proxies.
    pub peers: Vec<String>,
    /// A leading dashboard has called it in the last seconds.
    pub is_led: bool,
    /// The admin addresses of the dashboards that have called it in that time, in any term.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dashboards: Vec<String>,
}

/// The body of `records/recover` and `records/keep`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryRequest {
    /// A proxy's admin address or a sentinel, to ask besides the known ones.
    pub from: Option<String>,
    /// The owners that the operator has chosen, by slot.
    pub owners: BTreeMap<u16, u32>,
    /// All groups that have servers, according to the operator. Unconfirmed records need them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub groups: BTreeSet<u32>,
    /// Store the result.
    pub confirm: bool,
}

/// How the records differ from the running product.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// The processes that were asked, each with its version or its error.
    pub witnesses: Vec<String>,
    /// What changes in the records.
    pub changes: Vec<String>,
    /// Slots whose owner the operator must choose, each with the places of its keys.
    pub questions: Vec<String>,
    /// What no running process knows.
    pub unknown: Vec<String>,
    /// Keys that no client can reach, with the commands that delete them.
    pub leftovers: Vec<String>,
    /// The changes are stored.
    pub is_stored: bool,
}

/// A proxy received a new master while its leases for the previous one lasted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overlap {
    /// The group.
    pub group: u32,
    /// The previous master.
    pub from: String,
    /// The seconds since then.
    pub age: u64,
}
