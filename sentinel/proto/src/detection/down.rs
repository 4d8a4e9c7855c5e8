//! Down detection.
//!
//! S_DOWN is this sentinel's own verdict: no valid reply arrived for down-after, measured on a
//! clock that stops while this process is stalled. PING is sent ten times per down-after, so a
//! server is S_DOWN at most down-after after it dies, and at least down-after after its last valid
//! reply. A master is S_DOWN earlier if it refuses connections for `refused-after-milliseconds`, or
//! its host acknowledges nothing for `unreachable-after-milliseconds`. One host's network may be
//! the cause, so until down-after has passed this leads to O_DOWN only if a majority of the
//! sentinels agree and none has reached the master since.
//! O_DOWN is the shared verdict: enough sentinels report S_DOWN for a master.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::epochs;
use crate::ids::{CommandId, LinkId};
use crate::info::Role;
use crate::input::{Configuration, Opinion, WriteProbe};
use crate::link::Question;
use crate::master::Master;
use crate::master::instance::{Node, Replica};
use crate::master::peers::Poll;
use crate::master::writes::Change;
use crate::rules::epochs::{Known, may_count};
use crate::schedule::{Key, Who, sooner};
use crate::settings::WriteCheck;

/// How long a restarted master may load its data while a replica could take over.
const LOAD_MAX: Duration = Duration::from_secs(1);
/// How long the replicas may take for the reports that S_DOWN asks for.
const REPORTS_MAX: Duration = Duration::from_secs(1);

impl Master {
    /// Updates S_DOWN of one instance. Returns when it becomes S_DOWN if nothing changes.
    pub(crate) fn update_s_down(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        let node = self.node(who)?;
        let (silence_over, was) = (self.silence_deadline(core, node), node.s_down);
        let misconf = self.writes.last_misconf().filter(|_| *who == Who::Master);
        let misconf = misconf.filter(|_| self.is_irreplaceable(core));
        let answered = misconf.map(|at| core.real(at + self.settings.down_after));
        let silence_over = silence_over.max(answered.unwrap_or(silence_over));
        let early = sooner(self.unfit_at(core, who), self.vanished_at(core, who));
        let at = sooner(Some(silence_over), early);
        let is = at.is_some_and(|at| at <= core.now);
        match (was, is) {
            (None, true) if core.stall.is_tilt() => None,
            (None, true) => {
                self.set_s_down(core, who);
                None
            }
            (Some(_), false) => {
                self.clear_s_down(core, who);
                at
            }
            (None, false) => at,
            (Some(_), true) => None,
        }
    }

    /// Returns when an instance will have been silent for down-after.
    pub(crate) fn silence_deadline(&self, core: &Core, node: &Node) -> Time {
        core.real(node.silent_since(core) + self.settings.down_after)
    }

    /// Returns when a server's process or host is found to be gone. For a replica, that was while
    /// it was the master.
    fn vanished_at(&self, core: &Core, who: &Who) -> Option<Time> {
        match who {
            Who::Master => sooner(self.refused_at(core), self.unreachable_at(core)),
            Who::Replica(_) => core.link(self.node(who)?.link)?.reach.lost_at(),
            Who::Peer(_) => None,
        }
    }

    /// Returns when the master's host was found unreachable, if that counts.
    pub(crate) fn unreachable_at(&self, core: &Core) -> Option<Time> {
        let lost_at = core.link(self.server.node.link)?.reach.lost_at();
        lost_at.filter(|_| self.has_member())
    }

    /// Checks the host of the master, and no other, while a promotion would lose nothing.
    pub(crate) fn watch_host(&self, core: &mut Core, who: &Who) {
        let span = match *who == Who::Master && self.has_member() {
            true => self.settings.unreachable_after,
            false => Duration::ZERO,
        };
        let link = self.node(who).and_then(|it| core.links.get_mut(&it.link));
        if let Some(id) = link.and_then(|it| it.reach.set_span(span).then_some(it.id)) {
            core.touch(Key::Link(id));
        }
    }

