//! The two masters that a slot names: its owner, and the source of its migration.

use codis_core::api;
use codis_core::epoch::Epoch;

/// A master as a slot names it.
#[derive(Debug)]
pub(super) struct Named<'a> {
    pub group: u32,
    pub epoch: Epoch,
    pub address: &'a str,
    /// The sender raises the epoch with each change of master, so zero is its oldest epoch.
    pub has_epochs: bool,
}

impl Named<'_> {
    /// Returns true if this replaces `old` without an election.
    pub(super) fn moves_by_plan(&self, old: &Named<'_>) -> bool {
        let elected = self.group == old.group && self.epoch > old.epoch;
        self.address != old.address && !elected
    }
}

pub(super) fn master_of(slot: &api::Slot) -> Named<'_> {
    Named {
        group: slot.backend_addr_group_id,
        epoch: slot.backend_addr_epoch,
        address: &slot.backend_addr,
        has_epochs: has_epochs(slot),
    }
}

pub(super) fn source_of(slot: &api::Slot) -> Named<'_> {
    Named {
        group: slot.migrate_from_group_id,
        epoch: slot.migrate_from_epoch,
        address: &slot.migrate_from,
        has_epochs: has_epochs(slot),
    }
}

/// An epoch of zero is not sent. The group's index is, except by a Codis 3.2 dashboard.
const fn has_epochs(slot: &api::Slot) -> bool {
    slot.group_index != 0
}
