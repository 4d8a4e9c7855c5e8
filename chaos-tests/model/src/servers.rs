//! The servers: replication as Redis does it, and their faults.

use codis_sentinel_proto::rules::sets::Set;

use crate::state::{Decision, Id, InSync, Life, PROMOTED, Server, State, Write};
use crate::step::{Disk, ServerStep, Step, Subset};
use crate::{Assumption, Check, Fault};

/// The replication id of another group.
const FOREIGN: Id = Id::MAX;
/// Each majority of the sentinels.
const MAJORITIES: [Subset; 4] = [0b011, 0b101, 0b110, 0b111];

impl Check {
    pub(crate) fn list_servers(&self, state: &State, steps: &mut Vec<Step>) {
        for index in 0..self.bound.servers {
            let server = state.server(index);
            let mut add = |step| steps.push(Step::Server(index, step));
            if !server.is_up() {
                MAJORITIES
                    .map(ServerStep::Start)
                    .into_iter()
                    .for_each(&mut add);
                if self.bound.kinds.contains(&Fault::SilentStart) {
                    add(ServerStep::Start(0));
                }
                if server.is_sealed() {
                    add(ServerStep::Park);
                }
                continue;
            }
            if self.can_inject(state, Fault::CleanStop) {
                add(ServerStep::Stop);
            }
            if self.can_inject(state, Fault::OldDisk) {
                add(ServerStep::Revert);
            }
            if self.can_inject(state, Fault::ServerCrash) {
                add(ServerStep::Crash(Disk::Complete));
                add(ServerStep::Crash(Disk::Lost));
                if server.has_write && !server.is_durable() {
                    add(ServerStep::Crash(Disk::WithoutWrite));
                }
            }
            if server.follows.is_some_and(|it| it != index) {
                add(ServerStep::Sync);
                if self.can_inject(state, Fault::ReplicaDamage) {
                    add(ServerStep::BreakSync);
                    add(ServerStep::CopyForeign);
                }
            }
        }
    }

    pub(crate) fn serve(&self, state: &mut State, index: u8, step: ServerStep) -> Option<()> {
        let server = &mut state.servers[usize::from(index)];
        match step {
            ServerStep::Sync => return self.sync(state, index),
            ServerStep::Obey(order, epoch) => return self.obey(state, index, order, epoch),
            ServerStep::Relax(_) => {
                state.fsyncs[usize::from(index)].relax();
                return Some(());
            }
            ServerStep::Start(answering) => return self.start(state, index, answering),
            ServerStep::Park => {
                (server.life, server.run_id) = (Life::Up, server.run_id + 1);
                server.load_sealed(index, true);
                // Without the fence, a leader may open it, and then keep the set as it is.
                state.has_unnoted_start |= !self.has_fence;
                return Some(());
            }
            ServerStep::Stop => server.stop(server.follows == Some(index))?,
            ServerStep::Revert => server.revert()?,
            ServerStep::Crash(Disk::Complete) => server.life = Life::Down,
            ServerStep::Crash(Disk::WithoutWrite) => {
                (server.life, server.has_write) = (Life::Down, false);
            }
            ServerStep::Crash(Disk::Lost) => {
                (server.life, server.has_write) = (Life::Wiped, false);
                (server.history, server.history_before) = (0, 0);
                // The role in the operator's file.
                server.follows = (index > 0).then_some(0);
            }
            ServerStep::BreakSync => (server.life, server.has_write) = (Life::Emptied, false),
            ServerStep::CopyForeign => {
                (server.life, server.has_write) = (Life::Foreign, false);
                (server.history, server.history_before) = (FOREIGN, 0);
            }
        }
        if !matches!(step, ServerStep::Stop | ServerStep::Revert) {
            server.touch();
        }
        if !server.is_up() {
            state.inboxes[usize::from(index)].drop_until(state.led);
        }
        state.fsyncs[usize::from(index)].strike();
        state.faults += 1;
        self.excuse_if_set_is_lost(state);
        Some(())
    }

    /// Copies a master's data to its replica, by a partial or a full sync.
    fn sync(&self, state: &mut State, index: u8) -> Option<()> {
        let before = state.server(index);
        let master = Some(state.server(before.follows?)).filter(|it| it.is_master())?;
        let is_partial = before.life == Life::Up
            && before.history != 0
            && [master.history, master.history_before].contains(&before.history)
            && (master.has_write || !before.has_write);
        let replica = &mut state.servers[usize::from(index)];
        if !is_partial {
            replica.history_before = 0;
        } else if replica.history != master.history {
            replica.history_before = replica.history;
        }
        (replica.history, replica.has_write) = (master.history, master.has_write);
        replica.life = Life::Up;
        replica.replace_files();
        if master.has_write && !(is_partial && before.has_write) {
            state.fsyncs[usize::from(index)].write();
        }
        if let (Write::Executed { marks, .. }, true) = (&mut state.write, master.has_write) {
            *marks |= 1 << before.run_id;
        }
        Some(())
    }

    /// Excuses the write if faults have struck the master and all members of a set that may be in
    /// force: the last one under which proxies could write, or a later one.
    pub(crate) fn excuse_if_set_is_lost(&self, state: &mut State) {
        self.excuse_if_struck(state, |_, _| false);
    }

    /// Like [`Check::excuse_if_set_is_lost`], with more servers that count as struck.
    pub(crate) fn excuse_if_struck(
        &self,
        state: &mut State,
        is_struck: fn(Server, InSync) -> bool,
    ) {
        let has_survivor = |set: InSync| {
            // A power cut must take nothing from a master.
            let is_cut = state.fsyncs.iter().any(|it| it.has_cut(set.master));
            is_cut
                || state.servers.iter().any(|it| {
                    let is_unpublished = |id: Id| id >= PROMOTED && id != set.history;
                    let is_renamed =
                        is_unpublished(it.history) && is_unpublished(it.history_before);
                    let is_named = |run_id| run_id == set.master || set.contains(run_id);
                    ((it.life == Life::Up && is_named(it.run_id)) || is_named(it.kept_run()))
                        && !is_struck(*it, set)
                        && !(is_renamed && self.assumes(Assumption::OneAbortedPromotion))
                })
        };
        let is_lost = |(epoch, decision): (u8, Decision)| {
            epoch >= state.in_force && decision.set.is_some_and(|set| !has_survivor(set))
        };
        if state.write != Write::Unsent && state.decided().any(is_lost) {
            state.write = Write::Excused;
        }
    }
}
