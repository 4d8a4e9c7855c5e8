//! Lets a sentinel that has lost its state vote again.

use crate::machine::Machine;
use crate::master::Master;

impl Machine {
    /// Returns true if this sentinel abstains because it may have lost earlier votes.
    pub fn is_rejoining(&self) -> bool {
        let forgot = |master: &Master| master.votes.is_abstaining();
        self.core.rejoining && (self.masters.is_empty() || self.masters.values().any(forgot))
    }

    /// Ends the rejoin once no master abstains, so that a new group can vote immediately.
    pub(crate) fn rejoin(&mut self) {
        if self.core.rejoining && !self.is_rejoining() {
            self.core.rejoining = false;
            self.core.disk.want();
        }
    }
}
