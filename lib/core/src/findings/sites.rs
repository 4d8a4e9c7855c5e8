//! Standby zones: one that is behind, one that still has masters, and one that could take over.

use super::observed::Observed;
use super::symptom::quoted;
use super::{Code, Symptom, partitions};
use crate::api::Severity::{Critical, Warning};
use crate::api::ZoneRole;
use crate::model::Group;
use crate::sites::Role;

/// A standby zone may be so many seconds behind. `CodisStandbyBehind` has it too.
const BEHIND_SECONDS_MAX: u64 = 30;

pub(super) fn check(seen: &Observed<'_>, symptoms: &mut Vec<Symptom>) {
    if seen.stats.placement.standby_zones().next().is_none() {
        return;
    }
    let zones = ZoneRole::all_of(seen.stats, seen.facts.product);
    let standby = || zones.iter().filter(|zone| zone.role == Role::Standby);
    symptoms.extend(standby().filter_map(behind));
    symptoms.extend(standby().filter_map(|row| incomplete(seen, row)));
    symptoms.extend(standby().filter_map(switching));
    let Some(lost) = lost(seen, &zones) else {
        return;
    };
    let explained = [
        Code::HostDown,
        Code::MasterDown,
        Code::GroupLost,
        Code::StandbyBehind,
        Code::ZoneSwitching,
    ];
    for symptom in symptoms.iter_mut() {
        if explained.contains(&symptom.code) {
            symptom.causes.insert(0, lost.finding.id.clone());
        }
    }
    symptoms.push(lost);
}

fn behind(row: &ZoneRole) -> Option<Symptom> {
    let zone = &row.zone;
    let seconds = row.behind_seconds.filter(|it| *it > BEHIND_SECONDS_MAX)?;
    let symptom = Symptom::new(Warning, Code::StandbyBehind, zone)
        .summary(format!("Standby zone {zone} is {seconds} s behind."))
        .effect("A takeover would lose the writes of that time, and migrations wait.")
        .advice("Check the link to that zone, its bandwidth, and its replicas.")
        .admin("group list");
    Some(symptom)
}

/// Reports the groups that have no server in a standby zone. Other findings explain why the age
/// of a server is unknown.
fn incomplete(seen: &Observed<'_>, row: &ZoneRole) -> Option<Symptom> {
    let (placement, groups, zone) = (&seen.stats.placement, &seen.stats.group.models, &row.zone);
    let lacking = groups.iter().filter(|group| {
        let mut addrs = group.servers.iter().map(|server| &server.addr);
        row.unknown_groups.contains(&group.id)
            && !addrs.any(|addr| placement.zone_at(addr, groups) == Some(zone))
    });
    let gid = lacking.map(|group| group.id).next()?;
    let symptom = Symptom::new(Warning, Code::StandbyBehind, zone)
        .group(gid)
        .summary(format!("Standby zone {zone} has no copy of group {gid}."))
        .effect("A takeover would lose all keys of that group.")
        .advice("Add a server, then make it a replica.")
        .admin(format!("group add-server {gid} HOST:PORT"));
    Some(symptom)
}

fn switching(row: &ZoneRole) -> Option<Symptom> {
    let (zone, count) = (&row.zone, row.masters);
    (count > 0).then(|| {
        Symptom::new(Warning, Code::ZoneSwitching, zone)
            .summary(format!("Standby zone {zone} still has {count} masters."))
            .effect("Their writes wait for the other zones until they have moved.")
            .advice("They move once the replicas of the active zones are in sync. Check those.")
            .admin("group list")
    })
}

/// Reports groups of which only the servers in one other zone are left, unless a master elsewhere
/// still serves.
fn lost(seen: &Observed<'_>, zones: &[ZoneRole]) -> Option<Symptom> {
    let (placement, groups) = (&seen.stats.placement, &seen.stats.group.models);
    let is_down = |addr: &str| seen.stats.server_poll(addr).down().is_some();
    let is_up = |addr: &str| seen.stats.server_poll(addr).up().is_some();
    let could_take_over = |zone: &&str| {
        let is_there = |addr: &str| placement.zone_at(addr, groups) == Some(*zone);
        let is_lost = |group: &Group| {
            let mut servers = group.servers.iter().enumerate();
            let is_gone = servers.all(|(index, server)| {
                let is_standby = placement.role_at(&server.addr, groups) == Role::Standby;
                is_there(&server.addr) || is_down(&server.addr) || (is_standby && index > 0)
            });
            let mut addrs = group.servers.iter().map(|server| server.addr.as_str());
            is_gone
                && addrs.any(|addr| is_there(addr) && is_up(addr))
                && !partitions::may_serve(seen, group)
        };
        let elsewhere = groups.iter().filter(|group| {
            let master = group.servers.first();
            seen.slots_of(group.id) > 0 && master.is_some_and(|it| !is_there(&it.addr))
        });
        // Members there would be promoted without an operator.
        let needs_operator = |group: &Group| {
            let members = seen.in_sync_set(group.id).map(|set| &set.members);
            !members.into_iter().flatten().any(|addr| is_there(addr))
        };
        elsewhere.clone().any(needs_operator) && elsewhere.into_iter().all(is_lost)
    };
    let zone = zones.iter().map(|row| &*row.zone).find(could_take_over)?;
    let symptom = Symptom::new(Critical, Code::ZoneLost, "")
        .summary(format!(
            "The masters and their replicas are lost, and zone {zone} could take over."
        ))
        .effect("Requests for their slots fail.")
        .advice(
            "Restore the lost zone if you can. Otherwise this command shows what a takeover would \
             lose.",
        )
        .admin(format!("zone takeover {}", quoted(zone)));
    Some(symptom)
}
