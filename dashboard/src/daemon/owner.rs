//! The task that owns the dashboard's state machine.
//!
//! It feeds inputs to [`Dashboard`] and executes the resulting effects. It never waits for a peer:
//! each call runs in its own task, which ends with the term, and the response comes back as an
//! input. Inputs that arrive together are handled as a batch, so that their changes become one
//! commit.

mod leading;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use codis_coordinator::{COMMIT_WRITES_MAX, Lock, Shared};
use codis_core::model::Topom;
use codis_core::slot::SLOTS;
use codis_core::stamp::ProductId;
use codis_core::time::Time;
use codis_runtime::beat;
use codis_runtime::host;
use codis_runtime::shutdown::Shutdown;
use codis_topom::Dashboard;
use codis_topom::dashboard::{self, Effect, Figure, Input, Reply, Ticket, View};
use codis_topom::slots::mover::Limits;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::api::{App, Role};
use crate::base::config::Settings;
use crate::base::counters::Counters;
use crate::base::store::{Fence, Store};
use crate::base::timer::sleep_until;
use crate::daemon::calls::Caller;
use crate::term::audit::AuditLog;
use crate::term::lease::Lease;
use crate::term::standby::Standby;
use crate::term::state::{Message, QUEUE_MAX, Shown};
use leading::Work;

/// How often the expiry time of the lock is checked.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time limit of the whole shutdown.
const SHUTDOWN_MAX: Duration = Duration::from_secs(12);
/// The maximum age of the status that is published beside the records.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
/// How often the machine receives the wall-clock time.
const DATE_INTERVAL: Duration = Duration::from_millis(500);
/// How much longer than `migration_timeout` a migrate command may take.
const MIGRATE_GRACE: Duration = Duration::from_secs(5);

/// The components of a dashboard.
#[derive(Debug)]
pub(crate) struct Parts {
    /// The settings.
    pub settings: Settings,
    /// The record that identifies this dashboard.
    pub model: Topom,
    /// The store of the records.
    pub coordinator: Shared,
    /// The counters.
    pub counters: Counters,
    /// The audit log.
    pub audit: AuditLog,
    /// Serves calls while this dashboard is not the leader.
    pub standby: Arc<Standby>,
}

/// Drives one [`Dashboard`].
pub(crate) struct Owner {
    parts: Parts,
    app: App,
    leads: watch::Sender<bool>,
    origin: Instant,
    machine: Dashboard,
    date_sent_at: Option<Instant>,
    /// The queue of incoming messages.
    messages: mpsc::Receiver<Message>,
    sender: mpsc::Sender<Message>,
    /// The callers that wait for a reply.
    waiting: HashMap<Ticket, oneshot::Sender<Reply>>,
    last_ticket: Ticket,
    /// The calls in flight.
    calls: HashMap<u64, AbortHandle>,
    lock: Option<Lock>,
    /// The previous leader's record, as read when the lock was acquired.
    last: Option<Vec<u8>>,
    fence: Option<Fence>,
    store: Option<Store>,
    lease: Option<Lease>,
    /// Executes calls while this dashboard is the leader.
    caller: Option<Arc<Caller>>,
    tasks: JoinSet<()>,
    view: Option<watch::Sender<View>>,
    shown: watch::Sender<Arc<Shown>>,
    publish_status_at: Option<tokio::time::Instant>,
    /// The last logged reason why the lock could not be acquired.
    logged_lock_error: String,
    work: Option<Work>,
    closing: Option<tokio::time::Instant>,
    outcome: anyhow::Result<()>,
}

