//! The additional records of Codis HA, under `/codis3/{product}/ha/`:
//!
//! - `group-%04d`: the adopted topology of each group
//! - `leader`: the leading dashboard and its term
//! - `slot-action`: the settings and state of migrations
//! - `sentinel-leaving`: removed sentinels that still monitor the product
//! - `proxy-leaving`: proxies that are being removed
//! - `product`: the [stamp](crate::stamp) of all records
//! - `fence`: the slot fence and the acknowledgement mode
//! - `maintenance`: pauses, drained hosts, followed backups and acknowledged findings
//! - `group-pins`: the pinned databases
//! - `arrivals`: the order of slots for SCAN
//! - `identities`: the ids of the servers
//! - `server-settings`: what `server set` has stored
//! - `placement`: [zones and spare servers](crate::placement)
//! - `description`: what `codis-admin apply` has stored of a folder of `init`

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::api::Severity;
use crate::copy::Mark;
use crate::epoch::Epoch;
use crate::identity::ServerId;
use crate::pins::Pins;
use crate::server_settings::Values;
use crate::write_ack::WriteAck;

/// The newest topology of a group that the dashboard has adopted.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupTopology {
    pub group_id: u32,
    /// The config epoch of `master`; never decreases.
    pub epoch: Epoch,
    /// `host:port` of the master at `epoch`, as written in the group's record.
    pub master: String,
    /// The master's run id when known, else empty.
    pub run_id: String,
    /// The id of the sentinel that reported it, or `dashboard` without sentinels.
    pub source: String,
    /// RFC 3339 time of adoption.
    pub adopted_at: String,
    /// Replica priorities to restore, by address. Not empty while a promotion through stock
    /// sentinels is in progress, or after one was interrupted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub priorities: BTreeMap<String, u32>,
    /// Servers that replicate the master but are not in the group, with the replica priority to
    /// restore. Their priority is set to 0, so that no sentinel promotes them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub strays: BTreeMap<String, u32>,
    /// `min-replicas-to-write` to restore, by address: the dashboard has raised it for
    /// `proxy_write_ack`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub min_replicas: BTreeMap<String, u32>,
}

/// The settings and state of migrations. Codis 3.2 does not persist the first two fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotActions {
    /// Microseconds between two migration commands of a slot, `0..=1_000_000`.
    pub interval: u32,
    /// No pending action is started, and no key is moved.
    pub disabled: bool,
    /// Slots whose started migration is to be reversed, each with its target group. The entry does
    /// not apply to a migration with another target.
    pub cancelled: BTreeMap<u16, u32>,
    /// By group, the slots of which it may have keys that it does not serve: a copy in progress, or
    /// the old keys of a migrated slot that are not deleted yet.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<u32, BTreeSet<u16>>,
    /// What the new owners of copied slots must still have for the old keys to be deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub flips: Vec<Flip>,
    /// The words of what a copy may lack with the operator's consent.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted: BTreeSet<String>,
}

/// Slots that were copied to one master, and whose old keys are not deleted yet.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Flip {
    /// The position of the master after the last of these copies.
    pub mark: Mark,
    pub slots: BTreeSet<u16>,
}

impl SlotActions {
    /// Returns the mark of a slot that has flipped and is not swept yet.
    pub fn mark(&self, slot: u16) -> Option<&Mark> {
        let flip = self.flips.iter().find(|it| it.slots.contains(&slot));
        flip.map(|it| &it.mark)
    }

    /// Records the mark of a slot. Slots of one stream share the highest offset.
    pub fn note_flip(&mut self, slot: u16, mark: &Mark) {
        let mut flips = self.flips.iter_mut();
        match flips.find(|it| it.mark.stream == mark.stream) {
            Some(flip) => {
                if mark.offset > flip.mark.offset {
                    flip.mark.offset = mark.offset;
                    // They may have branched off before this offset.
                    flip.mark.successors.clear();
                }
                flip.slots.insert(slot);
            }
            None => self.flips.push(Flip {
                mark: mark.clone(),
                slots: [slot].into(),
            }),
        }
    }

