//! Executes the calls of jobs to sentinels.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::paths::monitor_name;
use codis_runtime::peer::{Error, Fields};
use codis_runtime::sentinels::connect;
use codis_topom::dashboard::{Failover, Reading, SentinelCall};
use redis::{Cmd, Value};

use crate::peers::addresses::resolve_ip;
use crate::peers::orders;
use crate::term::context::Context;
use crate::term::state::Audit;
use crate::watchers::sentinels::{self, Reconciler};

/// How long a sentinel may take to answer during a promotion.
const ANSWER_MAX: Duration = Duration::from_secs(2);

pub(crate) async fn call(
    context: &Context,
    reconciler: &Reconciler,
    (audit, addr): (&Audit, &str),
    limit: Duration,
    call: SentinelCall,
) -> Result<Reading, Error> {
    let (settings, login) = (&context.settings, context.settings.sentinel_login());
    let name = |group| monitor_name(&settings.product_name, group);
    match call {
        SentinelCall::Monitor(group) => {
            let monitors = connect(addr, &login, limit).await?.masters().await?;
            let name = Some(name(group));
            let is_it = |it: &Fields| it.get("name") == name.as_ref();
            let monitor = monitors.into_iter().find(is_it);
            return Ok(Reading::Monitor(monitor.unwrap_or_default()));
        }
        SentinelCall::Replicas(group, servers) => {
            let mut peer = connect(addr, &login, ANSWER_MAX).await?;
            let (slaves, mut found) = (peer.slaves(&name(group)).await?, BTreeMap::new());
            for server in servers {
                if let Some(fields) = listed(context, &slaves, &server).await {
                    found.insert(server, fields.clone());
                }
            }
            return Ok(Reading::Replicas(found));
        }
        SentinelCall::Reset(group) => {
            let mut command = redis::cmd("SENTINEL");
            command.arg("RESET").arg(name(group));
            let limit = settings.sentinel_client_timeout.duration();
            orders::send::<Value>(context, audit, (addr, &login), limit, &command).await?;
        }
        SentinelCall::Failover(group, how) => {
            let command = failover(context, addr, &name(group), &how).await?;
            orders::send::<Value>(context, audit, (addr, &login), ANSWER_MAX, &command).await?;
        }
        SentinelCall::Forget => {
            orders::may_order(context)?;
            sentinels::forget(context, audit, addr).await?;
        }
        SentinelCall::Reconcile { is_first } => {
            return Box::pin(reconciler.reconcile(context, audit, addr, is_first)).await;
        }
        SentinelCall::NextPoll { needs_answer } => {
            let polled = context.polls.sentinel_asked(addr);
            polled.notified().await;
            while needs_answer && context.polls.shared_sentinel(addr).is_none() {
                polled.notified().await;
            }
        }
    }
    Ok(Reading::Done)
}

/// Builds `SENTINEL FAILOVER`, with the address under which the sentinel lists the candidate.
async fn failover(
    context: &Context,
    sentinel: &str,
    name: &str,
    how: &Failover,
) -> Result<Cmd, Error> {
    let mut command = redis::cmd("SENTINEL");
    command.arg("FAILOVER").arg(name);
    let (before, to, after) = match how {
        Failover::Any => return Ok(command),
        Failover::To(to) => (None, to, None),
        Failover::Coordinated(to) => (Some("COORDINATED"), to, None),
        Failover::Forced(to) => (None, to, Some("FORCE")),
    };
    let refused = |error: &dyn std::fmt::Display| Error::Refused(error.to_string());
    let target: Addr = to.parse().map_err(|error| refused(&error))?;
    let polled = context.polls.sentinel(sentinel);
    let monitored = polled.and_then(|mut stats| stats.sentinel.remove(name));
    let slaves = monitored.map(|it| it.slaves).unwrap_or_default();
    let listed = listed(context, &slaves, to).await;
    command.arg(before).arg("TO");
    match listed.and_then(|fields| fields.get("ip").zip(fields.get("port"))) {
        Some((ip, port)) => command.arg(ip).arg(port),
        None => {
            let ip = resolve_ip(&target).await;
            let ip = ip.map_err(|error| refused(&error))?;
            command.arg(ip).arg(target.port())
        }
    };
    command.arg(after);
    Ok(command)
}

/// Finds a server among the replicas that a sentinel lists, under any of its addresses.
async fn listed<'a>(context: &Context, slaves: &'a [Fields], addr: &str) -> Option<&'a Fields> {
    let known = slaves
        .iter()
        .find(|fields| context.polls.is_about(fields, addr));
    if known.is_some() {
        return known;
    }
    let wanted: Addr = addr.parse().ok()?;
    let ip = resolve_ip(&wanted).await.ok()?;
    let port = wanted.port().to_string();
    let is = |fields: &&Fields| {
        fields.get("ip").is_some_and(|shown| *shown == ip)
            && fields.get("port").is_some_and(|shown| *shown == port)
    };
    slaves.iter().find(is)
}
