//! Why writes fail, and where data is at risk or was lost.
//!
//! This is judged once, from the statistics of the dashboard. The command line, the metrics and
//! the web page show the result, so they cannot disagree. Groups without slots are left out, and a
//! peer that has not been polled yet is no reason.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::api::{GroupSet, Problem, ProxyStats, ServerStats, Stats};
use codis_core::model::Group;
use codis_core::paths::monitor_name;
use codis_core::write_ack::WriteAck;

/// A replica that has not acknowledged for so many seconds is not in sync. It does so each second.
const ACK_AGE_MAX: u64 = 3;
/// For how long a loss is part of the status.
pub const LOSS_SHOWN_FOR: Duration = Duration::from_secs(15 * 60);

/// A recent failover that lost writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostWrites {
    /// The group.
    pub group: u32,
    /// The old master.
    pub from: String,
    /// The size of the loss as text.
    pub size: String,
    /// Bytes of the replication stream that were lost at least; 0 if unknown.
    pub bytes: u64,
}

/// What the judgement needs besides the statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Product<'a> {
    /// `product_name`.
    pub name: &'a str,
    /// `proxy_write_ack`.
    pub write_ack: u8,
    /// The number of moved slots whose new owner may lack the copy.
    pub doubted_slots: usize,
    /// Recent losses.
    pub losses: &'a [LostWrites],
}

type Info = BTreeMap<String, String>;

/// Returns all problems: those of servers, then those of proxies, then losses.
pub fn judge(stats: &Stats, product: &Product<'_>) -> Vec<Problem> {
    let owners: BTreeSet<u32> = stats.slots.iter().map(|slot| slot.group_id).collect();
    let groups = stats.group.models.iter();
    let mut problems = Vec::new();
    let offline = stats.slots.iter().filter(|slot| slot.group_id == 0).count();
    if offline > 0 && owners.len() > 1 {
        let text = format!("{offline} slots have no group (codis-admin --rebalance --confirm)");
        problems.push(Problem::new(Problem::WRITES_FAIL, "slots-offline", 0, text));
    }
    if product.doubted_slots > 0 {
        let text = format!(
            "the new owners of {} moved slots may lack their keys, which the old owners still \
             have: the errors under slot_action name the choices (codis-admin stats)",
            product.doubted_slots
        );
        problems.push(Problem::new(
            Problem::DATA_AT_RISK,
            "copy-in-doubt",
            0,
            text,
        ));
    }
    if stats.write_ack.mode == WriteAck::Sync && owners.iter().any(|group| *group != 0) {
        problems.extend(stats.write_ack.pending.iter().map(|why| {
            let text = format!("proxy_write_ack = \"sync\" is not fully in force: {why}");
            Problem::new(Problem::DATA_AT_RISK, "sync-pending", 0, text)
        }));
    }
    for group in groups.filter(|group| owners.contains(&group.id)) {
        problems.extend(of_group(stats, group, product.write_ack));
    }
    for proxy in &stats.proxy.models {
        let report = stats.proxy.stats.get(&proxy.token);
        let Some(figures) = report.and_then(|report| report.stats.as_ref()) else {
            continue;
        };
        for problem in of_proxy(stats, figures) {
            let is_known = |known: &Problem| {
                known.proxy.is_empty()
                    && (known.group, &known.reason) == (problem.group, &problem.reason)
            };
            if !problems.iter().any(is_known) {
                let proxy = proxy.admin_addr.clone();
                problems.push(Problem { proxy, ..problem });
            }
        }
    }
    problems.extend(product.losses.iter().map(|loss| {
        let text = format!("the failover from {} lost {}", loss.from, loss.size);
        Problem::new(Problem::DATA_LOST, "failover", loss.group, text)
    }));
    let lost_in_restart = |group: &u32| restart_loss(stats, product.name, *group);
    problems.extend(owners.iter().filter_map(lost_in_restart));
    problems
}

/// Returns the newest loss that a sentinel has seen in a recent restart of the group's master.
fn restart_loss(stats: &Stats, product: &str, group: u32) -> Option<Problem> {
    let name = monitor_name(product, group);
    let monitors = stats.sentinels.stats.values();
    let monitors = monitors.filter_map(|it| Some(&it.sentinel.get(&name)?.master));
    let losses =
        monitors.filter_map(|it| number(it, "restart-loss-time").zip(it.get("restart-loss")));
    let (age, size) = losses.min()?;
    let text = format!("the master lost data in a restart ({size}): restore it from a backup");
    (Duration::from_millis(age) < LOSS_SHOWN_FOR)
        .then(|| Problem::new(Problem::DATA_LOST, "restart", group, text))
}

