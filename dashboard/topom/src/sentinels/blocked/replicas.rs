//! Determines whether any replica could replace the master.
//!
//! Sentinels that measure lag publish their verdict, computed by the function that selects a
//! replica in a failover; this module then only adds advice for the operator. For redis-sentinel
//! and codis-ha, which publish no verdict, it judges the replicas itself.

use codis_core::addr::Addr;
use codis_core::api::{Blocked, MasterFields, ServerStats};
use codis_core::link;
use codis_core::model::Group;

use super::{ObservedProduct, blocked};
use crate::sentinels::watchlist::MASTER_WAIT;

/// Returns what is wrong with each replica, or nothing if one could take over or was not polled
/// yet.
pub(super) fn judge(seen: &ObservedProduct<'_>, group: &Group) -> Vec<Blocked> {
    let Some((master, replicas)) = group.servers.split_first() else {
        return Vec::new();
    };
    if replicas.is_empty() {
        let text = format!(
            "server-[{}] is the only server of its group, so its data has no copy: add a replica \
             (codis-admin group add-server {} SERVER, then codis-admin group replicate SERVER)",
            master.addr, group.id
        );
        return vec![blocked("no-replica", "", text)];
    }
    let mut reasons = Vec::new();
    for replica in replicas {
        let own = unfit(seen, &replica.addr, &master.addr);
        let refusal = match verdict(seen, group, &replica.addr) {
            Verdict::Missing => own,
            Verdict::Fit => None,
            Verdict::Refused(word) => Some(explain(seen, group, &replica.addr, word, own)),
        };
        match refusal {
            Some((reason, text)) => reasons.push(blocked(reason, &replica.addr, text)),
            None => return Vec::new(),
        }
    }
    reasons
}

/// The sentinels' verdict on a replica.
enum Verdict<'a> {
    /// No majority of them measures its lag.
    Missing,
    Fit,
    /// They would not promote it; contains the code of the first reason.
    Refused(&'a str),
}

fn verdict<'a>(seen: &ObservedProduct<'a>, group: &Group, addr: &str) -> Verdict<'a> {
    let (name, sentinels) = (seen.monitor(group), &seen.cluster.sentinel().servers);
    // An entry under the recorded name wins over one under an address that the server has now.
    let rank = |fields: &MasterFields| {
        let listed = Addr::new(fields.get("ip")?, fields.get("port")?.parse().ok()?).to_string();
        (seen.on_record(&listed) == addr).then_some(listed != addr)
    };
    let of_sentinel = |sentinel: &String| {
        let monitored = seen.sentinels.get(sentinel)?.sentinel.get(&name)?;
        let wait = monitored.master.get(MASTER_WAIT)?;
        let fields = monitored.slaves.iter().filter(|it| rank(it).is_some());
        let fields = fields.min_by_key(|it| rank(it))?;
        let words = fields.get("promotion-refused");
        (wait != "0").then(|| words.and_then(|words| words.split(',').next()))
    };
    let verdicts: Vec<Option<&str>> = sentinels.iter().filter_map(of_sentinel).collect();
    let refusals: Vec<&str> = verdicts.iter().flatten().copied().collect();
    // These advise a forced promotion. A few sentinels may only be cut off from the master.
    let is_lossy = |word: &&&str| ["needs-force", "waiting-for-master"].contains(word);
    let may_serve =
        sentinels.len() - refusals.iter().filter(is_lossy).count() > sentinels.len() / 2;
    match refusals.iter().find(|it| !(may_serve && is_lossy(it))) {
        _ if verdicts.len() <= sentinels.len() / 2 => Verdict::Missing,
        Some(word) if 2 * refusals.len() >= verdicts.len() => Verdict::Refused(word),
        Some(_) | None => Verdict::Fit,
    }
}

