//! Crashes masters, reverts directories, and compares marker keys with the status.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_cluster::layout::{Member, Role};
use codis_cluster::query;
use codis_core::api::Code;
use codis_core::api::Finding;
use codis_core::topology::Topology;
use redis::Value;

use super::advice::Round;
use super::{Condition, MOVING, POLL, Stage, TICK, moving_key, proxy_addrs};
use crate::combined::older::Action;

const WAIT_MAX: Duration = Duration::from_secs(60);
/// The sentinels and the dashboard each need one poll to notice a loss.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// How long the keys are read while the records are outdated.
const OUTDATED_FOR: Duration = Duration::from_secs(3);
/// Covers a failover in progress.
const READ_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Older {
    pub advice: Option<Round>,
    /// The last acknowledged writes of each group at its last crash.
    crashes: BTreeMap<u32, Vec<u64>>,
    /// The acknowledged keys in the moving slot of each group. Unlike the writers' lists, they are
    /// written only once, so they stay missing.
    markers: BTreeMap<u32, Vec<String>>,
    missing_since: Option<Instant>,
}

/// One read of all markers through each proxy.
#[derive(Default)]
struct Reading {
    /// The groups in whose moving slot a marker is missing.
    missing: BTreeSet<u32>,
    has_error: bool,
}

fn has_member(record: &Topology) -> bool {
    record.in_sync.as_ref().is_some_and(|set| !set.is_empty())
}

fn is_outdated(findings: &[Finding]) -> bool {
    let mut all = findings.iter().flat_map(Finding::with_consequences);
    all.any(|it| it.code == Code::RecordsOutdated.as_str())
}

/// Returns the advised command for keys that an old disk or a recovery has left at a group.
fn discard_advice(findings: &[Finding]) -> Option<&str> {
    let all = findings.iter().flat_map(Finding::with_consequences);
    let mut quoted = all.flat_map(|it| it.detail.split('`'));
    let command = quoted.find(|it| it.starts_with("codis-admin slots discard "))?;
    command.strip_prefix("codis-admin ")
}

/// Replaces the directory `to` with a copy of `from`.
fn copy_dir(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to).with_context(|| format!("remove {}", to.display()))?;
    }
    let output = Command::new("cp").arg("-a").args([from, to]).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "copy {}: {error}", from.display());
    Ok(())
}

