//! The master of a group: whether it answers, and whether it accepts writes.

use super::blockage::Blockage;
use super::causes::TLS_ADVICE;
use super::observed::{Down, Info, Observed, Poll, host};
use super::partitions::{self, REACHED_MILLIS};
use super::{Code, Symptom, restarts, sentinels, sites};
use codis_core::api::Problem;
use codis_core::api::Severity::{self, Critical, Warning};
use codis_core::escape::shell_word;
use codis_core::model::Group;
use codis_core::topology::parking;

/// The part of its memory above which a server is nearly full; `CodisMemoryNearFull` has it too.
const NEARLY_FULL_PERCENT: u64 = 90;
/// After so many seconds without an answer, every sentinel has noticed a dead master.
const NOTICED_SECONDS: i64 = 10;
/// A longer silence is critical, whatever down-after is.
const BUSY_MILLIS: u64 = 5000;

pub(super) fn check(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let Some(master) = group.servers.first() else {
        return;
    };
    let (gid, addr) = (group.id, master.addr.as_str());
    match seen.stats.server_poll(addr) {
        Poll::Pending => {}
        Poll::Down(down) if down.error.contains("max number of clients") => {
            out.push(too_many_clients(gid, addr));
        }
        Poll::Down(down) => out.push(is_down(seen, group, addr, down)),
        Poll::Up(info) => {
            refusals(seen, gid, addr, info, out);
            out.extend(memory(gid, addr, info));
            out.extend(disk(gid, addr, info));
        }
    }
}

fn is_down(seen: &Observed<'_>, group: &Group, addr: &str, down: Down<'_>) -> Symptom {
    let (gid, slots) = (group.id, seen.slots_of(group.id));
    let is_silent = |addr: &str| seen.stats.server_poll(addr).down().is_some();
    let is_gone = |addr: &str| is_silent(addr) && Blockage::of(seen, addr).is_none();
    let is_lost = group.servers.len() > 1 && group.servers.iter().all(|it| is_gone(&it.addr));
    let silent_master = |severity| {
        Symptom::new(severity, Code::MasterDown, addr)
            .group(gid)
            .summary(format!("Master {addr} of group {gid} does not answer."))
            .down(addr, down)
    };
    if seen.facts.now - down.since >= NOTICED_SECONDS && has_answered(seen, gid, REACHED_MILLIS) {
        return silent_master(Warning)
            .effect("The sentinels reach it, so clients may be served.")
            .advice("Check the network from the dashboard to the server, and product_auth.")
            .problem(Problem::WRITES_FAIL, "master-down");
    }
    if down.is_tls() {
        // A running master must not be replaced.
        return silent_master(Critical)
            .effect("Clients get errors if the proxies cannot connect to it either.")
            .advice(TLS_ADVICE)
            .problem(Problem::WRITES_FAIL, "master-down");
    }
    if let Some(symptom) = partitions::check(seen, group, addr, down) {
        return symptom;
    }
    if down.is_timeout() && may_be_busy(seen, gid) {
        return busy(gid, addr).down(addr, down);
    }
    let symptom = if is_lost {
        let mut lost = Symptom::of_group(Critical, Code::GroupLost, gid)
            .summary(format!("Group {gid} is lost: none of its servers answers."))
            .down(addr, down);
        if group.servers.iter().any(|it| host(&it.addr) != host(addr)) {
            lost.causes.clear();
        }
        lost
    } else {
        silent_master(Critical)
    };
    let symptom = symptom
        .effect(format!("Requests for {slots} of 1024 slots wait or fail."))
        .redis_cli(addr, "PING");
    if let Some(blockage) = Blockage::of(seen, addr) {
        let symptom = blockage.describe(symptom, gid, addr);
        return symptom.problem(Problem::WRITES_FAIL, "master-down");
    }
    let members = seen.in_sync_set(gid).map(|set| &set.members);
    match members.filter(|members| members.iter().all(|it| is_silent(it))) {
        Some(members) => second_fault(seen, group, down, members, symptom)
            .problem(Problem::WRITES_FAIL, "no-member"),
        None => replacement(seen, group, symptom),
    }
    .problem(Problem::WRITES_FAIL, "master-down")
}

/// Returns true if all sentinels still wait for the master, and its last reply is recent.
pub(super) fn may_be_busy(seen: &Observed<'_>, gid: u32) -> bool {
    has_answered(seen, gid, BUSY_MILLIS)
}

