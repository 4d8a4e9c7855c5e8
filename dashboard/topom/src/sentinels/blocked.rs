//! Determines whether a group could fail over if its master died now, and if not, why.
//!
//! A failed failover is noticed when it is too late, so its preconditions are checked while the
//! master is alive: a replica that has the data and may be promoted, and enough sentinels that
//! monitor the group under the same address and can form a majority. Missing observations are not
//! reported, so a dashboard that has just started raises no false alarms.

mod replicas;
mod watchers;

use std::collections::BTreeMap;

use codis_core::api::{Blocked, SentinelStats, ServerStats};
use codis_core::model::Group;
use codis_core::paths;

use crate::Cluster;
use crate::records::aliases::Aliases;

/// The records of a product and the results of the last polls.
#[derive(Clone, Copy, Debug)]
pub struct ObservedProduct<'a> {
    /// The product name.
    pub product: &'a str,
    /// The records.
    pub cluster: &'a Cluster,
    /// The last statistics of each server, by its address on record.
    pub servers: &'a BTreeMap<String, ServerStats>,
    /// The last statistics of each sentinel.
    pub sentinels: &'a BTreeMap<String, SentinelStats>,
    /// The other addresses of the servers.
    pub aliases: &'a Aliases,
    /// By server, the commands that a promotion needs and that were renamed or disabled, in lower
    /// case. A server that has all of them has no entry.
    pub lacks: &'a BTreeMap<String, Vec<String>>,
    /// The reasons that a majority of the codis-sentinels report, by group.
    pub told: &'a BTreeMap<u32, Vec<Blocked>>,
    /// Whether a codis-ha monitors the product.
    pub has_supervisor: bool,
}

/// Returns the groups that could not fail over, with the reasons.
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
    /// Resolves any address of a server to its address on record.
    fn on_record<'a>(&'a self, addr: &'a str) -> &'a str {
        self.aliases.server_at(addr).unwrap_or(addr)
    }

    /// Returns true if a stock sentinel may lead the failover.
    fn has_stock_sentinel(&self) -> bool {
        let mut answering = self
            .sentinels
            .values()
            .filter(|stats| !stats.stats.is_empty());
        answering.any(|stats| !stats.stats.contains_key(CODIS_SENTINEL_FIELD))
    }

    fn monitor(&self, group: &Group) -> String {
        paths::monitor_name(self.product, group.id)
    }
}

/// An INFO field that only codis-sentinel has.
const CODIS_SENTINEL_FIELD: &str = "sentinel_disk_refuses";

fn blocked(reason: &str, server: &str, text: impl Into<String>) -> Blocked {
    Blocked {
        reason: reason.to_owned(),
        server: server.to_owned(),
        text: text.into(),
    }
}

#[cfg(test)]
mod tests;
