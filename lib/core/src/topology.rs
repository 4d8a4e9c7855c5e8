//! The topology record: what `SENTINEL TOPOLOGY` answers and `+topology` publishes, as JSON.
//!
//! One record has all that a peer needs to track a group: its master, the epoch, and the replicas
//! that could replace the master. A record with a lower epoch than the one held is never applied;
//! one with an equal epoch refreshes flags and replicas but cannot move the master.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::addr::Addr;
use crate::api::Blocked;
use crate::epoch::Epoch;
use crate::identity::{INFO_FIELD, Roster};

/// The channel that carries records on every change.
pub const CHANNEL: &str = "+topology";
/// The channel of a server on which its promotion is marked, if its group has leases. Earlier
/// messages are those of the old master.
pub const PROMOTED_CHANNEL: &str = "codis:pubsub:promoted";
/// The flag of a group whose master will be compared with the members when it returns. A member
/// that starts meanwhile follows [`parking`], and the sentinels attach it afterwards.
pub const COMPARES_MEMBERS: &str = "compares_members";
/// The flag of a group whose master is unreachable, and may have a set that the sentinel lacks.
pub const SET_UNKNOWN: &str = "set_unknown";
/// The start of the flag of a group without a running master or member. The master's last run id
/// follows. A master that has the seal of this run follows [`parking`], and a leader opens it.
pub const RESUMES_PREFIX: &str = "resumes:";
/// The flag of a disconnected master. Without it, `codis-server-start` 0.6 parks no master.
pub const OPENS_PARKED: &str = "opens_parked";
/// A field in the `INFO` of a sentinel. Without it, a dashboard of 0.6 lets no master park.
pub const OPENS_PARKED_FIELD: &str = "codis_opens_parked";
/// The directory in the path of a server that has started as a parked master.
pub const PARKED_MASTER: &str = "parked-master";
/// A directory in the path of each server. Without it, a dashboard of 0.6 reports a finding.
pub const CAN_PARK: &str = "can-park";

/// Returns the master of a replica that must not sync yet. The address refuses connections.
pub fn parking() -> Addr {
    Addr::new("127.0.0.1", 1)
}

/// Returns true if the fields of an `INFO` show a master that waits for a leader to open it.
pub fn is_parked_master<'a>(field: impl Fn(&str) -> Option<&'a str>) -> bool {
    let followed = || {
        Some(Addr::new(
            field("master_host")?,
            field("master_port")?.parse().ok()?,
        ))
    };
    let mut path = field(INFO_FIELD).unwrap_or_default().split('/');
    path.any(|name| name == PARKED_MASTER) && followed() == Some(parking())
}

/// A monitored master as one sentinel knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// The monitored name, `{product}-{gid}` for a Codis group.
    pub name: String,
    /// The config epoch of `master`.
    pub epoch: Epoch,
    /// The current master: the promoted replica from the moment it is known to be master.
    pub master: Addr,
    /// The master's run id, empty while unknown.
    #[serde(default)]
    pub run_id: String,
    /// The flags of `SENTINEL MASTER`: `master`, `s_down`, `o_down`, `failover_in_progress`, ...
    #[serde(default)]
    pub flags: Vec<String>,
    /// The replicas of `master`, the old master among them.
    #[serde(default)]
    pub replicas: Vec<Replica>,
    /// One of the failover states of `SENTINEL MASTER`, `none` when idle.
    #[serde(default)]
    pub failover_state: String,
    /// The highest epoch at which this sentinel fences the name (it voted at that epoch).
    #[serde(default)]
    pub fence_epoch: Epoch,
    /// The id of the reporting sentinel.
    pub sentinel: String,
    /// Candidates that were refused in the last failover, with the reason.
    #[serde(default)]
    pub refused: Vec<Refusal>,
    /// What would prevent a failover now; empty when the master could be replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<Blocked>,
    /// How many sentinels monitor the name, this one included. Absent if it cannot know: no
    /// dashboard has set the number, and it has reached no server through which to find others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<usize>,
    /// Servers that a dashboard has on record for the group, and that this sentinel has not found.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmonitored: Vec<Addr>,
    /// The members of the in-sync set; absent if this epoch has no set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_sync: Option<Vec<Addr>>,
    /// A member may have acknowledged writes in memory, so a restarted master must not open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub member_has_acks: bool,
    /// The ids of the group's servers.
    #[serde(default, skip_serializing_if = "Roster::is_empty")]
    pub roster: Roster,
    /// The last address of `master`, if that is a name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master_ip: Option<IpAddr>,
}

/// A replica as one sentinel knows it.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub addr: Addr,
    /// Its run id, empty while unknown.
    #[serde(default)]
    pub run_id: String,
    /// Replication offset in bytes, from its last INFO.
    #[serde(default)]
    pub offset: u64,
    /// Whether its link to its master is up.
    #[serde(default)]
    pub link_up: bool,
    /// `replica-priority`, or 0 for a distant replica. No failover chooses one with 0.
    #[serde(default)]
    pub priority: u32,
    /// Age in milliseconds of the INFO that this was read from; absent when none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub info_age_ms: Option<u64>,
    /// The flags of `SENTINEL REPLICAS`.
    #[serde(default)]
    pub flags: Vec<String>,
}

/// Why a replica was not promoted.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub addr: Addr,
    /// The rule that excluded it, as text.
    pub reason: String,
}