/// Reports a silence that is too short for a failover.
pub(super) fn busy(gid: u32, addr: &str) -> Symptom {
    Symptom::new(Warning, Code::MasterDown, addr)
        .group(gid)
        .summary(format!("Master {addr} of group {gid} is slow to answer."))
        .effect("Requests wait. If it stays silent, the sentinels consider it down.")
        .advice("If this repeats, look for a slow command, and check its network.")
        .redis_cli(addr, "SLOWLOG GET")
}

/// Returns true if the master has answered all sentinels in the last `within` milliseconds.
fn has_answered(seen: &Observed<'_>, gid: u32, within: u64) -> bool {
    let monitors = seen.monitors(gid);
    let is_answered = |fields| {
        let silence = Info(fields).text("last-ok-ping-reply").parse::<u64>();
        silence.is_ok_and(|millis| millis < within) && !Info(fields).text("flags").contains("down")
    };
    !monitors.is_empty() && monitors.iter().all(|it| it.1.is_some_and(is_answered))
}

/// Returns false if the master may only be cut off from the dashboard.
fn may_force(seen: &Observed<'_>, group: &Group) -> bool {
    !(sentinels::Quorum::of(seen).lacks_majority() || partitions::may_serve(seen, group))
}

pub(super) fn promotion(gid: u32, addr: &str) -> String {
    format!("group promote {gid} {}", shell_word(addr))
}

/// Returns a replica that answers, is no empty spare, and has no data of another master. It is the
/// first one with the best [`rank`].
fn candidate<'a>(seen: &Observed<'_>, group: &'a Group) -> Option<&'a str> {
    let (master, replicas) = group.servers.split_first()?;
    let last = seen.stats.group.stats.get(&master.addr)?.last.as_ref();
    let stream = last.map(|it| Info(&it.stats).text("master_replid"));
    let is_astray = |info: Info<'_>| {
        info.text("master_link_status") == "up"
            && info.text("master_addr") != master.addr
            && Some(info.text("master_replid")) != stream
    };
    let joining = seen.stats.placement.replacing.get(&group.id);
    let is_fit = |addr: &&str| {
        let is_joining = joining.is_some_and(|it| it.spare == *addr);
        let info = seen.stats.server_poll(addr).up();
        info.is_some_and(|it| !(is_astray(it) || is_joining && !it.has_keys()))
    };
    let addrs = replicas.iter().map(|it| it.addr.as_str());
    addrs
        .filter(is_fit)
        .min_by_key(|addr| rank(seen, group, addr))
}

/// Returns a key by which the replica whose promotion probably loses the least sorts first.
fn rank(seen: &Observed<'_>, group: &Group, addr: &str) -> [bool; 4] {
    let was_current = sites::was_current(seen, group, addr);
    [
        !seen.has_keys(addr),
        sites::is_outrun(seen, group, addr),
        !was_current,
        sites::is_standby(seen, addr),
    ]
}

/// Adds the advice for a master that no member of its in-sync set can replace.
fn second_fault(
    seen: &Observed<'_>,
    group: &Group,
    down: Down<'_>,
    members: &[String],
    symptom: Symptom,
) -> Symptom {
    let gid = group.id;
    for member in members {
        if let Some(blockage) = Blockage::of(seen, member) {
            return blockage.advise(symptom, member);
        }
    }
    let replica = candidate(seen, group).filter(|_| may_force(seen, group));
    let symptom = match (members.first(), replica) {
        // A master that waits for a member does not listen yet. If its host is gone instead, the
        // removal of the member opens no master, and only abandons a copy.
        (Some(member), _) if down.is_refused() => return awaits_member(symptom, gid, member),
        (Some(member), Some(_)) => symptom.advice(format!(
            "Start the master and {member}: the replicas that answer may lack the latest writes. \
             If both are permanently lost, accept that loss and promote a replica."
        )),
        (Some(member), None) => symptom.advice(format!(
            "Start the master and {member}: no member of its in-sync set answers. If both are \
             permanently lost, see \"A group is lost\" in docs/restore.md."
        )),
        (None, Some(_)) => symptom.advice(
            "Start the master: no replica is in its in-sync set, so only it has the latest \
             writes. Or accept their loss and promote a replica.",
        ),
        (None, None) => symptom.advice(
            "Start the master: no replica is in its in-sync set, so only it has the latest writes.",
        ),
    };
    let Some(replica) = replica else {
        return symptom;
    };
    let symptom = symptom.last_resort(promotion(gid, replica) + " --force");
    sites::warn(seen, group, replica, symptom)
}

/// Adds the advice for a master that cannot open until a silent member is back.
fn awaits_member(symptom: Symptom, gid: u32, member: &str) -> Symptom {
    symptom
        .advice(format!(
            "Start {member}: no member of its in-sync set answers, and a restarted master waits \
             for them. Remove that server only if it is permanently lost."
        ))
        .redis_cli(member, "PING")
        .last_resort(format!(
            "group remove-server {gid} {} --force",
            shell_word(member)
        ))
}

