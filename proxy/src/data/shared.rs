//! What the workers and the rest of the process share.
//!
//! The workers receive the route table and the request to stop. Each publishes its counters, the
//! version of its table, and the held slots that still have requests in flight.

pub(crate) mod drained;
pub(crate) mod fence;
pub(crate) mod held;
pub(crate) mod holders;
pub(crate) mod inquiries;
pub(crate) mod late_writes;
pub(crate) mod lines;
pub(crate) mod pause;
pub(crate) mod pubsub;
mod recording;
pub(crate) mod scripts;
pub(crate) mod tls_port;
pub(crate) mod users;

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use codis_core::resp::{Limits, Value};
use tokio::runtime::RuntimeMetrics;
use tokio::sync::{Notify, watch};

use crate::data::shared::drained::Drained;
use crate::data::shared::fence::Fence;
use crate::data::shared::holders::Holders;
use crate::data::shared::inquiries::{Census, Inquiry, Letter, Queue};
use crate::data::shared::late_writes::LateWrites;
use crate::data::shared::lines::Lines;
use crate::data::shared::pause::Pause;
use crate::data::shared::pubsub::PubSub;
use crate::data::shared::recording::Recording;
use crate::data::shared::scripts::Scripts;
use crate::data::shared::tls_port::TlsPort;
use crate::data::shared::users::Users;
use crate::data::stats::census::RiskCensus;
use crate::data::stats::counters::Counters;
use crate::data::stats::cross_slot::CrossSlotLog;
use crate::data::stats::hot::HotKeys;
use crate::data::stats::log_limit::LogLimit;
use crate::data::stats::metrics::{Info, LinkMetrics, Refusals};
use crate::data::stats::overload::Overloads;
use crate::data::stats::own::OwnCounts;
use crate::data::stats::slow::{SlowLog, Stalls};
use crate::data::stats::totals::Totals;
use crate::route::Table;
use crate::settings::{HoldNow, Settings};

/// The lowest version that `HELLO` reports.
const VERSION_MIN: (u32, u32) = (7, 0);

/// What the control side and the workers share.
#[derive(Debug)]
pub struct Shared {
    /// Settings of the process.
    pub settings: Arc<Settings>,
    /// The origin of the process's clocks.
    pub origin: Instant,
    /// The routes in force.
    pub table: ArcSwap<Table>,
    /// Whether clients are served.
    pub online: AtomicBool,
    /// Whether clients are accepted. Those in the queue of an inherited socket wait until they can
    /// be served.
    pub accepting: watch::Sender<bool>,
    /// Whether the process is shutting down.
    pub stopping: AtomicBool,
    /// Whether another process listens on the same sockets.
    pub handed_over: AtomicBool,
    /// The proxy's token. A dashboard finds the proxy's connections at a server by it.
    pub(crate) token: OnceLock<String>,
    /// Runs the handshakes of clients; none without `proxy_tls_addr`.
    pub tls_port: Option<Arc<TlsPort>>,
    /// The port of `proxy_sentinel_addr`.
    pub(crate) sentinel_port: Option<u16>,
    pub(crate) cross_slot: CrossSlotLog,
    /// Since when the workers count the requests that may depend on one group.
    pub(crate) risks_since: Mutex<Instant>,
    pub(crate) stalls: Stalls,
    pub(crate) own_counts: OwnCounts,
    pub(crate) totals: Mutex<Totals>,
    pub(crate) late_writes: LateWrites,
    /// Open sessions.
    pub alive: AtomicUsize,
    /// Those of them whose clients have closed their side.
    pub(crate) departed: AtomicUsize,
    /// Clients that wait in a blocking command.
    pub blocked: AtomicUsize,
    /// The memory of their large commands, which `session_max_buffered` limits.
    pub(crate) blocked_bytes: AtomicUsize,
    /// The order in which they are served.
    pub(crate) lines: Lines,
    /// A server has been found to support RESP3.
    pub(super) knows_resp3: AtomicBool,
    /// The lowest Redis version that a server has reported to `HELLO`: major, then minor.
    version: Mutex<Option<(u32, u32)>>,
    /// A server has been found not to support RESP3.
    lacks_resp3: AtomicBool,
    /// Bytes of requests and replies, in steps of 64 KiB.
    pub buffered: AtomicUsize,
    /// The sessions and connections that hold them.
    pub(super) holders: Holders,
    /// The stall fence, which holds back workers after a stall.
    pub fence: Arc<Fence>,
    /// How long requests wait for a new master.
    pub hold: HoldNow,
    /// The bytes of the requests that wait for a new master.
    pub(super) held: Arc<AtomicUsize>,
    /// `proxy_write_ack` of the product, which its dashboard has.
    pub product_write_ack: AtomicU16,
    /// Wakes the control side when a worker has applied or drained a table, or closed a session.
    pub acknowledged: Notify,
    /// One for each worker.
    pub ports: Box<[Arc<Port>]>,
    /// The text of `INFO proxy`.
    pub info: Info,
    /// Writes that servers refused recently.
    pub refusals: Refusals,
    /// The servers at which clients delay each other.
    pub(crate) overloads: Overloads,
    /// Counts events to report to the sentinels: first writes at a master, and lost connections.
    pub noted: watch::Sender<u64>,
    /// What clients loaded with `SCRIPT LOAD`.
    pub scripts: Scripts,
    /// The pub/sub hub and its figures.
    pub pubsub: PubSub,
    /// The users of `proxy_acl_file`, and the counters of logins.
    pub(crate) users: Users,
    /// The id of the next client.
    pub(super) next_client: AtomicU64,
    /// The commands of clients that concern all proxies.
    pub(crate) inquiries: Queue<Inquiry>,
    /// The effect of `CLIENT PAUSE`.
    pub(crate) pause: Pause,
    /// The recent requests, while they are monitored.
    pub(crate) recording: Recording,
    /// Limits the log lines about requests from browsers.
    pub(super) browsers: LogLimit,
    /// Limits the log lines about dropped requests of clients that have left.
    pub(crate) dropped: LogLimit,
    /// Limits the log lines about keys in several slots.
    pub(super) crossing: LogLimit,
    /// Limits the log lines about clients in cluster mode.
    pub(super) cluster_clients: LogLimit,
}