impl Owner {
    /// Creates a dashboard that is not the leader yet. `leads` receives each change of leadership.
    pub(crate) fn new(parts: Parts, app: App, leads: watch::Sender<bool>) -> Self {
        let (sender, messages) = mpsc::channel(QUEUE_MAX);
        // The standard library seeds each hasher from the operating system.
        let new_id = ProductId(RandomState::new().hash_one(&parts.model.token));
        let origin = beat::origin().into_std();
        let now = Time::from_origin(origin.elapsed());
        Self {
            machine: Dashboard::new(now, machine_settings(&parts.settings))
                .with_write_ack(parts.settings.write_ack())
                .with_spares(crate::watchers::placement::policy(&parts.settings))
                .with_stamps(new_id),
            parts,
            app,
            leads,
            origin,
            date_sent_at: None,
            messages,
            sender,
            waiting: HashMap::new(),
            last_ticket: 0,
            calls: HashMap::new(),
            lock: None,
            last: None,
            fence: None,
            store: None,
            lease: None,
            caller: None,
            tasks: JoinSet::new(),
            view: None,
            shown: watch::Sender::new(Arc::default()),
            publish_status_at: None,
            logged_lock_error: String::new(),
            work: None,
            closing: None,
            outcome: Ok(()),
        }
    }

    /// Runs as leader or standby until shutdown is requested. The loop is a spawned task, like the
    /// calls that it makes; otherwise each response would have to wake another thread.
    ///
    /// The task fails if a background task ends: a dashboard that looks alive but does nothing is
    /// worse than none.
    pub(crate) fn start(self, shutdown: Shutdown) -> JoinHandle<anyhow::Result<()>> {
        tokio::spawn(async move { self.run(&shutdown).await })
    }

    async fn run(mut self, shutdown: &Shutdown) -> anyhow::Result<()> {
        let mut arrived = Vec::new();
        loop {
            self.execute_all();
            if self.machine.is_closed() {
                break;
            }
            let timeout = self.machine.poll_timeout();
            let timeout = timeout.map(|at| (self.origin + at.since_origin()).into());
            let end = self.closing.map(|since| since + SHUTDOWN_MAX);
            tokio::select! {
                1.. = self.messages.recv_many(&mut arrived, QUEUE_MAX) => {
                    arrived.drain(..).for_each(|message| self.take(message));
                }
                done = leading::finish(&mut self.work) => {
                    self.work = None;
                    self.done(done);
                }
                () = shutdown.requested(), if self.closing.is_none() => self.close(),
                why = leading::lost(self.lock.as_ref()) => {
                    // Drop the lock now: it must not be renewed, and would report the loss again.
                    self.lock = None;
                    self.handle(Input::LockLost(why));
                }
                refused = leading::refused(self.lease.as_ref()) => {
                    let (why, seen) = (refused.why, refused.seen);
                    self.handle(Input::Refused { why, seen });
                    self.acknowledge_refusal();
                }
                why = leading::task_ended(&mut self.tasks),
                    if self.closing.is_none() =>
                {
                    self.outcome = Err(anyhow!("{why}"));
                    self.close();
                }
                () = sleep_until(timeout) => self.handle(Input::Tick),
                () = leading::next_lock_poll(self.lock.as_ref()) => {
                    self.handle(Input::Tick);
                    self.pass_on_offer();
                }
                () = sleep_until(self.publish_status_at) => self.publish_status(),
                () = sleep_until(end) => {
                    tracing::warn!("shutdown timed out; the lock expires with its lease");
                    break;
                }
            }
        }
        self.app.set_role(Role::Closed);
        self.outcome
    }

    fn now(&self) -> Time {
        Time::from_origin(self.origin.elapsed())
    }

    /// Passes an input to the machine. The lock's expiry time is passed first, so a process that
    /// was suspended sees that its term is over.
    fn handle(&mut self, input: Input) {
        let now = self.now();
        if let Some(lock) = &self.lock {
            let until = lock.valid_until();
            if let Some(lease) = &self.lease {
                lease.renew(until);
            }
            let until = Time::from_origin(until.saturating_duration_since(self.origin));
            self.machine.handle(now, Input::Renewed(until));
        }
        if self
            .date_sent_at
            .is_none_or(|at| at.elapsed() >= DATE_INTERVAL)
        {
            self.date_sent_at = Some(Instant::now());
            self.machine.handle(now, Input::Date(host::now_rfc3339()));
        }
        self.machine.handle(now, input);
        if self.caller.is_some() {
            let soon = tokio::time::Instant::now() + STATUS_INTERVAL;
            self.publish_status_at.get_or_insert(soon);
        }
    }

