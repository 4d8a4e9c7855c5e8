//! The proxies: whether they answer, and what they report about themselves.

use std::collections::BTreeMap;

use super::observed::{Observed, Poll};
use super::sentinels::Quorum;
use super::symptom::group_name;
use super::{Code, Symptom, masters};
use codis_core::api::Severity::{Critical, Warning};
use codis_core::api::{Problem, ProxyStats};
use codis_core::escape::shell_word;
use codis_core::model::{Group, Proxy};
use codis_core::stamp::UNWITNESSED;

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let (stats, all) = (seen.stats, &seen.stats.proxy.models);
    let add = |symptom: Symptom| {
        symptom
            .advice("Start a proxy and register it.")
            .admin("proxy add HOST:11080")
    };
    let may_serve = |proxy: &&Proxy| match stats.proxy_poll(proxy) {
        Poll::Pending => true,
        Poll::Down(_) => false,
        Poll::Up(figures) => figures.online,
    };
    let serving = all.iter().filter(may_serve).count();
    if all.is_empty() {
        out.push(add(Symptom::new(Critical, Code::NoProxy, "")
            .summary("There is no proxy.")
            .effect("Clients cannot connect.")));
    } else if all.len() == 1 && serving == 1 {
        out.push(add(Symptom::new(Warning, Code::OneProxy, "")
            .summary("There is only one proxy.")
            .effect("If it dies, clients cannot connect.")));
    }
    let quorum = Quorum::of(seen);
    let mut reports = stats.proxy.stats.values().flat_map(|it| &it.stats);
    let has_leases = reports.any(|it| !it.sentinels.leases.is_empty());
    // What several proxies report is one finding, under the first of them.
    let mut first_failing = BTreeMap::new();
    let mut first_unfenced = None;
    for proxy in all {
        let addr = proxy.admin_addr.as_str();
        let unavailable = || {
            let (severity, effect) = match serving {
                0 => (Critical, "Clients cannot connect."),
                _ => (Warning, "Its clients must connect to another proxy."),
            };
            Symptom::new(severity, Code::ProxyDown, addr).effect(effect)
        };
        match stats.proxy_poll(proxy) {
            Poll::Pending => {}
            Poll::Down(down) => out.push(
                reinit(unavailable(), proxy)
                    .summary(format!("Proxy {addr} does not answer."))
                    .advice("Start it. If it runs but stays offline, send it the slots again.")
                    .down(addr, down),
            ),
            Poll::Up(figures) => {
                out.extend((!figures.online).then(|| {
                    resend(seen, unavailable(), proxy)
                        .summary(format!("Proxy {addr} is not online."))
                        .with_problem(offline(addr))
                        .needs_new_poll()
                }));
                for problem in reported(figures) {
                    let kind = (problem.group, problem.reason.clone());
                    let first = *first_failing.entry(kind).or_insert(addr);
                    out.push(shared(fails(seen, &quorum, proxy, problem), first));
                }
                out.extend(behind(seen, proxy, figures));
                out.extend(unfollowing(addr, figures));
                let unreached = figures.sentinels.unreached.iter();
                out.extend(unreached.map(|(replica, error)| misses_replica(addr, replica, error)));
                out.extend(stale_users(addr, figures));
                if has_leases && figures.online && !figures.fenced {
                    out.push(shared(not_fenced(addr), first_unfenced.get_or_insert(addr)));
                }
            }
        }
    }
}

fn offline(addr: &str) -> Problem {
    let text = "it is not online, so it refuses its clients (codis-admin status)";
    Problem {
        proxy: addr.to_owned(),
        ..Problem::new(Problem::WRITES_FAIL, "proxy-offline", 0, text)
    }
}

/// Makes the symptom a consequence of the same symptom at the proxy `first`.
fn shared(symptom: Symptom, first: &str) -> Symptom {
    let code = symptom.code;
    match symptom.finding.object == first {
        true => symptom,
        false => symptom.caused_by(code, first),
    }
}

