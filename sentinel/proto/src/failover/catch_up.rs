//! Lets the chosen replica catch up before a manual failover of a live master.
//!
//! Proxies with leases have stopped writing by the time a leader is elected. The master's offset is
//! then final, and a replica that reaches it loses nothing. Without leases, writes continue, so the
//! failover waits only briefly.
//!
//! With an in-sync set, the proxies first complete their requests in flight. The master's own
//! writes are then paused (`docs/design/0027-keeping-members.md`).
//!
//! A member of the set has every acknowledged write, so waiting only saves the old master a full
//! sync. An operator often replaces a master because it is slow. So such a master cannot prevent
//! the promotion of a member.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::effect::Command;
use crate::link::Purpose;
use crate::master::Master;
use crate::master::course::Failover;
use crate::master::instance::Server;
use crate::schedule::Who;

/// How long to wait for the replica when leases have stopped the writes.
pub(super) const LEASED_MAX: Duration = Duration::from_secs(1);
/// How long a slow master can extend that wait, if the replica is no member.
const SLOW_MASTER_MAX: Duration = Duration::from_secs(3);
/// How long to wait for the replica when the master may still accept writes.
const UNLEASED_MAX: Duration = Duration::from_millis(100);
/// How long proxies may take to complete their requests. The requests that they hold meanwhile
/// wait for at least 10 s by default.
const DRAIN_MAX: Duration = Duration::from_secs(6);
/// The master resumes by itself after this time, or half of down-after, in case the leader dies.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The interval between INFO requests.
const ASK_PERIOD: Duration = Duration::from_millis(5);

/// The progress of the chosen replica.
pub(crate) enum Progress {
    /// The promotion may proceed.
    Ready,
    /// Check again at this time.
    Behind(Time),
    /// Writes must resume, for this reason.
    TooLate(String),
}

impl Master {
    /// Returns until when a planned switchover waits for proxies before it requests votes. Their
    /// leases are renewed meanwhile, so that slow requests can still be confirmed.
    pub(crate) fn drains_until(&self, core: &Core) -> Option<Time> {
        let failover = self
            .failover()
            .filter(|it| it.forced && it.awaits_votes())?;
        let until = self.leased_until(core)?.min(failover.started + DRAIN_MAX);
        let is_useful = self.in_sync.set().is_some() && self.server.node.s_down.is_none();
        (is_useful && until > core.now).then_some(until)
    }

    /// Stops the expiries and evictions of a master that an operator replaces. If one followed the
    /// promotion, this server would need a full sync. It does too if it refuses the command.
    pub(crate) fn pause_writes(&mut self, core: &mut Core, failover: &Failover) {
        let (node, is_planned) = (&self.server.node, failover.forced && !failover.coordinated);
        if is_planned && node.s_down.is_none() && !self.settings.lease.is_zero() {
            let timeout = self.pause_time();
            core.send(node.link, Purpose::Pause, Command::PauseWrites { timeout });
            self.selection
                .note_pause(node.link, core.out.last_command());
            self.ask_info_now(core, &Who::Master);
        }
    }

    pub(super) fn pause_time(&self) -> Duration {
        PAUSE_MAX.min(self.settings.down_after / 2)
    }

    /// Ends that pause once the failover has promoted a replica or was aborted. A paused replica
    /// would not apply its master's writes.
    pub(crate) fn resume_writes(&mut self, core: &mut Core) {
        if !self.course.is_leading()
            && let Some(link) = self.selection.take_pause()
        {
            core.send(link, Purpose::Pause, Command::ResumeWrites);
        }
    }

    /// Lets a switchover continue without its slow master, which is then no member of the new set.
    /// The pause is left to end by itself, so that it may still save that server a full sync.
    pub(super) fn leave_master_behind(&mut self) {
        self.selection.take_pause();
    }

    /// Checks whether the chosen replica has reached the master's offset as of the election.
    pub(crate) fn catch_up(&mut self, core: &mut Core, failover: &Failover, to: &Addr) -> Progress {
        if !failover.forced || self.server.node.s_down.is_some() {
            return Progress::Ready;
        }
        let since = failover.since;
        let replica = Who::Replica(to.clone());
        let has = self.server_of(&replica).and_then(|it| offset(it, since));
        let had = match self.selection.paused_by() {
            Some(pause) => self.server.info_after(pause).map(|info| info.offset),
            None => offset(&self.server, since),
        };
        if had.is_some() && has >= had {
            self.reset_errors(core);
            return Progress::Ready;
        }
        if self.settings.lease.is_zero() {
            if core.now >= since + UNLEASED_MAX {
                return Progress::Ready;
            }
        } else if let Some(progress) = self.give_up(core, since, to, (had, has)) {
            return progress;
        }
        if had.is_none() {
            self.ask_info_if_answered(core, &Who::Master, since);
        }
        self.ask_info_if_answered(core, &replica, since);
        Progress::Behind(core.now + ASK_PERIOD)
    }

    /// Ends the wait for a replica that has not reached the master's offset, once it is overdue.
    fn give_up(
        &mut self,
        core: &Core,
        since: Time,
        to: &Addr,
        (had, has): (Option<u64>, Option<u64>),
    ) -> Option<Progress> {
        let latest = since + SLOW_MASTER_MAX;
        let Some(had) = had else {
            let replica = self.replicas.get(to).filter(|_| has.is_some());
            let is_member = replica.is_some_and(|it| self.in_sync.is_member(it));
            if is_member && core.now >= since + LEASED_MAX {
                self.leave_master_behind();
                return Some(Progress::Ready);
            }
            let why = "the master has not reported its offset";
            return (core.now >= latest).then(|| Progress::TooLate(why.to_owned()));
        };
        // The replica cannot receive the last writes before the master has answered.
        let answered_at = self.selection.note_offset(core.now);
        (core.now >= latest.min(answered_at + LEASED_MAX)).then(|| {
            Progress::TooLate(match has {
                Some(has) => format!("{to} lacks {} bytes", had - has),
                None => format!("{to} has not reported its offset"),
            })
        })
    }

    /// Resets the statistics of a paused master, so that it stays a member as a replica.
    fn reset_errors(&self, core: &mut Core) {
        let pause = self.selection.paused_by();
        let info = pause.and_then(|it| self.server.info_after(it));
        if info.is_some_and(|it| it.has_expected_errors) {
            core.send(
                self.server.node.link,
                Purpose::ResetStats,
                Command::ResetStats,
            );
        }
    }

    /// Requests INFO unless a request is in flight or was sent within `ASK_PERIOD`.
    pub(crate) fn ask_info_if_answered(&mut self, core: &mut Core, who: &Who, since: Time) {
        let now = core.now;
        let is_due = self.server_of(who).is_some_and(|server| {
            let link = core.link(server.node.link);
            let waits = link.is_some_and(|link| link.waits_for(server.info_command));
            let lately = |at: Time| at >= since && now < at + ASK_PERIOD;
            !waits && !server.info_sent.is_some_and(lately)
        });
        if is_due {
            self.ask_info_now(core, who);
        }
    }
}

/// Returns a server's offset from an INFO that was requested at or after `since`.
fn offset(server: &Server, since: Time) -> Option<u64> {
    let (at, info) = server.info.as_ref()?;
    let asked = server.info_sent.filter(|sent| *sent >= since)?;
    (*at >= asked).then_some(info.offset)
}
