//! The one owner of the records.
//!
//! A change is a decision: a function of the records. Decisions wait in one queue, so they never
//! race and writes keep their order. Readers use the newest snapshot. After a failed commit the
//! contents of the store are unknown, so all records are reloaded before the next decision.
//!
//! Only the release of holds overtakes the queue, so that clients do not wait for a lost store.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use codis_core::backoff::Backoff;
use codis_core::records::Term;
use codis_core::stamp::ProductId;
use codis_core::time::Time;

use super::batch::{Asked, Batch};
use super::calls::{Calls, Purpose};
use super::effect::{Call, Effect};
use super::fences::Held;
use super::input::{Answer, Audit, Decide, EditError, StoreFailure, Ticket, View};
use crate::Edit;
use crate::{Change, Cluster, Records};

/// How long one commit or one reading of all records may take.
const STORE_MAX: Duration = Duration::from_secs(30);
/// How long a hold waits at least for the commit of other records.
const STALL_MIN: Duration = Duration::from_secs(1);
/// The first pause before a reload after a failed commit.
const RELOAD_MIN: Duration = Duration::from_millis(100);
/// The longest of them.
const RELOAD_MAX: Duration = Duration::from_secs(5);

/// Who waits for a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Caller {
    /// A request.
    Ticket(Ticket),
    /// A request that repairs the records.
    Recovery(Ticket),
    /// Such a request whose result an operator declares current.
    Confirmation(Ticket),
    /// The step of a slot.
    Slot(u16),
    /// The promotion of a group.
    Promotion(u32),
    /// An order to follow, for this server.
    Sync(String),
    /// The start of a proxy.
    Start(u64),
    /// The removal of a proxy.
    Removal(String),
    /// The master of a group that the sentinels name.
    Adoption(u32),
    /// Such an adoption against a record of the same epoch.
    Overruling(u32),
    /// A group whose record names another master than its topology.
    Drift(u32),
    /// The slot fence.
    Fence,
    /// The change of pins.
    Pins,
    /// A job.
    Job(u64),
    /// No caller waits: the change is retried when it is due.
    Nobody(&'static str),
}

impl Caller {
    /// Returns true if the change repairs the records.
    pub(crate) const fn repairs(&self) -> bool {
        matches!(self, Self::Recovery(_) | Self::Confirmation(_))
    }
}

/// The outcome of a change.
#[derive(Debug)]
pub(crate) struct Ended {
    /// Who asked for it.
    pub caller: Caller,
    /// The snapshot that has it, or why not.
    pub outcome: Result<View, EditError>,
}

enum Waiting {
    Edit(Asked),
    /// A reload, and whether it has begun.
    Reload(Caller, bool),
}

enum Work {
    Idle,
    Reloading,
    Storing(Batch),
}

/// The owner.
pub(super) struct Owner {
    view: View,
    commit_max: usize,
    queue: VecDeque<Waiting>,
    work: Work,
    work_began: Time,
    /// Twice the time of the last commit, so that slots also migrate with a slow store.
    stall_max: Duration,
    /// The holds that a commit ends if it takes effect, which it may even after an error.
    submitted: BTreeSet<Held>,
    /// The term is about to end, so the result of a commit would stay unknown.
    is_expiring: bool,
    has_stray_flip: bool,
    /// The store may hold something else.
    dirty: bool,
    reload: Backoff,
    reload_at: Option<Time>,
    ended: VecDeque<Ended>,
    fenced: Option<String>,
    /// The id for a product that has none. Without it no stamp is kept.
    new_id: Option<ProductId>,
    /// Why nothing but a recovery may be stored.
    refusal: Option<String>,
}

impl fmt::Debug for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (revision, waiting) = (self.view.revision, self.queue.len());
        let dirty = if self.dirty { ", dirty" } else { "" };
        write!(f, "revision {revision}, {waiting} waiting{dirty}")
    }
}

impl Owner {
    /// The owner of what was read; a commit has `commit_max` changes, and more of one decision.
    pub(super) fn new(term: Term, records: Records, commit_max: usize) -> Self {
        let Term(seed) = term;
        let cluster = Arc::new(Cluster::load(records));
        Self {
            view: View::first(term, cluster),
            commit_max,
            queue: VecDeque::new(),
            work: Work::Idle,
            work_began: Time::ZERO,
            stall_max: STALL_MIN,
            submitted: BTreeSet::new(),
            is_expiring: false,
            has_stray_flip: false,
            dirty: false,
            reload: Backoff::new(RELOAD_MIN, RELOAD_MAX, seed),
            reload_at: None,
            ended: VecDeque::new(),
            fenced: None,
            new_id: None,
            refusal: None,
        }
    }

    /// Sets the id for a product that has none. With `None`, commits leave the stamp unchanged.
    pub(crate) const fn keep_stamp(&mut self, new_id: Option<ProductId>) {
        self.new_id = new_id;
    }

