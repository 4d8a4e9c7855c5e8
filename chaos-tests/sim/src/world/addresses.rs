//! Reused addresses: while a server is dead, one of another group answers at its address.
//!
//! Sentinels and starting servers run their own checks. Proxies, dashboards and replicas apply the
//! rules of [`codis_core::identity`] where their shells do.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::{Binding, Mismatch, ServerId};
use codis_core::records::GroupIdentity;
use codis_server::decide::Group;
use codis_server::locate::{Disk, Place, locate};

use super::{Sabotage, World};
use crate::check::Rule;
use crate::node::Life;
use crate::plan::{PRODUCT, Plan};
use crate::wire::Server;

pub(super) const fn id_of(node: usize) -> ServerId {
    ServerId(node as u64 + 1)
}

pub(super) fn binding(group: usize) -> Binding {
    Binding {
        product: PRODUCT.to_owned(),
        group: group as u32 + 1,
        random: 1,
    }
}

/// Returns the first ids of a group; none unless servers have ids.
pub(super) fn identity(plan: &Plan, group: usize) -> GroupIdentity {
    if !plan.has_ids() {
        return GroupIdentity::default();
    }
    let entry = |(node, number)| {
        let group = group as u32 + 1;
        (Server { group, number }.addr().to_string(), id_of(node))
    };
    GroupIdentity {
        servers: plan.nodes_of(group).zip(1..).map(entry).collect(),
        user: binding(group).to_string(),
        is_bound: true,
        ..GroupIdentity::default()
    }
}

impl World {
    /// Returns the server that answers at the address of `node`.
    pub(super) fn occupant(&self, node: usize) -> usize {
        let own = &self.nodes[node].node;
        if !self.plan.reuses_addresses() || own.life != Life::Dead {
            return node;
        }
        let mut others = (1..self.nodes.len())
            .map(|it| (node + it + self.plan.seed as usize) % self.nodes.len());
        let is_heir = |it: &usize| {
            let other = &self.nodes[*it].node;
            other.group != own.group && other.life == Life::Running
        };
        others.find(is_heir).unwrap_or(node)
    }

    /// Returns the id in the INFO that a sentinel gets from `node` at the address `dialled`.
    pub(super) fn shown_id(&self, node: usize, dialled: usize) -> Option<ServerId> {
        let is_unchecked = self.sabotage == Sabotage::SentinelsSkipIds;
        let shown = id_of(if is_unchecked { dialled } else { node });
        self.plan.has_ids().then_some(shown)
    }

    /// Returns the server that gets a request for `node`. A failed check is a dead server.
    pub(super) fn checked(&mut self, node: usize, skipped_with: Sabotage) -> usize {
        let occupant = self.occupant(node);
        let is_passed = Mismatch::check(id_of(node), Some(id_of(occupant))).is_ok();
        if is_passed || self.sabotage == skipped_with {
            self.check_recipient(node, occupant, "a request");
            return occupant;
        }
        node
    }

    /// Returns the server at which a replica of `master` logs in.
    pub(super) fn logged_in_at(&mut self, replica: usize, master: usize) -> usize {
        let occupant = self.occupant(master);
        let user = |node: usize| binding(self.nodes[node].node.group);
        let is_accepted = user(replica) == user(occupant) || self.sabotage == Sabotage::Unbound;
        if is_accepted && self.nodes[replica].node.life == Life::Running {
            self.check_recipient(master, occupant, "a replica");
            return occupant;
        }
        master
    }

    /// Fails the run if something that was meant for one server has reached another.
    pub(super) fn check_recipient(&mut self, meant: usize, reached: usize, what: &str) {
        if meant != reached {
            let text = format!("{what} for n{} reaches n{}", meant + 1, reached + 1);
            self.fail(Rule::WrongServer, text);
        }
    }

    /// Returns the place of a starting server, which has the address of one in another group too.
    pub(super) fn place(
        &mut self,
        node: usize,
        answers: Vec<Vec<Group>>,
        waited: Duration,
    ) -> Option<Place> {
        let own = &self.nodes[node].node;
        let mut here: BTreeSet<Addr> = BTreeSet::from([own.addr.clone()]);
        let others = self.nodes.iter().map(|it| &it.node);
        let mut vacant = others.filter(|it| it.group != own.group && it.life == Life::Dead);
        let inherited = vacant.next().filter(|_| self.plan.reuses_addresses());
        here.extend(inherited.map(|it| it.addr.clone()));
        if !self.plan.has_ids() || self.sabotage == Sabotage::StartsByAddress {
            return Some(Place {
                answers,
                own: here,
                ..Place::default()
            });
        }
        let disk = Disk {
            id: id_of(node),
            binding: match self.plan.reuses_addresses() {
                true => Some(binding(own.group)),
                false => self.nodes[node].boot.binding.clone(),
            },
            is_blank: false,
            hostname: String::new(),
        };
        locate(&disk, &answers, &here, waited).ok()
    }

    /// Fails the run if a server starts in another group.
    pub(super) fn check_group(&mut self, node: usize, name: Option<&str>) {
        let group = name.and_then(|it| self.group_named(it));
        if let Some(group) = group.filter(|it| *it != self.nodes[node].node.group) {
            let text = format!("n{} starts in group {}", node + 1, group + 1);
            self.fail(Rule::WrongServer, text);
        }
    }
}
