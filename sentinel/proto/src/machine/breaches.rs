//! Chooses what a broken invariant does to the process.

use crate::machine::Machine;

impl Machine {
    /// Keeps the sentinel running when a step would break an invariant: it only refuses and reports
    /// that step. Without this call it panics, so that no test can miss the defect.
    pub const fn survive_breaches(&mut self) {
        self.core.survives_breaches = true;
    }
}
