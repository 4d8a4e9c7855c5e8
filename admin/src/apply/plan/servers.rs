//! Plans the servers of the listed groups.

use std::collections::BTreeMap;

use codis_core::sites::Role;

use super::Planner;
use crate::apply::file::Description;
use crate::apply::state::{Info, State};
use crate::apply::step::{self, Step};

/// Returns the master of each group. That of a new group is its first server with the best role,
/// unless that one already replicates another of them, as after a failover in an earlier life of
/// the group.
pub(crate) fn masters<'a>(wanted: &'a Description, state: &'a State) -> BTreeMap<u32, &'a String> {
    let first = |(id, servers): (&u32, &'a Vec<String>)| {
        let first = servers.iter().min_by_key(|it| state.role_at(it))?;
        let is_master = |it: &&String| state.info(it).is_some_and(|it| it.master.is_none());
        let mut others = servers.iter().filter(is_master);
        let followed = others.find(|it| state.follows(first, it));
        Some((*id, followed.unwrap_or(first)))
    };
    let mut masters: BTreeMap<_, _> = wanted.groups.iter().filter_map(first).collect();
    let recorded = state.groups.iter();
    masters.extend(recorded.filter_map(|(id, it)| Some((*id, it.servers.first()?))));
    masters
}

impl Planner<'_> {
    pub(super) fn add_servers(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for (&group, listed) in &wanted.groups {
            let Some(&master) = self.masters.get(&group) else {
                continue;
            };
            if !state.groups.contains_key(&group) {
                self.plan.steps.push(Step::CreateGroup { group });
            }
            let (first, replicas): (Vec<_>, Vec<_>) = listed.iter().partition(|it| *it == master);
            for server in first.into_iter().chain(replicas) {
                match state.group_of(server) {
                    None if server == master => self.add_master(group, server),
                    None => self.add_replica(group, server, master),
                    Some(other) if other == group => self.check_member(group, server, master),
                    Some(other) => self.refuse(format!(
                        "{server} is listed in group {group}, but belongs to group {other}: \
                         remove it there first, in a run of its own"
                    )),
                }
            }
        }
    }

    fn add_master(&mut self, group: u32, server: &str) {
        let Some(info) = self.require(server) else {
            return;
        };
        if let Some(master) = &info.master {
            let text = format!(
                "{server} replicates {master}, so it cannot be the master of group {group}: list \
                 that server too, or run REPLICAOF NO ONE"
            );
            self.reject_replica(info, text);
        }
        if info.master.is_none()
            && !self.state.is_new()
            && self.future.role_at(server) == Role::Standby
        {
            self.refuse(format!(
                "group {group} would have its master {server} in a standby zone: list a server of \
                 an active zone"
            ));
        }
        // A new product has its own check, and a group with slots gets its keys back.
        let (keys, state) = (info.key_count(), self.state);
        if keys > 0 && !state.is_new() && state.slot_count(group) == 0 && !self.may.force {
            self.refuse(format!(
                "{server} has {keys} keys, which no client could read in group {group}: empty it, \
                 or use --force"
            ));
        }
        self.plan.steps.push(Step::AddServer {
            group,
            server: server.to_owned(),
            force: false,
        });
    }

    fn add_replica(&mut self, group: u32, server: &str, master: &str) {
        self.require(master);
        let Some(info) = self.require(server) else {
            return;
        };
        if let Some(text) = self
            .state
            .too_old(server, master)
            .filter(|_| !self.may.force)
        {
            self.refuse(text);
        }
        let (follows, keys) = (self.state.follows(server, master), info.key_count());
        let foreign = info.master.as_ref().filter(|_| !follows);
        // Without slots and a master on record, this server may have the only data.
        let is_served = self.state.slot_count(group) > 0 && self.state.group_of(master).is_some();
        let returns = is_served && self.wanted.returning.contains(server);
        match foreign {
            _ if follows || returns || self.may.force => {}
            Some(other) => {
                let text = format!(
                    "{server} replicates {other}, not the master of group {group}: check the \
                     address, or use --force to overwrite it"
                );
                self.reject_replica(info, text);
            }
            None if keys > 0 => self.refuse(has_keys(group, server, keys)),
            None if info.has_functions => self.refuse(format!(
                "{server} has functions, which it would lose as a replica in group {group}: run \
                 FUNCTION FLUSH there, or use --force to overwrite it"
            )),
            None => {}
        }
        self.plan.steps.push(Step::AddServer {
            group,
            server: server.to_owned(),
            force: foreign.is_some(),
        });
        if !follows {
            self.replicate(group, server, keys);
        }
    }

    /// Until its link is up, a replica may follow the right master under another address.
    fn reject_replica(&mut self, info: &Info, text: String) {
        match info.is_linked {
            true => self.refuse(text),
            false => self.wait(text),
        }
    }

    /// Completes the addition of a recorded server. One that is down is no difference, unless its
    /// group is still being set up.
    fn check_member(&mut self, group: u32, server: &String, master: &String) {
        let state = self.state;
        let Some(record) = state.groups.get(&group) else {
            return;
        };
        let is_ordered = record.ordered.contains(server);
        // The dashboard attaches a spare itself, once that is safe.
        let replacement = state.placement.replacing.get(&group);
        if record.queued.contains(server) || replacement.is_some_and(|it| it.spare == *server) {
            return;
        }
        let Some(info) = state.info(server) else {
            let is_unknown = !state.answers.contains_key(server) || state.slot_count(group) == 0;
            return match is_unknown && !is_ordered && server != master {
                true => self.wait(state.silence(server)),
                false => self.plan.notes.push(state.silence(server)),
            };
        };
        let is_connecting = is_ordered && info.master.is_some() && !info.is_linked;
        if server == master || is_connecting || state.follows(server, master) {
            return;
        }
        // In a failover the records are behind, and this server may be the new master.
        let is_replaced = self.require(master).is_some_and(|it| it.master.is_some());
        let keys = info.key_count();
        if is_replaced || record.is_changing {
            self.wait(step::changing(group));
        } else if keys > 0 && !self.may.force {
            // The sentinels demote a former master by themselves.
            self.wait(has_keys(group, server, keys));
        }
        self.replicate(group, server, keys);
    }

    fn replicate(&mut self, group: u32, server: &str, keys: u64) {
        self.plan.steps.push(Step::Replicate {
            group,
            server: server.to_owned(),
            keys,
        });
    }

    pub(super) fn remove_servers(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for (&group, listed) in &wanted.groups {
            for (index, server) in state.servers(group).iter().cloned().enumerate() {
                let what = format!("{server} of group {group}");
                if listed.contains(&server) || !(self.is_former(&server) || self.prunes(&what)) {
                    continue;
                }
                if index == 0 || state.info(&server).is_some() {
                    for needed in listed.iter().chain([&server]) {
                        self.require(needed);
                    }
                }
                if index == 0 {
                    self.check_successor(group, &server);
                } else if let Some(text) = step::last_member(wanted, self.future, group, &server)
                    && !self.may.force
                {
                    self.refuse(text);
                }
                self.plan.steps.extend(Step::removal(group, index, server));
            }
        }
    }

    fn check_successor(&mut self, group: u32, master: &str) {
        let future = self.future;
        let successors = future.active_replicas(group, self.wanted.servers(group));
        let best = successors.map(|it| future.role_at(it)).min();
        if best.is_none() {
            self.refuse(step::no_successor(group, master));
        } else if best > Some(future.role_at(master)) && future.info(master).is_some() {
            let zone = future.zone_at(master).unwrap_or_default();
            self.refuse(format!(
                "the master of group {group} stays in the preferred zone {zone}: list a server \
                 there, or remove that role"
            ));
        }
    }
}

fn has_keys(group: u32, server: &str, keys: u64) -> String {
    format!(
        "{server} has {keys} keys of its own, which it would lose as a replica in group {group}: \
         empty it, or use --force to overwrite it"
    )
}
