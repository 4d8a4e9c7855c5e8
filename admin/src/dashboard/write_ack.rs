//! `--write-ack`: changes when the proxies acknowledge a write.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use codis_core::api::Stats;
use codis_core::model::Group;
use codis_core::write_ack::WriteAck;

use super::Dashboard;
use crate::output::Answer;

/// How long the mode may take to come into force, and then the replicas to join.
const IN_FORCE_MAX: Duration = Duration::from_secs(20);
const JOIN_MAX: Duration = Duration::from_secs(5);
/// The dashboard refuses `sync` until it has polled a new sentinel or proxy.
const FIRST_POLL_MAX: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);

/// Stores the mode, and waits until it is in force.
pub(crate) async fn run(dashboard: &Dashboard, mode: &str) -> anyhow::Result<Answer> {
    until(dashboard, FIRST_POLL_MAX, are_all_polled).await?;
    dashboard.put("write-ack", &[mode]).await?;
    let is_settled = |stats: &Stats| pending(stats).is_empty() && !stats.write_ack.is_starting;
    let stats = until(dashboard, IN_FORCE_MAX, is_settled).await;
    let stats =
        stats.context("the mode is stored, but could not be verified; repeat the command")?;
    let (mode, pending) = (stats.write_ack.mode, pending(&stats));
    if !pending.is_empty() {
        bail!(
            "proxy_write_ack = {mode} is stored, but not in force yet; the dashboard keeps \
             trying: {}",
            pending.join("; ")
        );
    }
    check_proxies(dashboard, mode).await?;
    dashboard.client.changes.note_finished();
    let has_no_joiner = |stats: &Stats| alone(stats).all(|group| group.servers.len() < 2);
    let stats = until(dashboard, JOIN_MAX, has_no_joiner).await?;
    let note = |group: &Group| format!("group-{}: no replica is in sync yet\n", group.id);
    let notes = String::from_iter(alone(&stats).map(note));
    let notes = notes + &super::standard::waits_for(&stats.write_ack.waits_for);
    Answer::lines_and_notes(
        format!("proxy_write_ack = {mode}\n"),
        notes,
        &stats.write_ack,
    )
}

/// Waits while the default mode is about to come into force. The status names what delays it.
pub(crate) async fn await_default(dashboard: &Dashboard) -> anyhow::Result<()> {
    until(dashboard, IN_FORCE_MAX, |it| !it.write_ack.is_starting).await?;
    Ok(())
}

/// Fails if a proxy that the statistics omit may still use another mode.
///
/// One that seems to be down may only be cut off from the dashboard. Leases keep that one from
/// using old routes, but nothing keeps it from acknowledging with too few replicas.
pub(crate) async fn check_proxies(dashboard: &Dashboard, mode: WriteAck) -> anyhow::Result<()> {
    let behind = dashboard.await_proxies().await?;
    if let Some(proxy) = behind
        .iter()
        .find(|proxy| proxy.may_serve || mode.replicas() > 0)
    {
        bail!(
            "proxy_write_ack = {mode} is stored, but proxy {} may still use another mode: let the \
             dashboard reach it, or stop and remove it",
            proxy.admin_addr
        );
    }
    Ok(())
}

/// Returns the statistics once they pass `test`, or after `limit`.
async fn until(
    dashboard: &Dashboard,
    limit: Duration,
    test: impl Fn(&Stats) -> bool,
) -> anyhow::Result<Stats> {
    let deadline = Instant::now() + limit;
    loop {
        // Another dashboard may be taking over.
        let stats = dashboard.fresh_stats().await;
        if stats.as_ref().is_ok_and(&test) || Instant::now() >= deadline {
            return stats;
        }
        tokio::time::sleep(POLL).await;
    }
}

fn are_all_polled(stats: &Stats) -> bool {
    let (sentinels, proxies) = (&stats.sentinels, &stats.proxy);
    sentinels
        .model
        .servers
        .iter()
        .all(|it| sentinels.stats.contains_key(it))
        && proxies
            .models
            .iter()
            .all(|it| proxies.stats.contains_key(&it.token))
}

/// Returns why the mode is not known to be in force.
fn pending(stats: &Stats) -> Vec<String> {
    let section = &stats.write_ack;
    if !section.pending.is_empty() || section.mode != WriteAck::Sync {
        return section.pending.clone();
    }
    let groups = stats
        .group
        .models
        .iter()
        .filter(|it| !it.servers.is_empty());
    let unknown = groups.filter(|it| !section.sets.contains_key(&it.id.to_string()));
    unknown
        .map(|it| format!("no sentinel reports an in-sync set for group-[{}]", it.id))
        .collect()
}

/// Returns the groups whose in-sync set is empty.
pub(crate) fn alone(stats: &Stats) -> impl Iterator<Item = &Group> {
    stats.group.models.iter().filter(|group| {
        let set = stats.write_ack.sets.get(&group.id.to_string());
        set.is_some_and(|set| set.members.is_empty())
    })
}
