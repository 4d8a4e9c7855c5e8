//! Removes what a copy has left at the masters.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use codis_backup::slots::SlotSet;
use codis_core::api::Stats;
use codis_core::slot::SlotId;
use codis_transfer::Replacement;
use redis::{Value, cmd};

use super::Restore;
use super::select::{Pages, connect, databases, existing};
use crate::import::masters::Masters;
use crate::import::sources::Source;

/// A staged key is not deleted at once: a piece in flight would create it again, without a TTL.
const STAGED_FOR: Duration = Duration::from_millis(500);

/// The slots whose keys each group has been sent.
pub(crate) type Sent = BTreeMap<u32, SlotSet>;

/// Returns the slots that a group owns or is about to receive.
fn held(stats: &Stats, group: u32) -> SlotSet {
    let slots = stats
        .slots
        .iter()
        .filter(|it| [it.group_id, it.action.target_id].contains(&group));
    slots.filter_map(|it| SlotId::new(it.id)).collect()
}

impl Restore<'_> {
    /// Makes the staged keys of a copy expire now. A migration or a failover may have moved them.
    pub(super) async fn expire_staged(
        &self,
        copy: &Replacement,
        masters: &Masters,
    ) -> anyhow::Result<()> {
        let leftovers = copy.leftovers();
        if leftovers.is_empty() {
            return Ok(());
        }
        let now = self
            .dashboard
            .fresh_stats()
            .await
            .and_then(|it| Masters::of(&it));
        let mut batches = BTreeMap::<_, redis::Pipeline>::new();
        for (db, name) in leftovers {
            let db = db.try_into()?;
            for addr in now
                .iter()
                .chain([masters])
                .filter_map(|it| it.of_key(db, &name))
            {
                batches
                    .entry((addr, db))
                    .or_default()
                    .pexpire(&name, STAGED_FOR.as_millis() as i64);
            }
        }
        for ((addr, db), commands) in &batches {
            connect((addr, &self.login), *db)
                .await?
                .call_all(commands)
                .await?;
        }
        tokio::time::sleep(STAGED_FOR).await;
        Ok(())
    }

    /// Deletes the keys of `source` at the groups that have lost their slots since they were sent.
    pub(super) async fn delete_strays(
        &self,
        source: &Source,
        sent: &mut Sent,
    ) -> anyhow::Result<()> {
        if sent.is_empty() {
            return Ok(());
        }
        let stats = self.dashboard.fresh_stats().await?;
        for group in &stats.group.models {
            let lost = sent.get(&group.id).copied().unwrap_or_default() - held(&stats, group.id);
            let Some(master) = group.servers.first().filter(|_| !lost.is_empty()) else {
                continue;
            };
            for db in databases(source.server()).await? {
                let mut own = connect(source.server(), db).await?;
                let mut pages = Pages::of((&master.addr, &self.login), db).await?;
                while let Some(mut keys) = pages.next().await? {
                    keys.retain(|it| lost.contains(stats.pins.slot_of(db, it)));
                    let keys = existing(&mut own, keys).await?;
                    if keys.is_empty() {
                        continue;
                    }
                    // A slot that returns after this check rewrites its keys, which ends the watch.
                    pages.peer.call::<()>(cmd("WATCH").arg(&keys)).await?;
                    let now = self.dashboard.fresh_stats().await?;
                    let is_lost = now.pins == stats.pins && !held(&now, group.id).intersects(lost);
                    ensure!(is_lost, "slots are returning to group {}", group.id);
                    let mut delete = redis::pipe();
                    delete.cmd("MULTI").cmd("UNLINK").arg(&keys).cmd("EXEC");
                    let reply = pages.peer.call_all(&delete).await?.pop();
                    ensure!(
                        matches!(reply, Some(Value::Array(_))),
                        "keys of migrated slots are changing at group {}",
                        group.id
                    );
                }
            }
        }
        sent.clear();
        Ok(())
    }
}
