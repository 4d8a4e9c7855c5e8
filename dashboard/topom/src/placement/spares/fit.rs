//! Whether a spare could serve, and in which groups.

use codis_core::addr::host_of;
use codis_core::buffers::usable;
use codis_core::model::Group;

use super::{Calm, Poll, Server, Survey, addrs};
use crate::servers::settings::MAXMEMORY;

impl<'a> Survey<'a> {
    /// Returns a spare if it could serve at all, and otherwise why it could not.
    pub(super) fn sound(&self, addr: &str) -> Result<&'a Server, String> {
        let spare = match self.polls.servers.get(addr) {
            Some(Poll::Up(spare)) => spare,
            Some(Poll::Down { error, .. }) => {
                let error = error.as_deref().unwrap_or("timeout");
                return Err(format!("it does not answer ({error})"));
            }
            None => return Err("it has not been polled yet".to_owned()),
        };
        let is_same = |it: &Server| it.run_id == spare.run_id;
        let mut servers = self.cluster.groups().flat_map(addrs);
        let same = servers.find(|it| self.polls.server(it).is_some_and(is_same));
        let same = same.or_else(|| Some(self.cluster.server_with(spare.id?)?));
        Err(if let Some(server) = same {
            format!("it has the process or the disk of {server}")
        } else if spare.room.is_foreign {
            "another cluster has it".to_owned()
        } else if let Some(sickness) = spare.room.sickness {
            format!("it is sick ({})", sickness.as_str())
        } else if let Some(master) = &spare.follows {
            format!("it is a replica of {master}")
        } else if spare.has_keys || spare.is_loading {
            "it has keys".to_owned()
        } else if spare.has_replicas {
            "it has replicas".to_owned()
        } else if spare.room.is_barred {
            "its replica-priority is 0".to_owned()
        } else if spare.room.is_disk_low {
            "its disk is nearly full".to_owned()
        } else if self.is_drained(addr) {
            "its host is drained".to_owned()
        } else {
            return Ok(spare);
        })
    }

    /// Returns why a sound spare does not suit a group that is about to lose the servers `gone`.
    pub(super) fn misfit(
        &self,
        (group, master): (&Group, &Server),
        gone: &[&str],
        (addr, spare): (&str, &Server),
    ) -> Option<String> {
        let mut staying = addrs(group).filter(|it| !gone.contains(it));
        let (data, room) = (master.capacity.used, self.memory_for(addr, spare));
        let stored = self.cluster.server_settings().of_group(group.id);
        let limit = stored.get(MAXMEMORY).and_then(|it| it.parse().ok());
        let limit = limit.unwrap_or(spare.capacity.limit);
        let is_neighbour = |server: &&str| {
            let port = server.rsplit(':').next().unwrap_or_default();
            self.polls
                .is_same(&format!("{}:{port}", host_of(addr)), server)
        };
        let site = |addr: &str| self.cluster.site_at(addr);
        if let Some(lost) = gone.first().filter(|lost| site(lost) != site(addr)) {
            Some(match site(lost) {
                Some(zone) => format!("it is not in the standby zone {zone}"),
                None => "it is in a standby zone".to_owned(),
            })
        } else if let Some(server) = staying.find(is_neighbour) {
            Some(format!("it shares its host with {server}"))
        } else if let Some(defect) = spare.abilities.defect(master.abilities) {
            Some(defect.to_string())
        } else if let Some(module) = master.modules.difference(&spare.modules).next() {
            Some(format!("it lacks the module {module}"))
        } else if master.id.is_some() && spare.id.is_none() {
            Some("it has no id, so start it with codis-server-start".to_owned())
        } else if (1..data).contains(&limit) && limit != master.capacity.limit {
            Some(format!("its maxmemory is below the group's {data} bytes"))
        } else {
            let room = room.filter(|it| *it < data)?;
            Some(format!(
                "it has memory for {room} of the group's {data} bytes"
            ))
        }
    }

    /// Returns the memory that is left for a spare once the syncs to its host have ended.
    fn memory_for(&self, addr: &str, spare: &Server) -> Option<u64> {
        let used = |addr: &str| self.polls.server(addr).map_or(0, |it| it.capacity.used);
        let (mut present, mut arriving) = (0_u64, 0_u64);
        for group in self.cluster.groups() {
            for server in addrs(group).filter(|it| host_of(it) == host_of(addr)) {
                let missing = used(self.cluster.master(group.id)).saturating_sub(used(server));
                present = present.saturating_add(used(server));
                arriving = arriving.saturating_add(missing);
            }
        }
        let of_host = (spare.host_memory > 0).then(|| spare.host_memory.saturating_sub(present));
        let free = spare.room.memory.or(of_host)?;
        Some(usable(free).saturating_sub(arriving))
    }

    /// Returns the spares that suit a group, the best first.
    pub(super) fn candidates(&self, calm: &Calm<'_>, gone: &[&str]) -> Vec<&'a str> {
        let (placement, master) = (self.cluster.placement(), calm.master);
        let zones = placement.zones_of(self.cluster.groups());
        let zone = |addr: &str| zones.get(host_of(addr));
        let ranked = placement.spares.iter().filter_map(|addr| {
            let spare = self.sound(addr).ok()?;
            let misfit = self.misfit((calm.group, master), gone, (addr, spare));
            let staying = addrs(calm.group).filter(|it| !gone.contains(it));
            let servers = self.cluster.groups().flat_map(addrs);
            let rank = (
                staying.filter(|it| zone(it) == zone(addr)).count(),
                zone(addr).is_none(),
                gone.iter().any(|it| host_of(it) == host_of(addr)),
                // Once promoted, a newer version would have no replica.
                spare.abilities.version != master.abilities.version,
                spare.capacity.limit != master.capacity.limit,
                servers.filter(|it| host_of(it) == host_of(addr)).count(),
            );
            misfit.is_none().then_some((rank, addr.as_str()))
        });
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_unstable();
        ranked.into_iter().map(|it| it.1).collect()
    }
}
