//! How much a group writes, from the replication offsets of its master.

use std::collections::VecDeque;
use std::time::Duration;

use codis_core::time::Time;

use super::Reading;

/// The present rate is the average of at least this time.
const RATE_OVER: Duration = Duration::from_secs(5);
/// A backlog has room for the present rate of this time, so that it grows before it is needed.
const LEAD: Duration = Duration::from_secs(15);
/// How long the highest demand is remembered.
const PEAK_FOR: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Writes {
    /// The master's run id and offset at the last poll.
    last: Option<(String, u64)>,
    /// The bytes written until each poll, across changes of the master.
    totals: VecDeque<(Time, u64)>,
    demand: u64,
    peak: (Time, u64),
    /// The highest recent rate, and its time.
    fastest: (Time, u64),
    began: Time,
}

impl Writes {
    pub(super) const fn new(now: Time) -> Self {
        Self {
            last: None,
            totals: VecDeque::new(),
            demand: 0,
            peak: (now, 0),
            fastest: (now, 0),
            began: now,
        }
    }

    /// Records a poll of the master, unless it is known.
    pub(super) fn record(&mut self, at: Time, master: &Reading, span: Duration) {
        let newest = self.totals.back().copied();
        // The offset of a replica jumps at a sync, and that of a restarted server at its load.
        if newest.is_some_and(|it| at <= it.0) || master.is_replica || master.is_loading {
            return;
        }
        let last = self.last.replace((master.run_id.clone(), master.offset));
        let same = last.filter(|it| it.0 == master.run_id);
        let written = same.map_or(0, |it| master.offset.saturating_sub(it.1));
        let total = newest.map_or(0, |it| it.1).saturating_add(written);
        self.totals.push_back((at, total));
        let kept = span.max(RATE_OVER);
        while self.totals.get(1).is_some_and(|it| at.since(it.0) >= kept) {
            self.totals.pop_front();
        }
        let in_span = total - self.totals.front().map_or(0, |it| it.1);
        self.demand = in_span.max(self.rate().saturating_mul(span.min(LEAD).as_secs()));
        if self.demand >= self.peak.1 || at.since(self.peak.0) >= PEAK_FOR {
            self.peak = (at, self.demand);
        }
        if self.rate() >= self.fastest.1 || at.since(self.fastest.0) >= PEAK_FOR {
            self.fastest = (at, self.rate());
        }
    }

    /// Returns the bytes that clients may write before a poll shows that, and a backlog shrinks.
    pub(super) const fn burst(&self) -> u64 {
        self.fastest.1.saturating_mul(RATE_OVER.as_secs())
    }

    /// Returns the present bytes a second.
    pub(super) fn rate(&self) -> u64 {
        let Some((at, total)) = self.totals.back() else {
            return 0;
        };
        let mut earlier = self.totals.iter().rev();
        let first = earlier.find(|it| at.since(it.0) >= RATE_OVER);
        let first = first.or(self.totals.front());
        first.map_or(0, |it| per_second(total - it.1, at.since(it.0)))
    }

    /// Returns the bytes of the last span.
    pub(super) const fn demand(&self) -> u64 {
        self.demand
    }

    /// Returns the highest recent demand; `None` until it has been observed for long enough.
    pub(super) fn peak(&self, now: Time) -> Option<u64> {
        (now.since(self.began) >= PEAK_FOR).then_some(self.peak.1)
    }
}

pub(super) fn per_second(bytes: u64, time: Duration) -> u64 {
    let rate = (u128::from(bytes) * 1000).checked_div(time.as_millis());
    rate.map_or(0, |it| u64::try_from(it).unwrap_or(u64::MAX))
}
