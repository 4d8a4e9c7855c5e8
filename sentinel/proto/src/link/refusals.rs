//! Tracks refused and reset connections, which indicate a dead process.

use std::time::Duration;

use codis_core::time::Time;

/// A series of refused or reset connections without a valid PING reply in between, in awake time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Refusals {
    first: Time,
    last: Time,
}

impl Refusals {
    /// Adds a refusal. A connection that was open for a long time starts a new series.
    pub(crate) fn more(before: Option<Self>, awake: Time, was_long_open: bool) -> Self {
        let first = before.filter(|_| !was_long_open).map(|it| it.first);
        Self {
            first: first.unwrap_or(awake),
            last: awake,
        }
    }

    /// Returns the time from which one more refusal makes the series last for `span`.
    pub(super) fn decisive_at(&self, span: Duration) -> Time {
        self.first + span
    }

    /// Returns when the series reached `span`, if a refusal at or after that time has confirmed it.
    pub(crate) fn lasted(&self, span: Duration) -> Option<Time> {
        let at = self.decisive_at(span);
        (self.last >= at).then_some(at)
    }
}
