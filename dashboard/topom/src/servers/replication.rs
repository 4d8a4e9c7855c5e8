//! Follows the syncs of replicas, and sizes the buffers that they need.
//!
//! The shell reports each poll of a server, and calls [`Replication::advance`]. It can then read
//! the progress of all syncs, and the settings that a server needs. See
//! `docs/design/0032-large-groups.md`.

mod attempt;
mod failing;
mod memory;
mod progress;
mod reading;
mod standbys;
#[cfg(test)]
mod tests;
mod tuning;
mod writes;

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::{Limited, SyncPhase, SyncProgress, Usage};
use codis_core::buffers::Report;
use codis_core::server_settings::Values;
use codis_core::sickness::Sickness;
use codis_core::time::Time;

pub use reading::Reading;
pub use standbys::syncing_clients;
pub use tuning::{Config, FURTHER_SETTINGS, SETTINGS, is_temporary};

use failing::Failing;
use memory::Room;
use progress::{Scene, Sync};
use writes::Writes;

/// For how long after a sign of a full sync a rewrite is taken for the first one. The polls of
/// master and replica can be this far apart.
const FIRST_REWRITE_WITHIN: Duration = Duration::from_secs(6);
/// How old the settings of a server may be during a sync or a shortage, when an operator may change
/// them.
const CONFIG_AGE_IN_SYNC: Duration = Duration::from_secs(3);
/// The same at other times. The companion's report is read with them.
const CONFIG_AGE_MAX: Duration = Duration::from_secs(15);
/// The pause after a server has refused to report or change its settings.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);
/// The same if it was busy.
const BUSY_PAUSE: Duration = Duration::from_secs(2);

/// A group on record.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// Its id.
    pub id: u32,
    /// The master, then the replicas.
    pub servers: Vec<String>,
    /// The members of its in-sync set, if it has one.
    pub members: Option<Vec<String>>,
    /// What `server set` has stored for it.
    pub stored: Values,
}

/// Why the last poll of a server has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// It may be busy.
    Timeout,
    /// It is not running, or refuses the poll.
    Error,
}

/// The replication of all groups.
#[derive(Debug, Default)]
pub struct Replication {
    /// `ha_backlog_span`; zero turns the growth of backlogs off.
    span: Duration,
    now: Time,
    groups: Vec<Group>,
    servers: BTreeMap<String, Server>,
    writes: BTreeMap<u32, Writes>,
    syncs: BTreeMap<String, Sync>,
    failing: BTreeMap<String, Failing>,
    rooms: BTreeMap<String, Room>,
    /// The keys that all proxies listen to, if that is known.
    tracked_keys: Option<u64>,
    /// The zone of each server that is in a standby zone.
    sites: BTreeMap<String, String>,
}

/// A server that has answered at least once.
#[derive(Debug, Default)]
struct Server {
    reading: Reading,
    read_at: Time,
    silence: Option<Silence>,
    config: Config,
    /// When `config` was read; `None` if that was from an earlier process.
    config_at: Option<Time>,
    /// Why it refuses to report or change its settings.
    error: Option<String>,
    /// It is not configured before this time.
    retry_at: Time,
    /// When it may last have been in a full sync.
    synced_at: Time,
    /// When it has last answered after a silence, a restart or a broken link.
    returned_at: Time,
    /// When it has last reported a new full sync as a master.
    served_at: Option<Time>,
    /// Its first append-only file is incomplete.
    is_unsaved: bool,
    /// When its syncs were last restarted for the sake of an active replica.
    preempted_at: Option<Time>,
    /// When it has got `min-replicas-to-write`, as from its companion on a nearly full disk.
    restricted_at: Option<Time>,
}

impl Server {
    fn usage(&self) -> impl Iterator<Item = Usage> + use<> {
        let report = self.config.report.filter(|_| self.config_at.is_some());
        let disk = report.and_then(|it| it.disk.zip(it.disk_size));
        let disk = disk.map(|(free, size)| Usage::with_free(Limited::Disk, free, size));
        let memory = report.map(|Report { memory, .. }| {
            let limit = memory.container.map_or(self.reading.host_memory, |it| it.1);
            let free = memory.available.saturating_sub(self.reading.resident);
            Usage::with_free(Limited::Memory, free, limit)
        });
        disk.into_iter().chain(memory)
    }

    fn sickness(&self) -> Option<Sickness> {
        let sickness = self.config_at.and(self.config.report)?.sickness;
        // A server that loads or syncs waits for a healthy disk too.
        let is_busy = self.reading.is_loading || self.reading.received.is_some();
        sickness.filter(|it| it.disables() || !is_busy)
    }

    fn is_short(&self) -> bool {
        self.reading.has_append_failed
            || self
                .restricted_at
                .is_some_and(|at| self.read_at < at + CONFIG_AGE_MAX)
            || self.sickness().is_some()
            || self.usage().any(Usage::is_low)
    }
}

