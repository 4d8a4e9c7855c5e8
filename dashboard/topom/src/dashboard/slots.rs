//! Migrations: executes what the [`mover`](crate::slots::mover) decides. Each slot has its own
//! effect, so no slot waits for another.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::{Call, Effect as Order, Figure};
use super::input::{Answer, Audit, EditError, View, Way};
use super::proxies::{Over, Waiter};
use super::records::Caller;
use super::sweeps::{SWEEP_MAX, Sweeps};
use super::trust::Witnesses;
use crate::Cluster;
use crate::slots::mover::{Act, Effect, Limits, Mover, Outcome, Progress, Step};

/// How long proxies may take to hold a slot. After that the slot serves as before, and it is tried
/// again later: clients wait for as long as this, not for the slowest proxy.
const PUSH_MAX: Duration = Duration::from_millis(800);
/// How long the masters of a slot may take to show that they can move it.
const CHECK_MAX: Duration = Duration::from_secs(1);
/// How long the copy of a server's slots may take.
const COPY_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// How long clients wait for the last keys of a copy.
const COMPLETE_MAX: Duration = Duration::from_secs(1);
/// How long a source may take to show that it is quiet: it may be searched for keys of the slot.
const QUIESCE_MAX: Duration = Duration::from_secs(600);

/// The published state of the migrations.
#[derive(Clone, Debug, Default)]
pub struct SlotsState {
    /// The one line about all of them that Codis shows.
    pub status: String,
    /// Migrate commands that are out.
    pub commands: usize,
    /// How far each is.
    pub progress: Vec<Progress>,
}

/// All slots.
#[derive(Debug)]
pub(super) struct Slots {
    mover: Mover,
    /// How long a migrate command may take.
    migrate_max: Duration,
    /// The snapshot that each slot's last step is in: what its proxies must hold.
    revisions: BTreeMap<u16, u64>,
    /// The sweeps that have not begun.
    pub sweeps: Sweeps,
    /// Steps whose masters are being asked whether they can move the slot.
    checked: BTreeMap<u16, Step>,
    /// Steps of copied slots whose targets are being searched for keys.
    searched: BTreeMap<u16, Step>,
    /// Calls for copies, by slot.
    copying: BTreeMap<u16, u64>,
    /// Steps that are being stored.
    storing: BTreeMap<u16, Act>,
    done: Vec<(u16, Outcome)>,
    /// The revision of the records that was last checked.
    revision: u64,
    /// The records must be checked again.
    is_stale: bool,
}

impl Slots {
    /// Creates the state without migrations.
    pub(super) fn new(limits: Limits, migrate_max: Duration) -> Self {
        Self {
            mover: Mover::new(limits),
            migrate_max,
            revisions: BTreeMap::new(),
            sweeps: Sweeps::default(),
            checked: BTreeMap::new(),
            searched: BTreeMap::new(),
            copying: BTreeMap::new(),
            storing: BTreeMap::new(),
            done: Vec::new(),
            revision: 0,
            is_stale: false,
        }
    }

    /// Advances all slots that can advance. Returns false if there was nothing to do.
    pub(super) fn run(&mut self, cx: &mut Context, witnesses: &Witnesses) -> bool {
        for (slot, why) in self.sweeps.run(cx, witnesses) {
            self.end(slot, Outcome::Failed(why));
        }
        let view = cx.records.view().clone();
        let is_due = self.mover.poll_timeout().is_some_and(|at| at <= cx.now);
        let is_stale = std::mem::take(&mut self.is_stale);
        if self.done.is_empty() && view.revision == self.revision && !is_due && !is_stale {
            return false;
        }
        self.revision = view.revision;
        // Slots that finished together advance together, so that their changes can share a commit.
        let done = std::mem::take(&mut self.done);
        self.mover.handle_done(cx.now, &view.cluster, done);
        // Those that ended have made room.
        self.mover.handle_cluster(cx.now, &view.cluster);
        while let Some(effect) = self.mover.poll_effect() {
            tracing::debug!(?effect, "migration step");
            self.start(cx, effect);
        }
        true
    }

