//! Records that go back in time (`docs/design/0033-older-state.md`).

use std::time::Duration;

use super::{World, log};

/// How long the dashboards are down while the records are replaced.
const RESTART: Duration = Duration::from_millis(500);

impl World {
    /// Restarts the dashboards with the copy of the records.
    ///
    /// A copy with the present version replaces the records. An older one is what the dashboards
    /// see, while the rules still judge by the present records. It is used only if a majority of
    /// the sentinels has stored a higher version: otherwise either of the two may prevail.
    pub(super) fn revert_records(&mut self) {
        let Some((copied, present)) = self.store.versions() else {
            return;
        };
        let knows_newer = |it: &&super::Process| {
            let mut masters = it.disk.held.masters.values();
            masters.any(|master| master.settings.product_version > copied)
        };
        let witnesses = self.sentinels.iter().filter(knows_newer).count();
        if copied == present || witnesses > self.sentinels.len() / 2 {
            log!(self, "the records go from version {present} to {copied}");
            self.stats.rollbacks += u64::from(copied < present);
            self.store.revert();
            self.restart_boards();
        }
    }

    /// Restarts the dashboards with the present records, if they see older ones.
    pub(super) fn restore_records(&mut self) {
        if self.store.restore() {
            log!(self, "an operator restores the present records");
            self.restart_boards();
        }
    }

    fn restart_boards(&mut self) {
        (0..self.boards.len()).for_each(|board| self.crash_board(board, RESTART));
    }
}
