//! Which slots each master has.

use std::collections::BTreeMap;

use codis_core::epoch::Epoch;

use crate::route::{SlotSet, Table};

/// What the table says about a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Share {
    pub group: u32,
    pub epoch: Epoch,
    pub owned: SlotSet,
    /// The held slots of all groups. A marker may have assigned one to this master already.
    pub locked: SlotSet,
}

/// Returns the servers that have slots or are about to receive some.
pub(super) fn masters(table: &Table) -> BTreeMap<&str, Share> {
    let slots = || table.routes.iter().map(|route| &route.wire);
    let locked = slots().filter(|it| it.locked).map(|it| it.id).collect();
    let empty = Share {
        locked,
        ..Share::default()
    };
    let mut all = BTreeMap::new();
    for slot in slots() {
        // During the hold, the target is still receiving the copy.
        let has_arrived = !slot.locked || slot.migrate_from.is_empty();
        let owners = [
            (
                &slot.backend_addr,
                slot.backend_addr_group_id,
                slot.backend_addr_epoch,
                has_arrived,
            ),
            (
                &slot.migrate_from,
                slot.migrate_from_group_id,
                slot.migrate_from_epoch,
                true,
            ),
        ];
        for (address, group, epoch, owns) in owners {
            let share = all.entry(address.as_str()).or_insert(empty);
            (share.group, share.epoch) = (group, epoch);
            if owns {
                share.owned.insert(slot.id);
            }
        }
    }
    all.remove("");
    all
}