/// Adds the advice that says whether a failover will follow.
fn replacement(seen: &Observed<'_>, group: &Group, symptom: Symptom) -> Symptom {
    let gid = group.id;
    let Some(replica) = candidate(seen, group) else {
        return symptom.advice("Start the master: no replica can take over.");
    };
    let blocked = seen.blocked(gid);
    let lossy = blocked.iter();
    let lossy = lossy.filter(|it| ["needs-force", "waiting-for-master"].contains(&&*it.reason));
    let lossy = lossy.min_by_key(|it| rank(seen, group, &it.server));
    if seen.stats.group.paused.contains_key(&gid.to_string()) {
        symptom
            .advice("Automatic failover is paused. Start the master, or resume failover.")
            .admin(format!("group resume {gid}"))
    } else if sentinels::Quorum::of(seen).is_lost() {
        symptom.advice("Too few sentinels answer to promote a replica. Start them, or the master.")
    } else if lossy.is_some() && !may_force(seen, group) {
        symptom.advice("Start the master: no replica can take over.")
    } else if let Some(lossy) = lossy {
        let symptom = symptom
            .advice(
                "The replica may lack data. Start the master, or accept the loss and promote it.",
            )
            .last_resort(promotion(gid, &lossy.server) + " --force")
            .detail(&lossy.text);
        sites::warn(seen, group, &lossy.server, symptom)
    } else if let Some(reason) = blocked.first() {
        symptom
            .advice("It is not replaced automatically. Start the master, or promote a replica.")
            .admin(promotion(gid, replica))
            .detail(&reason.text)
    } else {
        symptom
            .advice("A replica should take over within seconds. If none does, promote one.")
            .admin(promotion(gid, replica))
    }
}

fn too_many_clients(gid: u32, addr: &str) -> Symptom {
    Symptom::new(Critical, Code::MasterRefuses, addr)
        .group(gid)
        .summary(format!("Master {addr} is at maxclients."))
        .effect("It refuses new connections, also those of proxies and sentinels.")
        .advice("Stop some of its clients, then raise the limit.")
        .problem(Problem::WRITES_FAIL, "maxclients")
        .caused_by(Code::ConnectionsFull, addr)
}

fn loading_summary(addr: &str, info: Info<'_>) -> String {
    match info.text("loading_loaded_perc").split_once('.') {
        Some((percent, _)) => format!("Master {addr} is loading its data: {percent} % so far."),
        None => format!("Master {addr} is loading its data."),
    }
}

fn follows(seen: &Observed<'_>, gid: u32, addr: &str, info: Info<'_>) -> Symptom {
    let followed = info.text("master_addr");
    let is_parked = followed == parking().to_string() && sentinels::Quorum::of(seen).all > 0;
    let symptom = Symptom::new(Critical, Code::MasterFollows, addr)
        .group(gid)
        .summary(format!(
            "Master {addr} of group {gid} is a replica of {followed}."
        ))
        .effect(match is_parked {
            true => "It is parked after a restart, and its replicas may have writes that it lacks.",
            false => "It refuses writes (READONLY).",
        });
    if is_parked && info.text("loading") == "1" {
        return symptom
            .summary(loading_summary(addr, info))
            .advice("Wait until it has finished.")
            .redis_cli(addr, "INFO persistence");
    }
    let members = seen.in_sync_set(gid).map_or(&[][..], |set| &set.members);
    let is_silent = |addr: &String| seen.stats.server_poll(addr).down().is_some();
    match members.first() {
        Some(member) if is_parked && members.iter().all(is_silent) => {
            awaits_member(symptom, gid, member)
        }
        None if !is_parked => symptom
            .advice("Make it a master again, or promote the server that it replicates.")
            .admin(format!("group replicate {}", shell_word(addr))),
        // It may lack writes that its replicas have, and they would copy it.
        Some(_) | None => {
            let symptom = symptom.advice(
                "The sentinels open it or promote a replica. Make sure that a majority of them \
                 runs and reaches the servers of the group.",
            );
            match is_parked {
                true => restarts::advise(seen, (gid, addr), symptom),
                false => symptom,
            }
        }
    }
}

