//! The steps of a plan: what each one waits for, and how its effect shows in the state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use codis_core::sites::Role;
use codis_core::slot::SLOTS;
use codis_core::write_ack::WriteAck;
use serde::Serialize;

use super::file::{Description, Place};
use super::plan::{Permits, pending, roles};
use super::state::State;

const PASSIVE: &str = "has priority 0 or is in a standby zone";

/// One change of the product.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub(crate) enum Step {
    CreateGroup {
        group: u32,
    },
    AddServer {
        group: u32,
        server: String,
        /// The server replicates a master outside the group.
        force: bool,
    },
    Replicate {
        group: u32,
        server: String,
        /// The number of its own keys, which are deleted.
        keys: u64,
    },
    /// Promotes a listed replica in place of the master `server`.
    ReplaceMaster {
        group: u32,
        server: String,
    },
    RemoveServer {
        group: u32,
        server: String,
    },
    /// Removes a group without slots, with its servers.
    RemoveGroup {
        group: u32,
    },
    AddSentinel {
        addr: String,
    },
    RemoveSentinel {
        addr: String,
        /// The sentinel does not answer.
        force: bool,
    },
    /// Names the zone of a host, or removes that name.
    Zone {
        host: String,
        zone: Option<String>,
    },
    ZoneRole {
        zone: String,
        from: Role,
        to: Role,
    },
    AddSpare {
        addr: String,
    },
    RemoveSpare {
        addr: String,
    },
    /// Removes the record of a proxy whose host is lost.
    RemoveProxy {
        addr: String,
    },
    WriteAck {
        from: WriteAck,
        to: WriteAck,
    },
    /// Assigns an equal range of slots to each group.
    AssignSlots {
        groups: Vec<u32>,
    },
    /// Queues the dashboard's plan, because these groups have no slots.
    Rebalance {
        groups: Vec<u32>,
    },
    /// Queues all slots of a group for migration to the listed groups.
    Drain {
        group: u32,
    },
    Pin {
        databases: BTreeSet<u16>,
        place: Place,
    },
    Unpin {
        databases: BTreeSet<u16>,
    },
}

/// Why a step cannot run yet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    Migrations,
    /// The master of a group without slots has keys.
    Keys {
        master: String,
        count: u64,
    },
    Other(String),
}

impl Step {
    /// Returns the steps that remove the server at `index` of a group, whose first is its master.
    pub(crate) fn removal(group: u32, index: usize, server: String) -> impl Iterator<Item = Self> {
        let handover = (index == 0).then(|| Self::ReplaceMaster {
            group,
            server: server.clone(),
        });
        let removal = Self::RemoveServer { group, server };
        handover.into_iter().chain([removal])
    }

    /// Returns true if the state shows the effect of the step.
    pub(crate) fn is_done(&self, state: &State) -> bool {
        match self {
            Self::CreateGroup { group } => state.groups.contains_key(group),
            Self::AddServer { group, server, .. } => state.servers(*group).contains(server),
            Self::Replicate { group, server, .. } => {
                let record = state.groups.get(group);
                let is_master = |master: &String| master == server || state.follows(server, master);
                record.is_some_and(|it| it.queued.contains(server))
                    || state.servers(*group).first().is_some_and(is_master)
            }
            Self::ReplaceMaster { group, server } => state.servers(*group).first() != Some(server),
            Self::RemoveServer { group, server } => !state.servers(*group).contains(server),
            Self::RemoveGroup { group } => !state.groups.contains_key(group),
            Self::AddSentinel { addr } => state.sentinels.contains(addr),
            Self::RemoveSentinel { addr, .. } => !state.sentinels.contains(addr),
            Self::Zone { host, zone } => state.placement.zones.get(host) == zone.as_ref(),
            Self::ZoneRole { zone, from, to } => match to {
                // A role that the zone has got since the plan stays.
                Role::Active => state.placement.role(zone) != *from,
                _ => state.placement.role(zone) == *to,
            },
            Self::AddSpare { addr } => {
                state.placement.spares.contains(addr) || state.group_of(addr).is_some()
            }
            Self::RemoveSpare { addr } => !state.placement.idle().any(|it| it == addr),
            Self::RemoveProxy { addr } => !state.proxies.contains_key(addr),
            Self::WriteAck { to, .. } => state.write_ack == *to && !state.is_write_ack_default,
            Self::AssignSlots { .. } => !state.is_new(),
            Self::Rebalance { groups } => groups.iter().all(|it| state.slot_count(*it) > 0),
            Self::Drain { group } => state.slot_count(*group) == 0,
            Self::Pin { databases, .. } => databases.iter().all(|db| state.pins.contains_key(db)),
            Self::Unpin { databases } => databases.iter().all(|db| !state.pins.contains_key(db)),
        }
    }

