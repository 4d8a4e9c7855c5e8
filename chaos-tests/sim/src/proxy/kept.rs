//! Replies that wait for the members of an in-sync set.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::guard::Effect;
use codis_core::in_sync::{InSyncSet, LATE_AFTER, Member};
use codis_core::time::Time;

use super::{Do, Found, HOLD, Op, Proxy};
use crate::sabotage::Sabotage;

/// How often a waiting reply is checked.
const SWEEP: Duration = Duration::from_millis(100);

/// A request that was sent under a set.
#[derive(Debug)]
pub(super) struct Kept {
    op: Op,
    group: u32,
    sent_under: InSyncSet,
    /// When the master answered, and what.
    answered: Option<(Time, Found)>,
    /// By run id: whether a member has it; `None` while its mark is awaited.
    members: BTreeMap<String, Option<bool>>,
    pub(super) look_at: Option<Time>,
}

impl Proxy {
    /// Records that a request is sent to the master of a group.
    pub(super) fn begin_kept(&mut self, op: Op, group: u32) {
        if let Some(set) = self.keeper.leases.set(group) {
            let kept = Kept {
                op,
                group,
                sent_under: set.clone(),
                answered: None,
                members: BTreeMap::new(),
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
    pub fn kept_reply(&self, op: Op) -> Option<Found> {
        let kept = self.kept.get(&op.id).filter(|it| it.op.sent == op.sent)?;
        kept.answered.map(|(_, found)| found)
    }

    /// A member has the mark behind a request, or refuses the subscription.
    pub fn marked(&mut self, op: Op, member: Member, has_it: bool) {
        if let Some(kept) = self.kept.get_mut(&op.id).filter(|it| it.op.sent == op.sent) {
            kept.members.insert(member.run_id, Some(has_it));
        }
    }

    /// Checks each waiting reply against the set of the current lease.
    pub(super) fn run_kept(&mut self, now: Time) {
        for id in self.kept.keys().copied().collect::<Vec<_>>() {
            match self.judge_kept(now, id) {
                Some((found, true)) => self.deliver(now, id, found),
                Some((found, false)) => self.give_up(id, Some(found)),
                None => {}
            }
        }
    }

    /// Returns a reply whose wait is over, and whether it is confirmed.
    fn judge_kept(&mut self, now: Time, id: u64) -> Option<(Found, bool)> {
        let group = self.kept.get(&id)?.group;
        let set = self
            .keeper
            .leases
            .set(group)
            .filter(|_| self.permit(now, group).admits(Effect::Write));
        let kept = self.kept.get_mut(&id)?;
        let (answered, found) = kept.answered?;
        let waited = now.since(answered);
        kept.look_at = kept.look_at.filter(|at| *at > now).or(Some(now + SWEEP));
        if waited > HOLD || set.is_some_and(|set| !set.continues(&kept.sent_under)) {
            return Some((found, false));
        }
        let (mut missing, mut late) = (0, 0);
        for (index, member) in set?.members.iter().enumerate() {
            let has_it = *kept
                .members
                .entry(member.run_id.clone())
                .or_insert_with(|| {
                    self.out.push(Do::Await(kept.op, member.clone()));
                    None
                });
            if has_it != Some(true) {
                missing |= 1 << index;
                late |= u16::from(has_it.is_some() || waited > LATE_AFTER) << index;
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