impl Replication {
    /// Creates it for backlogs that hold the writes of `span`.
    pub fn new(span: Duration) -> Self {
        Self {
            span,
            ..Self::default()
        }
    }

    /// Returns true if some replica is in a sync, so that its in-sync set matters.
    pub fn has_syncs(&self) -> bool {
        !self.syncs.is_empty()
    }

    /// Returns when a server has last answered.
    pub fn read_at(&self, addr: &str) -> Option<Time> {
        self.servers.get(addr).map(|it| it.read_at)
    }

    /// Records a poll that was answered at `at`.
    pub fn handle_reading(&mut self, at: Time, addr: &str, reading: Reading) {
        let server = self.servers.entry(addr.to_owned()).or_default();
        let last = std::mem::replace(&mut server.reading, reading);
        let is_first = last.run_id.is_empty();
        let has_restarted = last.run_id != server.reading.run_id;
        let was_silent = server.silence.take().is_some();
        server.read_at = at;
        if has_restarted {
            (server.config_at, server.error, server.retry_at) = (None, None, at);
        }
        if server.reading.needs_replicas && !last.needs_replicas {
            server.restricted_at = Some(at);
        }
        let was_unlinked = last.is_replica && !last.is_linked;
        if is_first || was_unlinked || (has_restarted && server.reading.is_replica) {
            server.synced_at = at;
        }
        if has_restarted || was_unlinked || was_silent {
            server.returned_at = at;
        }
        if has_restarted || server.reading.full_syncs <= last.full_syncs {
            return;
        }
        server.served_at = Some(at);
        for replica in group_of(&self.groups, addr).map_or(&[][..], |it| &it.servers) {
            if let Some(it) = self.servers.get_mut(replica).filter(|_| replica != addr) {
                it.synced_at = at;
            }
        }
    }

    /// Records how many keys all proxies listen to.
    pub const fn set_tracked_keys(&mut self, count: Option<u64>) {
        self.tracked_keys = count;
    }

    /// Returns the disk space and the memory of the servers, as their companions have reported.
    pub fn usage(&self) -> Vec<(String, Usage)> {
        let answering = self.servers.iter().filter(|it| it.1.silence.is_none());
        let of_each = answering.flat_map(|(addr, it)| it.usage().map(move |it| (addr.clone(), it)));
        of_each.collect()
    }

    /// Returns the output buffer limit of normal clients, for each server that has one.
    pub fn reply_limits(&self) -> BTreeMap<String, String> {
        self.configured(Config::reply_limit)
    }

    /// Returns the value of `maxmemory-clients`, for each server that has such a limit.
    pub fn clients_limits(&self) -> BTreeMap<String, String> {
        self.configured(Config::clients_limit)
    }

    fn configured(&self, value_of: fn(&Config) -> Option<String>) -> BTreeMap<String, String> {
        let current = self
            .servers
            .iter()
            .filter(|(_, server)| server.config_at.is_some());
        current
            .filter_map(|(addr, server)| Some((addr.clone(), value_of(&server.config)?)))
            .collect()
    }

    /// Returns what the companion of a server has found wrong with its disk.
    pub fn sickness(&self, addr: &str) -> Option<Sickness> {
        self.servers.get(addr)?.sickness()
    }

    /// Returns true if the companion of a server reports a copy of ambiguous files.
    pub fn has_ambiguous_files(&self, addr: &str) -> bool {
        let server = self.servers.get(addr);
        let report = server.and_then(|it| it.config_at.and(it.config.report));
        report.is_some_and(|it| it.is_ambiguous)
    }

    /// Returns the replicas that answer, each with the time for which it has had no usable copy
    /// and has got no closer to one.
    pub fn failing(&self) -> BTreeMap<String, Duration> {
        let all = self.failing.iter();
        all.map(|(addr, it)| (addr.clone(), self.now.since(it.since)))
            .collect()
    }

    /// Records a poll that has failed.
    pub fn handle_silence(&mut self, addr: &str, silence: Silence) {
        if let Some(server) = self.servers.get_mut(addr) {
            server.silence = Some(silence);
        }
    }

    /// Records the settings of a server.
    pub fn handle_config(&mut self, now: Time, addr: &str, config: Config) {
        let Some(server) = self.servers.get_mut(addr) else {
            return;
        };
        let has_moved = server.config.memory() != config.memory();
        (server.config, server.config_at) = (config, Some(now));
        if has_moved {
            self.rooms = memory::rooms(&self.groups, &self.servers, &self.syncs);
        }
    }

    /// Records that a server has all the settings that it needs.
    pub fn handle_tuned(&mut self, addr: &str) {
        if let Some(server) = self.servers.get_mut(addr) {
            server.error = None;
        }
    }

    /// Records that a server could not be configured now.
    pub fn handle_busy(&mut self, now: Time, addr: &str) {
        if let Some(server) = self.servers.get_mut(addr) {
            server.retry_at = now + BUSY_PAUSE;
        }
    }

