//! Hosts and zones that have too much of the product, and members of the coordinator that are down.
//!
//! The first depend only on where processes are, and not on which of them answer.

use std::collections::{BTreeMap, BTreeSet};

use super::observed::{Observed, host};
use super::{Code, Symptom};
use codis_core::api::Severity::{Info, Warning};

/// The most groups that a summary names.
const GROUPS_NAMED: usize = 8;

/// A member of the coordinator, as `coordinator_addr` lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorMember {
    /// Its address for clients.
    pub addr: String,
    /// It has served the last request, or has not been tried yet.
    pub is_up: bool,
}

/// The places that fail as a whole: all hosts, or all zones.
struct Places<'a> {
    code: Code,
    /// The place of each host that has one.
    of_host: BTreeMap<&'a str, &'a str>,
    names: BTreeSet<&'a str>,
}

/// Processes of one kind, of which `needed` must survive.
struct Peers<'a> {
    kind: Kind,
    addrs: Vec<&'a str>,
    needed: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Group(u32),
    Sentinels,
    Coordinator,
    Proxies,
}

/// Peers of which too few would survive the loss of a place.
struct Crowd<'a> {
    kind: Kind,
    place: &'a str,
    /// One of them in that place, and a better place for it.
    better: Option<(&'a str, &'a str)>,
}

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let (stats, members) = (seen.stats, seen.facts.coordinators);
    let addrs = seen.processes().map(|it| it.0);
    let addrs = addrs.chain(members.iter().map(|it| it.addr.as_str()));
    let addrs = addrs.chain(stats.placement.spares.iter().map(String::as_str));
    let hosts: BTreeSet<&str> = addrs.map(host).collect();
    let mut zones = stats.placement.zones_of(&stats.group.models);
    zones.retain(|it, _| hosts.contains(it));
    let hosts = Places::new(Code::SharedHost, hosts.iter().map(|it| (*it, *it)));
    let zones = Places::new(Code::SharedZone, zones);

    let (mut on_hosts, mut in_zones) = (Vec::new(), Vec::new());
    for peers in peers(seen) {
        let before = on_hosts.len();
        on_hosts.extend(hosts.crowds(&peers));
        // The finding of a host says it already.
        if on_hosts.len() == before {
            in_zones.extend(zones.crowds(&peers));
        }
    }
    out.extend(hosts.symptoms(on_hosts));
    out.extend(zones.symptoms(in_zones));
    let down = members.iter().filter(|it| !it.is_up && members.len() > 1);
    out.extend(down.map(|it| member_down(&it.addr)));
}

/// Returns the sets of processes. Other findings report one that is too small for any placement.
fn peers<'a>(seen: &Observed<'a>) -> Vec<Peers<'a>> {
    let stats = seen.stats;
    let of = |kind, addrs: Vec<&'a str>, needed| Peers {
        kind,
        addrs,
        needed,
    };
    let groups = stats.group.models.iter();
    let groups = groups.filter(|it| seen.slots_of(it.id) > 0).map(|group| {
        let addrs = group.servers.iter().map(|it| it.addr.as_str());
        of(Kind::Group(group.id), addrs.collect(), 1)
    });
    let sentinels = Vec::from_iter(stats.sentinels.model.servers.iter().map(String::as_str));
    let votes = sentinels.len() / 2 + 1;
    let proxies = stats.proxy.models.iter().map(|it| it.admin_addr.as_str());
    let mut all = Vec::from_iter(groups);
    all.push(of(Kind::Sentinels, sentinels, votes));
    all.push(of(Kind::Proxies, proxies.collect(), 1));
    all.retain(|it| it.addrs.len() > it.needed);
    let members = Vec::from_iter(seen.facts.coordinators.iter().map(|it| it.addr.as_str()));
    let majority = members.len() / 2 + 1;
    all.push(of(Kind::Coordinator, members, majority));
    all
}

impl<'a> Places<'a> {
    fn new(code: Code, of_host: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let of_host = BTreeMap::from_iter(of_host);
        let names = of_host.values().copied().collect();
        Self {
            code,
            of_host,
            names,
        }
    }

