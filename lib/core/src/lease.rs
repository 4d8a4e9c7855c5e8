//! Leases: whether a proxy may write to the master of a group now.
//!
//! A sentinel grants a lease for a group at the epoch of its master, and none while it has an open
//! vote for another one. A proxy writes while more than half of the product's sentinels have
//! granted it one that lasts; so it stops before a new master opens, whatever the network does
//! (`docs/design/0015-leases.md`). If the slot table says that the product uses leases, a request
//! also names the table's revision, and no answer of a sentinel makes a lease unnecessary
//! (`docs/design/0017-slot-fence.md`).
//!
//! [`Leases`] is the side of the proxy. It has no clock and no connection: the shell passes on what
//! sentinels answer, and asks what to claim and until when it may write.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::epoch::Epoch;
use crate::in_sync::{InSyncSet, MEMBERS_MAX};
use crate::table::{Revision, Revisions};
use crate::time::Time;

/// For so long after a lease was given back none is asked for at the same epoch: the election that
/// it was given back for is most often over by then.
const QUIET_AFTER_STOP: Duration = Duration::from_millis(50);
/// How long a proxy that wrote without leases may continue after the product has switched them on.
/// Without this time its writes in flight would fail.
const FIRST_LEASE_MAX: Duration = Duration::from_secs(1);

/// What a proxy claims for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It writes at this epoch, and asks for a lease.
    Applied(Epoch),
    /// The same, with the revision of its slot table and the number of sentinels that it knows.
    Table(Epoch, Revision, usize),
    /// It has stopped to write below this epoch, and gives its leases back.
    Fenced(Epoch),
    /// A client has written for the first time at this epoch. For the records only.
    Wrote(Epoch),
    /// It has lost a connection to the master of this epoch. A reason to look at that master, and
    /// never a vote against it.
    Lost(Epoch),
    /// Its writes wait for the member at this index of the epoch's in-sync set.
    Late(Epoch, u8),
}

impl Claim {
    /// Whether it asks for nothing and gives nothing back.
    pub const fn is_report(self) -> bool {
        matches!(self, Self::Wrote(_) | Self::Lost(_) | Self::Late(..))
    }
}

/// What a sentinel makes of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It grants no leases for this group to anybody.
    Off,
    /// It grants the lease.
    Granted,
    /// It does not.
    Refused,
    /// It does not, because the proxy's slot table or list of sentinels is too old.
    Stale,
}

impl Verdict {
    /// The word on the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Granted => "granted",
            Self::Refused => "refused",
            Self::Stale => "stale",
        }
    }

    /// The verdict of a word.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [Self::Off, Self::Granted, Self::Refused, Self::Stale];
        all.into_iter().find(|verdict| verdict.as_str() == word)
    }
}

/// The answer of a sentinel to `SENTINEL FENCE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceVerdict {
    /// The floor is on disk, and no lease for a lower revision lasts.
    Done,
    /// It waits for its disk or for a lease; the caller retries.
    Pending,
    /// The master has another epoch, or an election is in progress.
    Epoch,
    /// It cannot write its state.
    Disk,
    /// It grants no leases for this group, or is rejoining.
    Off,
}

impl FenceVerdict {
    /// The word on the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Pending => "pending",
            Self::Epoch => "epoch",
            Self::Disk => "disk",
            Self::Off => "off",
        }
    }

    /// The verdict of a word.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [
            Self::Done,
            Self::Pending,
            Self::Epoch,
            Self::Disk,
            Self::Off,
        ];
        all.into_iter().find(|verdict| verdict.as_str() == word)
    }
}

/// The answer of a sentinel to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Its verdict.
    pub verdict: Verdict,
    /// How long a lease lasts.
    pub lasts: Duration,
    /// The epoch of the master that it knows.
    pub config_epoch: Epoch,
    /// The epoch of its last vote.
    pub fence_epoch: Epoch,
}

impl Answer {
    /// The answer of a sentinel that does not know the group, or leases.
    pub const OFF: Self = Self {
        verdict: Verdict::Off,
        lasts: Duration::ZERO,
        config_epoch: Epoch::ZERO,
        fence_epoch: Epoch::ZERO,
    };
}

