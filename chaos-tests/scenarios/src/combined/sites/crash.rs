//! Hosts crash beside a standby and boot again. The drill then follows the status's first advice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::{EAST, Host, WEST, WITNESS};
use codis_core::addr::Addr;
use codis_core::api::Code;
use codis_core::api::Finding;
use codis_peers::session::Session;

use super::takeover::cut;
use super::{POLL, STEP_MAX, Sites, judge};
use crate::combined::Verdict;
use crate::combined::named::secs;
use crate::workload::{self, key_in};

/// Within this time, a write reaches the standby, and the sentinels see it there.
const SEEN_AFTER: Duration = secs(4);
/// The start of each written value. Its number and a dot follow.
const MARK: &str = "mark-";

/// What crashes, and in which state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// All hosts, during writes.
    Busy,
    /// All hosts, during writes with `appendfsync everysec`, which costs the ends of their files.
    LostEnds,
    /// All hosts. Nothing was written since the standby's hosts restarted.
    Quiet,
    /// All hosts. The standby was off during the last writes, and the others have rewritten their
    /// files.
    Off,
    /// All hosts. The standby was cut off during the last writes.
    Stale,
    /// The active site, during writes.
    West,
    /// The same, and its servers return with old copies of their disks.
    OldDisks,
}

impl Crash {
    pub(crate) const fn draw(seed: u64) -> (Self, &'static str) {
        match seed % 7 {
            1 => (Self::Busy, "all hosts crash during synced writes"),
            2 => (Self::LostEnds, "all hosts crash during writes"),
            3 => (
                Self::Quiet,
                "all hosts crash after a restart of the standby",
            ),
            4 => (Self::Off, "all hosts crash while the standby is off"),
            5 => (Self::Stale, "all hosts crash while the standby is stale"),
            6 => (Self::West, "the west crashes during writes"),
            _ => (Self::OldDisks, "the west crashes, and gets old disks"),
        }
    }

    const fn is_of_west(self) -> bool {
        matches!(self, Self::West | Self::OldDisks)
    }
}

/// An acknowledged write: the index of its group, its number, and its time.
pub(super) type Write = (usize, u64, Instant);

/// Appends numbered values to one list in each group.
pub(super) struct Writer {
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Write>>,
}

impl Writer {
    /// The numbers begin with `first`.
    pub(super) fn start(proxy: Addr, keys: Vec<String>, first: u64) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let flag = is_stopped.clone();
        let write = move || {
            let (mut session, mut acknowledged) = (Session::new(proxy), Vec::new());
            let numbers = (first..).take_while(|_| !flag.load(Ordering::Relaxed));
            for (number, group) in numbers.zip((0..keys.len()).cycle()) {
                let reply = session.call(&["RPUSH", &keys[group], &format!("{MARK}{number}.")]);
                if reply.answer.is_ok_and(|length| length.as_int().is_some()) {
                    acknowledged.push((group, number, reply.done));
                }
                std::thread::sleep(Duration::from_millis(1));
            }
            acknowledged
        };
        let thread = std::thread::spawn(write);
        Self { is_stopped, thread }
    }

    fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    pub(super) fn finish(self) -> anyhow::Result<Vec<Write>> {
        self.stop();
        self.thread.join().ok().context("the writer has failed")
    }
}

/// Returns the numbers of the values in a text.
fn marks_in(text: &str) -> BTreeSet<u64> {
    let number = |rest: &str| rest.split_once('.')?.0.parse().ok();
    text.split(MARK).skip(1).filter_map(number).collect()
}

/// Returns the numbers in the commands of a server's append-only files.
fn marks_on_disk(dir: &Path) -> anyhow::Result<BTreeSet<u64>> {
    let mut marks = BTreeSet::new();
    for entry in std::fs::read_dir(dir.join("appendonlydir"))? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(".incr.aof") {
            marks.extend(marks_in(&String::from_utf8_lossy(&std::fs::read(path)?)));
        }
    }
    Ok(marks)
}

