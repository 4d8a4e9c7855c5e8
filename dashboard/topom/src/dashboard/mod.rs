//! One dashboard as a value: who leads, the records, the proxies, slots on their way, promotions,
//! orders to follow, and what the sentinels say.
//!
//! The problem: a dashboard talks to many peers, any of which may hang, and none may delay the
//! rest. Were each of its jobs a task of its own, what they share would need locks, and no test
//! could put them all through the same bad night twice. The idea: one value decides, and waits for
//! nobody. The shell feeds it with what happened and carries out what it orders:
//!
//! 1. [`Dashboard::handle`] for each input that has arrived;
//! 2. [`Dashboard::poll_effect`] until there is none: what several inputs change is one commit;
//! 3. wait for the next input, at most until [`Dashboard::poll_timeout`].
//!
//! ```text
//! waiting for the lock --> term written --> records read --> leading --> stepping down --+
//!        ^                                                                               |
//!        +-------------------------------------------------------------------------------+
//! ```
//!
//! What belongs to a term (`leading`) begins and ends with it. Each input first ends a term whose
//! lease is over, so a process that was stopped orders nothing when it goes on.
//!
//! Invariants: nothing is acted on before it is stored; no order leaves without a lease; no part
//! waits for what another part waits for.

mod batch;
mod calls;
mod context;
mod coverage;
mod effect;
mod fences;
mod health;
mod input;
mod leading;
mod marks;
mod promotions;
mod proxies;
mod records;
mod removals;
mod sentinels;
mod slots;
mod starts;
mod syncs;
mod watchers;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::records::Term;
use codis_core::time::Time;

use crate::Records;
use crate::leader::{self, Leader};
use crate::mover::Limits;
use calls::Calls;
use leading::Leading;

pub use effect::{Call, Edited, Effect, Figure, ProxyCall, Recorded};
pub use input::{
    Answer, Audit, Behind, Decide, EditError, Input, ProxyAnswer, ProxyFailure, ProxyFigures, Push,
    Reply, Request, Said, StoreFailure, SyncStatus, Ticket, View, Way,
};
pub use proxies::ProxyState;
pub use sentinels::SentinelsState;
pub use slots::SlotsState;

/// How long what was asked for may take to be stored at the end.
const CLOSE_MAX: Duration = Duration::from_secs(5);

/// How a dashboard is set.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name of the cluster.
    pub product: String,
    /// How many slots there are; a simulation does with fewer.
    pub slots: u16,
    /// How proxies pass requests on for a slot that migrates.
    pub forward_method: u8,
    /// Slots that may be under way.
    pub limits: Limits,
    /// How long a migrate command may take.
    pub migrate_max: Duration,
    /// Orders to follow that are out at a time.
    pub sync_parallel: usize,
    /// A proxy that leaves a call without an answer for so long is stopped.
    pub proxy_silent_max: Duration,
    /// Changes that go into one commit.
    pub commit_max: usize,
    /// How long leases of proxies last; zero is off.
    pub lease: Duration,
}

/// One dashboard.
#[derive(Debug)]
pub struct Dashboard {
    settings: Settings,
    now: Time,
    date: String,
    leader: Leader,
    /// The records of the term that is about to begin.
    loaded: Option<Box<Records>>,
    leading: Option<Leading>,
    /// At the latest the last term ends then.
    close_at: Option<Time>,
    last_call: u64,
    effects: VecDeque<Effect>,
    /// Something happened since effects were polled.
    is_touched: bool,
}

impl Dashboard {
    /// A dashboard that does not lead yet, and tries to at once.
    pub fn new(now: Time, settings: Settings) -> Self {
        Self {
            settings,
            now,
            date: String::new(),
            leader: Leader::new(now),
            loaded: None,
            leading: None,
            close_at: None,
            last_call: 0,
            effects: VecDeque::new(),
            is_touched: true,
        }
    }

