//! An operator who switches zones or lets the standby take over, and the dashboard's part of that.
//!
//! [`Survey`] decides on what the leader reaches at that moment. Its promotions go straight to a
//! sentinel that the leader reaches.

mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::placement::Placement;
use codis_core::sites::Role;
use codis_core::time::Time;
use codis_topom::placement::sites::{Roles, Survey};
use codis_topom::placement::spares::Polls;
use codis_topom::{Change, Cluster};

use super::{Happening, World, log};
use crate::check::Rule;
use crate::dashboard::{Input, polls};
use crate::moment::Moment;
use crate::node::Node;
use crate::plan::{Plan, Story, Zone, ZoneOrder};
use crate::wire::{Answer, SentinelCommand, Server};

/// The operator's command, and what the checks know of the zones.
#[derive(Debug, Default)]
pub(super) struct Zones {
    order: Option<ZoneOrder>,
    /// The active zone, according to the store.
    active: Zone,
    /// The groups that have settled since the roles last changed.
    steady: BTreeSet<usize>,
    /// By group: what a takeover has announced. `None` if it did not know the time.
    missing_since: BTreeMap<usize, Option<Moment>>,
    /// The groups that have had a master in the zone that was the standby at first.
    moved: BTreeSet<usize>,
}

/// Returns the record of the zones, if the plan has any.
pub(super) fn record(plan: &Plan) -> Option<Change> {
    plan.story()?;
    let mut placement = Placement::default();
    for group in 0..plan.groups.len() {
        for (number, node) in (1..).zip(plan.nodes_of(group)) {
            let (group, zone) = (group as u32 + 1, plan.zone_of(plan.node_host(node))?);
            let host = Server { group, number }.addr().host().to_owned();
            placement.zones.insert(host, zone.name().to_owned());
        }
    }
    placement.set_role(Zone::West.name(), Role::Standby);
    Some(Change::PutPlacement(placement))
}

impl World {
    /// Replaces the operator's command.
    pub(super) fn order_zone(&mut self, order: ZoneOrder) {
        if matches!(order, ZoneOrder::Inspect) {
            self.check_set_up();
            return self.tend_zones();
        }
        self.zones.order = Some(order);
    }

    /// Repeats the operator's command, and moves the masters out of the standby zone.
    pub(super) fn tend_zones(&mut self) {
        let pause = self.fault_rng.millis(10..700);
        self.queue.push(self.now + pause, Happening::Zones);
        self.note_steady();
        self.end_order();
        let leader = self.leader().and_then(|board| {
            let view = self.boards[board].process.as_ref()?.machine().view()?;
            Some((board, view.cluster.clone()))
        });
        let Some((board, cluster)) = leader else {
            return;
        };
        match self.zones.order {
            Some(ZoneOrder::Switch(zone)) => {
                let decided = Survey::new(&cluster, &self.poll_all(board)).switch(zone.name());
                log!(self, "zone switch {}: {decided:?}", zone.name());
                if let Ok(roles) = decided {
                    self.store_roles(board, roles);
                }
            }
            Some(ZoneOrder::Takeover { .. }) => self.take_over(board, &cluster),
            Some(ZoneOrder::Inspect) | None => {}
        }
        for group in 0..self.groups.len() {
            self.relocate(board, &cluster, group);
        }
    }

    fn end_order(&mut self) {
        let is_taken = |group| self.zone_of(self.master_of(group)) == Zone::West;
        let has_ended = match self.zones.order {
            Some(ZoneOrder::Switch(zone)) => zone == self.zones.active,
            Some(ZoneOrder::Takeover { .. }) if (0..self.groups.len()).all(is_taken) => true,
            Some(ZoneOrder::Takeover { until, is_due }) => {
                if is_due && self.now >= until {
                    self.fail(Rule::Recovery, "the takeover has not succeeded".to_owned());
                }
                self.now >= until
            }
            Some(ZoneOrder::Inspect) | None => true,
        };
        self.zones.order.take_if(|_| has_ended);
    }

    fn zone_of(&self, node: usize) -> Zone {
        let zone = self.plan.zone_of(self.plan.node_host(node));
        zone.expect("the witness has no server")
    }

    /// The sentinels that would answer a dashboard now.
    fn reached_sentinels(&self, board: usize) -> Vec<usize> {
        let host = self.plan.board_host(board);
        let answers = |who: &usize| self.is_operable(*who) && self.net.connects(host, *who);
        (0..self.sentinels.len()).filter(answers).collect()
    }

    fn is_reached(&self, board: usize, node: usize) -> bool {
        let hosts = (self.plan.board_host(board), self.plan.node_host(node));
        self.is_ready(node) && self.net.connects(hosts.0, hosts.1)
    }

    /// The polls of a dashboard, with virtual time as its wall clock.
    fn poll_all(&mut self, board: usize) -> Polls {
        let now = Time::from_origin(self.now.since(Moment(0)));
        let mut cache = polls::Cache::new();
        for node in 0..self.nodes.len() {
            let answer = match self.is_reached(board, node) {
                true => Answer::Server(self.describe(node)),
                false => Answer::Nothing,
            };
            cache.insert(self.nodes[node].node.addr.to_string(), (answer, now));
        }
        for who in self.reached_sentinels(board) {
            if let Some(answer) = self.serve_command(who, SentinelCommand::Masters) {
                cache.insert(self.sentinels[who].addr.to_string(), (answer, now));
            }
        }
        polls::polls(&cache, now)
    }

