//! The changes of the records that the steps of a replacement make.

use codis_core::addr::host_of;
use codis_core::epoch::Epoch;
use codis_core::identity::ServerId;
use codis_core::placement::{Placement, Replacement, Retired};

use super::{Action, Kind, addrs};
use crate::Edit;
use crate::edit::{self, change_placement};
use crate::servers::identities;
use crate::{Cluster, Refusal};

impl Action {
    /// Returns the changes of the records. `seen` has the records of the survey, and `now` is the
    /// time in seconds since 1970 and as a date.
    ///
    /// # Errors
    /// The group or the state of the server has changed since the survey.
    pub fn edit(&self, cluster: &Cluster, seen: &Cluster, now: (i64, &str)) -> Edit {
        let (group, server) = (self.group, &self.server);
        let basis = |it: &'_ Cluster| {
            let placement = it.placement();
            (
                it.group(group)
                    .map(|it| Vec::from_iter(addrs(it).map(str::to_owned))),
                it.maintenance().clone(),
                placement.replacing.get(&group).cloned(),
                placement.retired.get(server).cloned(),
                placement.spares.contains(server),
            )
        };
        if basis(cluster) != basis(seen) {
            return Err(Refusal::RecordsChanged);
        }
        let change = |change: &dyn Fn(&mut Placement)| change_placement(cluster, change);
        match &self.kind {
            Kind::Begin { lost, id } => {
                let replacement = Replacement {
                    lost: lost.clone(),
                    spare: server.clone(),
                    at: now.0,
                };
                let begin = change(&|it| drop(it.replacing.insert(group, replacement.clone())));
                Ok([self.join(cluster, *id, now.1)?, begin].concat())
            }
            Kind::Retire(epoch) | Kind::Withdraw(epoch) => self.retire(cluster, *epoch, now.0),
            Kind::Keep => Ok(change(&|it| drop(it.replacing.remove(&group)))),
            Kind::Reuse => Ok(change(&|it| {
                it.retired.remove(server);
                it.spares.insert(server.clone());
            })),
            Kind::Reinstate => {
                let retired = cluster.placement().retired.get(server);
                self.join(cluster, retired.and_then(|it| it.id), now.1)
            }
            Kind::Attach { .. } | Kind::Detach { .. } => Ok(Vec::new()),
        }
    }

    /// Adds the server to the group. The commit also drops it from the pool or the retired ones.
    fn join(&self, cluster: &Cluster, id: Option<ServerId>, date: &str) -> Edit {
        if let Some(other) = id.and_then(|id| cluster.server_with(id)) {
            return Err(Refusal::ServerExists(other.clone()));
        }
        let servers = cluster.groups().flat_map(|it| &it.servers);
        let mut neighbours = servers.filter(|it| host_of(&it.addr) == host_of(&self.server));
        let labelled = neighbours.find(|it| !it.datacenter.is_empty());
        let datacenter = labelled.map_or("", |it| &it.datacenter);
        let mut changes = edit::add_server(cluster, self.group, &self.server, datacenter, date)?;
        changes.extend(identities::set_id(cluster, self.group, &self.server, id));
        Ok(changes)
    }

    fn retire(&self, cluster: &Cluster, epoch: Epoch, at: i64) -> Edit {
        let (group, server) = (self.group, &self.server);
        let replacement = cluster.placement().replacing.get(&group);
        let spare = &replacement.ok_or(Refusal::RecordsChanged)?.spare;
        let (record, place) = edit::server(cluster, server)?;
        let (mut changes, mut after) = (Vec::new(), cluster.clone());
        if record.servers[place].replica_group && server != spare {
            changes = edit::replica_groups(cluster, group, spare, true)?;
            changes.iter().for_each(|it| after.apply(it));
        }
        changes.extend(edit::remove_server(&after, group, server)?);
        let mut ids = cluster.ids_of(group);
        let retired = Retired {
            group,
            id: ids.find(|it| it.0 == server).map(|it| it.1),
            epoch,
            at,
            is_withdrawn: matches!(self.kind, Kind::Withdraw(_)),
        };
        changes.extend(change_placement(cluster, |placement| {
            placement.replacing.remove(&group);
            placement.retired.insert(server.clone(), retired);
            if server != spare {
                let replaced = placement.replaced.entry(group).or_default();
                replaced.insert(server.clone());
            }
        }));
        Ok(changes)
    }
}
