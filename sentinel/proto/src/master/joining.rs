//! The progress of a replica towards membership in the in-sync set.

use std::time::Duration;

use codis_core::in_sync::InSyncSet;
use codis_core::time::Time;

use crate::master::probe::Probe;

/// How long a replica must be in sync before it first joins a set that has enough members.
const FIRST_JOIN: Duration = Duration::from_secs(1);
/// The same after a removal or a failed join. It doubles each time, because each election pauses
/// writes.
const REJOIN: Duration = Duration::from_secs(5);
const REJOIN_DOUBLINGS_MAX: u32 = 4;
/// A member that has stayed this long starts again at [`REJOIN`].
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// The delay after a failed join if the set needs a member. It doubles too.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_DOUBLINGS_MAX: u32 = 3;
/// A join has failed if the member leaves within this time.
const JOINED_AFTER: Duration = Duration::from_secs(5);
/// The pause between two probes.
const PROBE_PAUSE: Duration = Duration::from_millis(500);

/// The state of one replica process.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    run_id: String,
    /// Present while it is in sync without being a member.
    attempt: Option<Attempt>,
    joined_at: Option<Time>,
    /// Its removals and failed joins.
    strikes: u32,
    /// Its failed joins in a row.
    failures: u32,
    /// The proxy that has reported it as late, until it joins again.
    reported_by: Option<String>,
}

#[derive(Debug)]
struct Attempt {
    fit_since: Time,
    probe: Option<Probe>,
    /// When the last probe ended, and whether the replica passed it.
    result: Option<(Time, bool)>,
}

impl Joining {
    /// Records whether the process `run_id` could join now.
    pub(crate) fn update(&mut self, now: Time, run_id: &str, is_fit: bool) {
        if self.run_id != run_id {
            *self = Self::default();
            run_id.clone_into(&mut self.run_id);
        }
        let attempt = self.attempt.take().unwrap_or(Attempt {
            fit_since: now,
            probe: None,
            result: None,
        });
        self.attempt = is_fit.then_some(attempt);
    }

    /// Returns when it is to be probed. `is_needed` is true if the set has too few members.
    pub(crate) fn probe_at(&self, is_needed: bool) -> Option<Time> {
        let attempt = self.attempt.as_ref()?;
        let doubled = |count: u32, max| 2_u32.pow((count - 1).min(max));
        let delay = match (is_needed, self.failures, self.strikes) {
            (true, 0, _) => Duration::ZERO,
            (true, failures, _) => RETRY * doubled(failures, RETRY_DOUBLINGS_MAX),
            (false, _, 0) => FIRST_JOIN,
            (false, _, strikes) => REJOIN * doubled(strikes, REJOIN_DOUBLINGS_MAX),
        };
        let again = attempt.result.map(|(at, _)| at + PROBE_PAUSE);
        Some(again.unwrap_or(attempt.fit_since + delay))
    }

    /// Returns the probe in progress, which is `new` if there was none.
    pub(crate) fn probe(&mut self, new: Probe) -> Option<&mut Probe> {
        Some(self.attempt.as_mut()?.probe.get_or_insert(new))
    }

    pub(crate) const fn end_probe(&mut self, now: Time, has_passed: bool) {
        if let Some(attempt) = &mut self.attempt {
            (attempt.probe, attempt.result) = (None, Some((now, has_passed)));
        }
    }

    /// Returns whether it passed its last probe.
    pub(crate) fn has_passed(&self) -> Option<bool> {
        Some(self.attempt.as_ref()?.result?.1)
    }

    pub(crate) fn is_due(&self) -> bool {
        self.has_passed() == Some(true)
    }

    pub(crate) fn reported_by(&self) -> Option<&str> {
        self.reported_by.as_deref()
    }

    pub(crate) fn note_report(&mut self, proxy: &str) {
        self.reported_by.get_or_insert_with(|| proxy.to_owned());
    }

    /// Delays the next join if `next` drops the replica, or if it was due and no member changed.
    pub(crate) fn note_change(&mut self, now: Time, set: &InSyncSet, next: &InSyncSet) {
        let was_member = set.has(&self.run_id);
        if next.has(&self.run_id) {
            self.joined_at.get_or_insert(now);
            self.reported_by = None;
        } else if was_member || (self.is_due() && set == next) {
            let stayed = match self.joined_at.take() {
                _ if !was_member => Duration::ZERO,
                joined_at => joined_at.map_or(STABLE_AFTER, |at| now.since(at)),
            };
            self.strikes = if stayed < STABLE_AFTER {
                self.strikes + 1
            } else {
                1
            };
            self.failures = if stayed < JOINED_AFTER {
                self.failures + 1
            } else {
                0
            };
            self.attempt = None;
        }
    }
}
