//! Takes a host out of a layout. Nothing here does I/O.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use codis_core::addr::host_of;

use super::{Layout, Machine};
use crate::apply::cluster::{Host, Removed, Role};
use crate::apply::file::Place;

impl Layout {
    /// Removes a host. The groups that list it first end with it, while more than `groups` remain;
    /// by default, that is one for each host with servers. Its other copies get other hosts.
    pub(crate) fn remove(&mut self, host: &Host, groups: Option<usize>) -> anyhow::Result<()> {
        self.check_removable(host)?;
        self.cluster.hosts.retain(|it| it.address != host.address);
        let (hosts, is_here) = (self.server_hosts(), |it: &String| {
            host.is_named(host_of(it))
        });
        let wanted = &self.wanted;
        let is_pinned =
            |id: u32| (wanted.pins.iter().flatten()).any(|it| *it.1 == Place::Group(id));
        let surplus = (wanted.groups.len()).saturating_sub(groups.unwrap_or(hosts.len()).max(1));
        let ids = wanted.groups.keys().rev().copied();
        let own = ids
            .clone()
            .filter(|id| wanted.servers(*id).first().is_some_and(is_here));
        let ending = BTreeSet::from_iter(own.filter(|id| !is_pinned(*id)).take(surplus));
        let moving =
            ids.filter(|id| !ending.contains(id) && wanted.servers(*id).iter().any(is_here));
        let site = wanted.site_of(&host.address.to_string());
        let mut hosts = hosts.clone();
        hosts.retain(|it| wanted.site_of(&it.address.to_string()) == site);
        let has_standby = self.sites().iter().any(Option::is_some);
        // The servers of the ending groups still have their ports.
        for id in BTreeSet::from_iter(moving) {
            self.wanted
                .groups
                .entry(id)
                .or_default()
                .retain(|it| !is_here(it));
            let successor = self.host_for(id, &hosts, has_standby).with_context(|| {
                format!(
                    "no remaining host can take the copy of group {id}, because each has one \
                     already, or is in the zone of one: add a host first"
                )
            })?;
            self.add_server(id, successor)?;
        }
        let wanted = &mut self.wanted;
        wanted.groups.retain(|id, _| !ending.contains(id));
        (wanted.spares.iter_mut()).for_each(|all| all.retain(|it| !is_here(it)));
        (wanted.zones.iter_mut()).for_each(|all| all.retain(|it, _| !host.is_named(it)));
        self.cluster.removed.push(Removed {
            address: host.address,
            name: host.name.clone(),
            groups: ending,
        });
        Ok(())
    }

    fn check_removable(&self, host: &Host) -> anyhow::Result<()> {
        let label = host.label();
        ensure!(
            !host.has(Role::Etcd) && self.wanted.sentinel_port(host).is_none(),
            "{label} has a sentinel or a member of etcd, which the quorum needs. To give up this \
             machine, run `codis-admin host drain {}`, turn it off, and put another one in its \
             place with --replace {label}=NEW",
            host.address
        );
        ensure!(
            !self.follows_backup(host),
            "{label} runs the follower of the backups: change `host` in [backup] first"
        );
        Ok(())
    }

    /// Returns the removed hosts that still have one of the servers `in_use`.
    pub(crate) fn leaving(&self, in_use: &BTreeSet<String>) -> Vec<Host> {
        let removed = self.cluster.removed.iter().map(Removed::host);
        let is_used = |host: &Host| in_use.iter().any(|it| host.is_named(host_of(it)));
        removed.filter(is_used).collect()
    }

    /// Lets a new host have the address or the name of a removed one.
    pub(super) fn forget_removed(&mut self, machine: &Machine) {
        self.cluster
            .removed
            .retain(|it| it.address != machine.address);
        for removed in &mut self.cluster.removed {
            removed
                .name
                .take_if(|it| Some(&*it) == machine.name.as_ref());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::layout::tests::{ip, layout, machine};

    fn without(layout: &Layout, host: u8, groups: Option<usize>) -> anyhow::Result<Layout> {
        let mut shrunk = layout.clone();
        shrunk.remove(layout.cluster.host(ip(host)).unwrap(), groups)?;
        let text = shrunk.wanted.text(&shrunk.cluster);
        assert_eq!(Layout::parse(&text)?, shrunk);
        Ok(shrunk)
    }

    #[test]
    fn a_removal_undoes_an_addition_and_no_group_loses_a_copy() {
        let mut grown = layout(3);
        for host in [4, 5] {
            grown.add_host(&machine(host)).unwrap();
        }
        grown.add_groups(2, 1).unwrap();
        for (host, groups, count) in [(4, None, 4), (5, None, 4), (4, Some(5), 5)] {
            let shrunk = without(&grown, host, groups).unwrap();
            assert_eq!(shrunk.wanted.groups.len(), count);
            assert!(shrunk.wanted.groups.values().all(|it| it.len() == 2));
            for (id, servers) in &shrunk.wanted.groups {
                let mut new = servers
                    .iter()
                    .filter(|it| !grown.wanted.servers(*id).contains(it));
                assert!(new.all(|it| grown.wanted.all_servers().all(|old| old != it)));
            }
        }
        let mut again = without(&grown, 5, None).unwrap();
        let servers = |it: &Layout| it.wanted.all_servers().cloned().collect();
        assert_eq!(again.leaving(&servers(&grown))[0].address, ip(5));
        assert_eq!(again.leaving(&servers(&again)), []);
        again.add_host(&machine(5)).unwrap();
        assert!(again.cluster.removed.is_empty());
    }

    #[test]
    fn a_voter_stays_and_so_does_a_host_whose_copies_have_no_place() {
        let error = |layout: &Layout, host| without(layout, host, None).unwrap_err().to_string();
        assert!(error(&layout(4), 2).contains("--replace 10.0.0.2=NEW"));
        let two_with_servers = without(&layout(6), 1, None).unwrap();
        assert!(error(&two_with_servers, 2).contains("add a host first"));
    }
}
