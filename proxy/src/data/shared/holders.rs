//! The holders of large requests and replies in all workers, ordered by size.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::Shared;

/// A session, or a connection on which a reply is arriving. Larger ones compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Holder {
    pub bytes: usize,
    /// Unique in the process.
    pub number: u64,
    /// The id of its session.
    pub session: Option<u64>,
    /// Most of its bytes are an unfinished request or transaction.
    pub is_evictable: bool,
}

/// The holders of all workers.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    next_number: AtomicU64,
    ranking: Mutex<Ranking>,
}

/// The holders that have any bytes.
#[derive(Debug, Default)]
pub(crate) struct Ranking {
    by_size: BTreeSet<Holder>,
    total: usize,
    /// The sessions that have to end, until their workers have freed their input.
    evicted: BTreeSet<u64>,
}

impl Holders {
    /// Returns a new holder without bytes.
    pub(crate) fn create(&self, session: Option<u64>) -> Holder {
        Holder {
            bytes: 0,
            number: self.next_number.fetch_add(1, Ordering::Relaxed),
            session,
            is_evictable: false,
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Ranking> {
        self.ranking.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ranking {
    /// Records a change of one holder, and returns the new total.
    pub(crate) fn replace(&mut self, before: Holder, after: Holder) -> usize {
        self.by_size.remove(&before);
        if after.bytes > 0 {
            self.by_size.insert(after);
        }
        if let Some(session) = after.session.filter(|_| !after.is_evictable) {
            self.evicted.remove(&session);
        }
        self.total = self.total - before.bytes + after.bytes;
        self.total
    }

    pub(crate) const fn total(&self) -> usize {
        self.total
    }

    /// Iterates over the largest holders, without which the rest would have at most `max` bytes.
    pub(crate) fn largest(&self, max: usize) -> impl Iterator<Item = Holder> {
        let mut rest = self.total;
        self.by_size.iter().rev().copied().take_while(move |it| {
            rest -= it.bytes;
            rest + it.bytes > max
        })
    }

    /// Marks the evictable ones among the largest holders. Returns true if one was not marked yet.
    pub(crate) fn evict_largest(&mut self, max: usize) -> bool {
        let evictable = self.largest(max).filter(|it| it.is_evictable);
        let sessions: Vec<u64> = evictable.filter_map(|it| it.session).collect();
        let before = self.evicted.len();
        self.evicted.extend(sessions);
        self.evicted.len() > before
    }

    pub(crate) fn is_evicted(&self, holder: Holder) -> bool {
        holder.session.is_some_and(|it| self.evicted.contains(&it))
    }
}

impl Shared {
    /// Returns `session_max_buffered`, which is also the size of the largest reply.
    pub(crate) fn buffered_max(&self) -> usize {
        match self.settings.session_max_buffered.as_usize() {
            0 => usize::MAX,
            max => max,
        }
    }

    /// Returns true if the sessions together keep more than `session_max_buffered`.
    pub(crate) fn is_memory_full(&self) -> bool {
        self.buffered.load(Ordering::Relaxed) > self.buffered_max()
    }

    /// Returns the ids of the sessions that the limit affects.
    pub(crate) fn largest_sessions(&self) -> Vec<u64> {
        let ranking = self.holders.lock();
        let largest = ranking.largest(self.buffered_max());
        let mut sessions = ranking.evicted.clone();
        sessions.extend(largest.filter_map(|it| it.session));
        sessions.into_iter().collect()
    }
}
