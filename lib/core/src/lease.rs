//! Leases: whether a proxy may write to the master of a group now.
//!
//! A sentinel grants a lease for a group at its master's epoch, and grants none while it has an
//! open vote for another master. A proxy writes only while it holds unexpired leases from a
//! majority of the product's sentinels, so it stops writing before a new master accepts writes,
//! whatever the network does (`docs/design/0015-leases.md`). If the slot table says that the
//! product uses leases, each lease request also carries the table's revision, and no sentinel reply
//! can make a lease unnecessary (`docs/design/0017-slot-fence.md`).
//!
//! [`Leases`] is the proxy's side. It has no clock and no connection: the caller feeds it the
//! sentinels' replies, and asks which claims to send and until when it may write.
//!
//! That promise needs such a table. Without one, the sentinels' replies show whether they grant
//! leases at all, and a proxy that gets too few replies writes as in a product without leases. When
//! the table first requires leases, writes continue for one second while they are requested.
//!
//! The *fence* of a group is the highest epoch at which a sentinel has voted, and [`Claim::Fenced`]
//! reports that writes below it have stopped. [`Leases::is_fenced`] is about the slot fence
//! instead.

mod messages;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::epoch::Epoch;
use crate::in_sync::vouch::{Inquiry, Standing};
use crate::in_sync::{InSyncSet, MEMBERS_MAX};
use crate::table::{Revision, Revisions};
use crate::time::Time;

pub use self::messages::{Answer, Claim, FenceVerdict, Verdict};

/// After releasing a lease, the proxy waits this long before requesting one at the same epoch. The
/// election that caused the release is usually over by then.
const QUIET_AFTER_STOP: Duration = Duration::from_millis(50);
/// Grace period for a proxy that was writing without leases when the product enabled them. Without
/// it, writes in flight would fail.
const FIRST_LEASE_MAX: Duration = Duration::from_secs(1);

/// Whether a proxy may write to the master of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePermit {
    /// No lease is required.
    NotRequired,
    /// Writes are permitted until this time, which may be in the past.
    Until(Time),
}

/// The lease state of one group at one sentinel.
#[derive(Clone, Copy, Debug, Default)]
struct SentinelState {
    /// Whether the sentinel grants leases; `None` before its first reply.
    is_on: Option<bool>,
    /// The epoch and expiry of the last lease.
    lease: Option<(Epoch, Time)>,
    /// The revision that the sentinel refused as too old.
    stale: Option<Revision>,
    /// The highest epoch at which the sentinel has reported a vote.
    vote: Epoch,
    /// The sentinel has acknowledged the release of all leases below this epoch.
    released: Epoch,
    /// The sentinel has acknowledged the report of the first write at this epoch.
    wrote: Epoch,
    /// The sentinel has acknowledged the reports of all master connections lost up to this time.
    lost: Time,
    /// The sentinel's last verdict was [`Verdict::Drain`].
    is_draining: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Group {
    /// The epoch of the master that requests are routed to.
    epoch: Epoch,
    /// The highest epoch at which a sentinel has voted.
    fence: Epoch,
    /// Writes below this epoch have been stopped since this time.
    stopped: (Epoch, Time),
    /// A vote waits for a lease obtained since the last stop, which may have had the same epoch.
    blocks_vote: bool,
    /// The last epoch that replaced an earlier one and at which a client has written.
    wrote: Epoch,
    /// Whether `epoch` replaced an earlier one.
    is_next: bool,
    /// When a connection to the master of `epoch` was last lost.
    lost: Time,
    /// The epoch and expiry of a lease obtained under an earlier rule or list of sentinels.
    carried: Option<(Epoch, Time)>,
    /// One bit for each member of the epoch's in-sync set that delays writes.
    late: u16,
    /// A planned switchover waits for requests in flight, as far as is known until this time.
    drains_until: Time,
}

/// The leases of a proxy.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    sentinels: BTreeMap<String, BTreeMap<u32, SentinelState>>,
    groups: BTreeMap<u32, Group>,
    /// The revisions of the slot table, if it says that the product uses leases.
    table: Option<Revisions>,
    /// The newest in-sync set of each group, and its epoch.
    sets: BTreeMap<u32, (Epoch, InSyncSet)>,
    /// The questions about the members of the current sets, by group and index.
    inquiries: BTreeMap<(u32, u8), Inquiry>,
    /// When the last lease without a revision expires.
    unfenced_until: Time,
}

