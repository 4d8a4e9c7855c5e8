//! Slot migration: one small state machine per slot.
//!
//! ```text
//! pending --> preparing --> prepared --> migrating --> finished --> none
//!               proxies       (locked)     keys          proxies
//!               lock it                    migrate       confirm
//!                                |           |             |
//!                                +-----------+-------------+--cancel--> prepared, reversed
//! ```
//!
//! The records hold the durable state. A machine adds only what may be lost in a restart: the
//! slot's failure count, the current database, and whether the proxies have confirmed the last
//! update. After each result it derives the next step from the records, so a restart between any
//! two effects, a record advanced by another dashboard, and a cancellation need no special
//! handling.
//!
//! Each slot has at most one effect in flight. Slots do not wait for each other, with three
//! exceptions: the limits on concurrent migrations ([`Limits`]), a group's role in migrate commands
//! ([`Command`]), and the steps that copied slots take together (`gates`).

mod copy;
mod gates;
mod plan;
mod progress;
mod slot;
mod step;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use codis_core::copy::Mark;
use codis_core::model::{ActionState, SlotMapping};
use codis_core::time::Time;

use crate::Cluster;

use copy::Copy;
use gates::Gates;
pub use progress::Progress;
use slot::{Move, Next, State};
pub(crate) use step::{Act, Step};

/// Limits on concurrent migrations. A migration that was already in progress at startup counts
/// towards them, but is never refused.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The total. A slot whose last attempt failed is not counted.
    pub slots: usize,
    /// Per pair of source and target group.
    pub slots_of_pair: usize,
}

/// An action for the shell, which reports the result to [`Mover::handle_done`].
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Store a step.
    Store(Step),
    /// Wait, for a bounded time, until all proxies that can serve have the slot's newest state.
    Push { slot: u16 },
    /// Migrate a batch of keys.
    Migrate(Command),
    /// Delete all keys of a slot on a server that does not serve it.
    Sweep { slot: u16, server: String },
    /// Copy a slot, and follow the writes to it. Done when the copy has nearly caught up, on the
    /// replicas on record too. For a slot that is already followed, it only waits for the replicas.
    Copy(SlotCopy),
    /// Writes to the slot have stopped: complete its copy, on the target's replicas too.
    Complete(SlotCopy),
    /// Cancel the slot's effect in flight. This has no result.
    Abandon { slot: u16 },
    /// Ensure that no earlier migrate command is still running on the source.
    Quiesce {
        slot: u16,
        /// The source group's master.
        source: String,
    },
}

impl Effect {
    /// Returns the slot whose copy this effect starts or completes.
    const fn copied_slot(&self) -> Option<u16> {
        match self {
            Self::Copy(copy) | Self::Complete(copy) => Some(copy.slot),
            Self::Store(_)
            | Self::Push { .. }
            | Self::Migrate(_)
            | Self::Sweep { .. }
            | Self::Abandon { .. }
            | Self::Quiesce { .. } => None,
        }
    }
}

/// The copy of a slot from one master to another.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotCopy {
    pub slot: u16,
    /// The source group's master.
    pub source: String,
    /// The target group's master.
    pub target: String,
}

/// One migrate command. A group that sends keys has only one command in flight and receives no keys
/// meanwhile; otherwise instances of codis-server 3.2 refuse or block each other.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub slot: u16,
    pub db: u32,
    /// The master that sends.
    pub source: String,
    /// The master that receives.
    pub target: String,
}

/// The result of an effect.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The effect succeeded.
    Done,
    /// The copy is complete: the target and its replicas on record have reached this mark.
    Complete(Mark),
    /// A batch of keys was migrated.
    Moved {
        /// Keys of the slot that are left in the database.
        left: u64,
        /// If none are left, the next database that has any keys.
        next_db: Option<u32>,
    },
    /// The source has no migrate commands, and all keys of the slot are in `group`.
    Stranded { group: u32 },
    /// The effect failed, for this reason.
    Failed(String),
    /// The effect failed, and the slot's partial copy is no longer usable.
    Lost(String),
}