    /// Removes the mark of a slot, so that its old keys are deleted without a check.
    pub fn forget_flip(&mut self, slot: u16) {
        self.flips.retain_mut(|flip| {
            flip.slots.remove(&slot);
            !flip.slots.is_empty()
        });
    }

    /// Returns true if any group may have keys of the slot that it does not serve.
    pub fn has_copies(&self, slot: u16) -> bool {
        self.groups_with_copies(slot).next().is_some()
    }

    /// Returns the groups that may have keys of the slot that they do not serve.
    pub fn groups_with_copies(&self, slot: u16) -> impl Iterator<Item = u32> {
        let has =
            move |(group, slots): (&u32, &BTreeSet<u16>)| slots.contains(&slot).then_some(*group);
        self.copies.iter().filter_map(has)
    }

    /// Records that a group may have keys of the slot that it does not serve.
    pub fn note_copy(&mut self, group: u32, slot: u16) {
        self.copies.entry(group).or_default().insert(slot);
    }

    /// Records that a group no longer has such keys.
    pub fn forget_copy(&mut self, group: u32, slot: u16) {
        if let Some(slots) = self.copies.get_mut(&group) {
            slots.remove(&slot);
            if slots.is_empty() {
                self.copies.remove(&group);
            }
        }
        if !self.has_copies(slot) {
            self.forget_flip(slot);
        }
    }
}

/// Sentinels that were removed from the product's record but may still monitor it. Without this
/// record they would never be asked to stop, and would continue to vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeavingSentinels {
    /// `host:port` each.
    pub servers: Vec<String>,
}

/// Proxies that are being removed. A proxy is shut down before its record is deleted, and this
/// record lets the next dashboard finish if the leader dies in between.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeavingProxies {
    /// Their tokens, each with whether to delete the record even if the proxy does not respond.
    pub proxies: BTreeMap<String, bool>,
}

/// What guards the writes of the product: the slot fence (`docs/design/0017-slot-fence.md`) and the
/// acknowledgement mode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fence {
    /// The product uses leases, and all its sentinels can fence slot tables.
    pub leases: bool,
    /// Tokens of the proxies that cannot write with an outdated slot table, also after a restart.
    pub proxies: BTreeSet<String>,
    /// The mode that an operator has set, or the default once it has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_ack: Option<WriteAck>,
    /// `write_ack` is the default. An older dashboard ignores this, and so keeps that mode.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
    /// The mode is `sync`, and all sentinels and proxies were found to support it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sync: bool,
}

impl Fence {
    /// Returns the mode that an operator has stored. It overrides `dashboard.toml`.
    pub fn stored_mode(&self) -> Option<WriteAck> {
        self.write_ack.filter(|_| !self.is_default)
    }
}

/// The pinned databases. The record exists only while there are any.
///
/// A dashboard that does not support pins must not lead. It reads every record `group-*` as a
/// [`GroupTopology`], fails at `group_id`, and logs its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PinRecord {
    group_id: String,
    /// The slot of each pinned database.
    pub databases: Pins,
}

impl PinRecord {
    /// Creates the record of these pins.
    pub fn new(databases: Pins) -> Self {
        Self {
            group_id: "this product has pinned databases: upgrade codis-dashboard".to_owned(),
            databases,
        }
    }
}

/// What the cursor of SCAN refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Arrivals {
    /// The value of a counter of owner changes when slots reached their owners. An entry applies
    /// up to the next one.
    pub slots: BTreeMap<u16, u32>,
    /// The index of each group whose id does not serve as its index.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<u32, u16>,
}

impl Arrivals {
    /// Returns the arrival of a slot; 0 if none is on record.
    pub fn of(&self, slot: u16) -> u32 {
        let run = self.slots.range(..=slot).next_back();
        run.map_or(0, |(_, arrival)| *arrival)
    }
}

