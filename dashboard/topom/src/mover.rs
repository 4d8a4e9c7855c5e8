//! Slots on their way from group to group: one small machine a slot.
//!
//! ```text
//! pending --> preparing --> prepared --> migrating --> finished --> none
//!               hold, all     (locked)     keys          all
//!               are locked                 move          know
//!                                |           |             |
//!                                +-----------+-------------+--cancel--> prepared, turned round
//! ```
//!
//! The records are the state. A machine adds what a restart may forget: how often the slot failed,
//! in which database it is, whether the proxies confirmed the form that they were sent last. After
//! each result it asks the records what comes next, so a restart between any two effects, a record
//! moved on by another dashboard and a cancel are no cases of their own.
//!
//! A slot has one effect out at a time. Whatever a machine waits for, no other slot waits for it,
//! but for three things: how many slots may be under way ([`Limits`]), the part that a group has in
//! migrate commands ([`Command`]), and the steps that copied slots take together (`gates`).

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
pub use step::{Act, Step};

/// How many slots may be under way. One that was under way at start counts, but is never refused.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// In all. A slot whose last try failed is not counted.
    pub slots: usize,
    /// From one group to another.
    pub slots_of_pair: usize,
}

/// What the shell must do; each ends in [`Mover::handle_done`] for its slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Store a step.
    Store(Step),
    /// Wait until the proxies that can serve hold the newest form of a slot, for a bounded time.
    Push {
        /// The slot.
        slot: u16,
    },
    /// Move some keys.
    Migrate(Command),
    /// Delete all keys of a slot at a server from which nobody is served them.
    Sweep {
        /// The slot.
        slot: u16,
        /// The server.
        server: String,
    },
    /// Copy a slot, and follow what is written to it. Done when the copy is right but for the last
    /// moment, at the replicas on record too. For a slot that is followed it only waits for them.
    Copy(SlotCopy),
    /// Nobody writes to the slot now: have its copy complete, at the replicas of the target too.
    Complete(SlotCopy),
    /// Give up what a slot waits for. It has no result.
    Abandon {
        /// The slot.
        slot: u16,
    },
    /// Make sure that no migrate command given before is alive at the source.
    Quiesce {
        /// The slot.
        slot: u16,
        /// The master of the source.
        source: String,
    },
}

impl Effect {
    /// The slot whose copy it makes or completes.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotCopy {
    /// The slot.
    pub slot: u16,
    /// The master that has it.
    pub source: String,
    /// The master that is to have it.
    pub target: String,
}

/// One migrate command. A group that sends keys has one command out, and does not receive: codis
/// servers refuse or block each other otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The slot.
    pub slot: u16,
    /// The database.
    pub db: u32,
    /// The master that sends.
    pub source: String,
    /// The master that receives.
    pub target: String,
}

/// What came of an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is done.
    Done,
    /// The copy is complete: the target and its replicas on record have reached this mark.
    Complete(Mark),
    /// Keys were moved.
    Moved {
        /// Keys of the slot that are left in the database.
        left: u64,
        /// When none are, the next database that has keys at all.
        next_db: Option<u32>,
    },
    /// The source has no commands to move keys, and all keys of the slot are at this group.
    Stranded {
        /// The group.
        group: u32,
    },
    /// It is not done, for this reason.
    Failed(String),
    /// The same, and what was copied of the slot is of no use any more.
    Lost(String),
}

/// All slots that are under way.
#[derive(Debug)]
pub struct Mover {
    limits: Limits,
    moves: BTreeMap<u16, Move>,
    /// Pairs of groups whose servers have no commands for slots.
    whole: BTreeSet<(u32, u32)>,
    effects: VecDeque<Effect>,
    status: String,
}

impl Mover {
    /// Nothing is under way.
    pub const fn new(limits: Limits) -> Self {
        Self {
            limits,
            moves: BTreeMap::new(),
            whole: BTreeSet::new(),
            effects: VecDeque::new(),
            status: String::new(),
        }
    }

    /// Looks at the records for what there is to do.
    pub fn handle_cluster(&mut self, now: Time, cluster: &Cluster) {
        self.handle_timeout(now);
        self.sweep(cluster);
    }

    /// Slots go between the groups of this one as whole copies, or by commands of their servers.
    pub fn handle_method(&mut self, slot: &SlotMapping, is_whole: bool) {
        let pair = plan::pair(slot);
        if is_whole {
            self.whole.insert(pair);
        } else {
            self.whole.remove(&pair);
        }
    }

    /// The target of a slot has no key of it.
    pub fn handle_empty(&mut self, cluster: &Cluster, slot: &SlotMapping) {
        if let Some(one) = self.moves.get_mut(&slot.id) {
            one.look_at_masters(cluster, slot);
            one.copy = Copy::Empty;
        }
    }

    /// What came of the effect of a slot; `cluster` has what it stored.
    pub fn handle_done(&mut self, now: Time, cluster: &Cluster, slot: u16, outcome: Outcome) {
        self.handle_all_done(now, cluster, [(slot, outcome)]);
    }

