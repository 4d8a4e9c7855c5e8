//! Write leases for proxies, and their effect on votes.
//!
//! A proxy writes to a master only with leases from a majority of the sentinels. A sentinel grants
//! one for the master's config epoch, unless it has voted at a higher epoch. It sends a vote only
//! after the leases that it granted earlier have ended. So no proxy writes to the old master once a
//! leader has its votes (`docs/design/0015-leases.md`).
//!
//! An election that ends without a promotion leaves such votes behind, which block the leases of a
//! healthy master. The current master is then re-elected at a new epoch. That needs the disks of a
//! majority, so a vote that cannot have elected a leader blocks no lease: one that the disk refused
//! and that was never sent, or our own in an attempt that we aborted.
//!
//! Here a *leader* is the sentinel that has won an election. A proxy is the *holder* of its leases,
//! and each of its requests is a *claim*. To *drain* is to let a proxy finish its requests in
//! flight before a planned switchover.

mod fence;

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim, Verdict};
use codis_core::table::{Floor, Revision};
use codis_core::time::Time;

use crate::core::Core;
use crate::holders::Holder;
use crate::ids::RequestId;
use crate::input::Opinion;
use crate::link::Link;
use crate::master::Master;
use crate::master::course::{Course, Failover, Next};
use crate::master::leases::Lease;
use crate::rules::Condition;
use crate::rules::epochs::{self, LeaseRequest};
use crate::schedule::{Key, Who};

