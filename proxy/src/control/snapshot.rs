//! Everything that a proxy must know to serve: for the cache file, and for a successor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use codis_core::api::{Membership, Slot};
use codis_core::epoch::Epoch;
use codis_core::mastership::Mastership;
use codis_core::slot::SlotId;
use codis_core::stamp::Stamp;
use codis_core::table::Layout;
use serde::{Deserialize, Serialize};

use super::fill_queue::FillPermit;
use super::{APPLY_MAX, Control, Error};
use crate::data::shared::Port;
use crate::route::RouteState;

/// Routes, epochs, and the sentinels to ask for newer ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The product that they belong to.
    pub product: String,
    /// Whether the proxy was serving clients.
    pub online: bool,
    /// The sentinels of the product.
    pub sentinels: Vec<String>,
    /// `proxy_write_ack` of the product.
    #[serde(default)]
    pub write_ack: u16,
    /// The newest layout, if the product uses leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<Layout>,
    /// The newest records that the slots come from.
    #[serde(default)]
    pub stamp: Stamp,
    /// The other proxies, and whether this one is drained.
    #[serde(default)]
    pub membership: Membership,
    /// The master and epoch of each group.
    pub groups: BTreeMap<u32, Master>,
    /// All slots.
    pub slots: Vec<Slot>,
}

/// The master of a group and its epoch.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Master {
    pub epoch: u64,
    /// `host:port`.
    pub addr: String,
}

impl Snapshot {
    /// Whether any slot has an owner.
    pub(crate) fn has_routes(&self) -> bool {
        self.slots.iter().any(|slot| !slot.backend_addr.is_empty())
    }

    /// Returns the groups that own slots or are the source of a migration.
    pub(crate) fn owners(&self) -> BTreeSet<u32> {
        let owned = self.slots.iter().filter(|s| !s.backend_addr.is_empty());
        let from = self.slots.iter().filter(|s| !s.migrate_from.is_empty());
        owned
            .map(|slot| slot.backend_addr_group_id)
            .chain(from.map(|slot| slot.migrate_from_group_id))
            .collect()
    }
}

impl Control {
    /// Blocks new fills, and waits for those in progress.
    pub(crate) async fn permit_for_all(&self) -> Result<FillPermit<'_>, Error> {
        let all = SlotId::all().map(SlotId::get).collect();
        self.fill_queue.take(all).await.ok_or(Error::Crowded)
    }

    /// Returns the current state of this proxy.
    pub fn snapshot(&self) -> Snapshot {
        let sentinels = self.watching().servers().to_vec();
        let routes = self.route_state();
        let master = |(group, held): (&u32, &Mastership)| {
            let (epoch, addr) = (held.epoch.0, held.master.clone());
            (*group, Master { epoch, addr })
        };
        let mut slots = self.shared.table.load().wire();
        // A product without leases stores no layout that would hold these slots.
        for slot in &mut slots {
            slot.locked |= routes.fence().lacks_pins();
            // The revision of such a lock is not stored, so the next process holds all databases.
            slot.locked_databases.clear();
        }
        Snapshot {
            product: self.settings().product_name.clone(),
            online: self.is_online(),
            sentinels,
            write_ack: self.shared.product_write_ack.load(Ordering::Relaxed),
            layout: routes.fence().layout().cloned(),
            stamp: self.witness().stamp,
            membership: self.membership.borrow().clone(),
            groups: routes.groups().iter().map(master).collect(),
            slots,
        }
    }

    /// Makes the epochs, the term and the stamp of a snapshot the lower bound from now on.
    pub(crate) fn remember(&self, snapshot: &Snapshot) {
        if let Some(layout) = &snapshot.layout {
            self.term
                .fetch_max(layout.revision.term.0, Ordering::AcqRel);
        }
        let mut routes = self.route_state();
        {
            let stamp = &mut self.witness().stamp;
            stamp.id = stamp.id.or(snapshot.stamp.id);
            stamp.version = stamp.version.max(snapshot.stamp.version);
        }
        for (group, master) in &snapshot.groups {
            routes.adopt(&Mastership {
                group: *group,
                epoch: Epoch(master.epoch),
                master: master.addr.clone(),
                run_id: String::new(),
                source: "snapshot".to_owned(),
            });
        }
    }

    /// Applies the routes of a snapshot, updated with any newer masters, unless slots have been
    /// filled already. Returns true if it applied them.
    ///
    /// # Errors
    /// A slot of the snapshot cannot be applied, or the workers are stalled.
    pub async fn restore(self: &Arc<Self>, snapshot: &Snapshot) -> Result<bool, Error> {
        self.check_open()?;
        RouteState::check(&snapshot.slots)?;
        self.remember(snapshot);
        let _permit = self.permit_for_all().await?;
        let version = {
            if self.is_filled() {
                return Ok(false);
            }
            self.set_write_ack(snapshot.write_ack);
            self.set_membership(snapshot.membership.clone());
            let mut routes = self.route_state();
            routes.restore(&snapshot.slots, snapshot.layout.as_ref());
            self.publish(&mut routes)
        };
        let is_applied = |port: &Port| {
            let applied = &port.applied;
            applied.load(Ordering::Acquire) >= version
        };
        if self.wait(is_applied, APPLY_MAX).await {
            Ok(true)
        } else {
            Err(Error::Workers(APPLY_MAX))
        }
    }
}