    fn has_member(&self) -> bool {
        self.replicas.values().any(|it| self.in_sync.is_member(it))
    }

    /// Returns when connections to the master have been refused for long enough.
    fn refused_at(&self, core: &Core) -> Option<Time> {
        let span = match self.has_member() {
            true => self.settings.refusal_span(),
            false => self.settings.refused_after,
        };
        if span.is_zero() {
            return None;
        }
        let refusals = core.link(self.server.node.link)?.refusals?;
        refusals.lasted(span).map(|at| core.real(at))
    }

    /// Returns until when the master's S_DOWN is based only on [`Self::vanished_at`]. The cause
    /// may be local to one sentinel, so until then a majority must agree.
    pub(crate) fn early_until(&self, core: &Core) -> Option<Time> {
        let due = |at: Option<Time>| at.is_some_and(|at| at <= core.now);
        let over = self.silence_deadline(core, &self.server.node);
        let only =
            due(self.vanished_at(core, &Who::Master)) && !due(self.unfit_at(core, &Who::Master));
        (only && over > core.now).then_some(over)
    }

    /// Returns when a master is S_DOWN although it answers: it reports the replica role, refuses
    /// writes, or has restarted and is slow to load or has lost data.
    fn unfit_at(&self, core: &Core, who: &Who) -> Option<Time> {
        match who {
            Who::Replica(_) | Who::Peer(_) => None,
            Who::Master => {
                let (server, settings) = (&self.server, &self.settings);
                // The promotion of a member loses nothing, so it need not wait for a correction.
                let patience = match self.has_member() {
                    true => settings.down_after,
                    false => settings.down_after + 2 * core.timing.info_period,
                };
                let wrong_role = (server.role == Role::Replica && !self.awaits_role(core))
                    .then(|| server.role_since + patience);
                let lost_data = self
                    .restarts
                    .lost_data()
                    .filter(|_| settings.lost_data_failover);
                let lost_data = lost_data.or(self.must_yield(core).then_some(core.now));
                let rebooted = server.rebooted.map(|at| at + settings.reboot_down_after);
                let refuses = sooner(self.write_unfit_at(core), self.slow_load_at(core));
                sooner(sooner(lost_data, refuses), sooner(wrong_role, rebooted))
            }
        }
    }

    /// Returns true if only a leader's order can make the master usable. S_DOWN would prevent the
    /// election for that.
    fn awaits_role(&self, core: &Core) -> bool {
        self.awaits_opening() || (self.needs_reopening(core) && !self.has_member())
    }

    /// Returns when a restarted master has been loading for too long while a replica has all its
    /// data. A replica that is behind does not count: the master is about to return with more.
    fn slow_load_at(&self, core: &Core) -> Option<Time> {
        // The INFO that ends the load arrives here before it ends the restart check.
        let is_loading = self.server.info.as_ref().is_some_and(|(_, it)| it.loading);
        let since = self
            .restarts
            .loading_since()
            .filter(|_| self.policy().measures_lag() && is_loading)?;
        let is_whole = |it: &Replica| {
            it.lag.is_in_sync() && self.stream_offset(it).is_some() && self.is_usable(core, it)
        };
        let has_whole = self.replicas.values().any(is_whole);
        has_whole.then(|| since + self.settings.down_after.min(LOAD_MAX))
    }

    fn set_s_down(&mut self, core: &mut Core, who: &Who) {
        let (now, user) = (core.now, self.user(who.clone()));
        let Some(node) = self.node_mut(who) else {
            return;
        };
        node.s_down = Some(now);
        node.s_down_last = Some(now);
        let link = node.link;
        if *who == Who::Master {
            self.peers.clear_retractions();
        }
        if let Some(link) = core.links.get_mut(&link) {
            link.down.insert(user);
        }
        if *who == Who::Master && self.must_yield(core) {
            self.emit_for(core, "+master-yields", who);
        }
        if *who == Who::Master && self.unreachable_at(core).is_some() {
            self.emit_for(core, "+master-unreachable", who);
        }
        self.emit_for(core, "+sdown", who);
        self.s_down_changed(core, who);
    }