impl Stage<'_> {
    pub(super) async fn act(&mut self, action: &Action) -> anyhow::Result<()> {
        match action {
            // After a failure, each further wait would run until its limit.
            _ if !self.facts.broken.is_empty() => {}
            Action::Crash {
                group,
                needs_member,
            } => self.crash(*group, *needs_member).await?,
            Action::FailOver(group) => drop(self.kill_master(*group, true).await?),
            Action::CopyDisk(member) => self.copy_disk(member)?,
            Action::RevertDisk(member) => self.revert_disk(member).await?,
            Action::Watch(span) => self.watch(*span).await?,
            Action::CheckMarkers => self.check_markers(Duration::ZERO).await?,
            Action::FollowAdvice => self.begin_advice(),
            Action::Orders(action) => self.act_on_orders(action).await?,
            Action::Reboot(action) => self.act_on_reboot(action).await?,
            Action::Sicken(host, fault) => self.sicken(*host, fault).await?,
            Action::Spares(action) => self.act_on_spares(action).await?,
        }
        Ok(())
    }

    async fn crash(&mut self, group: u32, needs_member: bool) -> anyhow::Result<()> {
        let Some(record) = self.kill_master(group, needs_member).await? else {
            return Ok(());
        };
        if self.facts.may_lose_tail(group)
            && let Some(excuses) = &mut self.facts.excuses
        {
            excuses.reportable.insert(group);
            if !has_member(&record) {
                excuses.lone_crashes.push((group, Instant::now()));
            }
        }
        self.cluster.restart(&record.master)
    }

    /// Waits until the group takes writes, and kills its master. Returns the group's last record,
    /// or `None` if the group has not recovered.
    async fn kill_master(
        &mut self,
        group: u32,
        needs_member: bool,
    ) -> anyhow::Result<Option<Topology>> {
        let deadline = Instant::now() + WAIT_MAX;
        let before = self.older.crashes.remove(&group).unwrap_or_default();
        let mut awaited = Condition::WritesResume;
        while Instant::now() < deadline {
            let acked = self.workload.acked(group);
            // One write may have been in flight.
            if acked.iter().zip(&before).all(|(now, old)| *now > old + 1) {
                awaited = Condition::Members(group, 1);
                let record = self.topology().await.remove(&group);
                if let Some(record) = record.filter(|it| !needs_member || has_member(it)) {
                    self.cluster.kill_server(&record.master)?;
                    self.older.crashes.insert(group, self.workload.acked(group));
                    let set = if has_member(&record) { "not " } else { "" };
                    let master = &record.master;
                    let line = format!("kill {master} of group {group}; its set is {set}empty");
                    self.facts.note(line);
                    return Ok(Some(record));
                }
            }
            self.pause(TICK).await?;
        }
        self.record_miss(awaited, WAIT_MAX).await;
        Ok(None)
    }

    /// Returns the directory of `member`, the place of its copy, and the processes that use it.
    fn disk_of(&self, member: &Member) -> (PathBuf, PathBuf, Vec<Member>) {
        let planner = self.cluster.planner();
        let copy = self.cluster.state().join("old-disk");
        if member.role == Role::Dashboard {
            let dashboards = self.cluster.layout().dashboards().cloned().collect();
            (planner.coordinator(), copy, dashboards)
        } else {
            (planner.data_dir(member), copy, vec![member.clone()])
        }
    }

    fn copy_disk(&mut self, member: &Member) -> anyhow::Result<()> {
        let (dir, copy, users) = self.disk_of(member);
        for user in &users {
            self.cluster.process(&user.addr)?.freeze();
        }
        // A server's child processes still run, and may rename a file.
        copy_dir(&dir, &copy).or_else(|_| copy_dir(&dir, &copy))?;
        for user in &users {
            self.cluster.process(&user.addr)?.thaw();
        }
        self.facts
            .note(format!("copy the disk of {}", member.name()));
        Ok(())
    }

    async fn revert_disk(&mut self, member: &Member) -> anyhow::Result<()> {
        let (dir, copy, users) = self.disk_of(member);
        let before = self.topology().await;
        for user in &users {
            self.cluster.process(&user.addr)?.kill();
        }
        // A failover in progress may have promoted the server in between.
        let after = self.topology().await;
        let at_risk = before
            .iter()
            .chain(&after)
            .filter(|(id, record)| match member.role {
                Role::Redis { group } => {
                    group == **id && record.master == member.addr && !has_member(record)
                }
                role => role == Role::Sentinel,
            });
        if let Some(excuses) = &mut self.facts.excuses {
            excuses.reportable.extend(at_risk.map(|(id, _)| *id));
        }
        copy_dir(&copy, &dir)?;
        self.facts
            .note(format!("revert the disk of {}", member.name()));
        users
            .iter()
            .try_for_each(|it| self.cluster.restart(&it.addr))
    }

    /// Watches until a dashboard has led for `span`.
    async fn watch(&mut self, span: Duration) -> anyhow::Result<()> {
        let (deadline, mut end) = (Instant::now() + WAIT_MAX, Instant::now() + span);
        loop {
            self.write_markers().await?;
            let before = self.read_markers().await;
            let since = self.older.missing_since.unwrap_or_else(Instant::now);
            self.older.missing_since = (!before.missing.is_empty()).then_some(since);
            let is_overdue = since.elapsed() >= REPORT_DELAY && !before.missing.is_empty();
            match self.operator.findings().await {
                Some(findings) if is_outdated(&findings) => {
                    self.facts.note_findings(&findings);
                    self.recover_records().await?;
                }
                Some(findings) if findings.is_empty() && is_overdue => {
                    let missing = self.read_markers().await.missing;
                    let text = "P5: the status was clean while keys read as missing";
                    let broken = (!missing.is_empty()).then(|| text.to_owned());
                    self.facts.broken.extend(broken);
                }
                Some(findings) => {
                    if let Some(line) = discard_advice(&findings) {
                        let printed = self.operator.run(line).await;
                        self.facts.note(format!("{line} {}", printed.notes));
                    }
                }
                None => {}
            }
            self.pause(POLL).await?;
            if self.cluster.leader().await.is_none() {
                end = Instant::now() + span;
            }
            if !self.facts.broken.is_empty() || Instant::now() >= end.min(deadline) {
                return Ok(());
            }
        }
    }

    async fn recover_records(&mut self) -> anyhow::Result<()> {
        self.check_markers(OUTDATED_FOR).await?;
        let printed = self.operator.run("records recover --confirm").await;
        let (table, notes) = (&printed.table, &printed.notes);
        self.facts.note(format!("records recover:\n{table}{notes}"));
        let deadline = Instant::now() + READ_MAX;
        while printed.is_ok && Instant::now() < deadline {
            let findings = self.operator.findings().await;
            if findings.is_some_and(|it| !is_outdated(&it)) {
                return Ok(());
            }
            self.pause(POLL).await?;
        }
        let text = "P4: the records are still outdated after records recover --confirm";
        self.facts.broken.push(text.to_owned());
        Ok(())
    }

    /// Reads the markers for at least `span`, and until each proxy has answered for all of them.
    async fn check_markers(&mut self, span: Duration) -> anyhow::Result<()> {
        let began = Instant::now();
        let text = loop {
            let reading = self.read_markers().await;
            // The verdict requires the report: the writers of that slot have lost writes too.
            let is_excused = |group: &u32| {
                let mut owners = self.facts.owners[&(group + MOVING)].iter();
                let excuses = self.facts.excuses.as_ref();
                excuses.is_some_and(|it| owners.any(|owner| it.reportable.contains(owner)))
            };
            if !reading.missing.iter().all(is_excused) {
                break "P3: acknowledged keys read as missing";
            }
            if !reading.has_error && began.elapsed() >= span {
                return Ok(());
            }
            if began.elapsed() >= READ_MAX {
                break "P4: acknowledged keys cannot be read";
            }
            self.pause(POLL).await?;
        };
        self.facts.broken.push(text.to_owned());
        Ok(())
    }

    async fn write_markers(&mut self) -> anyhow::Result<()> {
        let layout = self.cluster.layout();
        let proxy = layout.proxies().next().context("no proxy")?;
        for group in &layout.groups {
            let keys = self.older.markers.entry(group.id).or_default();
            let key = format!("{}:{}", moving_key(layout, group.id, "marker"), keys.len());
            let answer = query::ask(&proxy.addr, &["SET", key.as_str(), "1"]).await;
            if matches!(answer, Ok(Value::Okay)) {
                keys.push(key);
            }
        }
        Ok(())
    }

    async fn read_markers(&self) -> Reading {
        let mut reading = Reading::default();
        for proxy in proxy_addrs(self.cluster.layout()) {
            for (group, keys) in self.older.markers.iter().filter(|it| !it.1.is_empty()) {
                let mut words = vec!["EXISTS"];
                words.extend(keys.iter().map(String::as_str));
                match query::ask(&proxy, &words).await {
                    Ok(Value::Int(count)) if count == keys.len() as i64 => {}
                    Ok(Value::Int(_)) => reading.missing.extend([*group]),
                    _ => reading.has_error = true,
                }
            }
        }
        reading
    }
}
