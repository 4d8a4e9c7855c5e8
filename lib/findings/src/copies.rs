//! How many copies of its writes a group has, compared with what `proxy_write_ack` requires.

use super::observed::{Info, Observed, Poll};
use super::symptom::group_name;
use super::{Code, Symptom, replicas};
use codis_core::api::Problem;
use codis_core::api::Severity::{Critical, Warning};
use codis_core::model::Group;
use codis_core::write_ack::WriteAck;

/// A replica that has not acknowledged for so many seconds is not in sync. It does so each second.
const ACK_AGE_MAX: u64 = 3;
const ONE_COPY: &str = "If the master dies, writes stop, and the latest may be lost.";

pub(super) fn check(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let Some((master, others)) = group.servers.split_first() else {
        return;
    };
    let (gid, addr) = (group.id, &master.addr);
    let Some(info) = seen.stats.server_poll(addr).up() else {
        return;
    };
    out.extend(others.is_empty().then(|| no_replica(gid)));
    // Such a master may lack writes that its replicas have, so it is not the single copy.
    if info.is_replica() {
        return;
    }
    let lacking = |severity, code| {
        let symptom = Symptom::of_group(severity, code, gid)
            .caused_by(Code::NoReplica, &group_name(gid))
            .needs_new_poll();
        let others = others.iter();
        others.fold(symptom, |symptom, it| {
            replicas::caused_by(symptom, &it.addr)
        })
    };
    let too_few = |summary: String| {
        lacking(Critical, Code::TooFewReplicas)
            .summary(summary)
            .effect("Writes to the group fail (NOREPLICAS).")
            .advice("Start or add replicas.")
            .problem(Problem::WRITES_FAIL, "noreplicas")
    };
    let single = |summary: String| {
        lacking(Warning, Code::SingleCopy)
            .summary(summary)
            .effect(ONE_COPY)
            .advice("A healthy replica catches up within seconds. Otherwise check its log.")
            .problem(Problem::DATA_AT_RISK, "single-copy")
    };
    let copies = replicas_in_sync(seen, group, info);
    let required = usize::from(seen.stats.write_ack.mode.replicas());
    let lacks_all = info.text("min_slaves_good_slaves") == "0" && !info.keeps_reserve();
    if copies < required || lacks_all {
        out.push(too_few(format!(
            "Master {addr} has {copies} replicas in sync, too few to confirm writes."
        )));
    }
    let Some(set) = seen.in_sync_set(gid) else {
        let summary =
            || format!("No replica is in sync: only master {addr} has the latest writes.");
        return out.extend((copies == 0).then(|| single(summary())));
    };
    let (members, min) = (set.members.len(), usize::from(set.min));
    if members < min {
        out.push(too_few(format!(
            "The in-sync set of group {gid} has {members} replicas, and ha_min_sync is {min}."
        )));
    }
    if let Some(millis) = set.single_copy_ms {
        let seconds = millis.div_ceil(1000).max(1);
        let symptom = single(format!(
            "No replica is in sync: only master {addr} has the writes of the last {seconds} s."
        ));
        let symptom = symptom.detail(why_set_is_empty(seen, group));
        out.push(symptom.began(seen.facts.now.saturating_sub_unsigned(seconds)));
    }
}

fn no_replica(gid: u32) -> Symptom {
    Symptom::of_group(Warning, Code::NoReplica, gid)
        .summary(format!("Group {gid} has no replica."))
        .effect(ONE_COPY)
        .advice("Add a server, then make it a replica.")
        .admin(format!("group add-server {gid} HOST:PORT"))
}

/// Returns the sentinels' reason, and the slow commands of the replicas.
fn why_set_is_empty(seen: &Observed<'_>, group: &Group) -> String {
    let mut reasons = seen.blocked(group.id).iter();
    let why = reasons.find(|it| it.reason == "no-replica-in-step");
    let slow = group.servers.iter().filter_map(|server| {
        let info = seen.stats.server_poll(&server.addr).up()?;
        let command = info.0.get(replicas::SLOW_COMMAND)?;
        Some(format!("{} has run {command}", server.addr))
    });
    let parts: Vec<_> = slow.chain(why.map(|it| it.text.clone())).collect();
    parts.join("; ")
}

/// Reports why the mode `sync` is not in force.
pub(super) fn check_mode(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let section = &seen.stats.write_ack;
    if section.mode != WriteAck::Sync || seen.owners().next().is_none() {
        return;
    }
    out.extend(section.pending.iter().map(|why| {
        let text = format!("proxy_write_ack = \"sync\" is not fully in force: {why}");
        Symptom::new(Warning, Code::SyncPending, "")
            .summary("The mode sync of proxy_write_ack is not fully in force.")
            .effect("A failover may lose acknowledged writes.")
            .advice("Remove the cause that the detail names.")
            .detail(why)
            .with_problem(Problem::new(Problem::DATA_AT_RISK, "sync-pending", 0, text))
            .caused_by(Code::NoSentinels, "")
            .caused_by(Code::NoQuorum, "")
            .needs_new_poll()
    }));
}

/// Counts the replicas on record that have the master's writes. Both sides must agree: a replica
/// reports its link as up for a minute after packets stop arriving, and the master also lists tools
/// that only pose as replicas, with offset 0.
fn replicas_in_sync(seen: &Observed<'_>, group: &Group, master: Info<'_>) -> usize {
    let is_linked = |poll: &Poll<'_, Info<'_>>| match poll {
        Poll::Pending => true,
        Poll::Down(_) => false,
        Poll::Up(info) => {
            info.text("master_link_status") == "up"
                && info.text("master_replid") == master.text("master_replid")
        }
    };
    let replicas = group.servers.iter().skip(1);
    let linked = replicas.map(|it| seen.stats.server_poll(&it.addr));
    let is_new = master.text("master_repl_offset") == "0";
    let acknowledges = |entry: &&String| {
        let field = |name| entry.split(',').find_map(|it| it.strip_prefix(name));
        let age = field("lag=").and_then(|age| age.parse::<u64>().ok());
        field("state=") == Some("online")
            && age.is_some_and(|age| age <= ACK_AGE_MAX)
            && (is_new || field("offset=") != Some("0"))
    };
    let listed = (0..).map_while(|index| master.0.get(&format!("slave{index}")));
    let acknowledging = listed.filter(acknowledges).count();
    linked.filter(is_linked).count().min(acknowledging)
}
