//! Computes the *form* of a slot: the value that the dashboard sends to a proxy.
//!
//! A form is computed from the cluster each time and never stored, so it cannot become outdated. A
//! master's address carries an epoch if the adopted topology names that master. Otherwise it has
//! none, as with a Codis 3.2 dashboard.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::api::Slot;
use codis_core::epoch::Epoch;
use codis_core::model::{ActionState, Group, GroupServer, Proxy, SlotMapping};
use codis_core::table::Route;

use crate::Cluster;

/// A proxy's location, which determines the order of the replicas that it reads from.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Viewer {
    /// The data center in the proxy's record.
    pub datacenter: String,
    /// The IP address of the proxy's admin address, if it could be resolved.
    pub ip: Option<IpAddr>,
    /// The IP addresses of the servers' host names.
    pub resolved: BTreeMap<String, IpAddr>,
}

impl Viewer {
    /// Returns the location of a proxy. `read` is the result of [`resolved`], and `names` maps host
    /// names to IP addresses.
    pub fn of(
        proxy: &Proxy,
        read: Option<&BTreeMap<String, IpAddr>>,
        names: &BTreeMap<String, IpAddr>,
    ) -> Self {
        let Some(read) = read else {
            return Self::default();
        };
        let admin = proxy.admin_addr.parse::<Addr>().ok();
        let ip_of = |host: &str| host.parse().ok().or_else(|| names.get(host).copied());
        Self {
            datacenter: proxy.datacenter.clone(),
            ip: admin.and_then(|admin| ip_of(admin.host())),
            resolved: read.clone(),
        }
    }
}

/// Returns the IP addresses of the host names of servers that proxies may read from. Returns `None`
/// if there is no such server; then all proxies receive the same forms.
pub(crate) fn resolved(
    cluster: &Cluster,
    names: &BTreeMap<String, IpAddr>,
) -> Option<BTreeMap<String, IpAddr>> {
    let mut read = read_hosts(cluster).peekable();
    read.peek()?;
    let known = read.filter_map(|host| names.get(&host).map(|ip| (host, *ip)));
    Some(known.collect())
}

/// Returns the host names that must be resolved to compute the forms.
pub fn names(cluster: &Cluster) -> BTreeSet<String> {
    let mut read = read_hosts(cluster).peekable();
    if read.peek().is_none() {
        return BTreeSet::new();
    }
    let admins = cluster.proxies().filter_map(|proxy| {
        let admin: Addr = proxy.admin_addr.parse().ok()?;
        Some(admin.host().to_owned())
    });
    let is_name = |host: &String| host.parse::<IpAddr>().is_err();
    read.chain(admins).filter(is_name).collect()
}

/// Returns the hosts of servers that proxies may read from.
fn read_hosts(cluster: &Cluster) -> impl Iterator<Item = String> {
    let servers = cluster.groups().flat_map(|group| &group.servers);
    let read = servers.filter(|server| server.replica_group);
    read.filter_map(|server| Some(server.addr.parse::<Addr>().ok()?.host().to_owned()))
}

/// Returns the forms of all 1024 slots for `viewer`. Without one, all replicas have equal priority.
pub fn all(cluster: &Cluster, forward_method: u8, viewer: Option<&Viewer>) -> Vec<Slot> {
    cluster
        .slots()
        .iter()
        .map(|slot| one(cluster, slot, forward_method, viewer))
        .collect()
}

/// Returns the form of one slot for `viewer`.
pub fn one(cluster: &Cluster, slot: &SlotMapping, method: u8, viewer: Option<&Viewer>) -> Slot {
    let mut form = routed(cluster, slot, viewer);
    let group = form.backend_addr_group_id;
    if cluster.is_all_held() && !form.locked {
        form.locked = true;
        form.locked_databases = cluster.held_databases().to_vec();
    }
    form.forward_method = match cluster.has_pins() {
        true => Slot::FORWARD_PINNED,
        false => method,
    };
    form.pinned = cluster.pinned(slot.id).collect();
    form.arrival = cluster.arrivals().of(slot.id).max(u32::from(group != 0));
    form.group_index = cluster.group_index(group);
    let ids = cluster
        .ids_of(group)
        .chain(cluster.ids_of(form.migrate_from_group_id));
    form.server_ids = ids.map(|(addr, id)| (addr.clone(), id)).collect();
    form
}

