//! Replies that wait for the members of an in-sync set.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::guard::Effect;
use codis_core::in_sync::vouch::{Path, Step, Voucher, Wait};
use codis_core::in_sync::{InSyncSet, Member};
use codis_core::time::Time;

use super::undecided::Evidence;
use super::{Do, Found, HOLD, Op, Proxy};
use crate::sabotage::Sabotage;

/// How often a waiting reply is checked.
const SWEEP: Duration = Duration::from_millis(100);
/// Each reply waits as the only one of its connection.
const REPLY: u64 = 1;

/// A request that was sent under a set.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) op: Op,
    pub(super) group: u32,
    pub(super) evidence: Evidence,
    pub(super) sent_under: InSyncSet,
    /// When the master answered, and what.
    answered: Option<(Time, Found)>,
    /// By run id: whether a member has it; `None` while its mark is awaited.
    members: BTreeMap<String, (Option<bool>, Voucher)>,
    /// The epoch under which it waits, and since when.
    epoch: (Epoch, Time),
    /// When a repeated mark last found the master stalled.
    stalled_at: Time,
    awaited_until: Time,
    pub(super) look_at: Option<Time>,
}

impl Kept {
    /// Waits for the set of a new master that has the write.
    pub(super) fn wait_again(&mut self, now: Time, set: InSyncSet) {
        (self.sent_under, self.evidence) = (set, Evidence::default());
        self.answered = self.answered.map(|(_, found)| (now, found));
        self.members.clear();
    }
}

impl Proxy {
    /// Records that a request is sent to the master of a group.
    pub(super) fn begin_kept(&mut self, op: Op, group: u32) {
        if let Some(set) = self.keeper.leases.set(group) {
            let kept = Kept {
                op,
                group,
                sent_under: set.clone(),
                evidence: Evidence::default(),
                answered: None,
                members: BTreeMap::new(),
                epoch: (self.keeper.leases.epoch(group), Time::ZERO),
                stalled_at: Time::ZERO,
                awaited_until: Time::ZERO,
                look_at: None,
            };
            self.kept.insert(op.id, kept);
        }
    }

    /// Makes a reply wait for the set.
    pub(super) fn keep(&mut self, now: Time, id: u64, found: Found) {
        if let Some(kept) = self.kept.get_mut(&id) {
            kept.answered = Some((now, found));
        }
    }

    /// Returns the reply to a request as it was sent, if that waits for a set.
    pub(crate) fn kept_reply(&self, op: Op) -> Option<Found> {
        let kept = self.kept.get(&op.id).filter(|it| it.op.sent == op.sent)?;
        kept.answered.map(|(_, found)| found)
    }

    /// A member has the mark behind a request, or refuses the subscription.
    pub(crate) fn marked(&mut self, op: Op, member: Member, has_it: bool) {
        if let Some(kept) = self.kept.get_mut(&op.id).filter(|it| it.op.sent == op.sent) {
            kept.members.entry(member.run_id).or_default().0 = Some(has_it);
        }
    }

    /// The master does not answer the repeated mark behind a request.
    pub(crate) fn note_stall(&mut self, now: Time, op: Op) {
        if let Some(kept) = self.kept.get_mut(&op.id) {
            kept.stalled_at = now;
        }
    }

    /// Returns true if a request to a group is in flight, or waits for its set.
    pub(super) fn has_kept(&self, group: u32) -> bool {
        self.kept.values().any(|it| it.group == group)
    }

    /// Checks each waiting reply against the set of the current lease.
    pub(super) fn run_kept(&mut self, now: Time) {
        for id in self.kept.keys().copied().collect::<Vec<_>>() {
            if self.is_undecided(id) {
                self.decide(now, id);
            }
            if self.is_undecided(id) {
                continue;
            }
            match self.judge_kept(now, id) {
                Some((found, true)) => self.deliver(now, id, found),
                Some((found, false)) => self.give_up(id, Some(found)),
                None => {}
            }
        }
    }

    /// Returns a reply whose wait is over, and whether it is confirmed.
    fn judge_kept(&mut self, now: Time, id: u64) -> Option<(Found, bool)> {
        let group = self.kept.get(&id).filter(|it| it.answered.is_some())?.group;
        let set = self
            .keeper
            .leases
            .set(group)
            .filter(|_| self.permit(now, group).admits(Effect::Write))
            .cloned();
        let kept = self.kept.get_mut(&id)?;
        let (answered, found) = kept.answered?;
        let waited = now.since(answered);
        kept.look_at = kept.look_at.filter(|at| *at > now).or(Some(now + SWEEP));
        let is_over = waited > HOLD && now > kept.awaited_until;
        if is_over
            || set
                .as_ref()
                .is_some_and(|set| !set.continues(&kept.sent_under))
        {
            return Some((found, false));
        }
        let (set, epoch) = (set?, self.keeper.leases.epoch(group));
        if kept.epoch.0 != epoch {
            kept.epoch = (epoch, now);
            kept.members.values_mut().for_each(|it| it.1.cancel());
        }
        let waited = waited.min(now.since(kept.epoch.1.max(kept.stalled_at)));
        let (mut missing, mut late) = (0, 0);
        for (index, member) in (0..).zip(&set.members) {
            let (has_it, voucher) =
                kept.members
                    .entry(member.run_id.clone())
                    .or_insert_with(|| {
                        self.out.push(Do::Await(kept.op, member.clone()));
                        Default::default()
                    });
            let standing = self.keeper.leases.standing(group, index);
            voucher.update(standing);
            if *has_it == Some(true) || voucher.covers(REPLY) {
                continue;
            }
            missing |= 1 << index;
            kept.awaited_until = standing.awaited_until().max(kept.awaited_until);
            let path = has_it.map_or(Path::Direct, |_| Path::Failed);
            match voucher.step(
                now,
                Wait {
                    reply: REPLY,
                    waited,
                    path,
                },
                standing,
            ) {
                Step::Wait => {}
                Step::Ask => voucher.ask(now, self.keeper.draw_ticket(group, index), REPLY),
                Step::Report => late |= 1 << index,
            }
        }
        if self.sabotage == Sabotage::LoneRemoval {
            missing &= !late;
        } else if late != 0 {
            self.keeper.report_late(group, late);
        }
        (missing == 0).then_some((found, true))
    }
}
