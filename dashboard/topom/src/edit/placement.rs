//! Edits of the zones and of the pool of spares.

use codis_core::addr::Addr;
use codis_core::placement::{Placement, is_host, is_zone};

use super::Edit;
use crate::{Change, Cluster, Refusal};

/// The most hosts with a zone, and the most spares. The record then fits into one commit.
const PLACES_MAX: usize = 1024;

/// Names the zone of a host, or removes that name.
pub fn set_zone(cluster: &Cluster, host: &str, zone: Option<&str>) -> Edit {
    let zones = &cluster.placement().zones;
    if !is_host(host) {
        return Err(Refusal::BadHost);
    } else if zone.is_some_and(|it| !is_zone(it)) {
        return Err(Refusal::BadZone);
    } else if zone.is_some() && zones.len() >= PLACES_MAX && !zones.contains_key(host) {
        return Err(Refusal::TooManyPlaces(PLACES_MAX));
    }
    Ok(change_placement(cluster, |it| match zone {
        Some(zone) => drop(it.zones.insert(host.to_owned(), zone.to_owned())),
        None => drop(it.zones.remove(host)),
    }))
}

/// Adds a server to the pool. It may be there already.
pub fn add_spare(cluster: &Cluster, addr: &str) -> Edit {
    if !addr.parse::<Addr>().is_ok_and(|it| it.port() > 0) {
        return Err(Refusal::BadServerAddress);
    } else if let Some((group, _)) = cluster.find_server(addr) {
        let (server, group) = (addr.to_owned(), group.id);
        return Err(Refusal::SpareInGroup { server, group });
    } else if cluster.placement().spares.len() >= PLACES_MAX {
        return Err(Refusal::TooManyPlaces(PLACES_MAX));
    }
    Ok(change_placement(cluster, |it| {
        it.retired.remove(addr);
        it.spares.insert(addr.to_owned());
    }))
}

/// Forgets a spare or a retired server. Its process keeps running.
pub fn remove_spare(cluster: &Cluster, addr: &str) -> Edit {
    if !cluster.placement().idle().any(|it| it == addr) {
        return Err(Refusal::SpareMissing(addr.to_owned()));
    }
    Ok(change_placement(cluster, |it| {
        it.retired.remove(addr);
        it.spares.remove(addr);
    }))
}

/// Returns the record without what the groups contradict. Each commit includes it, so that no edit
/// of a group leaves one of its servers in the pool.
pub(crate) fn tidy_placement(cluster: &Cluster) -> Option<Change> {
    let is_free = |addr: &String| cluster.find_server(addr).is_none();
    let has = |group: &u32, addr: &String| {
        let found = cluster.find_server(addr);
        found.is_some_and(|it| it.0.id == *group)
    };
    let tidy = |it: &mut Placement| {
        it.spares.retain(is_free);
        it.retired.retain(|addr, _| is_free(addr));
        it.replacing
            .retain(|group, it| has(group, &it.lost) && has(group, &it.spare));
        it.replaced.retain(|group, servers| {
            servers.retain(|addr| !has(group, addr));
            !servers.is_empty() && cluster.group(*group).is_ok()
        });
    };
    change_placement(cluster, tidy).pop()
}

pub(crate) fn change_placement(
    cluster: &Cluster,
    change: impl FnOnce(&mut Placement),
) -> Vec<Change> {
    let mut record = cluster.placement().clone();
    change(&mut record);
    Vec::from_iter((record != *cluster.placement()).then_some(Change::PutPlacement(record)))
}
