//! The checks before a recovery in which only the keys decide.

use std::time::Duration;

use codis_topom::Cluster;
use codis_topom::recover::{self, Evidence};
use tokio::time::{Instant, sleep};

use super::ANSWER_MAX;
use crate::context::Context;
use crate::failure::Failure;
use crate::sentinels::withheld;
use crate::witnesses;

const RETRY: Duration = Duration::from_millis(500);
/// The way out if the keys cannot confirm the records.
const KEEP_ADVICE: &str = "If the records were never restored or reverted, codis-admin records \
    keep --force confirms them";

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

/// Fails if a proxy on record is silent. It may be the one that has confirmed the records.
pub(super) fn check_proxies_answer(cluster: &Cluster, evidence: &Evidence) -> Result<(), Failure> {
    let is_silent = |addr: &&String| {
        evidence
            .proxies
            .iter()
            .all(|it| it.record.admin_addr != **addr)
    };
    match cluster.proxies().map(|it| &it.admin_addr).find(is_silent) {
        Some(addr) => Err(Failure::new(format!(
            "proxy {addr} does not answer, and may still have a slot table. Make sure that it has \
             stopped, and run codis-admin proxy remove {addr} --force"
        ))),
        None => Ok(()),
    }
}

/// Returns the lines of the report about what the keys cannot show, and the operator must check.
pub(super) fn doubts(cluster: &Cluster) -> [String; 2] {
    let groups = cluster.groups().filter(|it| !it.servers.is_empty());
    let ids = Vec::from_iter(groups.map(|it| it.id.to_string()));
    let missing = format!(
        "any group other than {}: the keys do not always reveal one. Before you confirm, create \
         it and add its servers with --force, the master first",
        ids.join(", ")
    );
    let deleted = "deletions after a migration whose source still has its keys: those keys return, \
                   unless --owner SLOTS=GROUP names all migrated slots";
    [missing, deleted.to_owned()]
}
