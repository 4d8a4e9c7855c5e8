//! Gaining and losing leadership: takes and releases the lock, raises the term, and starts and ends
//! its tasks.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codis_coordinator::Lock;
use codis_core::records::{LeaderRecord, Term};
use codis_core::time::Time;
use codis_core::{json, paths};
use codis_runtime::beat;
use codis_runtime::host;
use codis_runtime::shutdown::Shutdown;
use codis_topom::Records;
use codis_topom::dashboard::{Input, Trust};
use codis_topom::leader::{Effect, LockOutcome};
use codis_topom::servers::replication::Replication;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{LOCK_POLL_INTERVAL, Owner};
use crate::api::Role;
use crate::base::counters::RefusedBy;
use crate::base::store::{self, Fence, Store};
use crate::daemon::calls::Caller;
use crate::peers::{names, write_ack};
use crate::term::claims::Claims;
use crate::term::context::Context;
use crate::term::findings::Health;
use crate::term::lease::{Lease, Refused};
use crate::term::lock::{self, Attempt};
use crate::term::polls::Polls;
use crate::term::proxies::ProxyApi;
use crate::term::state::State;
use crate::watchers::{health, pollers, sentinels};

/// How long reading all records may take.
const LOAD_MAX: Duration = Duration::from_secs(30);
/// How long the lock may take to be released.
const RELEASE_MAX: Duration = Duration::from_secs(5);

/// What a step came to.
pub(super) enum Done {
    Lock(Attempt),
    Fenced(Option<Vec<u8>>),
    Loaded(Option<Box<Records>>),
    SteppedDown,
    Released,
}

/// The step in progress.
pub(super) type Work = Pin<Box<dyn Future<Output = Done> + Send>>;

impl Owner {
    /// Begins a step.
    pub(super) fn lead(&mut self, effect: Effect) {
        tracing::debug!(?effect, "leadership");
        let work = match effect {
            Effect::TryLock => self.try_lock(),
            Effect::Fence { to, .. } => self.raise_term(to),
            Effect::Load(term) => self.load(term),
            Effect::StepDown(why) => self.step_down(&why),
            Effect::Release => self.release(),
            Effect::Lead(term) => return self.begin(term),
        };
        self.work = Some(work);
    }

    fn try_lock(&self) -> Work {
        let (coordinator, model) = (self.parts.coordinator.clone(), self.parts.model.clone());
        let settings = self.parts.settings.clone();
        Box::pin(async move {
            Done::Lock(match lock::check_passwords(&coordinator, &settings).await {
                Ok(()) => lock::attempt(&coordinator, &model, &settings.admin_auth).await,
                Err(refusal) => refusal,
            })
        })
    }

    fn raise_term(&mut self, to: Term) -> Work {
        let model = &self.parts.model;
        let record = LeaderRecord {
            term: to,
            token: model.token.clone(),
            admin_addr: model.admin_addr.clone(),
            since: host::now_rfc3339(),
            pid: model.pid,
            start_time: model.start_time.clone(),
        };
        let (coordinator, product) = (self.parts.coordinator.clone(), model.product_name.clone());
        let (last, standby) = (self.last.take(), self.parts.standby.clone());
        Box::pin(async move {
            let fenced = lock::fence(&coordinator, &product, last.as_deref(), &record).await;
            let fenced = fenced.inspect_err(|error| {
                tracing::warn!(term = %record.term, %error, "cannot store the new term");
            });
            standby.set_store_error(fenced.as_ref().err().map(ToString::to_string).as_deref());
            Done::Fenced(fenced.ok())
        })
    }

    fn load(&mut self, term: Term) -> Work {
        let until = self.lock.as_ref().map(Lock::valid_until);
        let refusals = self.parts.counters.refusals.clone();
        let lease = Lease::new(term, until.unwrap_or_else(Instant::now), refusals);
        self.lease = Some(lease.clone());
        let (coordinator, product) = (&self.parts.coordinator, &self.parts.model.product_name);
        let store = Store::new(coordinator.clone(), product, self.fence.clone());
        self.store = Some(store.clone());
        Box::pin(async move {
            let loaded = tokio::time::timeout(LOAD_MAX, store.load()).await;
            let late = |_| Err(store::load_failed("records", "no answer in time"));
            match loaded.unwrap_or_else(late) {
                Ok(records) => Done::Loaded(Some(records.into())),
                Err(error) => {
                    tracing::error!(cause = error.cause, "{error}; retrying");
                    if error.is_fenced() {
                        let why = format!("{error}: {}", error.cause);
                        lease.refuse(RefusedBy::Store, why, None);
                    }
                    Done::Loaded(None)
                }
            }
        })
    }

