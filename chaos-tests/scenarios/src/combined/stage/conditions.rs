//! Waits for the states that a script expects.

use std::time::{Duration, Instant};

use codis_cluster::layout::{Group, PRODUCT, Role};
use codis_cluster::query;
use codis_core::slot::SlotId;
use codis_peers::session::Session;

use super::{Condition, POLL, Printed, Stage, moving_key, moving_slot, proxy_addrs};
use crate::combined::fault::{master, replica};
use crate::combined::named::on;

const CATCH_POLL: Duration = Duration::from_millis(30);
const CATCH_MAX: Duration = Duration::from_secs(20);
/// A read without a reply for this long counts as held.
const HELD_AFTER: Duration = Duration::from_millis(300);

impl Stage<'_> {
    pub(super) async fn expect(
        &mut self,
        condition: Condition,
        limit: Duration,
    ) -> anyhow::Result<()> {
        if !self.reach(condition, limit).await? {
            self.record_miss(condition, limit).await;
        }
        Ok(())
    }

    pub(super) async fn record_miss(&mut self, condition: Condition, limit: Duration) {
        let (promise, what) = match condition {
            Condition::WritesResume => ("P4", "writes did not resume"),
            Condition::SlotsIdle => ("P4", "the migration did not end"),
            Condition::SlotsBusy => ("P4", "the migration did not begin"),
            Condition::Held(_) => ("setup", "no hold was seen"),
            Condition::Counted(_) => ("setup", "no key expired or was evicted"),
            Condition::Released(_) => ("P4", "the hold did not end"),
            Condition::LockRenewed => ("setup", "no renewal of the lock was seen"),
            Condition::Flipped => ("P4", "the slot did not change its owner"),
            Condition::Swept => ("P4", "the old owner did not delete its keys"),
            Condition::Members(_, 0) => ("P3", "the replica did not leave the in-sync set"),
            Condition::Members(..) => ("P4", "the in-sync set did not get its members"),
            Condition::FindingNamesProxy => ("P5", "no finding named the proxy"),
            Condition::FindingNamesVersion => ("P5", "no finding named the replica's version"),
            Condition::FirstProxyReady => ("P4", "/ready did not succeed"),
            Condition::Replaced(_) => ("P4", "the master was not replaced"),
            Condition::Redundant => ("P4", "the in-sync sets did not fill"),
            Condition::StatusReportsFailingWrites => ("P5", "the status did not say writes fail"),
            Condition::StatusWarns => ("P5", "the status did not warn"),
            Condition::FirstProxyUnready => ("P5", "/ready did not fail"),
        };
        let text = format!("{promise}: {what} within {} s", limit.as_secs_f64());
        let status = self.operator.status().await;
        let Printed { table, notes, .. } = status;
        self.facts.note(format!("{text}; status:\n{table}{notes}"));
        let findings = self.operator.findings().await;
        self.facts.note_findings(&findings.unwrap_or_default());
        self.facts.broken.push(text);
    }

    /// Returns whether `condition` came true within `limit`.
    pub(super) async fn reach(
        &mut self,
        condition: Condition,
        limit: Duration,
    ) -> anyhow::Result<bool> {
        self.poll(condition, limit, POLL).await
    }

    pub(super) async fn catch(&mut self, condition: Condition) -> anyhow::Result<()> {
        if !self.poll(condition, CATCH_MAX, CATCH_POLL).await? {
            self.record_miss(condition, CATCH_MAX).await;
        }
        Ok(())
    }

    async fn poll(
        &mut self,
        condition: Condition,
        limit: Duration,
        period: Duration,
    ) -> anyhow::Result<bool> {
        let (deadline, before) = (Instant::now() + limit, self.workload.counts());
        while Instant::now() < deadline {
            self.pause(period).await?;
            if self.is_met(condition, &before).await? {
                self.facts.note(format!("reached {condition:?}"));
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn is_met(&mut self, condition: Condition, before: &[u64]) -> anyhow::Result<bool> {
        let (proxy, control) = (on(4, Role::Proxy), self.cluster.control());
        let slot = moving_slot(&self.cluster.layout().groups[0]);
        Ok(match condition {
            Condition::WritesResume => {
                let now = self.workload.counts();
                // One write may have been in flight.
                now.iter()
                    .zip(before)
                    .all(|(now, before)| *now > before + 1)
            }
            Condition::SlotsIdle => self.are_slots_idle().await,
            Condition::SlotsBusy => {
                let ranges = control.slot_ranges().await.unwrap_or_default();
                ranges.iter().any(|it| it.target_id != 0)
            }
            Condition::Held(db) => self.is_held(db),
            Condition::Released(db) => !self.is_held(db),
            Condition::LockRenewed => self.lock_age()? < CATCH_POLL * 5,
            Condition::Flipped => {
                let ranges = control.slot_ranges().await.unwrap_or_default();
                ranges.iter().any(|it| it.begin == slot && it.group_id != 1)
            }
            Condition::Swept => is_swept(slot).await,
            Condition::Replaced(group) => {
                let first = master(group).addr;
                let old = self.old_masters.get(&group).unwrap_or(&first);
                let records = self.topology().await;
                records.get(&group).is_some_and(|it| it.master != *old)
            }
            Condition::Members(group, count) => {
                let record = self.topology().await.remove(&group);
                record.and_then(|it| Some(it.in_sync?.len())) == Some(count)
            }
            Condition::Counted(field) => {
                let info = query::info(&master(1).addr, "stats").await;
                info.is_ok_and(|info| info.get(field).is_some_and(|it| it != "0"))
            }
            Condition::Redundant => self.is_redundant().await,
            Condition::StatusReportsFailingWrites => {
                self.pause(POLL * 2).await?;
                self.operator.status().await.reports_failing_writes()
            }
            Condition::StatusWarns => !self.operator.sees_nothing_wrong().await,
            Condition::FindingNamesProxy => {
                self.has_finding(&[proxy.admin.to_string()]).await
                    || self.has_finding(&[proxy.addr.to_string()]).await
            }
            Condition::FindingNamesVersion => match old_version().await {
                Some(it) => self.has_finding(&[master(1).addr.to_string(), it]).await,
                None => false,
            },
            Condition::FirstProxyReady => control.proxy_is_ready(&proxy.admin).await,
            Condition::FirstProxyUnready => !control.proxy_is_ready(&proxy.admin).await,
        })
    }

    async fn are_slots_idle(&self) -> bool {
        if !self.commands.is_empty() {
            return false;
        }
        let ranges = self.cluster.control().slot_ranges().await;
        ranges.is_ok_and(|ranges| ranges.iter().all(|range| range.target_id == 0))
    }

    pub(super) async fn is_redundant(&mut self) -> bool {
        let records = self.topology().await;
        let is_full = |group: &Group| {
            let set = records.get(&group.id).and_then(|it| it.in_sync.as_ref());
            set.is_some_and(|set| set.len() + 1 == group.servers.len())
        };
        let are_full = self.cluster.layout().groups.iter().all(is_full);
        let is_redundant = are_full && self.unsettled_group().await.is_none();
        if is_redundant && let Some(failovers) = &mut self.failovers {
            failovers.end_faults(records);
        }
        is_redundant
    }

    /// Whether each proxy answers `PING`, and leaves a read unanswered.
    fn is_held(&self, db: u32) -> bool {
        let key = moving_key(self.cluster.layout(), 1, "held");
        proxy_addrs(self.cluster.layout()).into_iter().all(|proxy| {
            let mut session = Session::new(proxy).with_db(db).with_patience(HELD_AFTER);
            session.call(&["PING"]).answer.is_ok() && {
                let read = session.call(&["GET", &key]);
                read.answer.is_err() && read.done - read.sent > HELD_AFTER / 2
            }
        })
    }

    fn lock_age(&self) -> anyhow::Result<Duration> {
        let store = self.cluster.planner().coordinator();
        let lock = store.join(format!("locks/codis3+{PRODUCT}+topom.lock"));
        Ok(lock.metadata()?.modified()?.elapsed().unwrap_or_default())
    }

    /// Whether one finding has all these texts.
    async fn has_finding(&mut self, texts: &[String]) -> bool {
        let findings = self.operator.findings().await.unwrap_or_default();
        let mut shown = findings
            .iter()
            .filter_map(|it| serde_json::to_string(it).ok());
        let found = shown.find(|it| texts.iter().all(|text| it.contains(text)));
        found.map(|text| self.facts.note(text)).is_some()
    }
}

async fn is_swept(slot: u16) -> bool {
    let reply = query::ask(&master(1).addr, &["KEYS", "*"]).await.ok();
    let keys: Option<Vec<Vec<u8>>> = reply.and_then(|it| redis::from_redis_value(it).ok());
    keys.is_some_and(|keys| keys.iter().all(|key| SlotId::of_key(key).get() != slot))
}

/// Returns the major and minor version of the servers that are not upgraded.
async fn old_version() -> Option<String> {
    let info = query::info(&replica(3).addr, "server").await.ok()?;
    Some(info.get("redis_version")?.rsplit_once('.')?.0.to_owned())
}
