//! Spares that replace lost servers (`docs/design/0036-spares-and-zones.md`): the servers' part,
//! and the checks of each change of a group's servers.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::INFO_FIELD;
use codis_core::placement::Placement;
use codis_core::records::Identities;
use codis_core::topology::parking;
use codis_topom::{Change, Cluster};

use super::addresses::{binding, id_of, identity};
use super::{Member, World, log};
use crate::check::Rule;
use crate::keyspace::Key;
use crate::node::{Life, Link};
use crate::plan::Plan;
use crate::wire::{FIRST_SPARE, Server, ServerAnswer};

/// The group of a server in the pool.
pub(super) const POOL: usize = 999;
/// The longest time from a poll to the commit that relies on it.
const DECISION_MAX: Duration = Duration::from_secs(6);
/// The same without any delay: the period of the polls, and the time for an answer.
const POLL_AGE_MAX: Duration = Duration::from_secs(2);

/// Returns the addresses of the spares.
pub(super) fn addresses(plan: &Plan) -> impl Iterator<Item = Addr> {
    let numbers = (FIRST_SPARE..).take(plan.spares);
    numbers.map(|number| Server { group: 1, number }.addr())
}

/// Returns the records of the pool and of the ids, if the plan has spares.
pub(super) fn records(plan: &Plan) -> Vec<Change> {
    if plan.spares == 0 {
        return Vec::new();
    }
    let groups = (0..plan.groups.len()).map(|it| (it as u32 + 1, identity(plan, it)));
    let groups = groups.collect();
    let placement = Placement {
        spares: addresses(plan).map(|it| it.to_string()).collect(),
        ..Placement::default()
    };
    vec![
        Change::PutIdentities(Identities { groups }),
        Change::PutPlacement(placement),
    ]
}

impl World {
    /// Answers a poll. The dashboard then binds a server that is on record to its group.
    pub(super) fn describe(&mut self, node: usize) -> ServerAnswer {
        let replicas = self.attached_to(node).len();
        let member = &mut self.nodes[node];
        let server = &member.node;
        if member.is_on_record {
            member.boot.binding = Some(binding(server.group));
        }
        let is_syncing = matches!(server.link, Link::Syncing { .. });
        let link = if server.link_up() { "up" } else { "down" };
        let fields = [
            ("redis_version", "7.2.0".to_owned()),
            ("run_id", server.run_id.clone()),
            (INFO_FIELD, format!("/server-id-{}/../conf", id_of(node))),
            ("master_link_status", link.to_owned()),
            ("master_sync_in_progress", u8::from(is_syncing).to_string()),
            ("master_replid", server.data.history.clone()),
            ("connected_slaves", replicas.to_string()),
            ("db0", format!("keys={}", server.keys.count())),
        ];
        let fields = fields.map(|(name, it)| (name.to_owned(), it));
        ServerAnswer::Described(fields.into(), server.follows.clone())
    }

    /// Attaches or parks a server. No key is excused if the order comes late.
    pub(super) fn redirect(&mut self, node: usize, master: &Addr) -> ServerAnswer {
        let Member { node, boot, .. } = &mut self.nodes[node];
        boot.save_role();
        let done = node.reconfigure(self.now, Some(master), &mut self.node_rng);
        done.map_or(ServerAnswer::Failed, |()| ServerAnswer::Done)
    }

    /// Makes a server a master without keys and without a binding.
    pub(super) fn empty(&mut self, node: usize) -> ServerAnswer {
        let keys = Vec::from_iter(self.nodes[node].node.keys.keys());
        if let Some(key) = keys.iter().find(|it| self.is_last_copy(node, **it)) {
            let text = format!("n{} has the last copy of {key:?}, and is emptied", node + 1);
            self.fail(Rule::LastCopy, text);
        }
        let member = &mut self.nodes[node];
        let done = member.node.reconfigure(self.now, None, &mut self.node_rng);
        member.boot.binding = None;
        keys.into_iter().for_each(|it| self.change(node, it, None));
        done.map_or(ServerAnswer::Failed, |()| ServerAnswer::Done)
    }