    fn clear_s_down(&mut self, core: &mut Core, who: &Who) {
        let user = self.user(who.clone());
        let Some(node) = self.node_mut(who) else {
            return;
        };
        node.s_down = None;
        let link = node.link;
        if let Some(link) = core.links.get_mut(&link) {
            link.down.remove(&user);
        }
        if let Some(server) = self.server_mut(who) {
            server.script_kill_sent = false;
        }
        self.emit_for(core, "-sdown", who);
        self.s_down_changed(core, who);
    }

    fn s_down_changed(&self, core: &mut Core, who: &Who) {
        core.touch(Key::Master(self.id));
        if *who == Who::Master || self.in_sync.set().is_some() {
            self.touch_servers(core);
        }
    }

    /// Returns true if this sentinel reports the master as down to its peers.
    pub(crate) fn reports_down(&self, core: &Core) -> bool {
        self.server.node.s_down.is_some() && !core.stall.is_tilt()
    }

    /// Updates O_DOWN. Returns when the first of the supporting opinions expires.
    pub(crate) fn update_o_down(&mut self, core: &mut Core) -> Option<Time> {
        if core.stall.is_tilt() {
            return None;
        }
        let (s_down, early) = (self.server.node.s_down, self.early_until(core));
        let election = self.course.election_epoch();
        let agreeing = self.peers.agreeing(core, s_down, election);
        let count = agreeing.len() + 1;
        let needed = early
            .map_or(0, |_| self.majority())
            .max(self.quorum as usize);
        let is_disputed = early.is_some() && self.peers.has_retraction();
        let is_down = s_down.is_some() && count >= needed && !is_disputed;
        if self.o_down.update(core.now, is_down) {
            if is_down {
                let payload = format!("{} #quorum {count}/{needed}", self.describe(&Who::Master));
                self.emit(core, "+odown", payload);
            } else {
                self.candidacy.clear_failures();
                self.emit_for(core, "-odown", &Who::Master);
            }
        }
        sooner(agreeing.into_iter().min(), early).filter(|_| s_down.is_some())
    }

    /// Asks the peers for their opinions or votes, if any are needed. Returns when to ask again.
    ///
    /// Peers store their votes while we store ours. If we crash before that, we have not led a
    /// failover and may vote for another candidate.
    pub(crate) fn ask_peers(&mut self, core: &mut Core) -> Option<Time> {
        let vote = self
            .course
            .election_epoch()
            .filter(|_| self.drains_until(core).is_none());
        if !self.reports_down(core) && vote.is_none() {
            return None;
        }
        let poll = Poll {
            question: Question {
                master: self.id,
                era: self.config.era(),
                vote,
            },
            master: &self.server.node.addr,
            s_down: self.server.node.s_down,
            is_writing_vote: self.is_writing_vote(core),
            is_o_down: self.o_down.is_down(),
            is_early: self.early_until(core).is_some(),
        };
        self.peers.ask(core, &poll)
    }

    /// Handles a peer's answer to [`Self::ask_peers`].
    pub(crate) fn handle_answer(
        &mut self,
        core: &mut Core,
        link: LinkId,
        command: CommandId,
        question: Question,
        opinion: Option<Opinion>,
    ) {
        core.touch(Key::Master(self.id));
        self.peers.note_reply(link, command, opinion.is_none());
        let Some(opinion) = opinion.filter(|_| question.era == self.config.era()) else {
            return;
        };
        let is_plausible = |it: &Configuration| epochs::is_plausible(it.epoch, core.current_epoch);
        let configuration = opinion.configuration.clone().filter(is_plausible);
        let voters = configuration.as_ref().map(|it| Known {
            epoch: it.epoch,
            has_set: it.set.is_some(),
        });
        if let Some(configuration) = configuration {
            self.adopt_configuration(core, configuration);
        }
        let counts = may_count(self.version(), voters).is_empty();
        if let Some(epoch) = question.vote {
            let is_cast = opinion.leader_epoch == epoch && counts;
            let leader = opinion.leader.clone().filter(|_| is_cast);
            self.peers.note_ballot(link, epoch, leader);
        }
        self.peers
            .note_opinion(core.now, link, opinion, self.server.node.s_down);
    }

