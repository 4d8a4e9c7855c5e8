//! Decides changes of the roles of zones: standby zones, switches and takeovers.
//!
//! See `docs/design/0053-standby-zones.md`. [`crate::placement::hosts`] moves the masters
//! afterwards.

mod monitors;
mod takeover;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use codis_core::addr::host_of;
use codis_core::model::{ActionState, Group};
use codis_core::placement::{Placement, is_zone};
use codis_core::sites::{Role, SITES_OPTION, Skip};

use crate::Edit;
use crate::edit::change_placement;
use crate::placement::spares::Polls;
use crate::sentinels::watchlist::Fields;
use crate::{Change, Cluster, Refusal};

pub use monitors::orders;
pub use takeover::epoch_floor;

/// What is lost if migrations do not wait for the standby zones.
pub const PRICE_OF_SKIP: &str =
    "until the standby has caught up, a takeover would lose all keys of the migrated slots";

impl Cluster {
    /// Returns the zone of the process at `addr`.
    pub fn zone_at(&self, addr: &str) -> Option<&str> {
        self.placement().zone_at(addr, self.groups())
    }

    /// Returns the role of that zone.
    pub fn role_at(&self, addr: &str) -> Role {
        self.placement().role_at(addr, self.groups())
    }

    /// Returns the standby zone of the process at `addr`; `None` for the active site.
    pub fn site_at(&self, addr: &str) -> Option<&str> {
        let is_standby = self.role_at(addr) == Role::Standby;
        is_standby.then(|| self.zone_at(addr)).flatten()
    }

    /// Returns true if a server is in a standby zone, and its master is not in that zone.
    pub fn is_distant(&self, addr: &str) -> bool {
        self.site_at(addr).is_some_and(|site| {
            let master = self.find_server(addr).map(|(it, _)| self.master(it.id));
            master.is_some_and(|master| self.site_at(master) != Some(site))
        })
    }
}

/// New roles, which were decided for the records of one moment.
#[derive(Clone, Debug)]
pub struct Roles {
    before: Placement,
    after: Placement,
    harms: Vec<String>,
}

impl Roles {
    /// Returns why the change needs force.
    pub fn harms(&self) -> &[String] {
        &self.harms
    }

    /// Returns the edit that stores them.
    ///
    /// # Errors
    /// The zones have changed since the decision.
    pub fn store(&self, cluster: &Cluster) -> Edit {
        let is_current = cluster.placement().zones == self.before.zones;
        let replace = |record: &mut Placement| record.zones.clone_from(&self.after.zones);
        let changes = is_current.then(|| change_placement(cluster, replace));
        changes.ok_or(Refusal::RecordsChanged)
    }
}

/// The records and the last polls. An error of a decision is a refusal that no force overrides.
#[derive(Clone, Copy, Debug)]
pub struct Survey<'a> {
    cluster: &'a Cluster,
    polls: &'a Polls,
}

impl<'a> Survey<'a> {
    /// Creates a survey.
    pub const fn new(cluster: &'a Cluster, polls: &'a Polls) -> Self {
        Self { cluster, polls }
    }

    /// Decides the role of one zone.
    ///
    /// # Errors
    /// The zone cannot have that role.
    pub fn assign(&self, zone: &str, role: Role) -> Result<Roles, String> {
        let (mut after, present) = self.begin(zone, role == Role::Active)?;
        after.set_role(zone, role);
        if after.standby_zones().next().is_none() {
            after.set_skip(None);
        }
        let is_new_standby = role == Role::Standby && present != Role::Standby;
        let mut harms = Vec::new();
        if is_new_standby {
            self.check_sentinels()?;
            harms.extend(self.unchecked_sentinels());
            for group in self.cluster.groups().filter(|it| !it.servers.is_empty()) {
                let id = group.id;
                if self.active(&after, group).next().is_none() {
                    return Err(format!(
                        "group {id} would have no server outside the standby zones: add one first"
                    ));
                }
                harms.extend(self.too_few(&after, group));
            }
        }
        Ok(self.roles(after, harms))
    }

