//! Keeps the links of all workers behind the delayed writes of clients that have closed.
//!
//! Such a write can wait at a busy server for seconds. Its client may meanwhile connect to another
//! worker, whose link would deliver a newer value first. So each link reports its oldest such
//! write, and the others hold back the writes that are much newer. Times are microseconds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// Writes that arrive within this time are not ordered. Links report only at their sweeps, so an
/// exact order would let one write pass for each sweep.
const SLACK: u64 = 250_000;
/// A report ends after this time, unless it is repeated.
const REPORT_LASTS: u64 = 2_000_000;

/// One link to a database of a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Path {
    pub server: Arc<str>,
    pub db: u16,
    /// Unique in the process.
    pub link: usize,
}

#[derive(Debug)]
struct Report {
    oldest: u64,
    at: u64,
}

#[derive(Debug, Default)]
pub(crate) struct LateWrites {
    reports: Mutex<BTreeMap<Path, Report>>,
    has_any: AtomicBool,
}

impl LateWrites {
    /// Returns false if no link has to ask for its [`Self::limit`].
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Records when the oldest such write of a link has arrived.
    pub(crate) fn report(&self, path: Path, oldest: Option<u64>, now: u64) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        reports.retain(|other, report| *other != path && now < report.at + REPORT_LASTS);
        reports.extend(oldest.map(|oldest| (path, Report { oldest, at: now })));
        self.has_any.store(!reports.is_empty(), Ordering::Relaxed);
    }

    /// Returns the latest arrival of a write that a link may send now.
    pub(crate) fn limit(&self, path: &Path) -> Option<u64> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let is_rival = |other: &Path| {
            other.link != path.link && other.db == path.db && other.server == path.server
        };
        let rivals = reports.iter().filter(|(other, _)| is_rival(other));
        rivals.map(|(_, report)| report.oldest + SLACK).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_limits_only_other_links_to_the_same_keys_and_ends_by_itself() {
        let paths = [("a", 0, 1), ("a", 0, 2), ("a", 1, 3), ("b", 0, 4)];
        let paths = paths.map(|(server, db, link)| Path {
            server: server.into(),
            db,
            link,
        });
        let late = LateWrites::default();
        late.report(paths[0].clone(), Some(7), 0);
        assert_eq!(
            paths.each_ref().map(|path| late.limit(path)),
            [None, Some(7 + SLACK), None, None]
        );
        late.report(paths[1].clone(), None, REPORT_LASTS);
        assert!(!late.has_any());
    }
}
