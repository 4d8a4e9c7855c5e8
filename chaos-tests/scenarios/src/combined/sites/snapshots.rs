//! All hosts crash, and some disks are replaced by old snapshots. The drill then follows the
//! status's first advice.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::Context as _;
use codis_cluster::layout::{EAST, Host, WEST, WITNESS};
use codis_core::api::{Code, Finding};
use codis_peers::session::Session;

use super::crash::{Write, Writer};
use super::{Sites, judge};
use crate::combined::Verdict;
use crate::combined::named::secs;
use crate::workload::{self, key_in};

/// The numbers of one writer.
const NUMBERS: u64 = 1_000_000;

/// What gets an old snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victims {
    /// One server of each group in each round.
    Servers,
    /// One host of the active site in each round, with its sentinel or its member of etcd.
    Hosts,
    /// All servers at once.
    All,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Restores {
    victims: Victims,
    has_standby: bool,
    /// The restored files get the present time.
    renews_times: bool,
}

impl Restores {
    pub(crate) fn draw(seed: u64) -> (Self, String) {
        let (victims, who) = [
            (Victims::All, "all servers get old snapshots"),
            (Victims::Servers, "each server gets an old snapshot in turn"),
            (
                Victims::Hosts,
                "each active host gets an old snapshot in turn",
            ),
        ][(seed % 3) as usize];
        let (has_standby, renews_times) = (seed % 2 == 1, (seed.max(1) - 1) / 6 % 2 == 1);
        let standby = if has_standby { "beside" } else { "without" };
        let times = if renews_times { "new" } else { "old" };
        let restores = Self {
            victims,
            has_standby,
            renews_times,
        };
        (
            restores,
            format!("{who}, with {times} file times, {standby} a standby"),
        )
    }
}

/// Makes `to` a copy of `from`. It may be a mount point.
fn mirror(from: &Path, to: &Path, renews_times: bool) -> anyhow::Result<()> {
    std::fs::create_dir_all(to)?;
    let mut clear = Command::new("find");
    clear.arg(to).args(["-mindepth", "1", "-delete"]);
    let mut copy = Command::new("cp");
    copy.args(["-a", "--sparse=always"])
        .args(renews_times.then_some("--no-preserve=timestamps"));
    copy.arg(from.join(".")).arg(to);
    let is_done = clear.status()?.success() && copy.status()?.success();
    anyhow::ensure!(is_done, "cannot copy {}", from.display());
    Ok(())
}

impl Sites {
    pub(super) async fn restore_snapshots(&mut self, plan: Restores) -> anyhow::Result<Verdict> {
        let layout = self.cluster.layout().clone();
        let mut hosts = [WEST, EAST].concat();
        if !plan.has_standby {
            hosts.truncate(WEST.len());
            for group in &layout.groups {
                self.remove_standbys(group.id).await?;
            }
        }
        let ranges = workload::ranges(&layout);
        let keys = Vec::from_iter(ranges.iter().map(|range| key_in(*range, "old", 0)));
        let (mut writes, mut lost, mut recovery_ms) = (Vec::new(), 0, 0);
        for dirs in self.rounds(plan.victims, &hosts) {
            self.await_redundancy(plan.has_standby).await?;
            self.write_for(2, &keys, &mut writes).await?;
            let store = tempfile::tempdir()?;
            let copies = (0..).map(|number: u32| store.path().join(number.to_string()));
            let pairs = Vec::from_iter(dirs.iter().zip(copies));
            (pairs.iter()).try_for_each(|(dir, copy)| mirror(dir, copy, false))?;
            self.write_for(6, &keys, &mut writes).await?;
            self.rewrite_files(&hosts).await?;

            let all = [&WEST[..], &EAST, &WITNESS].concat();
            self.cluster.power_off(&all)?;
            (pairs.iter()).try_for_each(|(dir, copy)| mirror(copy, dir, plan.renews_times))?;
            self.facts.note(format!("all hosts crash; old: {dirs:?}"));
            (all.iter()).try_for_each(|host| self.cluster.power_on(*host))?;
            let groups = BTreeSet::from_iter(layout.groups.iter().map(|it| it.id));
            let booted_at = Instant::now();
            let lists = self.follow_advice(&keys, &groups).await?;
            recovery_ms = recovery_ms.max(booted_at.elapsed().as_millis() as u64);
            let is_lost = |(group, number, _): &&Write| !lists[*group].contains(number);
            lost = writes.iter().filter(is_lost).count();
            if plan.victims == Victims::All {
                self.await_reports(&groups).await?;
            } else if lost > 0 {
                self.facts
                    .broken
                    .push(format!("P3: {lost} writes are lost"));
                break;
            }
        }
        Ok(Verdict {
            recovery_ms,
            ..judge::verdict(writes.len() as u64, lost as u64)
        })
    }

