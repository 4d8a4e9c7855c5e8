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
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim, Verdict};
use codis_core::table::{Floor, Revision};
use codis_core::time::Time;

use crate::core::Core;
use crate::epochs::is_plausible;
use crate::failover::{Course, Failover, Next};
use crate::ids::{PersistId, RequestId};
use crate::input::Opinion;
use crate::link::Link;
use crate::machine::Machine;
use crate::master::Master;
use crate::schedule::{Key, Who};
use crate::vote::PASSIVE_AFTER_VOTE;

/// A lease counts for this part longer here than for its holder, whose clock may be slower.
const DRIFT_PART: u32 = 20;
/// Proxies that may hold leases of one master.
const HOLDERS_MAX: usize = 1024;
/// Proxies whose last request is known.
const KNOWN_MAX: usize = 4096;
/// Answers that may wait for leases to end; later questions are refused.
const WAITING_MAX: usize = 1024;
/// How long proxies are refused because of a vote before the master is elected anew, in
/// milliseconds. One that voted for itself knows that it has given up; what others are doing is
/// over by the time of [`PASSIVE_AFTER_VOTE`].
const CONFIRM_MS: (u64, u64) = (5, 50);
/// Confirmations in a row that a sentinel attempts although it grants leases itself. Each one
/// pauses writes; sentinels that are blocked by their votes do not stop trying.
const CONFIRMATIONS_MAX: u32 = 3;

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

#[derive(Clone, Copy, Debug)]
struct Lease {
    epoch: Epoch,
    /// The revision of the holder's slot table, if it names one.
    revision: Option<Revision>,
    until: Time,
}

/// The leases of one master.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    held: BTreeMap<String, Lease>,
    /// Those of our last run, of which nothing is known, have ended by then.
    forgotten_until: Time,
    /// The last epoch for which one was wanted, and the snapshot that holds it.
    stored: (Epoch, PersistId),
    /// Answers to candidates.
    waiting: Vec<(RequestId, Opinion)>,
    /// The highest epoch at which a proxy writes.
    applied: Epoch,
    /// When the master is elected anew if nobody can get a lease until then.
    confirm_at: Option<Time>,
    /// Confirmations that were attempted since the last settled epoch.
    confirmations: u32,
    /// The highest epoch at which a vote before our last one may have elected a leader.
    earlier_vote: Epoch,
    /// The epoch of the last attempt of ours that we gave up without being elected.
    withdrawn: Epoch,
    /// The highest floor that a dashboard has waited for, and the snapshot that holds it.
    fenced: (Revision, PersistId),
}

impl Leases {
    /// When the last lease below `epoch` ends.
    fn last_below(&self, now: Time, epoch: Epoch) -> Option<Time> {
        let below = self.held.values().filter(|lease| lease.epoch < epoch);
        let ends = below.map(|lease| lease.until).chain([self.forgotten_until]);
        ends.filter(|until| *until > now).max()
    }

    /// Leaves the master as it is at least until then.
    pub(crate) fn put_confirmation_off(&mut self, until: Time) {
        self.confirm_at = self.confirm_at.map(|at| at.max(until));
    }
}

