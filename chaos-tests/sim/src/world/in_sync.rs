//! In-sync sets: the marks that members deliver, and the invariant of design note 0019.
//!
//! After every step, the last acknowledged write of each group must be in the memory of the master
//! and of each member of the latest set that a majority has stored, and of any later one, unless
//! that process has ended. Replication keeps the order, so earlier writes are there too; each
//! promotion of a member checks them all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::{InSyncSet, Member};
use codis_sentinel_proto::Effect;
use codis_sentinel_proto::info::Info;

use super::jobs::Done;
use super::proxies::Arrival;
use super::{Happening, Sabotage, World};
use crate::check::Rule;
use crate::node::Life;
use crate::profile::Profile;
use crate::proxy::Op;

/// The longest pause between two checks of a member that lacks a write.
const POLL_MAX: Duration = Duration::from_millis(50);

/// What the checker knows of all sets.
#[derive(Debug, Default)]
pub(super) struct Sets {
    /// By group and epoch: the set, and the sentinels that have it on disk.
    known: BTreeMap<(usize, Epoch), (InSyncSet, BTreeSet<usize>)>,
    /// By group: the highest epoch that a majority has stored.
    stored: BTreeMap<usize, Epoch>,
    /// By group: the master of that epoch.
    stored_master: BTreeMap<usize, Addr>,
    /// By group: the acknowledged write that was executed last.
    promised: BTreeMap<usize, Done>,
    /// By request: the replies that wait in a proxy.
    pub(super) kept: BTreeMap<u64, Done>,
    /// By server: the run id that a broken shell shows.
    first_ids: BTreeMap<usize, String>,
}

impl Sets {
    /// The latest set of a group that a majority has stored, and all later ones.
    fn binding(&self, group: usize) -> impl Iterator<Item = (Epoch, &InSyncSet)> {
        let from = self.stored.get(&group).copied().unwrap_or_default();
        let sets = self.known.range((group, from)..(group + 1, Epoch::ZERO));
        sets.map(|((_, epoch), (set, _))| (*epoch, set))
    }

    /// Whether a majority has stored a set of a group.
    pub(super) fn is_stored(&self, group: usize) -> bool {
        self.stored.contains_key(&group)
    }

    /// The epoch of the last binding set that names a process.
    pub(super) fn last_naming(&self, group: usize, run_id: &str) -> Option<Epoch> {
        let sets = self.binding(group);
        let naming = sets.filter(|(_, set)| set.master == run_id || set.has(run_id));
        naming.last().map(|(epoch, _)| epoch)
    }

    /// The members of the binding sets.
    pub(super) fn members(&self, group: usize) -> impl Iterator<Item = &Addr> {
        let members = self.binding(group).flat_map(|(_, set)| &set.members);
        members.map(|it| &it.addr)
    }

    /// Whether the latest set that a majority has stored has this process as its master.
    pub(super) fn is_master(&self, group: usize, run_id: &str) -> bool {
        let stored = self.binding(group).next().filter(|_| self.is_stored(group));
        stored.is_some_and(|(_, set)| set.master == run_id)
    }

    /// Whether a majority has stored a set, and each binding set names a process.
    pub(super) fn is_in_each(&self, group: usize, run_id: &str) -> bool {
        let mut sets = self.binding(group);
        self.is_stored(group) && sets.all(|(_, set)| set.master == run_id || set.has(run_id))
    }

    fn is_in_a_set(&self, group: usize, run_id: &str) -> bool {
        self.last_naming(group, run_id).is_some()
    }
}

/// A proxy waits until a member delivers the mark behind a request.
#[derive(Debug)]
pub(super) struct Mark {
    pub(super) proxy: usize,
    pub(super) life: u64,
    pub(super) op: Op,
    pub(super) member: Member,
    pub(super) pause: Duration,
}

impl World {
    /// Learns the sets that a sentinel is about to store.
    pub(super) fn follow_sets(&mut self, effect: &Effect) {
        let Effect::Persist { snapshot, .. } = effect else {
            return;
        };
        for (name, master) in &snapshot.masters {
            let Some((group, set)) = self.group_named(name).zip(master.in_sync.as_ref()) else {
                continue;
            };
            let epoch = master.config_epoch;
            match self.sets.known.get(&(group, epoch)) {
                Some((known, _)) if known != set => {
                    let text = format!("{name} has the sets {known} and {set} at {epoch}");
                    self.fail(Rule::InSync, text);
                }
                Some(_) => {}
                None => {
                    self.check_kept(group, set);
                    self.check_standby(group, set);
                    // A leader that has paused may store its result after a later one.
                    let is_outdated = self.sets.stored.get(&group) > Some(&epoch);
                    if !is_outdated && !self.sets.is_in_a_set(group, &set.master) {
                        self.accept_outsider(group, set);
                    }
                    self.sets
                        .known
                        .insert((group, epoch), (set.clone(), BTreeSet::new()));
                }
            }
        }
    }

