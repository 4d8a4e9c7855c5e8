//! The dashboard as a pure state machine: leadership, records, proxies, migrations, promotions,
//! sync actions, the sentinels' reports, and the jobs that configure servers and sentinels.
//!
//! A dashboard talks to many peers. Any of them may hang, and none may delay the others. With one
//! task per job, shared state would need locks, and no test could replay a sequence of faults. So
//! one value makes all decisions and never blocks. The shell feeds it inputs and executes its
//! effects:
//!
//! 1. [`Dashboard::handle`] for each input that has arrived;
//! 2. [`Dashboard::poll_effect`] until it returns `None`: a batch of inputs yields one commit;
//! 3. wait for the next input, at most until [`Dashboard::poll_timeout`].
//!
//! ```text
//! waiting for the lock --> term written --> records read --> leading --> stepping down --+
//!        ^                                                                               |
//!        +-------------------------------------------------------------------------------+
//! ```
//!
//! All state of a term (`leading`) is created and dropped with that term. Each input first ends a
//! term whose lease has expired, so a process that was suspended sends nothing when it resumes.
//!
//! Invariants: no decision takes effect before it is stored; no call is sent without a valid leader
//! lease; no part is blocked by what another part waits for.

mod batch;
mod calls;
mod commands;
mod context;
mod coverage;
mod effect;
mod fences;
mod health;
mod input;
mod jobs;
mod leading;
mod marks;
mod pinning;
mod promotions;
mod proxies;
mod records;
mod removals;
mod runner;
mod sentinels;
mod slots;
mod starts;
mod sweeps;
mod syncs;
mod trust;
mod view;
mod watchers;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::records::Term;
use codis_core::stamp::ProductId;
use codis_core::time::Time;
use codis_core::write_ack::WriteAck;

use crate::Records;
use crate::leader::{self, Leader};
use crate::placement::spares::Policy;
use crate::placement::succession;
use crate::slots::mover::Limits;
use calls::Calls;
use leading::Leading;

pub use commands::{
    Failover, GroupReport, Query, Readiness, Reading, SentinelCall, ServerCall, ServerReport,
};
pub use effect::{Call, Effect, Figure, ProxyCall, Recorded};
pub use input::{
    Answer, Audit, Behind, Decide, EditError, Input, ProxyAnswer, ProxyFailure, ProxyFigures, Push,
    Reply, Request, Said, StoreFailure, SyncStatus, Task, Ticket, View, Way,
};
pub use jobs::PUSH_MAX;
pub use proxies::ProxyState;
pub use sentinels::SentinelsState;
pub use slots::SlotsState;
pub use trust::{Confirmation, Testimony, Trust, Witness};

/// How long a shutdown waits for pending changes to be stored.
const CLOSE_MAX: Duration = Duration::from_secs(5);
/// A leader releases its holds this long before its lock expires.
const RELEASE_BEFORE: Duration = Duration::from_millis(250);

/// The settings of the state machine.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name of the cluster.
    pub product: String,
    /// The number of slots; simulations use fewer.
    pub slots: u16,
    /// How proxies forward requests for a migrating slot.
    pub forward_method: u8,
    /// Limits on concurrent migrations.
    pub limits: Limits,
    /// How long a migrate command may take.
    pub migrate_max: Duration,
    /// Maximum number of sync actions in flight.
    pub sync_parallel: usize,
    /// A proxy that leaves a call unanswered for this long counts as stalled.
    pub proxy_silent_max: Duration,
    /// Maximum number of changes per commit.
    pub commit_max: usize,
    /// The duration of proxy leases; zero disables them.
    pub lease: Duration,
}

/// The state machine of one dashboard.
#[derive(Debug)]
pub struct Dashboard {
    settings: Settings,
    /// The acknowledgement mode of a product that has none stored.
    write_ack: Option<WriteAck>,
    /// The id for a product that has none.
    new_id: Option<ProductId>,
    /// When lost replicas are replaced.
    spares: Policy,
    now: Time,
    date: String,
    leader: Leader,
    /// The records of the term that is about to begin.
    loaded: Option<Box<Records>>,
    leading: Option<Leading>,
    /// During shutdown, the deadline for ending the term.
    close_at: Option<Time>,
    /// When it has last yielded to a dashboard in an active zone.
    yielded_at: Option<Time>,
    last_call: u64,
    effects: VecDeque<Effect>,
    /// True if an input was handled since effects were last polled.
    is_dirty: bool,
}

impl Dashboard {
    /// Creates a dashboard that immediately tries to become the leader.
    pub fn new(now: Time, settings: Settings) -> Self {
        Self {
            settings,
            write_ack: None,
            new_id: None,
            spares: Policy::default(),
            now,
            date: String::new(),
            leader: Leader::new(now),
            loaded: None,
            leading: None,
            close_at: None,
            yielded_at: None,
            last_call: 0,
            effects: VecDeque::new(),
            is_dirty: true,
        }
    }

