//! Drives a promotion through the sentinels.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::paths;
use codis_core::time::Time;
use codis_topom::handover::{self, Answer, Effect, Handover, Manner};
use codis_topom::inquiry::{Inquiry, Silent};
use codis_topom::{Cluster, Refusal};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{inquire, stock};
use crate::context::Context;
use crate::failure::Failure;
use crate::groups::{WAIT_MAX, settled_within};
use crate::orders;

use crate::sentinels::{self, resolve_ip};
use crate::servers;
use crate::state::Audit;
use crate::timer::sleep_until;
use codis_runtime::peer::Fields;

/// How long a sentinel may take to take the order.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// How long a proxy may take to show its leases.
const LEASES_MAX: Duration = Duration::from_millis(300);
/// How long the old master may take to become a replica, and to write its config file.
const ORDER_MAX: Duration = Duration::from_secs(3);
/// How long the proxies may take at least to hold the new master.
const PUSH_MIN: Duration = Duration::from_millis(300);

/// How long sentinels may judge by old figures: they ask a server every ten seconds.
const OLD_MAX: Duration = Duration::from_secs(12);
/// How often they are ordered again meanwhile.
const AGAIN_EVERY: Duration = Duration::from_millis(500);
/// How sentinels say that they have no such candidate, or none that is good enough.
const NO_CANDIDATE: &str = "NOGOODSLAVE";

/// Why a promotion failed.
enum Failed {
    /// No sentinel took the order.
    Refused(String),
    Otherwise(Failure),
}

impl<E: Into<Failure>> From<E> for Failed {
    fn from(error: E) -> Self {
        Self::Otherwise(error.into())
    }
}

/// Orders the promotion and waits for the pair.
///
/// A server that was started or added just now is refused for what it was before. So master and
/// candidate are asked themselves, and while they say that it fits the order is given again.
pub async fn run(
    context: &Context,
    audit: &Audit,
    (group, candidate): (u32, &str),
    silent: Silent,
) -> Result<(), Failure> {
    let deadline = Instant::now() + OLD_MAX;
    let outcome = loop {
        let why = match promote(context, audit, (group, candidate), silent).await {
            Ok(()) => break Ok(()),
            Err(Failed::Otherwise(failure)) => break Err(failure),
            Err(Failed::Refused(why)) => why,
        };
        // A change of the in-sync set keeps all sentinels busy for a moment.
        let is_busy = why.contains("INPROG") && context.state.cluster().fence().sync;
        let may_be_old = (is_busy || why.contains(NO_CANDIDATE)) && Instant::now() < deadline;
        if !may_be_old || !fits(context, group, candidate).await {
            break Err(Failure::new(why));
        }
        tokio::time::sleep(AGAIN_EVERY).await;
    };
    stock::give_back(context, audit, group).await;
    outcome
}

/// Whether a master that lives and its replica both say that their link is up.
async fn fits(context: &Context, group: u32, candidate: &str) -> bool {
    let master = context.state.cluster().master(group).to_owned();
    let fits = |_| Inquiry::fits(candidate, &master, Silent::MayLive);
    servers::info(context, &master).await.is_ok()
        && inquire::inquire(context, &master, fits).await.is_ok()
}

async fn start(
    context: &Context,
    cluster: &Cluster,
    (group, candidate): (u32, &str),
    silent: Silent,
) -> Result<Handover, Refusal> {
    let (answers, quiet, has_leases) = tokio::join!(
        servers::info(context, cluster.master(group)),
        sentinels::quiet(context, &cluster.sentinel().servers),
        has_leases(context, group)
    );
    // A master that is dead has nothing to hand over. And proxies with leases stop their writes by
    // themselves, in milliseconds; a master that holds them back needs up to a second.
    let manner = match &answers {
        Ok(_) if !has_leases => Manner::Coordinated,
        Ok(_) | Err(_) => Manner::Plain,
    };
    let start = match (silent, answers) {
        (Silent::IsDead, Err(_)) => Handover::start_forced,
        _ => Handover::start,
    };
    start(cluster, group, candidate, manner, &quiet)
}

async fn promote(
    context: &Context,
    audit: &Audit,
    (group, candidate): (u32, &str),
    silent: Silent,
) -> Result<(), Failed> {
    let origin = Instant::now();
    let now = || Time::from_origin(origin.elapsed());
    let mut views = context.state.subscribe();
    let cluster = views.borrow_and_update().cluster.clone();
    let master = cluster.master(group).to_owned();
    let mut handover = start(context, &cluster, (group, candidate), silent).await?;
    let name = paths::monitor_name(&context.settings.product_name, group);
    loop {
        while let Some(effect) = handover.poll_effect() {
            match effect {
                Effect::Order { sentinel, manner } => {
                    let monitor = (sentinel.as_str(), name.as_str());
                    let answer = order(context, audit, monitor, candidate, (manner, silent)).await;
                    handover.handle_answer(now(), &sentinel, manner, answer);
                }
                Effect::Choose { sentinels } => {
                    let name = name.as_str();
                    let choice = stock::Choice {
                        context,
                        audit,
                        group,
                        candidate,
                        name,
                    };
                    handover.handle_chosen(now(), choice.order(&sentinels).await);
                }
                Effect::Done(outcome) => {
                    outcome.map_err(|failure| match failure {
                        handover::Failure::Refused { .. } => Failed::Refused(failure.to_string()),
                        handover::Failure::TimedOut { .. } | handover::Failure::Other { .. } => {
                            Failed::Otherwise(Failure::new(failure.to_string()))
                        }
                    })?;
                    let limit = patience(origin.elapsed());
                    return Ok(finish(context, audit, (group, &master, candidate), limit).await?);
                }
            }
        }
        let timeout = handover.poll_timeout().map(|at| origin + at.since_origin());
        tokio::select! {
            changed = views.changed() => {
                if changed.is_err() {
                    return Err(Failure::new("use of closed topom").into());
                }
            }
            () = sleep_until(timeout) => handover.handle_timeout(now()),
        }
        let cluster = views.borrow_and_update().cluster.clone();
        handover.handle_cluster(&cluster);
    }
}