    /// Checks that a new set has all members of the last one that are alive, if no real fault is
    /// planned for them.
    fn check_kept(&mut self, group: usize, new: &InSyncSet) {
        if self.plan.profile != Profile::Unkind || self.now >= self.plan.heal_at {
            return;
        }
        let last = self.sets.binding(group).last();
        let mut members = last.iter().flat_map(|(_, set)| &set.members);
        let is_dropped = |it: &&Member| {
            let server = self.node_at(&it.addr).map(|node| &self.nodes[node].node);
            server.is_some_and(|server| server.life != Life::Dead && server.run_id == it.run_id)
                && !(new.has(&it.run_id) || new.master == it.run_id)
        };
        if let Some(member) = members.find(is_dropped) {
            let text = format!("the set {new} drops the healthy member {}", member.addr);
            self.fail(Rule::Redundancy, text);
        }
    }

    /// Returns a server that is not in its group's set.
    pub(super) fn outsider(&self) -> Option<usize> {
        let mut servers = self.nodes.iter().map(|it| &it.node);
        servers.position(|it| !self.sets.is_in_a_set(it.group, &it.run_id))
    }

    /// Checks that every server is in its group's set, while delays and slow disks still last.
    pub(super) fn check_redundancy(&mut self) {
        let outside = self.outsider();
        if let Some(node) = outside.filter(|_| self.plan.profile == Profile::Unkind) {
            self.fail(
                Rule::Redundancy,
                format!("n{} has not joined its set", node + 1),
            );
        }
    }

    /// Handles a set whose master was in no earlier set. While a member runs, the loss must be
    /// reported.
    fn accept_outsider(&mut self, group: usize, new: &InSyncSet) {
        self.sets.promised.remove(&group);
        self.excuse_apps();
        let last = self.sets.binding(group).last().map(|(_, set)| set);
        let has_member = (self.servers_of(group).map(|it| &it.node))
            .any(|it| it.life != Life::Dead && last.is_some_and(|set| set.has(&it.run_id)));
        if has_member && !self.has_reported(group) {
            let text = format!("the set {new} follows {last:?} without a report");
            self.fail(Rule::InSync, text);
        }
    }

    /// Notes the sets that a disk has confirmed.
    pub(super) fn note_stored_sets(&mut self, who: usize) {
        for (group, shape) in self.plan.groups.iter().enumerate() {
            let stored = self.sentinels[who].disk.confirmed.masters.get(&shape.name);
            let epoch = stored
                .filter(|it| it.in_sync.is_some())
                .map(|it| it.config_epoch);
            let known = epoch.and_then(|epoch| self.sets.known.get_mut(&(group, epoch)));
            if let Some((epoch, (_, holders))) = epoch.zip(known) {
                holders.insert(who);
                // A proxy that has missed an added sentinel still gets leases from so few.
                if holders.len() > self.plan.voters() / 2 {
                    let latest = self.sets.stored.entry(group).or_default();
                    if let Some(master) = stored.filter(|_| epoch >= *latest) {
                        *latest = epoch;
                        self.sets.stored_master.insert(group, master.addr.clone());
                    }
                }
            }
        }
    }

    /// A proxy acknowledges a write.
    pub(super) fn promise(&mut self, done: Done) {
        let last = self.sets.promised.entry(self.nodes[done.node].node.group);
        let last = last.or_insert(done);
        if last.at < done.at {
            *last = done;
        }
    }

    /// Checks the invariant of this module.
    pub(super) fn check_sets(&mut self) {
        for group in 0..self.groups.len() {
            let Some(Op { key, write, .. }) = self.sets.promised.get(&group).map(|it| it.op) else {
                continue;
            };
            let lacks = |node: &usize| {
                let server = &self.nodes[*node].node;
                server.group == group
                    && server.life != Life::Dead
                    && server.keys.get(key) < write
                    && self.sets.is_in_a_set(group, &server.run_id)
            };
            if self.owner_of(key.0) != group {
                self.sets.promised.remove(&group);
            } else if let Some(node) = (0..self.nodes.len()).find(lacks) {
                let sets: Vec<_> = self.sets.binding(group).collect();
                let text = format!("n{} is missing {write:?} of {key:?}; {sets:?}", node + 1);
                self.fail(Rule::InSync, text);
            }
        }
    }