    /// Notifies the machine of a standby that offers to lead, unless a request would be cut short.
    fn pass_on_offer(&mut self) {
        let offer = self.app.leading().and_then(|it| it.polls.take_offer());
        self.execute_all();
        if let Some(other) = offer.filter(|_| self.waiting.is_empty()) {
            let own = &self.parts.model.admin_addr;
            self.machine.handle_offer(self.now(), own, &other);
        }
    }

    fn take(&mut self, message: Message) {
        match message {
            Message::Happened(input) => {
                if let Input::Answered { id, .. } = &input {
                    self.calls.remove(id);
                }
                self.handle(input);
            }
            Message::Asked(request, reply) => {
                self.last_ticket += 1;
                let ticket = self.last_ticket;
                self.waiting.insert(ticket, reply);
                self.handle(Input::Asked { ticket, request });
            }
        }
    }

    fn execute_all(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            self.publish();
            self.execute(effect);
        }
        self.publish();
    }

    /// Publishes the newest records. A request is answered only after its change is published.
    fn publish(&self) {
        if let (Some(lease), Some(trust)) = (&self.lease, self.machine.trust())
            && let Some(confirmation) = self.machine.confirmation()
        {
            lease.set_trust(trust, confirmation);
        }
        if let (Some(publisher), Some(view)) = (&self.view, self.machine.view()) {
            publisher.send_if_modified(|known| {
                let is_newer = known.revision != view.revision;
                if is_newer {
                    crate::peers::identities::expect(&view.cluster);
                    known.clone_from(view);
                }
                is_newer
            });
        }
    }

    /// Publishes the status of proxies, slots and sentinels.
    fn publish_status(&mut self) {
        self.publish_status_at = None;
        self.shown.send_replace(Arc::new(Shown {
            proxies: self.machine.proxies(),
            slots: self.machine.slots(),
            sentinels: self.machine.sentinels(),
        }));
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Leader(step) => self.lead(step),
            Effect::Call { id, limit, call } => {
                if let (Some(caller), Some(lease)) = (&self.caller, &self.lease) {
                    let task = lease.spawn(caller.clone().make(id, limit, call));
                    self.calls.insert(id, task.abort_handle());
                }
            }
            Effect::Cancel { id } => {
                if let Some(task) = self.calls.remove(&id) {
                    task.abort();
                }
            }
            Effect::Reply { ticket, reply } => {
                if let Some(waiting) = self.waiting.remove(&ticket) {
                    // The caller may have disconnected.
                    let _ = waiting.send(reply);
                }
            }
            Effect::Recorded(recorded) => {
                self.parts.audit.recorded(&recorded, &self.parts.counters);
            }
            Effect::Count(figure) => {
                let counters = &self.parts.counters;
                match figure {
                    Figure::Adoption => counters.adoptions.inc(),
                    Figure::SlotMoved => counters.slots_moved.inc(),
                    Figure::Promotion => counters.promotions.inc(),
                    Figure::PromotionFailed => counters.promotions_failed.inc(),
                };
            }
        }
    }

    fn close(&mut self) {
        self.closing = Some(tokio::time::Instant::now());
        self.app.set_role(Role::Closed);
        self.tasks.abort_all();
        self.handle(Input::Close);
    }

    /// Expires the leader lease after a refusal, and clears the refusal so that it is handled once.
    fn acknowledge_refusal(&self) {
        if let Some(lease) = &self.lease {
            lease.renew(self.origin);
            lease.clear_refusal();
        }
    }
}

fn machine_settings(settings: &Settings) -> dashboard::Settings {
    dashboard::Settings {
        lease: settings.ha_lease.duration(),
        product: settings.product_name.clone(),
        slots: SLOTS as u16,
        forward_method: settings.migration_method.forward_method(),
        limits: Limits {
            slots: settings.migration_parallel_slots as usize,
            slots_of_pair: settings.migration_parallel_group as usize,
        },
        migrate_max: settings.migration_timeout.duration() + MIGRATE_GRACE,
        sync_parallel: settings.sync_parallel as usize,
        proxy_silent_max: settings.proxy_silent_max.duration(),
        commit_max: COMMIT_WRITES_MAX,
    }
}