    fn crowds(&self, peers: &Peers<'a>) -> Vec<Crowd<'a>> {
        let mut places: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for addr in &peers.addrs {
            if let Some(place) = self.of_host.get(host(addr)) {
                places.entry(place).or_default().push(addr);
            }
        }
        let all = peers.addrs.len();
        let survives = |lost: usize| all - lost >= peers.needed;
        let crowded = places.iter().filter(|it| !survives(it.1.len()));
        let crowd = |(place, addrs): (&&'a str, &Vec<&'a str>)| {
            let emptiest = self.names.iter();
            let emptiest = emptiest.min_by_key(|it| places.get(*it).map_or(0, Vec::len));
            let can_spread = survives(all.div_ceil(self.names.len()));
            let better = addrs.last().copied().zip(emptiest.copied());
            Crowd {
                kind: peers.kind,
                place,
                better: better.filter(|_| can_spread),
            }
        };
        crowded.map(crowd).collect()
    }

    /// Returns one symptom for each kind in a place, where all groups are one kind.
    fn symptoms(&self, mut crowds: Vec<Crowd<'_>>) -> Vec<Symptom> {
        let group = |it: &Crowd<'_>| match it.kind {
            Kind::Group(id) => Some(id),
            Kind::Sentinels | Kind::Coordinator | Kind::Proxies => None,
        };
        crowds.sort_by_key(|it| (it.place, it.better.is_none()));
        let alike = crowds.chunk_by(|a, b| a.place == b.place && group(a).and(group(b)).is_some());
        let symptom = |crowds: &[Crowd<'_>]| {
            let groups = Vec::from_iter(crowds.iter().filter_map(group));
            let mut symptom = self.symptom(&crowds[0], &groups);
            symptom.finding.groups = groups;
            symptom
        };
        alike.map(symptom).collect()
    }

    fn symptom(&self, crowd: &Crowd<'_>, groups: &[u32]) -> Symptom {
        let place = crowd.place;
        let mut ids = Vec::from_iter(groups.iter().take(GROUPS_NAMED).map(u32::to_string));
        ids.extend((groups.len() > GROUPS_NAMED).then(|| "…".to_owned()));
        let ids = ids.join(", ");
        let severity = crowd.better.map_or(Info, |_| Warning);
        let symptom = Symptom::new(severity, self.code, place);
        let symptom = match crowd.kind {
            Kind::Group(_) => symptom
                .summary(format!(
                    "Losing {place} would take all copies of group {ids}."
                ))
                .effect("Those keys would be unavailable, or lost."),
            Kind::Sentinels => symptom
                .summary(format!(
                    "Losing {place} would take a majority of the sentinels."
                ))
                .effect("No master could be replaced, and proxies would get no leases."),
            Kind::Coordinator => symptom
                .summary(format!(
                    "Losing {place} would take a majority of the coordinator."
                ))
                .effect("Nothing could be changed, and no server would be replaced."),
            Kind::Proxies => symptom
                .summary(format!("Losing {place} would take all proxies."))
                .effect("No client would be served."),
        };
        let Some((addr, other)) = crowd.better else {
            return symptom
                .advice("No other placement would help. That takes more hosts or zones.");
        };
        let symptom = symptom.advice(format!(
            "Move {addr} to {other}: add its successor there, and then remove it."
        ));
        match crowd.kind {
            Kind::Group(gid) => symptom.admin(format!("group add-server {gid} HOST:PORT")),
            Kind::Sentinels => symptom.admin("sentinel add HOST:PORT"),
            Kind::Coordinator | Kind::Proxies => symptom,
        }
    }
}

fn member_down(addr: &str) -> Symptom {
    Symptom::new(Warning, Code::CoordinatorMemberDown, addr)
        .summary(format!("Member {addr} of the coordinator does not answer."))
        .effect("Without a majority of its members, nothing can be changed.")
        .advice(
            "Start it. No spare replaces it: if its host is lost, follow \"A lost host\" in the \
             runbook.",
        )
}
