//! Promotions by hand: through the sentinels when there are any, else by the dashboard itself.

mod inspect;

pub(crate) use inspect::Inspected;

use std::sync::Arc;
use std::time::Duration;

use codis_core::api::ProxySentinels;
use codis_core::epoch::Epoch;
use codis_core::mastership::Mastership;
use codis_core::model::ActionState;
use codis_core::paths::monitor_name;
use codis_findings::LostWrites;
use codis_runtime::host;
use codis_topom::dashboard::Task;
use codis_topom::groups::inquiry::Silent;
use codis_topom::groups::promote::Promotion;
use codis_topom::sentinels::adopt;
use codis_topom::{Cluster, Refusal};
use tokio::time::Instant;

use crate::base::failure::{Failure, Kind};
use crate::peers::withheld;
use crate::term::context::Context;
use crate::term::state::Audit;
use crate::watchers::pollers;

/// How long a promotion may take, including the wait for the statistics to show it. A promotion
/// that takes longer gets only the minimum wait.
const SETTLED_MAX: Duration = Duration::from_millis(850);
/// How long the servers are asked at least.
const SETTLE_MIN: Duration = Duration::from_millis(100);

/// Makes `candidate` the master of `group`. The work continues if the caller disconnects. `silent`
/// decides whether a master that does not answer may be replaced at the risk of losing data.
pub(crate) async fn promote(
    context: &Arc<Context>,
    audit: Audit,
    (group, candidate): (u32, String),
    silent: Silent,
) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let under_way = cluster.group(group)?.promoting.state != ActionState::Nothing;
    let through_sentinels = cluster.has_sentinels() && !under_way;
    let guard = context.promoting.claim(group)?;
    let context = context.clone();
    let lease = context.lease.clone();
    let begun = Instant::now();
    let work = lease.spawn(async move {
        let may_record = silent == Silent::IsDead && is_withheld(&context, group, &candidate);
        let outcome = if may_record && is_master(&context, &candidate).await {
            record(&context, audit, group, candidate.clone()).await
        } else if through_sentinels {
            through(&context, &audit, group, &candidate, silent).await
        } else {
            alone(&context, &audit, (group, candidate.clone()), silent).await
        };
        if outcome.is_ok() {
            let deadline = (begun + SETTLED_MAX).max(Instant::now() + SETTLE_MIN);
            pollers::settle(&context, group, deadline).await;
        }
        let kind = kind_of_failure(&cluster, &context.state.cluster(), group, &candidate);
        drop(guard);
        outcome.map_err(|failure| failure.or_kind(kind))
    });
    let cut_short = || {
        Err(Kind::Unanswered
            .failure("the promotion was interrupted: check the group before you repeat it"))
    };
    work.await
        .unwrap_or_else(|_| Some(cut_short()))
        .unwrap_or_else(cut_short)
}

/// Judges a failed promotion by the records before and after it.
fn kind_of_failure(before: &Cluster, after: &Cluster, group: u32, candidate: &str) -> Kind {
    let is_promoted =
        |cluster: &Cluster| cluster.master(group) == candidate && !cluster.is_promoting(group);
    if after.is_promoting(group) {
        Kind::Other
    } else if is_promoted(after) && !is_promoted(before) {
        Kind::ProxiesBehind
    } else {
        Kind::Undone
    }
}

/// Returns true if no majority of the sentinels serves the candidate's group.
fn is_withheld(context: &Context, group: u32, candidate: &str) -> bool {
    let cluster = context.state.cluster();
    let leases = withheld::proxies(context).into_iter();
    let holds = |it: ProxySentinels| {
        it.leases
            .get(&group.to_string())
            .is_some_and(|it| it == "held")
    };
    let leases = Vec::from_iter(leases.map(|it| it.map(holds)));
    cluster.fence().leases
        && withheld::count(context, group).are_idle(&leases)
        && cluster.master(group) != candidate
}

/// Asks the server, because its last poll may have failed.
async fn is_master(context: &Context, addr: &str) -> bool {
    let info = async {
        context
            .connect(addr, crate::peers::servers::ANSWER_MAX)
            .await?
            .info()
            .await
    };
    (info.await).is_ok_and(|it| it.get("role").is_some_and(|it| it == "master"))
}

/// Records a failover that the sentinels have forgotten.
async fn record(
    context: &Context,
    audit: Audit,
    group: u32,
    master: String,
) -> Result<(), Failure> {
    let (at, name) = (
        host::now_rfc3339(),
        monitor_name(&context.settings.product_name, group),
    );
    let epoch = |addr: &String| {
        let poll = context.polls.sentinel(addr)?;
        poll.sentinel
            .get(&name)?
            .master
            .get("config-epoch")?
            .parse()
            .ok()
    };
    let seen = context
        .state
        .cluster()
        .sentinel()
        .servers
        .iter()
        .filter_map(epoch)
        .max();
    let from = context.state.cluster().master(group).to_owned();
    let is_successor = withheld::is_successor(context, &from, &master).await;
    let decide = move |cluster: &Cluster| {
        let claim = Mastership {
            group,
            epoch: cluster.epoch(group).max(Epoch(seen.unwrap_or(0))).next(),
            master,
            run_id: String::new(),
            source: "dashboard".to_owned(),
        };
        adopt::adopt(cluster, &claim, &at)
    };
    context.state.edit(audit, decide).await?;
    if !is_successor {
        context.polls.add_loss(LostWrites {
            group,
            from,
            size: "possibly all writes that only it has".to_owned(),
            bytes: 0,
            at: crate::term::polls::unixtime(),
        });
    }
    Ok(())
}

/// Promotes the candidate through the sentinels.
async fn through(
    context: &Context,
    audit: &Audit,
    group: u32,
    candidate: &str,
    silent: Silent,
) -> Result<(), Failure> {
    let task = Task::HandOver {
        group,
        server: candidate.to_owned(),
        silent,
    };
    let outcome = context.state.run(audit.clone(), task).await;
    match &outcome {
        Ok(()) => {
            context.counters.promotions.inc();
            tracing::info!(who = %audit.who, group, candidate, "promoted");
        }
        Err(error) if error.to_string() == Refusal::GroupPromoting(group).to_string() => {}
        Err(error) => {
            context.counters.promotions_failed.inc();
            tracing::warn!(who = %audit.who, group, candidate, %error, "promotion failed");
        }
    }
    outcome
}

/// Promotes the candidate without sentinels, if it has the data.
async fn alone(
    context: &Context,
    audit: &Audit,
    (group, candidate): (u32, String),
    silent: Silent,
) -> Result<(), Failure> {
    Promotion::start(&context.state.cluster(), group, &candidate)?;
    if silent != Silent::IsDead {
        let server = candidate.clone();
        let check = Task::CheckCandidate { group, server };
        context.state.run(audit.clone(), check).await?;
    }
    let whom = (group, candidate);
    context.state.promote(audit.clone(), whom, silent).await
}