fn info(polled: &ServerStats) -> Option<&Info> {
    let answers = polled.error.is_none() && !polled.timeout && !polled.stats.is_empty();
    answers.then_some(&polled.stats)
}

fn number(info: &Info, name: &str) -> Option<u64> {
    info.get(name)?.parse().ok()
}

fn is(info: &Info, name: &str, value: &str) -> bool {
    info.get(name).is_some_and(|found| found == value)
}

fn of_group(stats: &Stats, group: &Group, write_ack: u8) -> Vec<Problem> {
    let fails = |(reason, text)| Problem::new(Problem::WRITES_FAIL, reason, group.id, text);
    let at_risk = |reason, text| Problem::new(Problem::DATA_AT_RISK, reason, group.id, text);
    let Some(master) = group.servers.first() else {
        return vec![fails((
            "no-server",
            "it has slots but no server".to_owned(),
        ))];
    };
    let addr = &master.addr;
    let Some(polled) = stats.group.stats.get(addr) else {
        return Vec::new();
    };
    let set = stats.write_ack.sets.get(&group.id.to_string());
    let Some(master) = info(polled) else {
        let why = polled.error.as_ref().map_or("timeout", |it| &it.cause);
        let is_full = why.contains("max number of clients");
        let reason = if is_full { "maxclients" } else { "master-down" };
        let text = format!("master {addr} does not answer the dashboard ({why})");
        let alone = set
            .filter(|_| !is_full)
            .and_then(|set| second_fault(stats, group, set));
        let alone = alone.map(|text| ("no-member", text));
        return [(reason, text)]
            .into_iter()
            .chain(alone)
            .map(fails)
            .collect();
    };
    let mut problems: Vec<Problem> = refusals(addr, master).into_iter().map(fails).collect();
    let copies = replicas_in_sync(stats, group, master);
    if copies < usize::from(write_ack) || is(master, "min_slaves_good_slaves", "0") {
        let text = format!(
            "master {addr} has {copies} replicas in sync, too few to confirm writes \
             (NOREPLICAS): start or add replicas"
        );
        problems.push(fails(("noreplicas", text)));
    }
    if let Some(set) = set {
        problems.extend(of_set(group.id, addr, set));
    } else if copies == 0 {
        let text = format!("no replica is in sync: only master {addr} has the latest writes");
        problems.push(at_risk("single-copy", text));
    }
    if is(master, "rdb_last_bgsave_status", "err") {
        let text = format!("master {addr} cannot save a snapshot: check its log and free space");
        problems.push(at_risk("save-fails", text));
    }
    problems
}

/// Describes the choice when a master is down, and no member of its in-sync set can replace it.
fn second_fault(stats: &Stats, group: &Group, set: &GroupSet) -> Option<String> {
    let gid = group.id;
    let is_silent = |addr: &String| {
        stats
            .group
            .stats
            .get(addr)
            .is_some_and(|it| info(it).is_none())
    };
    if let Some(member) = set.members.first() {
        return set.members.iter().all(is_silent).then(|| {
            format!(
                "no member of its in-sync set answers, and a restarted master waits for them: \
                 start {member}, or if it is lost remove it (codis-admin --group-del \
                 --gid={gid} --addr={member})"
            )
        });
    }
    let master = stats.group.stats.get(&group.servers.first()?.addr)?;
    let stream = master
        .last
        .as_ref()
        .and_then(|it| it.stats.get("master_replid"));
    // A replica that follows another master has none of this group's data.
    let is_astray =
        |it: &Info| is(it, "master_link_status", "up") && it.get("master_replid") != stream;
    let has_data = |addr: &&String| {
        stats
            .group
            .stats
            .get(*addr)
            .and_then(info)
            .is_some_and(|it| !is_astray(it))
    };
    let replica = group
        .servers
        .iter()
        .skip(1)
        .map(|it| &it.addr)
        .find(has_data);
    let force = replica.map(|addr| {
        format!(
            ", or accept the loss (codis-admin --promote-server --gid={gid} --addr={addr} --force)"
        )
    });
    Some(format!(
        "no replica is in its in-sync set, so only the master has the latest writes: start it{}",
        force.unwrap_or_default()
    ))
}

