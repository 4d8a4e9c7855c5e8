//! The servers and the master of each group, by the evidence.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::Addr;
use codis_core::api::{Recovery, Slot};
use codis_core::epoch::Epoch;
use codis_core::identity::{Roster, ServerId};
use codis_core::model::{Group, GroupServer};
use codis_core::records::GroupTopology;

use super::{Evidence, SentinelEvidence, list};
use crate::sentinels::watchlist::{Fields, ROSTER};
use crate::{Change, Cluster};

/// One group.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    /// The master is the first.
    pub servers: Vec<String>,
    epoch: Epoch,
    ids: BTreeMap<String, ServerId>,
    /// The user that its replicas log in with.
    user: Option<String>,
    /// The servers that proxies read from, if a proxy shows that.
    reads: Option<BTreeSet<String>>,
}

/// Returns all groups.
pub(super) fn all(cluster: &Cluster, evidence: &Evidence) -> BTreeMap<u32, Found> {
    let sentinel = evidence.newest_sentinel();
    let slots = evidence.newest_proxy().map_or(&[][..], |it| &it.slots);
    let routed = slots.iter();
    let routed = routed.flat_map(|it| [it.backend_addr_group_id, it.migrate_from_group_id]);
    let monitored = sentinel
        .into_iter()
        .flat_map(|it| it.monitors.keys().copied());
    let ids: BTreeSet<u32> = routed.chain(monitored).filter(|id| *id != 0).collect();
    let one = |id| (id, one(cluster, evidence, id, slots));
    let mut found: BTreeMap<u32, Found> = ids.into_iter().map(one).collect();
    // Sentinels monitor every group that has servers, so the others were removed.
    let is_removed = |group: &Group| {
        let is_current = |it: &SentinelEvidence| it.stamp.version >= evidence.newest().version;
        sentinel.is_some_and(is_current) && !group.servers.is_empty()
    };
    let taken: BTreeSet<String> = found.values().flat_map(|it| it.servers.clone()).collect();
    for group in cluster.groups().filter(|it| !is_removed(it)) {
        found.entry(group.id).or_insert_with(|| {
            let mut kept = recorded(cluster, group.id);
            kept.servers.retain(|it| !taken.contains(it));
            kept
        });
    }
    found
}

fn recorded(cluster: &Cluster, id: u32) -> Found {
    let servers = cluster.group(id).into_iter().flat_map(|it| &it.servers);
    Found {
        servers: servers.map(|it| it.addr.clone()).collect(),
        epoch: cluster.epoch(id),
        ids: cluster
            .ids_of(id)
            .map(|(at, id)| (at.clone(), id))
            .collect(),
        ..Found::default()
    }
}

fn one(cluster: &Cluster, evidence: &Evidence, id: u32, slots: &[Slot]) -> Found {
    let is_own = |it: &&Slot| it.backend_addr_group_id == id && it.migrate_from.is_empty();
    let slot = slots.iter().find(is_own);
    let mut found = evidence
        .newest_sentinel()
        .and_then(|it| of_sentinel(evidence, it, id))
        .unwrap_or_else(|| of_proxy(cluster, evidence, id, slot));
    found.reads = slot.map(|it| it.replica_groups.iter().flatten().cloned().collect());
    let of_sentinels = evidence.sentinels.iter();
    let of_sentinels = of_sentinels.filter_map(|it| master_in(it.monitors.get(&id)?));
    let of_proxies = evidence.proxies.iter().flat_map(|it| &it.slots);
    let of_proxies = of_proxies.filter_map(|it| match id {
        _ if it.backend_addr_group_id == id => Some((it.backend_addr_epoch, &it.backend_addr)),
        _ if it.migrate_from_group_id == id => Some((it.migrate_from_epoch, &it.migrate_from)),
        _ => None,
    });
    let of_proxies = of_proxies.filter(|it| !it.1.is_empty());
    let of_proxies = of_proxies
        .max_by_key(|it| it.0)
        .map(|it| (it.0, it.1.clone()));
    if let Some((epoch, master)) = of_sentinels.chain(of_proxies).max_by_key(|it| it.0) {
        let master = evidence.named(&master);
        found.servers.retain(|it| *it != master);
        found.servers.insert(0, master);
        found.epoch = epoch;
    }
    found
}

fn master_in(fields: &Fields) -> Option<(Epoch, String)> {
    let addr = Addr::new(fields.get("ip")?, fields.get("port")?.parse().ok()?);
    let epoch = Epoch(fields.get("config-epoch")?.parse().ok()?);
    Some((epoch, addr.to_string()))
}

