//! Edits of the servers in a group.

use codis_core::addr::Addr;
use codis_core::model::{ActionState, Group, GroupServer};
use codis_core::records::GroupTopology;

use super::{Edit, group_unless_promoting, sentinels_out_of_sync};
use crate::records::cluster::place_of;
use crate::servers::identities;
use crate::{Change, Cluster, Refusal};

/// Runs the checks that do not need to contact the server.
pub fn check_add_server(cluster: &Cluster, id: u32, addr: &str) -> Result<(), Refusal> {
    if !addr.parse::<Addr>().is_ok_and(|addr| addr.port() > 0) {
        return Err(Refusal::BadServerAddress);
    }
    if cluster.find_server(addr).is_some() {
        return Err(Refusal::ServerExists(addr.to_owned()));
    }
    group_unless_promoting(cluster, id).map(drop)
}

/// Adds a server at the end of a group.
///
/// Adding the first server to a group whose id was used before changes the master without an
/// election, so it raises the epoch: a proxy never changes a master at an epoch that it already
/// has.
pub fn add_server(cluster: &Cluster, id: u32, addr: &str, datacenter: &str, at: &str) -> Edit {
    check_add_server(cluster, id, addr)?;
    let mut group = group_unless_promoting(cluster, id)?.clone();
    let mut changes = Vec::new();
    let replaced = cluster.topology(id).filter(|held| held.master != addr);
    if let Some(held) = replaced.filter(|_| group.servers.is_empty()) {
        changes.push(Change::PutTopology(GroupTopology {
            group_id: id,
            epoch: held.epoch.next(),
            master: addr.to_owned(),
            run_id: String::new(),
            source: "dashboard".to_owned(),
            adopted_at: at.to_owned(),
            ..held.clone()
        }));
    }
    group.servers.push(GroupServer {
        addr: addr.to_owned(),
        datacenter: datacenter.to_owned(),
        ..GroupServer::default()
    });
    changes.push(Change::PutGroup(group));
    changes.extend(sentinels_out_of_sync(cluster));
    Ok(changes)
}

/// Removes a server from a group; the Redis process keeps running.
pub fn remove_server(cluster: &Cluster, id: u32, addr: &str) -> Edit {
    let group = cluster.group(id)?;
    let at = place(group, addr)?;
    let mut group = group_unless_promoting(cluster, id)?.clone();
    if at == 0 && (group.servers.len() != 1 || cluster.is_in_use(id)) {
        return Err(Refusal::MasterInUse(id));
    }
    let removed = group.servers.remove(at);
    group.out_of_sync |= removed.replica_group;
    group.out_of_sync &= !group.servers.is_empty();
    let mut changes = vec![Change::PutGroup(group)];
    changes.extend(identities::set_id(cluster, id, addr, None));
    changes.extend(sentinels_out_of_sync(cluster));
    Ok(changes)
}

/// Allows or forbids proxies to read from a server.
pub fn replica_groups(cluster: &Cluster, id: u32, addr: &str, enabled: bool) -> Edit {
    let group = cluster.group(id)?;
    let at = place(group, addr)?;
    let mut group = group_unless_promoting(cluster, id)?.clone();
    group.servers[at].replica_group = enabled;
    flag_if_read(cluster, &mut group);
    Ok(vec![Change::PutGroup(group)])
}

/// Allows or forbids reads from all servers. It is refused if any group has a promotion in
/// progress.
pub fn replica_groups_all(cluster: &Cluster, enabled: bool) -> Edit {
    if let Some(busy) = cluster
        .groups()
        .find(|g| g.promoting.state != ActionState::Nothing)
    {
        return Err(Refusal::GroupPromoting(busy.id));
    }
    let changed = cluster.groups().filter(|group| {
        group
            .servers
            .iter()
            .any(|server| server.replica_group != enabled)
    });
    Ok(changed
        .map(|group| {
            let mut group = group.clone();
            group
                .servers
                .iter_mut()
                .for_each(|server| server.replica_group = enabled);
            flag_if_read(cluster, &mut group);
            Change::PutGroup(group)
        })
        .collect())
}

/// Returns the index of a server in its group, or a refusal that names the group.
pub(crate) fn place(group: &Group, addr: &str) -> Result<usize, Refusal> {
    place_of(group, addr).ok_or_else(|| Refusal::NotInGroup {
        group: group.id,
        server: addr.to_owned(),
    })
}

fn flag_if_read(cluster: &Cluster, group: &mut Group) {
    if group.servers.len() > 1 && cluster.is_in_use(group.id) {
        group.out_of_sync = true;
    }
}
