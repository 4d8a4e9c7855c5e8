//! Pauses of automatic failover, drained hosts, followed backups, and acknowledged findings.

use std::collections::BTreeSet;

use codis_core::records::{Acknowledgement, Drain, Maintenance, Pause};

use super::Edit;
use crate::{Change, Cluster, Refusal};

/// Pauses the automatic failover of a group, or resumes it.
///
/// # Errors
/// The group does not exist, or has no master whose failover could be paused.
pub fn pause_failover(cluster: &Cluster, group: u32, pause: Option<Pause>) -> Edit {
    if cluster.group(group)?.servers.is_empty() && pause.is_some() {
        return Err(Refusal::GroupEmpty(group));
    }
    Ok(changed(cluster, |record| match pause {
        Some(pause) => drop(record.paused.insert(group, pause)),
        None => drop(record.paused.remove(&group)),
    }))
}

/// Stores the acknowledgement of a finding, or removes it.
pub fn acknowledge(cluster: &Cluster, id: String, seen: Option<Acknowledgement>) -> Vec<Change> {
    changed(cluster, |record| match seen {
        Some(seen) => drop(record.acknowledged.insert(id, seen)),
        None => drop(record.acknowledged.remove(&id)),
    })
}

/// Stores the drain of a host, or removes it.
pub fn drain_host(cluster: &Cluster, host: String, drain: Option<Drain>) -> Vec<Change> {
    changed(cluster, |record| match drain {
        Some(drain) => drop(record.drained.insert(host, drain)),
        None => drop(record.drained.remove(&host)),
    })
}

/// Stores that a target of backups is followed, or no longer is.
pub fn follow_backup(cluster: &Cluster, target: String, is_followed: bool) -> Vec<Change> {
    changed(cluster, |record| match is_followed {
        true => drop(record.followed.insert(target)),
        false => drop(record.followed.remove(&target)),
    })
}

/// Removes the pauses that have ended by `now` or whose group is gone, and the acknowledgements of
/// the findings that have `ended`.
pub fn expire_maintenance(cluster: &Cluster, now: i64, ended: &BTreeSet<String>) -> Vec<Change> {
    changed(cluster, |record| {
        let lasts =
            |group: &u32, pause: &mut Pause| now < pause.until && cluster.group(*group).is_ok();
        record.paused.retain(lasts);
        record.acknowledged.retain(|id, _| !ended.contains(id));
    })
}

fn changed(cluster: &Cluster, change: impl FnOnce(&mut Maintenance)) -> Vec<Change> {
    let mut record = cluster.maintenance().clone();
    change(&mut record);
    let differs = record != *cluster.maintenance();
    Vec::from_iter(differs.then_some(Change::PutMaintenance(record)))
}