    /// Checks the servers that a commit has added to a group or removed from one.
    pub(super) fn follow_placement(&mut self) {
        if self.plan.spares == 0 || self.store.has_edit() {
            return;
        }
        let cluster = Cluster::load(self.store.records());
        for node in 0..self.nodes.len() {
            let addr = self.nodes[node].node.addr.to_string();
            let has_it =
                |it: &&codis_core::model::Group| it.servers.iter().any(|it| it.addr == addr);
            let groups = cluster.groups().filter(has_it);
            let mut places = Vec::from_iter(groups.map(|it| it.id as usize - 1));
            places.extend(cluster.placement().spares.contains(&addr).then_some(POOL));
            match places[..] {
                [] if self.nodes[node].is_on_record => self.retire(node),
                [] => {}
                [group] => self.place_in(node, group, &cluster),
                _ => self.fail(Rule::Replacement, format!("{addr} is in {places:?}")),
            }
        }
    }

    fn place_in(&mut self, node: usize, group: usize, cluster: &Cluster) {
        let member = &mut self.nodes[node];
        let before = std::mem::replace(&mut member.node.group, group);
        member.is_on_record = group != POOL;
        if before == group {
            return;
        }
        self.safety.learn_server(&member.node.addr, group);
        log!(self, "n{} moves from group {before} to {group}", node + 1);
        if group == POOL {
            self.stats.reused += 1;
            return;
        }
        self.stats.replacements += 1;
        self.nodes[node].boot.is_erased = true;
        let replacement = cluster.placement().replacing.get(&(group as u32 + 1));
        let lost = replacement.and_then(|it| self.node_at(&it.lost.parse().ok()?));
        if before != POOL || !lost.is_some_and(|it| self.is_missed(it)) {
            let text = format!("n{} of group {before} begins {replacement:?}", node + 1);
            self.fail(Rule::Replacement, text);
        }
    }

    /// Returns true if most sentinels have lately missed a server for `ha_replace_after`.
    fn is_missed(&self, node: usize) -> bool {
        let (member, span) = (&self.nodes[node], self.plan.replace_after().mul_f32(0.9));
        let misses = |who: &&usize| {
            let (last, again) = (member.last_pong.get(who), member.heard_again.get(who));
            last.is_none_or(|at| self.now.since(*at) >= span)
                || again.is_some_and(|at| self.now.since(*at) < DECISION_MAX)
        };
        self.voters.iter().filter(misses).count() > self.voters.len() / 2
    }

    /// Another server on record must have each acknowledged write that a removed one has.
    fn retire(&mut self, node: usize) {
        log!(self, "n{} is retired", node + 1);
        self.stats.retired += 1;
        self.nodes[node].is_on_record = false;
        let server = &self.nodes[node].node;
        let is_last = |key: &Key| {
            let acked = self.history.last_acked(*key).map(|write| write.value);
            let mut others = self.nodes.iter().filter(|it| it.is_on_record);
            server.keys.get(*key) >= acked && !others.any(|it| it.node.keys.get(*key) >= acked)
        };
        let last = server.keys.keys().filter(is_last).min();
        // No dashboard can know of a fault between its poll and its commit. The keys are kept.
        let is_too_late = |other: usize| {
            let cut_at = self.nodes[other].boot.cut_at;
            !self.nodes[other].is_on_record
                || cut_at.is_some_and(|at| self.now.since(at) < POLL_AGE_MAX)
        };
        if self.nodes_of(server.group).into_iter().all(is_too_late) {
            log!(self, "its group has just lost power");
        } else if let Some(key) = last {
            let text = format!("n{} has the last copy of {key:?}, and is removed", node + 1);
            self.fail(Rule::LastCopy, text);
        }
    }

    /// Returns a replacement that has not ended, or a server outside the groups that is in use.
    pub(super) fn unfinished_replacement(&self, cluster: &Cluster) -> Option<String> {
        if let Some(replacement) = cluster.placement().replacing.values().next() {
            return Some(format!("{replacement:?} is unfinished"));
        }
        let retired = |addr: &Addr| cluster.placement().retired.get(&addr.to_string());
        let is_withdrawn = |addr: &Addr| retired(addr).is_some_and(|it| it.is_withdrawn);
        let outside = self.nodes.iter().filter(|it| !it.is_on_record);
        let mut running = outside.filter(|it| it.node.life == Life::Running);
        let stray = running.find(|it| match &it.node.follows {
            Some(master) => *master != parking(),
            // A withdrawn spare that was promoted keeps its keys until an operator removes them.
            None => it.node.keys.count() > 0 && !is_withdrawn(&it.node.addr),
        });
        stray.map(|it| format!("{} is in no group, and is not parked", it.node.addr))
    }
}
