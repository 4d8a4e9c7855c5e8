//! Leases for proxies, and what they mean for our votes.
//!
//! A proxy writes to a master only with the leases of a majority of the sentinels. We grant one for
//! the epoch of the master that we know, unless we have voted for another; and whoever asks for our
//! vote gets its answer when the leases that we granted before have ended. So nobody writes to the
//! old master any more when a leader has its votes (`docs/design/0015-leases.md`).
//!
//! An election that ends without a promotion leaves such votes behind, and no leases for a master
//! that is there. Then we have it elected itself, at a new epoch. That needs the disks of a
//! majority, so a vote that cannot have elected any sentinel blocks no lease: one that the disk
//! refused and that was never sent, and our own in an attempt that we have given up.

mod fence;

use std::collections::BTreeMap;

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim, Verdict};
use codis_core::table::{Floor, Revision};
use codis_core::time::Time;

use crate::core::Core;
use crate::failover::Next;
use crate::ids::RequestId;
use crate::input::Opinion;
use crate::link::Link;
use crate::machine::Machine;
use crate::master::Master;
use crate::master::course::{Course, Failover};
use crate::master::leases::Lease;
use crate::schedule::{Key, Who};

/// Proxies whose last request is known.
const KNOWN_MAX: usize = 4096;

/// The number of the last request of each holder, and when it came.
#[derive(Debug, Default)]
pub(crate) struct Holders(BTreeMap<String, (u64, Time)>);

impl Holders {
    /// Whether a request is later than all that came before.
    fn hear(&mut self, now: Time, holder: &str, number: u64) -> bool {
        if let Some(known) = self.0.get_mut(holder) {
            let is_new = number > known.0;
            *known = (number.max(known.0), now);
            return is_new;
        }
        if self.0.len() >= KNOWN_MAX {
            let oldest = self.0.iter().min_by_key(|(_, (_, at))| *at);
            if let Some(oldest) = oldest.map(|(holder, _)| holder.clone()) {
                self.0.remove(&oldest);
            }
        }
        self.0.insert(holder.to_owned(), (number, now));
        true
    }
}

impl Machine {
    /// A proxy asks for leases, or gives some back. The answers are in the order of the claims.
    ///
    /// A holder numbers its requests. One that was overtaken on its way changes nothing: it may
    /// give back what a later one has asked for.
    pub fn lease(
        &mut self,
        now: Time,
        (holder, number): (&str, u64),
        claims: &[(String, Claim)],
    ) -> Vec<Answer> {
        self.enter(now);
        let is_new = self.core.holders.hear(now, holder, number);
        let mut answers = Vec::with_capacity(claims.len());
        for (name, claim) in claims {
            let id = self.names.get(name);
            let master = id.and_then(|id| self.masters.get_mut(id));
            answers.push(master.map_or(Answer::OFF, |master| {
                let claim = Some(*claim).filter(|_| is_new);
                master.claimed(&mut self.core, holder, claim)
            }));
        }
        self.settle();
        answers
    }
}

impl Master {
    fn claimed(&mut self, core: &mut Core, holder: &str, claim: Option<Claim>) -> Answer {
        let lasts = self.settings.lease;
        let verdict = match claim {
            None => Verdict::Refused,
            Some(Claim::Fenced(epoch)) => {
                if self.leases.release_below(holder, epoch) {
                    self.note_stopped(core, holder);
                    core.touch(Key::Master(self.id));
                }
                Verdict::Refused
            }
            Some(Claim::Wrote(epoch)) => {
                self.note_first_write(core, holder, epoch);
                Verdict::Refused
            }
            Some(Claim::Lost(epoch)) => {
                if epoch == self.config.epoch() {
                    self.look_now(core);
                }
                Verdict::Refused
            }
            Some(Claim::Late(epoch, member)) => {
                self.note_late(core, epoch, member);
                Verdict::Refused
            }
            Some(Claim::Applied(epoch)) => self.grant(core, holder, epoch, None),
            Some(Claim::Table(.., sentinels)) if !self.majorities_overlap(sentinels) => {
                Verdict::Stale
            }
            Some(Claim::Table(epoch, revision, _)) => {
                self.grant(core, holder, epoch, Some(revision))
            }
        };
        Answer {
            verdict,
            lasts,
            config_epoch: self.config.epoch(),
            fence_epoch: self.votes.epoch(),
        }
    }

    fn grant(
        &mut self,
        core: &mut Core,
        holder: &str,
        epoch: Epoch,
        revision: Option<Revision>,
    ) -> Verdict {
        let lasts = self.settings.lease;
        match (revision, self.settings.lease_floor) {
            _ if lasts.is_zero() => Verdict::Off,
            (Some(_), Floor::Unknown) => Verdict::Refused,
            (Some(revision), Floor::At(floor)) if revision < floor => Verdict::Stale,
            _ if self.try_grant(core, holder, epoch, revision) => Verdict::Granted,
            _ => Verdict::Refused,
        }
    }

