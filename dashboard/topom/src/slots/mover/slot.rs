//! The state machine of one migrating slot. Its record decides the next step.

use std::time::Duration;

use codis_core::copy::Mark;
use codis_core::model::{ActionState, SlotMapping};
use codis_core::time::Time;

use super::copy::Copy;
use super::gates::Gates;
use super::{Act, Effect, Step, plan};
use crate::Cluster;

/// The pause after the first failure of a slot; it doubles with each further one.
pub(crate) const RETRY_MIN: Duration = Duration::from_millis(500);
/// The longest pause.
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(10);

/// How long the old owner keeps the keys of a copied slot. With `appendfsync everysec` the new
/// owner has written them to disk by then.
const SWEEP_AFTER: Duration = Duration::from_secs(2);

/// The effect that a slot waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// No effect is in flight; the record decides the next step.
    Open,
    Storing(Act),
    Pushing,
    Moving {
        source: u32,
        target: u32,
    },
    Quiescing,
    /// Outdated keys are being deleted.
    Sweeping,
    Copying,
    Completing,
    Waiting {
        until: Time,
    },
}

/// A migrating slot.
#[derive(Debug)]
pub(crate) struct Move {
    pub state: State,
    /// The proxies have confirmed the newest form of the slot.
    pub confirmed: bool,
    /// The hold must end before the next step.
    pub releasing: bool,
    /// The master whose keys are being migrated; `db` is its current database.
    pub source: String,
    pub db: u32,
    /// The source has no keys left.
    pub drained: bool,
    /// No earlier migrate command can still be running.
    pub quiet: bool,
    /// The group that has all keys, if the source has no migrate commands.
    pub stranded: Option<u32>,
    /// The state of the copy, if the slot migrates by copying.
    pub copy: Copy,
    /// The mark of the complete copy, which the flip stores.
    pub mark: Option<Mark>,
    /// The masters of the owner and of the target that the copy is valid for.
    pub masters: [String; 2],
    /// The group whose outdated keys are being deleted; `swept` is the one where that has finished.
    pub sweeping: Option<u32>,
    pub swept: Option<u32>,
    /// The queue index of the action that `failures` and `error` belong to; 0 for none.
    pub action: u64,
    pub failures: u32,
    pub left: Option<u64>,
    pub error: String,
    /// The last failure was that of the step that starts the migration.
    pub failed_to_start: bool,
}

impl Default for Move {
    fn default() -> Self {
        Self {
            state: State::Open,
            confirmed: false,
            releasing: false,
            source: String::new(),
            db: 0,
            drained: false,
            quiet: false,
            stranded: None,
            copy: Copy::Stale,
            mark: None,
            masters: [String::new(), String::new()],
            sweeping: None,
            swept: None,
            action: 0,
            failures: 0,
            left: None,
            error: String::new(),
            failed_to_start: false,
        }
    }
}

/// The next step of a slot.
pub(crate) enum Next {
    Do(Effect),
    /// A migrate command, as soon as both groups are free for it.
    Command,
    /// Nothing to do until another slot or the records change.
    Wait,
    End,
}

impl Move {
    /// Decides the next step. Only migrate commands are started elsewhere.
    pub(super) fn next(
        &mut self,
        cluster: &Cluster,
        record: &SlotMapping,
        gates: &mut Gates,
    ) -> Next {
        let held = cluster.is_held(record.id);
        if self.releasing && held {
            return self.store(record, Act::Release);
        }
        self.releasing = false;
        // The old keys may be the last copy, so a slot migrates again only after their sweep.
        let is_unswept = || cluster.slot_actions().mark(record.id).is_some();
        if record.action.state == ActionState::Pending && is_unswept() {
            self.copy = Copy::Stale;
            return self.clean(cluster, record);
        }
        if record.action.state == ActionState::Nothing {
            self.copy = Copy::Stale;
        } else {
            // The new migration may leave outdated keys again.
            self.swept = None;
        }
        let cancelled = cluster.is_cancelled(record);
        match record.action.state {
            ActionState::Nothing => self.clean(cluster, record),
            ActionState::Pending if plan::may_start(cluster, record) => {
                self.store(record, Act::Prepare)
            }
            ActionState::Pending => Next::End,
            ActionState::Preparing if cluster.is_copied(record) => {
                self.copy(cluster, record, gates)
            }
            ActionState::Preparing => self.locked(record, held, Act::Prepared),
            ActionState::Prepared if cancelled => self.store(record, Act::TurnRound),
            ActionState::Prepared => self.store(record, Act::Migrate),
            ActionState::Migrating | ActionState::Finished if cancelled => {
                self.turn_round(cluster, record, held)
            }
            ActionState::Migrating if held => self.store(record, Act::Release),
            ActionState::Migrating => {
                self.check_source(cluster.master(record.group_id));
                if self.drained {
                    self.store(record, Act::Finish)
                } else {
                    Next::Command
                }
            }
            ActionState::Finished if held => self.store(record, Act::Release),
            ActionState::Finished if self.confirmed => self.store(record, Act::Clear),
            ActionState::Finished => self.push(record),
            // These are states of servers, never of slots.
            ActionState::Syncing | ActionState::Synced | ActionState::SyncedFailed => Next::End,
        }
    }