    /// Checks that a promoted server is a member with all acknowledged writes, or that a loss is
    /// reported.
    pub(super) fn check_member(&mut self, group: usize, new: usize) {
        if !self.sets.is_in_a_set(group, &self.nodes[new].node.run_id) {
            self.excuse_apps();
        }
        if self.sets.binding(group).next().is_none() || self.has_reported(group) {
            return;
        }
        // A power cut has undone a failover that no disk had stored, so the old master is not a new
        // one.
        let stored = self.sets.stored_master.get(&group);
        if stored.and_then(|addr| self.node_at(addr)) == Some(new) {
            return;
        }
        let server = &self.nodes[new].node;
        let is_lost = |key: &_| {
            let acked = self.history.last_acked(*key).map(|write| write.value);
            self.owner_of(key.0) == group && server.keys.get(*key) < acked
        };
        let lost = self.history.keys().into_iter().find(is_lost);
        let is_member = self.sets.is_in_a_set(group, &server.run_id);
        if server.life != Life::Dead && (lost.is_some() || !is_member) {
            let text = format!(
                "n{} is promoted; member: {is_member}, missing {lost:?}",
                new + 1
            );
            self.fail(Rule::InSync, text);
        }
    }

    /// Checks whether a member delivers a mark, or refuses the subscription.
    pub(super) fn deliver_mark(&mut self, mut mark: Box<Mark>) {
        let node = self.node_at(&mark.member.addr);
        let stand = &self.proxies[mark.proxy];
        let waits = stand
            .process
            .as_ref()
            .is_some_and(|it| it.kept_reply(mark.op).is_some());
        let Some(node) = node.filter(|_| waits && stand.life == mark.life) else {
            return;
        };
        let hosts = (self.plan.proxy_host(mark.proxy), self.plan.node_host(node));
        let server = &self.nodes[node].node;
        let run_id = self.sets.first_ids.get(&node).unwrap_or(&server.run_id);
        let is_gone = server.life == Life::Dead || *run_id != mark.member.run_id;
        let done = &self.sets.kept[&mark.op.id];
        let has_it = server.life == Life::Running && server.keys.get(done.op.key) >= done.version;
        if self.net.connects(hosts.0, hosts.1) && (is_gone || has_it) {
            let arrival = Arrival::Marked(mark.life, mark.op, mark.member, !is_gone);
            let at = self.now + self.delay() + self.net.slow[hosts.0] + self.net.slow[hosts.1];
            return self
                .queue
                .push(at, Happening::Proxy(mark.proxy, Box::new(arrival)));
        }
        let stand = &mut self.proxies[mark.proxy];
        if self.nodes[done.node].node.life == Life::Frozen
            && let Some(process) = &mut stand.process
        {
            process.note_stall(stand.clock.local(self.now), mark.op);
        }
        mark.pause = POLL_MAX.min(mark.pause * 2);
        self.queue
            .push(self.now + mark.pause, Happening::Mark(mark));
    }

    /// Falsifies a replica's INFO, as a deliberate defect.
    pub(super) fn falsify_member(&mut self, node: usize, info: &mut Info) {
        let group = self.nodes[node].node.group;
        if group == super::spares::POOL {
            return;
        }
        let master = &self.nodes[self.master_of(group)].node;
        match self.sabotage {
            Sabotage::SameRunId => {
                let first = self
                    .sets
                    .first_ids
                    .entry(node)
                    .or_insert(info.run_id.clone());
                info.run_id.clone_from(first);
                info.data.history.clone_from(&master.data.history);
            }
            Sabotage::EarlyJoin => info.offset = info.offset.max(master.offset),
            Sabotage::LevelStandby => info.data.offset = info.data.offset.max(master.offset),
            Sabotage::HiddenStandby if self.is_standby(&self.nodes[node].node.addr) => {
                (info.offset, info.data.offset, info.data.keys) = (0, 0, Some(0));
            }
            Sabotage::BlindKeep if master.life == Life::Dead => {
                let followed = info.master.as_ref().and_then(|it| self.node_at(it));
                if let Some(followed) = followed.map(|it| &self.nodes[it].node) {
                    info.data.history.clone_from(&followed.data.history);
                    (info.offset, info.master_link_up) = (followed.offset, true);
                }
            }
            _ => {}
        }
    }
}
