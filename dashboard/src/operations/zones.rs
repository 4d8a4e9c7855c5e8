//! Changes the roles of zones, and carries out takeovers. [`codis_topom::placement::sites`]
//! decides.

use std::sync::Arc;
use std::time::Duration;

use codis_core::api::{Switchover, Takeover};
use codis_core::epoch::Epoch;
use codis_core::paths::{monitor_name, monitored_group};
use codis_core::sites::{Role, Skip};
use codis_runtime::peer::Error;
use codis_runtime::sentinels;
use codis_topom::Cluster;
use codis_topom::groups::inquiry::Silent;
use codis_topom::placement::sites::{self, PRICE_OF_SKIP, Roles, Survey};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::base::failure::{Failure, Kind};
use crate::operations::hosts;
use crate::peers::orders;
use crate::peers::servers::ANSWER_MAX;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::term::state::Audit;
use crate::watchers::{placement, pollers};

const CHECK_EVERY: Duration = Duration::from_millis(100);
/// How long a switch waits for its effects.
const SWITCH_MAX: Duration = Duration::from_secs(45);
/// How long a new leader may take to poll each server.
const FIRST_POLLS_MAX: Duration = Duration::from_secs(3);

/// Sets the role of a zone. Returns warnings.
pub(crate) async fn assign(
    context: &Context,
    audit: Audit,
    (zone, role): (&str, Role),
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let roles = decide(context, |survey| survey.assign(zone, role)).await?;
    store(context, audit, roles, is_forced).await
}

/// Makes `zone` the only active one, and waits for the masters to move there. Returns warnings.
pub(crate) async fn switch(
    context: &Context,
    audit: Audit,
    zone: &str,
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let roles = decide(context, |survey| survey.switch(zone)).await?;
    let warnings = store(context, audit, roles, is_forced).await?;
    let deadline = Instant::now() + SWITCH_MAX;
    loop {
        let cluster = context.state.cluster();
        let remaining = elsewhere(&cluster, zone);
        let why = if cluster.placement().role(zone) == Role::Standby {
            format!("another command has made {zone} a standby zone again")
        } else if remaining.is_empty() {
            return Ok(warnings);
        } else if Instant::now() >= deadline {
            format!(
                "the masters of group {remaining} have not moved yet. The switch continues; see \
                 codis-admin status, and repeat this command"
            )
        } else {
            sleep(CHECK_EVERY).await;
            continue;
        };
        return Err(Kind::Partial.failure(why).with_warnings(warnings));
    }
}

/// Decides a takeover without changing anything.
pub(crate) async fn plan_takeover(
    context: &Context,
    zone: &str,
) -> Result<(Roles, Takeover), Failure> {
    decide(context, |survey| survey.takeover(zone)).await
}

/// Promotes the servers of `zone` in place of the lost masters.
pub(crate) async fn take_over(
    context: &Arc<Context>,
    audit: Audit,
    zone: &str,
    is_forced: bool,
) -> Result<Takeover, Failure> {
    let (roles, plan) = plan_takeover(context, zone).await?;
    check(&roles, is_forced)?;
    // The new roles allow promotions in that zone, so the floor comes first.
    if let Some(floor) = sites::epoch_floor(&context.state.cluster())
        && !plan.groups.is_empty()
    {
        raise_floor(context, &audit, floor).await?;
    }
    store(context, audit.clone(), roles, is_forced).await?;
    let mut moves = Vec::new();
    for row in plan.groups.iter().filter(|row| !row.to.is_empty()) {
        let (group, from, to) = (row.group, row.from.clone(), row.to.clone());
        let (missing_since, may_lack_slots) = (row.missing_since, row.may_lack_slots);
        tracing::warn!(
            group,
            from,
            to,
            missing_since,
            may_lack_slots,
            "taking over"
        );
        moves.push(Switchover { group, from, to });
    }
    let promoted = hosts::promote_all(context, &audit, moves, Silent::IsDead).await;
    let remaining = elsewhere(&context.state.cluster(), zone);
    if remaining.is_empty() && context.lease.awaits_operator() {
        return Err(Kind::Partial.failure(format!(
            "all masters are in zone {zone}, but the proxies get no routes until you confirm the \
             records: see \"Take over without a witness\" in the manual"
        )));
    } else if remaining.is_empty() {
        // The outcome of the route names the proxies that are behind.
        return Ok(plan);
    }
    let cause = promoted.err().map(|error| format!(" ({error})"));
    Err(Kind::Partial.failure(format!(
        "group {remaining} has no master in zone {zone} yet{}. Repeat this command, or see \
         codis-admin status",
        cause.unwrap_or_default()
    )))
}

/// Lets the queued migrations continue without the standby zones. Returns warnings.
pub(crate) async fn skip(
    context: &Context,
    audit: Audit,
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    let cluster = context.state.cluster();
    if cluster.placement().standby_zones().next().is_none() || !sites::is_migrating(&cluster) {
        return Err(Failure::new(
            "no migration waits for a standby zone: see codis-admin slots list",
        ));
    } else if !is_forced {
        let text = format!("{PRICE_OF_SKIP}. Repair the standby, or use --force");
        return Err(Failure::new(text));
    }
    let begin = |cluster: &Cluster| Ok(sites::begin_skip(cluster));
    context.state.edit(audit, begin).await?;
    Ok(vec![PRICE_OF_SKIP.to_owned()])
}

