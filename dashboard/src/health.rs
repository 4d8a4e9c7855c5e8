//! Keeps the findings and the charts current while nobody reads them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::findings::Judge;
use codis_core::model::{ActionState, SlotMapping};
use codis_core::series::{STEP, Series};
use tokio::time::MissedTickBehavior;

use crate::context::Context;
use crate::mover::Tally;
use crate::polls::unixtime;
use crate::stats;

/// How often the product is judged without a reader, in seconds. It bounds the error of `since`.
const JUDGE_EVERY: u64 = 15;

/// What findings and charts remember during one term.
#[derive(Debug)]
pub struct Health {
    judge: Mutex<Judge>,
    series: Mutex<Series>,
    tally: Mutex<Tally>,
}

impl Default for Health {
    fn default() -> Self {
        Self {
            judge: Mutex::new(Judge::starting(unixtime())),
            series: Mutex::default(),
            tally: Mutex::default(),
        }
    }
}

impl Health {
    /// Locks the judge.
    pub fn judge(&self) -> MutexGuard<'_, Judge> {
        self.judge.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the traffic of the last hour.
    pub fn series(&self) -> MutexGuard<'_, Series> {
        self.series.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many slots the current migration has finished. Callers hold the judge, so
    /// they pass the records in order.
    pub fn count_migrated(&self, slots: &[SlotMapping]) -> usize {
        let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
        tally.count(slots)
    }
}

/// Runs until the task is aborted.
pub async fn watch(context: Arc<Context>) {
    let mut seconds = tokio::time::interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for second in 0_u64.. {
        seconds.tick().await;
        let held = context.polls.held_requests();
        context.health.series().note_held(held);
        if second.is_multiple_of(STEP.as_secs()) {
            record(&context);
        }
        if second.is_multiple_of(JUDGE_EVERY) {
            stats::with_servers(&context, context.polls.figures());
        }
    }
}

fn record(context: &Context) {
    let mut judge = context.health.judge();
    let mut proxies = BTreeMap::new();
    for (token, report) in context.polls.proxies() {
        if let Some(stats) = report.stats {
            let traffic = stats.traffic(report.unixtime).into_owned();
            judge.note_traffic(&token, &traffic);
            proxies.insert(token, traffic);
        }
    }
    let cluster = context.state.cluster();
    context.health.count_migrated(cluster.slots());
    let slots = cluster.slots().iter();
    let moving = slots.filter(|slot| slot.action.state != ActionState::Nothing);
    let commands = context.polls.commands();
    let mut series = context.health.series();
    series.record_commands(commands);
    series.record(unixtime(), proxies, moving.count());
}