impl Leases {
    /// Replaces the set of sentinels whose leases count.
    ///
    /// The majority changes with the list, so the present leases are kept until they expire.
    /// Otherwise each added sentinel would interrupt the writes. That is safe because the list
    /// changes by one at a time, so the old majority overlaps the new one. Without a table, a
    /// missing lease interrupts nothing.
    pub fn follow(&mut self, sentinels: &[String]) {
        if self.table.is_some() {
            self.carry_over(Time::ZERO);
        }
        self.sentinels.retain(|name, _| sentinels.contains(name));
        for sentinel in sentinels {
            let answers = self.sentinels.entry(sentinel.clone()).or_default();
            // A sentinel also refuses a table because its list of sentinels is too short. If the
            // table itself is too old, the next reply says so again.
            answers.values_mut().for_each(|state| state.stale = None);
        }
    }

    /// Sets the revisions of the slot table; `None` if the table does not say that the product uses
    /// leases. Returns true if the claims changed.
    pub fn set_table(&mut self, now: Time, table: Option<&Revisions>) -> bool {
        if self.table.as_ref() == table {
            return false;
        }
        if self.table.is_none() {
            self.unfenced_until = self.carry_over(now + FIRST_LEASE_MAX);
            let answers = self.sentinels.values_mut().flat_map(BTreeMap::values_mut);
            // These leases name no revision, so no floor can stop them. They must not be renewed as
            // such.
            answers.for_each(|state| state.lease = None);
        }
        self.table = table.cloned();
        true
    }

    /// Keeps the current leases until they expire, and lets groups that need no lease write until
    /// `free_until`. Returns the latest expiry.
    fn carry_over(&mut self, free_until: Time) -> Time {
        let end = |group: &u32| match self.write_permit(*group) {
            WritePermit::NotRequired => free_until,
            WritePermit::Until(until) => until,
        };
        let ends: Vec<Time> = self.groups.keys().map(end).collect();
        for (held, until) in self.groups.values_mut().zip(&ends) {
            held.carried = Some((held.epoch, *until));
        }
        ends.into_iter().max().unwrap_or_default()
    }

    /// Returns true if every write needs a lease that carries the revision of the slot table.
    pub fn is_fenced(&self, now: Time) -> bool {
        self.table.is_some() && self.unfenced_until <= now
    }

    /// Returns true if a sentinel has refused the current revision for a group. Once the lease has
    /// also expired, the group may have lost slots, so reads must stop too.
    pub fn is_outdated(&self, group: u32) -> bool {
        let Some(table) = &self.table else {
            return false;
        };
        let mut answers = self
            .sentinels
            .values()
            .filter_map(|groups| groups.get(&group));
        answers.any(|state| state.stale == Some(table.of(group)))
    }

    /// Records that a group's requests now go to the master of `epoch`. Returns true if the group
    /// is new or its epoch changed.
    pub fn apply(&mut self, group: u32, epoch: Epoch) -> bool {
        let is_new = !self.groups.contains_key(&group);
        let held = self.groups.entry(group).or_default();
        let is_changed = is_new || held.epoch != epoch;
        if is_changed {
            held.is_next |= !is_new;
            // Members are reported by their index, which means another replica in the next set.
            (held.lost, held.late, held.drains_until) = (Time::ZERO, 0, Time::ZERO);
            self.inquiries.retain(|(other, _), _| *other != group);
        }
        held.epoch = epoch;
        is_changed
    }