/// Whether a proxy may write to the master of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// It needs no lease.
    Free,
    /// It may until then. That may have passed.
    Until(Time),
}

/// What one sentinel has said of one group.
#[derive(Clone, Copy, Debug, Default)]
struct Heard {
    /// Whether it grants leases; unknown before its first answer.
    is_on: Option<bool>,
    /// The last lease: its epoch and its end.
    lease: Option<(Epoch, Time)>,
    /// The revision that it has refused as too old.
    stale: Option<Revision>,
    /// Below this epoch it has its leases back.
    returned: Epoch,
    /// It has heard of the first write at this epoch.
    wrote: Epoch,
    /// It has heard of all connections to the master that were lost until then.
    lost: Time,
}

#[derive(Clone, Copy, Debug, Default)]
struct Group {
    /// The epoch of the master that requests go to.
    epoch: Epoch,
    /// The highest epoch at which a sentinel has voted.
    fence: Epoch,
    /// Below this epoch nothing is written since the moment beside it.
    stopped: (Epoch, Time),
    /// The last epoch that replaced another one and at which a client has written.
    wrote: Epoch,
    /// `epoch` has replaced another one.
    is_next: bool,
    /// When a connection to the master of `epoch` was last lost.
    lost: Time,
    /// A lease that was obtained under an earlier rule or list of sentinels: its epoch and end.
    carried: Option<(Epoch, Time)>,
    /// A bit for each member of the epoch's set that delays writes.
    late: u16,
}

/// The leases of a proxy.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    sentinels: BTreeMap<String, BTreeMap<u32, Heard>>,
    groups: BTreeMap<u32, Group>,
    /// The revisions of the slot table, if it says that the product uses leases.
    table: Option<Revisions>,
    /// The newest in-sync set of each group, and its epoch.
    sets: BTreeMap<u32, (Epoch, InSyncSet)>,
    /// When the last lease ends that names no revision.
    unfenced_until: Time,
}

impl Leases {
    /// Needs the leases of these sentinels from now on, and of no others.
    pub fn follow(&mut self, sentinels: &[String]) {
        if self.table.is_some() {
            self.carry_over(Time::ZERO);
        }
        self.sentinels.retain(|name, _| sentinels.contains(name));
        for sentinel in sentinels {
            let answers = self.sentinels.entry(sentinel.clone()).or_default();
            answers.values_mut().for_each(|heard| heard.stale = None);
        }
    }

    /// Takes the revisions of the slot table; `None` if the table does not say that the product
    /// uses leases. Returns true if the claims have changed.
    pub fn set_table(&mut self, now: Time, table: Option<&Revisions>) -> bool {
        if self.table.as_ref() == table {
            return false;
        }
        if self.table.is_none() {
            self.unfenced_until = self.carry_over(now + FIRST_LEASE_MAX);
            let answers = self.sentinels.values_mut().flat_map(BTreeMap::values_mut);
            answers.for_each(|heard| heard.lease = None);
        }
        self.table = table.cloned();
        true
    }

    /// Keeps the present leases until they end, and lets groups without leases write until
    /// `free_until`. Returns the latest end.
    fn carry_over(&mut self, free_until: Time) -> Time {
        let end = |group: &u32| match self.leave(*group) {
            Leave::Free => free_until,
            Leave::Until(until) => until,
        };
        let ends: Vec<Time> = self.groups.keys().map(end).collect();
        for (held, until) in self.groups.values_mut().zip(&ends) {
            held.carried = Some((held.epoch, *until));
        }
        ends.into_iter().max().unwrap_or_default()
    }

    /// Returns true if every write needs a lease that names the revision of the slot table.
    pub fn is_fenced(&self, now: Time) -> bool {
        self.table.is_some() && self.unfenced_until <= now
    }

