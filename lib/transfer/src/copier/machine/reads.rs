//! Chooses the next read: a queued one, then a page of the scan, then stale keys.

use bytes::Bytes;

use super::phase::Phase;
use super::{Effect, Held, Machine};
use crate::read::{Aspect, Keys, Read};
use crate::scan::Page;

/// Reads in flight: the source works on one while the reply to another is processed.
pub(crate) const IN_FLIGHT_MAX: usize = 3;
/// Stale keys in one read.
const STALE_KEYS: usize = 200;
/// The search for keys pauses at this many stale keys.
pub(crate) const STALE_MAX: usize = 2000;

/// Counts the reads whose replies are outstanding.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    all: usize,
    /// Those for which [`Read::is_of_scan`] is true.
    of_scan: usize,
}

impl<T> Machine<T> {
    /// Returns the next read to send, if any. While clients wait for the slots in `held`, no other
    /// slot is read. `may_scan` is false while the limits of the copy delay the search for keys.
    pub(crate) fn poll_read(&mut self, held: Held<'_>, may_scan: bool) -> Option<Read> {
        // A value that is read before the replication stream is followed would not stay in sync.
        if !self.may_read || self.in_flight.all >= IN_FLIGHT_MAX {
            return None;
        }
        let read = self.next_read(held, may_scan)?;
        self.in_flight.all += 1;
        self.in_flight.of_scan += usize::from(read.is_of_scan());
        Some(read)
    }

    /// Records that a read is no longer in flight. Its reply must be processed before the next call
    /// of [`Self::poll_ending`].
    pub(crate) fn handle_returned(&mut self, read: &Read) {
        self.in_flight.all -= 1;
        self.in_flight.of_scan -= usize::from(read.is_of_scan());
    }

    /// Queues the read of the keys in a page of the scan.
    pub(crate) fn handle_page(&mut self, db: u32, page: Page) {
        let Some(Phase::Scanning(scan)) = self.pass.as_mut().map(|pass| &mut pass.phase) else {
            return;
        };
        self.effects
            .push_back(Effect::ReportCursor(page.cursor.clone()));
        let keys = scan.advance(page);
        if scan.is_done() {
            self.stop_searching();
        }
        if !keys.is_empty() {
            let keys = Keys {
                db,
                keys,
                is_found: true,
                is_timed: self.databases.get(&db).copied().unwrap_or(true),
                ages: None,
            };
            self.todo.push_back(Read::Keys(keys, Aspect::Size));
        }
    }

    /// Returns true if the pass in progress copies this key.
    pub(crate) fn is_wanted(&self, db: u32, key: &[u8]) -> bool {
        self.pass
            .as_ref()
            .is_some_and(|it| it.slots.has_key(db, key))
    }

    /// Returns true if the backlog allows the pass to find more keys.
    pub(crate) fn has_room(&self) -> bool {
        self.ledger.stale_len() < STALE_MAX && self.todo.is_empty()
    }

    /// Returns true if a read that the pass must wait for is queued or in flight.
    pub(super) fn has_scan_reads(&self) -> bool {
        self.in_flight.of_scan > 0 || self.todo.iter().any(Read::is_of_scan)
    }

    fn next_read(&mut self, held: Held<'_>, may_scan: bool) -> Option<Read> {
        let is_next = |read: &Read| match held {
            Some(held) => read.concerns(held),
            None => may_scan || !read.is_of_scan(),
        };
        if let Some(at) = self.todo.iter().position(is_next) {
            return self.todo.remove(at);
        }
        if held.is_none()
            && may_scan
            && self.has_room()
            && let Some(Phase::Scanning(scan)) = self.pass.as_mut().map(|pass| &mut pass.phase)
            && let Some(read) = scan.next_read()
        {
            return Some(read);
        }
        // During a search, stale keys are read in large batches.
        let is_searching = self.pass.as_ref().is_some_and(|it| it.phase.is_searching());
        if held.is_none() && is_searching && self.ledger.stale_len() < STALE_KEYS {
            return None;
        }
        let (db, keys) = self.ledger.stale(STALE_KEYS, held)?;
        let keys = Keys {
            db,
            keys: keys.into_iter().map(Bytes::from).collect(),
            is_found: false,
            is_timed: true,
            ages: None,
        };
        Some(Read::Keys(keys, Aspect::Size))
    }
}
