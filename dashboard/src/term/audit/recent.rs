//! The newest entries, in memory.
//!
//! A migration writes several entries per slot, and one call about sentinels can cause hundreds of
//! orders. So operators' requests and sentinels' decisions (*acts*) are kept apart from the
//! dashboard's own work (*steps*), and neither displaces the other.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Entry, Kind, Outcome};

/// The most acts, and the most steps, that are kept.
pub(crate) const RECENT_MAX: usize = 1000;
/// The most bytes of acts, and of steps, measured by their length in the file.
pub(super) const BYTES_MAX: usize = 4 * 1024 * 1024;

/// The two classes of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Of {
    /// Calls that were not refused, with their changes, failovers and replacements.
    Acts,
    /// All else: orders to peers, what dashboard and proxies do by themselves, and refused calls.
    Steps,
}

impl Of {
    pub(super) fn entry(entry: &Entry) -> Self {
        // A refused call changed nothing, and a client may repeat it often enough to displace acts.
        let is_refused = matches!(entry.outcome, Outcome::Refused(_));
        match entry.kind {
            _ if is_known_proxy(entry) => Self::Steps,
            Kind::Call if is_refused => Self::Steps,
            Kind::Call | Kind::Change if !entry.from.is_own() => Self::Acts,
            Kind::Change if entry.what.starts_with("spare/") => Self::Acts,
            Kind::Call | Kind::Change | Kind::Order => Self::Steps,
        }
    }
}

/// Returns true for the call by which a proxy asks for its slots, as it does at each start. Only
/// the first record of a proxy is news. Unlike an operator's tools, a proxy names no program.
fn is_known_proxy(entry: &Entry) -> bool {
    let is_new =
        entry.outcome == Outcome::Done && entry.records.iter().any(|it| it.before.is_null());
    entry.what.starts_with("proxy/online/") && entry.from.agent.is_none() && !is_new
}

#[derive(Debug, Default)]
pub(super) struct Recent {
    acts: Ring,
    steps: Ring,
    /// The number of entries pushed so far.
    count: u64,
}

/// Entries, oldest first.
#[derive(Debug, Default)]
struct Ring {
    entries: VecDeque<Kept>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Kept {
    entry: Arc<Entry>,
    len: usize,
    /// The sequence number; 0 for an entry of an earlier leader.
    number: u64,
}

impl Kept {
    /// Returns the sort key. The number orders entries of the same millisecond.
    fn order(&self) -> (&str, u64) {
        (&self.entry.at, self.number)
    }
}

impl Recent {
    pub(super) fn push(&mut self, len: usize, entry: Entry) {
        self.count += 1;
        let ring = match Of::entry(&entry) {
            Of::Acts => &mut self.acts,
            Of::Steps => &mut self.steps,
        };
        ring.push(Kept {
            entry: Arc::new(entry),
            len,
            number: self.count,
        });
    }

    /// Adds the acts that earlier leaders stored. Skips those that are already present, because
    /// this dashboard may have been one of those leaders.
    pub(super) fn remember(&mut self, past: Vec<(usize, Entry)>) {
        let mut all = Vec::from(std::mem::take(&mut self.acts.entries));
        for (len, entry) in past {
            if !all.iter().any(|kept| kept.entry.is_same(&entry)) {
                let entry = Arc::new(entry);
                all.push(Kept {
                    entry,
                    len,
                    number: 0,
                });
            }
        }
        all.sort_by(|a, b| a.order().cmp(&b.order()));
        self.acts = Ring::default();
        for kept in all {
            self.acts.push(kept);
        }
    }

    /// Returns the newest `n` entries, oldest first. At least half of them are acts, if there are
    /// that many.
    pub(super) fn newest(&self, n: usize) -> Vec<Arc<Entry>> {
        let both = |acts, steps| {
            let mut both: Vec<&Kept> = self.acts.newest(acts).collect();
            both.extend(self.steps.newest(steps));
            both.sort_by(|a, b| a.order().cmp(&b.order()));
            both
        };
        let newest = both(n, n).into_iter().rev().take(n);
        let acts = newest.filter(|kept| Of::entry(&kept.entry) == Of::Acts);
        let acts = acts.count().max((n / 2).min(self.acts.entries.len()));
        let chosen = both(acts, n - acts).into_iter();
        chosen.map(|kept| kept.entry.clone()).collect()
    }

    /// Returns the newest `n` entries of one class, oldest first.
    pub(super) fn newest_of(&self, of: Of, n: usize) -> Vec<Arc<Entry>> {
        let ring = match of {
            Of::Acts => &self.acts,
            Of::Steps => &self.steps,
        };
        ring.newest(n).map(|kept| kept.entry.clone()).collect()
    }
}

impl Ring {
    fn push(&mut self, kept: Kept) {
        self.bytes += kept.len;
        self.entries.push_back(kept);
        while self.entries.len() > RECENT_MAX || (self.bytes > BYTES_MAX && self.entries.len() > 1)
        {
            let Some(oldest) = self.entries.pop_front() else {
                return;
            };
            self.bytes -= oldest.len;
        }
    }

    fn newest(&self, n: usize) -> impl Iterator<Item = &Kept> {
        let skipped = self.entries.len().saturating_sub(n);
        self.entries.iter().skip(skipped)
    }
}
