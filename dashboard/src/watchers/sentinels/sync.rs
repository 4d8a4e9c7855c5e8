//! Reconciles one sentinel with the records, when the machine asks for that.
//!
//! The sentinel's last poll is compared first. Only if that differs is the sentinel itself asked
//! and corrected. The result is also reported to the machine, which clears the mark `out_of_sync`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::api::SentinelStats;
use codis_core::time::Time;
use codis_runtime::peer::Error;
use codis_topom::dashboard::{Input, Reading, SyncStatus};
use codis_topom::sentinels::watchlist::Wanted;
use tokio::time::Instant;

use super::ensure::SentinelSync;
use super::wanted;
use crate::peers::orders::may_order;
use crate::term::context::Context;
use crate::term::state::{Audit, View};

/// How long resolved names are cached.
const RESOLVE_EVERY: Duration = Duration::from_secs(30);

/// What is remembered of each sentinel between two calls.
#[derive(Debug, Default)]
pub(crate) struct Reconciler(Mutex<BTreeMap<String, Known>>);

impl Reconciler {
    /// Compares a sentinel with the newest records, and corrects it.
    ///
    /// # Errors
    /// The sentinel refused a command.
    pub(crate) async fn reconcile(
        &self,
        context: &Context,
        audit: &Audit,
        addr: &str,
        is_first: bool,
    ) -> Result<Reading, Error> {
        let view = context.state.view();
        let known = self.lock().remove(addr).filter(|_| !is_first);
        let mut known = known.unwrap_or_else(|| Known {
            addr: addr.to_owned(),
            sync: SentinelSync::new(addr),
            origin: Instant::now(),
            wanted: None,
        });
        let outcome = known.round(context, audit, &view).await;
        let cluster = context.state.cluster();
        self.lock().insert(addr.to_owned(), known);
        self.lock()
            .retain(|addr, _| cluster.sentinel().servers.contains(addr));
        let (status, reading) = match outcome {
            Ok(()) => (SyncStatus::InStep, Ok(Reading::Done)),
            Err(error @ (Error::TimedOut { .. } | Error::Broken { .. })) => {
                let reading = Reading::Unreachable(error.to_string());
                (SyncStatus::Unreachable, Ok(reading))
            }
            Err(error @ (Error::Refused(_) | Error::WrongPassword { .. })) => {
                (SyncStatus::Refusing, Err(error))
            }
        };
        let compared = Input::Compared {
            sentinel: addr.to_owned(),
            revision: view.revision,
            status,
        };
        context.state.happened(compared).await;
        reading
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Known>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
struct Known {
    addr: String,
    sync: SentinelSync,
    origin: Instant,
    wanted: Option<Resolved>,
}

#[derive(Debug)]
struct Resolved {
    revision: u64,
    has_names: bool,
    until: Instant,
    wanted: Vec<Wanted>,
}

impl Known {
    fn now(&self) -> Time {
        Time::from_origin(self.origin.elapsed())
    }

    async fn round(&mut self, context: &Context, audit: &Audit, view: &View) -> Result<(), Error> {
        let polled = context.polls.shared_sentinel(&self.addr);
        let same = |stats: &SentinelStats| {
            let run_id = stats.stats.get("run_id");
            run_id.is_some_and(|run_id| self.sync.is_process(run_id))
        };
        if let Some(stats) = polled.filter(|it| same(it)) {
            let now = self.now();
            let mut wanted = self.resolve(context, view).await?;
            wanted::add_polled(context, &view.cluster, &mut wanted);
            let seen = stats
                .sentinel
                .iter()
                .map(|(name, monitored)| (name.clone(), monitored.master.clone()))
                .collect();
            let product = (context, &*view.cluster);
            let plan = self.sync.compare(now, &wanted, product, &seen);
            if plan.orders.is_empty() {
                self.sync.report_leasing(context, &seen).await;
                return Ok(());
            }
        }
        may_order(context)?;
        let limit = context.settings.sentinel_client_timeout.duration();
        let now = self.now();
        let ensured = self
            .sync
            .ensure(context, audit, now, (&view.cluster, false));
        let ensured = tokio::time::timeout(limit, ensured).await;
        ensured.unwrap_or_else(|_| {
            Err(Error::TimedOut {
                addr: self.addr.clone(),
            })
        })
    }

    /// Returns the wanted monitors, cached until the records change or the names expire.
    async fn resolve(&mut self, context: &Context, view: &View) -> Result<Vec<Wanted>, Error> {
        let (now, has_names) = (Instant::now(), wanted::accept_names(context));
        if let Some(held) = &self.wanted
            && held.revision == view.revision
            && held.has_names == has_names
            && held.wanted.iter().all(|it| !it.ip.is_empty())
            && now < held.until
        {
            return Ok(held.wanted.clone());
        }
        let wanted = wanted::wanted(context, &view.cluster).await?;
        self.sync.resolve_removed(&view.cluster).await;
        self.wanted = Some(Resolved {
            revision: view.revision,
            has_names,
            until: now + RESOLVE_EVERY,
            wanted: wanted.clone(),
        });
        Ok(wanted)
    }
}