fn error_line(slot: u16, why: &str) -> String {
    format!("[ERROR] Slot[{slot:04}]: {why}")
}

/// All migrations in progress.
#[derive(Debug)]
pub(crate) struct Mover {
    limits: Limits,
    moves: BTreeMap<u16, Move>,
    /// Pairs of groups whose servers have no migrate commands, so their slots are copied whole.
    whole: BTreeSet<(u32, u32)>,
    effects: VecDeque<Effect>,
    status: String,
}

impl Mover {
    /// Creates a mover without migrations.
    pub(crate) const fn new(limits: Limits) -> Self {
        Self {
            limits,
            moves: BTreeMap::new(),
            whole: BTreeSet::new(),
            effects: VecDeque::new(),
            status: String::new(),
        }
    }

    /// Starts the steps that the records call for.
    pub(crate) fn handle_cluster(&mut self, now: Time, cluster: &Cluster) {
        self.handle_timeout(now);
        self.advance(cluster);
    }

    /// Sets how slots migrate between the two groups of `slot`: as whole copies, or by the servers'
    /// migrate commands.
    pub(crate) fn handle_method(&mut self, slot: &SlotMapping, is_whole: bool) {
        let pair = plan::pair(slot);
        if is_whole {
            self.whole.insert(pair);
        } else {
            self.whole.remove(&pair);
        }
    }

    /// Records that the target has no keys of the slot.
    pub(crate) fn handle_empty(&mut self, cluster: &Cluster, slot: &SlotMapping) {
        if let Some(migration) = self.moves.get_mut(&slot.id) {
            migration.check_masters(cluster, slot);
            migration.copy = Copy::Empty;
        }
    }

    /// Handles the results of effects as a batch, so that the next steps of their slots can share
    /// one commit and one call per proxy. `cluster` includes what the effects stored.
    pub(crate) fn handle_done(
        &mut self,
        now: Time,
        cluster: &Cluster,
        done: impl IntoIterator<Item = (u16, Outcome)>,
    ) {
        for (slot, outcome) in done {
            self.apply_outcome(now, cluster, slot, outcome);
        }
        self.advance(cluster);
    }

    fn apply_outcome(&mut self, now: Time, cluster: &Cluster, slot: u16, outcome: Outcome) {
        let interval = Duration::from_micros(u64::from(cluster.slot_actions().interval));
        if matches!(outcome, Outcome::Failed(_)) {
            copy::wait_for_replicas(&mut self.moves, slot);
        }
        if let Some(migration) = self.moves.get_mut(&slot) {
            match outcome {
                Outcome::Complete(mark) => {
                    migration.mark = Some(mark);
                    migration.done(now);
                }
                Outcome::Failed(why) => {
                    self.status = error_line(slot, &why);
                    migration.failed(now, why, cluster.is_held(slot));
                }
                Outcome::Moved { left, next_db } => {
                    self.status = format!("[OK] Slot[{slot:04}]@DB[{}]={left}", migration.db);
                    migration.moved(now, left, next_db, interval);
                }
                Outcome::Stranded { group } => {
                    migration.stranded = Some(group);
                    migration.done(now);
                }
                Outcome::Lost(why) => {
                    self.status = error_line(slot, &why);
                    migration.failed(now, why, cluster.is_held(slot));
                    migration.copy = Copy::Stale;
                }
                Outcome::Done => migration.done(now),
            }
        }
    }

    /// Replaces the status line of an error that has ended by that of another slot, if any.
    fn drop_ended_error(&mut self) {
        let failed = self.moves.iter().filter(|(_, it)| !it.error.is_empty());
        let mut lines = failed.map(|(slot, it)| error_line(*slot, &it.error));
        if self.status.starts_with("[ERROR]") && lines.clone().all(|it| it != self.status) {
            self.status = lines.next().unwrap_or_default();
        }
    }

