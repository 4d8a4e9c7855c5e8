//! Loses hosts, and checks how spares replace their servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_cluster::control::{Act, Control};
use codis_cluster::layout::{Host, Member, POOL, Role};
use codis_cluster::query;
use codis_core::addr::host_of;
use codis_core::api::{GroupStatus, ServerStatus, SpareState, Status};
use codis_core::topology::parking;

use super::{Condition, Fault, POLL, Stage};
use crate::combined::spares::{Action, ZONES};

const WAIT_MAX: Duration = Duration::from_secs(60);
/// A sentinel would have reconfigured a server that has returned within this time.
const WATCH_FOR: Duration = Duration::from_secs(15);
/// At its start, a server removes a command that a power cut has torn. None is longer than this.
const TORN_MAX: usize = 1024;

/// The first broken promise, or else `T`.
type Checked<T = ()> = Result<T, String>;

#[derive(Default)]
pub(crate) struct Spares {
    has_zones: bool,
    /// The time of the last command in the audit log.
    set_up_at: String,
    lost_hosts: Vec<Host>,
    /// The servers that the lost hosts had in groups, by address.
    lost: BTreeMap<String, Lost>,
}

struct Lost {
    member: Member,
    group: u32,
    /// Its append-only files, as the power cut has left them.
    files: BTreeMap<PathBuf, Vec<u8>>,
}

fn require(is_kept: bool, text: impl FnOnce() -> String) -> Checked {
    is_kept.then_some(()).ok_or_else(text)
}

fn servers(status: &Status) -> impl Iterator<Item = &String> {
    let all = status.groups.iter().flat_map(|it| &it.servers);
    all.map(|it| &it.addr)
}

fn has_state(status: &Status, addr: &str, state: SpareState) -> bool {
    let mut spares = status.spares.iter();
    spares.any(|it| it.addr == addr && it.state == state)
}

/// Checks that no server is in two groups, or in a group and outside of it.
fn check_unique(status: &Status) -> Checked {
    let idle = status.spares.iter();
    let idle = idle.filter(|it| it.state != SpareState::Joining);
    let (mut all, mut seen) = (
        servers(status).chain(idle.map(|it| &it.addr)),
        BTreeSet::new(),
    );
    let twice = all.find(|it| !seen.insert(*it));
    twice.map_or(Ok(()), |it| Err(format!("P1: {it} is on record twice")))
}

fn read_files(dir: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let (dir, mut files) = (dir.join("appendonlydir"), BTreeMap::new());
    for entry in fs::read_dir(&dir).with_context(|| format!("list {}", dir.display()))? {
        let path = entry?.path();
        let content = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        files.insert(path, content);
    }
    Ok(files)
}

impl Spares {
    /// Whether the status shows a master and a replica in sync, neither of which is lost.
    fn has_two_copies(&self, group: &GroupStatus) -> bool {
        let runs = |it: &ServerStatus| it.health.state == "up" && !self.lost.contains_key(&it.addr);
        let is_copy = |it: &ServerStatus| runs(it) && it.replication == "in-sync";
        let split = group.servers.split_first();
        split.is_some_and(|(master, replicas)| runs(master) && replicas.iter().any(is_copy))
    }

    /// Whether each group has exactly two copies, and each lost server is listed in this state.
    fn are_replaced(&self, status: &Status, state: SpareState) -> bool {
        let is_done = |it: &GroupStatus| it.servers.len() == 2 && self.has_two_copies(it);
        status.groups.iter().all(is_done) && self.lost.keys().all(|it| has_state(status, it, state))
    }

    /// Checks that the dashboard alone has replaced each lost server once, with a spare that is
    /// still in that group. Returns each spare with its group.
    fn check_audit(&self, acts: &[Act], status: &Status) -> Checked<BTreeMap<String, u32>> {
        let (mut spares, mut begun, mut removed) = (BTreeMap::new(), Vec::new(), Vec::new());
        for act in acts.iter().filter(|it| it.at > self.set_up_at) {
            let what = &act.what;
            match Vec::from_iter(what.split(' '))[..] {
                // A proxy that starts registers itself.
                _ if what.starts_with("proxy/online/") => {}
                _ if act.kind == "call" => return Err(format!("P4: a command was needed: {what}")),
                _ if act.outcome != "done" || !act.from.is_own() => {}
                ["spare/replace", group, lost, spare] => {
                    let group: u32 = group.parse().unwrap_or_default();
                    let is_new = spares.insert(spare.to_owned(), group).is_none();
                    require(is_new, || format!("P1: spare {spare} was used twice"))?;
                    begun.push((lost, group));
                }
                ["spare/retire", group, lost] => {
                    let entry = (lost, group.parse().unwrap_or_default());
                    let text = || format!("P3: {lost} was removed before it had a spare");
                    require(begun.contains(&entry), text)?;
                    removed.push(entry);
                }
                _ => {}
            }
        }
        let lost = Vec::from_iter(self.lost.iter().map(|(addr, it)| (addr.as_str(), it.group)));
        for (verb, mut entries) in [("replaces", begun), ("removes", removed)] {
            entries.sort_unstable();
            let text = || format!("P5: the audit log {verb} {entries:?} instead of {lost:?}");
            require(entries == lost, text)?;
        }
        for (spare, id) in &spares {
            let own = status.groups.iter().filter(|it| it.id == *id);
            let is_there = own.flat_map(|it| &it.servers).any(|it| it.addr == *spare);
            require(is_there, || format!("P4: {spare} is not in group {id}"))?;
        }
        Ok(spares)
    }
}

