//! Keeps an invalidation behind the replies that it concerns.
//!
//! Notices and replies arrive on different connections. A client that received the invalidation
//! first would cache the older value that follows it. Places are those of the session's ring, and
//! `head` is the first one whose reply the client has not been sent.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;

/// The place of a queued command until its transaction ends.
pub(crate) const QUEUED: u64 = u64::MAX;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The place of the last read of each key, until it is answered.
    reads: HashMap<Bytes, u64>,
    /// The highest of these places.
    last_read: u64,
    /// The number of reads after the answered ones were last removed.
    kept_reads: usize,
    /// Each key is invalidated after the reply at its place.
    due: BTreeSet<(u64, Bytes, After)>,
}

/// The kind of reply that an invalidation follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum After {
    Read,
    Write,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.reads.is_empty() && self.due.is_empty()
    }

    pub(super) fn read(&mut self, key: Bytes, place: u64) {
        self.reads.insert(key, place);
        self.last_read = self.last_read.max(place);
    }

    /// Invalidates a key after the reply at `place`.
    pub(crate) fn defer(&mut self, key: Bytes, place: u64, after: After) {
        self.due.insert((place, key, after));
    }

    /// Returns true if the invalidation of a key has to wait for a reply, and keeps it until then.
    pub(crate) fn holds_back(&mut self, key: &Bytes, head: u64) -> bool {
        let place = self.reads.get(key).copied().filter(|place| *place >= head);
        self.due
            .extend(place.map(|place| (place, key.clone(), After::Read)));
        place.is_some()
    }

    /// Invalidates each key that is being read, after its reply.
    pub(crate) fn defer_reads(&mut self, head: u64) {
        let reads = self.reads.iter().filter(|(_, place)| **place >= head);
        self.due
            .extend(reads.map(|(key, at)| (*at, key.clone(), After::Read)));
    }

    /// The queued commands are answered at `place`.
    pub(crate) fn end_transaction(&mut self, place: u64) {
        let reads = self.reads.values_mut();
        reads.for_each(|at| *at = place.min(*at));
        self.last_read = self.last_read.min(place);
        let queued = self.due.split_off(&(QUEUED, Bytes::new(), After::Read));
        self.due
            .extend(queued.into_iter().map(|it| (place, it.1, it.2)));
    }

    /// Returns the keys whose invalidation no longer has to wait.
    pub(crate) fn take_due(&mut self, head: u64) -> Vec<(Bytes, After)> {
        // This runs after each reply, so it must not visit all reads of a long transaction.
        if self.last_read < head {
            (self.reads, self.kept_reads) = (HashMap::new(), 0);
        } else if self.reads.len() > 2 * self.kept_reads {
            self.reads.retain(|_, place| *place >= head);
            self.kept_reads = self.reads.len();
        }
        let later = self.due.split_off(&(head, Bytes::new(), After::Read));
        let due = std::mem::replace(&mut self.due, later);
        due.into_iter()
            .map(|(_, key, after)| (key, after))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Bytes = Bytes::from_static(b"a");
    const B: Bytes = Bytes::from_static(b"b");

    #[test]
    fn an_invalidation_waits_for_the_last_read_of_its_key_only() {
        let mut backlog = Backlog::default();
        backlog.read(A, 3);
        backlog.read(B, 4);
        backlog.read(A, 5);
        assert!(backlog.holds_back(&A, 5));
        assert!(!backlog.holds_back(&B, 5));
        backlog.read(A, 6);
        assert!(backlog.take_due(5).is_empty());
        assert_eq!(
            backlog.take_due(6),
            [(A, After::Read)],
            "later reads do not postpone it"
        );
        backlog.defer_reads(6);
        assert_eq!(backlog.take_due(7), [(A, After::Read)]);
        assert!(backlog.is_empty());
    }

    #[test]
    fn a_queued_read_is_answered_by_exec() {
        let mut backlog = Backlog::default();
        backlog.read(A, QUEUED);
        backlog.read(B, QUEUED);
        assert!(backlog.holds_back(&A, 9));
        assert!(backlog.take_due(9).is_empty());
        backlog.end_transaction(9);
        assert!(backlog.holds_back(&B, 9));
        assert_eq!(backlog.take_due(10), [(A, After::Read), (B, After::Read)]);
        assert!(backlog.is_empty());
    }
}