    /// Resumes the slots whose delay has elapsed.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        for migration in self.moves.values_mut() {
            if matches!(migration.state, State::Waiting { until } if until <= now) {
                migration.state = State::Open;
            }
        }
    }

    /// Returns when [`Mover::handle_cluster`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let until = |migration: &Move| match migration.state {
            State::Waiting { until } => Some(until),
            State::Open
            | State::Storing(_)
            | State::Pushing
            | State::Moving { .. }
            | State::Quiescing
            | State::Sweeping
            | State::Copying
            | State::Completing => None,
        };
        self.moves.values().filter_map(until).min()
    }

    /// Returns the next effect.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the one-line migration status in the format of Codis 3.2.
    pub(crate) fn status(&self) -> &str {
        &self.status
    }

    /// Returns the number of migrate commands in flight.
    pub(crate) fn commands(&self) -> usize {
        let moving = |migration: &&Move| matches!(migration.state, State::Moving { .. });
        self.moves.values().filter(moving).count()
    }

    /// Returns the progress of each migration.
    pub(crate) fn progress(&self) -> Vec<Progress> {
        let progress = |(slot, migration): (&u16, &Move)| Progress {
            slot: *slot,
            db: migration.db,
            left: migration.left,
            failures: migration.failures,
            error: migration.error.clone(),
        };
        self.moves.iter().map(progress).collect()
    }

    /// Starts all steps that can start, in this order: those of running migrations, pending slots
    /// within the limits, then the migrate commands that the groups' roles allow.
    fn advance(&mut self, cluster: &Cluster) {
        let in_progress = cluster.slots().iter().filter(|slot| is_in_progress(slot));
        let with_copies = cluster.slot_actions().copies.values().flatten();
        let with_copies = with_copies.filter_map(|id| cluster.slot(*id).ok());
        let idle = with_copies.filter(|slot| !is_in_progress(slot));
        for slot in in_progress.chain(idle) {
            self.moves.entry(slot.id).or_default();
        }
        for slot in plan::startable(&self.moves, &self.whole, self.limits, cluster) {
            self.moves.entry(slot).or_default();
        }
        let mut ended = Vec::new();
        let mut gates = Gates::of(&self.moves, cluster);
        for (id, migration) in &mut self.moves {
            let Ok(record) = cluster.slot(*id) else {
                continue;
            };
            migration.follow_action(record);
            if migration.is_copy_obsolete(cluster, record) {
                migration.abandon();
                // The shell may not have polled the effect yet.
                let is_copy = |effect: &Effect| effect.copied_slot() == Some(*id);
                match self.effects.iter().position(is_copy) {
                    Some(at) => drop(self.effects.remove(at)),
                    None => self.effects.push_back(Effect::Abandon { slot: *id }),
                }
            }
            if migration.state != State::Open {
                continue;
            }
            match migration.next(cluster, record, &mut gates) {
                Next::Do(effect) => self.effects.push_back(effect),
                Next::Command | Next::Wait => {}
                Next::End => ended.push(*id),
            }
        }
        for id in ended {
            self.moves.remove(&id);
            if !self.status.starts_with("[ERROR]") {
                self.status.clear();
            }
        }
        self.drop_ended_error();
        for command in plan::commands(&self.moves, cluster) {
            if let (Some(migration), Ok(record)) = (
                self.moves.get_mut(&command.slot),
                cluster.slot(command.slot),
            ) {
                migration.quiet = false;
                migration.state = State::Moving {
                    source: record.group_id,
                    target: record.action.target_id,
                };
                self.effects.push_back(Effect::Migrate(command));
            }
        }
    }
}

fn is_in_progress(slot: &SlotMapping) -> bool {
    matches!(
        slot.action.state,
        ActionState::Preparing
            | ActionState::Prepared
            | ActionState::Migrating
            | ActionState::Finished
    )
}

#[cfg(test)]
mod tests;