    /// Begins all that belongs to the term.
    fn begin(&mut self, term: Term) {
        let (Some(view), Some(lease), Some(store)) =
            (self.machine.view(), &self.lease, self.store.take())
        else {
            return;
        };
        crate::peers::identities::expect(&view.cluster);
        let (publisher, views) = watch::channel(view.clone());
        self.view = Some(publisher);
        self.shown.send_replace(Arc::default());
        let state = State::new(self.sender.clone(), views, self.shown.subscribe());
        let (parts, lease) = (&self.parts, lease.clone());
        let context = Arc::new(Context {
            settings: parts.settings.clone(),
            model: parts.model.clone(),
            store,
            state,
            proxies: ProxyApi::new(&parts.settings, lease.clone(), parts.audit.clone())
                .of_dashboard(&parts.model.admin_addr),
            lease,
            polls: Polls::default(),
            health: Health::default(),
            counters: parts.counters.clone(),
            audit: parts.audit.clone(),
            copying: codis_transfer::Copying::default(),
            promoting: Claims::default(),
            scanner: crate::term::scan::Scanner::default(),
            backups: crate::term::cuts::Backups::default(),
            replication: Replication::new(parts.settings.ha_backlog_span.duration()).into(),
            configuring: tokio::sync::Semaphore::new(1),
        });
        self.tasks = tasks_of(&context);
        self.caller = Some(Arc::new(Caller::new(context.clone())));
        self.app.set_role(Role::Leading(context));
        self.parts.standby.note_own_term();
        self.leads.send_replace(true);
        tracing::info!(%term, "online");
    }

    /// Ends everything that belongs to the term.
    fn step_down(&mut self, why: &str) -> Work {
        if self.closing.is_some() {
            tracing::info!("{why}");
        } else {
            tracing::warn!("not leading any more: {why}");
            // Without its coordinator, the standby has only the records from before this term.
            if let Some(view) = &self.view {
                self.parts
                    .standby
                    .set_records(view.borrow().cluster.clone());
            }
            self.stand_by(None);
        }
        self.leads.send_replace(false);
        self.caller = None;
        self.view = None;
        self.calls.clear();
        let (lease, waiting) = (self.lease.take(), std::mem::take(&mut self.waiting));
        let mut tasks = std::mem::take(&mut self.tasks);
        Box::pin(async move {
            tasks.shutdown().await;
            if let Some(lease) = lease {
                lease.end().await;
            }
            // Dropped after the lease, so that the error of these requests names why it ended.
            drop(waiting);
            Done::SteppedDown
        })
    }

    fn release(&mut self) -> Work {
        let (lock, lease) = (self.lock.take(), self.lease.take());
        Box::pin(async move {
            if let Some(lease) = lease {
                lease.end().await;
            }
            if let Some(lock) = lock {
                let path = lock.path().to_owned();
                match Shutdown::within(RELEASE_MAX, "lock", lock.release()).await {
                    Some(Ok(())) | None => {}
                    Some(Err(error)) => {
                        tracing::warn!(
                            path,
                            %error,
                            "cannot release the lock; it expires with its lease"
                        );
                    }
                }
            }
            Done::Released
        })
    }

    /// A step has ended.
    pub(super) fn done(&mut self, done: Done) {
        let input = match done {
            Done::Lock(attempt) => Input::Locked(self.locked(attempt)),
            Done::Fenced(own) => {
                let path = paths::ha_leader(&self.parts.model.product_name);
                self.fence = own.map(|value| Fence { path, value });
                Input::Fenced(self.fence.is_some())
            }
            Done::Loaded(records) => Input::Loaded(records),
            Done::SteppedDown => Input::SteppedDown,
            Done::Released => Input::Released,
        };
        self.handle(input);
    }

