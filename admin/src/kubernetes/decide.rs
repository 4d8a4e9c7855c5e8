//! Decides which pod of a set may be replaced now. Nothing here does I/O.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::time::Duration;

use codis_core::addr::host_of;
use codis_core::api::Status;
use jiff::Timestamp;

use super::release::{Pod, Set};
use crate::spare::{self, Kind, Process};

/// A pod that has been unready for this long is not just restarting.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// The status of the product, or why there is none.
type Product<'a> = Result<&'a Status, &'a str>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next<'a> {
    /// All pods are up to date and ready.
    Done,
    Wait(String),
    /// Replace the pod if the disruption budget allows it.
    Evict(&'a Pod),
    /// Replace a stuck pod, although the budget is used up.
    Delete(&'a Pod),
}

/// Returns what each set needs next.
///
/// Ready servers wait for the update of the sentinels. Each stop of a server takes an election,
/// which is slow while a sentinel is missing.
pub(crate) fn round<'a>(sets: &[&'a Set], product: Product<'_>, now: Timestamp) -> Vec<Next<'a>> {
    let is_busy = |set: &&Set| set.component == "sentinel" && next(set, product, now) != Next::Done;
    let are_sentinels_busy = sets.iter().any(is_busy);
    let decide = |set: &&'a Set| match next(set, product, now) {
        Next::Evict(pod) if are_sentinels_busy && set.group().is_some() && pod.is_ready() => {
            Next::Wait("the servers wait until all sentinels are updated and ready".to_owned())
        }
        next => next,
    };
    sets.iter().map(decide).collect()
}

fn next<'a>(set: &'a Set, product: Product<'_>, now: Timestamp) -> Next<'a> {
    let name = &set.id.name;
    if !set.is_observed {
        return Next::Wait(format!("Kubernetes has not processed {name} yet"));
    }
    let is_stuck = |pod: &Pod| pod.unready_since.is_some_and(|it| it + STUCK_AFTER <= now);
    let mut outdated = Vec::from_iter(
        set.pods
            .iter()
            .filter(|it| it.is_outdated && !it.is_stopping),
    );
    if let Some(pod) = outdated.iter().find(|it| is_stuck(it) && !it.is_running) {
        return Next::Delete(pod);
    }
    if let Some(pod) = set.pods.iter().find(|it| it.is_stopping) {
        return Next::Wait(stopping(pod));
    }
    if !set.pods.iter().map(|it| it.ordinal).eq(0..set.replicas) {
        return Next::Wait(format!("{name} does not have {} pods yet", set.replicas));
    }
    let leads = |pod: &Pod| product.is_ok_and(|it| process(set, pod).leads(it));
    outdated.sort_by_key(|it| (it.is_ready(), leads(it), Reverse(it.ordinal)));
    let is = |pod: &Pod, state: &str| product.is_ok_and(|it| has_state(it, &pod.host, state));
    let mut starting = set
        .pods
        .iter()
        .filter(|it| !it.is_outdated && !it.is_ready());
    // A new pod that answers may be waiting for this one.
    if let Some(pod) = outdated.iter().find(|it| is_stuck(it) && is(it, "down"))
        && starting.clone().all(|it| is(it, "up"))
    {
        return Next::Delete(pod);
    }
    // Until a new pod is ready, the revision may be broken.
    if let Some(pod) = starting.next() {
        let is_lost_master = set.group().is_some() && leads(pod) && is(pod, "down");
        return Next::Wait(match outdated.iter().find(|it| is(it, "up")) {
            Some(replica) if is_lost_master && is_stuck(pod) => unpromoted(pod, replica),
            _ => unready(pod),
        });
    }
    let Some(&first) = outdated.first() else {
        return Next::Done;
    };
    // A pod that is cut off may still be ready, and is then the only one that can be spared.
    let mut candidates = outdated
        .iter()
        .filter(|it| it.is_ready() == first.is_ready());
    let spare = candidates.find(|it| check_spare(set, it, product).is_ok());
    let pod = spare.copied().unwrap_or(first);
    if let Err(reason) = check_spare(set, pod, product) {
        let advice = match is_stuck(pod) {
            true => "; delete it if it cannot recover with its old template",
            false => "",
        };
        return Next::Wait(format!(
            "{} must not stop yet: {reason}{advice}",
            pod.id.name
        ));
    }
    match outdated.iter().find(|it| it.id != pod.id && !it.is_ready()) {
        _ if is_stuck(pod) => Next::Delete(pod),
        Some(other) => Next::Wait(unready(other)),
        None => Next::Evict(pod),
    }
}

pub(crate) fn stopping(pod: &Pod) -> String {
    format!("{} is stopping", pod.id.name)
}

fn unready(pod: &Pod) -> String {
    format!("{} is not ready", pod.id.name)
}

/// The replica may have the only copy in its memory, so the operator decides.
fn unpromoted(master: &Pod, replica: &Pod) -> String {
    let (master, replica) = (&master.id.name, &replica.id.name);
    format!(
        "the master {master} is down, and {replica} does not take over: see codis-admin status. If \
         its outdated settings are the cause and include appendonly yes, run: kubectl delete pod \
         {replica}"
    )
}

/// Returns true if the last poll of the server, sentinel or proxy at a host had this result.
fn has_state(status: &Status, host: &str, state: &str) -> bool {
    let servers = status.groups.iter().flat_map(|it| &it.servers);
    let servers = servers.map(|it| (&it.addr, &it.health));
    let sentinels = status.sentinels.iter().map(|it| (&it.addr, &it.health));
    let proxies = status.proxies.iter().map(|it| (&it.admin_addr, &it.health));
    let mut all = servers.chain(sentinels).chain(proxies);
    all.any(|(addr, health)| host_of(addr) == host && health.state == state)
}

fn process<'a>(set: &Set, pod: &'a Pod) -> Process<'a> {
    let kind = match set.component.as_str() {
        "sentinel" => Kind::Sentinel,
        "etcd" => Kind::Etcd,
        "dashboard" => Kind::Dashboard,
        "proxy" => Kind::Proxy,
        _ => Kind::Replica,
    };
    Process {
        host: &pod.host,
        kind,
        group: set.group(),
        is_alone: true,
    }
}

/// Returns why the product needs a pod. Readiness lags, by a minute if a node is lost.
fn check_spare(set: &Set, pod: &Pod, product: Product<'_>) -> Result<(), String> {
    match set.replicas {
        1 => Ok(()),
        _ => spare::check_spare(process(set, pod), product),
    }
}
