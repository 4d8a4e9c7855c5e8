//! What backups ask of the dashboard and the proxies (`docs/design/0035-backups.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::identity::ServerId;
use crate::pins::Pins;

/// A position in each group's replication stream, at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cut {
    /// Milliseconds since 1970 by the dashboard's clock, just before the positions were read.
    pub time_ms: i64,
    /// The pinned databases.
    pub pins: Pins,
    /// The groups that own slots.
    pub groups: BTreeMap<u32, GroupCut>,
}

/// One group of a [`Cut`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupCut {
    /// Its slots, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
    /// The replication id.
    pub history: String,
    /// The replication offset.
    pub offset: u64,
}

/// The body of `backup/cut`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CutQuery {
    /// For how long writes may be paused; 0 for no pause.
    pub pause_ms: u64,
}

/// The answer to `backup/cut`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TakenCut {
    /// The cut.
    pub cut: Cut,
    /// Why it may not show one instant; empty if it does.
    pub doubt: String,
    /// For how long writes were paused, if they were.
    pub paused_us: Option<u64>,
    /// The records at the cut, as `--config-dump` prints them.
    pub records: serde_json::Value,
}

/// The body of `backup/cuts`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CutsQuery {
    /// Only later cuts are wanted.
    pub after_ms: i64,
    /// The state of the caller, if it follows a target.
    pub follower: Option<Follower>,
}

/// The state of one `backup follow`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Follower {
    /// The folder or URL.
    pub target: String,
    /// A random name of the process.
    pub process: String,
    /// The time of the newest cut in the target; 0 before the first.
    pub newest_ms: i64,
    /// The cuts before and after the last gap.
    pub gap_ms: Option<(i64, i64)>,
    /// Why it makes no progress; empty if it does.
    pub error: String,
}

/// The answer to `backup/cuts`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cuts {
    /// `product_name`.
    pub product: String,
    /// The id of the product.
    pub product_id: String,
    /// The ids of the servers, by address.
    pub ids: BTreeMap<String, ServerId>,
    /// Where to read each group that has servers.
    pub groups: BTreeMap<u32, Sources>,
    /// The cuts of the last minute, oldest first.
    pub cuts: Vec<Cut>,
    /// Why the last cut has failed; empty if it has not.
    pub error: String,
    /// Another process follows the caller's target.
    pub is_taken: bool,
}

/// The servers that have the stream of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sources {
    /// The replication id of its master; empty while that is unknown.
    pub history: String,
    /// The master.
    pub master: String,
    /// The replicas that are in sync.
    pub replicas: Vec<String>,
    /// It owns slots.
    pub is_owner: bool,
}

/// The body of a proxy's `cut`. It is answered with whether the pause has lasted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CutPause {
    /// Pauses writes, and waits for the requests in flight.
    Begin {
        /// The name of the pause.
        id: u64,
        /// When it expires.
        millis: u64,
    },
    /// Ends the pause with this name.
    End(u64),
}