/// Returns the reason and the text for a replica that the sentinels refuse. `own` is the problem
/// that its INFO shows, if any.
fn explain<'a>(
    seen: &ObservedProduct<'_>,
    group: &Group,
    addr: &str,
    word: &'a str,
    own: Option<(&'a str, String)>,
) -> (&'a str, String) {
    let mut told = seen.told.get(&group.id).into_iter().flatten();
    let told = told.find(|it| it.reason == word && seen.on_record(&it.server) == addr);
    let why = |general: &str| told.map_or(general, |it| it.text.as_str()).to_owned();
    let force = format!("codis-admin group promote {} {addr} --force", group.id);
    let text = match (word, own) {
        ("needs-force", _) => format!(
            "the master is down and server-[{addr}] is not promoted: {}. Start the missing \
             servers, or accept the loss: {force}",
            why("it may lack data")
        ),
        ("waiting-for-master", _) => format!(
            "the master is down and server-[{addr}] is promoted after sentinel_master_wait: {}. \
             Start the master, or accept the loss now: {force}",
            why("it may lack data")
        ),
        ("wrong-address", _) => format!(
            "server-[{addr}] is not promoted: {}",
            why("its name resolves to another address than its own")
        ),
        (_, Some(own)) => return own,
        ("no-replica-in-step", None) if seen.cluster.fence().sync => format!(
            "server-[{addr}]: {}",
            why("it joins the in-sync set as soon as it has caught up with its master")
        ),
        ("no-replica-in-step", None) => format!(
            "server-[{addr}] is not in sync: {}",
            why("it is behind its master (check the network between them)")
        ),
        (_, None) => format!(
            "the sentinels would not promote server-[{addr}]: {}",
            why(word)
        ),
    };
    (word, text)
}

/// Returns the reason and the text if the replica's INFO shows that it cannot be promoted.
fn unfit(seen: &ObservedProduct<'_>, addr: &str, master: &str) -> Option<(&'static str, String)> {
    let polled = seen.servers.get(addr)?;
    let behind = |text: String| Some(("no-replica-in-step", text));
    if polled.error.is_some() || polled.timeout || polled.stats.is_empty() {
        return behind(format!("server-[{addr}] does not answer: start it again"));
    }
    let field = |name: &str| polled.stats.get(name).map_or("", String::as_str);
    let follow = format!("codis-admin group replicate {addr}");
    match polled.stats.get("master_addr") {
        None => {
            return behind(format!(
                "server-[{addr}] is a master: make it a replica ({follow}), which replaces its data"
            ));
        }
        Some(followed) if seen.on_record(followed) != master => {
            return behind(format!(
                "server-[{addr}] replicates from {followed} and not from the master of its group: \
                 run {follow}"
            ));
        }
        Some(_) => {}
    }
    if field("loading") == "1" || field("master_sync_in_progress") == "1" {
        return behind(format!(
            "server-[{addr}] is still loading its data: wait until it has finished"
        ));
    }
    if field("master_link_status") != "up" && !lost_its_master(seen, master, polled) {
        return behind(format!(
            "the link of server-[{addr}] to its master is down: check its log and its \
             masterauth"
        ));
    }
    if field("slave_priority") == "0" {
        return Some((
            "priority-zero",
            format!(
                "server-[{addr}] has replica-priority 0, so it is never promoted: set another \
                 value there (CONFIG SET slave-priority 100)"
            ),
        ));
    }
    lacks(seen, addr).map(|text| ("renamed-commands", text))
}

/// Returns true if the link was up and is down only because the master is dead. Such a replica can
/// be promoted.
fn lost_its_master(seen: &ObservedProduct<'_>, master: &str, polled: &ServerStats) -> bool {
    let is_silent = |stats: &ServerStats| stats.error.is_some() || stats.timeout;
    seen.servers.get(master).is_some_and(is_silent) && link::down_for(&polled.stats).is_some()
}

/// Describes the commands that a promotion needs and the server lacks.
///
/// `SLAVEOF` or `REPLICAOF` is enough, except for stock sentinels: they send `SLAVEOF` in a
/// transaction with other commands, which fails if one is missing. codis-sentinel reports missing
/// commands itself.
fn lacks(seen: &ObservedProduct<'_>, addr: &str) -> Option<String> {
    let lacks = seen.lacks.get(addr)?;
    let is_stock = seen.has_stock_sentinel();
    if seen.cluster.has_sentinels() && !is_stock {
        return None;
    }
    let is_missing = |name: &str| lacks.iter().any(|missing| missing == name);
    let missing = match is_stock {
        true => ["slaveof", "config", "client"].map(|name| is_missing(name).then_some(name)),
        false => {
            let both = is_missing("slaveof") && is_missing("replicaof");
            [both.then_some("slaveof"), None, None]
        }
    };
    let missing = missing.into_iter().flatten().map(str::to_uppercase);
    let missing: Vec<String> = missing.collect();
    if missing.is_empty() {
        return None;
    }
    let missing = missing.join(", ");
    let next = if seen.cluster.has_sentinels() {
        "remove rename-command from its configuration file, or set the other name on the sentinels \
         (SENTINEL SET NAME rename-command)"
    } else {
        "remove rename-command from its configuration file"
    };
    Some(format!(
        "server-[{addr}] has no command {missing} under that name, so it can't be promoted: {next}"
    ))
}
