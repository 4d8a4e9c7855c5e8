//! Plans the zones and the spares, and accounts for the replacements that the product has made.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;

use super::Planner;
use crate::apply::file::Description;
use crate::apply::state::{Info, State};
use crate::apply::step::Step;

impl Description {
    /// Returns the description in which spares stand in for the servers that they have replaced.
    /// So an unchanged file undoes no replacement.
    #[must_use]
    pub(crate) fn after_replacements(&self, state: &State) -> Self {
        let (mut wanted, placement) = (self.clone(), &state.placement);
        // A replaced server may have become a spare since.
        let mut spares = self.spares.clone().unwrap_or_default();
        let mut replaced = Vec::new();
        for (group, listed) in &mut wanted.groups {
            let joining = placement.replacing.get(group);
            let mut unlisted = state.servers(*group).to_vec();
            unlisted.retain(|it| !listed.contains(it) && joining.is_none_or(|j| j.spare != *it));
            let gone = placement.replaced.get(group);
            let gone = (listed.iter_mut()).filter(|it| gone.is_some_and(|all| all.contains(*it)));
            // A server that has joined last is the most likely to be a spare.
            for (server, stand_in) in gone.zip(unlisted.into_iter().rev()) {
                replaced.push(std::mem::replace(server, stand_in));
            }
            let joining = joining.filter(|it| !listed.contains(&it.spare));
            listed.extend(joining.map(|it| it.spare.clone()));
        }
        for spare in spares.iter().chain(&replaced) {
            let listed = state
                .group_of(spare)
                .and_then(|it| wanted.groups.get_mut(&it));
            if let Some(listed) = listed.filter(|it| !it.contains(spare)) {
                listed.push(spare.clone());
            }
        }
        // A spare that has served and was replaced in turn counts again once it runs without keys.
        let is_spent = |addr: &String| {
            let is_blank = |it: &Info| it.key_count() == 0 && it.master.is_none();
            placement.retired.contains_key(addr)
                || (placement.replaced.values().any(|all| all.contains(addr))
                    && !placement.spares.contains(addr)
                    && !state.info(addr).is_some_and(is_blank))
        };
        spares.retain(|it| state.group_of(it).is_none() && !is_spent(it));
        spares.extend(
            replaced
                .into_iter()
                .filter(|it| placement.spares.contains(it)),
        );
        wanted.spares = self.spares.as_ref().map(|_| spares);
        wanted
    }
}

impl Planner<'_> {
    /// Returns warnings about names that are probably mistyped.
    fn doubtful_zones(&self, zones: &BTreeMap<String, String>) -> Vec<String> {
        let others = self.wanted.sentinels.iter().chain(&self.wanted.spares);
        let listed = self.wanted.groups.values().chain(others).flatten();
        let known = BTreeSet::from_iter(listed.chain(&self.state.processes).map(|it| host_of(it)));
        let unknown = zones.iter().filter(|it| !known.contains(it.0.as_str()));
        let mut notes = Vec::from_iter(unknown.map(|(host, zone)| {
            format!(
                "warning: {host} of zone {zone} has no server, sentinel or proxy; write \
                 it as in their addresses"
            )
        }));
        let mut spellings = BTreeMap::new();
        for zone in BTreeSet::from_iter(zones.values()) {
            let plain = zone.to_lowercase().replace(['-', '_', '.'], "");
            let similar = spellings.insert(plain, zone);
            notes.extend(similar.map(|it| {
                format!(
                    "warning: {it} and {zone} count as two zones; give them one name if \
                 they fail together"
                )
            }));
        }
        notes
    }

    pub(super) fn set_zone(&mut self, host: &str, zone: &str) {
        let (host, zone) = (host.to_owned(), Some(zone.to_owned()));
        let step = Step::Zone { host, zone };
        if !step.is_done(self.state) && !self.plan.steps.contains(&step) {
            self.plan.steps.push(step);
        }
    }

    pub(super) fn set_zones(&mut self) {
        let (Some(wanted), present) = (&self.wanted.zones, &self.state.placement) else {
            return;
        };
        self.plan.notes.extend(self.doubtful_zones(wanted));
        for (host, zone) in wanted {
            self.set_zone(host, zone);
        }
        for (host, _) in present.host_zones().filter(|it| !wanted.contains_key(it.0)) {
            let is_former = self.wanted.is_lost(host) || self.wanted.is_removed(host);
            if !is_former && self.prunes(&format!("the zone of {host}")) {
                let (host, zone) = (host.to_owned(), None);
                self.plan.steps.push(Step::Zone { host, zone });
            }
        }
    }

    pub(super) fn change_spares(&mut self) {
        let (Some(wanted), present) = (&self.wanted.spares, &self.state.placement.spares) else {
            return;
        };
        for addr in wanted.iter().filter(|it| !present.contains(*it)).cloned() {
            let info = self.require(&addr);
            if info.is_some_and(|it| it.key_count() > 0 || it.master.is_some()) {
                self.refuse(format!(
                    "{addr} has keys or a master, so it cannot be a spare: if nothing needs it, \
                     run REPLICAOF NO ONE and FLUSHALL there"
                ));
            }
            self.plan.steps.push(Step::AddSpare { addr });
        }
        let mut servers = self.wanted.groups.values().flatten().collect::<Vec<_>>();
        servers.extend(wanted);
        for addr in present.iter().filter(|it| !servers.contains(it)).cloned() {
            if !self.is_former(&addr) && self.prunes(&format!("spare {addr}")) {
                self.plan.steps.push(Step::RemoveSpare { addr });
            }
        }
    }
}
