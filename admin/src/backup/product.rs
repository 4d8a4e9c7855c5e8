//! What the dashboard says about the product while a backup is written.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail, ensure};
use codis_backup::catalog::Catalog;
use codis_backup::index::Index;
use codis_core::api::{BackupStatus, Cut, CutQuery, Cuts, CutsQuery, Follower, Sequence, TakenCut};
use codis_runtime::http::ClientError;
use codis_runtime::peer::Login;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::feed::Shared;
use super::report;
use super::spool::Spool;
use super::target::{self, Target};
use crate::command::Writing;
use crate::dashboard::{Dashboard, can_retry_read};

const POLL_EVERY: Duration = Duration::from_millis(250);
const POLL_MAX: Duration = Duration::from_secs(2);
const CUT_MAX: Duration = Duration::from_secs(15);
/// How long a follower waits for the claim of its predecessor to expire.
const CLAIM_MAX: Duration = Duration::from_secs(5);
/// The cuts of an hour. They wait while a snapshot is taken, or the target is slow.
const CUTS_MAX: usize = 7200;
/// The snapshots that are taken at once.
const FORKS_MAX: usize = 8;
/// The most characters of an error that the dashboard gets.
const ERROR_CHARS_MAX: usize = 500;
/// How far the first cut of a backup may be ahead of the periodic ones.
const AHEAD_MS_MAX: i64 = 10_000;

/// Another process writes what this one would.
#[derive(Debug, thiserror::Error)]
#[error("another process follows this target: stop one of them, or choose another target")]
pub(crate) struct Taken;

pub(crate) struct Product {
    dashboard: Dashboard,
    pub name: String,
    pub id: String,
    pub target: Target,
    pub shared: Arc<Shared>,
    /// The cuts without a pause, oldest first.
    pub cuts: RefCell<VecDeque<Cut>>,
    /// When the last of them arrived.
    pub cut_at: Cell<Instant>,
    /// Why the dashboard supplies no cuts; empty if it does.
    pub trouble: RefCell<String>,
    /// What the dashboard is sent, if this process follows the target.
    follower: RefCell<Option<Follower>>,
    /// The term of the dashboard, and the revision of its records.
    pub revision: Cell<(u64, u64)>,
}

impl Product {
    /// Reads the product. A follower also claims its target at the dashboard.
    pub(super) async fn open(
        dashboard: &Dashboard,
        writing: &Writing,
        follows: bool,
    ) -> anyhow::Result<Self> {
        let target = target::name_of(&writing.target)?;
        let process = format!("{:08x}", codis_runtime::identity::random()? as u32);
        let follower = follows.then(|| Follower {
            target,
            process,
            ..Follower::default()
        });
        let client = dashboard.client.fresh_only();
        let dashboard = Dashboard {
            client,
            ..dashboard.clone()
        };
        let first = first_answer(&dashboard, follower.clone()).await?;
        let (target, shared) = match prepare(writing) {
            Ok(prepared) => prepared,
            Err(error) => {
                let follower = follower.map(|it| Follower {
                    failure: short(&format!("{error:#}")),
                    ..it
                });
                // The status then shows the cause too.
                let _ = ask(&dashboard, &query(None, follower)).await;
                return Err(error);
            }
        };
        let product = Self {
            dashboard,
            name: first.product.clone(),
            id: first.product_id.clone(),
            target,
            shared: Arc::new(shared),
            cuts: RefCell::default(),
            cut_at: Cell::new(Instant::now()),
            trouble: RefCell::default(),
            follower: RefCell::new(follower),
            revision: Cell::default(),
        };
        product.take(first)?;
        Ok(product)
    }

    /// Polls the dashboard until this process must stop.
    pub(crate) async fn poll(&self) -> anyhow::Error {
        loop {
            sleep(POLL_EVERY).await;
            match self.ask().await {
                Err(error) => drop(self.trouble.replace(format!("{error:#}"))),
                Ok(answer) => {
                    if let Err(error) = self.take(answer) {
                        return error;
                    }
                }
            }
        }
    }

    async fn ask(&self) -> anyhow::Result<Cuts> {
        let mut follower = self.follower.borrow().clone();
        if let Some((follower, trouble)) = follower.as_mut().zip(self.target.trouble()) {
            follower.error = short(&trouble);
        }
        let query = query(self.cuts.borrow().back(), follower);
        ask(&self.dashboard, &query).await
    }

    /// Sends a follower's last state, and aborts unfinished uploads.
    pub(crate) async fn close(&self) {
        if self.follower.borrow().is_some() {
            let _ = self.ask().await;
        }
        self.target.abort_uploads().await;
    }

    fn update(&self, change: impl FnOnce(&mut Follower)) {
        self.follower.borrow_mut().as_mut().map(change);
    }

    /// Reports the last index, and why no later one has all slots.
    pub(crate) fn show(&self, last: &Index, error: &str) {
        self.update(|follower| {
            if let Some(span) = last.last_whole() {
                (follower.newest_ms, follower.newest) = (span.to_ms, span.last);
            }
            let missing = Some(last.missing()).filter(|it| !it.is_empty());
            let missing = missing
                .map(|it| format!("slots {it} are not saved; "))
                .unwrap_or_default();
            (follower.error, follower.gap_ms) = (short(&(missing + error)), last.gap_ms);
        });
    }

    /// Reports whether the last attempt to begin a backup has failed.
    pub(crate) fn show_failure(&self, error: Option<&anyhow::Error>) {
        self.update(|it| {
            it.failure = error
                .map(|it| short(&format!("{it:#}")))
                .unwrap_or_default()
        });
    }

    pub(crate) fn show_oldest(&self, time_ms: i64) {
        self.update(|it| it.oldest_ms = time_ms);
    }

