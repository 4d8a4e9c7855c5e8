//! Plans the removal of the hosts that a description has replaced or removed. It needs no flag.

use codis_core::addr::host_of;

use super::Planner;
use crate::apply::cluster::Role;
use crate::apply::state::State;
use crate::apply::step::Step;

/// Returns the refusal to replace a host that has a server of a group without a master.
pub(crate) fn last_copy(host: &str, group: u32) -> String {
    format!(
        "{host} may have the last copy of group {group}, which has no running master: wait for its \
         failover, or see \"A second fault\" in docs/runbook.md"
    )
}

impl State {
    /// Returns why `host` is not lost, if one of its processes answers.
    pub(crate) fn answer_of(&self, host: &str) -> Option<String> {
        let answering = self.answers.keys().filter(|it| self.info(it).is_some());
        let proxies = self.proxies.iter().filter(|it| *it.1).map(|it| it.0);
        let addr = answering.chain(proxies).find(|it| host_of(it) == host)?;
        Some(format!(
            "{addr} answers, so {host} is not lost: check the address, or turn that host off. If \
             it has just stopped, repeat this in a few seconds"
        ))
    }

    /// Describes each group whose last copy `host` may have.
    pub(crate) fn last_copies_at(&self, host: &str) -> Vec<String> {
        let groups = self.groups_without_master_at(host).into_iter();
        groups.map(|id| last_copy(host, id)).collect()
    }

    /// Returns the groups that have a server on `host`, and no running master.
    pub(crate) fn groups_without_master_at(&self, host: &str) -> Vec<u32> {
        let serves = |master: &String| self.info(master).is_some_and(|it| it.master.is_none());
        let groups = self.groups.iter();
        let endangered = groups.filter(|(_, group)| {
            let is_served = group.servers.first().is_some_and(serves) && !group.is_changing;
            !is_served && group.servers.iter().any(|it| host_of(it) == host)
        });
        endangered.map(|(id, _)| *id).collect()
    }
}

impl Planner<'_> {
    pub(super) fn is_lost(&self, addr: &str) -> bool {
        self.wanted.is_lost(host_of(addr))
    }

    /// Returns true if the host of `addr` was replaced or removed.
    pub(super) fn is_former(&self, addr: &str) -> bool {
        self.is_lost(addr) || self.wanted.is_removed(host_of(addr))
    }

    /// Returns true if an unlisted group ends with a removed host. A later group may have its id.
    pub(super) fn ends_with_host(&self, group: u32) -> bool {
        let (state, mut servers) = (self.state, self.state.servers(group).iter());
        let mut removed = self.wanted.cluster.iter().flat_map(|it| &it.removed);
        removed.any(|it| it.groups.contains(&group))
            && (state.slot_count(group) == 0 || servers.any(|it| self.is_former(it)))
    }

    /// Returns true for a silent proxy that will not return. One that answers on a removed host
    /// would register again, so the last `join` there removes it.
    fn is_former_proxy(&self, addr: &str, answers: bool) -> bool {
        let hosts = self.wanted.cluster.iter().flat_map(|it| &it.hosts);
        let mut emptied = hosts.filter(|it| it.replaces.contains(&it.address));
        let has_none = emptied.any(|it| it.is_named(host_of(addr)) && !it.has(Role::Proxy));
        self.is_lost(addr) || (!answers && (has_none || self.is_former(addr)))
    }

    /// Plans for the proxies and spares, and the zones of lost hosts. Servers and sentinels are
    /// removed in their turn.
    pub(super) fn remove_former_hosts(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for host in wanted.cluster.iter().flat_map(|it| it.lost_hosts()) {
            let host = host.to_string();
            let answer = state.answer_of(&host);
            for objection in answer.into_iter().chain(state.last_copies_at(&host)) {
                self.wait(objection);
            }
            if state.placement.zones.contains_key(&host) {
                self.plan.steps.push(Step::Zone { host, zone: None });
            }
        }
        let proxies = state.proxies.iter();
        let proxies = proxies.filter(|(addr, answers)| self.is_former_proxy(addr, **answers));
        let proxies = proxies.map(|it| Step::RemoveProxy { addr: it.0.clone() });
        let spares = state.placement.idle().filter(|it| self.is_former(it));
        let spares = spares.map(|it| Step::RemoveSpare { addr: it.clone() });
        let steps = Vec::from_iter(proxies.chain(spares));
        self.plan.steps.extend(steps);
    }

    /// A removed host keeps its zone, and so its role, while it has servers.
    pub(super) fn remove_former_zones(&mut self) {
        let hosts = self.state.placement.zones.keys();
        let removed = hosts.filter(|it| self.wanted.is_removed(it)).cloned();
        (self.plan.steps).extend(removed.map(|host| Step::Zone { host, zone: None }));
    }
}
