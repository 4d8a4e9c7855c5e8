//! Ends all faults, waits for the recovery, and collects what the verdict needs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use codis_cluster::Cluster;
use codis_cluster::control::Control;
use codis_cluster::layout::{Group, Member, Role};
use codis_cluster::query;
use codis_core::api::Code;
use codis_core::api::{Finding, Problem};
use codis_core::write_ack::WriteAck;
use codis_peers::load::{checker, deliveries, read_list_in};

use super::{Condition, Fault, POLL, RESTART_AFTER, Script, Stage};
use crate::combined::ending::Ending;
use crate::combined::verdict::{self, Verdict};

/// Covers the 20 s that a master gets to return, and the backoff of TCP after a partition.
const RECOVERY_MAX: Duration = Duration::from_secs(60);
/// How long the product gets before the drill looks for advice in the status.
const ADVICE_AFTER: Duration = Duration::from_secs(30);
/// A copy is also in doubt for a moment while its new owner recovers.
const DOUBT_MIN: Duration = Duration::from_secs(20);
const READ_MAX: Duration = Duration::from_secs(15);
/// Failed requests are reported for 10 s.
const CLEAN_MAX: Duration = Duration::from_secs(30);
const REPORT_MAX: Duration = Duration::from_secs(10);

impl Stage<'_> {
    pub(crate) async fn finish(mut self, script: &Script) -> anyhow::Result<Verdict> {
        self.check_members().await?;
        self.end_silence()?;
        for (fault, _) in self.active.clone() {
            self.heal(&fault)?;
        }
        let healed = Instant::now();
        self.recover().await?;
        let recovery = healed.elapsed();
        self.inspect().await;
        let mut ending = None;
        if script.ends_clean && script.write_ack == WriteAck::Sync && self.facts.broken.is_empty() {
            self.expect(Condition::Redundant, RECOVERY_MAX).await?;
            ending = self.await_clean_status().await?;
        }
        if self.end_advice().await? && self.facts.broken.is_empty() {
            self.recover().await?;
        }
        let history = self.workload.stop()?;
        self.orders.check_delay(&history, &mut self.facts);
        let records = self.objects.stop(READ_MAX)?;
        let (mut lists, deadline) = (BTreeMap::new(), Instant::now() + READ_MAX);
        let lanes = history.lanes.iter().map(|(lane, _)| lane);
        let keys = lanes.flat_map(|lane| lane.kind.lists().into_iter().map(move |key| (lane, key)));
        for (lane, key) in keys {
            // Through the other proxy: one with old routes would confirm its own lost writes.
            let mut proxies = history.lanes.iter().map(|(other, _)| &other.proxy);
            let other = proxies.find(|addr| **addr != lane.proxy);
            let other = other.unwrap_or(&lane.proxy);
            let list = loop {
                // A removed proxy may receive its shutdown request only now.
                self.cluster.supervise(RESTART_AFTER)?;
                let list = read_list_in(other, lane.kind.db(), key, Instant::now() + POLL);
                if list.is_ok() || Instant::now() >= deadline {
                    break list;
                }
            };
            match list {
                Ok(list) => drop(lists.insert(key.clone(), list)),
                Err(error) => self.facts.broken.push(format!("P4: {error}")),
            }
        }
        deliveries::add_consumed(&history, &mut lists);
        let gaps = checker::gaps(&history, &lists);
        if gaps
            .iter()
            .any(|it| script.needs_report || !verdict::is_tail(it))
        {
            self.facts.reported = reported_losses(self.cluster.control()).await;
            self.facts.set_aside = groups_set_aside(self.cluster).await;
        }
        if !gaps.is_empty() {
            self.facts.doubted = doubted(&self.operator.findings().await.unwrap_or_default());
        }
        let failovers = self.failovers.map(|it| it.seen).unwrap_or_default();
        self.facts.judge_objects(&records, &failovers);
        let verdict = verdict::judge(script, self.facts, &history, &lists);
        Ok(Verdict {
            recovery_ms: recovery.as_millis() as u64,
            ending,
            ..verdict
        })
    }

    async fn recover(&mut self) -> anyhow::Result<()> {
        if !self.reach(Condition::WritesResume, ADVICE_AFTER).await? {
            let status = self.operator.status().await;
            if let Some(advice) = status.advised_promotion() {
                self.facts.has_followed_advice = true;
                self.command(advice.to_owned());
            }
            let left = RECOVERY_MAX - ADVICE_AFTER;
            if !self.reach(Condition::WritesResume, left).await? {
                self.record_miss(Condition::WritesResume, RECOVERY_MAX)
                    .await;
            }
        }
        if !self.facts.broken.is_empty() {
            return Ok(());
        }
        self.expect(Condition::SlotsIdle, RECOVERY_MAX).await?;
        for (fault, _) in self.active.clone() {
            if let Fault::ForceRemoveSentinel(sentinel) = fault {
                self.facts.has_added_sentinel = true;
                self.command(format!("--sentinel-add --addr={}", sentinel.addr));
            }
        }
        // A loss shows only when the server that had the writes has copied the other one.
        let deadline = Instant::now() + RECOVERY_MAX;
        while let Some(group) = self.unsettled_group().await {
            if Instant::now() >= deadline {
                let text = format!("P4: group {group} has no master with all replicas in sync");
                self.facts.broken.push(text);
                return Ok(());
            }
            self.pause(POLL).await?;
        }
        self.expect(Condition::WritesResume, RECOVERY_MAX).await
    }

    /// Waits until the status has no finding, except those that the faults justify.
    async fn await_clean_status(&mut self) -> anyhow::Result<Option<Ending>> {
        let began = Instant::now();
        loop {
            let findings = self.operator.findings().await;
            let ending = findings.as_ref().and_then(|it| Ending::of(&self.facts, it));
            let ending =
                ending.filter(|it| *it != Ending::CopyInDoubt || began.elapsed() >= DOUBT_MIN);
            if ending.is_none() && began.elapsed() < CLEAN_MAX {
                self.pause(POLL * 3).await?;
                continue;
            }
            let findings = findings.unwrap_or_default();
            self.facts.note_findings(&findings);
            let ids: Vec<_> = findings.iter().map(|it| &it.id).collect();
            match ending {
                Some(it) => self.facts.note(format!("final status: {}", it.text())),
                None => self
                    .facts
                    .broken
                    .push(format!("P5: the status did not become clean: {ids:?}")),
            }
            return Ok(ending);
        }
    }

    pub(super) async fn unsettled_group(&self) -> Option<u32> {
        for group in &self.cluster.layout().groups {
            let (mut masters, mut replicas) = (0, 0);
            for server in &group.servers {
                let info = query::info(server, "replication").await.unwrap_or_default();
                let has = |key: &str, value: &str| info.get(key).is_some_and(|it| it == value);
                masters += usize::from(has("role", "master"));
                replicas += usize::from(has("master_link_status", "up"));
            }
            if masters != 1 || masters + replicas != group.servers.len() {
                return Some(group.id);
            }
        }
        None
    }

    /// Notes which masters were lost, and which processes panicked.
    async fn inspect(&mut self) {
        let records = self.topology().await;
        for (group, run) in &self.first_runs {
            let is_same = |it: &super::Topology| it.run_id == *run && it.epoch.0 == 0;
            if !records.get(group).is_some_and(is_same) {
                self.facts.disturbed.insert(*group);
            }
        }
        let failovers = self.operator.run("--failovers").await.table;
        self.facts.note(format!("failovers:\n{failovers}"));
        let planner = self.cluster.planner();
        for member in &self.cluster.layout().members {
            let log = fs::read(planner.log(member)).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            if log.contains("panicked at") {
                let text = format!("P4: {} panicked", member.name());
                self.facts.broken.push(text);
            }
            if member.role == Role::Sentinel {
                let switches = log.matches("+switch-master").count();
                self.facts.failovers = self.facts.failovers.max(switches);
                // Each group has one replica, and a new master begins with an empty set.
                let empties =
                    |line: &&str| line.contains("-in-sync ") || line.contains("+switch-master");
                let was_alone = |group: &&Group| {
                    log.lines()
                        .filter(empties)
                        .any(|it| it.contains(&group.monitor()))
                };
                let groups = self.cluster.layout().groups.iter().filter(was_alone);
                let is_sync = self.facts.write_ack == WriteAck::Sync;
                self.facts
                    .single_copy
                    .extend(groups.filter(|_| is_sync).map(|it| it.id));
            }
        }
    }
}

