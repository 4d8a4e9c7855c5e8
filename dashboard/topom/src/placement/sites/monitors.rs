//! What the sentinels must know of standby zones, and of sentinels that were removed.

use std::collections::BTreeMap;

use codis_core::addr::Addr;
use codis_core::in_sync::InSyncSet;
use codis_core::model::Group;
use codis_core::paths::monitored_group;
use codis_core::sites::{REMOVED_OPTION, SITES_OPTION, SiteList};

use crate::Cluster;
use crate::records::aliases::Aliases;
use crate::sentinels::watchlist::{Fields, IN_SYNC_SET, Order};

/// Returns the servers of a group that are in standby zones, by all their addresses.
///
/// While the master is in a standby zone, that zone counts as active, so that its successor can
/// join the in-sync set. So do the members that the monitor `shown` has: they keep the copies.
pub(super) fn site_list(
    cluster: &Cluster,
    group: &Group,
    aliases: &Aliases,
    shown: &Fields,
) -> SiteList {
    let is_switching = cluster.site_at(cluster.master(group.id)).is_some();
    let set = shown.get(IN_SYNC_SET).filter(|_| is_switching);
    let set = set.and_then(|text| text.parse::<InSyncSet>().ok());
    let mut list = Vec::new();
    for server in &group.servers {
        let Some(zone) = cluster.site_at(&server.addr) else {
            continue;
        };
        let addrs = aliases.of(&server.addr).into_iter();
        let addrs = addrs.chain([server.addr.clone()]);
        let addrs = Vec::from_iter(addrs.filter_map(|addr| addr.parse::<Addr>().ok()));
        let mut members = set.iter().flat_map(|set| &set.members);
        let is_member = members.any(|member| addrs.contains(&member.addr));
        let site = if cluster.is_distant(&server.addr) && !is_member {
            zone
        } else {
            ""
        };
        list.extend(addrs.into_iter().map(|addr| (addr, site.to_owned())));
    }
    SiteList::from_iter(list)
}

/// Returns the orders for a sentinel that has the monitors `seen` of a product. `removed` has the
/// addresses of the removed sentinels in numbers, separated by commas.
pub fn orders(
    (product, cluster): (&str, &Cluster),
    aliases: &Aliases,
    removed: &str,
    seen: &BTreeMap<String, Fields>,
) -> Vec<Order> {
    let order = |(name, fields): (&String, &Fields)| {
        let group = cluster.group(monitored_group(product, name)?).ok()?;
        let wanted = [
            (
                SITES_OPTION,
                site_list(cluster, group, aliases, fields).to_string(),
            ),
            (REMOVED_OPTION, removed.to_owned()),
        ];
        // A sentinel that does not show an option would refuse it.
        let differs = |it: &(&str, String)| fields.get(it.0).is_some_and(|shown| *shown != it.1);
        let options = Vec::from_iter(wanted.into_iter().filter(differs));
        let name = name.clone();
        (!options.is_empty()).then_some(Order::Set { name, options })
    };
    seen.iter().filter_map(order).collect()
}
