//! What Codis HA stores beside the records of Codis, under `/codis3/{product}/ha/`: the adopted
//! topology of each group in `group-%04d`, whose turn it is to lead in `leader`, how slot actions
//! are carried out in `slot-action`, which sentinels are still to forget the product in
//! `sentinel-leaving`, which proxies are being removed in `proxy-leaving`, the slot fence with
//! the acknowledgement mode in `fence`, pauses and acknowledged findings in `maintenance`, the
//! pinned databases in `group-pins`, and the order of slots for SCAN in `arrivals`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::api::Severity;
use crate::copy::Mark;
use crate::epoch::Epoch;
use crate::pins::Pins;
use crate::write_ack::WriteAck;

/// The newest topology of a group that the dashboard has adopted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupTopology {
    /// The group.
    pub group_id: u32,
    /// The config epoch of `master`; never falls.
    pub epoch: Epoch,
    /// `host:port` of the master at `epoch`, as written in the group's record.
    pub master: String,
    /// The master's run id when known, else empty.
    pub run_id: String,
    /// The sentinel that told of it (its id), or `dashboard` without sentinels.
    pub source: String,
    /// RFC 3339 time of adoption.
    pub adopted_at: String,
    /// Replica priorities to give back, by address: a promotion through stock sentinels is under
    /// way, or was cut short.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub priorities: BTreeMap<String, u32>,
    /// Servers that are not of the group and follow its master all the same, with the replica
    /// priority to give back: theirs is 0, so that no sentinel promotes them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub strays: BTreeMap<String, u32>,
    /// `min-replicas-to-write` to give back, by address: the dashboard has raised it for
    /// `proxy_write_ack`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub min_replicas: BTreeMap<String, u32>,
}

/// How slot actions are carried out. The original forgets the first two at each restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotActions {
    /// Microseconds between two migrate commands of a slot, `0..=1_000_000`.
    pub interval: u32,
    /// No pending action is started, and no key is moved.
    pub disabled: bool,
    /// Slots whose started action is to be turned round, each with the group that it goes to: the
    /// wish has no meaning for an action with another target.
    pub cancelled: BTreeMap<u16, u32>,
    /// Slots of which a group may have keys that nobody is served from, by group: a copy that is
    /// being made, or one that was given away and is not deleted yet.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<u32, BTreeSet<u16>>,
    /// What the new owners of copied slots must still have for the old keys to be deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub flips: Vec<Flip>,
}

/// Slots that were copied to one master, and whose old keys are not deleted yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Flip {
    /// The position of the master after the last of these copies.
    pub mark: Mark,
    /// The slots.
    pub slots: BTreeSet<u16>,
}

impl SlotActions {
    /// Returns the mark of a slot that has flipped and is not swept yet.
    pub fn mark(&self, slot: u16) -> Option<&Mark> {
        let flip = self.flips.iter().find(|it| it.slots.contains(&slot));
        flip.map(|it| &it.mark)
    }

    /// Notes the mark of a slot. Slots of one stream share the highest offset.
    pub fn note_flip(&mut self, slot: u16, mark: &Mark) {
        let mut flips = self.flips.iter_mut();
        match flips.find(|it| it.mark.stream == mark.stream) {
            Some(flip) => {
                flip.mark.offset = flip.mark.offset.max(mark.offset);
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

    /// Whether any group may have such keys of a slot.
    pub fn has_copies(&self, slot: u16) -> bool {
        self.groups_with_copies(slot).next().is_some()
    }

    /// The groups that may have such keys of a slot.
    pub fn groups_with_copies(&self, slot: u16) -> impl Iterator<Item = u32> {
        let has =
            move |(group, slots): (&u32, &BTreeSet<u16>)| slots.contains(&slot).then_some(*group);
        self.copies.iter().filter_map(has)
    }

    /// Notes that a group may have such keys.
    pub fn note_copy(&mut self, group: u32, slot: u16) {
        self.copies.entry(group).or_default().insert(slot);
    }

    /// It has none any more.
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

/// Sentinels that were dropped from the record of Codis and have not been made to forget the
/// product yet. One that nobody remembers would go on watching, and vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeavingSentinels {
    /// Their addresses.
    pub servers: Vec<String>,
}

/// Proxies that are being removed: they are told to end before their records go, and one that has
/// ended must not stay on record because its dashboard died in between.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeavingProxies {
    /// Their tokens, each with whether the record goes although the proxy does not answer.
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
    /// The mode that an operator has set. It overrides `proxy_write_ack` in `dashboard.toml`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_ack: Option<WriteAck>,
    /// The mode is `sync`, and all sentinels and proxies were found to support it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sync: bool,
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
}

/// A pause of the automatic failover of a group. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pause {
    /// Who has paused it.
    pub by: String,
    /// When.
    pub at: i64,
    /// When it ends.
    pub until: i64,
    /// Why.
    pub note: String,
}

/// An operator has seen a finding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Acknowledgement {
    /// Who.
    pub by: String,
    /// When, in seconds since 1970.
    pub at: i64,
    /// The severity at that time. The acknowledgement does not apply to a higher one.
    pub severity: Severity,
    /// A note for the other operators.
    pub note: String,
}

/// The header of a call to a proxy that says under which [`Term`] its dashboard leads.
pub const TERM_HEADER: &str = "x-codis-term";

/// Which leadership of a product this is, counted from 1. Each leader has a higher one than all
/// before it; whoever was told of a term takes no order under a lower one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Term(pub u64);

impl Term {
    /// The next one.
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

/// Who leads, or led last. The record is never deleted: the next leader changes it from one term to
/// the next, and each commit of a leader requires that it still holds the leader's own bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderRecord {
    /// The term.
    pub term: Term,
    /// The dashboard's token.
    pub token: String,
    /// Where it serves.
    pub admin_addr: String,
    /// RFC 3339 time at which it took over, for people.
    pub since: String,
    /// Its process id.
    pub pid: u32,
    /// When it was started, as in its lock: with token and process id it tells one run of a
    /// dashboard from all others.
    pub start_time: String,
}
