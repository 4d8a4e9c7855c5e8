//! Writes that wait for the members of an in-sync set.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::in_sync::{InSyncSet, LATE_AFTER, Member};
use codis_core::time::Time;

use super::{Do, HOLD, Op, Proxy, Reply};
use crate::sabotage::Sabotage;

/// How often a waiting write is checked.
const SWEEP: Duration = Duration::from_millis(100);

/// A write that was sent under a set.
#[derive(Debug)]
pub(super) struct Kept {
    op: Op,
    group: u32,
    sent_under: InSyncSet,
    /// When the master answered.
    answered: Option<Time>,
    /// By run id: whether a member has it; `None` while its mark is awaited.
    members: BTreeMap<String, Option<bool>>,
    pub(super) look_at: Option<Time>,
}

impl Proxy {
    /// Records that a write is sent to the master of a group.
    pub(super) fn begin_kept(&mut self, op: Op, group: u32) {
        if let Some(set) = self.keeper.leases.set(group).filter(|_| op.write.is_some()) {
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

    /// The master has executed a write. Returns true if its reply waits for a set.
    pub(super) fn keep(&mut self, now: Time, id: u64) -> bool {
        let kept = self.kept.get_mut(&id);
        kept.map(|kept| kept.answered.get_or_insert(now)).is_some()
    }

    /// Whether the reply to a write waits for a set.
    pub fn keeps(&self, id: u64) -> bool {
        self.kept.get(&id).is_some_and(|it| it.answered.is_some())
    }

    /// A member has a write, or refuses the subscription.
    pub fn marked(&mut self, id: u64, member: Member, has_it: bool) {
        if let Some(kept) = self.kept.get_mut(&id) {
            kept.members.insert(member.run_id, Some(has_it));
        }
    }

    /// Checks each waiting write against the set of the current lease.
    pub(super) fn run_kept(&mut self, now: Time) {
        for id in self.kept.keys().copied().collect::<Vec<_>>() {
            if let Some((op, reply)) = self.judge_kept(now, id) {
                self.end(op, reply);
            }
        }
    }

    fn judge_kept(&mut self, now: Time, id: u64) -> Option<(Op, Reply)> {
        let group = self.kept.get(&id)?.group;
        let set = self
            .keeper
            .leases
            .set(group)
            .filter(|_| self.may_write(now, group));
        let kept = self.kept.get_mut(&id)?;
        let waited = now.since(kept.answered?);
        kept.look_at = kept.look_at.filter(|at| *at > now).or(Some(now + SWEEP));
        if waited > HOLD || set.is_some_and(|set| !set.continues(&kept.sent_under)) {
            return Some((kept.op, Reply::Unknown));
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
        let op = kept.op;
        if self.sabotage == Sabotage::LoneRemoval {
            missing &= !late;
        } else if late != 0 {
            self.keeper.report_late(group, late);
        }
        (missing == 0).then_some((op, Reply::Done(op.write)))
    }
}
