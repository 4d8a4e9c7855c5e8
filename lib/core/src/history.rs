//! The record of a failover as one sentinel saw it. `SENTINEL HISTORY` returns these records, and
//! the history file has one per line, as JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::addr::Addr;
use crate::epoch::Epoch;

/// One failover, or consecutive attempts with the same outcome while a master was down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The monitored name.
    pub name: String,
    /// The epoch of the (last) attempt.
    pub epoch: Epoch,
    /// The epoch of the first attempt.
    pub first_epoch: Epoch,
    /// How many attempts, at least 1.
    pub attempts: u32,
    /// The sentinel that wrote the record.
    pub sentinel: String,
    /// Its role in the failover.
    pub role: Role,
    /// The leader of the failover, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The cause: `o_down`, `operator`, ...; `unknown` if another sentinel decided.
    pub cause: String,
    /// The origin of the stage times, in milliseconds since 1970: the old master's last sign of
    /// life, or the start of the failover if it was not down. 0 until the shell sets it.
    pub start_unix_ms: u64,
    /// What happened, in order.
    pub stages: Vec<Stage>,
    /// The votes of `epoch` that this sentinel knows of.
    pub votes: Vec<Vote>,
    /// The replicas at the time of the selection.
    pub candidates: Vec<Candidate>,
    /// The old master.
    pub from: Addr,
    /// The replica that was chosen, or is master now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Addr>,
    /// How it ended: `end`, `end-for-timeout`, `promoted`, `not-elected`, `no-good-slave`, ...;
    /// `in-progress` before that.
    pub outcome: String,
    /// What the promoted replica lacked. The leader records it, and a sentinel that
    /// reconfigures the old master when that returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// The in-sync set of the old master; absent if it had none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_sync: Option<Vec<Addr>>,
}

/// The data that a promoted replica lacked. Both sizes are lower bounds. If both are absent, the
/// replica could not be compared with its master and may lack the last writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// Bytes of the replication stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// How many fewer keys it had than the master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.bytes, self.keys) {
            (Some(bytes), Some(keys)) => write!(f, "at least {bytes} bytes and {keys} keys"),
            (Some(bytes), None) => write!(f, "at least {bytes} bytes"),
            (None, Some(keys)) => write!(f, "at least {keys} keys"),
            (None, None) => f.write_str("possibly the last writes"),
        }
    }
}

/// What a sentinel did in a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It was elected.
    Leader,
    /// It ran for election and lost.
    Candidate,
    /// It voted for another sentinel.
    Voter,
    /// It only received the result.
    Observer,
}

impl Role {
    /// Returns the role's name in replies.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Candidate => "candidate",
            Self::Voter => "voter",
            Self::Observer => "observer",
        }
    }
}

/// Something that happened in a failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// `s_down`, `o_down`, `voted`, `stood`, `elected`, `selected`, `ordered`, `promoted`, `told`,
    /// `heard`, `proxy-stopped`, `replica-done`, `end`, `first-write`.
    pub name: String,
    /// When, in milliseconds after the start.
    pub ms: u64,
    /// The proxy or the replica concerned, when it is not the chosen one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addr: Option<Addr>,
}

/// One vote of an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The id of the voter.
    pub voter: String,
    /// The id of the sentinel that it voted for.
    pub leader: String,
}

impl Stage {
    /// Returns the field name for a stage's address in `SENTINEL HISTORY`.
    pub fn subject(name: &str) -> &'static str {
        if matches!(name, "proxy-stopped" | "first-write") {
            "proxy"
        } else {
            "replica"
        }
    }
}

/// A replica at the time of the selection.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub addr: Addr,
    /// Its replication offset in bytes.
    pub offset: u64,
    /// `replica-priority`; absent before its first INFO.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Why it could not be promoted; empty when it could.
    pub refused: Vec<String>,
}

impl Record {
    /// Returns true if `later` is this record with more attempts, and so replaces it.
    pub fn is_continued_by(&self, later: &Self) -> bool {
        let key = |it: &Self| (it.name.clone(), it.first_epoch, it.outcome.clone());
        key(self) == key(later) && self.role == later.role
    }

    /// When the first stage of that name happened, in milliseconds after the start.
    pub fn stage_ms(&self, name: &str) -> Option<u64> {
        let found = self.stages.iter().find(|stage| stage.name == name);
        found.map(|stage| stage.ms)
    }
}