    /// When to call [`Slots::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let all = [self.mover.poll_timeout(), self.sweeps.poll_timeout()];
        all.into_iter().flatten().min()
    }

    /// What is shown.
    pub(super) fn state(&self) -> SlotsState {
        SlotsState {
            status: self.mover.status().to_owned(),
            commands: self.mover.commands(),
            progress: self.mover.progress(),
        }
    }

    fn start(&mut self, cx: &mut Context, effect: Effect) {
        match effect {
            Effect::Store(step) if step.act == Act::Prepare => {
                // It may have been queued before its masters were asked, and masters change.
                let (slot, seen) = (step.slot(), step.seen.clone());
                self.checked.insert(slot, step);
                let purpose = Purpose::CanMove(slot);
                cx.calls.call(purpose, CHECK_MAX, Call::CanMove(seen));
            }
            Effect::Store(step) => self.store(cx, step),
            Effect::Push { slot } => {
                let newest = cx.records.view().revision;
                let revision = self.revisions.get(&slot).copied().unwrap_or(newest);
                let (who, slots) = (Waiter::Slot(slot), vec![slot]);
                cx.proxies.wait(cx.now, who, slots, revision, PUSH_MAX);
            }
            Effect::Migrate(command) => {
                let purpose = Purpose::Slot(command.slot);
                cx.calls
                    .call(purpose, self.migrate_max, Call::Migrate(command));
            }
            Effect::Sweep { slot, server } => self.sweeps.begin(cx, slot, server),
            Effect::Copy(copy) => self.copy(cx, copy.slot, COPY_MAX, Call::Copy(copy)),
            Effect::Complete(copy) => {
                self.copy(cx, copy.slot, COMPLETE_MAX, Call::Complete(copy));
            }
            Effect::Abandon { slot } => {
                if let Some(call) = self.copying.remove(&slot) {
                    cx.calls.cancel(call);
                }
            }
            Effect::Quiesce { slot, source } => {
                let call = Call::Quiesce { slot, source };
                cx.calls.call(Purpose::Slot(slot), QUIESCE_MAX, call);
            }
        }
    }

    fn copy(&mut self, cx: &mut Context, slot: u16, limit: Duration, call: Call) {
        let id = cx.calls.call(Purpose::Slot(slot), limit, call);
        self.copying.insert(slot, id);
    }

    /// The masters of a slot can move it, or cannot.
    pub(crate) fn handle_checked(&mut self, cx: &mut Context, slot: u16, answer: Answer) {
        let Some(mut step) = self.checked.remove(&slot) else {
            return;
        };
        let Answer::Way(way) = answer else {
            return self.end(slot, Outcome::Failed("no answer in time".to_owned()));
        };
        if !matches!(way, Way::Blocked(_)) {
            self.mover.handle_method(&step.seen, way == Way::Copy);
            // More slots may set out now.
            self.is_stale = true;
        }
        match way {
            Way::Commands => self.store(cx, step),
            Way::Copy => {
                let cluster = cx.records.cluster();
                step.act = Act::Copy;
                if cluster.is_copied(&step.seen) {
                    return self.store(cx, step);
                }
                // Keys that this migration did not put there may be a user's data.
                let server = cluster.master(step.seen.action.target_id).to_owned();
                self.searched.insert(slot, step);
                let call = Call::Search { slot, server };
                cx.calls.call(Purpose::Search(slot), SWEEP_MAX, call);
            }
            Way::Blocked(why) => self.end(slot, Outcome::Failed(why)),
        }
    }

    /// The target of a slot has keys of it, or none.
    pub(crate) fn handle_searched(&mut self, cx: &mut Context, slot: u16, answer: Answer) {
        let Some(step) = self.searched.remove(&slot) else {
            return;
        };
        match answer.of_order() {
            Ok(()) => {
                self.sweeps.handle_empty(slot);
                self.mover.handle_empty(cx.records.cluster(), &step.seen);
                self.store(cx, step);
            }
            Err(why) => self.end(slot, Outcome::Failed(why)),
        }
    }

    /// A step is stored, or is not.
    pub(crate) fn handle_stored(
        &mut self,
        cx: &mut Context,
        slot: u16,
        outcome: Result<View, EditError>,
    ) {
        let act = self.storing.remove(&slot);
        match outcome {
            Ok(view) => {
                if act == Some(Act::Clear) {
                    cx.calls.push(Order::Count(Figure::SlotMoved));
                }
                if let Some(act) = act {
                    self.sweeps.handle_stored(slot, act, &view);
                }
                self.revisions.insert(slot, view.revision);
                self.end(slot, Outcome::Done);
            }
            Err(error) => self.end(slot, Outcome::Failed(error.to_string())),
        }
    }

    /// The proxies that may serve hold a slot, or do not.
    pub(crate) fn handle_pushed(&mut self, slot: u16, over: &Over) {
        let blocking = over.blocking();
        self.end(
            slot,
            if blocking.is_empty() {
                Outcome::Done
            } else {
                Outcome::Failed(format!(
                    "proxy-[{}] resync slots failed: it may serve clients, but does not accept the \
                     slot, and the slot fence does not cover it; repair it, or stop its process \
                     and then remove it (codis-admin proxy remove TOKEN --force)",
                    blocking.join("], proxy-[")
                ))
            },
        );
    }

    /// The sentinels have fenced a held slot, or have not.
    pub(crate) fn handle_fenced(&mut self, slot: u16, result: Result<(), String>) {
        let result =
            result.map_err(|why| format!("{why}; the migration continues by itself when they do"));
        self.end(
            slot,
            result.map_or_else(Outcome::Failed, |()| Outcome::Done),
        );
    }

    /// A server has done its part, or has not.
    pub(super) fn handle(&mut self, slot: u16, answer: Answer) {
        let outcome = match answer {
            Answer::Slot(outcome) => outcome,
            Answer::Stored(_)
            | Answer::Records(_)
            | Answer::Proxy(_)
            | Answer::Identity(_)
            | Answer::Server(_)
            | Answer::Role(_)
            | Answer::Done(_)
            | Answer::Way(_)
            | Answer::Read(_)
            | Answer::Fence(_)
            | Answer::Nothing => Outcome::Failed("no answer in time".to_owned()),
        };
        self.end(slot, outcome);
    }

    fn store(&mut self, cx: &mut Context, step: Step) {
        let (slot, act) = (step.slot(), step.act);
        self.storing.insert(slot, act);
        let audit = Audit::own(format!("slots/action {slot} {act:?}"));
        let decide = Box::new(move |cluster: &Cluster| step.edit(cluster));
        cx.records.ask(Caller::Slot(slot), audit, decide);
    }

    fn end(&mut self, slot: u16, outcome: Outcome) {
        if let Outcome::Failed(why) | Outcome::Lost(why) = &outcome {
            tracing::warn!(slot, why, "migration step failed; retrying");
        }
        self.done.push((slot, outcome));
    }
}