    /// Returns what the step must wait for. Earlier steps of the plan cause it, or end it.
    pub(crate) fn blocker(
        &self,
        wanted: &Description,
        state: &State,
        may: Permits,
    ) -> Option<Blocker> {
        let migrations = |test: &dyn Fn(u32, u32) -> bool| {
            let mut slots = state.slots.iter();
            let any = slots.any(|it| it.target.is_some_and(|target| test(it.owner, target)));
            any.then_some(Blocker::Migrations)
        };
        let out_of_sync = |group: &u32| {
            let mut servers = wanted.servers(*group).iter();
            let late = servers.find(|it| !state.has_caught_up(*group, it))?;
            Some(Blocker::Other(not_in_sync(*group, late)))
        };
        match self {
            Self::Replicate { group, .. } => {
                let is_changing = state.groups.get(group).is_some_and(|it| it.is_changing);
                is_changing.then(|| Blocker::Other(changing(*group)))
            }
            Self::ReplaceMaster { group, server } => {
                let is_last = successor(wanted, state, *group).is_none();
                migrations(&|from, to| from == *group || to == *group)
                    .or(out_of_sync(group))
                    .or(is_last.then(|| Blocker::Other(no_successor(*group, server))))
            }
            // A working copy is removed only when the listed servers have theirs.
            Self::RemoveServer { group, server } => {
                let last = last_member(wanted, state, *group, server).filter(|_| !may.force);
                (state.info(server).and(out_of_sync(group))).or(last.map(Blocker::Other))
            }
            Self::RemoveGroup { group } => migrations(&|from, _| from == *group)
                .or_else(|| not_empty(state, *group, may.force)),
            // Writes would fail until enough replicas have their copy.
            Self::WriteAck { to, .. } => wanted.groups.keys().find_map(|group| {
                let replicas = state.active_replicas(*group, state.servers(*group));
                let copies = replicas.filter(|it| state.is_in_sync(*group, it)).count();
                (copies < usize::from(to.replicas())).then_some(())?;
                let passive = wanted
                    .servers(*group)
                    .iter()
                    .find(|it| state.is_passive(it));
                let text = |it| format!("{it} does not count for write_ack, because it {PASSIVE}");
                out_of_sync(group).or(passive.map(text).map(Blocker::Other))
            }),
            Self::ZoneRole {
                to: Role::Active, ..
            } => None,
            Self::ZoneRole { .. } => roles::switched(wanted, state).map(Blocker::Other),
            Self::Rebalance { groups } => {
                migrations(&|_, _| true).or_else(|| groups.iter().find_map(out_of_sync))
            }
            Self::Drain { group } => migrations(&|_, to| to == *group),
            Self::Pin { .. } | Self::Unpin { .. } => migrations(&|_, _| true),
            // It may lead an election that changes an in-sync set.
            Self::RemoveSentinel { force: false, .. } => {
                pending(wanted, state).pop().map(Blocker::Other)
            }
            Self::CreateGroup { .. }
            | Self::AddServer { .. }
            | Self::AddSentinel { .. }
            | Self::RemoveSentinel { .. }
            | Self::Zone { .. }
            | Self::AddSpare { .. }
            | Self::RemoveSpare { .. }
            | Self::RemoveProxy { .. }
            | Self::AssignSlots { .. } => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::CreateGroup { group } => format!("create group {group}"),
            Self::AddServer { group, server, .. } => format!("add {server} to group {group}"),
            Self::Replicate {
                group,
                server,
                keys,
            } => match keys {
                0 => format!("make {server} a replica in group {group}"),
                _ => format!("make {server} a replica in group {group}, deleting its {keys} keys"),
            },
            Self::ReplaceMaster { group, server } => {
                format!("promote a replica of group {group} in place of {server}")
            }
            Self::RemoveServer { group, server } => format!("remove {server} from group {group}"),
            Self::RemoveGroup { group } => format!("remove group {group} with its servers"),
            Self::AddSentinel { addr } => format!("add sentinel {addr}"),
            Self::RemoveSentinel { addr, .. } => format!("remove sentinel {addr}"),
            Self::Zone { host, zone } => match zone {
                Some(zone) => format!("put {host} into zone {zone}"),
                None => format!("remove the zone of {host}"),
            },
            Self::ZoneRole { zone, to, .. } => match to {
                Role::Active => format!("make {zone} an active zone"),
                _ => format!("make {zone} a {} zone", to.as_str()),
            },
            Self::AddSpare { addr } => format!("add spare {addr}"),
            Self::RemoveSpare { addr } => format!("remove spare {addr}"),
            Self::RemoveProxy { addr } => format!("remove proxy {addr}"),
            Self::WriteAck { from, to } if from == to => format!("store write_ack = {to}"),
            Self::WriteAck { from, to } => format!("change write_ack from {from} to {to}"),
            Self::AssignSlots { groups } => format!("assign all slots to {}", group_names(groups)),
            Self::Rebalance { groups } => format!("rebalance slots onto {}", group_names(groups)),
            Self::Drain { group } => format!("migrate all slots away from group {group}"),
            Self::Pin { databases, place } => format!("pin db {} to {place}", ranges(databases)),
            Self::Unpin { databases } => format!("unpin db {}", ranges(databases)),
        };
        f.write_str(&text)
    }
}