/// Makes migrations wait for the standby zones again once the queue is empty, until the term ends.
pub(crate) async fn end_skips(context: Arc<Context>) {
    let mut views = context.state.subscribe();
    let is_due = |cluster: &Cluster| {
        cluster.placement().skip() == Some(Skip::Open) && !sites::is_migrating(cluster)
    };
    while views.wait_for(|view| is_due(&view.cluster)).await.is_ok() {
        let end = |cluster: &Cluster| Ok(sites::end_skip(cluster, unixtime()));
        if let Err(error) = context.state.edit(Audit::own("zone/skip"), end).await {
            tracing::warn!(%error, "migrations still skip the standby zones; retrying");
            sleep(ANSWER_MAX).await;
        }
    }
}

/// Waits until a leader that has just started knows which servers answer.
async fn await_polls(context: &Context) {
    let deadline = Instant::now() + FIRST_POLLS_MAX;
    let has_all = || {
        let (cluster, polled) = (context.state.cluster(), context.polls.of_all_servers());
        let mut servers = cluster.groups().flat_map(|group| &group.servers);
        servers.all(|server| polled.contains_key(&server.addr))
    };
    while !has_all() && Instant::now() < deadline {
        sleep(CHECK_EVERY).await;
    }
}

/// Takes a decision on new answers of the sentinels.
async fn decide<T>(
    context: &Context,
    decision: impl FnOnce(Survey<'_>) -> Result<T, String>,
) -> Result<T, Failure> {
    await_polls(context).await;
    let (cluster, product) = (context.state.cluster(), &context.settings.product_name);
    let mut polls = placement::polls(context, &cluster);
    let ask = async |addr: &String| {
        let login = context.settings.sentinel_login();
        let mut peer = sentinels::connect(addr, &login, ANSWER_MAX).await?;
        pollers::sentinels::monitored(&mut peer, product).await
    };
    let all = cluster.sentinel().servers.iter();
    let answers = join_all(all.map(|addr| timeout(ANSWER_MAX, ask(addr)))).await;
    polls.monitors.clear();
    for (name, monitor) in answers.into_iter().flatten().flatten().flatten() {
        if let Some(group) = monitored_group(product, &name) {
            polls.monitors.entry(group).or_default().push(monitor);
        }
    }
    decision(Survey::new(&cluster, &polls)).map_err(Failure::new)
}

fn check(roles: &Roles, is_forced: bool) -> Result<(), Failure> {
    if roles.harms().is_empty() || is_forced {
        return Ok(());
    }
    let harms = roles.harms().join("; ");
    Err(Failure::new(format!(
        "{harms}. Repair that first, or use --force"
    )))
}

/// Stores new roles. Returns the harms that force has accepted.
async fn store(
    context: &Context,
    audit: Audit,
    roles: Roles,
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    check(&roles, is_forced)?;
    let harms = roles.harms().to_vec();
    let edit = move |cluster: &Cluster| roles.store(cluster);
    context.state.edit(audit, edit).await?;
    Ok(harms)
}

/// Lists the groups whose master is not in `zone`.
fn elsewhere(cluster: &Cluster, zone: &str) -> String {
    let groups = cluster.groups().filter(|group| {
        let master = group.servers.first();
        master.is_some_and(|it| cluster.zone_at(&it.addr) != Some(zone))
    });
    Vec::from_iter(groups.map(|group| group.id.to_string())).join(", ")
}

/// Raises the floor of each group at all sentinels, since any of them may lead an election.
async fn raise_floor(context: &Context, audit: &Audit, floor: Epoch) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let raise = async |addr: &String| {
        let login = context.settings.sentinel_login();
        let mut peer = sentinels::connect(addr, &login, ANSWER_MAX).await?;
        for group in cluster.groups().filter(|group| !group.servers.is_empty()) {
            let mut command = redis::cmd("SENTINEL");
            let name = monitor_name(&context.settings.product_name, group.id);
            command.arg("SET").arg(name).arg("epoch-floor").arg(floor.0);
            orders::give::<redis::Value>(context, audit, &mut peer, &command).await?;
        }
        Ok::<(), Error>(())
    };
    let outcomes = join_all(cluster.sentinel().servers.iter().map(raise)).await;
    let errors = Vec::from_iter(outcomes.iter().filter_map(|it| it.as_ref().err()));
    // A sentinel that is down learns the floor from the epochs of the others.
    let is_majority = errors.len() * 2 < outcomes.len();
    match errors.iter().find(|it| it.is_refusal() || !is_majority) {
        Some(error) => Err(Failure::new(format!(
            "cannot raise the epoch floor: {error}. Repair that sentinel, and repeat this command"
        ))),
        None => Ok(()),
    }
}
