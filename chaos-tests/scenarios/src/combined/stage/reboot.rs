//! Checks what a clean restart of everything promises.

use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use codis_cluster::layout::Host;
use codis_core::addr::Addr;
use codis_core::resp::Value;
use codis_core::topology::Topology;
use codis_peers::session::Session;
use tokio::task::JoinSet;

use super::recover::doubted;
use super::{Condition, POLL, Stage, moving_key, proxy_addrs};
use crate::combined::reboot::Action;

const WAIT_MAX: Duration = Duration::from_secs(60);
/// Enough to outlast the slowest stop.
const KEYS: usize = 4000;
const DELETE_EVERY: Duration = Duration::from_millis(5);
/// The sentinels and the dashboard each need one poll to notice a loss.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// Each client returns its keys, and the number of its acknowledged deletions.
pub(crate) type Deletions = JoinSet<(Vec<String>, usize)>;

fn count_present(session: &mut Session, keys: &[String]) -> anyhow::Result<usize> {
    let words = Vec::from_iter(
        ["EXISTS", "absent"]
            .into_iter()
            .chain(keys.iter().map(String::as_str)),
    );
    let count = session.call_as(&words, Value::as_int).answer;
    Ok(count.map_err(|it| anyhow!("count the keys: {it}"))? as usize)
}

impl Stage<'_> {
    pub(super) async fn act_on_reboot(&mut self, action: &Action) -> anyhow::Result<()> {
        match action {
            Action::BeginDeletions => (1..=3).try_for_each(|it| self.begin_deletions(it)),
            Action::AwaitExits => self.await_exits().await,
            Action::ServeWithout(absent) => self.serve_without(*absent).await,
            Action::CheckDeletions => self.check_deletions().await,
        }
    }

    fn session(&self, number: u32) -> Session {
        let mut proxies = proxy_addrs(self.cluster.layout());
        Session::new(proxies.swap_remove(number as usize % proxies.len()))
    }

    fn begin_deletions(&mut self, group: u32) -> anyhow::Result<()> {
        let (prefix, mut session) = (
            moving_key(self.cluster.layout(), group, "old"),
            self.session(group),
        );
        let keys = Vec::from_iter((0..KEYS).map(|it| format!("{prefix}:{it}")));
        let words = Vec::from_iter(
            ["MSET"]
                .into_iter()
                .chain(keys.iter().flat_map(|it| [it, "1"])),
        );
        session
            .call(&words)
            .answer
            .map_err(|it| anyhow!("write the keys: {it}"))?;
        self.deletions.spawn_blocking(move || {
            let deleted = keys.iter().take_while(|key| {
                std::thread::sleep(DELETE_EVERY);
                session.call(&["DEL", key]).answer.is_ok()
            });
            let count = deleted.count();
            (keys, count)
        });
        Ok(())
    }

    async fn await_exits(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + WAIT_MAX;
        while self.cluster.ended().len() < self.cluster.layout().members.len() {
            ensure!(Instant::now() < deadline, "a process has not stopped");
            self.pause(POLL).await?;
        }
        Ok(())
    }

    async fn serve_without(&mut self, absent: Option<Host>) -> anyhow::Result<()> {
        let (deadline, layout) = (Instant::now() + WAIT_MAX, self.cluster.layout().clone());
        let is_absent = |addr: &Addr| layout.at(addr).map(|it| it.host) == absent;
        let must_wait =
            |it: &Topology| is_absent(&it.master) && it.in_sync.as_ref().is_some_and(Vec::is_empty);
        for group in &layout.groups {
            let (id, before) = (group.id, self.workload.acked(group.id));
            while self.workload.acked(id) == before {
                if self.topology().await.get(&id).is_some_and(must_wait) {
                    self.facts
                        .note(format!("the only whole copy of group {id} is absent"));
                    break;
                } else if Instant::now() >= deadline {
                    self.record_miss(Condition::WritesResume, WAIT_MAX).await;
                    return Ok(());
                }
                self.pause(POLL).await?;
            }
        }
        self.facts
            .note("each group with a whole copy takes writes".to_owned());
        Ok(())
    }

    async fn check_deletions(&mut self) -> anyhow::Result<()> {
        let mut session = self.session(0);
        for (keys, count) in std::mem::take(&mut self.deletions).join_all().await {
            // One deletion may have been in flight.
            let kept = keys.get(count + 1..).unwrap_or_default();
            let back = count_present(&mut session, &keys[..count])?;
            let lost = kept.len() - count_present(&mut session, kept)?;
            let text =
                format!("{back} of {count} deleted keys are back, and {lost} others are lost");
            self.facts
                .broken
                .extend((back + lost > 0).then(|| format!("P3: {text}")));
            self.facts.note(text);
        }
        self.pause(REPORT_DELAY).await?;
        let findings = self.operator.findings().await;
        let findings = findings.ok_or_else(|| anyhow!("no dashboard answers"))?;
        for group in doubted(&findings) {
            self.facts.note_findings(&findings);
            self.facts
                .broken
                .push(format!("P5: a loss is reported in group {group}"));
        }
        Ok(())
    }
}