fn with_drift(lasts: Duration) -> Duration {
    lasts + lasts / DRIFT_PART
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
                let held = self.leases.held.get(holder);
                if held.is_some_and(|lease| lease.epoch < epoch) {
                    self.leases.held.remove(holder);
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
                if epoch == self.config_epoch {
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
            config_epoch: self.config_epoch,
            fence_epoch: self.vote.epoch,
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
            _ if self.may_grant(core, holder, epoch) => {
                let lease = Lease {
                    epoch,
                    revision,
                    until: core.now + with_drift(lasts),
                };
                self.leases.held.insert(holder.to_owned(), lease);
                Verdict::Granted
            }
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

    fn may_grant(&mut self, core: &mut Core, holder: &str, epoch: Epoch) -> bool {
        let now = core.now;
        if is_plausible(epoch, core.current_epoch) {
            self.leases.applied = self.leases.applied.max(epoch);
        }
        if self.vote.epoch <= self.config_epoch {
            self.leases.confirmations = 0;
        }
        if self.needs_confirmation(core) {
            self.plan_confirmation(core);
        }
        if epoch != self.config_epoch || self.is_unsettled(core) || self.forgot_votes {
            return false;
        }
        if !self.set_allows_lease(core, holder) {
            return false;
        }
        let leases = &mut self.leases;
        leases.held.retain(|_, lease| lease.until > now);
        let is_room = leases.held.len() < HOLDERS_MAX || leases.held.contains_key(holder);
        let mut others = leases.held.iter().filter(|(other, _)| *other != holder);
        if !is_room || others.any(|(_, lease)| lease.epoch < epoch) {
            return false;
        }
        // With our vote for it on disk, a restart leaves no lease for an earlier one.
        if self.vote.epoch == epoch && core.disk.is_durable(self.vote.durable_with) {
            leases.stored = (epoch, self.vote.durable_with);
        } else if leases.stored.0 != epoch {
            leases.stored = (epoch, core.disk.last());
        }
        core.disk.is_durable(leases.stored.1)
    }

    /// Whether there is a higher epoch than that of the master that we know: that of a vote of
    /// ours, or one that a proxy has heard of.
    fn is_unsettled(&self, core: &Core) -> bool {
        self.binding_vote(core).max(self.leases.applied) > self.config_epoch
    }

    /// Returns the highest epoch at which a vote of ours may elect, or have elected, a leader.
    fn binding_vote(&self, core: &Core) -> Epoch {
        let is_void = self.leases.withdrawn == self.vote.epoch
            || core.disk.has_refused(self.vote.durable_with);
        let is_standing = self
            .failover()
            .is_some_and(|it| it.epoch == self.vote.epoch);
        if is_void && !is_standing {
            self.leases.earlier_vote
        } else {
            self.vote.epoch
        }
    }

    /// Remembers what our last vote binds us to, before another one replaces it.
    pub(crate) fn keep_binding_vote(&mut self, core: &Core) {
        self.leases.earlier_vote = self.binding_vote(core);
    }

    /// Our attempt has ended without a majority, so our vote for ourselves elects no leader.
    pub(crate) fn withdraw_own_vote(&mut self, core: &Core) {
        let is_own = self.vote.leader.as_ref().is_some_and(|id| core.is_me(id));
        if is_own && self.failover().is_some_and(Failover::awaits_votes) {
            self.leases.withdrawn = self.vote.epoch;
        }
    }

    /// Returns true if an open vote blocks our leases, or may block those of our voters.
    fn needs_confirmation(&self, core: &Core) -> bool {
        let may_help = self.leases.confirmations < CONFIRMATIONS_MAX;
        self.is_unsettled(core) || (self.vote.epoch > self.config_epoch && may_help)
    }

    /// Nobody gets a lease. If that is so for long enough, the master is elected anew.
    fn plan_confirmation(&mut self, core: &mut Core) {
        if self.leases.confirm_at.is_some() {
            return;
        }
        let mut at = core.now + core.random_ms(CONFIRM_MS.0, CONFIRM_MS.1);
        let another = self.vote.leader.as_ref().is_none_or(|id| !core.is_me(id));
        if let Some(given) = self.vote.given.filter(|_| another) {
            at = at.max(given + PASSIVE_AFTER_VOTE);
        }
        if self.leases.applied > self.vote.epoch.max(self.config_epoch) {
            // The hello that tells of it is on its way, if there is one.
            at += 2 * core.timing.publish_period;
        }
        self.leases.confirm_at = Some(at);
        core.touch(Key::Master(self.id));
    }

    /// Nothing is known of the leases of the last run.
    pub(crate) fn forget_leases(&mut self, now: Time) {
        self.leases.forgotten_until = now + with_drift(self.settings.lease);
        self.leases.stored.0 = self.config_epoch;
        self.forget_floor();
    }

    /// Until when somebody may write below the epoch of our vote, by our leave.
    pub(crate) fn leased_until(&self, core: &Core) -> Option<Time> {
        self.leases.last_below(core.now, self.binding_vote(core))
    }

    /// Answers a candidate: with our vote only once no lease stands against it.
    pub(crate) fn answer_candidate(&mut self, core: &mut Core, request: RequestId, it: Opinion) {
        if self.leased_until(core).is_none() {
            core.answer_with(request, self, it);
        } else if self.leases.waiting.len() < WAITING_MAX {
            self.leases.waiting.push((request, it));
            core.touch(Key::Master(self.id));
        } else {
            core.answer(request, None);
        }
    }

    /// Answers the candidates that waited for leases. When the last of these ends.
    pub(crate) fn answer_candidates(&mut self, core: &mut Core) -> Option<Time> {
        if self.leases.waiting.is_empty() {
            return None;
        }
        let until = self.leased_until(core);
        if until.is_none() {
            for (request, mut opinion) in std::mem::take(&mut self.leases.waiting) {
                opinion.down = self.says_down(core);
                core.answer_with(request, self, opinion);
            }
        }
        until
    }

    /// Answers whoever still waits, before the master is forgotten.
    pub(crate) fn refuse_candidates(&mut self, core: &mut Core) {
        for (request, _) in std::mem::take(&mut self.leases.waiting) {
            core.answer(request, None);
        }
    }

    /// Has the present master elected anew when votes keep proxies from it. When that is due.
    pub(crate) fn confirm_if_due(&mut self, core: &mut Core) -> Option<Time> {
        let at = self.leases.confirm_at?;
        let is_there = core.link_is_up(self.server.node.link) && self.server.info.is_some();
        if !self.needs_confirmation(core) || !is_there {
            // The next proxy that is refused begins anew.
            self.leases.confirm_at = None;
            return None;
        }
        if at <= core.now {
            core.rise(self.leases.applied);
            self.leases.confirmations = self.leases.confirmations.saturating_add(1);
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
        assert!(failover.epoch > self.config_epoch, "an epoch decides once");
        self.config_epoch = failover.epoch;
        self.addr_by_operator = false;
        self.leases.confirm_at = None;
        (self.lost, self.passive_until) = (0, core.now);
        self.course = Course::Idle;
        core.raise_floor(&self.name, self.config_epoch);
        core.disk.want();
        let payload = format!("{} #epoch {}", self.inst(&Who::Master), self.config_epoch);
        self.tell(core, "+master-confirmed", payload);
        self.adopt_set(core, set);
        self.publish_everywhere(core);
        core.touch(Key::Master(self.id));
        Next::Again
    }
}
