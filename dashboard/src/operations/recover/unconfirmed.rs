//! The checks before a recovery in which only the keys decide.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_topom::Cluster;
use codis_topom::recover::{self, Evidence};
use tokio::time::{Instant, sleep};

use super::ANSWER_MAX;
use crate::base::failure::Failure;
use crate::peers::withheld;
use crate::peers::witnesses;
use crate::term::context::Context;

const RETRY: Duration = Duration::from_millis(500);
/// The way out if the keys cannot confirm the records.
const KEEP_ADVICE: &str = "If the records were never restored or reverted, codis-admin records \
    keep --force confirms them";
/// The line of the report about what the keys cannot show.
pub(super) const GROUPS_DOUBT: &str = "groups that the records lack: --confirm needs --groups with \
    all groups that the cluster last had";

/// Like [`check_masters`], but waits for the polls to show a resync that has just ended.
pub(super) async fn until_masters_confirmed(
    context: &Context,
    cluster: &Cluster,
) -> Result<(), Failure> {
    let deadline = Instant::now() + ANSWER_MAX;
    loop {
        match check_masters(context, cluster) {
            Err(_) if Instant::now() < deadline => sleep(RETRY).await,
            checked => return checked,
        }
    }
}

/// Fails if a master on record may have been replaced, because its keys would be outdated too.
fn check_masters(context: &Context, cluster: &Cluster) -> Result<(), Failure> {
    let unconfirmed = witnesses::unconfirmed(context, cluster);
    // Even a group without slots on record needs its monitors.
    let is_doubted = |it: &u32| {
        unconfirmed.contains_key(it)
            || (cluster.has_sentinels() && !withheld::count(context, *it).remember())
    };
    let masters = recover::masters(cluster, &Evidence::default());
    match masters.into_keys().find(is_doubted) {
        Some(group) => Err(Failure::new(format!(
            "the sentinels have not confirmed the master of group {group}; run codis-admin \
             sentinel resync first. {KEEP_ADVICE}"
        ))),
        None => Ok(()),
    }
}

/// Fails if slots seem to have migrated to a group that the records lack.
pub(super) fn check_no_gap(cluster: &Cluster, evidence: &Evidence) -> Result<(), Failure> {
    let gaps = recover::gaps(cluster, evidence);
    if gaps.is_empty() {
        return Ok(());
    }
    let ranges = Vec::from_iter(gaps.iter().map(|it| format!("{}-{}", it.start(), it.end())));
    Err(Failure::new(format!(
        "no group has keys of slots {}. If they have migrated to a group that the records lack, \
         create it and add its servers with --force, the master first. If they are empty, add \
         --owner SLOTS=GROUP for each range. {KEEP_ADVICE}",
        ranges.join(", ")
    )))
}

/// Fails unless the operator has named exactly the groups that have a master. Neither the records
/// nor the keys can show that no group is missing.
pub(super) fn check_groups(
    named: &BTreeSet<u32>,
    masters: &BTreeMap<u32, String>,
) -> Result<(), Failure> {
    let text = if named.is_empty() {
        format!(
            "the records may lack a group, whose keys would be hidden. Look up in your inventory \
             which groups last had servers, and name all of them with --groups ID,ID. {KEEP_ADVICE}"
        )
    } else if let Some(group) = named.iter().find(|it| !masters.contains_key(it)) {
        format!(
            "the records have no server of group {group}; create it if it is missing, and add its \
             servers with --force, the master first"
        )
    } else if let Some((group, master)) = masters.iter().find(|it| !named.contains(it.0)) {
        format!(
            "--groups lacks group {group}, whose master is {master}; name it too, and remove it \
             after the recovery if it is no longer used"
        )
    } else {
        return Ok(());
    };
    Err(Failure::new(text))
}