/// Checks that each spare is in another zone than its master. Each zone has a spare for each group.
fn check_zones(spares: &BTreeMap<String, u32>, status: &Status) -> Checked {
    let zone = |addr: &str| {
        let host = status.hosts.iter().find(|it| it.host == host_of(addr));
        host.map(|it| &it.zone).filter(|it| !it.is_empty())
    };
    for (spare, id) in spares {
        let own = status.groups.iter().filter(|it| it.id == *id);
        let zones = own
            .flat_map(|it| &it.servers)
            .filter_map(|it| zone(&it.addr));
        let text = || format!("P4: spare {spare} is in the zone of the master of group {id}");
        require(BTreeSet::from_iter(zones).len() == 2, text)?;
    }
    Ok(())
}

impl Lost {
    /// Checks that it has its keys and files, and neither a master nor a replica.
    async fn check_idle(&self) -> Checked {
        let addr = &self.member.addr;
        let info = query::info(addr, "default").await;
        let info = info.map_err(|error| format!("P4: {addr} does not answer: {error}"))?;
        let field = |name: &str| info.get(name).map_or("", String::as_str);
        let master = format!("{}:{}", field("master_host"), field("master_port"));
        let is_detached = field("role") == "master" || master == parking().to_string();
        require(is_detached, || format!("P3: {addr} follows {master}"))?;
        let text = || format!("P1: {addr} has a replica");
        require(field("connected_slaves") == "0", text)?;
        require(info.contains_key("db0"), || {
            format!("P3: {addr} has no keys")
        })?;
        self.files.iter().try_for_each(|(path, old)| {
            let is_kept = |new: Vec<u8>| old.starts_with(&new) && old.len() - new.len() < TORN_MAX;
            let text = || format!("P3: {} was changed or removed", path.display());
            require(fs::read(path).is_ok_and(is_kept), text)
        })
    }
}

