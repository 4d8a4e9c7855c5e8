//! Confirms the records by the masters' keys if no process can, so that no operator is needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_topom::Cluster;
use codis_topom::dashboard::{Confirmation, Input};
use codis_topom::recover::{self, Evidence};
use tokio::time::{Instant, sleep};

use super::{ANSWER_MAX, KEEP_ADVICE, masters};
use crate::context::Context;
use crate::failure::Failure;
use crate::sentinels::withheld;
use crate::witnesses;

const RETRY: Duration = Duration::from_millis(500);

/// Runs until the term ends.
pub(crate) async fn confirm(context: Arc<Context>) {
    loop {
        let is_due = |it: &Confirmation| *it == Confirmation::AwaitsKeys;
        context.lease.until_confirmation(is_due).await;
        if context.lease.awaits_keys()
            && let Err(error) = compare(&context).await
        {
            show(&context, format!("{error}. {KEEP_ADVICE}"));
        }
        sleep(RETRY).await;
    }
}

/// Reads all keys once. If they disagree, it returns only when another result is possible.
async fn compare(context: &Context) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let masters = masters_of(&cluster);
    check_masters(context, &cluster)?;
    let restored = context.store.restored().await;
    if restored.map_err(|it| Failure::new(it.to_string()))? == Some(cluster.stamp()) {
        // The keys do not always reveal such a group.
        let why = "they were restored from a dump, so first add any group that is newer";
        show(context, why.to_owned());
        return Ok(());
    }
    let peers = masters::open_all(context, &masters).await?;
    show(
        context,
        "the dashboard is still reading the keys".to_owned(),
    );
    let evidence = Evidence {
        keys: masters::count_all(peers, cluster.pins()).await?,
        ..Evidence::default()
    };
    let is_current = || {
        let now = context.state.cluster();
        context.lease.awaits_keys() && now.slots() == cluster.slots() && masters_of(&now) == masters
    };
    if let Some(why) = recover::disagreement(&cluster, &evidence) {
        show(context, why);
        while is_current() {
            sleep(RETRY).await;
        }
    } else if is_current() {
        tracing::warn!("the keys confirm the records");
        context.state.happened(Input::KeysAgree).await;
    }
    Ok(())
}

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
    match masters_of(cluster).into_keys().find(is_doubted) {
        Some(group) => Err(Failure::new(format!(
            "the sentinels have not confirmed the master of group {group}; run codis-admin \
             sentinel resync first"
        ))),
        None => Ok(()),
    }
}

fn masters_of(cluster: &Cluster) -> BTreeMap<u32, String> {
    recover::masters(cluster, &Evidence::default())
}

fn show(context: &Context, why: String) {
    let before = context.polls.notes().records_doubt.replace(why.clone());
    if before.as_ref() != Some(&why) {
        tracing::warn!("no process can confirm the records, and {why}");
    }
}
