//! Pauses of automatic failover, drained hosts, followed backups, and acknowledged findings.

use std::collections::BTreeSet;

use codis_core::api::{BackupStatus, Restored};
use codis_core::records::{Acknowledgement, Drain, Maintenance, Pause};

use super::Edit;
use crate::{Change, Cluster, Refusal};

/// The most targets without a follower, and the most restored products.
const REMEMBERED_MAX: usize = 8;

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
        false => {
            record.followed.remove(&target);
            record.backups.remove(&target);
        }
    })
}

/// Records the times that a target has. Beyond a limit, the least recent target is forgotten.
pub fn note_backup(cluster: &Cluster, status: BackupStatus) -> Vec<Change> {
    changed(cluster, |record| {
        record
            .followed
            .extend(status.followed.then(|| status.target.clone()));
        record
            .backups
            .insert(status.target, (status.oldest_ms, status.newest_ms));
        let others = || {
            record
                .backups
                .iter()
                .filter(|it| !record.followed.contains(it.0))
        };
        let oldest = others().min_by_key(|it| it.1.1).map(|it| it.0.clone());
        if let Some(target) = oldest.filter(|_| others().count() > REMEMBERED_MAX) {
            record.backups.remove(&target);
        }
    })
}

/// Records that the product has taken over the data of another one.
pub fn note_restore(cluster: &Cluster, restored: Restored) -> Vec<Change> {
    changed(cluster, |record| {
        record.restored.retain(|it| it.owner != restored.owner);
        record.restored.insert(0, restored);
        record.restored.truncate(REMEMBERED_MAX);
    })
}

/// Removes the pauses that have ended by `now` or whose group is gone, and the acknowledgements of
/// the findings that have `ended`.
pub(crate) fn expire_maintenance(
    cluster: &Cluster,
    now: i64,
    ended: &BTreeSet<String>,
) -> Vec<Change> {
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
