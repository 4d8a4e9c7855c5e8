//! The workers' view of a lease: until when writes may be sent to a master.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use codis_core::guard::Lease;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::WritePermit;

use super::members::Members;

/// No lease is needed.
const FREE: u64 = u64::MAX;

/// The lease of a group at one epoch of its master. Times are microseconds since the process
/// started.
#[derive(Debug)]
pub struct WriteLease {
    until: AtomicU64,
    /// A sentinel has refused the revision of the slot table.
    is_outdated: AtomicBool,
    /// When the epoch began.
    began: u64,
    /// The epoch replaced an earlier one.
    is_next: bool,
    /// A client has written at this epoch.
    is_used: AtomicBool,
    /// When a connection to the master was last lost.
    lost: AtomicU64,
    /// The in-sync set of the epoch.
    in_sync: OnceLock<Arc<InSyncSet>>,
    /// Whether the last lease of an earlier epoch had a set; `None` if there was no lease.
    had_set: Option<bool>,
    /// Writes have been permitted at this epoch by a lease.
    was_held: AtomicBool,
    /// A bit for each member that delays writes.
    late: AtomicU16,
    pub(crate) members: Members,
}

impl WriteLease {
    /// Creates the lease of an epoch that begins now. Writes wait if the previous epoch needed a
    /// lease.
    pub fn new(now: u64, before: Option<&Self>) -> Self {
        let was_free = before.is_none_or(|it| it.until.load(Ordering::Relaxed) == FREE);
        Self {
            until: AtomicU64::new(if was_free { FREE } else { 0 }),
            is_outdated: AtomicBool::new(false),
            began: now,
            is_next: before.is_some(),
            is_used: AtomicBool::new(false),
            lost: AtomicU64::new(0),
            in_sync: OnceLock::new(),
            had_set: before.and_then(Self::last_had_set),
            was_held: AtomicBool::new(false),
            late: AtomicU16::new(0),
            members: Members::default(),
        }
    }

