//! Hosts, zones and spare servers in the status.

use serde::{Deserialize, Serialize};

/// A host, and what its loss would break now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostStatus {
    /// As it is written in addresses.
    pub host: String,
    /// Empty if it has none.
    pub zone: String,
    /// Empty if the product would survive.
    pub if_lost: Vec<String>,
    /// The code of each of those, for programs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub if_lost_codes: Vec<String>,
}

/// A zone, and what the loss of all its hosts would break now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ZoneStatus {
    /// Its name.
    pub zone: String,
    /// Empty if the product would survive.
    pub if_lost: Vec<String>,
}

/// What a spare or a retired server is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SpareState {
    /// It could replace a server.
    Ready,
    /// It could not.
    Unfit,
    /// It has joined a group, and is no member yet.
    Joining,
    /// It was not needed after all, and returns to the pool.
    Withdrawn,
    /// It was replaced, and does not answer.
    Replaced,
    /// It was replaced, and answers again.
    Returned,
    /// It has not been polled yet.
    #[default]
    #[serde(other)]
    Unknown,
}

impl SpareState {
    /// Returns its name in JSON and in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Unfit => "unfit",
            Self::Joining => "joining",
            Self::Withdrawn => "withdrawn",
            Self::Replaced => "replaced",
            Self::Returned => "returned",
            Self::Unknown => "unknown",
        }
    }
}

/// A spare or a retired server.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SpareStatus {
    pub addr: String,
    /// Empty if its host has none.
    pub zone: String,
    pub state: SpareState,
    /// The group that it joins or has left; 0 in the pool.
    pub group: u32,
    /// Why it is unfit.
    pub detail: String,
}

/// The replacement of a replica that does not answer.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplacementStatus {
    pub group: u32,
    pub lost: String,
    /// Empty until it has begun.
    pub spare: String,
    /// The seconds until it begins; 0 if it is due.
    pub starts_in: u64,
    /// Why it cannot begin or continue; empty if it can.
    pub obstacle: String,
}
