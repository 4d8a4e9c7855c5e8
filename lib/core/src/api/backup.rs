//! What backups ask of the dashboard and the proxies (`docs/design/0035-backups.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::identity::ServerId;
use crate::pins::Pins;

/// Orders the cuts of a product, whatever its clocks show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Sequence {
    /// The term of the dashboard; 0 in a backup from before version 0.4.
    pub term: u64,
    /// The monotonic time since the start of that term.
    pub micros: u64,
}

impl Sequence {
    /// Creates a sequence.
    pub const fn new(term: u64, micros: u64) -> Self {
        Self { term, micros }
    }

    /// Returns the sequence of a cut that has only a time.
    pub fn of_time(time_ms: i64) -> Self {
        Self::new(0, time_ms.max(0).unsigned_abs().saturating_mul(1000))
    }

    /// Returns the milliseconds since an earlier sequence of the same term.
    pub fn millis_since(self, earlier: Self) -> Option<i64> {
        let micros = self.micros.checked_sub(earlier.micros)?;
        (self.term == earlier.term).then_some((micros / 1000).cast_signed())
    }
}

/// How much data a server has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSize {
    /// The keys of all databases.
    pub keys: u64,
    /// Their memory.
    pub bytes: u64,
}

impl DataSize {
    /// Creates a size.
    pub const fn new(keys: u64, bytes: u64) -> Self {
        Self { keys, bytes }
    }
}

/// The last cut of another product, which was restored into this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restored {
    /// The id of that product.
    pub owner: String,
    /// The generation of the backup, and the sequence of the cut.
    pub end: (u64, Sequence),
}

/// The times that a target can restore. It is also the body of `backup/saved`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStatus {
    /// The folder or URL.
    pub target: String,
    /// The first time with all slots; 0 if it is unknown.
    pub oldest_ms: i64,
    /// The last one; 0 if it is unknown.
    pub newest_ms: i64,
    /// A follower should keep it up to date.
    pub followed: bool,
}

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
    /// Its place among the other cuts.
    pub sequence: Sequence,
    /// The slots of each group whose position is unknown.
    pub missing: BTreeMap<u32, Vec<(u16, u16)>>,
    /// The products whose data this one has taken over.
    pub restored: Vec<Restored>,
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
    /// Its data.
    pub size: Option<DataSize>,
}

/// The body of `backup/cut`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CutQuery {
    /// For how long writes may be paused; 0 for no pause.
    pub pause_ms: u64,
    /// The cut may have missing slots.
    pub partial: bool,
}

/// The end of a [`TakenCut::doubt`] that another attempt is not expected to remove.
pub const PROXY_IS_LOST: &str = "does not answer, and has not for some time";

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
    /// Replaces `after_ms`, and also asks for the cuts with missing slots.
    pub after: Option<Sequence>,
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
    /// The sequence of that cut.
    pub newest: Sequence,
    /// The time of the oldest cut in the target; 0 if it is unknown.
    pub oldest_ms: i64,
    /// Why it cannot begin a backup; empty if no attempt has failed.
    pub failure: String,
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
    /// The term, and the number of changes of the records in it.
    pub revision: (u64, u64),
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