    /// Returns the directories that go back in each round.
    fn rounds(&self, victims: Victims, hosts: &[Host]) -> Vec<Vec<PathBuf>> {
        let groups = Vec::from_iter(self.data_dirs(hosts).into_values());
        let of_place = |place: usize| groups.iter().map(|dirs| dirs[place].clone()).collect();
        let of_host = |host: &Host| {
            let dirs = self.data_dirs(&[*host]).into_values().flatten();
            Vec::from_iter(dirs.take(1).filter_map(|it| Some(it.parent()?.to_owned())))
        };
        match victims {
            Victims::Servers => (0..groups[0].len()).map(of_place).collect(),
            Victims::Hosts => WEST.iter().map(of_host).collect(),
            Victims::All => vec![groups.concat()],
        }
    }

    async fn await_redundancy(&mut self, has_standby: bool) -> anyhow::Result<()> {
        if has_standby {
            return self.await_standby("east").await;
        }
        self.until("each group has a member", Self::has_members)
            .await
    }

    /// Changes the lists, and so no key count.
    async fn write_for(
        &mut self,
        seconds: u64,
        keys: &[String],
        writes: &mut Vec<Write>,
    ) -> anyhow::Result<()> {
        let first = writes.last().map_or(0, |it| (it.1 / NUMBERS + 1) * NUMBERS);
        let began = Instant::now();
        let writer = Writer::start(self.addr(&WEST, "codis-proxy")?, keys.to_vec(), first);
        self.pause(secs(seconds)).await?;
        writes.extend(writer.finish()?);
        let has_written = |group| writes.iter().any(|it| it.0 == group && it.2 > began);
        anyhow::ensure!((0..keys.len()).all(has_written), "too few writes");
        // The last checkpoint follows within a second.
        self.pause(secs(2)).await
    }

    /// Lets each server on these hosts rewrite its files, and waits until those are on the disks.
    pub(super) async fn rewrite_files(&mut self, hosts: &[Host]) -> anyhow::Result<()> {
        for server in self.cluster.layout().running("redis-server") {
            if hosts.contains(&server.host) {
                let reply = Session::new(server.addr.clone()).call(&["BGREWRITEAOF"]);
                reply.answer.map_err(anyhow::Error::msg)?;
            }
        }
        self.pause(secs(2)).await?;
        self.cluster.hosts()?.sync_disks()
    }

    async fn await_reports(&mut self, groups: &BTreeSet<u32>) -> anyhow::Result<()> {
        let operator = self.operator_at(&WEST).context("no dashboard")?;
        let are_reported = async |_: &Self| {
            let findings = operator.findings().await.unwrap_or_default();
            let all = findings.iter().flat_map(Finding::with_consequences);
            let losses = all.filter(|it| it.code == Code::DataLost.as_str());
            BTreeSet::from_iter(losses.flat_map(|it| it.groups.clone())) == *groups
        };
        self.until("each loss is reported", are_reported).await
    }
}
