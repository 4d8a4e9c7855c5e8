//! The owner of the dashboard's machine.
//!
//! One task feeds [`Dashboard`] with what happens, and carries out what it orders. It waits for no
//! peer: each call is a task of its own, which ends with the term, and its answer comes back as an
//! input. Inputs that have arrived together are handed over together, so that what they change
//! becomes one commit.

mod leading;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use codis_coordinator::{COMMIT_WRITES_MAX, Lock, Shared};
use codis_core::model::Topom;
use codis_core::slot::SLOTS;
use codis_core::time::Time;
use codis_runtime::host;
use codis_runtime::shutdown::Shutdown;
use codis_topom::Dashboard;
use codis_topom::dashboard::{self, Effect, Figure, Input, Reply, Ticket, View};
use codis_topom::mover::Limits;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::api::{App, Role};
use crate::audit::AuditLog;
use crate::calls::Caller;
use crate::config::Settings;
use crate::counters::Counters;
use crate::lease::Lease;
use crate::standby::Standby;
use crate::state::{Message, QUEUE_MAX, Shown};
use crate::store::{Fence, Store};
use crate::timer::sleep_until;
use leading::Work;

/// How often it is looked to when the lock is held.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long the end may take in all.
const END_MAX: Duration = Duration::from_secs(12);
/// How old may be what is shown beside the records.
const SHOWN_EVERY: Duration = Duration::from_millis(50);
/// How often the date is set.
const DATE_EVERY: Duration = Duration::from_millis(500);
/// What a migrate command may take longer than the migration itself.
const MIGRATE_GRACE: Duration = Duration::from_secs(5);

/// What a dashboard is made of.
#[derive(Debug)]
pub struct Parts {
    /// The settings.
    pub settings: Settings,
    /// Who it is.
    pub model: Topom,
    /// Where the records are.
    pub coordinator: Shared,
    /// The counters.
    pub counters: Counters,
    /// The audit log.
    pub audit: AuditLog,
    /// What it is while it does not lead.
    pub standby: Arc<Standby>,
}

/// Drives one [`Dashboard`].
pub struct Owner {
    parts: Parts,
    app: App,
    leads: watch::Sender<bool>,
    origin: Instant,
    machine: Dashboard,
    dated: Option<Instant>,
    /// Where messages come in.
    messages: mpsc::Receiver<Message>,
    sender: mpsc::Sender<Message>,
    /// Who waits for an answer.
    waiting: HashMap<Ticket, oneshot::Sender<Reply>>,
    last_ticket: Ticket,
    /// Calls that are out.
    calls: HashMap<u64, AbortHandle>,
    lock: Option<Lock>,
    /// The record of the last leader, as it was when the lock was taken.
    last: Option<Vec<u8>>,
    fence: Option<Fence>,
    store: Option<Store>,
    lease: Option<Lease>,
    /// Makes the calls, while this dashboard leads.
    caller: Option<Arc<Caller>>,
    tasks: JoinSet<()>,
    view: Option<watch::Sender<View>>,
    shown: watch::Sender<Arc<Shown>>,
    show_at: Option<tokio::time::Instant>,
    /// What kept this one from the lock, as it was logged last.
    said: String,
    work: Option<Work>,
    closing: Option<tokio::time::Instant>,
    outcome: anyhow::Result<()>,
}

impl Owner {
    /// A dashboard that does not lead yet; `leads` gets each change of that.
    pub fn new(parts: Parts, app: App, leads: watch::Sender<bool>) -> Self {
        let (sender, messages) = mpsc::channel(QUEUE_MAX);
        Self {
            machine: Dashboard::new(Time::ZERO, machine_settings(&parts.settings)),
            parts,
            app,
            leads,
            origin: Instant::now(),
            dated: None,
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
            show_at: None,
            said: String::new(),
            work: None,
            closing: None,
            outcome: Ok(()),
        }
    }

    /// Leads and stands by until the stop is requested. That is a task beside the calls that it
    /// makes: else each answer would wake another thread.
    ///
    /// It fails when a part of the dashboard broke: one that looks alive and does nothing is worse
    /// than none.
    pub fn start(self, shutdown: Shutdown) -> JoinHandle<anyhow::Result<()>> {
        tokio::spawn(async move { self.run(&shutdown).await })
    }

    async fn run(mut self, shutdown: &Shutdown) -> anyhow::Result<()> {
        let mut arrived = Vec::new();
        loop {
            self.carry_out_all();
            if self.machine.is_closed() {
                break;
            }
            let timeout = self.machine.poll_timeout();
            let timeout = timeout.map(|at| (self.origin + at.since_origin()).into());
            let end = self.closing.map(|since| since + END_MAX);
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
                    // It is dropped at once: it may not be renewed, and says the same again.
                    self.lock = None;
                    self.handle(Input::LockLost(why));
                }
                refused = leading::refused(self.lease.as_ref()) => {
                    let (why, seen) = (refused.why, refused.seen);
                    self.handle(Input::Refused { why, seen });
                    self.lease_is_heard();
                }
                why = leading::broken(&mut self.tasks),
                    if self.closing.is_none() =>
                {
                    self.outcome = Err(anyhow!("{why}"));
                    self.close();
                }
                () = sleep_until(timeout) => self.handle(Input::Tick),
                () = leading::look_again(self.lock.as_ref()) => self.handle(Input::Tick),
                () = sleep_until(self.show_at) => self.show(),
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

    /// Takes in what happened. How long the lock is held is looked up first: a process that was
    /// stopped finds its term over.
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
        if self.dated.is_none_or(|at| at.elapsed() >= DATE_EVERY) {
            self.dated = Some(Instant::now());
            self.machine.handle(now, Input::Date(host::now_rfc3339()));
        }
        self.machine.handle(now, input);
        if self.caller.is_some() {
            let soon = tokio::time::Instant::now() + SHOWN_EVERY;
            self.show_at.get_or_insert(soon);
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

    fn carry_out_all(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            self.publish();
            self.carry_out(effect);
        }
        self.publish();
    }

    /// Publishes the newest records: a request is answered after its change is published.
    fn publish(&self) {
        if let (Some(publisher), Some(view)) = (&self.view, self.machine.view()) {
            publisher.send_if_modified(|known| {
                let is_newer = known.revision != view.revision;
                if is_newer {
                    known.clone_from(view);
                }
                is_newer
            });
        }
    }

    /// Publishes what is shown beside them.
    fn show(&mut self) {
        self.show_at = None;
        self.shown.send_replace(Arc::new(Shown {
            proxies: self.machine.proxies(),
            slots: self.machine.slots(),
            sentinels: self.machine.sentinels(),
        }));
    }

    fn carry_out(&mut self, effect: Effect) {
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
                    // A caller that went away needs no answer.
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

    /// A lease that is refused is over: nothing more is asked of it.
    fn lease_is_heard(&self) {
        if let Some(lease) = &self.lease {
            lease.renew(self.origin);
            lease.hear();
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
