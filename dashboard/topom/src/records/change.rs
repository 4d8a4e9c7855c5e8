//! The changes of single records that an edit consists of.

use codis_core::model::{Group, Proxy, Sentinel, SlotMapping};
use codis_core::pins::Pins;
use codis_core::placement::Placement;
use codis_core::records::{
    Arrivals, Fence, GroupTopology, Identities, LeavingProxies, LeavingSentinels, Maintenance,
    ServerSettings, SlotActions,
};
use codis_core::stamp::ProductRecord;

use crate::Refusal;

/// The result of an edit: the changes to store, or a refusal.
pub type Edit = Result<Vec<Change>, Refusal>;

/// The write or removal of one record. A list of changes is stored in order, then applied in order.
#[allow(missing_docs, reason = "the names are self-explanatory")]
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
    /// Writes the removed sentinels that must still stop monitoring the product.
    PutLeaving(LeavingSentinels),
    /// Writes which proxies are being removed.
    PutLeavingProxies(LeavingProxies),
    /// Writes the pauses and the acknowledged findings.
    PutMaintenance(Maintenance),
    /// Writes the slot fence.
    PutFence(Fence),
    /// Writes the adopted topology of a group. It is never removed, because a later group with the
    /// same id must continue from its epoch.
    PutTopology(GroupTopology),
    /// Writes the settings and bookkeeping of migrations.
    PutSlotActions(SlotActions),
    /// Writes the pinned databases, or removes the record if there are none.
    PutPins(Pins),
    /// Writes when slots reached their owners.
    PutArrivals(Arrivals),
    /// Writes the ids of the servers.
    PutIdentities(Identities),
    /// Writes the settings of the servers.
    PutServerSettings(ServerSettings),
    /// Writes the zones and the spares.
    PutPlacement(Placement),
    /// Writes the id of the product, and the version of its records.
    PutProduct(ProductRecord),
    /// Holds or releases all slots at the proxies for a change of pins. Not stored.
    HoldAll(bool),
    /// Like `HoldAll(true)`, but only the requests for these databases need to wait.
    HoldDatabases(Vec<u16>),
    /// Holds or releases a slot at the proxies between two states of its migration. Not stored; the
    /// next write of the slot releases it.
    Hold {
        slot: u16,
        /// True to make requests wait, false to release them.
        held: bool,
    },
    /// Holds or releases a group's slots at the proxies. Not stored: a promotion locks the group
    /// before it records that step, and a restarted dashboard finds the group unlocked.
    Lock {
        group: u32,
        /// True to make requests wait, false to release them.
        locked: bool,
    },
}

impl Change {
    /// Returns true if the change writes or removes a record. Locks and holds are not stored.
    pub const fn is_stored(&self) -> bool {
        !matches!(
            self,
            Self::Hold { .. } | Self::HoldAll(_) | Self::HoldDatabases(_) | Self::Lock { .. }
        )
    }

    /// Returns the Codis 3.2 error text for a failure to store this change. `known` is false if the
    /// record was to be created.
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
            Self::PutIdentities(_) => "store: update ha identities failed".to_owned(),
            Self::PutServerSettings(_) => "store: update ha settings failed".to_owned(),
            Self::PutPlacement(_) => "store: update ha placement failed".to_owned(),
            Self::PutProduct(_) => "store: update ha product failed".to_owned(),
            Self::HoldAll(_) | Self::HoldDatabases(_) => "store: hold slots failed".to_owned(),
            Self::Hold { slot, .. } => format!("store: hold slot-[{slot}] failed"),
            Self::Lock { group, .. } => format!("store: lock group-[{group}] failed"),
        }
    }
}
