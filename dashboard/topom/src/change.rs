//! What an edit does to the records, one record at a time.

use codis_core::model::{Group, Proxy, Sentinel, SlotMapping};
use codis_core::pins::Pins;
use codis_core::records::{
    Arrivals, Fence, GroupTopology, LeavingProxies, LeavingSentinels, Maintenance, SlotActions,
};

/// One record written or removed. A list of changes is stored in order, then applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Writes a slot.
    PutSlot(SlotMapping),
    /// Writes a group.
    PutGroup(Group),
    /// Removes a group.
    DeleteGroup(u32),
    /// Writes a proxy.
    PutProxy(Proxy),
    /// Removes a proxy, by token.
    DeleteProxy(String),
    /// Writes the list of sentinels.
    PutSentinel(Sentinel),
    /// Writes which sentinels are still to forget the product.
    PutLeaving(LeavingSentinels),
    /// Writes which proxies are being removed.
    PutLeavingProxies(LeavingProxies),
    /// Writes the pauses and the acknowledged findings.
    PutMaintenance(Maintenance),
    /// Writes the slot fence.
    PutFence(Fence),
    /// Writes the adopted topology of a group. There is no removal: the epoch of a removed group is
    /// the floor for the next group of that id.
    PutTopology(GroupTopology),
    /// Writes how slot actions are carried out.
    PutSlotActions(SlotActions),
    /// Writes the pinned databases, or removes the record if there are none.
    PutPins(Pins),
    /// Writes when slots reached their owners.
    PutArrivals(Arrivals),
    /// Holds or releases all slots at the proxies for a change of pins. Not stored.
    HoldAll(bool),
    /// Holds or releases a slot at the proxies while its action moves on. Not stored, and it ends
    /// with the next write of the slot.
    Hold {
        /// The slot.
        slot: u16,
        /// Whether requests wait.
        held: bool,
    },
    /// Holds or releases the slots of a group at the proxies. Not stored: a promotion locks before
    /// it records that it did, and a dashboard that starts anew finds the group unlocked.
    Lock {
        /// The group.
        group: u32,
        /// Whether requests wait.
        locked: bool,
    },
}

impl Change {
    /// Whether a record is written or removed. A lock or a hold is not stored.
    pub const fn is_stored(&self) -> bool {
        !matches!(
            self,
            Self::Hold { .. } | Self::HoldAll(_) | Self::Lock { .. }
        )
    }

    /// What clients of Codis are answered when the store did not take it. A record that is not
    /// `known` was to be created.
    pub fn failure(&self, known: bool) -> String {
        let put = if known { "update" } else { "create" };
        match self {
            Self::PutSlot(slot) => format!("store: update slot-[{}] failed", slot.id),
            Self::PutGroup(group) => format!("store: {put} group-[{}] failed", group.id),
            Self::DeleteGroup(id) => format!("store: remove group-[{id}] failed"),
            Self::PutProxy(proxy) => format!("store: {put} proxy-[{}] failed", proxy.token),
            Self::DeleteProxy(token) => format!("store: remove proxy-[{token}] failed"),
            Self::PutSentinel(_) => "store: update sentinel failed".to_owned(),
            Self::PutLeaving(_) => "store: update ha sentinel-leaving failed".to_owned(),
            Self::PutLeavingProxies(_) => "store: update ha proxy-leaving failed".to_owned(),
            Self::PutMaintenance(_) => "store: update ha maintenance failed".to_owned(),
            Self::PutFence(_) => "store: update ha fence failed".to_owned(),
            Self::PutTopology(topology) => {
                format!("store: update ha group-[{}] failed", topology.group_id)
            }
            Self::PutSlotActions(_) => "store: update ha slot-action failed".to_owned(),
            Self::PutPins(_) => "store: update ha group-pins failed".to_owned(),
            Self::PutArrivals(_) => "store: update ha arrivals failed".to_owned(),
            Self::HoldAll(_) => "store: hold slots failed".to_owned(),
            Self::Hold { slot, .. } => format!("store: hold slot-[{slot}] failed"),
            Self::Lock { group, .. } => format!("store: lock group-[{group}] failed"),
        }
    }
}