    /// The operator never forces a change of the roles.
    fn store_roles(&mut self, board: usize, roles: Roles) {
        if roles.harms().is_empty() {
            let edit = Input::Operate(Box::new(move |it| roles.store(it)));
            self.reach_board(board, self.boards[board].life, edit);
        }
    }

    fn take_over(&mut self, board: usize, cluster: &Cluster) {
        let decided = Survey::new(cluster, &self.poll_all(board)).takeover(Zone::West.name());
        let shown = decided.as_ref().map(|(_, plan)| plan);
        log!(self, "zone takeover: {shown:?}");
        if self.plan.story() == Some(Story::Link) {
            return self.check_refusal(decided.is_err());
        }
        let Some((roles, plan)) = decided.ok().filter(|it| it.0.harms().is_empty()) else {
            return;
        };
        for row in &plan.groups {
            let seconds = row.missing_since.map(|it| u64::try_from(it).unwrap_or(0));
            let since = seconds.map(|it| Moment(0) + Duration::from_secs(it));
            let group = row.group as usize - 1;
            self.zones.missing_since.insert(group, since);
        }
        if self.zones.active != Zone::West {
            return self.store_roles(board, roles);
        }
        for row in plan.groups {
            let (group, to) = (row.group as usize - 1, row.to.parse());
            if let Some((who, to)) = self.choose_sentinel(board, cluster, group).zip(to.ok()) {
                self.promote_at(who, group, &to, true);
            }
        }
    }

    /// Hands a master in the standby zone over to a member in the active one. Like
    /// `Hosts::relocations`, it waits for two members if two servers answer.
    fn relocate(&mut self, board: usize, cluster: &Cluster, group: usize) -> Option<()> {
        let is_standby = |addr: &str| cluster.role_at(addr) == Role::Standby;
        let master = Some(cluster.master(group as u32 + 1)).filter(|it| is_standby(it))?;
        let master = self.node_at(&master.parse().ok()?);
        master.filter(|it| self.is_reached(board, *it))?;
        let who = self.choose_sentinel(board, cluster, group)?;
        let machine = self.sentinels[who].brain.as_ref()?.ours()?;
        let set = machine.in_sync_set(&self.plan.groups[group].name)?;
        let nodes = self.nodes_of(group).into_iter();
        let running = nodes.filter(|it| self.is_reached(board, *it));
        let running = running.map(|it| &self.nodes[it].node);
        let active = Vec::from_iter(running.filter(|it| !is_standby(&it.addr.to_string())));
        let members = Vec::from_iter(active.iter().filter(|it| set.has(&it.run_id)));
        let to = members.first()?.addr.clone();
        if members.len() >= active.len().min(2) {
            self.promote_at(who, group, &to, false);
        }
        Some(())
    }

    /// Runs `zone continue` for the active zone, if a parked master has lost writes that a replica
    /// there has.
    pub(super) fn continue_zone(&mut self, group: usize) {
        let master = &self.nodes[self.master_of(group)].node;
        let waits = self.plan.story() == Some(Story::Loss) && master.is_parked_master();
        let is_newer = |it: &&Node| {
            let has_more = |key| it.keys.get(key) > master.keys.get(key);
            waits && !self.is_standby(&it.addr) && it.keys.keys().any(has_more)
        };
        let newer = self.servers_of(group).map(|it| &it.node).find(is_newer);
        if let Some(to) = newer.map(|it| it.addr.clone()) {
            self.promote_at(0, group, &to, true);
        }
    }

    /// Returns a sentinel that has the master on record, unless one shows a failover.
    fn choose_sentinel(&mut self, board: usize, cluster: &Cluster, group: usize) -> Option<usize> {
        let mut agreeing = Vec::new();
        for who in self.reached_sentinels(board) {
            let view = self.view_at(who, group)?;
            if view.failover.is_some() {
                return None;
            } else if view.master.to_string() == cluster.master(group as u32 + 1) {
                agreeing.push(who);
            }
        }
        self.fault_rng.shuffled(agreeing).pop()
    }

    fn view_at(&self, who: usize, group: usize) -> Option<crate::view::View> {
        let (process, name) = (&self.sentinels[who], &self.plan.groups[group].name);
        let local = process.clock.local(self.now);
        process.brain.as_ref()?.view(local, name)
    }

    /// Sends `SENTINEL FAILOVER TO`.
    fn promote_at(&mut self, who: usize, group: usize, to: &Addr, is_forced: bool) {
        let name = self.plan.groups[group].name.clone();
        let local = self.sentinels[who].clock.local(self.now);
        let Some(machine) = self.machine_mut(who) else {
            return;
        };
        let (ordered, force) = match is_forced {
            true => (machine.force_failover(local, &name, to), " FORCE"),
            false => (machine.failover(local, &name, Some(to.clone())), ""),
        };
        let number = who + 1;
        log!(
            self,
            "s{number} SENTINEL FAILOVER TO {to}{force}: {ordered:?}"
        );
        if ordered.is_ok() {
            self.stats.forced += u64::from(is_forced);
            self.safety.on_forced(who, group);
        }
        self.after_step(who);
    }
}
