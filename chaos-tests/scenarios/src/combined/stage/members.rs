//! Measures what costs a group its redundancy: members that leave, full syncs, and empty sets.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::{Layout, Role};
use codis_cluster::query;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::{Event, Stage, topology};

const SAMPLE_EVERY: Duration = Duration::from_millis(250);
const PERCENT_MIN: f64 = 99.0;

/// Adds up the time for which each group has no member, or no sentinel answers.
pub(crate) struct Meter {
    began: Instant,
    stop: oneshot::Sender<()>,
    task: JoinHandle<BTreeMap<u32, Duration>>,
}

impl Meter {
    pub(super) fn start(layout: &Layout) -> Self {
        let (layout, began) = (layout.clone(), Instant::now());
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let (mut alone, mut last) = (BTreeMap::<u32, Duration>::new(), began);
            while tokio::time::timeout(SAMPLE_EVERY, &mut stopped)
                .await
                .is_err()
            {
                let records = topology(&layout).await;
                let span = last.elapsed();
                last += span;
                for group in &layout.groups {
                    let sum = alone.entry(group.id).or_default();
                    let set = records.get(&group.id).and_then(|it| it.in_sync.as_ref());
                    if set.is_none_or(Vec::is_empty) {
                        *sum += span;
                    }
                }
            }
            alone
        });
        Self { began, stop, task }
    }
}

impl Stage<'_> {
    /// Returns how often `event` has occurred.
    pub(super) async fn count(&self, event: Event) -> anyhow::Result<usize> {
        let group = |id: u32| &self.cluster.layout().groups[id as usize - 1];
        match event {
            // Polls would miss a member that returns at once.
            Event::Leave(id) => {
                self.count_logged(Role::Sentinel, &["-in-sync ", &group(id).monitor()])
            }
            Event::Failover => self.count_logged(Role::Sentinel, &["+switch-master "]),
            Event::Alarm => self.count_logged(Role::Dashboard, &["a process is sick"]),
            Event::FullSync(id) => {
                let mut count = 0;
                for server in &group(id).servers {
                    let info = query::info(server, "stats").await?;
                    let syncs = info.get("sync_full").context("INFO has no sync_full")?;
                    count += syncs.parse::<usize>()?;
                }
                Ok(count)
            }
        }
    }

    /// Returns the highest number of lines with all of `parts` in the log of such a process.
    fn count_logged(&self, role: Role, parts: &[&str]) -> anyhow::Result<usize> {
        let (matches, mut count) = (|line: &&str| parts.iter().all(|it| line.contains(it)), 0);
        for member in self
            .cluster
            .layout()
            .members
            .iter()
            .filter(|it| it.role == role)
        {
            let log = std::fs::read_to_string(self.cluster.planner().log(member))?;
            count = count.max(log.lines().filter(matches).count());
        }
        Ok(count)
    }

    /// Checks the forbidden events, and the time with a member.
    pub(super) async fn check_members(&mut self) -> anyhow::Result<()> {
        for &(event, before) in &self.forbidden {
            let count = self.count(event).await?.saturating_sub(before);
            self.facts.broken.extend((count > 0).then(|| match event {
                Event::Leave(it) => format!("P4: a healthy member left group {it} ({count})"),
                Event::FullSync(it) => format!("P4: group {it} needed a full sync ({count})"),
                Event::Alarm => format!("P5: a healthy process was called sick ({count})"),
                Event::Failover => format!("P4: a healthy master was replaced ({count})"),
            }));
        }
        let Some(Meter { began, stop, task }) = self.meter.take() else {
            return Ok(());
        };
        drop(stop);
        let total = began.elapsed();
        for (group, alone) in task.await? {
            let percent = 100.0 * (1.0 - alone.div_duration_f64(total));
            let text = format!(
                "group {group} had a member for {percent:.2} % of {total:.0?}, and none for {:.1}s",
                alone.as_secs_f64()
            );
            if percent < PERCENT_MIN {
                self.facts.broken.push(format!("P4: {text}"));
            }
            self.facts.note(text);
        }
        Ok(())
    }
}
