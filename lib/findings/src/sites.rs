//! Standby zones: one that is behind, one that still has masters, and one that could take over.

use super::observed::{Info, Observed, host};
use super::{Code, Symptom, partitions};
use codis_core::api::Severity::{Critical, Warning};
use codis_core::api::{ZoneRole, seconds_behind};
use codis_core::escape::shell_word;
use codis_core::model::Group;
use codis_core::sites::Role;

/// A standby zone may be so many seconds behind. `CodisStandbyBehind` has it too.
const BEHIND_SECONDS_MAX: u64 = 30;
/// The polls of the sentinels and of the dashboard can add this much to an age.
const SAMPLE_SECONDS: i64 = 4;
pub(super) const LINK_ADVICE: &str =
    "Check the link to that zone, its bandwidth, and its replicas.";

pub(super) fn check(seen: &Observed<'_>, symptoms: &mut Vec<Symptom>) {
    if seen.stats.placement.standby_zones().next().is_none() {
        return;
    }
    let zones = ZoneRole::all_of(seen.stats, seen.facts.product);
    let standby = || zones.iter().filter(|zone| zone.role == Role::Standby);
    symptoms.extend(standby().filter_map(behind));
    for missing in standby().filter_map(|row| incomplete(seen, row)) {
        // Its own advice would move an active copy to the standby.
        let is_crowded =
            |it: &&mut Symptom| it.code == Code::SharedZone && !it.finding.groups.is_empty();
        for symptom in symptoms.iter_mut().filter(is_crowded) {
            symptom.causes.insert(0, missing.finding.id.clone());
        }
        symptoms.push(missing);
    }
    symptoms.extend(standby().filter_map(|row| barred(seen, row)));
    symptoms.extend(standby().filter_map(switching));
    symptoms.extend(unzoned(seen));
    let Some(lost) = lost(seen, &zones) else {
        return;
    };
    let explained = [
        Code::HostDown,
        Code::MasterDown,
        Code::GroupLost,
        Code::CopyInDoubt,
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

pub(super) fn is_standby(seen: &Observed<'_>, addr: &str) -> bool {
    (seen.stats.placement).role_at(addr, &seen.stats.group.models) == Role::Standby
}

/// Returns true if the sentinels show that a replica has the last writes of its lost master.
pub(super) fn was_current(seen: &Observed<'_>, group: &Group, addr: &str) -> bool {
    let master = group.servers.first();
    let down = master.and_then(|it| seen.stats.server_poll(&it.addr).down());
    let age = seconds_behind(seen.stats, seen.facts.product, group, |it| it == addr);
    let until = age.map(|it| seen.facts.now.saturating_sub_unsigned(it));
    (until.zip(down)).is_some_and(|(until, down)| until + SAMPLE_SECONDS >= down.since)
}

/// Iterates over the standby replicas of a group.
pub(super) fn standbys<'a>(seen: &Observed<'_>, group: &'a Group) -> impl Iterator<Item = &'a str> {
    let replicas = group.servers.iter().skip(1).map(|it| it.addr.as_str());
    replicas.filter(|it| is_standby(seen, it))
}

/// Compares the offsets of two replicas; `None` if they do not refer to one stream.
fn is_ahead(one: Info<'_>, other: Info<'_>) -> Option<bool> {
    let offset = |it: Info<'_>| it.number("slave_repl_offset");
    (one.text("master_replid") == other.text("master_replid")).then(|| offset(one) > offset(other))
}

/// Returns true if a replica is outside the in-sync set, and a standby probably has more.
pub(super) fn is_outrun(seen: &Observed<'_>, group: &Group, addr: &str) -> bool {
    let members = seen.in_sync_set(group.id).map(|set| &set.members);
    let is_member = members.into_iter().flatten().any(|it| it == addr);
    let Some(own) = seen.stats.server_poll(addr).up().filter(|_| !is_member) else {
        return false;
    };
    let is_active = !is_standby(seen, addr);
    let mut others = standbys(seen, group).filter_map(|it| seen.stats.server_poll(it).up());
    others.any(|it| is_ahead(it, own).unwrap_or(is_active && it.keys() >= own.keys()))
}

/// Changes the advice to promote `replica` by force, if that may overwrite a standby that is silent
/// or has another stream.
pub(super) fn warn(seen: &Observed<'_>, group: &Group, replica: &str, symptom: Symptom) -> Symptom {
    let info = |addr: &str| seen.stats.server_poll(addr).up();
    let is_in_doubt = |standby: &&str| match info(standby).zip(info(replica)) {
        Some((theirs, own)) => theirs.has_keys() && is_ahead(theirs, own).is_none(),
        None => true,
    };
    let doubted = standbys(seen, group).find(is_in_doubt);
    let Some(standby) = doubted.filter(|_| !is_standby(seen, replica)) else {
        return symptom;
    };
    let mut symptom = symptom.advice(format!(
        "Start the master, or check the standby replica {standby}: it may have later writes, which \
         the promotion of another replica would overwrite."
    ));
    if !seen.has_keys(replica) {
        symptom.finding.last_resort.clear();
    }
    symptom
}

/// Reports a group whose servers in a standby zone all have priority 0, which no force overrides.
fn barred(seen: &Observed<'_>, row: &ZoneRole) -> Option<Symptom> {
    let (placement, groups, zone) = (&seen.stats.placement, &seen.stats.group.models, &row.zone);
    let is_barred = |addr: &str| {
        let info = seen.stats.server_poll(addr).up();
        info.is_some_and(|it| it.text("slave_priority") == "0")
    };
    let (gid, addr) = groups.iter().find_map(|group| {
        let addrs = group.servers.iter().map(|server| server.addr.as_str());
        let mut there = addrs.filter(|addr| placement.zone_at(addr, groups) == Some(zone));
        let first = there.clone().next()?;
        there.all(is_barred).then_some((group.id, first))
    })?;
    let symptom = Symptom::new(Warning, Code::StandbyBehind, zone)
        .group(gid)
        .summary(format!(
            "The servers of group {gid} in standby zone {zone} have priority 0."
        ))
        .effect("A switch or a takeover could not promote them.")
        .advice("Give one of them another replica-priority, also in its config file.")
        .redis_cli(addr, "CONFIG SET replica-priority 100");
    Some(symptom)
}

/// Reports the first host with a server that is in no zone.
fn unzoned(seen: &Observed<'_>) -> Option<Symptom> {
    let (placement, groups) = (&seen.stats.placement, &seen.stats.group.models);
    let mut servers = groups.iter().flat_map(|group| &group.servers);
    let server = servers.find(|it| placement.zone_at(&it.addr, groups).is_none())?;
    let host = host(&server.addr);
    let symptom = Symptom::new(Warning, Code::StandbyBehind, host)
        .summary(format!("Host {host} has a server, but is in no zone."))
        .effect("Writes wait for that server, and a switch or a takeover is refused.")
        .advice("Put the host into the zone of its site.")
        .admin(format!("host zone {} ZONE", shell_word(host)));
    Some(symptom)
}

/// Returns true if a failover from `master` may have been a takeover after `zone skip`.
pub(super) fn may_lack_slots(seen: &Observed<'_>, master: &str) -> bool {
    seen.stats.placement.skip().is_some() && is_standby(seen, master)
}

fn behind(row: &ZoneRole) -> Option<Symptom> {
    let zone = &row.zone;
    let seconds = row.behind_seconds.filter(|it| *it > BEHIND_SECONDS_MAX)?;
    let symptom = Symptom::new(Warning, Code::StandbyBehind, zone)
        .summary(format!("Standby zone {zone} is {seconds} s behind."))
        .effect("A takeover would lose the writes of that time, and migrations wait.")
        .advice(LINK_ADVICE)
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
    let is_emptied = |group: &Group, addr: &str| {
        let set = seen.in_sync_set(group.id);
        is_up(addr)
            && !seen.has_keys(addr)
            && set.is_none_or(|it| !it.members.iter().any(|it| it == addr))
    };
    let could_take_over = |zone: &&str| {
        let is_there = |addr: &str| placement.zone_at(addr, groups) == Some(*zone);
        let is_lost = |group: &Group| {
            let mut servers = group.servers.iter().enumerate();
            let is_gone = servers.all(|(index, server)| {
                let is_useless = is_standby(seen, &server.addr) || is_emptied(group, &server.addr);
                is_there(&server.addr) || is_down(&server.addr) || (is_useless && index > 0)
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
        .admin(format!("zone takeover {}", shell_word(zone)));
    Some(symptom)
}
