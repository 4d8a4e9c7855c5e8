//! The control plane: turns updates from dashboards and sentinels into route tables.
//!
//! A fill is a planned change of slots: new requests for the affected slots are parked, those in
//! flight finish or are aborted after a timeout, and only then is the new table published. An
//! adoption changes a master after an election: it is published immediately and waits for nothing.
//! Neither waits for a backend while holding the route state lock, and a fill waits for another
//! only if they share a slot ([`fill_queue`]).

pub(crate) mod admin;
pub(crate) mod cache;
mod cut;
pub(crate) mod discovery;
mod fill;
pub(crate) mod fill_order;
pub(crate) mod fill_queue;
pub(crate) mod info;
mod inspect;
pub(crate) mod jodis;
pub(crate) mod leases;
pub(crate) mod metrics;
pub(crate) mod online;
mod overloads;
pub(crate) mod peers;
mod probes;
pub(crate) mod prometheus;
pub(crate) mod readiness;
pub(crate) mod report;
pub(crate) mod sentinels;
pub(crate) mod slowlog;
pub(crate) mod snapshot;
mod witness;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::api::{Membership, ProxyOverview, ProxySentinels};
use codis_core::mastership::Mastership;
use codis_core::model;
use codis_core::records::Term;
use codis_core::xauth;
use codis_runtime::build;
use codis_runtime::identity;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::telemetry;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use crate::data::shared::fence;
use crate::data::shared::{Port, Shared};
use crate::data::stats::log_limit::LogLimit;
use crate::route::{Problem, RouteState};
use crate::settings::Settings;
use metrics::{FLAG_ALL, Metrics};

/// How long workers may take to switch to a table. They never block, so this expires only if the
/// machine stalls.
const APPLY_MAX: Duration = Duration::from_secs(5);