/// Whether every proxy that answers writes to the group by leave of the sentinels.
async fn has_leases(context: &Context, group: u32) -> bool {
    let (cluster, group) = (context.state.cluster(), group.to_string());
    let asked = cluster.proxies().map(async |proxy| {
        let mut line = context.proxies.stats_line(proxy);
        let stats = tokio::time::timeout(LEASES_MAX, line.ask())
            .await
            .ok()?
            .ok()?;
        let lease = stats.sentinels.leases.get(&group);
        Some(lease.is_some_and(|lease| lease == "held"))
    });
    let answers: Vec<bool> = join_all(asked).await.into_iter().flatten().collect();
    !answers.is_empty() && answers.iter().all(|holds| *holds)
}

/// The new master is stored; the call ends when the proxies hold it. The sentinels make the old
/// master its replica, but stock ones only after some seconds in which it takes writes that are
/// lost, so it is told at once.
async fn finish(
    context: &Context,
    audit: &Audit,
    (group, old, candidate): (u32, &str, &str),
    limit: Duration,
) -> Result<(), Failure> {
    let view = context.state.view();
    let slots = view.cluster.slot_ids(group);
    let (pushed, ()) = tokio::join!(
        settled_within(context, &slots, view.revision, limit),
        demote(context, audit, old, candidate)
    );
    pushed
}

/// How long the proxies may take when the sentinels took `spent`. Where these were fast the caller
/// has an answer within a second, whatever proxy hangs.
fn patience(spent: Duration) -> Duration {
    match WAIT_MAX.checked_sub(spent) {
        Some(left) => left.max(PUSH_MIN),
        None => WAIT_MAX,
    }
}

async fn demote(context: &Context, audit: &Audit, old: &str, candidate: &str) {
    let is_master = |info: &Fields| info.get("role").is_some_and(|role| role == "master");
    let outcome = match servers::info(context, old).await {
        Ok(info) if is_master(&info) => {
            orders::follow(context, audit, old, Some(candidate), ORDER_MAX).await
        }
        Ok(_) => Ok(()),
        Err(error) => Err(error),
    };
    if let Err(error) = outcome {
        tracing::warn!(
            server = old,
            %error,
            "cannot make the old master a replica; the sentinels will do it"
        );
    }
}

async fn order(
    context: &Context,
    audit: &Audit,
    monitor: (&str, &str),
    to: &str,
    how: (Manner, Silent),
) -> Answer {
    match try_order(context, audit, monitor, to, how).await {
        Ok(()) => Answer::Taken,
        Err(text) if text.starts_with("NOGOODPRIMARY") => Answer::Unable,
        // The words of Redis 7 and of 3.2.
        Err(text) if text.to_ascii_lowercase().contains("wrong number of") => Answer::Stock,
        Err(text) => Answer::Refused(text),
    }
}

async fn try_order(
    context: &Context,
    audit: &Audit,
    (sentinel, name): (&str, &str),
    to: &str,
    (manner, silent): (Manner, Silent),
) -> Result<(), String> {
    let target: Addr = to.parse().map_err(|error| format!("{error}"))?;
    let polled = context.polls.sentinel(sentinel);
    let monitored = polled.and_then(|mut stats| stats.sentinel.remove(name));
    let slaves = monitored.map(|monitored| monitored.slaves);
    let listed = match &slaves {
        Some(slaves) => stock::listed(context, slaves, to).await,
        None => None,
    };
    let (ip, port) = match listed.and_then(|fields| fields.get("ip").zip(fields.get("port"))) {
        Some((ip, port)) => (ip.clone(), port.clone()),
        None => {
            let ip = resolve_ip(&target).await;
            let ip = ip.map_err(|error| error.to_string())?;
            (ip, target.port().to_string())
        }
    };
    let send = |before: Option<&'static str>, after: Option<&'static str>| {
        let mut command = redis::cmd("SENTINEL");
        command.arg("FAILOVER").arg(name).arg(before);
        command.arg("TO").arg(&ip).arg(&port).arg(after);
        async move {
            let peer = (sentinel, &context.settings.sentinel_login());
            let ordered = orders::send::<redis::Value>(context, audit, peer, ANSWER_MAX, &command);
            ordered.await.map(drop).map_err(|error| error.to_string())
        }
    };
    let coordinated = (manner == Manner::Coordinated).then_some("COORDINATED");
    match send(coordinated, None).await {
        Err(refusal) if silent == Silent::IsDead && refusal.contains(NO_CANDIDATE) => {
            match send(None, Some("FORCE")).await {
                // An older sentinel does not know FORCE; its first answer has the reason.
                Err(error) if error.contains("Unknown failover option") => Err(refusal),
                forced => forced,
            }
        }
        outcome => outcome,
    }
}