    /// Reports the first and the last time in the target, after `create`.
    pub(crate) async fn note_saved(&self, reach_ms: (i64, i64)) {
        note_reach(&self.dashboard, &self.target, reach_ms).await;
    }

    /// Returns true if the dashboard's cuts no longer follow this one.
    pub(crate) fn has_gone_back(&self, end: Sequence) -> bool {
        let ahead_ms = self
            .cuts
            .borrow()
            .back()
            .and_then(|it| end.millis_since(it.sequence));
        self.trouble.borrow().is_empty()
            && (self.revision.get().0 < end.term || ahead_ms > Some(AHEAD_MS_MAX))
    }

    fn take(&self, answer: Cuts) -> anyhow::Result<()> {
        ensure!(!answer.is_taken, Taken);
        ensure!(
            answer.product_id == self.id,
            "the dashboard has the records of another cluster now"
        );
        codis_runtime::identity::expect(answer.ids);
        self.shared.groups.send_replace(answer.groups);
        self.trouble.replace(answer.error);
        let mut cuts = self.cuts.borrow_mut();
        self.revision.set(answer.revision);
        for cut in answer.cuts {
            if cuts.back().is_some_and(|it| it.sequence >= cut.sequence) {
                cuts.clear();
            }
            cuts.push_back(cut);
            self.cut_at.set(Instant::now());
        }
        let surplus = cuts.len().saturating_sub(CUTS_MAX);
        cuts.drain(..surplus);
        Ok(())
    }

    /// Asks for a cut with the records.
    pub(crate) async fn cut(&self, pause_ms: u64) -> anyhow::Result<TakenCut> {
        let query = CutQuery {
            pause_ms,
            partial: true,
        };
        within(&self.dashboard, CUT_MAX)
            .query("backup/cut", &query)
            .await
    }
}

fn prepare(writing: &Writing) -> anyhow::Result<(Target, Shared)> {
    let target = Target::open(&writing.target)?;
    target
        .folder()
        .map(super::mounts::check_lasting)
        .transpose()?;
    let shared = Shared {
        login: Login::from_environment(None)?,
        spool: Spool::near(&target, writing.spool_max.as_usize().max(1) as u64)?,
        groups: watch::Sender::default(),
        forks: Semaphore::new(FORKS_MAX),
    };
    Ok((target, shared))
}

fn short(text: &str) -> String {
    text.chars().take(ERROR_CHARS_MAX).collect()
}

fn query(last: Option<&Cut>, follower: Option<Follower>) -> CutsQuery {
    let (after_ms, after) = last.map(|it| (it.time_ms, it.sequence)).unwrap_or_default();
    CutsQuery {
        after_ms,
        after: Some(after),
        follower,
    }
}

/// Returns the id of the product; empty if its dashboard is that of Codis 3.2.
pub(crate) async fn id(dashboard: &Dashboard) -> anyhow::Result<String> {
    let query = CutsQuery {
        after_ms: i64::MAX,
        ..CutsQuery::default()
    };
    match dashboard.query::<Cuts>("backup/cuts", &query).await {
        Err(error) if is_codis32(&error) => Ok(String::new()),
        answer => Ok(answer?.product_id),
    }
}

fn is_codis32(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(ClientError::Status { code: 404, .. })
    )
}

/// Sends a note that may arrive twice.
pub(crate) async fn put(
    dashboard: &Dashboard,
    (call, parameters): (&str, &[&str]),
    body: &(impl serde::Serialize + Sync),
) -> anyhow::Result<()> {
    let (client, path) = (
        dashboard.client.within(CLAIM_MAX),
        dashboard.path(call, parameters),
    );
    let put = async |addr: &str| client.put_json(addr, &path, body).await;
    let _: serde_json::Value = dashboard.call_with_retry(put, can_retry_read).await?;
    Ok(())
}

async fn note_reach(dashboard: &Dashboard, target: &Target, reach_ms: (i64, i64)) {
    let mut status = BackupStatus::default();
    (status.target, (status.oldest_ms, status.newest_ms)) = (target.to_string(), reach_ms);
    if let Err(error) = put(dashboard, ("backup/saved", &[]), &status).await
        && !is_codis32(&error)
    {
        report(format_args!(
            "warning: the status of {target} is not updated: {error:#}"
        ));
    }
}

/// Reports what is left in a target, if the dashboard's product has backups there.
pub(crate) async fn note_pruned(dashboard: &Dashboard, target: &Target, left: &Catalog) {
    if let Some(reach_ms) = id(dashboard).await.ok().and_then(|it| left.reach_ms(&it)) {
        note_reach(dashboard, target, reach_ms).await;
    }
}

fn within(dashboard: &Dashboard, limit: Duration) -> Dashboard {
    Dashboard {
        client: dashboard.client.within(limit),
        ..dashboard.clone()
    }
}

async fn ask(dashboard: &Dashboard, query: &CutsQuery) -> anyhow::Result<Cuts> {
    let quick = within(dashboard, POLL_MAX);
    let answer = quick.query("backup/cuts", query).await;
    dashboard.current.set(quick.current.get());
    answer
}

/// Waits briefly for a leader, and for the claim of a follower that has been killed to expire.
async fn first_answer(dashboard: &Dashboard, follower: Option<Follower>) -> anyhow::Result<Cuts> {
    let (query, began) = (query(None, follower), Instant::now());
    loop {
        let error = match ask(dashboard, &query).await {
            Ok(answer) if answer.is_taken => anyhow!(Taken),
            Ok(answer) if answer.groups.is_empty() => bail!("the cluster has no servers"),
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        ensure!(!is_codis32(&error) && began.elapsed() < CLAIM_MAX, error);
        sleep(POLL_EVERY).await;
    }
}
