//! A cut link between two places, which an observer at a third one reveals.
//!
//! A *place* is a zone, or a host without one. The observers are the dashboard and the sentinels.

use std::collections::{BTreeMap, BTreeSet};

use super::observed::{Info, Observed, Poll, host};
use super::partitions::{POLLED_SECONDS, REACHED_MILLIS};
use super::{Code, Symptom};
use codis_core::api::Severity::Warning;
use codis_core::paths::monitored_group;

/// The symptoms that a cut link explains, if their object is on its far side.
const EXPLAINED: [Code; 6] = [
    Code::MasterDown,
    Code::ReplicaDown,
    Code::ProxyDown,
    Code::SentinelDown,
    Code::CoordinatorMemberDown,
    Code::StandbyBehind,
];

/// What one observer knows of one server.
struct Contact<'a> {
    observer: &'a str,
    server: &'a str,
    /// The server's last reply to it, in Unix seconds.
    at: i64,
    is_reached: bool,
    /// The server does not answer, and not only refuses a login.
    is_missed: bool,
}

/// A place that all observers at another one miss.
struct Cut<'a> {
    from: &'a str,
    to: &'a str,
    since: i64,
    /// The observers that have reached it since.
    witnesses: BTreeSet<&'a str>,
}

pub(super) fn check(seen: &Observed<'_>, symptoms: &mut Vec<Symptom>) {
    let hints = [Code::MasterDown, Code::MasterDownThere, Code::ReplicaDown];
    if !symptoms.iter().any(|it| hints.contains(&it.code)) {
        return;
    }
    let zones = seen.stats.placement.zones_of(&seen.stats.group.models);
    let is_zone = |place: &str| zones.values().any(|zone| *zone == place);
    let contacts = contacts(seen);
    let mut reported = BTreeSet::new();
    for cut in cuts(&contacts, &zones) {
        let is_there = |symptom: &Symptom| place(&zones, &symptom.finding.object) == cut.to;
        let is_wrong = |symptom: &Symptom| symptom.code == Code::HostDown && is_there(symptom);
        if !(is_zone(cut.from) && is_zone(cut.to) || symptoms.iter().any(is_wrong)) {
            continue;
        }
        let link = describe(&cut);
        symptoms.retain(|it| !is_wrong(it));
        for symptom in symptoms.iter_mut() {
            if EXPLAINED.contains(&symptom.code) && is_there(symptom) {
                symptom.causes.insert(0, link.finding.id.clone());
            }
        }
        if reported.insert(link.finding.id.clone()) {
            symptoms.push(link);
        }
    }
}

/// Returns the place of an address or a host. That of a zone is the zone.
fn place<'a>(zones: &BTreeMap<&'a str, &'a str>, name: &'a str) -> &'a str {
    let host = if zones.contains_key(name) {
        name
    } else {
        host(name)
    };
    zones.get(host).copied().unwrap_or(host)
}

fn describe(cut: &Cut<'_>) -> Symptom {
    let (from, to) = (cut.from, cut.to);
    let witnesses = Vec::from_iter(cut.witnesses.iter().copied()).join(", ");
    let object = format!("{}/{}", from.min(to), from.max(to));
    Symptom::new(Warning, Code::LinkDown, &object)
        .summary(format!(
            "The link between {from} and {to} is cut. {witnesses} can still reach {to}."
        ))
        .effect("Proxies cannot use the masters on the other side, and replicas there fall behind.")
        .advice("Repair the network. Do not replace a master that runs: that would lose writes.")
        .began(cut.since)
}

fn cuts<'a>(contacts: &[Contact<'a>], zones: &BTreeMap<&'a str, &'a str>) -> Vec<Cut<'a>> {
    let mut by_place: BTreeMap<&str, BTreeMap<&str, Vec<&Contact<'a>>>> = BTreeMap::new();
    for contact in contacts {
        let of_servers = by_place.entry(place(zones, contact.server)).or_default();
        let from = place(zones, contact.observer);
        of_servers.entry(from).or_default().push(contact);
    }
    let mut cuts = Vec::new();
    for (to, observers) in &by_place {
        for (from, own) in observers.iter().filter(|(from, _)| *from != to) {
            let since = own.iter().map(|it| it.at).max().unwrap_or_default();
            let others = observers.values().flatten();
            let later = others.filter(|it| it.is_reached && it.at > since + POLLED_SECONDS);
            let witnesses = BTreeSet::from_iter(later.map(|it| it.observer));
            if own.iter().all(|it| it.is_missed) && !witnesses.is_empty() {
                cuts.push(Cut {
                    from,
                    to,
                    since,
                    witnesses,
                });
            }
        }
    }
    cuts
}

fn contacts<'a>(seen: &Observed<'a>) -> Vec<Contact<'a>> {
    let (stats, mut contacts) = (seen.stats, Vec::new());
    // A sentinel may know a server by another address.
    let mut known: BTreeMap<&str, &str> = BTreeMap::new();
    for (server, poll) in &stats.group.stats {
        let last = poll.last.as_ref().and_then(|it| it.stats.get("run_id"));
        let names = [Some(server), poll.stats.get("run_id").or(last)];
        known.extend(names.into_iter().flatten().map(|it| (&**it, &**server)));
        let (at, is_reached, is_missed) = match stats.server_poll(server) {
            Poll::Pending => continue,
            Poll::Up(_) => (poll.unixtime, true, false),
            Poll::Down(down) => (down.since, false, !down.is_tls() && !down.is_login()),
        };
        contacts.extend(seen.facts.dashboards.first().map(|observer| Contact {
            observer,
            server,
            at,
            is_reached,
            is_missed,
        }));
    }
    for observer in &stats.sentinels.model.servers {
        let Some(poll) = stats.sentinel_poll(observer).up() else {
            continue;
        };
        let monitors = poll.sentinel.iter();
        let own = monitors.filter(|(name, _)| monitored_group(seen.facts.product, name).is_some());
        let instances = own.flat_map(|(_, it)| it.slaves.iter().chain([&it.master]));
        contacts.extend(instances.map(Info).filter_map(|fields| {
            let addr = format!("{}:{}", fields.text("ip"), fields.text("port"));
            let server = known.get(&*addr).or(known.get(fields.text("runid")))?;
            let silence: u64 = fields.text("last-ok-ping-reply").parse().ok()?;
            let has = |flag| fields.text("flags").split(',').any(|it| it == flag);
            Some(Contact {
                observer,
                server,
                at: poll.unixtime.saturating_sub_unsigned(silence / 1000),
                is_reached: silence < REACHED_MILLIS && !has("s_down") && !has("disconnected"),
                is_missed: has("s_down") && fields.number("last-ping-reply") >= REACHED_MILLIS,
            })
        }));
    }
    contacts
}