/// Returns why a group cannot be removed. Its keys may be the only copy of migrated slots, so no
/// flag overrides them.
fn not_empty(state: &State, group: u32, force: bool) -> Option<Blocker> {
    if state.slot_count(group) > 0 {
        let text = "it still has slots: their migrations were cancelled, or it got new ones";
        return Some(Blocker::Other(text.to_owned()));
    }
    let master = state.servers(group).first()?.clone();
    match state.info(&master).map(|info| info.key_count()) {
        Some(0) => None,
        Some(count) => Some(Blocker::Keys { master, count }),
        None if force => None,
        None => Some(Blocker::Other(state.silence(&master))),
    }
}

pub(crate) fn not_in_sync(group: u32, server: &str) -> String {
    format!("{server} is not in sync with the master of group {group}")
}

pub(crate) fn changing(group: u32) -> String {
    format!("group {group} is changing its master")
}

pub(crate) fn no_successor(group: u32, master: &str) -> String {
    format!(
        "no listed server of group {group} can replace its master {master}, because each \
         {PASSIVE}: list another one"
    )
}

/// Returns why a working replica must stay: all listed replicas are passive, and it is not.
pub(crate) fn last_member(
    wanted: &Description,
    state: &State,
    group: u32,
    server: &str,
) -> Option<String> {
    let (listed, master) = (wanted.servers(group), state.servers(group).first());
    let is_last = state.info(server).is_some()
        && !state.is_passive(server)
        && listed
            .iter()
            .any(|it| Some(it) != master && state.is_passive(it))
        && state.active_replicas(group, listed).next().is_none();
    is_last.then(|| {
        format!(
            "no listed replica of group {group} can take the place of {server}, because each \
             {PASSIVE}: list another one, or use --force"
        )
    })
}

/// Returns the first listed server with the best role that can replace an unlisted master.
pub(crate) fn successor<'a>(
    wanted: &'a Description,
    state: &State,
    group: u32,
) -> Option<&'a String> {
    let replicas = state.active_replicas(group, wanted.servers(group));
    let copies = replicas.filter(|it| state.is_in_sync(group, it));
    copies.min_by_key(|it| state.role_at(it))
}

/// Iterates over the owners of all slots of a new product.
pub(crate) fn first_owners(groups: &[u32]) -> impl Iterator<Item = u32> + '_ {
    let end = |index: usize| SLOTS * index / groups.len();
    let owners = groups.iter().enumerate();
    owners.flat_map(move |(at, group)| std::iter::repeat_n(*group, end(at + 1) - end(at)))
}

/// Returns how many slots of `group` each listed group gets. The smallest ones get them, and those
/// with a drained master only if there is no other.
pub(crate) fn shares(wanted: &Description, state: &State, group: u32) -> BTreeMap<u32, u32> {
    let has_choice = wanted.groups.keys().any(|id| !state.is_drained(*id));
    let groups = wanted.groups.keys();
    let groups = groups.filter(|id| !(has_choice && state.is_drained(**id)));
    let mut sizes: BTreeSet<_> = groups.map(|id| (state.slot_count(*id), *id)).collect();
    let mut shares = BTreeMap::new();
    for _ in 0..state.slot_count(group) {
        if let Some((size, id)) = sizes.pop_first() {
            *shares.entry(id).or_default() += 1;
            sizes.insert((size + 1, id));
        }
    }
    shares
}

/// Formats numbers as `1-3,7`.
pub(crate) fn ranges<'a, T: Copy + Into<u32> + 'a>(
    numbers: impl IntoIterator<Item = &'a T>,
) -> String {
    let numbers: Vec<u32> = numbers.into_iter().map(|it| (*it).into()).collect();
    let runs = numbers.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    runs.collect::<Vec<_>>().join(",")
}

fn group_names(groups: &[u32]) -> String {
    let plural = if groups.len() == 1 { "" } else { "s" };
    format!("group{plural} {}", ranges(groups))
}