fn copy_dir(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    let status = Command::new("cp").arg("-a").args([from, to]).status()?;
    anyhow::ensure!(status.success(), "cannot copy {}", from.display());
    Ok(())
}

impl Sites {
    pub(super) async fn crash_hosts(&mut self, crash: Crash) -> anyhow::Result<Verdict> {
        let ranges = workload::ranges(self.cluster.layout());
        let keys = Vec::from_iter(ranges.iter().map(|range| key_in(*range, "crash", 0)));
        let writer = Writer::start(self.addr(&WEST, "codis-proxy")?, keys.clone(), 0);
        self.pause(secs(3)).await?;
        self.prepare(crash, &writer).await?;

        let all = [&WEST[..], &EAST, &WITNESS].concat();
        let hosts = if crash.is_of_west() { &WEST[..] } else { &all };
        let crashed_at = Instant::now();
        self.cluster.power_off(hosts)?;
        writer.stop();
        self.facts.note("the hosts crash".to_owned());
        let (at_west, may_wait) = self.inspect_disks(crash)?;
        self.cluster.hosts()?.filter(&[])?;
        hosts
            .iter()
            .try_for_each(|host| self.cluster.power_on(*host))?;
        let lists = self.follow_advice(&keys, &may_wait).await?;
        let recovery_ms = crashed_at.elapsed().as_millis() as u64;

        let writes = writer.finish()?;
        let is_lost = |(group, number, _): &&Write| !lists[*group].contains(number);
        let is_promised = |(_, number, at): &&Write| match crash {
            // A cluster without a standby keeps the better of its two copies.
            Crash::LostEnds => at_west.contains(number),
            Crash::West | Crash::OldDisks => *at + SEEN_AFTER < crashed_at,
            Crash::Busy | Crash::Quiet | Crash::Off | Crash::Stale => true,
        };
        anyhow::ensure!(writes.iter().any(|it| is_promised(&it)), "too few writes");
        let broken = writes.iter().filter(is_lost).filter(is_promised).count();
        if broken > 0 {
            self.facts
                .broken
                .push(format!("P3: {broken} writes are lost"));
        }
        let lost = writes.iter().filter(is_lost).count();
        Ok(Verdict {
            recovery_ms,
            ..judge::verdict(writes.len() as u64, lost as u64)
        })
    }

    async fn prepare(&mut self, crash: Crash, writer: &Writer) -> anyhow::Result<()> {
        match crash {
            Crash::Busy | Crash::LostEnds | Crash::West => return self.pause(SEEN_AFTER).await,
            Crash::OldDisks => {
                for dir in self.data_dirs(&WEST).into_values().flatten() {
                    copy_dir(&dir, &dir.with_extension("old"))?;
                }
                self.cluster.hosts()?.sync_disks()?;
                return self.pause(2 * SEEN_AFTER).await;
            }
            Crash::Quiet => {}
            Crash::Off => self.cluster.power_off(&EAST)?,
            Crash::Stale => self.cluster.hosts()?.filter(&cut(&WEST, &EAST))?,
        }
        self.pause(SEEN_AFTER).await?;
        writer.stop();
        if crash == Crash::Quiet {
            self.cluster.power_off(&EAST)?;
            EAST.into_iter()
                .try_for_each(|host| self.cluster.power_on(host))?;
            self.pause(SEEN_AFTER).await?;
            self.await_standby("east").await?;
        } else if crash == Crash::Off {
            return self.rewrite_files(&WEST).await;
        }
        self.pause(secs(2)).await?;
        self.cluster.hosts()?.sync_disks()
    }

