//! The targets of a dashboard's probes, whether it leads or not.

use std::collections::BTreeMap;

use codis_runtime::probes::Target;
use codis_topom::Cluster;

use crate::base::config::Settings;

/// The failures of a standby, as percent-encoded JSON in its calls to the leader.
pub(crate) const FAILURES_HEADER: &str = "x-codis-failed-probes";

/// Returns the servers and sentinels on record, by address.
pub(crate) fn targets(settings: &Settings, cluster: &Cluster) -> BTreeMap<String, Target> {
    let (login, ids) = (
        settings.server_login(),
        BTreeMap::from_iter(cluster.server_ids()),
    );
    let addrs = cluster
        .groups()
        .flat_map(|group| &group.servers)
        .map(|server| &server.addr);
    let servers = addrs.map(|addr| Target::server(addr, &login, ids.get(addr).copied()));
    let (login, addrs) = (settings.sentinel_login(), cluster.sentinel().servers.iter());
    let all = servers.chain(addrs.map(|addr| Target::sentinel(addr, &login)));
    all.map(|target| (target.addr.clone(), target)).collect()
}