impl Stage<'_> {
    pub(super) async fn act_on_spares(&mut self, action: &Action) -> anyhow::Result<()> {
        let checked = match action {
            Action::SetUp { has_zones } => self.set_up_spares(*has_zones).await?,
            Action::Lose(hosts) => self.lose(hosts).await?,
            Action::CheckReplaced => self.check_replaced(SpareState::Replaced).await?,
            Action::Return => self.return_hosts().await?,
        };
        if let Err(text) = checked {
            let status = self.operator.run("status").await;
            let (table, notes) = (status.table, status.notes);
            self.facts.note(format!("{text}; status:\n{table}{notes}"));
            self.facts.broken.push(text);
        }
        Ok(())
    }

    /// Reads the audit log at the leader, since the other dashboard may have no power.
    async fn acts(&self) -> anyhow::Result<Vec<Act>> {
        let leader = self.cluster.leader().await.context("no dashboard leads")?;
        let acts = Control::new([&leader.addr]).acts().await;
        acts.context("read the audit log")
    }

    /// Waits for a status that `shows` something, and returns it.
    async fn await_status(
        &mut self,
        what: &str,
        shows: impl Fn(&Spares, &Status) -> bool,
    ) -> anyhow::Result<Checked<Status>> {
        let deadline = Instant::now() + WAIT_MAX;
        while Instant::now() < deadline {
            if let Some(status) = self.operator.whole_status().await {
                if let Err(text) = check_unique(&status) {
                    return Ok(Err(text));
                }
                if shows(&self.spares, &status) {
                    self.facts.note(format!("the status shows {what}"));
                    return Ok(Ok(status));
                }
            }
            self.pause(POLL).await?;
        }
        let text = format!("P4: the status did not show {what} within {WAIT_MAX:?}");
        Ok(Err(text))
    }

    async fn set_up_spares(&mut self, has_zones: bool) -> anyhow::Result<Checked> {
        let layout = self.cluster.layout();
        let pool = Vec::from_iter(layout.pool().map(|it| it.addr.to_string()));
        let mut lines = Vec::from_iter(pool.iter().map(|it| format!("spare add {it}")));
        for (zone, hosts) in ZONES.iter().filter(|_| has_zones) {
            lines.extend(hosts.map(|it| format!("host zone {} {zone}", layout.net.ip(it))));
        }
        for line in lines {
            let printed = self.operator.run(&line).await;
            ensure!(printed.is_ok, "codis-admin {line}: {}", printed.notes);
        }
        let last = self.acts().await?.pop();
        self.spares.set_up_at = last.context("the audit log is empty")?.at;
        self.spares.has_zones = has_zones;
        let is_ready = |_: &Spares, status: &Status| {
            let has_spares = pool
                .iter()
                .all(|it| has_state(status, it, SpareState::Ready));
            let hosts = status.hosts.iter().filter(|it| it.if_lost.is_empty());
            let zones = status.zones.iter().filter(|it| it.if_lost.is_empty());
            let zones = zones.map(|it| it.zone.as_str());
            has_spares
                && hosts.count() == Host::ALL.len()
                && zones.eq(ZONES.iter().filter(|_| has_zones).map(|it| it.0))
        };
        let what = "ready spares, and that the loss of each host and zone is survived";
        Ok(self.await_status(what, is_ready).await?.map(drop))
    }

    async fn lose(&mut self, hosts: &[Host]) -> anyhow::Result<Checked> {
        self.inject(&Fault::PowerOff(hosts.to_vec())).await?;
        self.spares.lost_hosts.extend(hosts);
        let (layout, planner) = (self.cluster.layout(), self.cluster.planner());
        for member in layout.redis().filter(|it| hosts.contains(&it.host)) {
            if let Role::Redis { group } = member.role
                && group != POOL
            {
                let lost = Lost {
                    files: read_files(&planner.data_dir(member))?,
                    member: member.clone(),
                    group,
                };
                self.spares.lost.insert(member.addr.to_string(), lost);
            }
        }
        if let Err(text) = self.await_writes().await? {
            return Ok(Err(text));
        }
        let has_copies = |spares: &Spares, status: &Status| {
            let groups = &status.groups;
            !groups.is_empty() && groups.iter().all(|it| spares.has_two_copies(it))
        };
        let shown = self.await_status("two copies of every group", has_copies);
        Ok(shown.await?.map(drop))
    }

    /// Waits until each proxy that has power acknowledges writes in each group.
    async fn await_writes(&mut self) -> anyhow::Result<Checked> {
        let proxies = self.cluster.layout().proxies();
        let are_lost = Vec::from_iter(proxies.map(|it| self.spares.lost_hosts.contains(&it.host)));
        let (deadline, before) = (Instant::now() + WAIT_MAX, self.workload.counts());
        while Instant::now() < deadline {
            self.pause(POLL).await?;
            let counts = self.workload.counts();
            // Each slot has one writer for each proxy. One write may have been in flight.
            let mut writers = counts.iter().zip(&before).zip(are_lost.iter().cycle());
            if writers.all(|((now, old), is_lost)| *is_lost || *now > old + 1) {
                self.facts.note("writes have resumed".to_owned());
                return Ok(Ok(()));
            }
        }
        let text = format!("P4: writes did not resume within {WAIT_MAX:?}");
        Ok(Err(text))
    }

    async fn check_replaced(&mut self, state: SpareState) -> anyhow::Result<Checked> {
        let what = format!("each lost server as {}", state.as_str());
        let shown = self.await_status(&what, |it, status| it.are_replaced(status, state));
        let status = match shown.await? {
            Ok(status) => status,
            Err(text) => return Ok(Err(text)),
        };
        self.facts.replaced = self.spares.lost.keys().cloned().collect();
        let acts = self.acts().await?;
        for act in acts.iter().filter(|it| it.from.is_own()) {
            let line = format!("audit log: {} {}: {}", act.at, act.what, act.outcome);
            if !self.facts.timeline.contains(&line) {
                self.facts.timeline.push(line);
            }
        }
        let spares = self.spares.check_audit(&acts, &status);
        Ok(spares.and_then(|spares| match self.spares.has_zones {
            true => check_zones(&spares, &status),
            false => Ok(()),
        }))
    }

    async fn return_hosts(&mut self) -> anyhow::Result<Checked> {
        if let Err(text) = self.await_writes().await? {
            return Ok(Err(text));
        }
        for (fault, _) in self.active.clone() {
            self.heal(&fault)?;
        }
        if let Err(text) = self.check_replaced(SpareState::Returned).await? {
            return Ok(Err(text));
        }
        self.expect(Condition::WritesResume, WAIT_MAX).await?;
        let end = Instant::now() + WATCH_FOR;
        while Instant::now() < end {
            for lost in self.spares.lost.values() {
                if let Err(text) = lost.check_idle().await {
                    return Ok(Err(text));
                }
            }
            self.pause(POLL).await?;
        }
        let text = "the replaced servers have their files, and replicate nothing";
        self.facts.note(text.to_owned());
        let checked = self.check_replaced(SpareState::Returned).await?;
        self.cluster.follow_records().await?;
        Ok(checked)
    }
}

#[cfg(test)]
mod tests;