    /// Takes in what happened.
    pub fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        self.is_touched = true;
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
                // The store was emptied or restored, if no other dashboard leads.
                let why = format!("a sentinel has the slot table {floor}");
                self.leader.handle_refused(&why, Some(floor.term));
            }
            Input::Leasing {
                sentinel, leasing, ..
            } => self.in_term(|it| it.coverage.handle_sentinel(sentinel, leasing)),
            Input::Resolved(names) => self.in_term(|it| {
                let view = it.cx.records.view().clone();
                it.cx.proxies.handle_names(names, &view);
            }),
        }
    }

    /// The next order to the shell.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if self.effects.is_empty() && std::mem::take(&mut self.is_touched) {
            self.run();
        }
        self.effects.pop_front()
    }

    /// When to call [`Dashboard::handle`] at the latest, with [`Input::Tick`].
    pub fn poll_timeout(&self) -> Option<Time> {
        let leading = self.leading.as_ref().and_then(Leading::poll_timeout);
        let all = [self.leader.poll_timeout(), leading, self.close_at];
        all.into_iter().flatten().min()
    }

    /// The term that it leads under.
    pub fn term(&self) -> Option<Term> {
        self.leader.term()
    }

    /// Whether it has ended and holds nothing.
    pub fn is_closed(&self) -> bool {
        self.leader.is_closed()
    }

    /// The newest records, if it leads.
    pub fn view(&self) -> Option<&View> {
        self.leading.as_ref().map(|it| it.cx.records.view())
    }

    /// Whether all that was decided is stored.
    pub fn is_settled(&self) -> bool {
        let leading = self.leading.as_ref();
        leading.is_some_and(|it| it.cx.records.is_idle())
    }

    /// How far each proxy is, by token.
    pub fn proxies(&self) -> BTreeMap<String, ProxyState> {
        let leading = self.leading.as_ref();
        leading.map_or_else(BTreeMap::new, |it| it.cx.proxies.states(self.now))
    }

    /// How far the slots on their way are.
    pub fn slots(&self) -> SlotsState {
        let leading = self.leading.as_ref();
        leading.map_or_else(SlotsState::default, |it| it.slots.state())
    }

    /// What the sentinels say.
    pub fn sentinels(&self) -> SentinelsState {
        let leading = self.leading.as_ref();
        leading.map_or_else(SentinelsState::default, |it| it.sentinels.state(self.now))
    }

    /// For how long a promotion that was undone held its slots, at most, for proxies that did not
    /// take the lock.
    pub fn waited_max(&self) -> Duration {
        let leading = self.leading.as_ref();
        leading.map_or(Duration::ZERO, |it| it.promotions.waited_max())
    }

    /// Hands something to what belongs to the term, if there is one.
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

    /// Ends for good: what was asked for before is stored first.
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
            leading.run(self.now);
            self.effects.extend(leading.cx.calls.take());
            if let Some(why) = leading.cx.records.take_fenced() {
                self.leader.handle_refused(&why, None);
            } else if self.is_over() {
                self.close_at = None;
                self.leader.handle_close();
            } else {
                return;
            }
        }
    }

    /// Whether the last term can end: all is stored, or it takes too long.
    fn is_over(&self) -> bool {
        let is_settled = self.is_settled();
        self.close_at.is_some_and(|at| is_settled || at <= self.now)
    }

    fn lead(&mut self, step: leader::Effect) {
        match &step {
            leader::Effect::Lead(term) => {
                let records = self.loaded.take().unwrap_or_default();
                let (at, calls) = ((self.now, &*self.date), Calls::after(self.last_call));
                let leading = Leading::new(at, *term, *records, &self.settings, calls);
                self.leading = Some(leading);
            }
            leader::Effect::StepDown(_) => {
                if let Some(leading) = self.leading.take() {
                    self.last_call = leading.cx.calls.last();
                }
                self.close_at = None;
                // Nothing leaves that belongs to the term.
                let is_order = |effect: &Effect| matches!(effect, Effect::Call { .. });
                self.effects.retain(|effect| !is_order(effect));
            }
            leader::Effect::TryLock
            | leader::Effect::Fence { .. }
            | leader::Effect::Load(_)
            | leader::Effect::Release => {}
        }
        self.effects.push_back(Effect::Leader(step));
    }
}