fn refusals(seen: &Observed<'_>, gid: u32, addr: &str, info: Info<'_>, out: &mut Vec<Symptom>) {
    if info.is_replica() {
        out.push(
            follows(seen, gid, addr, info)
                .problem(Problem::WRITES_FAIL, "master-is-replica")
                .needs_new_poll(),
        );
    } else if info.text("loading") == "1" {
        out.push(
            Symptom::new(Critical, Code::MasterRefuses, addr)
                .group(gid)
                .summary(loading_summary(addr, info))
                .effect("It refuses requests (LOADING).")
                .advice("Wait until it has finished.")
                .redis_cli(addr, "INFO persistence")
                .problem(Problem::WRITES_FAIL, "loading"),
        );
    }
    let clients = info.number("connected_clients") + info.number("connected_slaves");
    if (1..=clients).contains(&info.number("maxclients")) {
        out.push(too_many_clients(gid, addr));
    }
}

fn memory(gid: u32, addr: &str, info: Info<'_>) -> Option<Symptom> {
    let full = |severity| Symptom::new(severity, Code::MemoryFull, addr).group(gid);
    let raise = |symptom: Symptom| {
        symptom
            .advice("Raise the limit, or migrate slots to other groups.")
            .admin(format!("server set maxmemory BYTES --group {gid}"))
    };
    let uses = |percent| format!("Master {addr} uses {percent} % of its maxmemory.");
    let percent = |part: u64, whole: u64| part.saturating_mul(100).checked_div(whole);
    let buffers = info.number("mem_not_counted_for_evict");
    let used = info.number("used_memory").saturating_sub(buffers);
    let evicts = can_evict(info);
    let of_host = percent(
        info.number("used_memory_rss"),
        info.number("total_system_memory"),
    );
    match (percent(used, info.number("maxmemory")), of_host) {
        (Some(100..), _) if !evicts => Some(
            raise(full(Critical).summary(format!("Master {addr} is at maxmemory.")))
                .effect("It refuses writes (OOM).")
                .problem(Problem::WRITES_FAIL, "maxmemory"),
        ),
        (Some(percent @ NEARLY_FULL_PERCENT..), _) if !evicts => Some(
            raise(full(Warning).summary(uses(percent))).effect("At the limit it refuses writes."),
        ),
        (_, Some(percent @ NEARLY_FULL_PERCENT..)) => Some(
            full(Warning)
                .summary(format!(
                    "Master {addr} uses {percent} % of the memory of its host."
                ))
                .effect("The kernel may kill it.")
                .caused_by(Code::MemoryFull, host(addr))
                .advice("Migrate slots to other groups.")
                .admin(format!("slots move --from {gid} --count COUNT --to GROUP")),
        ),
        (Some(percent @ NEARLY_FULL_PERCENT..), _) => Some(
            raise(full(Severity::Info).summary(uses(percent)))
                .effect("At the limit it evicts keys.")
                .advice("That is normal for a cache. Otherwise raise the limit."),
        ),
        _ => None,
    }
}

/// Returns true if a server has keys that its policy may evict.
fn can_evict(info: Info<'_>) -> bool {
    let mut databases = info.0.values().filter(|it| it.starts_with("keys="));
    match info.text("maxmemory_policy").split('-').next() {
        Some("allkeys") => databases.next().is_some(),
        Some("volatile") => databases.any(|it| !it.contains(",expires=0")),
        _ => false,
    }
}

fn disk(gid: u32, addr: &str, info: Info<'_>) -> Option<Symptom> {
    let fails = |severity| {
        let symptom = Symptom::new(severity, Code::SaveFails, addr).group(gid);
        symptom.caused_by(Code::DiskFull, host(addr))
    };
    let retry = |command| {
        fails(Warning)
            .summary(format!("Master {addr} cannot save its data."))
            .effect("It may refuse writes (MISCONF), and would restart with old data.")
            .advice("Check its log and its free space, then save again.")
            .redis_cli(addr, command)
            .problem(Problem::DATA_AT_RISK, "save-fails")
    };
    if info.text("aof_last_write_status") == "err" {
        let symptom = fails(Critical)
            .summary(format!("Master {addr} cannot write its append-only file."))
            .effect("It refuses writes (MISCONF).")
            .advice("Check its log and its free space.");
        Some(symptom.problem(Problem::WRITES_FAIL, "misconf"))
    } else if info.keeps_reserve() {
        let symptom = fails(Critical)
            .summary(format!(
                "Master {addr} refuses writes, because its disk is nearly full."
            ))
            .effect("Writes to the group fail (NOREPLICAS).")
            .advice("Free some space on that disk, or enlarge it.");
        Some(symptom.problem(Problem::WRITES_FAIL, "noreplicas"))
    } else if info.text("rdb_last_bgsave_status") == "err" {
        Some(retry("BGSAVE"))
    } else {
        (info.text("aof_last_bgrewrite_status") == "err").then(|| retry("BGREWRITEAOF"))
    }
}
