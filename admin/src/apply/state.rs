//! The product as the planner needs it: its records, and the last answer of each process.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_core::applies::{Abilities, Defect};
use codis_core::placement::Placement;
use codis_core::sites::Role;
use codis_core::write_ack::WriteAck;

/// The state of a product, and of the processes that are to join it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub groups: BTreeMap<u32, Group>,
    pub sentinels: Vec<String>,
    /// The addresses of all servers, spares, sentinels and proxies.
    pub processes: Vec<String>,
    /// Whether each proxy has answered its last poll, by its admin address.
    pub proxies: BTreeMap<String, bool>,
    /// Indexed by slot.
    pub slots: Vec<Slot>,
    /// The slot of each pinned database.
    pub pins: BTreeMap<u16, u16>,
    pub write_ack: WriteAck,
    /// No operator has written that mode, so it may change by itself.
    pub is_write_ack_default: bool,
    /// Why that mode is not in force yet.
    pub write_ack_pending: Vec<String>,
    /// `ha_min_sync`, if that is in force.
    pub min_sync: u8,
    /// The quorum of the sentinels' monitors.
    pub quorum: usize,
    /// The drained hosts.
    pub drained: Vec<String>,
    /// The zones, the spares and their use.
    pub placement: Placement,
    /// The zones of the hosts that only the data centre of a server names.
    pub datacenters: BTreeMap<String, String>,
    pub are_migrations_paused: bool,
    /// Why a migration fails, if one does.
    pub migration_error: Option<String>,
    /// Servers and sentinels by address. One that has not been polled yet is absent.
    pub answers: BTreeMap<String, Answer>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    /// The master first.
    pub servers: Vec<String>,
    /// The servers with a queued command to replicate.
    pub queued: BTreeSet<String>,
    /// The servers that have accepted such a command.
    pub ordered: BTreeSet<String>,
    /// The in-sync set, if the group needs one.
    pub members: Option<Vec<String>>,
    /// A promotion or a failover is in progress.
    pub is_changing: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slot {
    /// 0 if the slot is offline.
    pub owner: u32,
    /// The group that it migrates to.
    pub target: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Up(Info),
    /// It does not answer, for this reason.
    Down(String),
    /// It answers, but cannot have its role, for this reason.
    Unfit(String),
}

/// The relevant fields of `INFO`. An unknown text is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Info {
    pub run_id: String,
    /// The master of a replica.
    pub master: Option<String>,
    /// The link to that master is up.
    pub is_linked: bool,
    /// The id of its replication stream.
    pub stream: String,
    /// By database.
    pub keys: BTreeMap<u16, u64>,
    pub has_functions: bool,
    /// Only a replica reports its priority.
    pub has_priority_zero: bool,
    pub abilities: Abilities,
}

impl Info {
    pub(crate) fn key_count(&self) -> u64 {
        self.keys.values().sum()
    }
}

impl Slot {
    /// Returns the owner after the migration.
    pub(crate) fn destination(self) -> u32 {
        self.target.unwrap_or(self.owner)
    }
}

impl State {
    /// Returns the servers of a group, the master first; none if the group does not exist.
    pub(crate) fn servers(&self, group: u32) -> &[String] {
        self.groups.get(&group).map_or(&[], |it| &it.servers)
    }

    pub(crate) fn group_of(&self, server: &str) -> Option<u32> {
        let has = |id: &u32| self.servers(*id).iter().any(|it| it == server);
        self.groups.keys().copied().find(has)
    }

    pub(crate) fn info(&self, addr: &str) -> Option<&Info> {
        match self.answers.get(addr)? {
            Answer::Up(info) => Some(info),
            Answer::Down(_) | Answer::Unfit(_) => None,
        }
    }

    /// Describes a process that has no [`Self::info`].
    pub(crate) fn silence(&self, addr: &str) -> String {
        match self.answers.get(addr) {
            Some(Answer::Down(why)) => format!("{addr} does not answer ({why})"),
            Some(Answer::Unfit(why)) => format!("{addr} {why}"),
            Some(Answer::Up(_)) | None => format!("the dashboard has not polled {addr} yet"),
        }
    }