/// Returns the servers and the lock of a slot.
fn routed(cluster: &Cluster, slot: &SlotMapping, viewer: Option<&Viewer>) -> Slot {
    let (owner, target) = (slot.group_id, slot.action.target_id);
    let base = Slot {
        id: slot.id,
        ..Slot::default()
    };
    match slot.action.state {
        ActionState::Nothing | ActionState::Pending => Slot {
            locked: cluster.is_locked(owner),
            replica_groups: replica_groups(cluster, owner, viewer),
            ..at(cluster, owner, base)
        },
        ActionState::Preparing if cluster.is_held(slot.id) => Slot {
            locked: true,
            ..moving(cluster, owner, target, base)
        },
        // The last three states do not apply to slots. If a record has one, the owner keeps
        // serving.
        ActionState::Preparing
        | ActionState::Syncing
        | ActionState::Synced
        | ActionState::SyncedFailed => Slot {
            locked: cluster.is_locked(owner),
            ..at(cluster, owner, base)
        },
        ActionState::Prepared => Slot {
            locked: true,
            ..moving(cluster, owner, target, base)
        },
        ActionState::Migrating => Slot {
            locked: cluster.is_held(slot.id)
                || cluster.is_locked(owner)
                || cluster.is_locked(target),
            ..moving(cluster, owner, target, base)
        },
        ActionState::Finished => Slot {
            locked: cluster.is_held(slot.id) || cluster.is_locked(target),
            ..at(cluster, target, base)
        },
    }
}

/// Returns the groups that may receive the requests of a slot, consistent with [`one`]. The lock of
/// a promotion is ignored, because it changes no owner.
pub(crate) fn route(cluster: &Cluster, slot: &SlotMapping) -> Route {
    if cluster.is_all_held() {
        return Route::CLOSED;
    }
    let (owner, target) = (slot.group_id, slot.action.target_id);
    let (group, source) = match slot.action.state {
        ActionState::Preparing | ActionState::Migrating | ActionState::Finished
            if cluster.is_held(slot.id) =>
        {
            return Route::CLOSED;
        }
        ActionState::Prepared => return Route::CLOSED,
        ActionState::Migrating => (target, owner),
        ActionState::Finished => (target, 0),
        ActionState::Nothing
        | ActionState::Pending
        | ActionState::Preparing
        | ActionState::Syncing
        | ActionState::Synced
        | ActionState::SyncedFailed => (owner, 0),
    };
    Route { group, source }
}

/// Returns `base`, routed to the master of `group`.
fn at(cluster: &Cluster, group: u32, base: Slot) -> Slot {
    Slot {
        backend_addr: cluster.master(group).to_owned(),
        backend_addr_group_id: group,
        backend_addr_epoch: vouched_epoch(cluster, group),
        ..base
    }
}

/// Returns `base`, migrating from `owner` to `target`.
fn moving(cluster: &Cluster, owner: u32, target: u32, base: Slot) -> Slot {
    Slot {
        migrate_from: cluster.master(owner).to_owned(),
        migrate_from_group_id: owner,
        migrate_from_epoch: vouched_epoch(cluster, owner),
        ..at(cluster, target, base)
    }
}

/// Returns the epoch at which the current master of `group` was adopted, or zero if it was not.
pub(crate) fn vouched_epoch(cluster: &Cluster, group: u32) -> Epoch {
    if cluster.master(group).is_empty() || cluster.drifted(group) {
        Epoch::ZERO
    } else {
        cluster.epoch(group)
    }
}

/// Returns the servers of a group that may be read, by priority: same data center and host, same
/// data center, all others.
fn replica_groups(cluster: &Cluster, group: u32, viewer: Option<&Viewer>) -> Vec<Vec<String>> {
    let Ok(group) = cluster.group(group) else {
        return Vec::new();
    };
    if group.promoting.state != ActionState::Nothing
        || cluster.is_locked(group.id)
        || group.servers.len() <= 1
    {
        return Vec::new();
    }
    by_priority(cluster, group, viewer)
}

/// A replica at another site than its master is left out, because its data can be of any age.
fn by_priority(cluster: &Cluster, group: &Group, viewer: Option<&Viewer>) -> Vec<Vec<String>> {
    let mut lists = [const { Vec::new() }; 3];
    let readable = group.servers.iter().filter(|server| server.replica_group);
    for server in readable.filter(|server| !cluster.is_distant(&server.addr)) {
        let priority = viewer.map_or(2, |viewer| priority(server, viewer));
        lists[priority].push(server.addr.clone());
    }
    lists.into_iter().filter(|list| !list.is_empty()).collect()
}

fn priority(server: &GroupServer, viewer: &Viewer) -> usize {
    let Some(ip) = viewer.ip else { return 2 };
    if server.datacenter != viewer.datacenter {
        return 2;
    }
    let same_host = server.addr.parse::<Addr>().is_ok_and(|addr| {
        let literal = addr.host().parse().ok();
        literal.or_else(|| viewer.resolved.get(addr.host()).copied()) == Some(ip)
    });
    if same_host { 0 } else { 1 }
}
