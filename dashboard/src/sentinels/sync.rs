//! Keeping each sentinel in step, by what the poller sees of it.
//!
//! Each sentinel has a task of its own with a backoff of its own, so one that is dead delays
//! nobody. The task compares what the poller saw, once a second, with the records; only
//! when they differ does it ask the sentinel itself and give orders. So a sentinel that lost its
//! file, or whose monitor somebody removed or changed by hand, is put right with the next poll.
//!
//! How far each sentinel is goes to the dashboard's machine, which clears the mark `out_of_sync`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::SentinelStats;
use codis_core::backoff::Backoff;
use codis_core::time::Time;
use codis_topom::dashboard::{Input, SyncStatus};
use codis_topom::watchlist::Wanted;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::ensure::{self, SentinelSync};
use crate::context::Context;
use crate::orders::may_order;
use crate::state::{Audit, View};
use codis_runtime::peer::Error;

/// Pauses after an attempt that failed.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest of them.
const RETRY_MAX: Duration = Duration::from_secs(15);
/// How often one in step is looked at when its poller says nothing.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// How often names are resolved again.
const RESOLVE_EVERY: Duration = Duration::from_secs(30);

/// Keeps all sentinels on record in step.
pub async fn keep_in_sync(context: Arc<Context>) {
    let mut tasks = JoinSet::new();
    let mut kept: BTreeMap<String, tokio::task::AbortHandle> = BTreeMap::new();
    let mut views = context.state.subscribe();
    loop {
        let cluster = views.borrow_and_update().cluster.clone();
        kept.retain(|_, task| !task.is_finished());
        for addr in &cluster.sentinel().servers {
            if !kept.contains_key(addr) {
                let task = tasks.spawn(keep(context.clone(), addr.clone()));
                kept.insert(addr.clone(), task);
            }
        }
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            Some(_) = tasks.join_next() => {}
        }
    }
}

/// Keeps one sentinel in step for as long as it is on record. It ends by itself, so that what it
/// told at the last moment is taken back.
async fn keep(context: Arc<Context>, addr: String) {
    let mut task = SyncTask {
        sync: SentinelSync::new(&addr),
        origin: Instant::now(),
        wanted: None,
        said: String::new(),
        addr,
    };
    let seed = u64::from(context.model.pid);
    let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX, seed);
    let mut views = context.state.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        if !view.cluster.sentinel().servers.contains(&task.addr) {
            task.leave(&context).await;
            return;
        }
        let outcome = task.round(&context, &view).await;
        let pause = match &outcome {
            Ok(()) => {
                backoff.reset();
                POLL_INTERVAL
            }
            Err(_) => backoff.next_delay(),
        };
        let status = task.report(&context, view.revision, outcome.err()).await;
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(pause) => {}
            () = task.asked(&context, status) => {}
        }
    }
}

struct SyncTask {
    addr: String,
    sync: SentinelSync,
    origin: Instant,
    wanted: Option<Resolved>,
    said: String,
}

struct Resolved {
    revision: u64,
    until: Instant,
    wanted: Vec<Wanted>,
}

impl SyncTask {
    fn now(&self) -> Time {
        Time::from_origin(self.origin.elapsed())
    }

    /// Compares, and tells the sentinel what differs.
    async fn round(&mut self, context: &Context, view: &View) -> Result<(), Error> {
        let polled = context.polls.sentinel(&self.addr);
        let same = |stats: &SentinelStats| {
            let run_id = stats.stats.get("run_id");
            run_id.is_some_and(|run_id| self.sync.is_process(run_id))
        };
        if let Some(stats) = polled.filter(same) {
            let now = self.now();
            let mut wanted = self.resolve(context, view).await?;
            ensure::by_other_names(context, &view.cluster, &mut wanted);
            let seen = stats
                .sentinel
                .into_iter()
                .map(|(name, monitored)| (name, monitored.master))
                .collect();
            let product = (&context.settings, &*view.cluster);
            let plan = self.sync.compare(now, &wanted, product, &seen);
            if plan.orders.is_empty() {
                self.sync.report_leasing(context, &seen).await;
                return Ok(());
            }
        }
        may_order(context)?;
        let limit = context.settings.sentinel_client_timeout.duration();
        let now = self.now();
        let (audit, told) = (Audit::own("sentinels/keep"), (&*view.cluster, false));
        let ensured = self.sync.ensure(context, &audit, now, told);
        let ensured = tokio::time::timeout(limit, ensured).await;
        ensured.unwrap_or_else(|_| {
            Err(Error::TimedOut {
                addr: self.addr.clone(),
            })
        })
    }

    /// What it should watch; names are resolved when the records change, and now and then.
    async fn resolve(&mut self, context: &Context, view: &View) -> Result<Vec<Wanted>, Error> {
        let now = Instant::now();
        if let Some(held) = &self.wanted
            && held.revision == view.revision
            && now < held.until
        {
            return Ok(held.wanted.clone());
        }
        let wanted = ensure::wanted(context, &view.cluster).await?;
        self.wanted = Some(Resolved {
            revision: view.revision,
            until: now + RESOLVE_EVERY,
            wanted: wanted.clone(),
        });
        Ok(wanted)
    }

    /// Waits until the poller saw something of the sentinel that may be news: anything of one that
    /// is in step, and the first answer of one that could not be reached.
    async fn asked(&self, context: &Context, status: SyncStatus) {
        let asked = context.polls.sentinel_asked(&self.addr);
        loop {
            asked.notified().await;
            match status {
                SyncStatus::InStep => return,
                SyncStatus::Unreachable if context.polls.sentinel(&self.addr).is_some() => return,
                SyncStatus::Unreachable | SyncStatus::Refusing => {}
            }
        }
    }

    async fn report(
        &mut self,
        context: &Context,
        revision: u64,
        error: Option<Error>,
    ) -> SyncStatus {
        let status = match &error {
            None => SyncStatus::InStep,
            Some(Error::TimedOut { .. } | Error::Broken { .. }) => SyncStatus::Unreachable,
            Some(Error::Refused(_) | Error::WrongPassword { .. }) => SyncStatus::Refusing,
        };
        let sentinel = self.addr.clone();
        context
            .state
            .happened(Input::Compared {
                sentinel,
                revision,
                status,
            })
            .await;
        let text = error.map(|error| error.to_string()).unwrap_or_default();
        if text != self.said {
            match text.as_str() {
                "" => tracing::info!(sentinel = self.addr, "sentinel is in sync"),
                error => tracing::warn!(sentinel = self.addr, error, "sentinel is not in sync"),
            }
            self.said = text;
        }
        status
    }

    /// It left the record; what it was told meanwhile is taken back.
    async fn leave(&self, context: &Context) {
        if may_order(context).is_err() {
            return;
        }
        let audit = Audit::own("sentinels/leave");
        if let Err(error) = ensure::forget(context, &audit, &self.addr).await {
            tracing::info!(
                sentinel = self.addr,
                %error,
                "cannot make the removed sentinel stop monitoring this product"
            );
        }
    }
}