/// The state that one worker shares with the control plane.
#[derive(Debug)]
pub struct Port {
    /// Whether there is such a worker; more may be started later.
    pub started: AtomicBool,
    /// Wakes the worker, so that it reads [`Shared`] again.
    pub wake: Notify,
    /// The version of the table that it routes by.
    pub applied: AtomicU64,
    /// Which slots that are held have something in flight.
    pub drained: Drained,
    /// The worker's counters.
    pub counters: Counters,
    /// Its slow requests.
    pub slow: SlowLog,
    /// Metrics of its runtime, once it runs.
    pub runtime: OnceLock<RuntimeMetrics>,
    /// Samples of its keys.
    pub(crate) hot: HotKeys,
    /// Its requests that may depend on one group.
    pub(crate) risks: RiskCensus,
    /// Questions about its clients.
    pub(crate) censuses: Queue<Census>,
    /// Questions that it answers when its present requests have been answered.
    pub(crate) drains: Queue<tokio::sync::oneshot::Sender<()>>,
    /// Signals to single clients, which may be those of another worker.
    pub(crate) letters: Queue<Letter>,
    links: Mutex<Vec<Weak<LinkMetrics>>>,
}

impl Port {
    fn new(slow: SlowLog) -> Self {
        Self {
            started: AtomicBool::new(false),
            wake: Notify::default(),
            applied: AtomicU64::default(),
            drained: Drained::default(),
            counters: Counters::default(),
            slow,
            runtime: OnceLock::new(),
            hot: HotKeys::default(),
            risks: RiskCensus::default(),
            censuses: Queue::default(),
            drains: Queue::default(),
            letters: Queue::default(),
            links: Mutex::default(),
        }
    }

    /// Returns the metrics of the worker's connections.
    pub fn links(&self) -> Vec<Arc<LinkMetrics>> {
        let links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.iter().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn add_link(&self, metrics: &Arc<LinkMetrics>) {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(metrics));
    }
}

/// Returns the start of a count that no other process is likely to reach. Its values stay exact as
/// JavaScript numbers.
pub(super) fn random_start() -> u64 {
    (RandomState::new().hash_one(()) >> 12) + 1
}

