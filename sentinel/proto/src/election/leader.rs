//! Leader election: which sentinel runs the failover of a master.
//!
//! A sentinel that sees O_DOWN waits for its turn ([`crate::master::peers`]) and meanwhile probes
//! the master once more, if that causes no delay. It then raises the epoch, votes for itself and
//! requests the other votes. It is the leader once its own vote is on disk and a majority of the
//! known sentinels, and at least the quorum, have voted for it in that epoch. After a split vote it
//! retries with a higher epoch and a random backoff. If another sentinel may have won, it waits for
//! that failover.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::SentinelId;
use crate::link::Link;
use crate::master::Master;
use crate::master::candidacy::YIELD_TIME;
use crate::master::course::{Course, Failover, Stage};
use crate::master::instance::Replica;
use crate::rules::epochs;
use crate::schedule::{Key, Who, sooner};

/// How long a candidate waits for the master to refuse one more connection. A host that refused the
/// last one answers in a round trip, so this costs time only when the master is back.
const PROBE_MAX: Duration = Duration::from_millis(100);
/// How often a sentinel checks whether a pause has ended while the master is down.
const PAUSE_CHECK: Duration = Duration::from_millis(250);
/// How often a candidate checks whether votes are still being written.
const DISK_CHECK: Duration = Duration::from_millis(250);
/// The time for the votes of a switchover, once the proxies have completed their requests.
const VOTES_AFTER_DRAIN: Duration = Duration::from_secs(2);

/// The state of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tally {
    /// We have the votes.
    Won,
    /// Outstanding votes could still elect us.
    Open,
    /// Another sentinel may have won.
    Theirs,
    /// No candidate can win this epoch.
    Split,
}

/// Evaluates our votes, the outstanding ones, and those of the strongest rival.
pub(crate) fn tally(
    elects: impl Fn(usize) -> bool,
    ours: usize,
    open: usize,
    theirs: usize,
) -> Tally {
    if elects(ours) {
        Tally::Won
    } else if elects(theirs) {
        Tally::Theirs
    } else if elects(ours + open) {
        Tally::Open
    } else {
        Tally::Split
    }
}

impl Master {
    /// Returns the number of votes that elect a leader.
    pub(crate) fn votes_needed(&self) -> usize {
        self.majority().max(self.quorum as usize)
    }

    /// Becomes a candidate if an election is due. Otherwise returns when to check again.
    pub(crate) fn plan_candidacy(&mut self, core: &mut Core) -> Option<Time> {
        let may_not = core.stall.is_tilt() || core.disk.refuses() || self.votes.is_abstaining();
        if may_not || self.is_writing_vote(core) {
            return None;
        }
        if !self.o_down.is_down() {
            if let Some(at) = self.complete_promotion(core) {
                return Some(at);
            }
            let confirms = self.confirm_if_due(core);
            let changes = (self.course == Course::Idle).then(|| self.change_set_if_due(core));
            return sooner(confirms, changes.flatten());
        }
        if self.is_paused(core) {
            return Some(core.now + PAUSE_CHECK);
        }
        if let Some(again) = self.await_master(core) {
            return Some(again);
        }
        if self.candidacy.passive_until() > core.now {
            return Some(self.candidacy.passive_until());
        }
        let at = core.now + self.peers.candidacy_delay(core, &self.name) + self.cut_off_delay(core);
        let link = self.server.node.link;
        let is_probing = core.links.get_mut(&link).is_some_and(Link::probe_again);
        if is_probing {
            core.touch(Key::Link(link));
        }
        let probes_until = if is_probing {
            core.now + PROBE_MAX
        } else {
            core.now
        };
        self.course = Course::Candidate { at, probes_until };
        None
    }

    /// Returns how much later this sentinel starts if it reaches no member, or no replica at all.
    /// It could promote none, and its voters would wait for it.
    fn cut_off_delay(&self, core: &Core) -> Duration {
        let has_member = self.members().next().is_some();
        let is_promotable = |replica: &Replica| {
            !replica.server.node.is_lost(core) && (!has_member || self.in_sync.is_member(replica))
        };
        let has_path = self.replicas.is_empty() || self.replicas.values().any(is_promotable);
        match has_path && !self.candidacy.has_yielded_failover() {
            true => Duration::ZERO,
            false => YIELD_TIME,
        }
    }

    /// Returns true while an operator has paused failovers. A master that has lost data, or may
    /// lack writes that its in-sync set has, is replaced anyway: its replicas would copy it.
    fn is_paused(&self, core: &Core) -> bool {
        let wall = core.wall_origin + core.now.since(Time::default());
        let endangers_replicas = self.restarts.lost_data().is_some() || self.must_yield(core);
        wall.as_secs() < self.settings.paused_until && !endangers_replicas
    }

    /// Raises the epoch, votes for this sentinel, and starts a failover.
    pub(crate) fn start_election(&mut self, core: &mut Core, forced: bool, target: Option<Addr>) {
        self.open_election(core, forced, target, false);
    }

    /// Starts an election that re-elects the current master.
    pub(crate) fn start_reelection(&mut self, core: &mut Core) {
        self.open_election(core, false, None, true);
    }

