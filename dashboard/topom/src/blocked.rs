//! Whether a group could replace its master if that died now, and if not, why.
//!
//! A failover that fails is noticed when nothing can be done about it any more, so each of its
//! conditions is looked at while the master lives: a replica that has the data and may be promoted,
//! and enough sentinels that watch the group under one address and reach each other's majority.
//! What was not seen yet is no reason: a dashboard that has just started accuses nobody.

mod replicas;
mod watchers;

use std::collections::BTreeMap;

use codis_core::api::{Blocked, SentinelStats, ServerStats};
use codis_core::model::Group;
use codis_core::paths;

use crate::Cluster;
use crate::aliases::Aliases;

/// What is seen of a product.
#[derive(Clone, Copy, Debug)]
pub struct ObservedProduct<'a> {
    /// Its name.
    pub product: &'a str,
    /// The records.
    pub cluster: &'a Cluster,
    /// The last figures of each server, by the address on record.
    pub servers: &'a BTreeMap<String, ServerStats>,
    /// The last figures of each sentinel.
    pub sentinels: &'a BTreeMap<String, SentinelStats>,
    /// By which other addresses the servers are known.
    pub aliases: &'a Aliases,
    /// Commands that a promotion takes and a server does not have under their names, in small
    /// letters. Of those that have all there is no entry.
    pub lacks: &'a BTreeMap<String, Vec<String>>,
    /// What most of our sentinels say themselves, by group.
    pub told: &'a BTreeMap<u32, Vec<Blocked>>,
    /// Whether a codis-ha watches the product.
    pub has_supervisor: bool,
}

/// The groups that could not, with the reasons.
pub fn judge(seen: &ObservedProduct<'_>) -> BTreeMap<String, Vec<Blocked>> {
    let groups = seen.cluster.groups();
    let judged = groups
        .filter(|group| !group.servers.is_empty())
        .map(|group| {
            let mut reasons = replicas::judge(seen, group);
            reasons.extend(watchers::judge(seen, group));
            let told = seen.told.get(&group.id).into_iter().flatten();
            for one in told {
                if !reasons.iter().any(|known| known.reason == one.reason) {
                    let server = seen.on_record(&one.server).to_owned();
                    let text = match server.as_str() {
                        "" => one.text.clone(),
                        server => format!("server-[{server}]: {}", one.text),
                    };
                    reasons.push(Blocked {
                        server,
                        text,
                        ..one.clone()
                    });
                }
            }
            (group.id.to_string(), reasons)
        });
    judged.filter(|(_, reasons)| !reasons.is_empty()).collect()
}

impl ObservedProduct<'_> {
    /// The address on record of a server, however it is written.
    fn on_record<'a>(&'a self, addr: &'a str) -> &'a str {
        self.aliases.server_at(addr).unwrap_or(addr)
    }

    /// Whether a stock sentinel may be the one that promotes.
    fn has_stock_sentinel(&self) -> bool {
        let mut answering = self
            .sentinels
            .values()
            .filter(|stats| !stats.stats.is_empty());
        answering.any(|stats| !stats.stats.contains_key(OURS))
    }

    fn monitor(&self, group: &Group) -> String {
        paths::monitor_name(self.product, group.id)
    }
}

/// A field that the INFO of our sentinels has alone.
const OURS: &str = "sentinel_disk_refuses";

fn blocked(reason: &str, server: &str, text: impl Into<String>) -> Blocked {
    Blocked {
        reason: reason.to_owned(),
        server: server.to_owned(),
        text: text.into(),
    }
}

#[cfg(test)]
mod tests;
