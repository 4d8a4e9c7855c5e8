//! The reported obstacles to a failover. [`crate::reports`] finds them.

use std::time::Duration;

use codis_core::api::Blocked;
use codis_core::time::Time;

/// Obstacles are reported once they have lasted this long.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// What would prevent a failover now.
#[derive(Default, Debug)]
pub(crate) struct Obstacles {
    since: Option<Time>,
    reported: Vec<Blocked>,
    /// The last step that would have broken an invariant.
    breach: Option<&'static str>,
}

/// The result of [`Obstacles::update`].
pub(crate) enum Change {
    None,
    /// The obstacles are reported if they last until this time.
    PendingUntil(Time),
    Blocked,
    Cleared,
}

impl Obstacles {
    pub(crate) fn reported(&self) -> &[Blocked] {
        &self.reported
    }

    pub(crate) const fn breach(&self) -> Option<&'static str> {
        self.breach
    }

    /// Records a refused step. Returns true if it differs from the last one.
    pub(crate) fn note_breach(&mut self, breach: &'static str) -> bool {
        self.breach.replace(breach) != Some(breach)
    }

    /// Replaces the obstacles with those found now.
    pub(crate) fn update(&mut self, now: Time, found: Vec<Blocked>) -> Change {
        let was_blocked = !self.reported.is_empty();
        if found.is_empty() {
            *self = Self::default();
            return if was_blocked {
                Change::Cleared
            } else {
                Change::None
            };
        }
        let due = *self.since.get_or_insert(now) + REPORT_AFTER;
        if now < due {
            return Change::PendingUntil(due);
        }
        self.reported = found;
        if was_blocked {
            Change::None
        } else {
            Change::Blocked
        }
    }
}