    /// Returns true if a sentinel has refused the present revision for a group. Once the lease has
    /// ended as well, the group may have lost slots, so reads must stop too.
    pub fn is_outdated(&self, group: u32) -> bool {
        let Some(table) = &self.table else {
            return false;
        };
        let mut answers = self.sentinels.values().filter_map(|it| it.get(&group));
        answers.any(|heard| heard.stale == Some(table.of(group)))
    }

    /// Requests of a group go to the master of this epoch from now on. Gives whether that is news.
    pub fn apply(&mut self, group: u32, epoch: Epoch) -> bool {
        let is_new = !self.groups.contains_key(&group);
        let held = self.groups.entry(group).or_default();
        let is_news = is_new || held.epoch != epoch;
        if is_news {
            held.is_next |= !is_new;
            (held.lost, held.late) = (Time::ZERO, 0);
        }
        held.epoch = epoch;
        is_news
    }

    /// The epoch of the master that requests of a group go to.
    pub fn epoch(&self, group: u32) -> Epoch {
        let held = self.groups.get(&group);
        held.map_or(Epoch::ZERO, |held| held.epoch)
    }

    /// A client has written to the present master of a group.
    pub fn wrote(&mut self, group: u32) {
        if let Some(held) = self.groups.get_mut(&group).filter(|held| held.is_next) {
            held.wrote = held.epoch;
        }
    }

