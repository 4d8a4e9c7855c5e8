//! When a proxy must assume that its subscribers have missed messages, or its clients' caches
//! invalidations.

use std::fmt;
use std::time::Duration;

use super::{Effect, Permit};
use crate::epoch::Epoch;
use crate::time::Time;

/// How often a proxy probes its links to the masters, and checks its leases, for these clients.
pub const PROBE_PERIOD: Duration = Duration::from_millis(500);
/// Caches are flushed when a lease has been missing for this long.
pub const CACHE_GRACE: Duration = Duration::from_millis(500);

/// How the subscriber connection to a replaced master has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The server has answered a probe that was sent after its replacement.
    Drained,
    /// The server's side has closed it, as at the end of its process.
    Closed,
    /// It was silent, or something on the way has reset it. The server may have gone on.
    Broken,
}

impl Ending {
    /// Returns true if messages may be missing, other than those in flight at a crash.
    pub const fn is_gap(self) -> bool {
        matches!(self, Self::Broken)
    }
}

/// One process as the master of its group. The marker of a promotion names the tenure that it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenure {
    /// The last known epoch of that master.
    pub epoch: Epoch,
    /// The result of [`process_of`], if the run id is known.
    pub process: Option<u64>,
}

impl Tenure {
    /// Parses a marker.
    pub fn parse(marker: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(marker).ok()?.split(' ');
        Some(Self {
            epoch: Epoch(words.next()?.parse().ok()?),
            process: words.next().and_then(process_of),
        })
    }

    /// Returns true if the promotion that ended this tenure has replaced the master that a proxy
    /// has `followed`. Otherwise there may have been another master, with messages of its own.
    pub fn is_same_as(self, followed: Self) -> bool {
        let processes = self.process.zip(followed.process);
        self.epoch <= followed.epoch && processes.is_none_or(|(one, other)| one == other)
    }
}

impl fmt::Display for Tenure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.epoch)?;
        self.process.map_or(Ok(()), |it| write!(f, " {it:016x}"))
    }
}

/// Returns the first 64 bits of a run id.
pub fn process_of(run_id: &str) -> Option<u64> {
    u64::from_str_radix(run_id.get(..16)?, 16).ok()
}

/// Returns true if a missing lease counts as an outage for subscribers. It does where it stops
/// reads: the proxy may be listening to a former master.
pub const fn stops_subscribers(permit: Permit) -> bool {
    !permit.lease.lasts() && !permit.admits(Effect::Read)
}

/// A failure that is reported each time that it has lasted for a limit. Clients that connect after
/// one report are affected too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// Its start, or its last report.
    since: Option<Time>,
}

impl Outage {
    /// Records that the failure exists at `now`.
    pub fn begin(&mut self, now: Time) {
        self.since.get_or_insert(now);
    }

    /// Records that the failure is over.
    pub const fn end(&mut self) {
        self.since = None;
    }

    /// Returns when the next report is due.
    pub fn deadline(self, limit: Duration) -> Option<Time> {
        self.since.map(|since| since + limit)
    }

    /// Returns true if a report is due, and starts the time for the next one.
    pub fn take_due(&mut self, now: Time, limit: Duration) -> bool {
        let is_due = self.deadline(limit).is_some_and(|at| at <= now);
        if is_due {
            self.since = Some(now);
        }
        is_due
    }

    /// Records whether the failure exists at `now`. Returns true if a report is due.
    pub fn observe(&mut self, now: Time, is_failing: bool, limit: Duration) -> bool {
        if is_failing {
            self.begin(now);
        } else {
            self.end();
        }
        self.take_due(now, limit)
    }
}
