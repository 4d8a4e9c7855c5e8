//! Handles the master that a dashboard has on record.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::epochs::is_plausible;
use crate::machine::Machine;

impl Machine {
    /// Handles the master that a dashboard has on record, with the epoch at which it was published.
    ///
    /// A monitor adopts another master like that of a hello. Without a monitor, the next `MONITOR`
    /// of this address begins at that epoch, so no older hello can replace it.
    pub fn record_master(&mut self, now: Time, name: &str, epoch: Epoch, addr: &Addr) {
        if !is_plausible(epoch, self.core.current_epoch) {
            return;
        }
        self.enter(now);
        let core = &mut self.core;
        match self.names.get(name).and_then(|id| self.masters.get_mut(id)) {
            Some(master) => {
                let to = master.known(core, addr);
                if to != *master.addr() {
                    master.adopt_master(core, &to, (epoch, None), None);
                }
            }
            None if core.removed.get(name).is_some_and(|it| it.0 > epoch) => {}
            None => drop(core.removed.insert(name.to_owned(), (epoch, addr.clone()))),
        }
        self.settle();
    }
}
