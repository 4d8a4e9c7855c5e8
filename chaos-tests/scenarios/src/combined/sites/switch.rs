//! Switches between the sites under checked clients.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::EAST;
use codis_core::rng::SplitMix64;

use super::{STEP_MAX, Sites, judge};
use crate::combined::Verdict;

const ROUNDS: usize = 10;
/// A dashboard is killed at most so many milliseconds after the command has begun.
const KILL_MILLIS_MAX: u64 = 10_000;

impl Sites {
    pub(super) async fn switch_often(&mut self, seed: u64) -> anyhow::Result<Verdict> {
        let groups = self.cluster.layout().groups.iter();
        let slots = Vec::from_iter(groups.map(|it| it.slots.0));
        let (clients, mut rng) = (self.start_clients(&slots).await?, SplitMix64::new(seed));
        let mut slowest = Duration::ZERO;
        for round in 0..ROUNDS {
            for (to, from) in [("east", "west"), ("west", "east")] {
                let (line, began) = (format!("zone switch {to}"), Instant::now());
                if round % 2 == 0 {
                    self.order(&EAST, &line).await?;
                } else {
                    let delay = Duration::from_millis(rng.below(KILL_MILLIS_MAX));
                    self.switch_with_kill(&line, delay).await?;
                }
                slowest = slowest.max(began.elapsed());
                self.await_standby(from).await?;
                self.await_writes(&clients).await?;
            }
        }
        let errors = clients.errors();
        let result = self.stop_clients(clients)?;
        let pause = result.0.ops().map(|(_, op)| op.done - op.sent).max();
        self.facts.note(format!(
            "{errors} requests have failed, and the slowest took {:.1?}",
            pause.unwrap_or_default()
        ));
        Ok(Verdict {
            recovery_ms: slowest.as_millis() as u64,
            ..judge::check(&result, None, &mut self.facts.broken)
        })
    }

    /// Kills the leading dashboard after `delay`, and repeats the command until it succeeds.
    async fn switch_with_kill(&mut self, line: &str, delay: Duration) -> anyhow::Result<()> {
        let leader = self.cluster.leader().await.context("no dashboard leads")?;
        let operator = self.operator.at(&leader.addr, STEP_MAX);
        let kill = async {
            tokio::time::sleep(delay).await;
            self.cluster.process(&leader.addr).map(|it| it.kill())
        };
        let (printed, killed) = tokio::join!(operator.run(line), kill);
        killed?;
        self.note_command(&format!("{line}, with a kill after {delay:?}"), &printed);
        let leads = async |sites: &Self| sites.cluster.leader().await.is_some();
        self.until("a dashboard leads", leads).await?;
        self.order(&EAST, line).await.map(drop)
    }
}
