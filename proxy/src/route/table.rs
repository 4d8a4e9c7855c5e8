//! The immutable route table.

use std::sync::Arc;

use codis_core::api;
use codis_core::pins::Pins;
use codis_core::slot::{SLOTS, SlotId};

use super::write_lease::WriteLease;

/// A backend address, numbered in the order in which the proxy first saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BackendId(pub u32);

impl BackendId {
    /// As an index.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

/// Whether the requests of a slot are forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Hold {
    /// Requests are forwarded.
    #[default]
    Open,
    /// Each request is forwarded after an exchange with the migration source.
    Moving,
    /// New requests wait; those in flight may finish.
    Held,
    /// New requests wait; those in flight are aborted by the failover rules.
    Cut,
}

impl Hold {
    /// Whether new requests wait.
    pub(crate) const fn is_held(self) -> bool {
        matches!(self, Hold::Held | Hold::Cut)
    }
}

/// How a request of a migrating slot finds its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The key is migrated first, then the request goes to the new owner.
    Sync,
    /// The request runs at the old owner as long as the key is there.
    SemiAsync,
}

/// Where a slot migrates from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    /// The previous owner.
    pub source: BackendId,
    /// How requests find their keys.
    pub method: Method,
}

/// Where the requests of one slot go.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Route {
    /// The slot as the admin API shows it.
    pub wire: Arc<api::Slot>,
    /// The owner; none means offline.
    pub master: Option<BackendId>,
    /// The previous owner, while the slot migrates.
    pub migration: Option<Migration>,
    /// Read candidates by priority.
    pub replicas: Vec<Vec<BackendId>>,
    /// Whether requests are forwarded.
    pub hold: Hold,
    /// The hold concerns only the slot's `locked_databases`.
    pub is_partly_held: bool,
}

impl Route {
    /// Returns whether the requests for a database are forwarded.
    pub(crate) fn hold_for(&self, db: u16) -> Hold {
        if self.is_partly_held && !self.wire.is_locked_for(db) {
            Hold::Open
        } else {
            self.hold
        }
    }
}

/// The common case of a route in four bytes. Requests access routes at random; all of these fit in
/// the CPU cache, while the full routes do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Direct(u32);

impl Direct {
    /// The full route must be consulted.
    const NONE: Self = Self(u32::MAX);
    /// Reads may go to replicas.
    const REPLICAS: u32 = 1 << 31;

    fn of(route: &Route) -> Self {
        match route.master {
            Some(BackendId(id)) if route.hold == Hold::Open && id < Self::REPLICAS - 1 => {
                let replicas = if route.replicas.is_empty() {
                    0
                } else {
                    Self::REPLICAS
                };
                Self(id | replicas)
            }
            Some(_) | None => Self::NONE,
        }
    }

    const fn has_replicas(self) -> bool {
        self.0 & Self::REPLICAS != 0
    }

    const fn master(self) -> BackendId {
        BackendId(self.0 & !Self::REPLICAS)
    }
}

/// All routes at one version.
#[derive(Clone, Debug)]
pub struct Table {
    /// Increases by one with each change.
    pub version: u64,
    /// By slot.
    pub routes: Box<[Route]>,
    direct: Box<[Direct]>,
    /// The pinned databases.
    pub pins: Pins,
    /// Address by [`BackendId`].
    pub addresses: Arc<[Arc<str>]>,
    /// By [`BackendId`]: whether any slot refers to it.
    pub referenced: Box<[bool]>,
    /// By [`BackendId`]: whether it owns slots or is the source of a migration.
    pub masters: Box<[bool]>,
    /// By [`BackendId`]: the lease of its group.
    pub leases: Box<[Option<Arc<WriteLease>>]>,
}

impl Table {
    /// The table of these routes.
    pub fn new(
        version: u64,
        routes: Vec<Route>,
        addresses: Arc<[Arc<str>]>,
        referenced: Box<[bool]>,
        masters: Box<[bool]>,
        leases: Box<[Option<Arc<WriteLease>>]>,
    ) -> Self {
        Self {
            version,
            direct: routes.iter().map(Direct::of).collect(),
            pins: Pins::of_slots(routes.iter().map(|route| &*route.wire)),
            routes: routes.into_boxed_slice(),
            addresses,
            referenced,
            masters,
            leases,
        }
    }

    /// The table before the first fill: all slots offline.
    pub fn offline() -> Self {
        let routes = SlotId::all()
            .map(|slot| Route {
                wire: Arc::new(api::Slot {
                    id: slot.get(),
                    ..api::Slot::default()
                }),
                ..Route::default()
            })
            .collect();
        let none = Box::default;
        Self::new(0, routes, Arc::from([]), none(), none(), Box::default())
    }

    /// The route of a slot.
    pub fn route(&self, slot: SlotId) -> &Route {
        &self.routes[slot.index()]
    }

    /// Returns the owner of a slot on the fast path: the slot is neither held nor migrating and, if
    /// `is_read`, has no replica to read from. On `None`, use [`Table::route`].
    #[inline]
    pub(crate) fn direct(&self, slot: SlotId, is_read: bool) -> Option<BackendId> {
        let found = self.direct[slot.index()];
        let is_direct = found != Direct::NONE && !(is_read && found.has_replicas());
        is_direct.then(|| found.master())
    }

    /// Returns the master that owns all of `slots`, if there is one.
    pub(crate) fn common_master(&self, slots: &[SlotId]) -> Option<BackendId> {
        let mut masters = slots.iter().map(|slot| self.route(*slot).master);
        let first = masters.next()?;
        first.filter(|_| masters.all(|master| master == first))
    }

    /// The address of a backend.
    pub(crate) fn address(&self, backend: BackendId) -> &Arc<str> {
        &self.addresses[backend.index()]
    }

    /// The backend with this address, if a slot refers to it.
    pub fn find(&self, address: &str) -> Option<BackendId> {
        let index = self
            .addresses
            .iter()
            .position(|known| &**known == address)?;
        self.referenced[index].then_some(BackendId(index as u32))
    }

    /// Returns true if a slot refers to a backend.
    pub(crate) fn is_referenced(&self, backend: BackendId) -> bool {
        self.referenced.get(backend.index()) == Some(&true)
    }

    /// Returns true if a backend owns slots or is the source of a migration.
    pub(crate) fn is_master(&self, backend: BackendId) -> bool {
        self.masters.get(backend.index()).copied().unwrap_or(false)
    }

    /// Returns the lease that writes to a backend need, if any.
    #[inline]
    pub(crate) fn lease(&self, backend: BackendId) -> Option<&WriteLease> {
        self.leases.get(backend.index())?.as_deref()
    }

    /// Whether any slot is held.
    pub(crate) fn any_held(&self) -> bool {
        self.routes.iter().any(|route| route.hold.is_held())
    }

    /// All slots in the form of the admin API.
    pub(crate) fn wire(&self) -> Vec<api::Slot> {
        debug_assert_eq!(self.routes.len(), SLOTS);
        self.routes
            .iter()
            .map(|route| (*route.wire).clone())
            .collect()
    }
}
