//! Records which groups have keys. [`codis_topom::servers::contents`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_runtime::beat;
use codis_topom::Cluster;
use codis_topom::servers::contents::{next, store};
use tokio::time::Instant;

use super::visits::CHECK_EVERY;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::term::state::Audit;

/// Runs until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let mut had_keys = BTreeMap::new();
    loop {
        beat::next(CHECK_EVERY).await;
        let cluster = context.state.cluster();
        had_keys.retain(|group, _| cluster.identity(*group).is_some());
        for (&group, record) in &cluster.identities().groups {
            let Some(master) = context.polls.serving(cluster.master(group)) else {
                continue;
            };
            let since = had_keys.entry(group).or_insert_with(Instant::now);
            if master.has_keys {
                *since = Instant::now();
            }
            let planned = next(&cluster, group, (&master, since.elapsed()), unixtime());
            if let Some(contents) = planned.filter(|it| *it != record.contents) {
                let audit = Audit::own(format!("group/contents {group}"));
                let edit = move |it: &Cluster| Ok(store(it, group, contents));
                // The status reports a coordinator that fails, and the next round tries again.
                if context.state.edit(audit, edit).await.is_err() {
                    break;
                }
            }
        }
    }
}

/// Returns when each group was last found to have lost all its disks, even if that is not stored.
pub(super) fn emptied(context: &Context, cluster: &Cluster) -> BTreeMap<u32, i64> {
    let groups = cluster.identities().groups.iter();
    let times = groups.map(|(&group, record)| {
        let master = context.polls.serving(cluster.master(group));
        let planned = master.and_then(|it| next(cluster, group, (&it, Duration::ZERO), unixtime()));
        (
            group,
            planned.as_ref().unwrap_or(&record.contents).emptied_at,
        )
    });
    times.filter(|(_, at)| *at > 0).collect()
}