/// The groups with files that were set aside, as soon as there is one.
async fn groups_set_aside(cluster: &Cluster) -> BTreeSet<u32> {
    let deadline = Instant::now() + REPORT_MAX;
    let group_of = |member: &Member| match member.role {
        Role::Redis { group } => {
            let sets = cluster.planner().data_dir(member).join("set-aside");
            sets.exists().then_some(group)
        }
        _ => None,
    };
    loop {
        let members = cluster.layout().members.iter();
        let groups: BTreeSet<_> = members.filter_map(group_of).collect();
        if !groups.is_empty() || Instant::now() >= deadline {
            return groups;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The groups of which the dashboard reports a loss, as soon as there is one.
async fn reported_losses(control: &Control) -> BTreeSet<u32> {
    let deadline = Instant::now() + REPORT_MAX;
    loop {
        let problems = control.stats().await.unwrap_or_default().problems;
        let losses = problems.iter().filter(|it| it.kind == Problem::DATA_LOST);
        let groups: BTreeSet<_> = losses.map(|it| it.group).collect();
        if !groups.is_empty() || Instant::now() >= deadline {
            return groups;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the groups in which these findings report a loss, or a possible one.
pub(super) fn doubted(findings: &[Finding]) -> BTreeSet<u32> {
    let codes = [Code::DataLost, Code::WritesInDoubt, Code::CopyInDoubt].map(Code::as_str);
    let all = findings.iter().flat_map(Finding::with_consequences);
    let reports = all.filter(|it| codes.contains(&it.code.as_str()));
    reports.flat_map(|it| it.groups.clone()).collect()
}
