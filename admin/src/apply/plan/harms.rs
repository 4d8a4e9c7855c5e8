//! Asks the judge what the steps of a plan would break.

use codis_topom::judge::{self, Group, Process, Product, Server};

use super::super::state::State;
use super::super::step::{self, Step};
use super::Planner;

impl Planner<'_> {
    pub(super) fn refuse_harms(&mut self) {
        let steps = &self.plan.steps;
        // No flag allows a mode that cannot work.
        let is_change = |it: &Step| matches!(it, Step::WriteAck { from, to } if from != to);
        let changes_mode = steps.iter().any(is_change);
        let is_firm = changes_mode || self.state.write_ack.replicas() > 0;
        let advice = match (is_firm, self.may.force) {
            _ if !self.plan.refusals.is_empty() => return,
            (true, _) => "list more in the file",
            (false, false) => "list more in the file, or use --force",
            (false, true) => return,
        };
        let mut before = product(self.state);
        let mut after = before.clone();
        steps.iter().for_each(|it| self.take(it, &mut after));
        for (id, group) in &mut after.groups {
            let listed = self.wanted.servers(*id);
            let servers = group.servers.iter_mut();
            // The steps wait until these are in sync.
            for server in servers.filter(|it| listed.contains(&it.process.addr)) {
                server.is_copy = true;
            }
            let present = before.groups.get_mut(id).into_iter();
            // A passive replica that remains is a copy neither before nor after.
            for server in present.flat_map(|it| &mut it.servers) {
                let addr = &server.process.addr;
                let remains = group.servers.iter().any(|it| it.process.addr == *addr);
                server.is_copy &= !(remains && self.state.is_passive(addr));
            }
            for server in &mut group.servers {
                server.is_copy &= !self.future.is_passive(&server.process.addr);
            }
        }
        self.state.drained.iter().for_each(|it| after.stop(it));
        for harm in judge::harms(&before, &after) {
            self.refuse(format!("{harm}: {advice}"));
        }
    }

    fn take(&self, step: &Step, product: &mut Product) {
        match step {
            Step::CreateGroup { group } => {
                product.groups.entry(*group).or_default().min_sync = self.state.min_sync;
            }
            Step::AddServer { group, server, .. } => {
                let group = product.groups.entry(*group).or_default();
                group.servers.push(Server::in_sync(server));
            }
            Step::RemoveServer { group, server } => {
                let servers = &mut product.groups.entry(*group).or_default().servers;
                servers.retain(|it| it.process.addr != *server);
            }
            Step::RemoveGroup { group } => drop(product.groups.remove(group)),
            Step::AddSentinel { addr } => product.sentinels.push(Process::new(addr, true)),
            Step::RemoveSentinel { addr, .. } => product.remove(addr),
            Step::WriteAck { to, .. } => product.write_ack = *to,
            Step::AssignSlots { groups } | Step::Rebalance { groups } => {
                groups.iter().for_each(|it| product.send_slots(*it));
            }
            Step::Drain { group } => {
                let targets = step::shares(self.wanted, self.state, *group).into_keys();
                targets.for_each(|it| product.send_slots(it));
            }
            // A master that is replaced is removed by a later step.
            Step::ReplaceMaster { .. }
            | Step::Replicate { .. }
            | Step::Zone { .. }
            | Step::ZoneRole { .. }
            | Step::AddSpare { .. }
            | Step::RemoveSpare { .. }
            | Step::RemoveProxy { .. }
            | Step::Pin { .. }
            | Step::Unpin { .. } => {}
        }
    }
}

fn product(state: &State) -> Product {
    let process = |addr: &String| Process::new(addr, state.info(addr).is_some());
    let group = |id: &u32| {
        let members = state.groups.get(id).and_then(|it| it.members.as_ref());
        let server = |addr: &String| Server {
            process: process(addr),
            is_copy: state.is_in_sync(*id, addr),
            is_member: members.is_some_and(|it| it.contains(addr)),
            ..Server::default()
        };
        let slots = state.slot_count(*id);
        let group = Group {
            servers: state.servers(*id).iter().map(server).collect(),
            is_used: slots > 0,
            slots,
            is_paused: false,
            min_sync: state.min_sync,
            ..Group::default()
        };
        (*id, group)
    };
    let mut product = Product {
        groups: state.groups.keys().map(group).collect(),
        sentinels: state.sentinels.iter().map(process).collect(),
        quorum: state.quorum,
        write_ack: state.write_ack,
        ..Product::default()
    };
    state.drained.iter().for_each(|it| product.stop(it));
    product
}