fn reinit(symptom: Symptom, proxy: &Proxy) -> Symptom {
    symptom
        .advice("Send it the slots again.")
        .admin(format!("proxy resync {}", shell_word(&proxy.token)))
}

/// Like [`reinit`], unless the dashboard withholds the slots.
fn resend(seen: &Observed<'_>, symptom: Symptom, proxy: &Proxy) -> Symptom {
    let report = seen.stats.proxy.stats.get(&proxy.token);
    if report.is_none_or(|it| it.slots_error != UNWITNESSED) {
        return reinit(symptom, proxy);
    }
    let addr = &proxy.admin_addr;
    let symptom = symptom.summary(format!("The dashboard sends no slots to proxy {addr} yet."));
    if seen.facts.are_records_unconfirmed {
        return symptom
            .advice("Confirm the records first.")
            .caused_by(Code::RecordsUnconfirmed, "");
    }
    symptom
        .advice("Start the sentinels that do not answer. They must confirm the records first.")
        .caused_by(Code::NoQuorum, "")
}

/// Returns the problems that a proxy reports. An older one reports only its leases.
fn reported(figures: &ProxyStats) -> impl Iterator<Item = Problem> {
    let leases = figures.sentinels.leases.iter();
    let lost = leases.filter(|(_, state)| *state == "lost" && figures.ready.is_none());
    let lost = lost.filter_map(|(group, _)| group.parse().ok());
    let problem = |group| Problem::new(Problem::WRITES_FAIL, "no-lease", group, "no lease");
    figures.problems.iter().cloned().chain(lost.map(problem))
}

fn fails(seen: &Observed<'_>, quorum: &Quorum<'_>, proxy: &Proxy, problem: Problem) -> Symptom {
    let (addr, gid) = (&proxy.admin_addr, problem.group);
    let mut problem = Problem {
        proxy: addr.clone(),
        ..problem
    };
    let mut symptom = Symptom::new(Critical, Code::ProxyFails, addr)
        .summary(format!("Writes through proxy {addr} fail."))
        .effect("Its clients get errors.")
        .advice("Remove the cause that the detail names.")
        .detail(&problem.text)
        .needs_new_poll();
    if problem.reason == "proxy-full" {
        symptom = symptom.caused_by(Code::ConnectionsFull, addr);
    }
    let group = seen.stats.group.models.iter().find(|it| it.id == gid);
    if let Some(master) = group.and_then(|it| it.servers.first()) {
        // The text continues if the master has answered the sentinels meanwhile.
        let is_unanswered = problem
            .text
            .ends_with(&format!("({})", Problem::UNANSWERED));
        if is_unanswered && masters::may_be_busy(seen, gid) {
            return masters::busy(gid, &master.addr);
        }
        symptom = symptom
            .group(gid)
            .caused_by(Code::GroupLost, &group_name(gid))
            .caused_by(Code::MasterDown, &master.addr)
            .caused_by(Code::MasterRefuses, &master.addr)
            .caused_by(Code::MasterElsewhere, &group_name(gid));
        symptom = match problem.reason.as_str() {
            "maxmemory" => symptom.caused_by(Code::MemoryFull, &master.addr),
            "misconf" => symptom.caused_by(Code::SaveFails, &master.addr),
            "noreplicas" => symptom
                .caused_by(Code::TooFewReplicas, &group_name(gid))
                .caused_by(Code::SaveFails, &master.addr),
            _ => symptom,
        };
    }
    let silent = quorum.first_silent.filter(|_| quorum.lacks_majority());
    if let Some(silent) = silent.filter(|_| problem.reason == "no-lease") {
        let (answering, all) = (quorum.answering, quorum.all);
        problem.text = format!(
            "no lease: {answering} of {all} sentinels answer. Start the others, or remove those \
             that are permanently gone (codis-admin sentinel remove {} --force)",
            shell_word(silent)
        );
        symptom = symptom.caused_by(Code::NoQuorum, "");
    }
    symptom.with_problem(problem)
}

