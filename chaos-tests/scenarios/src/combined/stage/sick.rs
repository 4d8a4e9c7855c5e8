//! Checks that a sick host does little harm, or is the first thing that an operator reads about.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::Host;

use super::{Fault, Stage};

const WINDOW: Duration = Duration::from_secs(5);
const NOTICE_MAX: Duration = Duration::from_secs(60);
/// A finding counts if it is the first one after this many windows in a row.
const STEADY: u32 = 4;

impl Stage<'_> {
    pub(super) async fn sicken(&mut self, host: Host, fault: &Fault) -> anyhow::Result<()> {
        let member = self
            .cluster
            .layout()
            .members
            .iter()
            .find(|it| it.host == host);
        let name = member.context("the host is empty")?.addr.host().to_owned();
        let healthy = self.rates().await?;
        self.inject(fault).await?;
        let (began, mut named, mut is_fast) = (Instant::now(), 0, false);
        while named < STEADY && (named > 0 || began.elapsed() < NOTICE_MAX) {
            let rates = self.rates().await?;
            is_fast = rates
                .iter()
                .zip(&healthy)
                .all(|(now, before)| now * 2 >= *before);
            let first = self.operator.findings().await.into_iter().flatten().next();
            let first = first.map(|it| format!("{}: {} {}", it.id, it.summary, it.detail));
            let first = first.unwrap_or_default();
            named = if first.contains(&name) { named + 1 } else { 0 };
            self.facts
                .note(format!("writes {rates:?} of {healthy:?}; {first}"));
        }
        if named < STEADY && !(is_fast && self.is_redundant().await) {
            let findings = self.operator.findings().await.unwrap_or_default();
            self.facts.note_findings(&findings);
            let text = format!(
                "P5: a group is slow or lacks a copy, and the first finding does not name {name}"
            );
            self.facts.broken.push(text);
        }
        Ok(())
    }

    /// Returns the writes of each client in the next window.
    async fn rates(&mut self) -> anyhow::Result<Vec<u64>> {
        let before = self.workload.counts();
        self.pause(WINDOW).await?;
        let counts = self.workload.counts().into_iter().zip(before);
        Ok(counts.map(|(now, before)| now - before).collect())
    }
}
