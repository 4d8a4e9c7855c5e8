//! Imported keys bypass the proxies, so the import itself checks that in-sync sets have them.

use std::collections::BTreeSet;

use anyhow::ensure;
use codis_core::api::Stats;
use codis_runtime::peer::Login;
use codis_transfer::Witness;

use crate::dashboard::write_ack;

/// Fails if a member lacks a write of its master. Returns a warning for each empty set.
pub(crate) async fn confirm(stats: &Stats, login: &Login) -> anyhow::Result<String> {
    let mut witness = Witness::new(login.clone());
    let owners: BTreeSet<u32> = stats.slots.iter().map(|slot| slot.group_id).collect();
    for group in stats
        .group
        .models
        .iter()
        .filter(|it| owners.contains(&it.id))
    {
        let set = stats.write_ack.sets.get(&group.id.to_string());
        let Some((set, master)) = set.zip(group.servers.first()) else {
            continue;
        };
        ensure!(
            witness
                .confirm(None, &master.addr, &set.members)
                .await
                .is_ok(),
            "the in-sync set of group-[{}] has not confirmed the keys (codis-admin status)",
            group.id
        );
    }
    let alone = write_ack::alone(stats).filter(|it| owners.contains(&it.id));
    let warn =
        |id| format!("codis-admin: group-{id} has no replica in sync: its keys have one copy\n");
    Ok(alone.map(|group| warn(group.id)).collect())
}
