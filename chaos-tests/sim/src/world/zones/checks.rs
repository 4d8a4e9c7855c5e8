//! The rules `Standby` and `Takeover`.
//!
//! A group is *steady* once its master and its members are in the active zone, and each sentinel
//! has stored the sites of its servers. It must stay so until the roles change.

use codis_core::addr::Addr;
use codis_core::in_sync::InSyncSet;
use codis_core::sites::Role;

use crate::check::Rule;
use crate::check::history::Write;
use crate::plan::{Story, Zone};
use crate::world::{World, log};

impl World {
    /// Notes a change of the roles after a commit.
    pub(in crate::world) fn follow_zones(&mut self) {
        if self.plan.story().is_none() {
            return;
        }
        let placement = self.store.records().placement;
        let active = match [Zone::East, Zone::West].map(|it| placement.role(it.name())) {
            [Role::Active, Role::Standby] => Zone::East,
            [Role::Standby, Role::Active] => Zone::West,
            roles => return self.fail(Rule::Standby, format!("the zones are {roles:?}")),
        };
        if std::mem::replace(&mut self.zones.active, active) != active {
            log!(self, "zone {} is active", active.name());
            self.zones.steady.clear();
        }
    }

    pub(in crate::world) fn is_standby(&self, addr: &Addr) -> bool {
        let node = self.node_at(addr);
        node.is_some_and(|it| self.zone_of(it) != self.zones.active)
    }

    pub(super) fn note_steady(&mut self) {
        for group in 0..self.groups.len() {
            if !self.zones.steady.contains(&group) && self.is_steady(group) {
                log!(self, "group {} is steady", group + 1);
                self.zones.steady.insert(group);
            }
        }
    }

    fn is_steady(&self, group: usize) -> bool {
        let master = &self.nodes[self.master_of(group)].node.addr;
        let servers = self.servers_of(group).map(|it| &it.node.addr);
        let standby = servers.filter(|it| self.is_standby(it));
        let has_settled = |who: usize| {
            let stored = &self.sentinels[who].disk.confirmed.masters;
            let has_sites = stored.get(&self.plan.groups[group].name).is_some_and(|it| {
                let distant = it
                    .settings
                    .product_sites
                    .iter()
                    .filter(|it| !it.1.is_empty());
                it.addr == *master && distant.map(|(addr, _)| addr).eq(standby.clone())
            });
            has_sites && (self.view_at(who, group)).is_some_and(|it| it.failover.is_none())
        };
        !self.is_standby(master)
            && self.sets.is_stored(group)
            && !self.sets.members(group).any(|it| self.is_standby(it))
            && (0..self.sentinels.len()).all(has_settled)
    }

    /// Checks that the standby has left the sets before the first fault.
    pub(super) fn check_set_up(&mut self) {
        let has_standby = |group: &usize| self.sets.members(*group).any(|it| self.is_standby(it));
        if let Some(group) = (0..self.groups.len()).find(has_standby) {
            let text = format!("group {} has a member in the standby zone", group + 1);
            self.fail(Rule::Standby, text);
        }
    }

    /// Checks a new set.
    pub(in crate::world) fn check_standby(&mut self, group: usize, set: &InSyncSet) {
        let mut members = set.members.iter();
        if self.zones.steady.contains(&group) && members.any(|it| self.is_standby(&it.addr)) {
            let text = format!("the set {set} has a member in the standby zone");
            self.fail(Rule::Standby, text);
        }
    }

    /// Checks that a takeover is refused while the witness reaches the masters. So is a forced
    /// promotion at the sentinel of the standby, which would make its group unsteady.
    pub(super) fn check_refusal(&mut self, is_refused: bool) {
        if !is_refused {
            let text = "a takeover is allowed although only the link has failed".to_owned();
            return self.fail(Rule::Takeover, text);
        }
        self.stats.refused_takeovers += 1;
        let who = (0..self.sentinels.len()).find(|it| self.plan.zone_of(*it) == Some(Zone::West));
        let group = self.fault_rng.index(self.groups.len());
        let mut servers = self.servers_of(group).map(|it| it.node.addr.clone());
        let to = servers.find(|it| self.is_standby(it));
        drop(servers);
        if let Some((who, to)) = who.zip(to) {
            self.promote_at(who, group, &to, true);
        }
    }

    /// Checks a new master, and the acknowledged writes that it lacks.
    pub(in crate::world) fn check_zone(&mut self, master: usize, lost: &[Write]) {
        let Some(story) = self.plan.story() else {
            return;
        };
        let (group, zone) = (self.nodes[master].node.group, self.zone_of(master));
        let number = master + 1;
        if self.zones.steady.contains(&group) && zone != self.zones.active {
            let text = format!("n{number} of the standby zone is promoted");
            return self.fail(Rule::Standby, text);
        }
        let moves = zone == Zone::West && self.zones.moved.insert(group);
        let announced = self.zones.missing_since.get(&group).filter(|_| moves);
        let oldest = lost.iter().min_by_key(|write| write.at);
        if let Some(&since) = announced {
            log!(
                self,
                "n{number} takes over since {since:?} without {oldest:?}"
            );
            self.stats.takeovers += 1;
            self.stats.timed_losses += u64::from(since.is_some() && oldest.is_some());
            if let Some((since, write)) = since.zip(oldest).filter(|it| it.1.at < it.0) {
                let text = format!("n{number} lacks {write:?}, which is older than {since}");
                self.fail(Rule::Takeover, text);
            }
            return;
        }
        self.stats.switches += u64::from(moves);
        // Before a takeover, the other rules judge a loss within the first zone.
        let is_lossless = story != Story::Loss || self.zones.moved.contains(&group);
        if let Some(write) = oldest.filter(|_| is_lossless) {
            let text = format!("n{number} lacks {write:?} without a takeover");
            self.fail(Rule::LostWrite, text);
        }
    }

    /// Whether each group is steady, and has all active servers in its set; if not, why.
    pub(in crate::world) fn judge_zones(&self) -> Result<(), String> {
        if self.plan.story().is_none() {
            return Ok(());
        } else if let Some(order) = self.zones.order {
            return Err(format!("{order:?} is not complete"));
        }
        for (node, member) in self.nodes.iter().enumerate() {
            let server = &member.node;
            let is_member = self.sets.last_naming(server.group, &server.run_id);
            if !self.zones.steady.contains(&server.group) {
                return Err(format!("group {} is not steady", server.group + 1));
            } else if is_member.is_none() && !self.is_standby(&server.addr) {
                return Err(format!("n{} has not joined its set", node + 1));
            }
        }
        Ok(())
    }
}
