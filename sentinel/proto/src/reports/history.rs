//! Builds the failover history from the emitted events, so that no step can go unrecorded. A record
//! is emitted when its failover ends. The history affects no decision.
//!
//! Consecutive failed attempts during one outage share a record that counts them. It is emitted at
//! the first, second, fourth, ... attempt, so a master that cannot be failed over for an hour does
//! not push other records out of the history.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::history::{Candidate, Loss, Record, Role, Vote};
use codis_core::in_sync::InSyncSet;

use crate::core::Core;
use crate::effect::Effect;
use crate::history::Open;
use crate::master::Master;
use crate::master::instance::{Reconf, Replica};

/// The most candidates in a record.
const CANDIDATES_MAX: usize = 32;
const ABORT: &str = "-failover-abort-";
const IN_PROGRESS: &str = "in-progress";
const FIRST_WRITE: &str = "first-write";
/// A later first write is not recorded: it reflects how rarely clients write, not the failover.
const FIRST_WRITE_MAX: Duration = Duration::from_mins(1);

/// Extracts a proxy's address from its lease holder name.
fn address(holder: &str) -> Option<Addr> {
    holder.split('/').next().and_then(|addr| addr.parse().ok())
}

impl Master {
    /// Updates the history for an event about this master.
    pub(crate) fn record(&self, core: &mut Core, event: &str) {
        match event {
            "+try-failover" => {
                self.close_record(core, "overtaken");
                self.open_as_candidate(core);
            }
            "+elected-leader" => self.note(core, "elected", |open, master, core| {
                open.record.role = Role::Leader;
                open.record.leader = Some(core.settings.myid.to_string());
                open.add_votes(master.known_votes(core, open));
            }),
            "+selected-slave" => self.note(core, "selected", |open, master, core| {
                open.record.candidates = master.table(core);
            }),
            "+failover-state-wait-promotion" => self.note(core, "ordered", |open, master, _| {
                open.record.to = master.course.chosen().cloned();
            }),
            "+promoted-slave" => self.note(core, "promoted", |open, master, core| {
                open.record.loss = master.failover().and_then(|it| it.reported_loss());
                open.record.to = master.course.chosen().cloned();
                open.add_votes(master.known_votes(core, open));
            }),
            "+switch-master" => self.note(core, "told", |_, _, _| {}),
            "+slave-reconf-done" => self.note_done(core),
            "+failover-end-for-timeout" => self.close_record(core, "end-for-timeout"),
            "+failover-end" => self.close_record(core, "end"),
            "+config-update-from" => {
                self.close_record(core, "overtaken");
                self.open_as_observer(core);
            }
            "+reset-master" => self.close_record(core, "reset"),
            "-monitor" => {
                self.close_record(core, "removed");
                core.history.failed.remove(&self.id);
                core.history.done.remove(&self.id);
            }
            _ => {
                if let Some(outcome) = event.strip_prefix(ABORT) {
                    self.note_abort(core);
                    self.close_record(core, outcome);
                }
            }
        }
    }

    fn open_as_candidate(&self, core: &mut Core) {
        let mut open = self.opened(core, Role::Candidate);
        open.record.epoch = core.current_epoch;
        open.record.first_epoch = core.current_epoch;
        open.mark("stood", core.now, None);
        core.history.open.insert(self.id, open);
    }

    /// Opens the record of a switch announced by a hello. At this point the config epoch is already
    /// the new one, but the address is still the old one.
    fn open_as_observer(&self, core: &mut Core) {
        let voted = (self.votes.epoch() == self.config.epoch())
            .then(|| self.votes.leader().zip(self.votes.cast_at()))
            .flatten();
        let role = if voted.is_some() {
            Role::Voter
        } else {
            Role::Observer
        };
        let mut open = self.opened(core, role);
        open.record.epoch = self.config.epoch();
        open.record.first_epoch = self.config.epoch();
        if let Some((leader, at)) = voted {
            open.record.leader = Some(leader.to_string());
            open.mark("voted", at, None);
            let votes = self.known_votes(core, &open);
            open.add_votes(votes);
        }
        open.mark("heard", core.now, None);
        core.history.open.insert(self.id, open);
    }