fn behind(seen: &Observed<'_>, proxy: &Proxy, figures: &ProxyStats) -> Option<Symptom> {
    let addr = &proxy.admin_addr;
    let error = &seen.stats.proxy.stats.get(&proxy.token)?.slots_error;
    // `switched` stays set until the next fill, and a proxy with the right masters needs none.
    let differs = |group: &Group| {
        let held = figures.sentinels.masters.get(&group.id.to_string());
        let both = held.zip(group.servers.first());
        seen.slots_of(group.id) > 0 && both.is_some_and(|(held, master)| *held != master.addr)
    };
    let has_other_master =
        figures.sentinels.switched && seen.stats.group.models.iter().any(differs);
    (!error.is_empty() || has_other_master).then(|| {
        let symptom = Symptom::new(Warning, Code::ProxyBehind, addr)
            .summary(format!(
                "Proxy {addr} has different routes than the dashboard."
            ))
            .effect("Its clients may get errors for slots that have migrated.");
        resend(seen, symptom, proxy).detail(error).needs_new_poll()
    })
}

fn unfollowing(addr: &str, figures: &ProxyStats) -> Option<Symptom> {
    let sentinels = figures.sentinels.servers.iter();
    let errors = sentinels.map(|it| figures.sentinels.unfollowed.get(it));
    let error = *errors.collect::<Option<Vec<_>>>()?.first()?;
    let rejections = ["NOAUTH", "WRONGPASS", "NOPERM", "authentication failed"];
    let symptom = Symptom::new(Warning, Code::ProxyUnfollowing, addr)
        .summary(format!("Proxy {addr} is connected to no sentinel."))
        .effect("While no dashboard runs, it does not switch to a new master.")
        .advice(match rejections.iter().any(|it| error.contains(it)) {
            true => "Set sentinel_auth_pass (and sentinel_auth_user) in its proxy.toml.",
            false => "Check the network from the proxy to the sentinels.",
        });
    let symptom = symptom.detail(error).caused_by(Code::NoQuorum, "");
    Some(symptom.caused_by(Code::ProxyFails, addr).needs_new_poll())
}

fn misses_replica(addr: &str, replica: &str, error: &str) -> Symptom {
    Symptom::new(Warning, Code::ProxyMissesReplica, addr)
        .summary(format!(
            "Proxy {addr} receives no confirmations from replica {replica}."
        ))
        .effect("Its writes are slower, because the sentinels confirm them.")
        .advice("Check the network from the proxy to that replica, and its rights there.")
        .detail(error)
        .caused_by(Code::ReplicaDown, replica)
        .needs_new_poll()
}

fn stale_users(addr: &str, figures: &ProxyStats) -> Option<Symptom> {
    (!figures.users_error.is_empty()).then(|| {
        Symptom::new(Warning, Code::UsersNotLoaded, addr)
            .summary(format!("Proxy {addr} cannot load its proxy_acl_file."))
            .effect("The earlier users and rules stay in force, and a restart would fail.")
            .advice("Correct the file on the host of the proxy.")
            .detail(&figures.users_error)
    })
}

fn not_fenced(addr: &str) -> Symptom {
    let text = "a migration waits for this proxy while it is unreachable: upgrade it, or check \
                in its log that it can write its ha_cache";
    let problem = Problem {
        proxy: addr.to_owned(),
        ..Problem::new(Problem::NOT_FENCED, "old-proxy", 0, text)
    };
    Symptom::new(Warning, Code::ProxyNotFenced, addr)
        .summary(format!("The slot fence does not cover proxy {addr}."))
        .effect("A slot migration waits for it while it is unreachable.")
        .advice("Upgrade it, or check in its log that it can write its ha_cache.")
        .with_problem(problem)
        .needs_new_poll()
}