    /// Sets the acknowledgement mode of a product that has none stored.
    #[must_use]
    pub const fn with_write_ack(mut self, mode: Option<WriteAck>) -> Self {
        self.write_ack = mode;
        self
    }

    /// Keeps the [stamp](codis_core::stamp) of the records, and compares it with the witnesses. A
    /// product without an id gets the random `new_id`. The shell must send [`Input::Testified`].
    #[must_use]
    pub const fn with_stamps(mut self, new_id: ProductId) -> Self {
        self.new_id = Some(new_id);
        self
    }

    /// Replaces lost replicas with spares. The shell must answer [`Query::Polls`].
    #[must_use]
    pub const fn with_spares(mut self, policy: Policy) -> Self {
        self.spares = policy;
        self
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        self.is_dirty = true;
        if let Input::Renewed(until) = input {
            return self.leader.handle_renewed(until);
        }
        self.leader.handle_timeout(self.now);
        match input {
            Input::Tick | Input::Renewed(_) => {}
            Input::Date(date) => {
                if let Some(leading) = &mut self.leading {
                    leading.cx.date.clone_from(&date);
                }
                self.date = date;
            }
            Input::Locked(outcome) => self.leader.handle_lock(self.now, outcome),
            Input::Fenced(fenced) => self.leader.handle_fenced(fenced),
            Input::Loaded(records) => {
                let is_loaded = records.is_some();
                self.loaded = records;
                self.leader.handle_loaded(self.now, is_loaded);
            }
            Input::SteppedDown => self.leader.handle_stepped_down(),
            Input::Released => self.leader.handle_released(self.now),
            Input::LockLost(why) => self.leader.handle_lost(&why),
            Input::Refused { why, seen } => self.leader.handle_refused(&why, seen),
            Input::Close => self.close(),
            Input::Answered { id, answer } => self.in_term(|it| it.answered(id, answer)),
            Input::Asked { ticket, request } => self.in_term(|it| it.ask(ticket, request)),
            Input::Said(said) => self.in_term(|it| it.handle_said(said)),
            Input::Compared {
                sentinel,
                revision,
                status,
            } => self.in_term(|it| it.watchers.handle_sync_status(sentinel, revision, status)),
            Input::Leasing { floor, .. } if self.term().is_some_and(|it| it < floor.term) => {
                // Another dashboard is the leader, or the store was emptied or restored.
                let why = format!("a sentinel has the slot table {floor}");
                self.leader.handle_refused(&why, Some(floor.term));
            }
            Input::Leasing {
                sentinel,
                leasing,
                floor,
            } => self.in_term(|it| {
                it.witnesses.handle_floor(sentinel.clone(), floor);
                it.coverage.handle_sentinel(sentinel, leasing);
            }),
            Input::Testified(testimony) => {
                self.in_term(|it| it.witnesses.handle(&it.cx, testimony))
            }
            Input::Resolved(names) => self.in_term(|it| {
                let view = it.cx.records.view().clone();
                it.cx.proxies.handle_names(names, &view);
            }),
        }
    }

    /// Handles the offer of the dashboard at `other` to lead. This one is at `own`.
    pub fn handle_offer(&mut self, now: Time, own: &str, other: &str) {
        self.now = self.now.max(now);
        let is_free = |it: &&Leading| it.jobs.are_periodic() && it.promotions.are_idle();
        let leading = self.leading.as_ref().filter(is_free);
        let may_yield = leading.is_some_and(|it| {
            let cluster = it.cx.records.cluster();
            succession::may_yield((self.now, self.yielded_at), cluster, (own, other))
                && it.pinning.is_idle()
        });
        // An input that was not acted on yet may begin a hold.
        let is_calm = !self.is_dirty && self.is_settled() && self.close_at.is_none();
        let is_confirmed = self.trust() == Some(&Trust::Trusted) && self.is_witnessed();
        if may_yield && is_calm && is_confirmed {
            let why = format!("this dashboard is in a standby zone, and {other} is not");
            self.leader.step_aside(&why);
            (self.yielded_at, self.is_dirty) = (Some(self.now), true);
        }
    }

