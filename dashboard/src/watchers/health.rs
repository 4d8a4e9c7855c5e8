//! Keeps the findings and the charts current while no client reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::model::ActionState;
use codis_core::series::STEP;
use tokio::time::MissedTickBehavior;

use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::watchers::stats;

/// How often the product is judged without a reader, in seconds. It bounds the error of `since`.
const JUDGE_EVERY: u64 = 15;

/// Runs until the task is aborted.
pub(crate) async fn watch(context: Arc<Context>) {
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
