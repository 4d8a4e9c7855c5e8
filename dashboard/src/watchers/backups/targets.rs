//! Keeps track of the targets of backups, and of their followers.

use std::collections::BTreeSet;

use codis_core::api::{BackupStatus, Follower};
use codis_topom::{Cluster, edit};

use super::{KEPT_FOR, now_ms, sequence};
use crate::base::failure::Failure;
use crate::term::context::Context;
use crate::term::cuts::Report;
use crate::term::state::Audit;

/// Returns the time of a follower's newest cut by the present clock, which may have stepped since.
fn newest_ms(context: &Context, follower: &Follower) -> i64 {
    let age_ms = sequence(context).millis_since(follower.newest);
    age_ms.map_or(follower.newest_ms, |it| now_ms() - it)
}

/// Returns the state of each followed target, for the findings.
pub(crate) fn followers(context: &Context, cluster: &Cluster) -> Vec<Follower> {
    let (state, record) = (context.backups.state(), cluster.maintenance());
    let began_ms = now_ms() - (sequence(context).micros / 1000).cast_signed();
    let of_target = |target: &String| {
        let report = state.followers.get(target);
        let mut follower = report.map(|it| it.follower.clone()).unwrap_or_default();
        follower.target.clone_from(target);
        let is_silent = report.is_none_or(Report::is_silent);
        let is_new = record.backups.get(target).is_some_and(|it| it.1 == 0);
        follower.newest_ms = match newest_ms(context, &follower) {
            // Its first snapshots are being taken.
            0 if is_new && !is_silent && follower.error.is_empty() => now_ms(),
            time if time == 0 || time > now_ms() => began_ms,
            time => time,
        };
        if is_silent {
            "no follower reports to this dashboard".clone_into(&mut follower.error);
        }
        follower
    };
    record.followed.iter().map(of_target).collect()
}

/// Returns the times that each target has.
pub(crate) fn status(context: &Context) -> Vec<BackupStatus> {
    let (cluster, state) = (context.state.cluster(), context.backups.state());
    let record = cluster.maintenance();
    let targets = BTreeSet::from_iter(record.followed.iter().chain(record.backups.keys()));
    let of_target = |target| {
        let report = state
            .followers
            .get(target)
            .filter(|it| it.stored.is_none_or(|it| !it.1));
        status_of(context, target, report)
    };
    targets.into_iter().map(of_target).collect()
}

/// Returns what the records have of a target, updated by a report.
fn status_of(context: &Context, target: &String, report: Option<&Report>) -> BackupStatus {
    let (cluster, mut status) = (context.state.cluster(), BackupStatus::default());
    let record = cluster.maintenance();
    status.target.clone_from(target);
    status.followed = report.is_some() || record.followed.contains(target);
    (status.oldest_ms, status.newest_ms) = record.backups.get(target).copied().unwrap_or_default();
    if let Some(Report { follower, .. }) = report.filter(|it| it.follower.newest_ms > 0) {
        status.newest_ms = newest_ms(context, follower);
        if follower.oldest_ms > 0 {
            status.oldest_ms = follower.oldest_ms;
        }
    }
    status
}

/// Stores one target that is new, has been pruned, or whose follower has stopped or returned.
pub(super) async fn store_reports(context: &Context) -> Result<(), Failure> {
    let summary = |it: &Report| Some((it.follower.oldest_ms, it.is_silent()));
    let changed = {
        let reports = &mut context.backups.state().followers;
        reports.retain(|_, it| it.stored.is_some() || it.at.elapsed() < KEPT_FOR);
        let changed = reports.iter().find(|(_, it)| it.stored != summary(it));
        changed.map(|(target, it)| (status_of(context, target, Some(it)), summary(it)))
    };
    let Some((status, stored)) = changed.filter(|_| context.store.health().error.is_none()) else {
        return Ok(());
    };
    let target = status.target.clone();
    let decide = move |it: &Cluster| Ok(edit::note_backup(it, status));
    context
        .state
        .edit(Audit::own("backup/follow"), decide)
        .await?;
    if let Some(report) = context.backups.state().followers.get_mut(&target) {
        report.stored = stored;
    }
    Ok(())
}

/// Removes a target that is no longer in use from the status and the findings.
pub(crate) async fn forget(context: &Context, audit: Audit, target: &str) -> Result<(), Failure> {
    let known = Vec::from_iter(status(context).into_iter().map(|it| it.target));
    if !known.iter().any(|it| it == target) {
        let all = known.join(", ");
        return Err(Failure::new(format!(
            "{target} is not a known target; those are [{all}]"
        )));
    }
    let state = || context.backups.state();
    if state()
        .followers
        .get(target)
        .is_some_and(|it| !it.is_silent())
    {
        return Err(Failure::new(
            "its follower is running: stop that first, and wait 3 s",
        ));
    }
    state().followers.remove(target);
    let target = target.to_owned();
    let decide = move |it: &Cluster| Ok(edit::follow_backup(it, target, false));
    context.state.edit(audit, decide).await?;
    Ok(())
}
