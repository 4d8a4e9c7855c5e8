//! The layout of two sites and a witness, as in `docs/sites.md`.

use super::{
    DASHBOARD_PORT, Host, Layout, Net, PROXY_ADMIN_PORT, PROXY_PORT, REDIS_PORTS, Role,
    SENTINEL_METRICS_PORT, SENTINEL_PORT, member,
};

/// The site that has the masters and the leading dashboard at first.
pub const WEST: [Host; 2] = [Host(1), Host(2)];
/// The second site.
pub const EAST: [Host; 2] = [Host(3), Host(4)];
/// The third place, which has no data.
pub const WITNESS: [Host; 1] = [Host(5)];

impl Layout {
    /// Each host of a site has a server of each group. The first host of each place has a sentinel,
    /// and the second one a proxy and a dashboard.
    pub(crate) fn two_sites(net: Net) -> Self {
        let mut members = Vec::new();
        for Host(host) in [WEST, EAST].concat() {
            for (group, port) in (1..=3).zip(REDIS_PORTS[0]..) {
                members.push(member(net, host, Role::Redis { group }, port, port));
            }
        }
        for Host(host) in [WEST[0], EAST[0], WITNESS[0]] {
            let (port, metrics) = (SENTINEL_PORT, SENTINEL_METRICS_PORT);
            members.push(member(net, host, Role::Sentinel, port, metrics));
        }
        for Host(host) in [WEST[1], EAST[1]] {
            members.push(member(net, host, Role::Proxy, PROXY_PORT, PROXY_ADMIN_PORT));
            let port = DASHBOARD_PORT;
            members.push(member(net, host, Role::Dashboard, port, port));
        }
        Self::of(net, members)
    }
}