fn of_sentinel(evidence: &Evidence, sentinel: &SentinelEvidence, id: u32) -> Option<Found> {
    let fields = sentinel.monitors.get(&id)?;
    let roster: Roster = fields
        .get(ROSTER)
        .and_then(|it| it.parse().ok())
        .unwrap_or_default();
    let listed = fields.get("product-servers").filter(|it| !it.is_empty());
    let servers: Vec<String> = match listed {
        _ if !roster.servers.is_empty() => roster.servers.keys().map(Addr::to_string).collect(),
        Some(listed) => listed.split(',').map(str::to_owned).collect(),
        None => sentinel.replicas.get(&id).cloned().unwrap_or_default(),
    };
    let with_id =
        |(addr, id): (&Addr, &Option<ServerId>)| Some((evidence.named(&addr.to_string()), (*id)?));
    Some(Found {
        servers: servers.iter().map(|it| evidence.named(it)).collect(),
        ids: roster.servers.iter().filter_map(with_id).collect(),
        user: roster.binding.map(|it| it.to_string()),
        ..Found::default()
    })
}

/// A proxy knows the servers that have ids or are read from. Others can only be on record.
fn of_proxy(cluster: &Cluster, evidence: &Evidence, id: u32, slot: Option<&Slot>) -> Found {
    let mut found = recorded(cluster, id);
    let Some(slot) = slot else {
        return found;
    };
    let slots = evidence.newest_proxy().into_iter().flat_map(|it| &it.slots);
    let others = slots.filter(|it| it.backend_addr_group_id != id);
    let taken: BTreeSet<&String> = others.map(|it| &it.backend_addr).collect();
    let had_id = std::mem::replace(&mut found.ids, slot.server_ids.clone());
    let is_kept = |it: &String| !taken.contains(it) && !had_id.contains_key(it);
    found.servers.retain(is_kept);
    for addr in slot
        .server_ids
        .keys()
        .chain(slot.replica_groups.iter().flatten())
    {
        if !found.servers.contains(addr) {
            found.servers.push(addr.clone());
        }
    }
    found
}

/// Returns the changes that store the groups. Queued commands to their servers are dropped.
pub(super) fn changes(
    cluster: &Cluster,
    found: &BTreeMap<u32, Found>,
    at: &str,
    report: &mut Recovery,
) -> Vec<Change> {
    let (mut changes, mut identities) = (Vec::new(), cluster.identities().clone());
    for group in cluster.groups().filter(|it| !found.contains_key(&it.id)) {
        report.changes.push(format!("group {}: removed", group.id));
        changes.push(Change::DeleteGroup(group.id));
        identities.groups.remove(&group.id);
    }
    for (&id, group) in found {
        let before = recorded(cluster, id).servers;
        let sorted = |it: &[String]| BTreeSet::from_iter(it.to_vec());
        if before.first() != group.servers.first() || sorted(&before) != sorted(&group.servers) {
            let (before, after) = (list(&before), list(&group.servers));
            let text = format!("group {id}, master first: {before} -> {after}");
            report.changes.push(text);
        }
        changes.extend(topology(cluster, id, group, at));
        changes.push(Change::PutGroup(record(cluster, id, group)));
        if !group.ids.is_empty() || identities.groups.contains_key(&id) {
            let identity = identities.groups.entry(id).or_default();
            identity.servers.clone_from(&group.ids);
            if let Some(user) = &group.user {
                (identity.user, identity.is_bound) = (user.clone(), true);
            }
        }
    }
    changes.push(Change::PutIdentities(identities));
    changes
}

fn record(cluster: &Cluster, id: u32, found: &Found) -> Group {
    let server = |addr: &String| {
        let old = cluster.find_server(addr).map(|(it, at)| &it.servers[at]);
        let was_read = old.is_some_and(|it| it.replica_group);
        GroupServer {
            addr: addr.clone(),
            datacenter: old.map(|it| it.datacenter.clone()).unwrap_or_default(),
            replica_group: found
                .reads
                .as_ref()
                .map_or(was_read, |it| it.contains(addr)),
            ..GroupServer::default()
        }
    };
    Group {
        id,
        servers: found.servers.iter().map(server).collect(),
        ..Group::default()
    }
}

/// Returns the topology of a group, if the one on record differs. Its epoch never decreases.
fn topology(cluster: &Cluster, id: u32, found: &Found, at: &str) -> Option<Change> {
    let (master, held) = (found.servers.first()?, cluster.topology(id));
    let is_same = held.map_or(cluster.master(id), |it| &it.master) == master;
    let epoch = match cluster.epoch(id) {
        held if found.epoch > held => found.epoch,
        _ if is_same || held.is_none() => return None,
        held => held.next(),
    };
    Some(Change::PutTopology(GroupTopology {
        group_id: id,
        epoch,
        master: master.clone(),
        source: "recovery".to_owned(),
        adopted_at: at.to_owned(),
        ..GroupTopology::default()
    }))
}
