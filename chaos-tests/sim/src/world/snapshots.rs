//! Servers that start with an old snapshot of their disk.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::Addr;
use codis_core::identity::Announcement;

use super::addresses::id_of;
use super::boot::Boot;
use super::checkpoints::{Companion, Stored};
use super::{Process, World, log};
use crate::brain::Brain;
use crate::check::Rule;
use crate::fault::{DiskFault, Fault, Restore};
use crate::keyspace::Keyspace;
use crate::node::Life;
use crate::plan::SITES;

/// The difference between two checkpoints that orders their disks, in milliseconds.
const NOTICED_AFTER: u64 = 3000;

/// The copies of disks, and what has become of them.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// By server.
    copies: BTreeMap<usize, Copy>,
    /// The groups in which a server has got its copy back.
    restored: BTreeSet<usize>,
}

#[derive(Debug)]
struct Copy {
    keys: Keyspace,
    checkpoints: Stored,
    follows: Option<Addr>,
    boot: Boot,
}

impl World {
    pub(super) fn strike_disks(&mut self, group: usize, fault: DiskFault) {
        let nodes = self.nodes_of(group).into_iter();
        let running = nodes.filter(|it| self.nodes[*it].node.life == Life::Running);
        let running = Vec::from_iter(running);
        match fault {
            DiskFault::Copy => running.into_iter().for_each(|it| self.copy_disk(it)),
            DiskFault::Rewrite { mask } => {
                for node in running.into_iter().filter(|it| mask >> it & 1 == 1) {
                    log!(self, "n{} rewrites its files", node + 1);
                    self.nodes[node].node.keys.rewrite(self.now);
                }
            }
            DiskFault::Restore(restore) => self.restore_disk(group, &running, restore),
        }
    }

    fn copy_disk(&mut self, node: usize) {
        let member = &self.nodes[node];
        let is_parked = member.node.is_parked_master();
        let copy = Copy {
            keys: member.node.keys.clone(),
            checkpoints: member.companion.stored.clone(),
            follows: member.node.follows.clone().filter(|_| !is_parked),
            boot: member.boot.on_disk(),
        };
        self.snapshots.copies.insert(node, copy);
    }

    /// Cuts the power, and puts the copy of one disk back if the whole group has had each write.
    fn restore_disk(&mut self, group: usize, running: &[usize], restore: Restore) {
        let all = self.nodes_of(group);
        let node = (restore.pick).map_or(self.master_of(group), |it| all[it % all.len()]);
        let is_member = |it: &usize| self.sets.is_in_each(group, &self.nodes[*it].node.run_id);
        // A master without keys waits for an operator while a replica has any.
        let is_empty = self.nodes[self.master_of(group)].node.keys.count() == 0;
        if running != all || !all.iter().all(is_member) || is_empty {
            return;
        }
        let Some(copy) = self.snapshots.copies.remove(&node) else {
            return;
        };
        let site_of = |node: usize| 1 << self.plan.sites[self.plan.node_host(node)];
        let victims = all.iter().filter(|it| restore.cuts_group || **it == node);
        let sites = victims.fold(restore.sites, |sites, it| sites | site_of(*it));
        self.strike_peers(&Fault::PowerCut {
            sites: sites & ((1 << SITES) - 1),
            erased: None,
            down: restore.down,
        });
        if restore.wipes_sentinels {
            (self.sentinels.iter_mut()).for_each(|it| it.checkpoints.clear());
        }
        if !self.can_be_noticed(node, &copy) {
            return;
        }
        log!(self, "n{} gets an old snapshot of its disk", node + 1);
        let member = &mut self.nodes[node];
        let touched = restore.renews_times.then_some(self.now);
        member.node.keys.restore(copy.keys, touched);
        (member.node.follows, member.boot) = (copy.follows, copy.boot);
        member.boot.was_erased = true;
        member.companion.stored = copy.checkpoints;
        self.snapshots.restored.insert(group);
    }

    /// Returns true if another disk, or each sentinel, has a checkpoint from well after the copy.
    /// Neither may be so just after a full sync, and then no rule can tell the disks apart.
    fn can_be_noticed(&self, node: usize, copy: &Copy) -> bool {
        let (group, id) = (self.nodes[node].node.group, id_of(node));
        let later = Companion::reach_at(&copy.checkpoints, copy.keys.position()) + NOTICED_AFTER;
        let others = self.nodes_of(group).into_iter().filter(|it| *it != node);
        let mut others = others.map(|it| &self.nodes[it]);
        let is_later =
            |it: &Announcement| it.checkpoint.master == id && it.checkpoint.number > later;
        let knows = |it: &Process| match it.brain.as_ref().and_then(Brain::ours) {
            Some(machine) => machine.checkpoints().any(|it| is_later(it.1)),
            None => it.checkpoints.iter().any(|it| is_later(&it.1)),
        };
        !self.has_checkpoints()
            || others.any(|it| {
                Companion::reach_at(&it.companion.stored, it.node.keys.position()) > later
            })
            || self.sentinels.iter().all(knows)
    }

    /// Returns true if no acknowledged write of a group may be lost.
    pub(super) fn is_durable(&self, group: usize) -> bool {
        self.plan.syncs() && !self.snapshots.restored.contains(&group)
    }

    /// Checks that a sentinel reports no loss of a master that has synced each write.
    pub(super) fn check_alarm(&mut self, who: usize, node: usize, report: &str) {
        // A former master may have later commands, which no client saw acknowledged.
        let is_of_files = self.plan.has_snapshots() && !report.contains("later command");
        if is_of_files && self.is_durable(self.nodes[node].node.group) {
            let text = format!("s{} reports {report}, which lost no data", who + 1);
            self.fail(Rule::LostData, text);
        }
    }
}