    fn opened(&self, core: &Core, role: Role) -> Open {
        let node = &self.server.node;
        let silent = core.real(node.silent_since(core));
        let voted = self.votes.cast_at().filter(|_| role == Role::Voter);
        let began = voted.unwrap_or(core.now);
        let zero = node.s_down.map_or(began, |at| at.min(silent));
        let cause = match role {
            _ if self.o_down.is_down() => self.down_cause(core),
            Role::Leader | Role::Candidate => "operator",
            Role::Voter | Role::Observer => "unknown",
        };
        let mut open = Open {
            zero,
            o_down: self.o_down.since(),
            record: Record {
                name: self.name.clone(),
                epoch: self.config.epoch(),
                first_epoch: self.config.epoch(),
                attempts: 1,
                sentinel: core.settings.myid.to_string(),
                role,
                leader: None,
                cause: cause.to_owned(),
                start_unix_ms: 0,
                stages: Vec::new(),
                votes: Vec::new(),
                candidates: Vec::new(),
                from: self.server.node.shown.clone(),
                to: None,
                outcome: IN_PROGRESS.to_owned(),
                loss: None,
                in_sync: self.in_sync.set().map(InSyncSet::addrs),
            },
        };
        for (name, at) in [("s_down", node.s_down), ("o_down", self.o_down.since())] {
            if let Some(at) = at {
                open.mark(name, at, None);
            }
        }
        open
    }

    fn note(&self, core: &mut Core, stage: &str, add: impl FnOnce(&mut Open, &Self, &Core)) {
        let Some(mut open) = core.history.open.remove(&self.id) else {
            return;
        };
        self.note_order(&mut open);
        open.mark(stage, core.now, None);
        add(&mut open, self, core);
        core.history.open.insert(self.id, open);
    }