fn of_set(group: u32, master: &str, set: &GroupSet) -> Vec<Problem> {
    let (members, min) = (set.members.len(), usize::from(set.min));
    let short = (members < min).then(|| {
        let text = format!(
            "{members} replicas are in the in-sync set, and ha_min_sync is {min} (NOREPLICAS): \
             start or add replicas"
        );
        Problem::new(Problem::WRITES_FAIL, "noreplicas", group, text)
    });
    let alone = set.single_copy_ms.map(|millis| {
        let text = format!(
            "no replica is in sync: only master {master} has the writes of the last {} s",
            millis.div_ceil(1000).max(1)
        );
        Problem::new(Problem::DATA_AT_RISK, "single-copy", group, text)
    });
    short.into_iter().chain(alone).collect()
}

/// Returns why a master that answers refuses writes.
fn refusals(addr: &str, info: &Info) -> Vec<(&'static str, String)> {
    let figure = |name| number(info, name).unwrap_or(0);
    let cli = format!("redis-cli -u redis://{addr} CONFIG SET");
    let mut found = Vec::new();
    if is(info, "role", "slave") {
        let text = format!("server {addr} is on record as the master, but is a replica (READONLY)");
        found.push(("master-is-replica", text));
    }
    if is(info, "loading", "1") {
        found.push(("loading", format!("master {addr} is loading its data")));
    }
    let used = figure("used_memory").saturating_sub(figure("mem_not_counted_for_evict"));
    if is(info, "maxmemory_policy", "noeviction") && (1..=used).contains(&figure("maxmemory")) {
        let text = format!("master {addr} is at maxmemory (OOM): raise it ({cli} maxmemory BYTES)");
        found.push(("maxmemory", text));
    }
    let clients = figure("connected_clients") + figure("connected_slaves");
    if (1..=clients).contains(&figure("maxclients")) {
        let text = format!(
            "master {addr} is at maxclients and refuses new connections: stop some of its \
             clients, then raise the limit"
        );
        found.push(("maxclients", text));
    }
    if is(info, "aof_last_write_status", "err") {
        let text = format!(
            "master {addr} cannot write its append-only file (MISCONF): check its log and free \
             space"
        );
        found.push(("misconf", text));
    }
    found
}

/// Counts the replicas on record that have the master's writes. Both sides must agree: a replica
/// reports its link as up for a minute after packets stop arriving, and the master also lists tools
/// that only pose as replicas, with offset 0.
fn replicas_in_sync(stats: &Stats, group: &Group, master: &Info) -> usize {
    let polled = group.servers.iter().skip(1);
    let polled = polled.map(|server| stats.group.stats.get(&server.addr));
    let is_linked = |replica: &Info| {
        is(replica, "master_link_status", "up")
            && replica.get("master_replid") == master.get("master_replid")
    };
    let linked = polled.filter(|it| it.is_none_or(|it| info(it).is_some_and(is_linked)));
    let is_new = number(master, "master_repl_offset") == Some(0);
    let acknowledges = |entry: &&String| {
        let field = |name| entry.split(',').find_map(|it| it.strip_prefix(name));
        let age = field("lag=").and_then(|age| age.parse::<u64>().ok());
        field("state=") == Some("online")
            && age.is_some_and(|age| age <= ACK_AGE_MAX)
            && (is_new || field("offset=") != Some("0"))
    };
    let listed = (0..).map_while(|index| master.get(&format!("slave{index}")));
    linked.count().min(listed.filter(acknowledges).count())
}

fn of_proxy(stats: &Stats, figures: &ProxyStats) -> Vec<Problem> {
    let mut problems = figures.problems.clone();
    let leases = &figures.sentinels.leases;
    if figures.ready.is_none() {
        // An older proxy reports its leases, but no problems.
        let lost = leases.iter().filter(|(_, word)| *word == "lost");
        let lost = lost.filter_map(|(group, _)| group.parse().ok());
        let problem = |group| Problem::new(Problem::WRITES_FAIL, "no-lease", group, "no lease");
        problems.extend(lost.map(problem));
    }
    if let Some(text) = lost_majority(stats) {
        let unleased = problems.iter_mut().filter(|it| it.reason == "no-lease");
        unleased.for_each(|problem| problem.text.clone_from(&text));
    }
    let mut reports = stats.proxy.stats.values().flat_map(|it| &it.stats);
    if !figures.fenced && reports.any(|it| !it.sentinels.leases.is_empty()) {
        let text = "a slot move waits for this proxy while it is unreachable: upgrade it, or \
                    check in its log that it can write its ha_cache";
        problems.push(Problem::new(Problem::NOT_FENCED, "old-proxy", 0, text));
    }
    problems
}