    /// What came of the effects of several slots, which then go on together: what they store next
    /// may become one commit, and what proxies are told next one call.
    pub fn handle_all_done(
        &mut self,
        now: Time,
        cluster: &Cluster,
        done: impl IntoIterator<Item = (u16, Outcome)>,
    ) {
        for (slot, outcome) in done {
            self.take(now, cluster, slot, outcome);
        }
        self.sweep(cluster);
    }

    fn take(&mut self, now: Time, cluster: &Cluster, slot: u16, outcome: Outcome) {
        let interval = Duration::from_micros(u64::from(cluster.slot_actions().interval));
        if matches!(outcome, Outcome::Failed(_)) {
            copy::wait_for_replicas(&mut self.moves, slot);
        }
        if let Some(one) = self.moves.get_mut(&slot) {
            match outcome {
                Outcome::Complete(mark) => {
                    one.mark = Some(mark);
                    one.done(now);
                }
                Outcome::Failed(why) => {
                    self.status = format!("[ERROR] Slot[{slot:04}]: {why}");
                    one.failed(now, why, cluster.is_held(slot));
                }
                Outcome::Moved { left, next_db } => {
                    self.status = format!("[OK] Slot[{slot:04}]@DB[{}]={left}", one.db);
                    one.moved(now, left, next_db, interval);
                }
                Outcome::Stranded { group } => {
                    one.stranded = Some(group);
                    one.done(now);
                }
                Outcome::Lost(why) => {
                    self.status = format!("[ERROR] Slot[{slot:04}]: {why}");
                    one.failed(now, why, cluster.is_held(slot));
                    one.copy = Copy::Stale;
                }
                Outcome::Done => one.done(now),
            }
        }
    }

    /// Ends pauses that are over.
    pub fn handle_timeout(&mut self, now: Time) {
        for one in self.moves.values_mut() {
            if matches!(one.state, State::Waiting { until } if until <= now) {
                one.state = State::Open;
            }
        }
    }

    /// When to call [`Mover::handle_cluster`] again at the latest.
    pub fn poll_timeout(&self) -> Option<Time> {
        let until = |one: &Move| match one.state {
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

    /// The next thing to do.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// The one line about all slots that the original shows.
    pub fn status(&self) -> &str {
        &self.status
    }

    /// Migrate commands that are out.
    pub fn commands(&self) -> usize {
        let moving = |one: &&Move| matches!(one.state, State::Moving { .. });
        self.moves.values().filter(moving).count()
    }

    /// How far each slot is that is under way.
    pub fn progress(&self) -> Vec<Progress> {
        let progress = |(slot, one): (&u16, &Move)| Progress {
            slot: *slot,
            db: one.db,
            left: one.left,
            failures: one.failures,
            error: one.error.clone(),
        };
        self.moves.iter().map(progress).collect()
    }

    /// Starts what may be started, in order: what is under way, then pending slots as far as there
    /// is room, then migrate commands as far as the parts of their groups allow.
    fn sweep(&mut self, cluster: &Cluster) {
        let under_way = cluster.slots().iter().filter(|slot| is_under_way(slot));
        let with_copies = cluster.slot_actions().copies.values().flatten();
        let with_copies = with_copies.filter_map(|id| cluster.slot(*id).ok());
        let at_rest = with_copies.filter(|slot| !is_under_way(slot));
        for slot in under_way.chain(at_rest) {
            self.moves.entry(slot.id).or_default();
        }
        for slot in plan::startable(&self.moves, &self.whole, self.limits, cluster) {
            self.moves.entry(slot).or_default();
        }
        let mut ended = Vec::new();
        let mut gates = Gates::of(&self.moves, cluster);
        for (id, one) in &mut self.moves {
            let Ok(record) = cluster.slot(*id) else {
                continue;
            };
            one.follow_action(record);
            if one.is_astray(cluster, record) {
                one.abandon();
                // It may not have left yet.
                let is_copy = |effect: &Effect| effect.copied_slot() == Some(*id);
                match self.effects.iter().position(is_copy) {
                    Some(at) => drop(self.effects.remove(at)),
                    None => self.effects.push_back(Effect::Abandon { slot: *id }),
                }
            }
            if one.state != State::Open {
                continue;
            }
            match one.next(cluster, record, &mut gates) {
                Next::Do(effect) => self.effects.push_back(effect),
                Next::Command | Next::Wait => {}
                Next::End => ended.push(*id),
            }
        }
        for id in ended {
            self.moves.remove(&id);
            if !self.status.starts_with("[ERROR]") || self.moves.is_empty() {
                self.status.clear();
            }
        }
        for command in plan::commands(&self.moves, cluster) {
            if let (Some(one), Ok(record)) = (
                self.moves.get_mut(&command.slot),
                cluster.slot(command.slot),
            ) {
                one.quiet = false;
                one.state = State::Moving {
                    source: record.group_id,
                    target: record.action.target_id,
                };
                self.effects.push_back(Effect::Migrate(command));
            }
        }
    }
}

fn is_under_way(slot: &SlotMapping) -> bool {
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