    /// Returns why the master is down.
    fn down_cause(&self, core: &Core) -> &'static str {
        let unwritable = self.write_unfit_at(core);
        // `MISCONF` is no valid reply to PING, so it may be taken for silence first.
        let is_refusing =
            self.writes.last_misconf().is_some() && core.link_is_up(self.server.node.link);
        if (self.settings.lost_data_failover && self.restarts.lost_data().is_some())
            || self.must_yield(core)
        {
            "lost_data"
        } else if is_refusing || unwritable.is_some_and(|at| at <= core.now) {
            "no_writes"
        } else {
            "o_down"
        }
    }

    /// Sets the cause of an operator's failover, which overrides any other cause.
    fn note_order(&self, open: &mut Open) {
        let order = self.failover().filter(|failover| failover.forced);
        if let Some(failover) = order {
            let cause = if failover.coordinated {
                "coordinated"
            } else {
                "operator"
            };
            cause.clone_into(&mut open.record.cause);
        }
    }

    fn note_done(&self, core: &mut Core) {
        let Some(open) = core.history.open.get_mut(&self.id) else {
            return;
        };
        let done = |replica: &&Replica| replica.reconf == Reconf::Done;
        for replica in self.replicas.values().filter(done) {
            let addr = &replica.server.node.shown;
            if !open.has_done(addr) {
                open.mark("replica-done", core.now, Some(addr.clone()));
            }
        }
    }

    /// Records that a proxy has stopped writing to the old master.
    pub(crate) fn note_stopped(&self, core: &mut Core, holder: &str) {
        if let Some(open) = core.history.open.get_mut(&self.id) {
            open.mark("proxy-stopped", core.now, address(holder));
        }
    }

    /// Records a proxy's first write to the new master. The failover has usually ended by then, so
    /// its record is emitted again.
    pub(crate) fn note_first_write(&self, core: &mut Core, holder: &str, epoch: Epoch) {
        let history = &mut core.history;
        let is_meant = |open: &&mut Open| open.record.epoch == epoch;
        if let Some(open) = history.open.get_mut(&self.id).filter(is_meant) {
            open.mark(FIRST_WRITE, core.now, address(holder));
            return;
        }
        let Some(mut done) = history.done.remove(&self.id) else {
            return;
        };
        if done.record.epoch == epoch && core.now < done.zero + FIRST_WRITE_MAX {
            done.mark(FIRST_WRITE, core.now, address(holder));
            done.emit(core);
        }
        core.history.done.insert(self.id, done);
    }

    /// Adds the unreplicated writes of a returned old master to the record, and emits it again.
    pub(crate) fn note_loss(&self, core: &mut Core, loss: Loss) {
        let Some(mut done) = core.history.done.remove(&self.id) else {
            return;
        };
        if done.record.to.as_ref() == Some(&self.server.node.shown) {
            let known = done.record.loss.get_or_insert_default();
            known.bytes = loss.bytes.or(known.bytes);
            done.emit(core);
        }
        core.history.done.insert(self.id, done);
    }

    /// Records the votes and candidates known when a failover is aborted.
    fn note_abort(&self, core: &mut Core) {
        let Some(mut open) = core.history.open.remove(&self.id) else {
            return;
        };
        open.add_votes(self.known_votes(core, &open));
        self.note_order(&mut open);
        if open.record.role == Role::Leader && open.record.candidates.is_empty() {
            open.record.candidates = self.table(core);
        }
        core.history.open.insert(self.id, open);
    }

    /// Closes the open record, if any, and emits it.
    pub(crate) fn close_record(&self, core: &mut Core, outcome: &str) {
        let Some(mut open) = core.history.open.remove(&self.id) else {
            return;
        };
        let promoted = open.record.stage_ms("promoted").is_some();
        let cut = promoted && !outcome.starts_with("end");
        open.record.outcome = if cut { "promoted" } else { outcome }.to_owned();
        open.mark("end", core.now, None);
        if let Some(failed) = core.history.failed.remove(&self.id) {
            let again = failed.o_down.is_some() && failed.o_down == open.o_down;
            let alike = failed.record.outcome == open.record.outcome;
            if again && alike {
                open.record.attempts = failed.record.attempts.saturating_add(1);
                open.record.first_epoch = failed.record.first_epoch;
            }
        }
        if open.record.attempts.is_power_of_two() {
            open.emit(core);
        }
        let has_failed = !promoted && outcome != "promoted";
        let kept = if has_failed {
            &mut core.history.failed
        } else {
            &mut core.history.done
        };
        kept.insert(self.id, open);
    }

    /// Closes the record of a switch announced by a hello, after the address has changed.
    pub(crate) fn close_observed(&self, core: &mut Core) {
        if let Some(open) = core.history.open.get_mut(&self.id) {
            open.record.to = Some(self.server.node.shown.clone());
        }
        self.close_record(core, "promoted");
    }

    /// Returns the known votes in the record's epoch.
    fn known_votes(&self, core: &Core, open: &Open) -> Vec<Vote> {
        let epoch = open.record.epoch;
        let own = self.votes.leader().filter(|_| self.votes.epoch() == epoch);
        let own = own.map(|leader| (&core.settings.myid, leader));
        own.into_iter()
            .chain(self.peers.votes(epoch))
            .map(|(voter, leader)| Vote {
                voter: voter.to_string(),
                leader: leader.to_string(),
            })
            .collect()
    }

    fn table(&self, core: &Core) -> Vec<Candidate> {
        let views = self.candidates(core).into_iter().take(CANDIDATES_MAX);
        views
            .map(|view| Candidate {
                addr: view.addr,
                offset: view.offset,
                priority: view.priority,
                refused: view.refused,
            })
            .collect()
    }
}

impl Open {
    fn emit(&self, core: &mut Core) {
        let record = Box::new(self.record.clone());
        let zero = self.zero;
        core.out.push(Effect::Failover { zero, record });
    }
}
