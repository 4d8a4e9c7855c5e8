//! Supplies backups with cuts, and keeps track of their followers
//! (`docs/design/0035-backups.md`).

mod exact;
mod positions;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use codis_core::api::{Cut, Cuts, CutsQuery, Follower, Sources};
use codis_core::stamp::ProductId;
use codis_runtime::peer::Peer;
use codis_topom::{Cluster, cut, edit};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

pub(crate) use exact::cut;

use crate::context::Context;
use crate::failure::Failure;
use crate::state::Audit;

const CUT_EVERY: Duration = Duration::from_millis(500);
/// How long cuts are kept, and taken after the last request.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// How long a silent follower keeps its target.
const CLAIM_FOR: Duration = Duration::from_secs(3);
/// The most followed targets, and the most bytes of a follower's texts.
const TARGETS_MAX: usize = 16;
const TEXT_BYTES_MAX: usize = 4096;

/// The state of one term.
pub(crate) struct Backups {
    state: Mutex<State>,
    /// Wakes [`keep_cutting`].
    wanted: Notify,
    began_ms: i64,
}

#[derive(Default)]
struct State {
    asked_at: Option<Instant>,
    cuts: VecDeque<Cut>,
    error: String,
    /// The last known replication id of each group's master.
    histories: BTreeMap<u32, String>,
    /// The last report about each target.
    followers: BTreeMap<String, (Follower, Instant)>,
    /// Idle connections, by address.
    peers: BTreeMap<String, Peer>,
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backups").finish_non_exhaustive()
    }
}

impl Default for Backups {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            wanted: Notify::new(),
            began_ms: now_ms(),
        }
    }
}

impl Backups {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state of each target on record. Without a report, it is as old as this term.
    pub(crate) fn followers(&self, cluster: &Cluster) -> Vec<Follower> {
        let state = self.state();
        let of_target = |target: &String| {
            let reported = state.followers.get(target);
            let mut follower = reported.map(|it| it.0.clone()).unwrap_or_default();
            follower.target.clone_from(target);
            if follower.newest_ms == 0 {
                follower.newest_ms = self.began_ms;
            }
            if reported.is_none_or(|it| it.1.elapsed() > CLAIM_FOR) {
                "no follower reports to this dashboard".clone_into(&mut follower.error);
            }
            follower
        };
        cluster
            .maintenance()
            .followed
            .iter()
            .map(of_target)
            .collect()
    }
}

impl State {
    /// Records a report. Returns false if another process has its target.
    fn report(&mut self, mut follower: Follower) -> Result<bool, Failure> {
        let texts = [&follower.target, &follower.process, &follower.error];
        let known = self.followers.get(&follower.target);
        if texts.iter().any(|it| it.len() > TEXT_BYTES_MAX)
            || known.is_none() && self.followers.len() >= TARGETS_MAX
        {
            return Err(Failure::new(format!(
                "a product may have {TARGETS_MAX} followed targets, with names of \
                 {TEXT_BYTES_MAX} bytes: run codis-admin backup forget"
            )));
        }
        if let Some((last, at)) = known {
            if last.process != follower.process && at.elapsed() < CLAIM_FOR {
                return Ok(false);
            }
            follower.newest_ms = follower.newest_ms.max(last.newest_ms);
        }
        self.followers
            .insert(follower.target.clone(), (follower, Instant::now()));
        Ok(true)
    }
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
    let later = state.cuts.iter().filter(|it| it.time_ms > query.after_ms);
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
    })
}

/// Ends the findings about a target that is no longer followed.
pub(crate) async fn forget(context: &Context, audit: Audit, target: &str) -> Result<(), Failure> {
    let followed = context.state.cluster().maintenance().followed.clone();
    if !followed.contains(target) {
        let all = Vec::from_iter(followed).join(", ");
        return Err(Failure::new(format!(
            "{target} is not a followed target; those are [{all}]"
        )));
    }
    let reported_at = context.backups.state().followers.get(target).map(|it| it.1);
    if reported_at.is_some_and(|at| at.elapsed() < CLAIM_FOR) {
        return Err(Failure::new(
            "its follower is running: stop that first, and wait 3 s",
        ));
    }
    context.backups.state().followers.remove(target);
    store(context, audit, target.to_owned(), false).await
}

async fn store(
    context: &Context,
    audit: Audit,
    target: String,
    is_followed: bool,
) -> Result<(), Failure> {
    let decide = move |it: &Cluster| Ok(edit::follow_backup(it, target, is_followed));
    context.state.edit(audit, decide).await?;
    Ok(())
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
        let new = record(&context, read.map(|it| it.cut));
        if let Some(target) = new.filter(|_| context.store.health().error.is_none())
            && let Err(error) = store(&context, Audit::own("backup/follow"), target, true).await
        {
            tracing::warn!(%error, "cannot store the target of a backup; retrying");
        }
        sleep_until(began + CUT_EVERY).await;
    }
}

/// Keeps a cut. Returns a target that has a backup, and is not on record yet.
fn record(context: &Context, cut: Result<Cut, Failure>) -> Option<String> {
    let (cluster, mut state) = (context.state.cluster(), context.backups.state());
    state.error = cut
        .as_ref()
        .err()
        .map(ToString::to_string)
        .unwrap_or_default();
    state.cuts.extend(cut);
    let oldest = now_ms() - KEPT_FOR.as_millis() as i64;
    state.cuts.retain(|it| it.time_ms > oldest);
    let followed = &cluster.maintenance().followed;
    state
        .followers
        .retain(|target, it| followed.contains(target) || it.1.elapsed() < KEPT_FOR);
    let mut reports = state.followers.values().map(|it| &it.0);
    let new = reports.find(|it| it.newest_ms > 0 && !followed.contains(&it.target));
    new.map(|it| it.target.clone())
}
