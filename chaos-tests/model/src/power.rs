//! Which copies of the write are synced, and a power cut of all hosts.
//!
//! Only bounds with [`Fault::PowerCut`] have this state. In the others, each crash may lose the
//! write anyway.

use codis_sentinel_proto::rules::copies::{self, Other, Past, Restarted, Stream};
use codis_sentinel_proto::rules::fence;

use crate::sentinels::restart;
use crate::state::{Id, Life, Recovery, SENTINELS, State};
use crate::step::{ServerStep, Step};
use crate::{Check, Fault, Safeguard};

/// How one server syncs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Fsync {
    is_relaxed: bool,
    /// It has the write, and its disk does not.
    is_unsynced: bool,
    /// Its previous run synced each write.
    was_synced: bool,
    /// One bit for each of its runs that a power cut has ended, since its last other fault.
    cut_runs: u16,
}

impl Fsync {
    pub(crate) const fn relax(&mut self) {
        self.is_relaxed = true;
    }

    /// The server receives the write.
    pub(crate) const fn write(&mut self) {
        self.is_unsynced = self.is_relaxed;
    }

    /// A start syncs the files, and supplies `always` again.
    pub(crate) const fn start(&mut self) {
        self.was_synced = !self.is_relaxed && self.cut_runs != 0;
        (self.is_relaxed, self.is_unsynced) = (false, false);
    }

    /// Another fault than a power cut strikes the server.
    pub(crate) const fn strike(&mut self) {
        self.cut_runs = 0;
    }

    pub(crate) const fn has_lost_power(self) -> bool {
        self.cut_runs != 0
    }

    pub(crate) const fn has_cut(self, run_id: Id) -> bool {
        self.cut_runs >> run_id & 1 == 1
    }
}

impl Check {
    /// A dashboard with any published configuration relaxes each server but its master. That order
    /// may wait on a marked connection until a leader closes it.
    pub(crate) fn list_power(&self, state: &State, steps: &mut Vec<Step>) {
        if !self.can_inject(state, Fault::PowerCut) {
            return;
        }
        steps.push(Step::PowerCut);
        for index in (0..self.bound.servers).filter(|it| state.server(*it).is_up()) {
            let inbox = &state.inboxes[usize::from(index)];
            let mut sent = state.decided();
            let sent = sent.find(|(epoch, it)| it.master != index && inbox.may_carry(*epoch));
            steps.extend(sent.map(|(epoch, _)| Step::Server(index, ServerStep::Relax(epoch))));
        }
    }

    pub(crate) fn cut_power(&self, state: &mut State) {
        let faults = state.faults;
        for index in SENTINELS {
            let stored = state.sentinels[index].stored;
            restart(state, index, stored, Recovery::Complete);
        }
        state.faults = faults + 1;
        let all = state.servers.iter_mut().zip(&mut state.fsyncs);
        for ((server, fsync), inbox) in all.zip(&mut state.inboxes) {
            server.has_write &= !std::mem::take(&mut fsync.is_unsynced);
            if server.life == Life::Up {
                fsync.cut_runs |= 1 << server.run_id;
            }
            if server.is_up() {
                server.life = Life::Down;
            }
            inbox.drop_until(state.led);
        }
        self.excuse_if_set_is_lost(state);
    }

    /// Does the least that the rules demand of a leader at the server that it names as the master.
    pub(crate) fn restore(&self, state: &mut State, master: u8) {
        if !self.allows(fence::may_serve(false)) {
            let fsync = &mut state.fsyncs[usize::from(master)];
            (fsync.is_relaxed, fsync.is_unsynced) = (false, false);
        }
    }

    /// Returns false if a master that has lost its power is preferred to a restarted replica. The
    /// write is a deletion, and a rewrite has left no common tail. `ha_unclean_after` is off.
    pub(crate) fn may_pass_over(&self, state: &State, master: u8, replica: u8) -> bool {
        let fsync = state.fsyncs[usize::from(master)];
        let (master, replica) = (state.server(master), state.server(replica));
        let restarted = Restarted {
            was_synced: fsync.was_synced && self.has(Safeguard::SyncedMasterWins),
            ..Restarted::default()
        };
        let copy = Other {
            was_current: true,
            past: Past::InSync,
            stream: Stream::Earlier,
            has_keys: true,
            extra_keys: (master.has_write && !replica.has_write).then_some((2, 1)),
            ..Other::default()
        };
        !fsync.has_lost_power() || (master.is_up() && copies::compare(&restarted, &copy).is_newer())
    }
}