    fn open_election(
        &mut self,
        core: &mut Core,
        forced: bool,
        target: Option<Addr>,
        confirms: bool,
    ) {
        let epoch = core.current_epoch.next();
        core.see_epoch(self, epoch);
        if !confirms {
            self.emit_for(core, "+try-failover", &Who::Master);
        }
        self.vote_for(core, core.settings.myid.clone(), epoch);
        let leased_until = self.leased_until(core);
        let timeout = self.candidacy.timeout(core, forced, leased_until);
        let ends = core.now + timeout.min(self.settings.failover_timeout);
        self.selection.clear_refusals();
        self.course = Course::Failover(Failover {
            epoch,
            forced,
            confirms,
            coordinated: false,
            target,
            loss: None,
            has_acks_on_disk: false,
            histories: Vec::new(),
            marker: None,
            started: core.now,
            since: core.now,
            stage: Stage::WaitStart {
                ends,
                is_slow: false,
            },
        });
        self.touch_servers(core);
    }

    /// Returns true if our last vote is not on disk yet.
    pub(crate) fn is_writing_vote(&self, core: &Core) -> bool {
        !core.disk.is_durable(self.votes.durable_with())
    }

    /// Postpones the end of an attempt that waits for proxies or disks, and returns it.
    pub(crate) fn extend_election(
        &mut self,
        core: &Core,
        failover: &Failover,
        mut ends: Time,
        mut is_slow: bool,
    ) -> Time {
        if let Some(drained) = self.drains_until(core) {
            ends = ends.max(drained + VOTES_AFTER_DRAIN);
        } else if core.now >= ends && self.awaits_disks(core, failover, is_slow) {
            (ends, is_slow) = (core.now + DISK_CHECK, true);
        }
        self.course.update(Stage::WaitStart { ends, is_slow });
        ends
    }

    /// Returns true if votes that are being written could still elect us. A new epoch would only
    /// start those writes again, unless a voter with a fast disk has refused this one.
    fn awaits_disks(&self, core: &Core, failover: &Failover, is_slow: bool) -> bool {
        let (epoch, limit) = (failover.epoch, self.candidacy.disks_max(core));
        let undecided = || self.peers.undecided(epoch);
        let writing = undecided().filter(|(_, peer)| peer.writes_until(core, epoch).is_some());
        let ours = self
            .peers
            .votes(epoch)
            .filter(|it| core.is_me(it.1))
            .count();
        let is_refused = ours + undecided().count() < self.peers.len();
        core.age(failover.started) < limit
            && self.count(core, failover) == Tally::Open
            && (is_slow || !is_refused || self.is_writing_vote(core))
            && 1 + ours + writing.count() >= self.votes_needed()
    }

    /// Counts the votes of the current attempt.
    pub(crate) fn count(&self, core: &Core, failover: &Failover) -> Tally {
        if !self.vote_objections(core).is_empty() {
            return Tally::Open;
        }
        assert!(
            self.votes.epoch() >= failover.epoch,
            "a candidate has voted"
        );
        let (mut ours, mut others) = (usize::from(self.votes.is_for_us(core)), Vec::new());
        for (_, leader) in self.peers.votes(failover.epoch) {
            if core.is_me(leader) {
                ours += 1;
            } else {
                others.push(leader);
            }
        }
        let mut open = 0;
        for (id, peer) in self.peers.undecided(failover.epoch) {
            // A link is reopened if a slow vote delays the PINGs behind it.
            let is_writing = peer.writes_until(core, failover.epoch).is_some();
            open += usize::from(core.link_is_up(peer.node().link) || is_writing);
            // A peer that has received a vote is a candidate, so it has voted for itself.
            if others.contains(&id) {
                others.push(id);
            }
        }
        let elects = |votes| epochs::may_lead(votes, self.voters(), self.quorum as usize);
        tally(|votes| elects(votes).is_empty(), ours, open, most(&others))
    }

    /// Ends an attempt that did not elect us.
    pub(crate) fn lose(&mut self, core: &mut Core, to_peer: bool) {
        self.votes.withdraw_own(core, &self.course);
        self.abort(core, "-failover-abort-not-elected");
        self.candidacy.note_lost(core, to_peer);
        self.leases
            .postpone_confirmation(self.candidacy.passive_until());
        core.touch(Key::Master(self.id));
    }
}

/// Returns the highest number of votes for one candidate.
fn most(votes: &[&SentinelId]) -> usize {
    let count = |id| votes.iter().filter(|other| *other == id).count();
    votes.iter().map(count).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_decided_as_soon_as_they_can_be() {
        // needed, ours, open, theirs
        let table = [
            ((2, 2, 0, 0), Tally::Won),
            ((2, 1, 1, 0), Tally::Open),
            ((2, 1, 0, 2), Tally::Theirs),
            ((2, 1, 0, 1), Tally::Split),
            ((3, 1, 2, 1), Tally::Open),
            ((3, 1, 1, 2), Tally::Split),
            ((3, 2, 0, 3), Tally::Theirs),
            // A quorum above the number of voters can never be reached.
            ((4, 3, 0, 0), Tally::Split),
        ];
        for ((needed, ours, open, theirs), expected) in table {
            assert_eq!(
                tally(|votes| votes >= needed, ours, open, theirs),
                expected,
                "{needed} {ours}"
            );
        }
    }
}