    /// Returns when a master that refuses writes becomes S_DOWN.
    pub(crate) fn write_unfit_at(&self, core: &Core) -> Option<Time> {
        let (link, held_until) = (self.server.node.link, self.writes_held_until());
        let at = self.writes.unfit_at(core, link, &self.settings, held_until);
        at.filter(|_| !self.awaits_role(core) && !self.is_irreplaceable(core))
    }

    /// Returns true if elections would promote no replica. They would only stop the leases, and so
    /// the reads that a master with a full disk still answers.
    pub(crate) fn is_irreplaceable(&self, core: &Core) -> bool {
        let has_reports = |since: Time| core.age(since) >= REPORTS_MAX;
        let is_refused = |it| self.refusal(core, it).is_some();
        !self.settings.lease.is_zero()
            && self.settings.unclean_after.is_zero()
            && !self.selection.is_forcing()
            && self.server.node.s_down.is_none_or(has_reports)
            && self.failover().is_none()
            && self.replicas.values().all(is_refused)
    }

    /// Returns true if the master is S_DOWN although it answers. It must stop accepting writes once
    /// it is replaced.
    pub(crate) fn is_alive_but_unfit(&self, core: &Core) -> bool {
        let refuses = self.write_unfit_at(core).is_some_and(|at| at <= core.now);
        self.restarts.lost_data().is_some() || refuses
    }

    /// Opens or closes the connections for write probes, as the settings require.
    pub(crate) fn watch_writes(&self, core: &mut Core) {
        let awake = core.awake();
        let servers = self.replicas.values().map(|it| it.server.node.link);
        let on = self.settings.write_check != WriteCheck::No;
        let own = (self.server.node.link, on);
        for (id, on) in servers.map(|id| (id, false)).chain([own]) {
            if let Some(link) = core.links.get_mut(&id) {
                link.watch_writes(on, awake, &mut core.out);
                core.touch(Key::Link(id));
            }
        }
    }

    /// Restarts the write check, because the master or the setting has changed.
    pub(crate) fn forget_writes(&mut self, core: &mut Core, is_replaced: bool) {
        self.writes.reset(core.now, is_replaced);
        self.watch_writes(core);
        core.touch(Key::Node(self.id, Who::Master));
    }

    /// Handles the master's reply to a write probe.
    pub(crate) fn note_probe(&mut self, core: &mut Core, probe: WriteProbe) {
        if self.awaits_opening() {
            // Its refusals would make it S_DOWN at the moment that it is opened.
            return;
        }
        if let Some(why) = self.writes.note_probe(core.awake(), probe) {
            let payload = format!("{} #{}", self.describe(&Who::Master), why.as_str());
            self.emit(core, "+master-write-check-blind", payload);
        }
        core.touch(Key::Node(self.id, Who::Master));
    }

    /// Reports when the master starts or stops refusing writes. Returns when to check again.
    pub(crate) fn check_writes(&mut self, core: &mut Core) -> Option<Time> {
        let (change, next) = self.writes.update(core, self.server.node.link);
        let (event, refusal) = match change {
            None => return next,
            Some(Change::Began(refusal)) => ("+master-write-refused", refusal),
            Some(Change::Ended(refusal)) => ("-master-write-refused", refusal),
        };
        let payload = format!("{} #{}", self.describe(&Who::Master), refusal.as_str());
        self.emit(core, event, payload);
        core.touch(Key::Master(self.id));
        next
    }
}