/// Returns the advice if the dashboard reaches no majority of the sentinels either.
fn lost_majority(stats: &Stats) -> Option<String> {
    let all = &stats.sentinels.model.servers;
    let is_silent = |addr: &&String| {
        let polled = stats.sentinels.stats.get(*addr);
        polled.is_some_and(|it| it.error.is_some() || it.timeout)
    };
    let silent: Vec<&String> = all.iter().filter(is_silent).collect();
    let answering = all.len() - silent.len();
    if silent.is_empty() || answering > all.len() / 2 {
        return None;
    }
    let remove = |addr| format!("(codis-admin --sentinel-del --addr={addr} --force)");
    let commands: Vec<String> = silent.into_iter().map(remove).collect();
    Some(format!(
        "no lease: {answering} of {} sentinels answer. Start the others, or remove those that are \
         permanently gone {}",
        all.len(),
        commands.join(" ")
    ))
}

#[cfg(test)]
mod tests {
    use codis_core::api::ProxyReport;
    use codis_core::model::{GroupServer, Proxy, SlotMapping};

    use super::*;

    fn polled(text: &str) -> ServerStats {
        let fields = text.split(' ').filter_map(|field| field.split_once(':'));
        ServerStats {
            stats: fields.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
            ..ServerStats::default()
        }
    }

    /// A master with these fields on top of healthy ones, and a replica.
    fn stats(master: &str) -> Stats {
        let mut stats = Stats::default();
        stats.slots.push(SlotMapping {
            group_id: 1,
            ..SlotMapping::default()
        });
        let server = |addr: &str| GroupServer {
            addr: addr.to_owned(),
            ..GroupServer::default()
        };
        stats.group.models.push(Group {
            id: 1,
            servers: vec![server("a"), server("b")],
            ..Group::default()
        });
        let master = polled(&format!("slave0:state=online,offset=9,lag=0 {master}"));
        let replica = polled("master_link_status:up");
        stats.group.stats = [("a".to_owned(), master), ("b".to_owned(), replica)].into();
        stats
    }

    fn reasons(stats: &Stats, write_ack: u8) -> String {
        let product = Product {
            write_ack,
            ..Product::default()
        };
        let problems = judge(stats, &product);
        let reasons: Vec<String> = problems.into_iter().map(|it| it.reason).collect();
        reasons.join(" ")
    }

    #[test]
    fn each_state_of_a_master_has_its_reason() {
        for (fields, expected) in [
            ("", ""),
            (
                "used_memory:9 maxmemory:8 maxmemory_policy:noeviction",
                "maxmemory",
            ),
            ("used_memory:9 maxmemory:8 maxmemory_policy:allkeys-lru", ""),
            (
                "connected_clients:9 connected_slaves:1 maxclients:10",
                "maxclients",
            ),
            ("aof_last_write_status:err", "misconf"),
            ("role:slave", "master-is-replica"),
            (
                "slave0:state=online,offset=9,lag=4",
                "noreplicas single-copy",
            ),
            (
                "slave0:state=online,offset=0,lag=0",
                "noreplicas single-copy",
            ),
        ] {
            assert_eq!(reasons(&stats(fields), 1), expected, "{fields}");
        }
    }

    #[test]
    fn a_group_with_a_set_is_judged_by_it() {
        let mut stats = stats("");
        stats.write_ack.mode = WriteAck::Sync;
        stats.write_ack.pending.push("why".to_owned());
        assert_eq!(reasons(&stats, 0), "sync-pending");
        let set = GroupSet {
            min: 1,
            single_copy_ms: Some(0),
            ..GroupSet::default()
        };
        stats.write_ack.pending.clear();
        stats.write_ack.sets.insert("1".to_owned(), set);
        assert_eq!(reasons(&stats, 0), "noreplicas single-copy");
        stats
            .group
            .stats
            .insert("a".to_owned(), ServerStats::default());
        assert_eq!(reasons(&stats, 0), "master-down no-member");
    }

    #[test]
    fn an_older_proxy_is_judged_by_its_leases() {
        let mut stats = stats("");
        let mut figures = ProxyStats::default();
        figures.sentinels.leases = [("1".to_owned(), "lost".to_owned())].into();
        let report = ProxyReport {
            stats: Some(figures),
            ..ProxyReport::default()
        };
        stats.proxy.models.push(Proxy::default());
        stats.proxy.stats.insert(String::new(), report);
        assert_eq!(reasons(&stats, 0), "no-lease old-proxy");
    }
}
