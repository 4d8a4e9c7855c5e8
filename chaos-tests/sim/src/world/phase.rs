//! The stages of a run, from the faults to the verdict. First the faults end and the world settles.
//! Then, with dashboards, the clients stop and all keys are checked. Without dashboards, the
//! masters are lost and return, and the world must settle each time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::blow::Lost;
use super::{Happening, World, log};
use crate::check::{Rule, liveness};
use crate::moment::Moment;
use crate::node::Life;
use crate::profile::Profile;

/// The interval between checks of the world.
const LOOK: Duration = Duration::from_millis(200);
/// The interval between checks that read all records.
const LOOK_AT_RECORDS: Duration = Duration::from_millis(500);
/// How long delayed commands may still arrive after the clients have stopped.
const LATE_ORDERS: Duration = Duration::from_secs(12);
/// How long the world must stay healthy to count as settled.
const HOLD: Duration = Duration::from_millis(1_500);
/// A question that a healthy sentinel has not answered in this time counts as lost.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// The delay and the interval of an operator's repairs.
const REPAIR: Duration = Duration::from_secs(10);

/// The progress of a run.
#[derive(Debug)]
pub(super) struct Phase {
    stage: Stage,
    since: Moment,
    good_since: Option<Moment>,
    /// What became of the master of each group that was lost last.
    pub(super) lost: BTreeMap<usize, Lost>,
    /// When the operator looks next.
    repair_at: Moment,
    /// Servers that stay lost in this stage.
    pub(super) absent: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Faults are injected.
    Faults,
    /// The faults have ended, but a site has no power or a proxy is stuck.
    Degraded,
    /// All faults have ended.
    Whole,
    /// The masters are lost.
    Wounded,
    /// The old masters are back.
    Restored,
    /// Clients begin no new requests.
    Quiet,
    /// The run has ended.
    Over,
}

impl Phase {
    pub(super) const fn start() -> Self {
        Self {
            stage: Stage::Faults,
            since: Moment(0),
            good_since: None,
            lost: BTreeMap::new(),
            repair_at: Moment(0),
            absent: Vec::new(),
        }
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.stage == Stage::Quiet
    }

    pub(super) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }
}

impl World {
    /// Checks whether the world is healthy, and enters the next stage once it has been for long
    /// enough.
    pub(super) fn look(&mut self) {
        if self.phase.stage == Stage::Faults {
            self.check_redundancy();
            self.make_whole();
            let is_degraded = self.plan.gone.is_some() || self.plan.profile == Profile::Stuck;
            self.enter(if is_degraded {
                Stage::Degraded
            } else {
                Stage::Whole
            });
        }
        self.confirm_records();
        let elapsed = self.now.since(self.phase.since);
        if self.phase.stage != Stage::Degraded {
            self.look_at_whole();
        } else if self.look_at_degraded(elapsed) {
            self.plan.gone = None;
            self.make_whole();
            self.enter(Stage::Whole);
        }
        if !self.phase.is_over() {
            let pause = if self.boards.is_empty() {
                LOOK
            } else {
                LOOK_AT_RECORDS
            };
            self.queue.push(self.now + pause, Happening::Look);
        }
    }

    fn look_at_whole(&mut self) {
        let forgets = self.stats.forgotten > 0 || !self.plan.forget_after.is_zero();
        let may_repair = forgets || self.plan.profile == Profile::Amnesia;
        if may_repair && self.now >= self.phase.repair_at {
            self.phase.repair_at = self.now + REPAIR;
            self.repair(forgets);
        }
        self.look_for_lost_questions();
        self.look_after_blow();
        let refusals = self.look_at_refusals();
        match refusals.and_then(|()| self.judge()) {
            Ok(()) => {
                let good_since = *self.phase.good_since.get_or_insert(self.now);
                if self.now.since(good_since) >= HOLD {
                    self.stage_done(good_since);
                }
            }
            Err(reason) => {
                self.phase.good_since = None;
                self.help_dashboards();
                let elapsed = self.now.since(self.phase.since);
                if elapsed > self.plan.settle_within() && self.safety.forked() > 0 {
                    // A stock sentinel has left two addresses at one epoch, which the protocol
                    // cannot resolve.
                    self.stats.unresolved += 1;
                    return self.enter(Stage::Over);
                }
                if elapsed > self.plan.settle_within() {
                    let stage = self.phase.stage;
                    let text = format!("{stage:?} not settled after {elapsed:?}: {reason}");
                    self.fail(Rule::Liveness, text);
                }
            }
        }
    }

    fn enter(&mut self, stage: Stage) {
        log!(self, "stage {stage:?}");
        self.phase.stage = stage;
        self.phase.since = self.now;
        self.phase.repair_at = self.now + REPAIR;
        self.phase.good_since = None;
    }

    fn stage_done(&mut self, good_since: Moment) {
        let settled = good_since.since(self.phase.since);
        self.stats.settle_max = self.stats.settle_max.max(settled);
        match self.phase.stage {
            Stage::Whole if !self.boards.is_empty() => self.enter(Stage::Quiet),
            Stage::Quiet => {
                if self.plan.is_product() || self.now.since(self.phase.since) > LATE_ORDERS {
                    self.check_keys();
                    self.enter(Stage::Over);
                }
            }
            Stage::Whole => {
                self.enter(Stage::Wounded);
                self.strike_masters();
            }
            Stage::Wounded => {
                self.look_at_data();
                self.enter(Stage::Restored);
                self.end_refusals();
                for node in std::mem::take(&mut self.phase.absent) {
                    self.revive(node);
                }
            }
            Stage::Faults | Stage::Degraded | Stage::Restored | Stage::Over => {
                self.enter(Stage::Over)
            }
        }
    }

    fn look_for_lost_questions(&mut self) {
        if self.now.since(self.phase.since) < ANSWER_WITHIN {
            return;
        }
        let lost = self
            .sentinels
            .iter()
            .enumerate()
            .find_map(|(who, process)| {
                let mut waiting = process.requests.iter();
                let old = waiting.find(|(_, asked)| self.now.since(asked.at) > ANSWER_WITHIN);
                old.map(|(request, _)| format!("s{} never answers {request:?}", who + 1))
            });
        if let Some(text) = lost {
            self.fail(Rule::Contract, text);
        }
    }

    /// Whether all agree on the masters and the slots, and nothing is unfinished; if not, why.
    fn judge(&self) -> Result<(), String> {
        if !self.sentinels.is_empty() {
            self.judge_list()?;
            self.judge_sentinels()?;
        }
        self.judge_proxies()?;
        if self.plan.provokes_orders() {
            if let Some(node) = self.outsider() {
                return Err(format!("n{} has not joined its set", node + 1));
            }
            self.judge_writes()?;
        }
        self.judge_zones()?;
        self.judge_dashboards()
    }

    fn judge_sentinels(&self) -> Result<(), String> {
        for (group, shape) in self.plan.groups.iter().enumerate() {
            let alive = (self.servers_of(group))
                .filter(|member| member.is_on_record && member.node.life == Life::Running)
                .map(|member| &member.node)
                .collect::<Vec<_>>();
            let views = self.voters.iter().map(|who| {
                let process = &self.sentinels[*who];
                let local = process.clock.local(self.now);
                let brain = process.brain.as_ref().ok_or("a sentinel is dead")?;
                if brain.is_rejoining() {
                    return Err("a sentinel is still rejoining");
                }
                Ok((who + 1, brain.view(local, &shape.name)))
            });
            let views: Result<Vec<_>, &str> = views.collect();
            liveness::judge(&shape.name, &views?, &alive, self.now)?;
        }
        Ok(())
    }
}
