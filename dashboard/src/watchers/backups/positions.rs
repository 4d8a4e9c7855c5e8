//! Reads the position of each group. [`codis_topom::slots::cut`] decides whether they make a cut.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::{Cut, DataSize};
use codis_core::copy::Report;
use codis_core::model::Group;
use codis_runtime::peer::Fields;
use codis_topom::Cluster;
use codis_topom::sentinels::confirm::Unconfirmed;
use codis_topom::slots::cut::{self, NoCut};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::{now_ms, sequence};
use crate::base::failure::Failure;
use crate::peers::{servers, witnesses, write_ack};
use crate::term::context::Context;

/// A cut whose positions are read within this time is accurate to a second.
pub(super) const WITHIN_A_SECOND: Duration = Duration::from_millis(450);

/// A cut, with the records that it belongs to.
pub(super) struct Reading {
    pub cut: Cut,
    pub cluster: Arc<Cluster>,
    /// A group whose position is that of a replica.
    pub substituted: Option<u32>,
}

/// Returns the members of each group that has an in-sync set.
pub(super) fn sets(context: &Context, cluster: &Cluster) -> BTreeMap<u32, Vec<String>> {
    let sets = write_ack::observe(context, cluster, |seen| seen.section()).sets;
    let members = sets
        .into_iter()
        .map(|(id, it)| Some((id.parse().ok()?, it.members)));
    members.flatten().collect()
}

/// Takes a cut within `limit`, without a pause. It may have missing slots.
pub(super) async fn read(context: &Context, limit: Duration) -> Result<Reading, Failure> {
    let deadline = Instant::now() + limit;
    let mut silent = Vec::new();
    loop {
        let (cluster, time_ms, sequence) = (context.state.cluster(), now_ms(), sequence(context));
        let left = deadline.saturating_duration_since(Instant::now());
        let groups = Vec::from_iter(cluster.groups().filter(|it| !it.servers.is_empty()));
        let ask = |group| position(context, (&cluster, group), &silent, left);
        let answers = join_all(groups.iter().copied().map(ask)).await;
        let all = || groups.iter().map(|it| it.id).zip(&answers);
        // The sentinels may have replaced a master.
        let unconfirmed = witnesses::unconfirmed(context, &cluster);
        let positions = all()
            .filter(|(id, _)| !matches!(unconfirmed.get(id), Some(Unconfirmed::Newer { .. })))
            .filter_map(|(id, it)| Some((id, it.clone()?)))
            .collect();
        // The next attempt does not wait for them, so that it fits between two flips.
        let lacks_master = |it: &Option<Report>| it.as_ref().is_none_or(|it| !it.is_master);
        silent = Vec::from_iter(all().filter(|it| lacks_master(it.1)).map(|it| it.0));
        let records = [&*cluster, &context.state.cluster()];
        let mut cut = match cut::assemble(records, &positions, time_ms) {
            Err(NoCut::Changed) if Instant::now() < deadline => continue,
            assembled => assembled.map_err(|it| Failure::new(it.to_string()))?,
        };
        // Another leader may have moved slots.
        context.order()?;
        if Instant::now() > deadline {
            return Err(Failure::new("the servers answer too slowly"));
        }
        cut.sequence = sequence;
        for (id, group) in &mut cut.groups {
            group.size = context.backups.state().sizes.get(id).copied();
        }
        let substituted = silent.into_iter().find(|it| cut.groups.contains_key(it));
        return Ok(Reading {
            cut,
            cluster,
            substituted,
        });
    }
}

/// Asks the master of a group, or else its replicas.
async fn position(
    context: &Context,
    (cluster, group): (&Cluster, &Group),
    silent: &[u32],
    limit: Duration,
) -> Option<Report> {
    if !silent.contains(&group.id) {
        let master = report(context, cluster.master(group.id), limit / 2).await;
        if let Some((master, size)) = master.filter(|it| it.0.is_master) {
            let mut state = context.backups.state();
            state.histories.insert(group.id, master.at.stream.clone());
            state.sizes.insert(group.id, size);
            return Some(master);
        }
    }
    let set = sets(context, cluster).remove(&group.id);
    let all = || Vec::from_iter(group.servers.iter().skip(1).map(|it| it.addr.clone()));
    let (has_set, replicas) = (set.is_some(), set.unwrap_or_else(all));
    let reports = join_all(replicas.iter().map(|it| report(context, it, limit / 3))).await;
    let reports = Vec::from_iter(reports.into_iter().flatten().map(|it| it.0));
    let histories = &mut context.backups.state().histories;
    // A term may begin while the master is down.
    let first = reports
        .first()
        .filter(|_| has_set)
        .map(|it| it.at.stream.clone());
    let history = histories.get(&group.id).cloned().or(first)?;
    histories.insert(group.id, history.clone());
    cut::substitute(reports, &history, has_set)
}

/// Returns what a server reports within `limit`.
pub(super) async fn report(
    context: &Context,
    addr: &str,
    limit: Duration,
) -> Option<(Report, DataSize)> {
    let idle = context.backups.state().peers.remove(addr);
    let ask = async {
        if let Some(mut peer) = idle
            && let Ok(info) = peer.info().await
        {
            return Some((peer, info));
        }
        let mut peer = context.connect(addr, servers::ANSWER_MAX).await.ok()?;
        let info = peer.info().await.ok()?;
        Some((peer, info))
    };
    let (peer, info) = timeout(limit, ask).await.ok()??;
    context.backups.state().peers.insert(addr.to_owned(), peer);
    let is_loading = info.get("loading").is_some_and(|it| it == "1");
    let report = Report::read(|name| info.get(name).map(String::as_str))?;
    (!is_loading).then(|| (report, size_of(&info)))
}

fn size_of(info: &Fields) -> DataSize {
    let keys = |line: &String| {
        line.strip_prefix("keys=")?
            .split(',')
            .next()?
            .parse::<u64>()
            .ok()
    };
    // The figure wraps around if the server overestimates its buffers.
    let bytes = info
        .get("used_memory_dataset")
        .and_then(|it| it.parse::<i64>().ok());
    DataSize::new(
        info.values().filter_map(keys).sum(),
        bytes.map_or(0, i64::unsigned_abs),
    )
}