    /// Returns true if a majority of so many sentinels shares one with every majority of those on
    /// record. A proxy that has missed added sentinels may count too few.
    fn majorities_overlap(&self, sentinels: usize) -> bool {
        let recorded = self.settings.product_sentinels as usize;
        (sentinels / 2 + 1) + (recorded / 2 + 1) > recorded
    }

    /// Checks whether the master is up without waiting for the next time that this is due.
    fn look_now(&self, core: &mut Core) {
        let link = self.server.node.link;
        if core.links.get_mut(&link).is_some_and(Link::look_now) {
            core.touch(Key::Link(link));
        }
    }

    fn try_grant(
        &mut self,
        core: &mut Core,
        holder: &str,
        epoch: Epoch,
        revision: Option<Revision>,
    ) -> bool {
        let config_epoch = self.config.epoch();
        self.leases
            .note_request(core, epoch, self.votes.epoch() > config_epoch);
        if self.needs_confirmation(core)
            && self
                .leases
                .plan_confirmation(core, &self.votes, config_epoch)
        {
            core.touch(Key::Master(self.id));
        }
        let lease = Lease::new(core.now, self.settings.lease, epoch, revision);
        epoch == config_epoch
            && !self.is_unsettled(core)
            && !self.votes.is_abstaining()
            && self.set_allows_lease(core, holder)
            && self.leases.try_grant(core, &self.votes, holder, lease)
    }

    /// Whether there is a higher epoch than that of the master that we know: that of a vote of
    /// ours, or one that a proxy has heard of.
    fn is_unsettled(&self, core: &Core) -> bool {
        self.votes
            .binding_epoch(core, &self.course)
            .max(self.leases.applied())
            > self.config.epoch()
    }

    /// Returns true if an open vote blocks our leases, or may block those of our voters.
    fn needs_confirmation(&self, core: &Core) -> bool {
        let may_help = self.leases.has_confirmations_left();
        self.is_unsettled(core) || (self.votes.epoch() > self.config.epoch() && may_help)
    }

    /// Nothing is known of the leases of the last run.
    pub(crate) fn forget_leases(&mut self, now: Time) {
        self.leases
            .restore(now, self.settings.lease, self.config.epoch());
        // A sentinel that lost its state may have lost a floor too; a dashboard sets it again.
        if self.votes.is_abstaining() && !self.settings.lease.is_zero() {
            self.settings.lease_floor = Floor::Unknown;
        }
    }

    /// Until when somebody may write below the epoch of our vote, by our leave.
    pub(crate) fn leased_until(&self, core: &Core) -> Option<Time> {
        self.leases
            .last_below(core.now, self.votes.binding_epoch(core, &self.course))
    }

    /// Answers a candidate: with our vote only once no lease stands against it.
    pub(crate) fn answer_candidate(&mut self, core: &mut Core, request: RequestId, it: Opinion) {
        if self.leased_until(core).is_none() {
            core.answer_with(request, self, it);
        } else if self.leases.queue_reply(request, it) {
            core.touch(Key::Master(self.id));
        } else {
            core.answer(request, None);
        }
    }

    /// Answers the candidates that waited for leases. When the last of these ends.
    pub(crate) fn answer_candidates(&mut self, core: &mut Core) -> Option<Time> {
        if !self.leases.has_queued_replies() {
            return None;
        }
        let until = self.leased_until(core);
        if until.is_none() {
            for (request, mut opinion) in self.leases.take_queued_replies() {
                opinion.down = self.says_down(core);
                core.answer_with(request, self, opinion);
            }
        }
        until
    }

    /// Answers whoever still waits, before the master is forgotten.
    pub(crate) fn refuse_candidates(&mut self, core: &mut Core) {
        for (request, _) in self.leases.take_queued_replies() {
            core.answer(request, None);
        }
    }

    /// Has the present master elected anew when votes keep proxies from it. When that is due.
    pub(crate) fn confirm_if_due(&mut self, core: &mut Core) -> Option<Time> {
        let at = self.leases.confirm_at()?;
        let is_there = core.link_is_up(self.server.node.link) && self.server.info.is_some();
        if !self.needs_confirmation(core) || !is_there {
            // The next proxy that is refused begins anew.
            self.leases.cancel_confirmation();
            return None;
        }
        if at <= core.now {
            core.rise(self.leases.applied());
            self.leases.count_confirmation();
            self.stand_to_confirm(core);
        }
        Some(at).filter(|at| *at > core.now)
    }

    /// We were elected to confirm the master: it has a new epoch, with this in-sync set.
    pub(crate) fn confirm(
        &mut self,
        core: &mut Core,
        failover: &Failover,
        set: Option<InSyncSet>,
    ) -> Next {
        self.config.raise(failover.epoch);
        self.leases.cancel_confirmation();
        self.candidacy.note_won(core.now);
        self.course = Course::Idle;
        core.raise_floor(&self.name, self.config.epoch());
        core.disk.want();
        let payload = format!("{} #epoch {}", self.inst(&Who::Master), self.config.epoch());
        self.tell(core, "+master-confirmed", payload);
        self.adopt_set(core, set);
        self.publish_everywhere(core);
        core.touch(Key::Master(self.id));
        Next::Again
    }
}
