//! Pauses of automatic failover, and acknowledged findings. Both are stored, and both expire.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::Finding;
use codis_core::findings::Code;
use codis_core::paths::monitor_name;
use codis_core::records::{Acknowledgement, Pause};
use codis_runtime::peer::Error;
use codis_runtime::sentinels::connect;
use codis_topom::watchlist::PAUSED_UNTIL;
use codis_topom::{Cluster, edit};
use futures_util::future::join_all;

use crate::context::Context;
use crate::failure::Failure;
use crate::polls::unixtime;
use crate::state::Audit;
use crate::stats;

/// The longest pause.
pub const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
/// How long the sentinels have to confirm the start or the end of a pause.
const CONFIRM_MAX: Duration = Duration::from_secs(3);
const CONFIRM_POLL: Duration = Duration::from_millis(50);
/// How often entries are checked for their end.
const EXPIRE_EVERY: Duration = Duration::from_secs(5);

fn findings(context: &Context) -> Vec<Finding> {
    let stats = stats::with_servers(context, context.polls.figures());
    stats.findings.unwrap_or_default()
}

/// Acknowledges a current finding.
pub async fn acknowledge(
    context: &Context,
    audit: Audit,
    id: String,
    note: String,
) -> Result<(), Failure> {
    let found = findings(context).into_iter().find(|it| it.id == id);
    let finding = found.ok_or_else(|| {
        Failure::new(format!(
            "there is no finding `{id}`: `codis-admin status` lists the current ones with their ids"
        ))
    })?;
    let seen = Acknowledgement {
        by: audit.who.name().to_owned(),
        at: unixtime(),
        severity: finding.severity,
        note,
    };
    let decide = move |cluster: &Cluster| Ok(edit::acknowledge(cluster, id, Some(seen)));
    context.state.edit(audit, decide).await?;
    Ok(())
}

/// Pauses the automatic failover of a group for some seconds and with a note, or resumes it.
/// Returns once all sentinels have confirmed that.
pub async fn pause(
    context: &Context,
    audit: Audit,
    group: u32,
    pause: Option<(i64, String)>,
) -> Result<(), Failure> {
    let name = monitor_name(&context.settings.product_name, group);
    let sentinels = context.state.cluster().sentinel().servers.clone();
    let cannot_pause = |addr: &&String| {
        let monitor = context
            .polls
            .sentinel(addr)
            .and_then(|mut it| it.sentinel.remove(&name));
        monitor.is_some_and(|it| !it.master.contains_key(PAUSED_UNTIL))
    };
    if let Some(addr) = sentinels
        .iter()
        .find(cannot_pause)
        .filter(|_| pause.is_some())
    {
        return Err(Failure::new(format!(
            "sentinel-[{addr}] cannot pause failovers, and nothing was changed: replace it with a \
             current codis-sentinel"
        )));
    }
    let at = unixtime();
    let pause = pause.map(|(seconds, note)| Pause {
        by: audit.who.name().to_owned(),
        at,
        until: at + seconds,
        note,
    });
    let until = pause.as_ref().map_or(0, |it| it.until).to_string();
    let decide = move |cluster: &Cluster| edit::pause_failover(cluster, group, pause);
    context.state.edit(audit, decide).await?;
    let confirmed = sentinels.iter().map(async |addr| {
        let confirmation = confirmation(context, addr, &name, &until);
        let outcome = tokio::time::timeout(CONFIRM_MAX, confirmation).await;
        (!matches!(outcome, Ok(Ok(())))).then_some(addr.as_str())
    });
    let missing: Vec<&str> = join_all(confirmed).await.into_iter().flatten().collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the change is stored, but these sentinels have not confirmed it: {}; the dashboard sends \
         it to them when they answer (codis-admin sentinel list)",
        missing.join(", ")
    )))
}

/// Waits until the monitor `name` of a sentinel has the pause `until`.
async fn confirmation(context: &Context, addr: &str, name: &str, until: &str) -> Result<(), Error> {
    let mut peer = connect(addr, &context.settings.sentinel_login(), CONFIRM_MAX).await?;
    loop {
        let mut monitors = peer.masters().await?.into_iter();
        let monitor = monitors.find(|it| it.get("name").is_some_and(|it| it == name));
        let shown = monitor.as_ref().and_then(|it| it.get(PAUSED_UNTIL));
        if shown.map_or("0", String::as_str) == until {
            return Ok(());
        }
        tokio::time::sleep(CONFIRM_POLL).await;
    }
}

/// Refuses the promotions of codis-ha in a group whose automatic failover is paused.
pub fn check_promotion(context: &Context, audit: &Audit, group: u32) -> Result<(), Failure> {
    let agent = audit.who.agent.as_deref().unwrap_or_default();
    let cluster = context.state.cluster();
    let pause = cluster.maintenance().paused.get(&group);
    match pause.filter(|it| agent.starts_with("codis-ha/") && unixtime() < it.until) {
        Some(Pause { by, .. }) => Err(Failure::new(format!(
            "automatic failover of group-[{group}] is paused by {by} (codis-admin group resume \
             {group})"
        ))),
        None => Ok(()),
    }
}

/// Removes pauses that have ended, and acknowledgements whose finding is gone in two checks in a
/// row. Runs until the task is aborted.
pub async fn expire(context: Arc<Context>) {
    let mut was_gone = BTreeSet::new();
    loop {
        tokio::time::sleep(EXPIRE_EVERY).await;
        let (cluster, now) = (context.state.cluster(), unixtime());
        let acknowledged = cluster.maintenance().acknowledged.keys();
        let mut gone: BTreeSet<String> = acknowledged.cloned().collect();
        if !gone.is_empty() {
            for finding in findings(&context) {
                // While the dashboard waits for polls, a finding may only be withheld.
                let is_unsure = finding.code == Code::Settling.as_str();
                gone.retain(|id| *id != finding.id && !is_unsure);
            }
        }
        let ended = &gone & &std::mem::replace(&mut was_gone, gone.clone());
        if edit::expire_maintenance(&cluster, now, &ended).is_empty() {
            continue;
        }
        let decide = move |cluster: &Cluster| Ok(edit::expire_maintenance(cluster, now, &ended));
        if let Err(error) = context.state.edit(Audit::own("maintenance"), decide).await {
            tracing::warn!(%error, "cannot remove ended pauses and acknowledgements; retrying");
        }
    }
}