    /// Refuses all changes but a recovery for this reason, or accepts them again.
    pub(crate) fn set_refusal(&mut self, why: Option<String>) {
        self.refusal = why;
    }

    /// The newest snapshot.
    pub(super) const fn view(&self) -> &View {
        &self.view
    }

    /// The newest records.
    pub(super) const fn cluster(&self) -> &Arc<Cluster> {
        &self.view.cluster
    }

    /// Queues a decision.
    pub(super) fn ask(&mut self, caller: Caller, audit: Audit, decide: Decide) {
        self.queue.push_back(Waiting::Edit(Asked {
            caller,
            audit,
            decide,
        }));
    }

    /// Queues an internal decision whose result is only logged.
    pub(super) fn note(
        &mut self,
        what: &'static str,
        audit: String,
        decide: impl FnOnce(&Cluster) -> Edit + Send + 'static,
    ) {
        let caller = Caller::Nobody(what);
        self.ask(caller, Audit::own(audit), Box::new(decide));
    }

    /// Queues a reload of all records.
    pub(super) fn reload(&mut self, caller: Caller) {
        self.queue.push_back(Waiting::Reload(caller, false));
    }

    /// Whether nothing waits or is being stored, and what is stored is known.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.work, Work::Idle) && self.queue.is_empty() && !self.dirty
    }

    /// Whether [`Owner::run`] has something to do now.
    pub(crate) fn has_work(&self) -> bool {
        self.may_begin() && !self.queue.is_empty()
    }

    /// The next change that has ended.
    pub(crate) fn next_ended(&mut self) -> Option<Ended> {
        self.ended.pop_front()
    }

    /// Why another dashboard leads, if the store says so.
    pub(crate) const fn take_fenced(&mut self) -> Option<String> {
        self.fenced.take()
    }

    /// When to call [`Owner::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        match self.work {
            Work::Idle => self.reload_at.filter(|_| !self.is_expiring),
            Work::Reloading | Work::Storing(_) => {
                self.may_release().then(|| self.work_began + self.stall_max)
            }
        }
    }

    /// Sets whether the leader's lock is about to expire.
    pub(crate) const fn set_expiring(&mut self, is_expiring: bool) {
        self.is_expiring = is_expiring;
    }

    /// Returns true if a flip has failed and was not found in the store. It may still arrive there,
    /// and only a new term excludes that, so this term must not release its slot.
    pub(crate) const fn has_stray_flip(&self) -> bool {
        self.has_stray_flip
    }

    const fn may_begin(&self) -> bool {
        matches!(self.work, Work::Idle) && !self.is_expiring && !self.has_stray_flip
    }

    /// Returns true if a hold can end without the store.
    pub(crate) fn may_release(&self) -> bool {
        holds(self.cluster()).any(|it| !self.submitted.contains(&it))
    }

    /// Ends all such holds. The steps that need them are refused when their turn comes.
    fn release(&mut self) {
        let releases: Vec<Change> = holds(self.cluster())
            .filter(|it| !self.submitted.contains(it))
            .map(|it| match it {
                Held::Slot(slot) => Change::Hold { slot, held: false },
                Held::All => Change::HoldAll(false),
            })
            .collect();
        let count = releases.len();
        tracing::warn!(count, "the coordinator does not respond; releasing holds");
        let mut cluster = Cluster::clone(self.cluster());
        releases.iter().for_each(|change| cluster.apply(change));
        self.view = self.view.next(Arc::new(cluster));
        if let Work::Storing(batch) = &mut self.work {
            batch.rebase(self.view.clone(), &releases);
        }
    }

    /// Starts the next commit or reload.
    pub(super) fn run(&mut self, now: Time, calls: &mut Calls) {
        let is_stalled =
            !matches!(self.work, Work::Idle) && now >= self.work_began + self.stall_max;
        let has_failed = matches!(self.work, Work::Idle) && self.dirty;
        if (is_stalled || has_failed || self.is_expiring) && self.may_release() {
            self.release();
        }
        while self.may_begin() {
            self.work_began = now;
            let cluster = &self.view.cluster;
            self.submitted
                .retain(|held| holds(cluster).any(|it| it == *held));
            if let Some(Waiting::Reload(_, has_begun)) = self.queue.front_mut() {
                if *has_begun && !self.dirty {
                    let view = self.view.clone();
                    self.end_first(Ok(view));
                    continue;
                }
                *has_begun = true;
                self.dirty = true;
            }
            let is_due = self.reload_at.is_some_and(|at| at <= now);
            if self.dirty && (is_due || !self.queue.is_empty()) {
                self.work = Work::Reloading;
                calls.call(Purpose::Records, STORE_MAX, Call::Load);
            } else if self.queue.is_empty() {
                if self.dirty && self.reload_at.is_none() {
                    self.reload_at = Some(now + self.reload.next_delay());
                }
                return;
            } else {
                self.commit(now, calls);
            }
        }
    }

    /// Stores what waits.
    fn commit(&mut self, now: Time, calls: &mut Calls) {
        let mut batch = Batch::over(now, self.view.clone());
        let derived = 1 + usize::from(self.new_id.is_some());
        while batch.len() < self.commit_max.saturating_sub(derived).max(1)
            && let Some(waiting) = self.queue.pop_front()
        {
            match waiting {
                Waiting::Edit(asked) => self.ended.extend(match &self.refusal {
                    Some(why) if !asked.caller.repairs() => Some(Ended {
                        caller: asked.caller,
                        outcome: Err(EditError::Store(why.clone())),
                    }),
                    Some(_) | None => batch.add(asked),
                }),
                reload @ Waiting::Reload(..) => {
                    self.queue.push_front(reload);
                    break;
                }
            }
        }
        if batch.is_empty() {
            return;
        }
        batch.close(self.new_id);
        if batch.changes().iter().any(Change::is_stored) {
            for change in batch.changes() {
                if let Change::PutSlot(slot) = change {
                    self.submitted.insert(Held::Slot(slot.id));
                } else if let Change::PutPins(_) = change {
                    self.submitted.insert(Held::All);
                }
            }
            let changes = batch.changes().into();
            calls.call(Purpose::Records, STORE_MAX, Call::Commit(changes));
            self.work = Work::Storing(batch);
        } else {
            self.stored(now, batch, calls);
        }
    }

    /// The store has answered, or has not in time.
    pub(super) fn handle(&mut self, now: Time, answer: Answer, calls: &mut Calls) {
        match (std::mem::replace(&mut self.work, Work::Idle), answer) {
            (Work::Idle, _) => {}
            (Work::Reloading, Answer::Records(Ok(records))) => self.reloaded(*records),
            (Work::Reloading, Answer::Records(Err(failure))) => self.not_reloaded(&failure),
            (Work::Reloading, _) => self.not_reloaded(&timed_out("load records")),
            (Work::Storing(batch), Answer::Stored(Ok(()))) => {
                self.stall_max = STALL_MIN.max(now.since(self.work_began) * 2);
                self.stored(now, batch, calls);
            }
            (Work::Storing(batch), Answer::Stored(Err(failure))) => {
                self.not_stored(now, batch, failure, calls);
            }
            (Work::Storing(batch), _) => {
                self.not_stored(now, batch, timed_out("commit"), calls);
            }
        }
    }

    fn stored(&mut self, now: Time, batch: Batch, calls: &mut Calls) {
        let (view, recorded, ended) = batch.stored(now);
        self.view = view;
        self.ended.extend(ended);
        calls.push(Effect::Recorded(recorded));
    }

    fn not_stored(&mut self, now: Time, batch: Batch, failure: StoreFailure, calls: &mut Calls) {
        self.dirty = true;
        self.note_fenced(&failure);
        let (recorded, ended) = batch.failed(now, failure);
        self.ended.extend(ended);
        calls.push(Effect::Recorded(recorded));
    }

    fn reloaded(&mut self, records: Records) {
        let mut cluster = Cluster::load(records);
        cluster.keep_what_is_not_stored(&self.view.cluster);
        self.has_stray_flip = cluster.held_slots().any(|id| {
            let is_copied = cluster.slot(id).is_ok_and(|it| cluster.is_copied(it));
            is_copied && self.submitted.contains(&Held::Slot(id))
        });
        self.dirty = false;
        self.reload.reset();
        self.reload_at = None;
        if cluster != *self.view.cluster {
            self.view = self.view.next(Arc::new(cluster));
            tracing::info!(revision = self.view.revision, "records reloaded");
        }
    }

    /// Fails the first waiting request; the next one tries again.
    fn not_reloaded(&mut self, failure: &StoreFailure) {
        let (text, cause) = (&failure.text, &failure.cause);
        tracing::error!(cause, "{text}");
        self.reload_at = None;
        self.note_fenced(failure);
        self.end_first(Err(EditError::Store(failure.text.clone())));
    }

    fn end_first(&mut self, outcome: Result<View, EditError>) {
        if let Some(first) = self.queue.pop_front() {
            let (Waiting::Edit(Asked { caller, .. }) | Waiting::Reload(caller, _)) = first;
            self.ended.push_back(Ended { caller, outcome });
        }
    }

    fn note_fenced(&mut self, failure: &StoreFailure) {
        if failure.is_fenced {
            let why = format!("{}: {}", failure.text, failure.cause);
            self.fenced.get_or_insert(why);
        }
    }
}

fn holds(cluster: &Cluster) -> impl Iterator<Item = Held> {
    let all = cluster.is_all_held().then_some(Held::All);
    cluster.held_slots().map(Held::Slot).chain(all)
}

fn timed_out(what: &str) -> StoreFailure {
    StoreFailure {
        text: format!("store: {what} failed"),
        cause: "no answer in time".to_owned(),
        is_fenced: false,
    }
}