    /// Reverses a migration. Both groups may have keys, so all proxies are locked before the
    /// direction changes. If the source cannot migrate keys, the slot is assigned to the group that
    /// has them.
    fn turn_round(&mut self, cluster: &Cluster, record: &SlotMapping, held: bool) -> Next {
        if let Some(group) = self.stranded.take() {
            // If the store fails, the source is checked again.
            self.quiet = false;
            return self.store(record, Act::Settle { group });
        }
        let source = cluster.master(record.group_id);
        if !self.quiet && !source.is_empty() {
            self.state = State::Quiescing;
            return Next::Do(Effect::Quiesce {
                slot: record.id,
                source: source.to_owned(),
            });
        }
        self.locked(record, held, Act::TurnRound)
    }

    /// Stores `then` as soon as all proxies that can serve have confirmed the lock.
    fn locked(&mut self, record: &SlotMapping, held: bool, then: Act) -> Next {
        match (held, self.confirmed) {
            (false, _) => self.store(record, Act::Hold),
            (true, false) => self.push(record),
            (true, true) => self.store(record, then),
        }
    }

    /// Restarts at the first database if the source has a new master: after a failover it may still
    /// have keys that the old master had migrated.
    fn check_source(&mut self, master: &str) {
        if master.is_empty() {
            self.drained = true;
        } else if self.source != master {
            master.clone_into(&mut self.source);
            (self.db, self.left, self.drained) = (0, None, false);
        }
    }

    pub(super) fn store(&mut self, record: &SlotMapping, act: Act) -> Next {
        self.state = State::Storing(act);
        let seen = record.clone();
        let mark = self.mark.clone().filter(|_| act == Act::Flip);
        Next::Do(Effect::Store(Step { seen, act, mark }))
    }

    pub(super) fn push(&mut self, record: &SlotMapping) -> Next {
        self.state = State::Pushing;
        Next::Do(Effect::Push { slot: record.id })
    }

    pub(super) fn done(&mut self, now: Time) {
        match std::mem::replace(&mut self.state, State::Open) {
            State::Storing(Act::Release) => {
                self.confirmed = false;
                // The pause after a failure begins when the hold has ended.
                if self.failures > 0 {
                    self.state = State::Waiting {
                        until: now + self.pause(),
                    };
                }
            }
            State::Storing(Act::TurnRound) => {
                let failures = self.failures;
                *self = Self {
                    failures,
                    ..Self::default()
                };
            }
            State::Storing(Act::Clear) if self.copy == Copy::Complete => {
                self.confirmed = false;
                self.state = State::Waiting {
                    until: now + SWEEP_AFTER,
                };
            }
            State::Storing(Act::Prepare) if self.failed_to_start => {
                // The copy that follows can take hours.
                (self.confirmed, self.failed_to_start) = (false, false);
                self.failures = 0;
                self.error.clear();
            }
            State::Storing(_) => self.confirmed = false,
            State::Pushing => self.confirmed = true,
            State::Quiescing => self.quiet = true,
            State::Sweeping => match self.sweeping.take() {
                Some(group) => {
                    self.swept = Some(group);
                    self.error.clear();
                }
                None => self.copy = Copy::Empty,
            },
            State::Copying => {
                self.copy = Copy::Followed;
                self.failures = 0;
                self.error.clear();
            }
            State::Completing => self.copy = Copy::Complete,
            other @ (State::Open | State::Moving { .. } | State::Waiting { .. }) => {
                self.state = other;
            }
        }
    }

    pub(super) fn moved(&mut self, now: Time, left: u64, next_db: Option<u32>, interval: Duration) {
        self.failures = 0;
        self.error.clear();
        self.left = Some(left);
        match (left, next_db) {
            (0, None) => self.drained = true,
            (0, Some(db)) => self.db = db,
            (_, _) => {}
        }
        self.state = if interval.is_zero() || self.drained {
            State::Open
        } else {
            State::Waiting {
                until: now + interval,
            }
        };
    }

    /// Drops the error and the retry pause of an action that has ended, so that the next action of
    /// the slot does not inherit them.
    pub(crate) fn follow_action(&mut self, record: &SlotMapping) {
        let last = std::mem::replace(&mut self.action, record.action.index);
        // A start that was being checked fails after its action has ended.
        let has_ended = last != 0 || self.failed_to_start;
        if has_ended && last != self.action && self.failures > 0 {
            self.failures = 0;
            self.error.clear();
            if matches!(self.state, State::Waiting { .. }) {
                self.state = State::Open;
            }
        }
    }

    pub(super) fn failed(&mut self, now: Time, why: String, held: bool) {
        if matches!(self.state, State::Sweeping | State::Copying) {
            self.copy = Copy::Stale;
        }
        self.failed_to_start = self.state == State::Storing(Act::Prepare);
        self.sweeping = None;
        self.failures = self.failures.saturating_add(1);
        self.error = why;
        self.confirmed = false;
        self.releasing = held;
        // The hold ends before the pause, so that clients do not wait for it. Only a failed release
        // is retried after a pause.
        let refused = matches!(self.state, State::Storing(Act::Release));
        self.state = if held && !refused {
            State::Open
        } else {
            State::Waiting {
                until: now + self.pause(),
            }
        };
    }

    pub(super) fn pause(&self) -> Duration {
        let doublings = self.failures.saturating_sub(1).min(10);
        (RETRY_MIN * 2_u32.pow(doublings)).min(RETRY_MAX)
    }
}
