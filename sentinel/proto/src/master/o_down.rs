//! O_DOWN: enough sentinels report that the master is S_DOWN.

use codis_core::time::Time;

/// Whether the master is objectively down.
#[derive(Debug, Default)]
pub(crate) struct ObjectiveDown {
    since: Option<Time>,
}

impl ObjectiveDown {
    pub(crate) const fn since(&self) -> Option<Time> {
        self.since
    }

    pub(crate) const fn is_down(&self) -> bool {
        self.since.is_some()
    }

    /// Sets the state. Returns true if it changed.
    pub(crate) fn update(&mut self, now: Time, is_down: bool) -> bool {
        let has_changed = is_down != self.is_down();
        if has_changed {
            self.since = is_down.then_some(now);
        }
        has_changed
    }
}