    /// Records that a server refuses to be configured. Returns true if that is new.
    pub fn handle_refusal(&mut self, now: Time, addr: &str, error: String) -> bool {
        self.servers.get_mut(addr).is_some_and(|server| {
            server.retry_at = now + REFUSAL_PAUSE;
            server.error.replace(error).is_none()
        })
    }

    /// Evaluates the polls so far.
    pub fn advance(&mut self, now: Time, groups: Vec<Group>) {
        let mut known = std::mem::take(&mut self.servers);
        let addrs = groups.iter().flat_map(|it| &it.servers);
        self.servers = addrs.filter_map(|it| known.remove_entry(it)).collect();
        for server in self.servers.values_mut() {
            let is_first = server.read_at <= server.synced_at + FIRST_REWRITE_WITHIN;
            server.is_unsaved = server.reading.is_rewriting && (server.is_unsaved || is_first);
        }
        self.rooms = memory::rooms(&groups, &self.servers, &self.syncs);
        let (mut writes, mut syncs) = (
            std::mem::take(&mut self.writes),
            std::mem::take(&mut self.syncs),
        );
        let mut failing = std::mem::take(&mut self.failing);
        self.now = now;
        for group in &groups {
            let mut rate = writes.remove(&group.id).unwrap_or_else(|| Writes::new(now));
            if let Some(master) = self.master(group) {
                rate.record(master.read_at, &master.reading, self.span);
            }
            self.writes.insert(group.id, rate);
            for addr in group.servers.iter().skip(1) {
                let sync = syncs.remove(addr);
                let next = self.scene(group, addr).and_then(|it| Sync::next(sync, &it));
                self.syncs.extend(next.map(|it| (addr.clone(), it)));
                let next = self
                    .scene(group, addr)
                    .and_then(|it| Failing::next(failing.remove(addr), &it));
                self.failing.extend(next.map(|it| (addr.clone(), it)));
            }
        }
        self.groups = groups;
    }

    /// Returns the progress of each server that is in a sync, or has not saved its result yet.
    pub fn progress(&self) -> BTreeMap<String, SyncProgress> {
        let mut all = BTreeMap::new();
        for group in &self.groups {
            for addr in &group.servers {
                let shown = match self.syncs.get(addr) {
                    Some(sync) => self.scene(group, addr).and_then(|it| sync.show(&it)),
                    None => self.servers.get(addr).and_then(progress::saving),
                };
                all.extend(shown.map(|it| (addr.clone(), it)));
            }
        }
        all
    }

    /// Returns true if some replica has not caught up yet, so that polls should be frequent.
    pub fn is_busy(&self) -> bool {
        self.syncs.values().any(|it| it.phase < SyncPhase::Saving)
    }

    /// Returns the servers whose settings should be read now, before [`Self::changes`] is applied.
    pub fn due(&self) -> Vec<String> {
        let mut due = Vec::new();
        for group in &self.groups {
            let is_urgent = |addr: &String| {
                self.syncs.contains_key(addr)
                    || self.servers.get(addr).is_some_and(Server::is_short)
            };
            let age_max = match group.servers.iter().any(is_urgent) {
                true => CONFIG_AGE_IN_SYNC,
                false => CONFIG_AGE_MAX,
            };
            let is_due = |addr: &&String| {
                self.servers.get(*addr).is_some_and(|it| {
                    let has_work = || {
                        !tuning::changes(self, group, addr).is_empty() || self.is_obstructed(addr)
                    };
                    let is_old = it.config_at.is_none_or(|at| self.now >= at + age_max);
                    it.silence.is_none() && self.now >= it.retry_at && (is_old || has_work())
                })
            };
            due.extend(group.servers.iter().filter(is_due).cloned());
        }
        due
    }

    /// Returns the arguments of the `CONFIG SET` commands that a server needs, in their order.
    pub fn changes(&self, addr: &str) -> Vec<(&'static str, String)> {
        let group = group_of(&self.groups, addr);
        group.map_or_else(Vec::new, |it| tuning::changes(self, it, addr))
    }

    fn master(&self, group: &Group) -> Option<&Server> {
        self.servers.get(group.servers.first()?)
    }

    fn scene<'a>(&'a self, group: &'a Group, addr: &'a str) -> Option<Scene<'a>> {
        let is_syncing = |it: &String| self.servers.get(it).is_some_and(|it| !it.reading.is_linked);
        let mut others = group.servers.iter().skip(1).filter(|it| *it != addr);
        Some(Scene {
            now: self.now,
            addr,
            group,
            replica: self.servers.get(addr)?,
            master: self.master(group)?,
            rate: self.writes.get(&group.id)?.rate(),
            rooms: [group.servers.first()?, addr].map(|it| self.rooms.get(it).copied()),
            is_alone: !others.any(is_syncing),
        })
    }
}

fn group_of<'a>(groups: &'a [Group], addr: &str) -> Option<&'a Group> {
    let mut groups = groups.iter();
    groups.find(|group| group.servers.iter().any(|it| it == addr))
}
