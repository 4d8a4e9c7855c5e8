//! The end of a pass of an import waits for the replicas that its targets list, also for those in
//! their first sync. The wait is bounded, because an import deletes nothing at its source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use codis_core::slot::SlotId;

use super::{Copier, Pass, Phase};

/// How long a pass waits for the replicas of its targets: by default a master drops one that is
/// silent for so long.
const REPLICAS_MAX: Duration = Duration::from_secs(60);
const REPLICAS_POLL: Duration = Duration::from_millis(100);

/// The wait for the replicas of the targets.
#[derive(Debug)]
pub struct CatchUp {
    began: Instant,
    /// When they are checked next.
    due: Instant,
    /// The offset that they must reach, by target.
    goals: BTreeMap<usize, Option<u64>>,
}

impl CatchUp {
    /// Starts the wait.
    pub fn begin() -> Self {
        let now = Instant::now();
        Self {
            began: now,
            due: now,
            goals: BTreeMap::new(),
        }
    }

    /// The time until the next check.
    pub fn wait(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }
}

impl Copier {
    /// Whether a replica of a target lacks keys of the pass.
    pub(super) async fn waits_for_replicas(&mut self) -> bool {
        let Some(Pass {
            slots,
            phase: Phase::CatchingUp(catch_up),
            ..
        }) = &mut self.pass
        else {
            return false;
        };
        let now = Instant::now();
        if now < catch_up.due {
            return true;
        }
        let slots = SlotId::all().filter(|slot| slots.contains(*slot));
        let numbers: BTreeSet<usize> = slots.filter_map(|it| self.ledger.routes.get(it)).collect();
        let mut late = None;
        for number in numbers {
            let (target, goal) = (&mut self.targets[number], catch_up.goals.entry(number));
            if target.has_late_replica(goal.or_default()).await {
                late = Some(target.addr().to_owned());
            }
        }
        catch_up.due = Instant::now() + REPLICAS_POLL;
        let late = late.filter(|_| catch_up.began.elapsed() < REPLICAS_MAX);
        self.progress.set_late_target(late.clone());
        late.is_some()
    }
}
