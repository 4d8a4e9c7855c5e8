//! Snapshot writes, and the votes that wait for them.
//!
//! A vote is sent, and a candidate counts its own vote, only once it is on disk. Otherwise a
//! sentinel that crashes could vote twice in one epoch. After a failed write, voting stops until a
//! write succeeds. The vote stays in memory, because it may have reached the disk despite the
//! error.

use std::time::Duration;

use codis_core::time::Time;

use crate::ids::{PersistId, RequestId};
use crate::input::Opinion;
use crate::schedule::MasterId;

/// The most answers that may wait for the disk; further vote requests get an error.
const PENDING_MAX: usize = 1024;
/// Bounds of the retry interval after a failed write.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// A write that takes longer is slow.
const USUAL_MAX: Duration = Duration::from_secs(1);
/// One write that has hung must not delay later elections for as long.
const SLOWNESS_MAX: Duration = Duration::from_secs(4);

/// An answer to a peer that waits for a snapshot.
#[derive(Debug)]
pub(crate) struct PendingVote {
    pub(crate) master: MasterId,
    pub(crate) until: PersistId,
    pub(crate) request: RequestId,
    pub(crate) opinion: Opinion,
}

/// The state of snapshot writes.
#[derive(Default, Debug)]
pub(crate) struct Disk {
    asked: PersistId,
    /// The last snapshot whose result is known.
    answered: PersistId,
    durable: PersistId,
    wanted: bool,
    /// The last snapshot that failed, until a later one succeeds.
    refused: Option<PersistId>,
    failures: u32,
    /// When the last snapshot was requested.
    asked_at: Time,
    /// The duration of the last completed write.
    took: Duration,
    retry_at: Option<Time>,
    pending: Vec<PendingVote>,
}

impl Disk {
    /// Requests a snapshot at the end of this step. Returns the id that it will have.
    pub(crate) fn want(&mut self) -> PersistId {
        self.wanted = true;
        PersistId(self.asked.0 + 1)
    }

    /// Returns the id of the snapshot to write now, if one is wanted and none is being written.
    /// Changes made during a write are batched into the next snapshot.
    pub(crate) fn take(&mut self, now: Time) -> Option<PersistId> {
        if self.answered < self.asked || !std::mem::take(&mut self.wanted) {
            return None;
        }
        self.asked.0 += 1;
        self.asked_at = now;
        Some(self.asked)
    }

    /// Returns the duration of the last completed write.
    pub(crate) const fn took(&self) -> Duration {
        self.took
    }

    /// Returns the part of that duration for which the usual timeouts do not allow.
    pub(crate) fn slowness(&self) -> Duration {
        self.took.saturating_sub(USUAL_MAX).min(SLOWNESS_MAX)
    }

    /// Returns the id of the last snapshot that is wanted or already requested.
    pub(crate) const fn last(&self) -> PersistId {
        PersistId(self.asked.0 + self.wanted as u64)
    }

    pub(crate) fn is_durable(&self, id: PersistId) -> bool {
        id <= self.durable
    }

    /// Returns true if the last snapshot write failed.
    pub(crate) const fn refuses(&self) -> bool {
        self.refused.is_some()
    }

    /// Returns true if the disk has refused this snapshot, and no later one has succeeded.
    pub(crate) fn has_refused(&self, id: PersistId) -> bool {
        !self.is_durable(id) && self.refused.is_some_and(|refused| refused >= id)
    }

    /// Holds an answer until `pending.until` is durable. Returns the answer if the queue is full.
    pub(crate) fn hold(&mut self, pending: PendingVote) -> Option<PendingVote> {
        if self.pending.len() >= PENDING_MAX {
            return Some(pending);
        }
        self.pending.push(pending);
        None
    }

    /// Records the result of a write. Returns the answers that waited for it; they may be sent only
    /// if `ok` is true.
    pub(crate) fn persisted(&mut self, now: Time, id: PersistId, ok: bool) -> Vec<PendingVote> {
        assert!(id <= self.asked, "only a requested snapshot can complete");
        self.answered = self.answered.max(id);
        self.took = now.since(self.asked_at);
        if ok {
            self.durable = self.durable.max(id);
            // The failure of a later snapshot stays in effect.
            if self.refused.is_none_or(|refused| refused < id) {
                self.refused = None;
                self.failures = 0;
                self.retry_at = None;
            }
        } else if id > self.durable {
            let pause = RETRY_MIN * 2_u32.saturating_pow(self.failures.min(10));
            self.failures += 1;
            self.refused = self.refused.max(Some(id));
            self.retry_at = Some(now + pause.min(RETRY_MAX));
        }
        let settled = |pending: &PendingVote| pending.until <= id;
        let (done, kept) = self.pending.drain(..).partition(settled);
        self.pending = kept;
        done
    }

    /// Retries a failed write if that is due. Returns the time of the next retry.
    pub(crate) fn sweep(&mut self, now: Time) -> Option<Time> {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.want();
        }
        self.retry_at
    }
}

#[cfg(test)]
mod tests {
    use codis_core::epoch::Epoch;

    use super::*;

    fn pending(until: PersistId) -> PendingVote {
        PendingVote {
            master: MasterId(1),
            until,
            request: RequestId(1),
            opinion: Opinion {
                down: true,
                leader: None,
                leader_epoch: Epoch(1),
                configuration: None,
            },
        }
    }

    #[test]
    fn answers_wait_for_their_snapshot_and_refusals_end_with_a_success() {
        let mut disk = Disk::default();
        let first = disk.want();
        assert_eq!(disk.take(Time::ZERO), Some(first));
        assert!(disk.hold(pending(first)).is_none());
        assert!(!disk.is_durable(first));
        assert_eq!(disk.persisted(Time::ZERO, first, false).len(), 1);
        assert!(disk.refuses());
        assert_eq!(
            disk.sweep(Time::from_millis(50)),
            Some(Time::from_millis(100))
        );
        assert_eq!(disk.sweep(Time::from_millis(100)), None);
        let second = disk.take(Time::from_millis(100)).unwrap();
        assert!(
            disk.persisted(Time::from_millis(101), second, true)
                .is_empty()
        );
        assert!(!disk.refuses());
        assert!(disk.is_durable(first), "a later snapshot contains it");
    }

    #[test]
    fn what_is_wanted_during_a_write_goes_into_one_later_snapshot() {
        let mut disk = Disk::default();
        let first = disk.want();
        assert_eq!((disk.take(Time::ZERO), disk.last()), (Some(first), first));
        let second = disk.want();
        assert_eq!(disk.take(Time::ZERO), None, "one is being written");
        assert_eq!((disk.want(), disk.last()), (second, second));
        disk.persisted(Time::ZERO, first, true);
        assert_eq!(disk.take(Time::ZERO), Some(second));
        assert_eq!(disk.take(Time::ZERO), None);
    }
}