    /// Decides a planned switch to `zone`.
    ///
    /// # Errors
    /// The zone cannot become the only active one.
    pub fn switch(&self, zone: &str) -> Result<Roles, String> {
        let after = self.only_active(zone)?;
        let mut harms = Vec::new();
        for group in self.elsewhere(zone) {
            let id = group.id;
            let is_linked = |addr: &str| self.polls.server(addr).is_some_and(|it| it.is_linked);
            if self.active(&after, group).next().is_none() {
                return Err(format!(
                    "group {id} has no server in zone {zone}: add one first"
                ));
            } else if !self
                .active(&after, group)
                .any(|it| self.may_lead(group, it))
            {
                harms.push(format!(
                    "the servers of group {id} in zone {zone} are drained, or have \
                     replica-priority 0"
                ));
            } else if self.is_paused(group) {
                harms.push(format!("the failover of group {id} is paused"));
            } else if self.polls.server(self.cluster.master(id)).is_none() {
                // A replica reports a cut link as up until `repl-timeout`.
                harms.push(format!(
                    "the master of group {id} does not answer (if its zone is lost, see \
                     codis-admin zone takeover {zone})"
                ));
            } else if !self.active(&after, group).any(is_linked) {
                harms.push(format!(
                    "no server of group {id} in zone {zone} replicates its master"
                ));
            }
            harms.extend(self.too_few(&after, group));
        }
        Ok(self.roles(after, harms))
    }

    /// Returns a copy of the record, and the present role of a zone that must have a host.
    fn begin(&self, zone: &str, may_be_empty: bool) -> Result<(Placement, Role), String> {
        let placement = self.cluster.placement();
        let zones = BTreeSet::from_iter(placement.zones_of(self.cluster.groups()).into_values());
        let role = placement.role(zone);
        if !is_zone(zone) {
            Err(Refusal::BadZone.to_string())
        } else if zones.contains(zone) || (may_be_empty && role != Role::Active) {
            Ok((placement.clone(), role))
        } else {
            Err(format!(
                "no host is in zone {zone}: see codis-admin zone list, or name its hosts with \
                 codis-admin host zone HOST {zone}"
            ))
        }
    }

    /// Returns the record in which all other zones with servers are standby zones.
    fn only_active(&self, zone: &str) -> Result<Placement, String> {
        let (mut after, role) = self.begin(zone, false)?;
        let groups = self.cluster.groups();
        for server in groups.flat_map(|group| &group.servers) {
            let addr = &server.addr;
            match self.cluster.zone_at(addr) {
                Some(own) if own == zone => {}
                Some(other) => after.set_role(other, Role::Standby),
                None => {
                    return Err(format!(
                        "{addr} is in no zone, so it cannot become a standby: run codis-admin \
                         host zone HOST ZONE first"
                    ));
                }
            }
        }
        let mut servers = self.cluster.groups().flat_map(|group| &group.servers);
        if role == Role::Standby {
            after.set_role(zone, Role::Active);
        } else if !servers.any(|it| self.cluster.zone_at(&it.addr) == Some(zone)) {
            return Err(format!(
                "zone {zone} has no server: see codis-admin zone list"
            ));
        } else if after != *self.cluster.placement() {
            return Err(format!(
                "{zone} is no standby zone: see codis-admin zone list. To keep the masters there, \
                 run codis-admin zone prefer {zone}"
            ));
        }
        Ok(after)
    }

    fn check_sentinels(&self) -> Result<(), String> {
        let mut monitors = self.polls.monitors.values().flatten();
        if !self.cluster.fence().sync || !self.cluster.has_sentinels() {
            let text = "a standby zone needs sentinels and the write mode sync: run codis-admin \
                        write-ack sync first";
            Err(text.to_owned())
        } else if monitors.any(|it| !it.master.contains_key(SITES_OPTION)) {
            Err("a sentinel is too old for standby zones: upgrade all sentinels first".to_owned())
        } else {
            Ok(())
        }
    }

    /// Returns why the version of some sentinel is unknown. Only its monitors show it.
    fn unchecked_sentinels(&self) -> Option<String> {
        let groups = self.cluster.groups().filter(|it| !it.servers.is_empty());
        let answering = groups.map(|it| self.polls.monitors_of(it.id).len()).max()?;
        let all = self.cluster.sentinel().servers.len();
        (answering < all).then(|| {
            format!(
                "only {answering} of {all} sentinels answer, and the others may be too old for \
                 standby zones"
            )
        })
    }