    /// A connection to the present master of a group was lost at `at`.
    pub fn lost(&mut self, group: u32, at: Time) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.lost = held.lost.max(at);
        }
    }

    /// Takes the in-sync set in an answer. Call it before [`Self::answered`], so that no lease
    /// lasts without its set.
    pub fn hear_set(&mut self, group: u32, answer: &Answer, set: InSyncSet) {
        if answer.config_epoch == self.epoch(group) {
            self.sets.insert(group, (answer.config_epoch, set));
        }
    }

    /// Returns the in-sync set of the present epoch of a group, if it has one.
    pub fn set(&self, group: u32) -> Option<&InSyncSet> {
        let (epoch, set) = self.sets.get(&group)?;
        (*epoch == self.epoch(group)).then_some(set)
    }

    /// The members of the present set whose bits are set in `members` delay writes. They are
    /// reported with each renewal until the epoch changes.
    pub fn late(&mut self, group: u32, members: u16) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.late |= members;
        }
    }

    /// A sentinel has voted for another master at this epoch.
    pub fn hear_vote(&mut self, group: u32, epoch: Epoch) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.fence = held.fence.max(epoch);
        }
    }

    /// The groups whose writes have to stop because of a vote, with its epoch.
    pub fn to_stop(&self) -> impl Iterator<Item = (u32, Epoch)> {
        let open = |held: &Group| held.fence > held.epoch && held.fence > held.stopped.0;
        let all = self.groups.iter().filter(move |(_, held)| open(held));
        all.map(|(group, held)| (*group, held.fence))
    }

    /// Nothing below `epoch` is under way any more, or will be by the leases of before.
    pub fn stop(&mut self, now: Time, group: u32, epoch: Epoch) {
        if let Some(held) = self.groups.get_mut(&group) {
            held.stopped = (held.stopped.0.max(epoch), now);
            held.carried = None;
        }
        for heard in self.sentinels.values_mut() {
            heard.entry(group).or_default().lease = None;
        }
    }

    /// What to claim at a sentinel now.
    pub fn claims(&self, now: Time, sentinel: &str) -> Vec<(u32, Claim)> {
        let all = self.sentinels.get(sentinel);
        let of_group = |(group, held): (&u32, &Group)| {
            let heard = all
                .and_then(|it| it.get(group))
                .copied()
                .unwrap_or_default();
            let (epoch, at) = held.stopped;
            let is_quiet = heard.returned < epoch || now < at + QUIET_AFTER_STOP;
            let claim = if epoch > held.epoch && is_quiet {
                Claim::Fenced(epoch)
            } else if let Some(table) = &self.table {
                Claim::Table(held.epoch, table.of(*group), self.sentinels.len())
            } else {
                Claim::Applied(held.epoch)
            };
            let wrote = Some(Claim::Wrote(held.wrote)).filter(|_| heard.wrote < held.wrote);
            let lost = Some(Claim::Lost(held.epoch)).filter(|_| heard.lost < held.lost);
            let late = (0..MEMBERS_MAX as u8).filter(|index| held.late >> index & 1 == 1);
            let late = late.map(|index| Claim::Late(held.epoch, index));
            let claims = [lost, Some(claim), wrote].into_iter().flatten().chain(late);
            claims.map(move |claim| (*group, claim)).collect::<Vec<_>>()
        };
        self.groups.iter().flat_map(of_group).collect()
    }

    /// Takes the answer to a claim that was sent at `sent`.
    pub fn answered(
        &mut self,
        sentinel: &str,
        sent: Time,
        (group, claim): (u32, Claim),
        answer: Answer,
    ) {
        let (Some(held), Some(heard)) = (
            self.groups.get_mut(&group),
            self.sentinels.get_mut(sentinel),
        ) else {
            return;
        };
        let heard = heard.entry(group).or_default();
        match claim {
            Claim::Wrote(epoch) => return heard.wrote = epoch,
            Claim::Lost(_) => return heard.lost = heard.lost.max(sent),
            Claim::Late(..) => return,
            // It was sent before the table required a revision.
            Claim::Applied(_) if self.table.is_some() => return,
            Claim::Table(_, revision, _) if answer.verdict == Verdict::Stale => {
                heard.stale = Some(revision);
            }
            Claim::Applied(_) | Claim::Table(..) | Claim::Fenced(_) => {}
        }
        heard.is_on = Some(answer.verdict != Verdict::Off);
        if answer.verdict == Verdict::Off {
            return;
        }
        held.fence = held.fence.max(answer.fence_epoch);
        match claim {
            Claim::Fenced(epoch) => heard.returned = heard.returned.max(epoch),
            // One that was asked for before the stop is given back, and counts no more.
            Claim::Applied(epoch) | Claim::Table(epoch, ..)
                if answer.verdict == Verdict::Granted =>
            {
                if sent > held.stopped.1 || held.stopped.0 == Epoch::ZERO {
                    heard.lease = Some((epoch, sent + answer.lasts));
                }
            }
            Claim::Applied(_)
            | Claim::Table(..)
            | Claim::Wrote(_)
            | Claim::Lost(_)
            | Claim::Late(..) => {}
        }
    }

    /// Whether the proxy may write to the master of a group.
    pub fn leave(&self, group: u32) -> Leave {
        let heard = |is_on: bool| {
            let all = self.sentinels.values().filter_map(move |it| it.get(&group));
            all.filter(move |heard| heard.is_on == Some(is_on))
        };
        let majority = self.sentinels.len() / 2 + 1;
        // A dashboard without the slot fence does not say whether the product uses leases.
        let are_off = heard(false).next().is_some() || heard(true).count() < majority;
        if self.table.is_none() && are_off {
            return Leave::Free;
        }
        let held = self.groups.get(&group).copied().unwrap_or_default();
        let end = |(epoch, until): (Epoch, Time)| (epoch == held.epoch).then_some(until);
        let granted = heard(true).chain(heard(false)).filter_map(|it| it.lease);
        let mut ends: Vec<Time> = granted.filter_map(end).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let until = ends.get(majority - 1).copied();
        Leave::Until(until.max(held.carried.and_then(end)).unwrap_or_default())
    }

    /// Whether a sentinel has refused or not yet answered what is wanted of it for some group.
    pub fn lacks(&self, now: Time, sentinel: &str) -> bool {
        let Some(all) = self.sentinels.get(sentinel) else {
            return false;
        };
        self.groups.iter().any(|(group, held)| {
            all.get(group).is_none_or(|heard| {
                let lasts = |(epoch, until)| epoch == held.epoch && until > now;
                let is_needed = self.table.is_some() || heard.is_on != Some(false);
                is_needed && !heard.lease.is_some_and(lasts)
            })
        })
    }
}

#[cfg(test)]
mod tests;