impl Shared {
    /// State for up to `workers` threads, offline.
    pub fn new(settings: Arc<Settings>, workers: usize) -> Self {
        let ids = Arc::new(AtomicU64::new(0));
        let slow = || SlowLog::new(ids.clone(), settings.slowlog_max_len);
        let ports = (0..workers.max(1)).map(|_| Arc::new(Port::new(slow())));
        let ports = ports.collect();
        Self {
            hold: HoldNow::new(settings.ha_hold),
            held: Arc::default(),
            product_write_ack: AtomicU16::new(0),
            settings,
            origin: Instant::now(),
            table: ArcSwap::from_pointee(Table::offline()),
            online: AtomicBool::new(false),
            accepting: watch::Sender::new(true),
            stopping: AtomicBool::new(false),
            handed_over: AtomicBool::new(false),
            token: OnceLock::new(),
            tls_port: None,
            sentinel_port: None,
            cross_slot: CrossSlotLog::default(),
            risks_since: Mutex::new(Instant::now()),
            stalls: Stalls::default(),
            own_counts: OwnCounts::default(),
            totals: Mutex::default(),
            late_writes: LateWrites::default(),
            alive: AtomicUsize::new(0),
            departed: AtomicUsize::new(0),
            blocked: AtomicUsize::new(0),
            blocked_bytes: AtomicUsize::new(0),
            lines: Lines::default(),
            knows_resp3: AtomicBool::new(false),
            version: Mutex::default(),
            lacks_resp3: AtomicBool::new(false),
            buffered: AtomicUsize::new(0),
            holders: Holders::default(),
            fence: Arc::default(),
            acknowledged: Notify::new(),
            ports,
            info: Info::default(),
            refusals: Refusals::default(),
            overloads: Overloads::default(),
            noted: watch::Sender::default(),
            scripts: Scripts::default(),
            pubsub: PubSub::default(),
            users: Users::new(),
            next_client: AtomicU64::new(random_start()),
            inquiries: Queue::default(),
            pause: Pause::default(),
            recording: Recording::new(random_start()),
            browsers: LogLimit::default(),
            dropped: LogLimit::default(),
            crossing: LogLimit::default(),
            cluster_clients: LogLimit::default(),
        }
    }

    /// Returns true if links limit their work in flight, and clients take turns.
    pub(crate) fn has_window(&self) -> bool {
        self.settings.backend_window
    }

    /// Returns true if a server has been found not to support RESP3.
    pub(crate) fn lacks_resp3(&self) -> bool {
        self.lacks_resp3.load(Ordering::Relaxed)
    }

    /// Returns true if sessions may use RESP3.
    pub(crate) fn accepts_resp3(&self) -> bool {
        self.settings.session_resp3 && !self.lacks_resp3()
    }

    /// Records a server's reply to `HELLO 3`. Valkey has version numbers of its own.
    pub(super) fn note_hello(&self, reply: &[u8]) {
        let version = || {
            let (hello, _) = Value::parse(reply, &Limits::default()).ok()??;
            let field = |name| {
                let mut pairs = hello.as_map()?.iter();
                pairs.find(|it| it.0.as_str() == Some(name))?.1.as_str()
            };
            let version = field("version").filter(|_| field("server") == Some("redis"))?;
            let mut numbers = version.split('.').map(str::parse);
            Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
        };
        let version = version().unwrap_or(VERSION_MIN);
        let mut lowest = self.version.lock().unwrap_or_else(PoisonError::into_inner);
        *lowest = Some(lowest.map_or(version, |it| it.min(version)));
        self.knows_resp3.store(true, Ordering::Relaxed);
    }

    /// Returns the version for `HELLO`, by which clients enable features such as caching.
    pub(super) fn hello_version(&self) -> String {
        let lowest = *self.version.lock().unwrap_or_else(PoisonError::into_inner);
        let (major, minor) = lowest.unwrap_or_default().max(VERSION_MIN);
        format!("{major}.{minor}.0")
    }

    /// Records that a server does not support RESP3. Returns true the first time.
    pub(crate) fn decline_resp3(&self) -> bool {
        !self.lacks_resp3.swap(true, Ordering::Relaxed)
    }

    /// Replicas that must have a write before it is confirmed: the number of this proxy or that of
    /// its product, whichever is higher.
    pub(crate) fn write_ack(&self) -> u16 {
        let product = self.product_write_ack.load(Ordering::Relaxed);
        product.max(self.settings.proxy_write_ack)
    }

    /// The slow requests of every worker.
    pub(crate) fn slow(&self) -> impl Iterator<Item = &SlowLog> {
        self.ports.iter().map(|port| &port.slow)
    }

    /// Iterates over the workers that have been started.
    pub(crate) fn started(&self) -> impl Iterator<Item = &Port> {
        let is_started = |port: &&Port| port.started.load(Ordering::Acquire);
        self.ports.iter().map(|port| &**port).filter(is_started)
    }

    /// Wakes all workers, so that they read this state again.
    pub(crate) fn wake_workers(&self) {
        for port in &self.ports {
            port.wake.notify_one();
        }
        if self.pubsub.is_active() {
            self.pubsub.wake.notify_one();
        }
    }
}