    /// Iterates over the groups whose master is not in `zone`.
    fn elsewhere(&self, zone: &'a str) -> impl Iterator<Item = &'a Group> {
        let cluster = self.cluster;
        cluster.groups().filter(move |group| {
            let master = group.servers.first();
            master.is_some_and(|it| cluster.zone_at(&it.addr) != Some(zone))
        })
    }

    /// Iterates over the servers of a group that `after` has in no standby zone.
    fn active<'b>(
        &'b self,
        after: &'b Placement,
        group: &'b Group,
    ) -> impl Iterator<Item = &'b str> {
        let addrs = group.servers.iter().map(|server| server.addr.as_str());
        addrs.filter(|addr| after.role_at(addr, self.cluster.groups()) != Role::Standby)
    }

    /// Iterates over what the sentinels show of a server that answers the dashboard.
    fn shown(&self, group: &Group, addr: &str) -> impl Iterator<Item = &'a Fields> {
        let run_id = self.polls.server(addr).map(|server| &server.run_id);
        let monitors = self.polls.monitors_of(group.id).iter();
        let replicas = monitors.flat_map(|monitor| &monitor.slaves);
        replicas.filter(move |fields| run_id.is_some() && fields.get("runid") == run_id)
    }

    /// Returns true if a server has priority 0, which no force overrides.
    fn is_barred(&self, group: &Group, addr: &str) -> bool {
        let mut shown = self.shown(group, addr);
        shown.any(|fields| fields.get("slave-priority").is_some_and(|it| it == "0"))
    }

    fn may_lead(&self, group: &Group, addr: &str) -> bool {
        let drained = &self.cluster.maintenance().drained;
        !self.is_barred(group, addr) && !drained.contains_key(host_of(addr))
    }

    fn is_paused(&self, group: &Group) -> bool {
        let pause = self.cluster.maintenance().paused.get(&group.id);
        pause.is_some_and(|pause| self.polls.now < pause.until)
    }

    /// Returns why the active servers of a group could not confirm its writes.
    fn too_few(&self, after: &Placement, group: &Group) -> Option<String> {
        let monitors = self.polls.monitors.get(&group.id)?.iter();
        let minimums = monitors.filter_map(|it| it.master.get("in-sync-min")?.parse().ok());
        let (id, needed): (u32, usize) = (group.id, minimums.max()?);
        let replicas = self.active(after, group).count().saturating_sub(1);
        (replicas < needed && self.cluster.is_in_use(id)).then(|| {
            format!(
                "group {id} would have {replicas} active replicas, and refuse writes because \
                 ha_min_sync is {needed}"
            )
        })
    }

    fn roles(&self, after: Placement, harms: Vec<String>) -> Roles {
        Roles {
            before: self.cluster.placement().clone(),
            after,
            harms,
        }
    }
}

/// Returns true if a slot is queued, migrates, or has old keys that wait for its new owner.
pub fn is_migrating(cluster: &Cluster) -> bool {
    let mut actions = cluster.slots().iter().map(|slot| slot.action.state);
    actions.any(|state| state != ActionState::Nothing) || !cluster.slot_actions().flips.is_empty()
}

/// Returns why no slot may migrate to a master: a standby zone has other groups, but not its own.
pub fn lacks_standby(cluster: &Cluster, master: &str) -> Option<String> {
    let placement = cluster.placement();
    let (target, _) = cluster.find_server(master)?;
    let has = |group: &Group, zone: &str| {
        let mut servers = group.servers.iter();
        servers.any(|server| cluster.zone_at(&server.addr) == Some(zone))
    };
    let is_missing =
        |zone: &&str| !has(target, zone) && cluster.groups().any(|group| has(group, zone));
    let zone = placement.standby_zones().find(is_missing)?;
    let id = target.id;
    (placement.skip() != Some(Skip::Open)).then(|| {
        format!(
            "waiting for a standby of group-[{id}] in zone {zone}: add a server there, or continue \
             without it with `codis-admin zone skip --force` ({PRICE_OF_SKIP})"
        )
    })
}

/// Lets the queued migrations continue without the standby zones.
pub fn begin_skip(cluster: &Cluster) -> Vec<Change> {
    change_placement(cluster, |record| record.set_skip(Some(Skip::Open)))
}

/// Ends that once no slot migrates. `now` is in seconds since 1970.
pub fn end_skip(cluster: &Cluster, now: i64) -> Vec<Change> {
    if cluster.placement().skip() != Some(Skip::Open) || is_migrating(cluster) {
        return Vec::new();
    }
    change_placement(cluster, |record| record.set_skip(Some(Skip::Ended(now))))
}