    /// Returns the next effect for the shell to execute.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if self.effects.is_empty() && std::mem::take(&mut self.is_dirty) {
            self.run();
        }
        self.effects.pop_front()
    }

    /// Returns when [`Dashboard::handle`] must be called next, with [`Input::Tick`].
    pub fn poll_timeout(&self) -> Option<Time> {
        let leading = self.leading.as_ref().and_then(Leading::poll_timeout);
        let expiry = self.leader.poll_timeout();
        let has_holds = self.leading.iter().any(|it| it.cx.records.may_release());
        let left = expiry.filter(|_| has_holds).map(|at| at.since(self.now));
        let release = left.map(|left| self.now + left.saturating_sub(RELEASE_BEFORE));
        let all = [expiry, release, leading, self.close_at];
        all.into_iter().flatten().min()
    }

    /// Returns the current term, if this dashboard is the leader.
    pub fn term(&self) -> Option<Term> {
        self.leader.term()
    }

    /// Returns true once the dashboard has shut down and released the lock.
    pub fn is_closed(&self) -> bool {
        self.leader.is_closed()
    }

    /// Returns the newest records, if this dashboard is the leader.
    pub fn view(&self) -> Option<&View> {
        self.leading.as_ref().map(|it| it.cx.records.view())
    }

    /// Returns whether the records are acted on, if this dashboard is the leader.
    pub fn trust(&self) -> Option<&Trust> {
        self.leading.as_ref().map(|it| it.witnesses.trust())
    }

    /// Returns how far the records are confirmed, if this dashboard is the leader.
    pub fn confirmation(&self) -> Option<Confirmation> {
        self.leading.as_ref().map(|it| it.witnesses.confirmation())
    }

    /// Returns true if this dashboard leads, and its records are confirmed.
    pub fn is_witnessed(&self) -> bool {
        self.leading.iter().any(|it| it.witnesses.permit_slots())
    }

    /// Returns true if all decisions are stored.
    pub fn is_settled(&self) -> bool {
        let leading = self.leading.as_ref();
        leading.is_some_and(|it| it.cx.records.is_idle())
    }

    /// Returns the state of each proxy, by token.
    pub fn proxies(&self) -> BTreeMap<String, ProxyState> {
        let leading = self.leading.as_ref();
        leading.map_or_else(BTreeMap::new, |it| it.proxy_states(self.now))
    }

    /// Returns the progress of the migrations.
    pub fn slots(&self) -> SlotsState {
        let leading = self.leading.as_ref();
        leading.map_or_else(SlotsState::default, |it| it.slots.state())
    }

    /// Returns what the sentinels report.
    pub fn sentinels(&self) -> SentinelsState {
        let leading = self.leading.as_ref();
        leading.map_or_else(SentinelsState::default, |it| it.sentinels.state(self.now))
    }

    /// Returns the longest time for which a rolled-back promotion held its slots while it waited
    /// for proxies to confirm the lock.
    pub fn waited_max(&self) -> Duration {
        let leading = self.leading.as_ref();
        leading.map_or(Duration::ZERO, |it| it.promotions.waited_max())
    }

    /// Calls `what` with the state of the current term, if there is one.
    fn in_term(&mut self, what: impl FnOnce(&mut Leading)) {
        let now = self.now;
        if let Some(leading) = self
            .leading
            .as_mut()
            .filter(|_| self.leader.term().is_some())
        {
            leading.cx.now = now;
            what(leading);
        }
    }

    /// Begins the shutdown. Changes that were already requested are stored first.
    fn close(&mut self) {
        match &mut self.leading {
            Some(leading) => {
                leading.close();
                self.close_at = Some(self.now + CLOSE_MAX);
            }
            None => self.leader.handle_close(),
        }
    }

    fn run(&mut self) {
        loop {
            self.leader.handle_timeout(self.now);
            while let Some(effect) = self.leader.poll_effect() {
                self.lead(effect);
            }
            let Some(leading) = &mut self.leading else {
                return;
            };
            let is_expiring = !self.leader.may_act(self.now + RELEASE_BEFORE);
            leading.cx.records.set_expiring(is_expiring);
            leading.run(self.now);
            self.effects.extend(leading.cx.calls.take());
            if let Some(why) = leading.cx.records.take_fenced() {
                self.leader.handle_refused(&why, None);
            } else if leading.cx.records.has_stray_flip() {
                self.leader
                    .step_down("a failed commit of a migration could still take effect");
            } else if self.can_close() {
                self.close_at = None;
                self.leader.handle_close();
            } else {
                return;
            }
        }
    }

    /// Returns true if the shutdown can end the term: all changes are stored, or the deadline has
    /// passed.
    fn can_close(&self) -> bool {
        let is_settled = self.is_settled();
        self.close_at.is_some_and(|at| is_settled || at <= self.now)
    }

    fn lead(&mut self, step: leader::Effect) {
        match &step {
            leader::Effect::Lead(term) => {
                let records = self.loaded.take().unwrap_or_default();
                let (at, calls) = ((self.now, &*self.date), Calls::after(self.last_call));
                let settings = (&self.settings, self.write_ack, self.new_id, self.spares);
                let leading = Leading::new(at, *term, *records, settings, calls);
                self.leading = Some(leading);
            }
            leader::Effect::StepDown(_) => {
                if let Some(leading) = self.leading.take() {
                    self.last_call = leading.cx.calls.last();
                }
                self.close_at = None;
                // Discard the term's calls that were not sent yet.
                let is_call = |effect: &Effect| matches!(effect, Effect::Call { .. });
                self.effects.retain(|effect| !is_call(effect));
            }
            leader::Effect::TryLock
            | leader::Effect::Fence { .. }
            | leader::Effect::Load(_)
            | leader::Effect::Release => {}
        }
        self.effects.push_back(Effect::Leader(step));
    }
}
