//! Supplies backups with cuts, and keeps track of their followers
//! (`docs/design/0035-backups.md`).

mod exact;
mod positions;
pub(crate) mod targets;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use codis_core::api::{Cut, Cuts, CutsQuery, Sequence, Sources};
use codis_core::stamp::ProductId;
use codis_topom::slots::cut;
use tokio::time::{Instant, sleep_until};

pub(crate) use exact::cut;

use crate::base::failure::Failure;
use crate::term::context::Context;

const CUT_EVERY: Duration = Duration::from_millis(500);
/// How long cuts are kept, and taken after the last request.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// Returns the sequence of this instant.
fn sequence(context: &Context) -> Sequence {
    let micros = u64::try_from(context.backups.began.elapsed().as_micros());
    Sequence::new(context.lease.term().0, micros.unwrap_or(u64::MAX))
}

fn now_ms() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the recent cuts, and where to read each group.
pub(crate) fn cuts(context: &Context, query: CutsQuery) -> Result<Cuts, Failure> {
    context.order()?;
    let cluster = context.state.cluster();
    let (owners, sets) = (cut::owners(&cluster), positions::sets(context, &cluster));
    let mut state = context.backups.state();
    let is_own = query.follower.map_or(Ok(true), |it| state.report(it))?;
    if state.asked_at.replace(Instant::now()).is_none() {
        context.backups.wanted.notify_one();
    }
    let is_linked = |addr: &&String| {
        let poll = context.polls.server(addr);
        poll.is_some_and(|it| it.get("master_link_status").is_some_and(|it| it == "up"))
    };
    let groups = cluster.groups().filter_map(|group| {
        let mut servers = group.servers.iter().map(|it| &it.addr);
        let sources = Sources {
            history: state.histories.get(&group.id).cloned().unwrap_or_default(),
            master: servers.next()?.clone(),
            replicas: (sets.get(&group.id).cloned())
                .unwrap_or_else(|| servers.filter(is_linked).cloned().collect()),
            is_owner: owners.as_ref().is_ok_and(|it| it.contains_key(&group.id)),
        };
        Some((group.id, sources))
    });
    let described = context.store.description().changes;
    let now = sequence(context);
    let later = state.cuts.iter().filter(|it| match query.after {
        // The records have gone back if the caller is ahead.
        Some(after) => it.sequence > after || after > now,
        None => it.time_ms > query.after_ms && it.missing.is_empty(),
    });
    Ok(Cuts {
        product: context.settings.product_name.clone(),
        product_id: ProductId::format_optional(cluster.stamp().id),
        ids: cluster
            .server_ids()
            .map(|(addr, id)| (addr.to_owned(), id))
            .collect(),
        groups: groups.collect(),
        cuts: later.cloned().collect(),
        error: state.error.clone(),
        is_taken: !is_own,
        revision: (now.term, context.state.view().revision + described),
    })
}

/// Takes cuts while they are wanted, and stores new targets. Runs until the term ends.
pub(crate) async fn keep_cutting(context: Arc<Context>) {
    let backups = &context.backups;
    if !context.state.cluster().maintenance().followed.is_empty() {
        backups.state().asked_at = Some(Instant::now());
    }
    loop {
        if backups
            .state()
            .asked_at
            .take_if(|at| at.elapsed() > KEPT_FOR)
            .is_some()
        {
            let mut state = backups.state();
            state.cuts.clear();
            state.peers.clear();
            state.histories.clear();
        }
        if backups.state().asked_at.is_none() {
            backups.wanted.notified().await;
        }
        let began = Instant::now();
        let read = positions::read(&context, positions::WITHIN_A_SECOND).await;
        record(&context, read.map(|it| it.cut));
        if let Err(error) = targets::store_reports(&context).await {
            tracing::warn!(%error, "cannot store the target of a backup; retrying");
        }
        sleep_until(began + CUT_EVERY).await;
    }
}

/// Keeps a cut, and drops the old ones.
fn record(context: &Context, cut: Result<Cut, Failure>) {
    let (now, mut state) = (sequence(context), context.backups.state());
    state.error = match &cut {
        Ok(cut) => cut::first_missing(cut)
            .map(|it| it.to_string())
            .unwrap_or_default(),
        Err(error) => error.to_string(),
    };
    state.cuts.extend(cut);
    let age_max = Some(KEPT_FOR.as_millis() as i64);
    state
        .cuts
        .retain(|it| now.millis_since(it.sequence) < age_max);
}