impl Master {
    /// Answers one claim of a proxy.
    ///
    /// `None` is a claim that could not be read, and permits nothing.
    pub(crate) fn claimed(
        &mut self,
        core: &mut Core,
        holder: Holder<'_>,
        claim: Option<Claim>,
    ) -> Answer {
        let mut lasts = self.settings.lease;
        let verdict = match claim {
            None => Verdict::Refused,
            // The proxy has stopped its writes below this epoch, so our vote need not wait for the
            // rest of its lease.
            Some(Claim::Fenced(epoch)) => {
                if self.leases.release_below(holder.id, epoch) {
                    self.note_stopped(core, holder.name);
                    core.touch(Key::Master(self.id));
                }
                // Other proxies still finish their requests. This one should hold its new ones
                // meanwhile, rather than ask again or fail them.
                if self.drains_until(core).is_some() {
                    Verdict::Drain
                } else {
                    Verdict::Refused
                }
            }
            Some(Claim::Wrote(epoch)) => {
                self.note_first_write(core, holder.name, epoch);
                Verdict::Refused
            }
            Some(Claim::Lost(epoch)) => {
                if epoch == self.config.epoch() {
                    self.probe_now(core);
                }
                Verdict::Refused
            }
            Some(Claim::Late(epoch, member)) => {
                self.note_late(core, holder.name, epoch, member);
                Verdict::Refused
            }
            Some(Claim::Vouch(epoch, member, ticket)) => {
                // The proxy misses a member's confirmation of a write, and asks whether we see that
                // member with it. If we do not yet, `lasts` says how long the member is still
                // excused. `Off` says that we cannot tell, so that the proxy does not wait for us.
                let answer = self.vouch(core, holder.name, (epoch, member, ticket));
                lasts = answer.map(|(_, excused)| excused).unwrap_or_default();
                answer.map_or(Verdict::Off, |(verdict, _)| verdict)
            }
            // A proxy sends this form until its slot table requires the slot fence. It has no
            // revision to check, and the dashboard knows that the fence does not cover that proxy.
            Some(Claim::Applied(epoch)) => self.grant(core, holder, epoch, None),
            // Its majority could then miss the one that has voted or raised a floor.
            Some(Claim::Table(.., sentinels)) if !self.majorities_overlap(sentinels) => {
                Verdict::Stale
            }
            Some(Claim::Table(epoch, revision, _)) => {
                let seen = &mut self.witness.leased_version;
                *seen = revision.version().max(*seen);
                self.witness.leased_at = Some(core.now);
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

    /// Judges a request for a lease.
    ///
    /// The *floor* is the oldest slot table that may still write to this group. A proxy with an
    /// older one would write to a slot that has migrated away, and the new owner would lack that
    /// write. A table's *revision* has the term of the dashboard that sent it, and the *version* of
    /// the records, which counts their changes across terms. A stored floor from before version
    /// 0.4 has the version 0.
    fn grant(
        &mut self,
        core: &mut Core,
        holder: Holder<'_>,
        epoch: Epoch,
        revision: Option<Revision>,
    ) -> Verdict {
        let lasts = self.settings.lease;
        let lease = Lease::new(core.now, lasts, epoch, revision);
        // A lease for another epoch must not be renewed: it is for a master that has been replaced.
        let drains = self.drains_until(core).is_some() && epoch == self.config.epoch();
        // Terms are comparable only within one set of records, which the id of the product names. A
        // floor without that id may be from restored records, whose terms have gone back. A table
        // with a higher term may then be the older one. A floor without a version is older than
        // any restore, so it is exempt.
        let has_id = self.settings.product_id.is_some();
        let is_unordered = |table: Revision, floor: Revision| {
            !has_id && floor.version() > 0 && table.term > floor.term
        };
        match (revision, self.settings.lease_floor) {
            _ if lasts.is_zero() => Verdict::Off,
            // This sentinel has lost its floor with its disk, so any table may be too old.
            (Some(_), Floor::Unknown) => Verdict::Refused,
            (Some(revision), Floor::At(floor)) if revision < floor => Verdict::Stale,
            // A higher term does not make a table newer if its records have a lower version. Its
            // dashboard runs on an old copy of them.
            (Some(revision), floor) if floor.outdates(revision) => Verdict::Stale,
            (Some(revision), Floor::At(floor)) if is_unordered(revision, floor) => Verdict::Refused,
            // A switchover lets requests in flight finish. Renewing is safe despite our vote, since
            // that is neither sent nor counted while this lease lasts. After a gap, the vote may
            // have left, so no new lease is granted.
            _ if drains && self.leases.renew(core.now, holder.id, lease) => Verdict::Drain,
            _ if self.try_grant(core, holder, epoch, lease) => Verdict::Granted,
            _ => Verdict::Refused,
        }
    }

    /// Returns true if a majority of `sentinels` intersects every majority of those on record. A
    /// proxy that has missed added sentinels may count too few.
    fn majorities_overlap(&self, sentinels: usize) -> bool {
        let recorded = self.settings.product_sentinels as usize;
        (sentinels / 2 + 1) + (recorded / 2 + 1) > recorded
    }

    /// Probes the master immediately.
    fn probe_now(&self, core: &mut Core) {
        let link = self.server.node.link;
        if core.links.get_mut(&link).is_some_and(Link::probe_now) {
            core.touch(Key::Link(link));
        }
    }

    fn try_grant(
        &mut self,
        core: &mut Core,
        holder: Holder<'_>,
        epoch: Epoch,
        lease: Lease,
    ) -> bool {
        let config_epoch = self.config.epoch();
        self.note_applied(epoch);
        self.leases
            .note_request(core, epoch, self.votes.epoch() > config_epoch);
        self.plan_confirmation(core);
        // The proxy waits for the members of the set that comes with its lease. Without a set, it
        // would acknowledge writes that no replica has. And if a restart could bring back an older
        // set, a later leader could promote a replica that lacks them.
        let request = LeaseRequest {
            epoch,
            wants_set: self.settings.wanted_min().is_some(),
            has_set: self.in_sync.set().is_some(),
            is_stored: self.in_sync.is_durable(core),
        };
        // A proxy with a higher epoch shows a failover that we have missed. Another proxy may have
        // missed it too, and must not keep writing to the old master. And a proxy that does not
        // wait for the members would acknowledge writes that a failover loses.
        let is_allowed = epochs::may_grant(self.voter(core), request).is_empty()
            && self.leases.applied() <= config_epoch
            && self.set_allows_holder(holder.name);
        // This repeats the check independently, so that a defect above cannot allow two writers.
        if is_allowed && let Err(breach) = self.check_lease(core, epoch) {
            self.report_breach(core, breach);
            return false;
        }
        // That still refuses while the epoch is not on disk, or another proxy has a lease for a
        // lower one and may write to the previous master.
        is_allowed && self.leases.try_grant(core, &self.votes, holder.id, lease)
    }

    /// Schedules a re-election if an open vote blocks a request. Its leader may be gone.
    pub(crate) fn plan_confirmation(&mut self, core: &mut Core) {
        if self.schedule_confirmation(core) {
            core.touch(Key::Master(self.id));
        }
    }

    /// Like [`Self::plan_confirmation`], within a sweep. It requests no further sweep, because that
    /// one may cancel the plan and make it again. Returns true if the plan is new.
    pub(crate) fn schedule_confirmation(&mut self, core: &mut Core) -> bool {
        let epoch = self.config.epoch();
        self.needs_confirmation(core) && self.leases.plan_confirmation(core, &self.votes, epoch)
    }

    /// Returns true if one of our votes, or a proxy, has a higher epoch than the config epoch.
    ///
    /// An election may then have a result that we do not know, or none at all.
    fn is_unsettled(&self, core: &Core) -> bool {
        self.votes
            .binding_epoch(core, &self.course)
            .max(self.leases.applied())
            > self.config.epoch()
    }

    /// Returns true if an open vote or a proxy's higher epoch blocks our leases, or if our
    /// candidacy may block those of our voters.
    ///
    /// That includes our own withdrawn vote: the peers that voted for us are still bound. It gets
    /// only a few attempts, because each one pauses writes.
    fn needs_confirmation(&self, core: &Core) -> bool {
        let may_help = self.leases.has_confirmations_left();
        self.is_unsettled(core) || (self.votes.epoch() > self.config.epoch() && may_help)
    }

    /// Accounts for the leases of the previous run, which are not stored.
    ///
    /// If this sentinel voted at once, a proxy could still write with such a lease.
    pub(crate) fn restore_leases(&mut self, now: Time) {
        self.leases
            .restore(now, self.settings.lease, self.config.epoch());
        // A sentinel that lost its state may have lost a floor too; a dashboard sets it again.
        if self.votes.is_abstaining() && !self.settings.lease.is_zero() {
            self.settings.lease_floor = Floor::Unknown;
        }
    }

    /// Returns when our last lease below the epoch of our vote expires.
    pub(crate) fn leased_until(&self, core: &Core) -> Option<Time> {
        self.leases
            .last_below(core.now, self.votes.binding_epoch(core, &self.course))
    }

    /// Answers a candidate. The vote is sent only after all conflicting leases have ended.
    /// Otherwise the candidate could promote a replica while a proxy still writes to the old
    /// master.
    pub(crate) fn answer_candidate(
        &mut self,
        core: &mut Core,
        request: RequestId,
        opinion: Opinion,
    ) {
        // Only the leases are checked here, because `answer_with` waits for the disk.
        if self
            .vote_objections(core)
            .except(Condition::VoteOnDisk)
            .is_empty()
        {
            core.answer_with(request, self, opinion);
        } else if self.leases.queue_reply(request, opinion) {
            core.touch(Key::Master(self.id));
        } else {
            // The queue has a limit. Sending no vote does no harm, since the candidate asks again.
            core.answer(request, None);
        }
    }

    /// Sends the answers that waited for leases. Returns when the last such lease expires.
    pub(crate) fn answer_candidates(&mut self, core: &mut Core) -> Option<Time> {
        if !self.leases.has_queued_replies() {
            return None;
        }
        if self
            .vote_objections(core)
            .except(Condition::VoteOnDisk)
            .is_empty()
        {
            for (request, mut opinion) in self.leases.take_queued_replies() {
                // The master may have recovered during the wait. An old opinion could cause a
                // needless failover.
                opinion.down = self.reports_down(core);
                core.answer_with(request, self, opinion);
            }
        }
        self.leased_until(core)
    }

    /// Refuses the waiting candidates, before the master is removed.
    pub(crate) fn refuse_candidates(&mut self, core: &mut Core) {
        for (request, _) in self.leases.take_queued_replies() {
            core.answer(request, None);
        }
    }

    /// Starts to re-elect the current master if votes block its leases. Returns when that is due.
    pub(crate) fn confirm_if_due(&mut self, core: &mut Core) -> Option<Time> {
        // After a failed attempt of its own, a sentinel leaves the next one to the others.
        let at = self.leases.confirm_at()?.max(self.candidacy.yields_until());
        let is_there = core.link_is_up(self.server.node.link) && self.server.info.is_some();
        // A dead master needs a failover, which this election would only delay. And after a
        // failover that we have missed, it would put the old master back at a higher epoch.
        if !self.needs_confirmation(core) || !is_there || self.has_missed_failover() {
            // The next refused lease request schedules it again.
            self.leases.cancel_confirmation();
            return None;
        }
        if at <= core.now {
            // Proxies ignore a master with a lower epoch than the one that they have.
            core.rise(self.leases.applied());
            self.leases.count_confirmation();
            self.start_reelection(core);
        }
        Some(at).filter(|at| *at > core.now)
    }

    /// Completes a re-election: the master has a new epoch, with this in-sync set.
    pub(crate) fn confirm(
        &mut self,
        core: &mut Core,
        failover: &Failover,
        set: Option<InSyncSet>,
    ) -> Next {
        // This repeats the leader's checks independently: that its votes count, and that the set
        // names no server which may lack writes.
        if let Err(breach) = self.check_confirmation(core, failover, set.as_ref()) {
            return self.abort_for_breach(core, breach);
        }
        self.config.raise(failover.epoch);
        self.leases.cancel_confirmation();
        self.candidacy.note_won(core.now);
        self.course = Course::Idle;
        // This is the floor of epochs, not of slot tables. It outlasts a removal of the monitor, so
        // that a new one cannot reuse this epoch.
        core.raise_floor(&self.name, self.config.epoch());
        core.disk.want();
        let payload = format!(
            "{} #epoch {}",
            self.describe(&Who::Master),
            self.config.epoch()
        );
        self.emit(core, "+master-confirmed", payload);
        self.adopt_set(core, set);
        self.publish_everywhere(core);
        core.touch(Key::Master(self.id));
        Next::Again
    }
}
