//! The groups that have the valid keys of a slot.

use codis_core::api::Slot;
use codis_core::model::{ActionState, SlotMapping};

/// The default is an offline slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holders {
    /// The group that receives the requests.
    pub owner: Option<u32>,
    /// The group that keys still come from.
    pub source: Option<u32>,
}

impl Holders {
    /// Records and slot tables have the id 0 for no group.
    fn from_ids(owner: u32, source: u32) -> Self {
        let [owner, source] = [owner, source].map(|id| (id != 0).then_some(id));
        Self { owner, source }
    }

    /// Returns the holders of a slot whose keys are all in one group.
    pub(crate) fn only(owner: u32) -> Self {
        Self::from_ids(owner, 0)
    }

    /// Returns the holders according to a proxy.
    pub(crate) fn routed(slot: &Slot) -> Self {
        Self::from_ids(slot.backend_addr_group_id, slot.migrate_from_group_id)
    }

    /// Returns the holders according to the records.
    pub(crate) fn recorded(slot: &SlotMapping) -> Self {
        let target = slot.action.target_id;
        match slot.action.state {
            ActionState::Prepared | ActionState::Migrating => Self::from_ids(target, slot.group_id),
            ActionState::Finished => Self::only(target),
            ActionState::Nothing
            | ActionState::Pending
            | ActionState::Preparing
            | ActionState::Syncing
            | ActionState::Synced
            | ActionState::SyncedFailed => Self::only(slot.group_id),
        }
    }

    pub(crate) fn contains(self, group: u32) -> bool {
        [self.owner, self.source].contains(&Some(group))
    }
}
