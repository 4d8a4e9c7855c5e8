//! Plans the roles of zones (`docs/design/0053-standby-zones.md`).

use std::collections::BTreeSet;

use codis_core::addr::host_of;
use codis_core::sites::Role;
use codis_core::write_ack::WriteAck;

use super::{Permits, Planner};
use crate::apply::file::Description;
use crate::apply::state::State;
use crate::apply::step::Step;

/// Returns the state in which the zones and their roles are those after the plan.
pub(crate) fn future(wanted: &Description, state: &State, may: Permits) -> State {
    let mut future = state.clone();
    if let Some(zones) = &wanted.zones {
        let hosts = state.placement.host_zones().filter(|_| may.prune);
        hosts.for_each(|(host, _)| drop(future.placement.zones.remove(host)));
        future.placement.zones.extend(zones.clone());
    }
    if switched(wanted, state).is_some() {
        return future;
    }
    let roles = &wanted.roles;
    for (role, listed) in [
        (Role::Preferred, &roles.preferred),
        (Role::Standby, &roles.standby),
    ] {
        let Some(listed) = listed else {
            continue;
        };
        let present = state.placement.roles();
        for (zone, _) in present.filter(|it| may.prune && it.1 == role) {
            future.placement.set_role(zone, Role::Active);
        }
        (listed.iter()).for_each(|zone| future.placement.set_role(zone, role));
    }
    future
}

/// Returns a note if a switch or a takeover may be why the roles differ from the file.
///
/// Both commands leave one active zone, and make each other zone with servers a standby zone.
pub(crate) fn switched(wanted: &Description, state: &State) -> Option<String> {
    let present = BTreeSet::from_iter(state.placement.standby_zones());
    let listed = BTreeSet::from_iter(wanted.roles.standby.iter().flatten().map(String::as_str));
    let servers = state.groups.values().flat_map(|it| &it.servers);
    let used = BTreeSet::from_iter(servers.filter_map(|it| state.zone_at(it)));
    let (active, unlisted) = (&used - &present, &present - &listed);
    let mut preferred = wanted.roles.preferred.iter().flatten();
    let is_reversed = !unlisted.is_empty() && !listed.is_disjoint(&active);
    // With several active zones, a switch there and back leaves only one of them.
    let has_returned = !listed.is_empty()
        && listed.is_subset(&present)
        && active.len() == 1
        && !unlisted.is_disjoint(&used);
    let is_switched = is_reversed || has_returned || preferred.any(|it| present.contains(&**it));
    let zone = unlisted.first().filter(|_| is_switched)?;
    let back = match is_reversed {
        true => format!("zone switch {zone}"),
        false => format!("zone standby {zone} --unset"),
    };
    let present = Vec::from_iter(&present);
    Some(format!(
        "the roles of the zones stay unchanged, because they differ from the file as after a \
         switch or a takeover. To keep them, write standby = {present:?}, and list none of these \
         in `preferred`. To return to the file, run codis-admin {back}"
    ))
}

impl Planner<'_> {
    /// Returns the steps that give zones their future roles.
    fn role_steps(&self, is_due: impl Fn(&str, Role) -> bool) -> Vec<Step> {
        let (present, future) = (&self.state.placement, &self.future.placement);
        let zones = BTreeSet::from_iter(present.roles().chain(future.roles()).map(|it| it.0));
        let step = |zone: &str| {
            let (from, to) = (present.role(zone), future.role(zone));
            let step = Step::ZoneRole {
                zone: zone.to_owned(),
                from,
                to,
            };
            (from != to && is_due(zone, to) && !self.plan.steps.contains(&step)).then_some(step)
        };
        zones.into_iter().filter_map(step).collect()
    }

    /// Plans the zones of new standby hosts before their servers, so that no write waits for them.
    pub(super) fn prepare_standby(&mut self) {
        let (state, future) = (self.state, self.future);
        let servers = || state.groups.values().flat_map(|it| &it.servers);
        for (host, zone) in self.wanted.zones.iter().flatten() {
            let is_new = servers().all(|it| host_of(it) != host);
            if is_new && future.placement.role(zone) == Role::Standby {
                self.set_zone(host, zone);
            }
        }
        if state.write_ack == WriteAck::Sync && !state.sentinels.is_empty() {
            let is_new = |zone: &str| servers().all(|it| future.zone_at(it) != Some(zone));
            let steps = self.role_steps(|zone, to| to == Role::Standby && is_new(zone));
            self.plan.steps.extend(steps);
        }
    }

    /// Plans the end of the roles that would keep later steps from their servers or their mode.
    pub(super) fn activate_zones(&mut self) {
        let is_listed = |zone: &str| {
            let mut servers = self.wanted.groups.values().flatten();
            servers.any(|it| self.future.zone_at(it) == Some(zone))
        };
        let ends_sync = self.wanted.write_ack.is_some_and(|it| it != WriteAck::Sync);
        let steps =
            self.role_steps(|zone, to| to == Role::Active && (ends_sync || is_listed(zone)));
        self.plan.steps.extend(steps);
    }

    /// Plans the new roles. A standby zone needs the sentinels and the write mode first.
    pub(super) fn set_roles(&mut self) {
        let (wanted, state, future) = (self.wanted, self.state, self.future);
        let steps = self.role_steps(|_, to| to != Role::Active);
        self.plan.steps.extend(steps);
        let mode = wanted.write_ack.unwrap_or(state.write_ack);
        let is_changed =
            |it: &&str| mode != state.write_ack || state.placement.role(it) != Role::Standby;
        let changed = future.placement.standby_zones().find(is_changed);
        if let Some(zone) = changed.filter(|_| mode != WriteAck::Sync) {
            self.refuse(format!(
                "the standby zone {zone} needs write_ack = \"sync\" and `sentinels`: add them to \
                 the file"
            ));
        }
        for (group, servers) in &wanted.groups {
            let lacks = |zone: &&str| servers.iter().all(|it| future.zone_at(it) != Some(zone));
            let lacking = future.placement.standby_zones().filter(lacks);
            self.plan.notes.extend(lacking.map(|zone| {
                format!("warning: group {group} lists no server in the standby zone {zone}")
            }));
        }
        if let Some(note) = switched(wanted, state) {
            return self.plan.notes.push(note);
        }
        for (zone, role) in future.placement.roles() {
            let listed = match role {
                Role::Standby => &wanted.roles.standby,
                _ => &wanted.roles.preferred,
            };
            if listed.as_ref().is_some_and(|it| !it.contains(zone)) {
                self.prunes(&format!("the role {} of zone {zone}", role.as_str()));
            }
        }
    }

    /// Plans the end of the other roles, once the servers of those zones have left.
    pub(super) fn remove_roles(&mut self) {
        let steps = self.role_steps(|_, to| to == Role::Active);
        self.plan.steps.extend(steps);
    }
}