    /// Whether a client has written at this epoch.
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Records that a client has written.
    pub(crate) fn note_write(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Records that a connection to the master was lost.
    pub(crate) fn note_loss(&self, now: u64) {
        self.lost.fetch_max(now, Ordering::Relaxed);
    }

    /// Returns when a connection to the master was last lost, if ever.
    pub(crate) fn lost(&self) -> Option<u64> {
        Some(self.lost.load(Ordering::Relaxed)).filter(|at| *at > 0)
    }

    /// Returns the in-sync set. Without leases no sentinel could change it, so none applies.
    #[inline]
    pub(crate) fn in_sync(&self) -> Option<&Arc<InSyncSet>> {
        let set = self.in_sync.get();
        set.filter(|_| self.until.load(Ordering::Relaxed) != FREE)
    }

    /// Returns true if the group's last lease had an in-sync set. Before the first lease the mode
    /// is unknown, and counts as `"sync"` unless the proxy `serves_alone`, without sentinels.
    #[inline]
    pub(crate) fn was_sync(&self, serves_alone: bool) -> bool {
        self.last_had_set().unwrap_or(!serves_alone)
    }

    #[inline]
    fn last_had_set(&self) -> Option<bool> {
        // In this order: the set is stored before the lease begins.
        match (self.was_held.load(Ordering::Acquire), self.in_sync.get()) {
            (_, Some(_)) => Some(true),
            (true, None) => Some(false),
            (false, None) => self.had_set,
        }
    }

    /// Sets the in-sync set. Call this before [`Self::set`] permits writes.
    pub(crate) fn set_in_sync(&self, set: &InSyncSet) {
        self.in_sync.get_or_init(|| Arc::new(set.clone()));
    }

    /// Returns true if the in-sync set has too few members to accept writes.
    #[inline]
    pub(crate) fn is_short(&self) -> bool {
        self.in_sync().is_some_and(|set| set.is_short())
    }

    /// Records that writes are waiting for the member at this index.
    pub(crate) fn note_late(&self, index: usize) {
        self.late.fetch_or(1 << index, Ordering::Relaxed);
    }

    /// Returns one bit for each member that delays writes.
    pub(crate) fn late(&self) -> u16 {
        self.late.load(Ordering::Relaxed)
    }

    /// Returns true if writes may be sent.
    #[inline]
    pub(crate) fn lasts(&self, now: u64) -> bool {
        now < self.until.load(Ordering::Acquire)
    }

    /// Returns what the lease permits at `now`.
    #[inline]
    pub(crate) fn state(&self, now: u64) -> Lease {
        // In this order: the set is stored before the lease begins.
        match (self.lasts(now), self.in_sync()) {
            (true, None) => Lease::Held,
            (true, Some(set)) if set.is_short() => Lease::HeldWithShortSet,
            (true, Some(_)) => Lease::HeldWithSet,
            (false, _) if self.is_outdated() => Lease::Outdated,
            (false, _) => Lease::Missing,
        }
    }

    /// Returns the time since the epoch began.
    pub(crate) const fn age(&self, now: u64) -> u64 {
        now.saturating_sub(self.began)
    }

    /// Whether the group had another master less than `span` ago.
    pub(crate) const fn is_new(&self, now: u64, span: u64) -> bool {
        self.is_next && now.saturating_sub(self.began) < span
    }

    /// Returns when the lease expires, or has expired.
    pub(crate) fn expiry(&self) -> u64 {
        self.until.load(Ordering::Acquire)
    }

    /// Returns the time since the lease expired.
    pub(crate) fn lacked(&self, now: u64) -> u64 {
        let until = Some(self.until.load(Ordering::Acquire)).filter(|_| !self.is_short());
        now.saturating_sub(until.unwrap_or(0).max(self.began))
    }

    /// Returns true if a sentinel has refused the revision of the slot table.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }

    /// Sets what [`WriteLease::is_outdated`] returns.
    pub(crate) fn set_outdated(&self, is_outdated: bool) {
        self.is_outdated.store(is_outdated, Ordering::Relaxed);
    }

    /// Updates the lease from the sentinels' replies.
    pub fn set(&self, permit: WritePermit) {
        let until = match permit {
            WritePermit::NotRequired => FREE,
            WritePermit::Until(time) => time.since_origin().as_micros() as u64,
        };
        if until != 0 && until != FREE {
            self.was_held.store(true, Ordering::Release);
        }
        self.until.store(until, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use codis_core::time::Time;

    use super::*;

    #[test]
    fn a_new_epoch_waits_for_its_own_lease() {
        let first = WriteLease::new(10, None);
        assert!(first.lasts(u64::MAX - 1), "nobody has spoken of leases");
        first.set(WritePermit::Until(Time::from_millis(500)));
        assert!(first.lasts(499_999) && !first.lasts(500_000));
        assert_eq!((first.lacked(400_000), first.lacked(700_000)), (0, 200_000));
        let second = WriteLease::new(600_000, Some(&first));
        assert!(!second.lasts(600_001));
        assert_eq!(second.lacked(700_000), 100_000);
        assert!(second.is_new(699_999, 100_000) && !second.is_new(700_000, 100_000));
        assert!(!first.is_new(11, 100_000), "nobody was replaced");
    }

    #[test]
    fn the_mode_of_the_last_lease_lasts_through_epochs_without_one() {
        let held = WritePermit::Until(Time::from_millis(500));
        let first = WriteLease::new(0, None);
        first.set(WritePermit::NotRequired);
        assert!(first.was_sync(false) && !first.was_sync(true));
        first.set_in_sync(&"0/a/h".parse().unwrap());
        first.set(held);
        let third = WriteLease::new(2, Some(&WriteLease::new(1, Some(&first))));
        assert!(third.was_sync(true));
        third.set(held);
        third.set(WritePermit::Until(Time::ZERO));
        assert!(!WriteLease::new(3, Some(&third)).was_sync(false));
    }
}