    /// Returns true if a sentinel has voted in a later epoch than that of a group's master.
    pub fn has_open_vote(&self, group: u32) -> bool {
        self.groups
            .get(&group)
            .is_some_and(|held| held.fence > held.epoch)
    }

    /// Returns the epoch of the master that a group's requests are routed to.
    pub fn epoch(&self, group: u32) -> Epoch {
        let held = self.groups.get(&group);
        held.map_or(Epoch::ZERO, |held| held.epoch)
    }

    /// Records that a client has written to a group's current master.
    pub fn wrote(&mut self, group: u32) {
        if let Some(held) = self.groups.get_mut(&group).filter(|held| held.is_next) {
            held.wrote = held.epoch;
        }
    }

    /// Records that a connection to a group's current master was lost at `at`.
    pub fn lost(&mut self, group: u32, at: Time) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.lost = held.lost.max(at);
        }
    }

    /// Records the in-sync set from a reply. Call this before [`Self::answered`], so that a lease
    /// is never held without its set.
    pub fn record_set(&mut self, group: u32, answer: &Answer, set: InSyncSet) {
        // With the set of another epoch, writes would wait for the wrong replicas.
        if answer.config_epoch == self.epoch(group) {
            self.sets.insert(group, (answer.config_epoch, set));
        }
    }

    /// Returns the in-sync set of a group's current epoch, if it has one.
    pub fn set(&self, group: u32) -> Option<&InSyncSet> {
        let (epoch, set) = self.sets.get(&group)?;
        (*epoch == self.epoch(group)).then_some(set)
    }

    /// Records which members of the current set delay writes, as a bit mask. They are reported with
    /// each renewal until the epoch changes.
    pub fn late(&mut self, group: u32, members: u16) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.late |= members;
        }
    }

    /// Asks the sentinels to vouch for a member of the current set.
    pub fn ask(&mut self, group: u32, member: u8, ticket: u64) {
        let majority = self.majority();
        let inquiry = self.inquiries.entry((group, member)).or_default();
        inquiry.want(ticket, majority);
    }

    /// Returns what the sentinels have answered about a member of the current set.
    pub fn standing(&self, group: u32, member: u8) -> Standing {
        let inquiry = self.inquiries.get(&(group, member));
        inquiry.map_or_else(Standing::default, |inquiry| {
            inquiry.standing(self.majority())
        })
    }

    /// Returns true if a sentinel may still vouch for an open ticket.
    pub fn awaits_voucher_from(&self, sentinel: &str) -> bool {
        let mut inquiries = self.inquiries.values();
        inquiries.any(|inquiry| inquiry.ticket_for(sentinel).is_some())
    }

    /// Returns true if a planned switchover waits for a group's requests in flight.
    pub fn is_draining(&self, now: Time, group: u32) -> bool {
        let held = self.groups.get(&group);
        held.is_some_and(|held| now < held.drains_until)
    }

    fn majority(&self) -> usize {
        self.sentinels.len() / 2 + 1
    }

    /// Records that a sentinel has voted for another master at this epoch.
    pub fn record_vote(&mut self, group: u32, epoch: Epoch) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.fence = held.fence.max(epoch);
        }
    }

    /// Returns the groups whose writes must stop because of a vote, with the epoch of the vote.
    pub fn to_stop(&self) -> impl Iterator<Item = (u32, Epoch)> {
        let is_new = |held: &Group| held.fence > held.stopped.0 || held.blocks_vote;
        let open = move |held: &Group| held.fence > held.epoch && is_new(held);
        let all = self.groups.iter().filter(move |(_, held)| open(held));
        all.map(|(group, held)| (*group, held.fence))
    }

    /// Records that writes below `epoch` have drained, and drops their leases.
    ///
    /// The caller then reports that, and the sentinels send their votes without waiting. So no
    /// lease from before may be used again.
    pub fn stop(&mut self, now: Time, group: u32, epoch: Epoch) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.stopped = (held.stopped.0.max(epoch), now);
            (held.carried, held.blocks_vote) = (None, false);
        }
        for state in self.sentinels.values_mut() {
            let state = state.entry(group).or_default();
            // An earlier release at this epoch does not cover the leases since then, so it is sent
            // again.
            (state.lease, state.released) = (None, Epoch::ZERO);
        }
    }

    /// Returns the claims to send to a sentinel now, after the reply to the last ones.
    pub fn claims(&self, now: Time, sentinel: &str) -> Vec<(u32, Claim)> {
        let all = self.sentinels.get(sentinel);
        let of_group = |(group, held): (&u32, &Group)| {
            let state = all
                .and_then(|groups| groups.get(group))
                .copied()
                .unwrap_or_default();
            let (epoch, at) = held.stopped;
            let quiet_until = held.drains_until.max(at + QUIET_AFTER_STOP);
            let is_quiet = state.released < epoch || now < quiet_until;
            // A lease obtained since the stop is in use. Releasing it here would let the votes
            // leave while writes continue, so only another stop may do that.
            let is_held =
                state.lease.is_some() || held.carried.is_some_and(|(_, until)| until > now);
            let claim = if epoch > held.epoch && is_quiet && !is_held {
                Claim::Fenced(epoch)
            } else if let Some(table) = &self.table {
                Claim::Table(held.epoch, table.of(*group), self.sentinels.len())
            } else {
                Claim::Applied(held.epoch)
            };
            let wrote = Some(Claim::Wrote(held.wrote)).filter(|_| state.wrote < held.wrote);
            let lost = Some(Claim::Lost(held.epoch)).filter(|_| state.lost < held.lost);
            let late = (0..MEMBERS_MAX as u8).filter(|index| held.late >> index & 1 == 1);
            let late = late.map(|index| Claim::Late(held.epoch, index));
            let claims = [lost, Some(claim), wrote].into_iter().flatten().chain(late);
            claims.map(move |claim| (*group, claim)).collect::<Vec<_>>()
        };
        let tickets = self
            .inquiries
            .iter()
            .filter_map(|(&(group, member), inquiry)| {
                let ticket = inquiry.ticket_for(sentinel)?;
                Some((group, Claim::Vouch(self.epoch(group), member, ticket)))
            });
        self.groups
            .iter()
            .flat_map(of_group)
            .chain(tickets)
            .collect()
    }

    /// Records the reply to a claim that was sent at `sent`.
    pub fn answered(
        &mut self,
        sentinel: &str,
        sent: Time,
        (group, claim): (u32, Claim),
        answer: Answer,
    ) {
        let (Some(held), Some(state)) = (
            self.groups.get_mut(&group),
            self.sentinels.get_mut(sentinel),
        ) else {
            return;
        };
        let state = state.entry(group).or_default();
        match claim {
            Claim::Wrote(epoch) => return state.wrote = epoch,
            Claim::Lost(_) => return state.lost = state.lost.max(sent),
            Claim::Late(..) => return,
            Claim::Vouch(epoch, member, ticket) => {
                let inquiry = self.inquiries.get_mut(&(group, member));
                if let Some(inquiry) = inquiry.filter(|_| epoch == held.epoch) {
                    inquiry.answered(sentinel, sent, ticket, answer);
                }
                return;
            }
            // The claim was sent before the table required a revision. Its lease would let an old
            // slot table write.
            Claim::Applied(_) if self.table.is_some() => return,
            Claim::Table(_, revision, _) if answer.verdict == Verdict::Stale => {
                state.stale = Some(revision);
            }
            Claim::Applied(_) | Claim::Table(..) | Claim::Fenced(_) => {}
        }
        state.is_on = Some(answer.verdict != Verdict::Off);
        // This sentinel grants no further lease, and its votes say nothing about them. One that it
        // has granted stays valid, because its vote still waits for that.
        if answer.verdict == Verdict::Off {
            return;
        }
        held.fence = held.fence.max(answer.fence_epoch);
        let was_draining = state.is_draining;
        state.is_draining = answer.verdict == Verdict::Drain;
        if state.is_draining {
            held.drains_until = sent + answer.lasts;
        } else if was_draining {
            // The votes are about to leave, so requests are held a moment longer. This only affects
            // how long they wait, never whether they may be written.
            held.drains_until = held.drains_until.min(sent + QUIET_AFTER_STOP);
        }
        if let Claim::Fenced(epoch) = claim {
            state.released = state.released.max(epoch);
        }
        // A lease requested before the stop has been released, so no vote waits for it. The second
        // condition is a group that has never stopped, whose time of 0 means nothing.
        let is_after_stop = sent > held.stopped.1 || held.stopped.0 == Epoch::ZERO;
        if let Claim::Applied(epoch) | Claim::Table(epoch, ..) = claim
            && matches!(answer.verdict, Verdict::Granted | Verdict::Drain)
            && is_after_stop
        {
            // A lease counts from the request, not from the reply: however long that took, it ends
            // here before it ends at the sentinel.
            state.lease = Some((epoch, sent + answer.lasts));
        }
        // This lease delays that vote. The proxy stops early, so that the election need not wait.
        let is_new_vote = answer.fence_epoch > state.vote.max(held.epoch);
        held.blocks_vote |= is_new_vote && state.lease.is_some();
        state.vote = state.vote.max(answer.fence_epoch);
    }

    /// Returns whether, and until when, the proxy may write to the master of a group.
    pub fn write_permit(&self, group: u32) -> WritePermit {
        let states = |is_on: bool| {
            let all = self
                .sentinels
                .values()
                .filter_map(move |groups| groups.get(&group));
            all.filter(move |state| state.is_on == Some(is_on))
        };
        let majority = self.majority();
        // A dashboard without the slot fence does not say whether the product uses leases.
        // Requiring them anyway would stop all writes beside sentinels that have none. The price is
        // that such a product has no protection until a majority has granted leases.
        let are_off = || states(false).next().is_some() || states(true).count() < majority;
        if self.table.is_none() && are_off() {
            return WritePermit::NotRequired;
        }
        let held = self.groups.get(&group).copied().unwrap_or_default();
        // A lease for another epoch permits nothing at this master.
        let end = |(epoch, until): (Epoch, Time)| (epoch == held.epoch).then_some(until);
        let all = self
            .sentinels
            .values()
            .filter_map(|groups| groups.get(&group));
        // A lease counts even if its sentinel has since stopped granting them.
        let granted = all.filter_map(|state| state.is_on.and(state.lease));
        let mut ends: Vec<Time> = granted.filter_map(end).collect();
        // The permit ends when fewer than a majority of the leases last. From then on, the other
        // sentinels suffice to elect a leader.
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let until = ends.get(majority - 1).copied();
        WritePermit::Until(until.max(held.carried.and_then(end)).unwrap_or_default())
    }

    /// Returns true if some group still needs a lease from this sentinel: the request was refused
    /// or is unanswered, or the lease expired.
    pub fn needs_lease_from(&self, now: Time, sentinel: &str) -> bool {
        let Some(all) = self.sentinels.get(sentinel) else {
            return false;
        };
        self.groups.iter().any(|(group, held)| {
            all.get(group).is_none_or(|state| {
                let lasts = |(epoch, until)| epoch == held.epoch && until > now;
                let is_needed = self.table.is_some() || state.is_on != Some(false);
                is_needed && !state.lease.is_some_and(lasts)
            })
        })
    }
}

#[cfg(test)]
mod tests;