/// What operators have set for a limited time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Maintenance {
    /// By group id.
    pub paused: BTreeMap<u32, Pause>,
    /// By the id of the finding.
    pub acknowledged: BTreeMap<String, Acknowledgement>,
    /// By host, as it is written in addresses.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub drained: BTreeMap<String, Drain>,
    /// The admin addresses of the proxies that did not answer in the last recovery.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub missed_proxies: BTreeSet<String>,
    /// The targets that `backup follow` must keep up to date.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub followed: BTreeSet<String>,
    /// The first and the last millisecond that each target was last known to have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<String, (i64, i64)>,
    /// The products whose backups were restored into this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restored: Vec<crate::api::Restored>,
    /// The sentinels before the first removal from records that are still unconfirmed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<String>,
}

/// The drain of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Drain {
    /// The operator who drained it.
    pub by: String,
    /// When, in seconds since 1970.
    pub at: i64,
    /// The operator's reason.
    pub note: String,
}

/// The settings that the servers of the product get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerSettings {
    /// For all groups.
    pub all: Values,
    /// For single groups, in place of those for all.
    pub groups: BTreeMap<u32, Values>,
}

impl ServerSettings {
    /// Returns the values that apply to a group.
    pub fn of_group(&self, group: u32) -> Values {
        let mut values = self.all.clone();
        values.extend(self.groups.get(&group).cloned().unwrap_or_default());
        values
    }
}

/// A pause of the automatic failover of a group. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pause {
    /// The operator who paused it.
    pub by: String,
    /// The start of the pause.
    pub at: i64,
    /// When it ends.
    pub until: i64,
    /// The operator's reason.
    pub note: String,
}

/// The ids of the servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identities {
    /// The groups in which a server has an id.
    pub groups: BTreeMap<u32, GroupIdentity>,
}

/// The ids of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupIdentity {
    /// The servers that have an id, by address.
    pub servers: BTreeMap<String, ServerId>,
    /// The name of the group's user; empty until it is chosen.
    pub user: String,
    /// All servers have had that user, so replicas log in with it.
    pub is_bound: bool,
    /// The `masteruser` that it has replaced.
    pub previous_user: String,
    /// Whether the group has keys.
    #[serde(skip_serializing_if = "Contents::is_unknown")]
    pub contents: Contents,
}

/// What the dashboard has seen of the keys of a group (`docs/design/0065-checkpoints.md`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contents {
    /// It owns slots, and its master has recently had keys.
    pub has_keys: bool,
    /// The last master that has started without files, and is known to have the group's keys.
    pub blank_run: String,
    /// When a master was last found to have lost them all, in seconds since 1970; 0 if never.
    pub emptied_at: i64,
}

impl Contents {
    fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}

/// An operator has seen a finding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Acknowledgement {
    /// The operator.
    pub by: String,
    /// When, in seconds since 1970.
    pub at: i64,
    /// The severity at that time. The acknowledgement does not apply to a higher one.
    pub severity: Severity,
    /// A note for the other operators.
    pub note: String,
}

/// The header that carries the dashboard's [`Term`] in calls to a proxy.
pub const TERM_HEADER: &str = "x-codis-term";
/// The header in which a dashboard sends its admin address with its term.
pub const DASHBOARD_HEADER: &str = "x-codis-dashboard";

/// The number of a period of leadership, counted from 1. Each leader has a higher term than all
/// earlier ones. A process that has seen a term rejects requests with a lower one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Term(pub u64);

impl Term {
    /// Returns the next term.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The current or most recent leader. The record is never deleted: each new leader replaces it with
/// the next term, and each commit of a leader requires that it is unchanged.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderRecord {
    pub term: Term,
    /// The dashboard's token.
    pub token: String,
    /// The dashboard's admin address.
    pub admin_addr: String,
    /// RFC 3339 time at which it took over, for display only.
    pub since: String,
    /// The dashboard's process id.
    pub pid: u32,
    /// The dashboard's start time, as in its lock. With the token and the process id it identifies
    /// one run of a dashboard.
    pub start_time: String,
}
