//! The roles of zones in the status, and the plan of a takeover.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Stats;
use crate::model::Group;
use crate::paths::monitor_name;
use crate::sites::{self, Role};

/// A zone with its role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ZoneRole {
    /// Its name.
    pub zone: String,
    /// Its role.
    pub role: Role,
    /// The number of its masters.
    pub masters: usize,
    /// The number of its replicas.
    pub replicas: usize,
    /// A standby zone has each write that was acknowledged so many seconds ago. `None` for another
    /// zone, for one that still has all masters, and if that is unknown for a group with slots.
    pub behind_seconds: Option<u64>,
    /// The groups with slots for which it is unknown.
    pub unknown_groups: Vec<u32>,
}

/// What a takeover does, or has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Takeover {
    /// The groups whose masters are in other zones.
    pub groups: Vec<GroupTakeover>,
    /// Why it needs force.
    pub obstacles: Vec<String>,
}

/// The part of a takeover that concerns one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupTakeover {
    /// The group.
    pub group: u32,
    /// The lost master.
    pub from: String,
    /// Its successor; empty if no server of the zone answers.
    pub to: String,
    /// Writes from this time on may be missing, in seconds since 1970. `None` if it is unknown.
    pub missing_since: Option<i64>,
    /// Slots have migrated without the standby, so older keys may be missing too.
    pub may_lack_slots: bool,
}

impl ZoneRole {
    /// Returns each zone that has a host or a role.
    pub fn all_of(stats: &Stats, product: &str) -> Vec<Self> {
        let (placement, groups) = (&stats.placement, &stats.group.models);
        let zones = placement.zones_of(groups);
        let roles = placement.roles().map(|(zone, _)| zone);
        let names = BTreeSet::from_iter(zones.values().copied().chain(roles));
        let used = BTreeSet::from_iter(stats.slots.iter().map(|slot| slot.group_id));
        let describe = |zone: &str| {
            let mut row = Self {
                zone: zone.to_owned(),
                role: placement.role(zone),
                ..Self::default()
            };
            let is_there = |addr: &str| zones.get(crate::addr::host_of(addr)) == Some(&zone);
            let mut ages = Vec::new();
            for group in groups {
                let mut there = group.servers.iter().map(|server| is_there(&server.addr));
                let has_master = there.next() == Some(true);
                row.masters += usize::from(has_master);
                row.replicas += there.filter(|is_there| *is_there).count();
                if row.role == Role::Standby && used.contains(&group.id) && !has_master {
                    match seconds_behind(stats, product, group, is_there) {
                        Some(seconds) => ages.push(seconds),
                        None => row.unknown_groups.push(group.id),
                    }
                }
            }
            let is_copy = row.masters == 0 || !ages.is_empty();
            let is_known = row.role == Role::Standby && row.unknown_groups.is_empty() && is_copy;
            row.behind_seconds = is_known.then(|| ages.into_iter().max().unwrap_or(0));
            row
        };
        names.into_iter().map(describe).collect()
    }
}

/// Returns the age of the group's best replica among those that pass `is_there`.
pub fn seconds_behind(
    stats: &Stats,
    product: &str,
    group: &Group,
    is_there: impl Fn(&str) -> bool,
) -> Option<u64> {
    let (name, sentinels) = (
        monitor_name(product, group.id),
        &stats.sentinels.model.servers,
    );
    let monitor =
        |addr: &String| Some(&stats.sentinel_poll(addr).up()?.sentinel.get(&name)?.master);
    let age = |addr: &String| {
        let poll = stats.group.stats.get(addr)?;
        let last = poll.last.as_ref().and_then(|last| last.stats.get("run_id"));
        let run_id = poll.stats.get("run_id").or(last)?;
        sites::age(
            run_id,
            sentinels.iter().filter_map(monitor),
            sentinels.len(),
        )
    };
    let replicas = group.servers.iter().map(|server| &server.addr);
    let best = replicas.filter(|addr| is_there(addr)).filter_map(age).min();
    best.map(sites::whole_seconds)
}