/// Why a request of the admin API fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The wrong secret in the URL.
    #[error("invalid xauth, please check product name & auth")]
    Xauth,
    /// Another dashboard has become the leader.
    #[error("stale dashboard, term {claimed} < {held}")]
    Stale {
        /// The term of the caller.
        claimed: Term,
        /// The highest term that this proxy has seen.
        held: Term,
    },
    /// The proxy has been shut down.
    #[error("use of closed proxy")]
    Closed,
    /// A slot that cannot be applied.
    #[error(transparent)]
    Slot(#[from] Problem),
    /// The workers did not switch to the table.
    #[error("worker threads did not apply the route table within {0:?}")]
    Workers(Duration),
    /// A newer fill from the same dashboard arrived first.
    #[error("outdated: a newer fill has set one of these slots")]
    Overtaken,
    /// The fill would drop the pins, and its sender does not know about them.
    #[error("this product has pinned databases, which this dashboard does not support")]
    Pinned,
    /// The fill comes from the records of another product with this name.
    #[error("this proxy has the slot table of other records; run codis-admin records recover")]
    OtherProduct,
    /// The fill comes from records that have gone back in time.
    #[error("this proxy has seen newer records; run codis-admin records recover")]
    OlderRecords,
    /// A cut cannot be exact yet.
    #[error("the process that it has replaced still has clients")]
    Predecessor,
    /// Too many fills are waiting.
    #[error("too many fills are waiting: try again later")]
    Crowded,
    /// The workers did not answer.
    #[error("worker threads did not answer within {0:?}")]
    Stalled(Duration),
    /// A client's command needs this setting.
    #[error("{0} is off there")]
    Off(&'static str),
    /// The request did not run to completion.
    #[error("the fill was interrupted: {0}")]
    Interrupted(String),
}

/// The control plane of a proxy.
#[derive(Debug)]
pub struct Control {
    /// State shared with the workers.
    pub shared: Arc<Shared>,
    /// The identity of this proxy.
    pub model: model::Proxy,
    /// Ends the process.
    pub shutdown: Shutdown,
    /// Changes the log level, if logging was started.
    pub log: Option<telemetry::Handle>,
    /// Counters as the API shows them.
    pub metrics: Metrics,
    /// The record by which clients find this proxy.
    pub jodis: jodis::Registration,
    /// The secrets of the API: one, or two during a rotation.
    xauths: Vec<String>,
    /// The highest term of a dashboard that called.
    term: AtomicU64,
    /// Calls of the admin route that starts the proxy.
    pub(crate) start_calls: AtomicU64,
    stale_calls: AtomicU64,
    closed: AtomicBool,
    /// `ha_cache` says that the product uses leases.
    is_fence_cached: AtomicBool,
    since: std::time::Instant,
    /// Wakes the task that saves the routes to a file.
    pub(crate) changed: Notify,
    /// The groups whose master a majority of the watched sentinels has named.
    pub(crate) confirmed: watch::Sender<BTreeSet<u32>>,
    /// The other proxies, and whether this one is drained.
    membership: watch::Sender<Membership>,
    discovery: discovery::Discovery,
    /// Limits the log lines about proxies that `CLIENT LIST` omits.
    incomplete_lists: LogLimit,
    route_state: Mutex<RouteState>,
    pub(crate) fill_queue: fill_queue::FillQueue,
    fill_order: fill_order::FillOrder,
    watching: Mutex<sentinels::Watching>,
    judge: Mutex<readiness::judge::Judge>,
    leases: leases::LeaseManager,
    witness: Mutex<witness::Witness>,
    prober: codis_runtime::probes::Prober,
    /// The process that this one has replaced. It serves its last clients until it exits.
    pub(crate) predecessor: std::sync::OnceLock<i32>,
}

impl Control {
    /// Creates a control plane without routes.
    pub fn new(
        shared: Arc<Shared>,
        model: model::Proxy,
        shutdown: Shutdown,
        log: Option<telemetry::Handle>,
        jodis: jodis::Registration,
    ) -> Arc<Self> {
        let settings = &shared.settings;
        let previous = Some(&shared.settings.product_auth_previous).filter(|it| !it.is_empty());
        let passwords = previous.into_iter().chain([&settings.product_auth]);
        let xauths = passwords.map(|it| xauth::proxy(&settings.product_name, it, &model.token));
        let xauths = xauths.collect();
        shared.token.get_or_init(|| model.token.clone());
        let routes = RouteState::new(settings.reads_replicas());
        let control = Arc::new(Self {
            metrics: Metrics::new(shared.clone()),
            leases: leases::LeaseManager::new(&model.proxy_addr, shared.origin),
            discovery: discovery::Discovery::new(&shared, &model),
            jodis,
            shared,
            model,
            shutdown,
            log,
            xauths,
            term: AtomicU64::new(0),
            start_calls: AtomicU64::new(0),
            stale_calls: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            is_fence_cached: AtomicBool::new(false),
            since: std::time::Instant::now(),
            changed: Notify::new(),
            confirmed: watch::Sender::default(),
            membership: watch::Sender::default(),
            incomplete_lists: LogLimit::default(),
            route_state: Mutex::new(routes),
            fill_queue: fill_queue::FillQueue::default(),
            fill_order: fill_order::FillOrder::default(),
            watching: Mutex::default(),
            judge: Mutex::default(),
            predecessor: std::sync::OnceLock::new(),
            witness: Mutex::default(),
            prober: Default::default(),
        });
        let asked = Arc::downgrade(&control);
        let info = move || asked.upgrade().map_or_else(String::new, |it| it.info());
        control.shared.info.set(info);
        control
    }

    /// Settings of the process.
    pub fn settings(&self) -> &Settings {
        &self.shared.settings
    }

    /// Locks the route state. Hold the lock briefly, and never across an await.
    fn route_state(&self) -> MutexGuard<'_, RouteState> {
        self.route_state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn watching(&self) -> MutexGuard<'_, sentinels::Watching> {
        self.watching.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks the secret of a URL.
    ///
    /// # Errors
    /// The secret is wrong.
    pub(crate) fn check_xauth(&self, given: &str) -> Result<(), Error> {
        if self.xauths.iter().any(|it| it == given) {
            Ok(())
        } else {
            Err(Error::Xauth)
        }
    }

    fn has_xauth(&self, path: &str) -> bool {
        path.split('/').any(|part| self.check_xauth(part).is_ok())
    }

    /// Returns how many calls from former leaders were refused.
    pub(crate) fn stale_calls(&self) -> u64 {
        self.stale_calls.load(Ordering::Relaxed)
    }

    /// Checks and records the term of a dashboard that calls `path`. The term of a caller without
    /// the secret is ignored, because it could lock the others out.
    ///
    /// # Errors
    /// A dashboard with a higher term has called before.
    pub(crate) fn check_term(&self, path: &str, claimed: Term) -> Result<(), Error> {
        if !self.has_xauth(path) {
            return Ok(());
        }
        let held = Term(self.term.fetch_max(claimed.0, Ordering::AcqRel));
        if claimed < held {
            self.stale_calls.fetch_add(1, Ordering::Relaxed);
            return Err(Error::Stale { claimed, held });
        }
        self.witness().led_at = Some(std::time::Instant::now());
        if claimed > held {
            tracing::info!(term = %claimed, before = %held, "the leading dashboard has a new term");
        }
        Ok(())
    }

    /// Checks that the proxy has not been shut down.
    ///
    /// # Errors
    /// The proxy has been shut down.
    pub fn check_open(&self) -> Result<(), Error> {
        if self.closed.load(Ordering::Relaxed) {
            Err(Error::Closed)
        } else {
            Ok(())
        }
    }

    /// Starts serving clients.
    pub fn start(&self) {
        if !self.shared.online.swap(true, Ordering::Relaxed) {
            tracing::info!("online");
            self.shared.accepting.send_replace(true);
            self.changed.notify_one();
            self.jodis.start();
        }
    }

    /// Whether any slot has an owner.
    pub(crate) fn is_filled(&self) -> bool {
        let table = self.shared.table.load();
        table.routes.iter().any(|route| route.master.is_some())
    }

    /// Whether clients are served.
    pub(crate) fn is_online(&self) -> bool {
        self.shared.online.load(Ordering::Relaxed)
    }

    /// Stops accepting admin changes, and shuts the process down.
    pub fn close(&self, reason: &str) {
        self.closed.store(true, Ordering::Relaxed);
        self.shutdown.request(reason);
    }

    /// Publishes the routes to the workers. Never waits.
    fn publish(&self, routes: &mut RouteState) -> u64 {
        let table = routes.table(self.shared.origin.elapsed().as_micros() as u64);
        let version = table.version;
        // Leases first: no worker may see a new group without its lease.
        self.leases.set_table(routes.fence().revisions());
        self.leases.apply(routes.leases());
        let ids = routes.ranges().flat_map(|slot| &slot.server_ids);
        let ids: BTreeMap<_, _> = ids.collect();
        identity::expect(
            ids.into_iter()
                .map(|(addr, id)| (addr.clone(), *id))
                .collect(),
        );
        self.shared.table.store(Arc::new(table));
        self.shared.wake_workers();
        self.changed.notify_one();
        version
    }

    /// Records a dashboard's confirmation that the routes were current after this many stalls.
    pub(crate) fn lift_fence(&self, stalls: u64) {
        self.shared.fence.lift(stalls);
        self.shared.wake_workers();
    }

    /// Sets the product's number of replicas that must have a write before it is acknowledged.
    pub(crate) fn set_write_ack(&self, replicas: u16) {
        let before = self
            .shared
            .product_write_ack
            .swap(replicas, Ordering::Relaxed);
        if before != replicas {
            let now = self.shared.write_ack();
            tracing::info!(replicas, now, "the cluster's proxy_write_ack changed");
            self.shared.wake_workers();
            self.changed.notify_one();
        }
    }

    /// Waits until `done` holds for every worker.
    async fn wait(&self, done: impl Fn(&Port) -> bool, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        loop {
            let mut acknowledged = std::pin::pin!(self.shared.acknowledged.notified());
            acknowledged.as_mut().enable();
            if self.shared.started().all(&done) {
                return true;
            }
            if timeout_at(deadline, acknowledged).await.is_err() {
                return self.shared.started().all(&done);
            }
        }
    }

    /// Switches to an elected master, if its epoch is higher than the current one.
    pub fn adopt(&self, elected: Mastership) {
        let mut routes = self.route_state();
        let before = routes.groups().get(&elected.group).cloned();
        self.note_overlap(&routes, &elected);
        if !routes.adopt(&elected) {
            return;
        }
        let version = self.publish(&mut routes);
        drop(routes);
        let before = before.map(|held| format!("{} at {}", held.master, held.epoch));
        tracing::info!(
            group = elected.group,
            epoch = elected.epoch.0,
            master = elected.master,
            before,
            source = elected.source,
            version,
            "topology adopted"
        );
    }

    /// Sets the groups that sentinels currently monitor.
    pub(crate) fn set_monitored(&self, groups: std::collections::BTreeSet<u32>) {
        self.route_state().set_monitored(groups);
    }

    /// The sentinel part of the statistics.
    pub fn sentinels(&self) -> ProxySentinels {
        let watching = self.watching();
        let (servers, unfollowed) = (watching.servers().to_vec(), watching.seen().unfollowed());
        drop(watching);
        let (leases, unreached) = (self.leases.words(), self.leases.unreached_members());
        let leased = self.leases.leased();
        let routes = self.route_state();
        let mut out = ProxySentinels {
            leases,
            leased,
            switched: routes.is_switched(),
            unfollowed,
            unreached,
            ..Default::default()
        };
        for (group, held) in routes.groups() {
            if !servers.is_empty() {
                out.masters.insert(group.to_string(), held.master.clone());
            }
            if held.epoch.0 > 0 {
                out.epochs.insert(group.to_string(), held.epoch);
            }
        }
        out.servers = servers;
        out
    }

    /// Returns the full overview of this proxy.
    pub(crate) fn overview(&self) -> ProxyOverview {
        ProxyOverview {
            version: build::version(),
            compile: build::compile(),
            config: serde_json::to_value(self.shared.settings.as_ref()).unwrap_or_default(),
            model: self.model.clone(),
            stats: self.stats(FLAG_ALL),
            slots: self.shared.table.load().wire(),
        }
    }

    /// The statistics, with the parts that `flags` names.
    pub fn stats(&self, flags: i64) -> codis_core::api::ProxyStats {
        let mut stats = self.metrics.stats(flags);
        stats.online = self.is_online();
        stats.closed = self.closed.load(Ordering::Relaxed);
        stats.sentinels = self.sentinels();
        stats.backend.primary_only = !self.settings().reads_replicas();
        stats.stall_fence = self.settings().ha_hold.duration() >= fence::HOLD_MIN;
        stats.stalls = self.shared.fence.stalls();
        stats.table_revision = Some(self.route_state().fence().announced());
        stats.stamp = Some(self.witness().stamp);
        stats.overlaps = self.overlaps();
        // A restart from an older cache file would end the fence.
        let is_cached = self.is_fence_cached.load(Ordering::Relaxed);
        stats.fenced =
            self.leases.is_fenced() && (is_cached || self.settings().ha_cache.is_empty());
        stats.pins = true;
        stats.usage = self.usage();
        stats.tracked_keys = Some(self.metrics.sum(|it| &it.armed_keys));
        stats.membership = Some(self.membership.borrow().digest());
        stats.write_ack = Some(self.shared.product_write_ack.load(Ordering::Relaxed));
        stats.ready = Some(self.readiness().is_ok());
        stats.problems = self.problems();
        let users_error = self.shared.users.error.load();
        stats.users_error = users_error.as_deref().cloned().unwrap_or_default();
        stats.traffic = Some(self.metrics.traffic(self.since.elapsed()));
        stats
    }

    /// Checks that this proxy would serve a client now.
    ///
    /// # Errors
    /// Returns what is missing.
    fn check_serving(&self) -> Result<(), String> {
        if self.shutdown.is_requested() {
            return Err("shutting down".to_owned());
        }
        if !self.is_online() {
            return Err("not started by a dashboard".to_owned());
        }
        let table = self.shared.table.load();
        let offline = table
            .routes
            .iter()
            .filter(|route| route.master.is_none())
            .count();
        if offline > 0 {
            Err(format!("{offline} slots are offline"))
        } else {
            Ok(())
        }
    }
}