    /// Returns the data directories of the servers on these hosts, by group. The first master's is
    /// the first one.
    pub(super) fn data_dirs(&self, hosts: &[Host]) -> BTreeMap<u32, Vec<PathBuf>> {
        let (layout, planner) = (self.cluster.layout(), self.cluster.planner());
        let dirs = |servers: &[Addr]| {
            let members = servers.iter().filter_map(|addr| layout.at(addr));
            let there = members.filter(|member| hosts.contains(&member.host));
            Vec::from_iter(there.map(|member| planner.data_dir(member)))
        };
        (layout
            .groups
            .iter()
            .map(|group| (group.id, dirs(&group.servers))))
        .collect()
    }

    /// Returns the writes in the files of the west, and the groups that have a reason to wait.
    fn inspect_disks(&mut self, crash: Crash) -> anyhow::Result<(BTreeSet<u64>, BTreeSet<u32>)> {
        let (mut at_west, mut may_wait) = (BTreeSet::new(), BTreeSet::new());
        let standbys = self.data_dirs(&EAST);
        for (group, dirs) in self.data_dirs(&WEST) {
            for dir in &dirs {
                if crash == Crash::OldDisks {
                    copy_dir(&dir.with_extension("old"), dir)?;
                }
                at_west.extend(marks_on_disk(dir)?);
            }
            let last = |dir: &PathBuf| anyhow::Ok(marks_on_disk(dir)?.pop_last());
            let [west, east] = [&dirs, &standbys[&group]]
                .map(|dirs| dirs.iter().map(last).collect::<anyhow::Result<Vec<_>>>());
            let (west, east) = (west?, east?);
            let text = format!("group {group} has the writes up to {west:?}, its standby {east:?}");
            self.facts.note(text);
            let is_ahead = east.iter().max() > west.first();
            if crash.is_of_west() || (is_ahead && matches!(crash, Crash::Busy | Crash::LostEnds)) {
                may_wait.insert(group);
            }
        }
        Ok((at_west, may_wait))
    }

    /// Runs the first advice for each parked master, until all groups serve. Returns their lists.
    pub(super) async fn follow_advice(
        &mut self,
        keys: &[String],
        may_wait: &BTreeSet<u32>,
    ) -> anyhow::Result<Vec<BTreeSet<u64>>> {
        let (deadline, operator) = (Instant::now() + STEP_MAX, self.operator_at(&WEST)?);
        let mut followed = BTreeSet::new();
        loop {
            self.pause(POLL).await?;
            let findings = self
                .supervise(operator.findings())
                .await?
                .unwrap_or_default();
            let all = findings.iter().flat_map(Finding::with_consequences);
            for finding in all.filter(|it| it.code == Code::MasterFollows.as_str()) {
                let line = finding.command.strip_prefix("codis-admin ");
                let group = finding.groups.first().copied().unwrap_or_default();
                if let Some(line) = line.filter(|_| followed.insert(group)) {
                    self.facts
                        .note(format!("group {group} waits: {}", finding.detail));
                    if !may_wait.contains(&group) {
                        let text = format!("P4: group {group} waits on mere doubt");
                        self.facts.broken.push(text);
                    }
                    self.order(&WEST, line).await?;
                }
            }
            if self.cluster.has_leases().await
                && let Some(lists) = self.read_lists(keys)
            {
                self.facts.note("all groups serve".to_owned());
                return Ok(lists);
            }
            anyhow::ensure!(
                Instant::now() < deadline,
                "a group stays down: {findings:?}"
            );
        }
    }

    /// Returns `None` unless each group acknowledges a write.
    fn read_lists(&self, keys: &[String]) -> Option<Vec<BTreeSet<u64>>> {
        let mut session = Session::new(self.addr(&WEST, "codis-proxy").ok()?);
        let mut read = |key: &String| {
            session.call(&["RPUSH", key, "end"]).answer.ok()?.as_int()?;
            let list = session.call(&["LRANGE", key, "0", "-1"]).answer.ok()?;
            let values = list.as_array()?.iter().filter_map(|value| value.as_bytes());
            Some(marks_in(&String::from_iter(
                values.map(String::from_utf8_lossy),
            )))
        };
        keys.iter().map(&mut read).collect()
    }
}