    /// Returns true if `server` is a replica of `master`, possibly under another address.
    pub(crate) fn follows(&self, server: &str, master: &str) -> bool {
        let Some(info) = self.info(server).filter(|it| it.master.is_some()) else {
            return false;
        };
        let has_stream = |master: &Info| !info.stream.is_empty() && master.stream == info.stream;
        info.master.as_deref() == Some(master)
            || (info.is_linked && self.info(master).is_some_and(has_stream))
    }

    /// Describes a server whose version cannot follow `master`.
    pub(crate) fn too_old(&self, server: &str, master: &str) -> Option<String> {
        let defect = (self.info(server)?.abilities).defect(self.info(master)?.abilities);
        let Some(Defect::Version {
            replica,
            master: newer,
        }) = defect
        else {
            return None;
        };
        Some(format!(
            "{server} runs {replica}, which cannot follow {newer} at {master}: install the same \
             version on both hosts, and restart these servers"
        ))
    }

    /// Returns true if `server` is the group's master, or a replica that has its data.
    pub(crate) fn is_in_sync(&self, group: u32, server: &String) -> bool {
        let Some((record, master)) = self.groups.get(&group).zip(self.servers(group).first())
        else {
            return false;
        };
        let is_linked = self.info(server).is_some_and(|it| it.is_linked);
        let is_member = record.members.as_ref().is_none_or(|it| it.contains(server));
        server == master || (is_linked && is_member && self.follows(server, master))
    }

    pub(crate) fn zone_at(&self, addr: &str) -> Option<&str> {
        let named = self.placement.zones.get(host_of(addr));
        let zone = named.or_else(|| self.datacenters.get(host_of(addr)));
        zone.map(String::as_str)
    }

    pub(crate) fn role_at(&self, addr: &str) -> Role {
        let zone = self.zone_at(addr);
        zone.map_or(Role::Active, |it| self.placement.role(it))
    }

    /// Returns true if `server` as a replica joins no in-sync set, and gets no promotion.
    pub(crate) fn is_passive(&self, server: &str) -> bool {
        self.role_at(server) == Role::Standby
            || self.info(server).is_some_and(|it| it.has_priority_zero)
    }

    /// Returns true if `server` is in sync, or is passive and linked to the group's master.
    pub(crate) fn has_caught_up(&self, group: u32, server: &String) -> bool {
        let is_linked = self.info(server).is_some_and(|it| it.is_linked);
        let mut master = self.servers(group).iter().take(1);
        self.is_in_sync(group, server)
            || (self.is_passive(server) && is_linked && master.any(|it| self.follows(server, it)))
    }

    /// Iterates over those of `servers` that are neither the group's master nor passive.
    pub(crate) fn active_replicas<'a>(
        &self,
        group: u32,
        servers: &'a [String],
    ) -> impl Iterator<Item = &'a String> {
        let master = self.servers(group).first();
        (servers.iter()).filter(move |it| Some(*it) != master && !self.is_passive(it))
    }

    /// Returns the number of slots that a group has once the migrations have ended.
    pub(crate) fn slot_count(&self, group: u32) -> usize {
        let slots = self.slots.iter();
        slots.filter(|it| it.destination() == group).count()
    }

    /// Returns true if the master of a group is on a drained host.
    pub(crate) fn is_drained(&self, group: u32) -> bool {
        let master = self.servers(group).first();
        master.is_some_and(|it| self.drained.iter().any(|host| host == host_of(it)))
    }

    /// Returns true if no slot has been assigned.
    pub(crate) fn is_new(&self) -> bool {
        self.slot_count(0) == self.slots.len()
    }

    /// Returns true if one group has all slots, and none is migrating.
    pub(crate) fn is_on_one_group(&self) -> bool {
        let owner = self.slots.first().map_or(0, |it| it.owner);
        owner != 0 && (self.slots.iter()).all(|it| it.owner == owner && it.target.is_none())
    }

    /// Iterates over the migrating slots, each with its target.
    pub(crate) fn migrations(&self) -> impl Iterator<Item = (u16, u32)> + '_ {
        let slots = (0..).zip(&self.slots);
        slots.filter_map(|(id, slot)| Some((id, slot.target?)))
    }

    pub(crate) fn migration_text(&self) -> String {
        let count = self.migrations().count();
        match &self.migration_error {
            _ if self.are_migrations_paused => {
                format!("the migration of {count} slots is paused (codis-admin slots resume)")
            }
            Some(error) => format!("the migration of {count} slots is being retried ({error})"),
            None => format!("{count} slots are migrating"),
        }
    }
}