    fn locked(&mut self, attempt: Attempt) -> LockOutcome {
        let why = match attempt {
            Attempt::Taken { lock, last } => {
                let read = last.as_deref().map(json::decode::<LeaderRecord>);
                let (until, path) = (lock.valid_until(), lock.path().to_owned());
                self.lock = Some(lock);
                match read.transpose() {
                    Ok(read) => {
                        let (term, token) = (read.map(|last| last.term), &self.parts.model.token);
                        tracing::info!(path, token, "lock taken");
                        self.logged_lock_error.clear();
                        self.last = last;
                        let until = until.saturating_duration_since(self.origin);
                        let until = Time::from_origin(until);
                        return LockOutcome::Taken { until, term };
                    }
                    Err(error) => {
                        // Dropped, it goes.
                        self.lock = None;
                        let path = paths::ha_leader(&self.parts.model.product_name);
                        let why = format!("leader record {path} is malformed, repair it: {error}");
                        self.log_lock_error(&why);
                        return LockOutcome::Failed;
                    }
                }
            }
            Attempt::Held { by, why } => {
                self.parts.standby.set_store_error(None);
                self.stand_by(by);
                self.log_lock_error(&why);
                return LockOutcome::Held;
            }
            Attempt::Failed { why } => why,
        };
        self.parts.standby.set_store_error(Some(&why));
        if self.parts.standby.lacks_space() {
            // Only a standby serves a status. The error names another file each time.
            self.stand_by(None);
            self.log_lock_error("the coordinator is full");
        } else {
            // Only a standby names the members of the coordinator that are missing.
            if matches!(*self.app.role(), Role::Starting) {
                self.stand_by(None);
            }
            self.log_lock_error(&why);
        }
        LockOutcome::Failed
    }

    fn stand_by(&self, leader: Option<String>) {
        self.parts.standby.set_leader(leader);
        if self.closing.is_none() {
            self.app.set_role(Role::Standby(self.parts.standby.clone()));
        }
    }

    /// Logs why the lock is not taken, once for each reason.
    fn log_lock_error(&mut self, why: &str) {
        if self.logged_lock_error != why {
            tracing::warn!("lock not taken, standing by: {why}");
            why.clone_into(&mut self.logged_lock_error);
        }
    }
}

pub(super) async fn finish(work: &mut Option<Work>) -> Done {
    match work {
        Some(work) => work.await,
        None => std::future::pending().await,
    }
}

pub(super) async fn lost(lock: Option<&Lock>) -> String {
    match lock {
        Some(lock) => lock.lost().await,
        None => std::future::pending().await,
    }
}

pub(super) async fn refused(lease: Option<&Lease>) -> Refused {
    match lease {
        Some(lease) => lease.refused().await,
        None => std::future::pending().await,
    }
}

pub(super) async fn next_lock_poll(lock: Option<&Lock>) {
    match lock {
        Some(_) => beat::next(LOCK_POLL_INTERVAL).await,
        None => std::future::pending().await,
    }
}

/// The tasks that belong to a term; they end with the set.
fn tasks_of(context: &Arc<Context>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(health::watch(context.clone()));
    tasks.spawn(names::resolve_all(context.clone()));
    tasks.spawn(pollers::watch(context.clone()));
    tasks.spawn(context.store.clone().watch_health());
    tasks.spawn(sentinels::listen_all(context.clone()));
    tasks.spawn(crate::operations::recover::holds::release(context.clone()));
    tasks.spawn(crate::operations::recover::unlisted::watch(context.clone()));
    let changing: [BoxFuture<'static, ()>; 16] = [
        Box::pin(crate::watchers::backups::keep_cutting(context.clone())),
        Box::pin(crate::watchers::resync::manage(context.clone())),
        Box::pin(crate::peers::identities::manage(context.clone())),
        Box::pin(crate::operations::hosts::evacuate(context.clone())),
        Box::pin(crate::operations::hosts::rank_replicas(context.clone())),
        Box::pin(crate::operations::zones::end_skips(context.clone())),
        Box::pin(crate::watchers::membership::manage(context.clone())),
        Box::pin(crate::operations::server_settings::manage(context.clone())),
        Box::pin(crate::watchers::fsync::manage(context.clone())),
        Box::pin(crate::watchers::parking::manage(context.clone())),
        Box::pin(crate::watchers::contents::manage(context.clone())),
        Box::pin(crate::watchers::replication::manage(context.clone())),
        Box::pin(crate::watchers::replaced::remove_proxies(context.clone())),
        Box::pin(crate::peers::witnesses::adopt_from_proxies(context.clone())),
        Box::pin(crate::peers::witnesses::watch_store(context.clone())),
        Box::pin(write_ack::manage(context.clone())),
    ];
    for task in changing {
        let lease = context.lease.clone();
        tasks.spawn(async move {
            lease.until_trust(|it| *it == Trust::Trusted).await;
            task.await;
        });
    }
    tasks
}

/// Waits for the end of a task that should not end.
pub(super) async fn task_ended(tasks: &mut JoinSet<()>) -> &'static str {
    if tasks.join_next().await.is_none() {
        std::future::pending::<()>().await;
    }
    "a background task ended unexpectedly"
}
