//! Copies the libraries of functions to groups that get their first slots without a migration.

use std::collections::BTreeSet;

use codis_topom::Cluster;

use crate::term::context::Context;

/// Starts to copy libraries to the groups that own slots now, and owned none `before`. Nothing
/// waits for it, because an assignment must also work while the old owners are down.
pub(crate) fn spread_libraries(context: &Context, before: &Cluster) {
    let (old, new) = (masters(before), masters(&context.state.cluster()));
    // A group that still has slots is the most likely one to be running.
    let Some(source) = old.intersection(&new).chain(&old).next() else {
        return;
    };
    for target in new.difference(&old) {
        let (source, target) = (source.clone(), target.clone());
        let login = context.settings.server_login();
        context.lease.spawn(async move {
            if let Err(error) = codis_transfer::copy_libraries(&source, &target, &login).await {
                let advice = "if the product has libraries of functions, load them again";
                tracing::warn!(%error, server = target, "libraries were not copied: {advice}");
            }
        });
    }
}

/// Returns the masters of the groups that own slots.
fn masters(cluster: &Cluster) -> BTreeSet<String> {
    let groups: BTreeSet<u32> = cluster.slots().iter().map(|slot| slot.group_id).collect();
    let masters = groups.into_iter().map(|group| cluster.master(group));
    masters
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
        .collect()
}
