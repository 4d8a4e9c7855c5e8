//! Pauses of automatic failover, and acknowledged findings. Both are stored, and both expire.

use std::time::Duration;

use codis_core::api::Finding;
use codis_core::paths::monitor_name;
use codis_core::records::{Acknowledgement, Pause};
use codis_topom::dashboard::Task;
use codis_topom::sentinels::watchlist::PAUSED_UNTIL;
use codis_topom::{Cluster, edit};

use crate::base::failure::Failure;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::term::state::Audit;
use crate::watchers::stats;

/// The longest pause.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Returns the current findings.
pub(crate) fn findings(context: &Context) -> Vec<Finding> {
    let stats = stats::with_servers(context, context.polls.figures());
    stats.findings.unwrap_or_default()
}

/// Acknowledges a current finding.
pub(crate) async fn acknowledge(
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
pub(crate) async fn pause(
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
    let until = pause.as_ref().map_or(0, |it| it.until);
    let decide = move |cluster: &Cluster| edit::pause_failover(cluster, group, pause);
    context.state.edit(audit.clone(), decide).await?;
    let confirm = Task::ConfirmPause { group, until };
    context.state.run(audit, confirm).await
}

/// Refuses the promotions of codis-ha in a group whose automatic failover is paused.
pub(crate) fn check_promotion(context: &Context, audit: &Audit, group: u32) -> Result<(), Failure> {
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
