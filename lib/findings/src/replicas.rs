//! Each replica: whether it answers, and whether it replicates its master.

use super::blockage::Blockage;
use super::observed::{Down, Info, Observed, Poll, host};
use super::symptom::group_name;
use super::{Code, Symptom, syncs};
use codis_core::api::{Severity, SyncPhase, SyncProgress};
use codis_core::applies::{Abilities, Capacity, Defect};
use codis_core::escape::shell_word;
use codis_core::model::{ActionState, Group, GroupServer};

/// A field that the dashboard adds to a replica's `INFO`: the commands that it has skipped.
pub const SKIPPED_COMMANDS: &str = "skipped_commands";
/// The same for its slowest recent command, while the in-sync set is empty.
pub const SLOW_COMMAND: &str = "slow_command";

/// The `repl-backlog-size` of the shipped `redis.conf`; `CodisReplicaBehind` has it too.
const BEHIND_BYTES: u64 = 64 << 20;
pub(super) const UNPROTECTED: &str = "It could not replace the master now.";

/// Where a replica stands in relation to the in-sync set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Member,
    /// It follows another replica, so it cannot join: the sentinels discover only the master's own.
    Chained,
    /// It can join, or the group has no set.
    Outside,
}

impl Place {
    fn of(seen: &Observed<'_>, group: &Group, addr: &str, info: Info<'_>) -> Self {
        let mut replicas = group.servers.iter().skip(1);
        match seen.in_sync_set(group.id) {
            Some(set) if set.members.iter().any(|it| it == addr) => Self::Member,
            Some(_) if replicas.any(|it| it.addr == info.text("master_addr")) => Self::Chained,
            Some(_) | None => Self::Outside,
        }
    }
}

pub(super) fn check(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let Some((master, replicas)) = group.servers.split_first() else {
        return;
    };
    let gid = group.id;
    let master_info = seen.stats.server_poll(&master.addr).up();
    for replica in replicas {
        let addr = replica.addr.as_str();
        let sync = seen.stats.group.syncs.get(addr);
        let syncing = sync.map(|it| syncs::describe(gid, addr, it));
        match (seen.stats.server_poll(addr), master_info) {
            (Poll::Down(down), Some(_)) if down.is_timeout() && sync.is_some() => {
                out.extend(syncing.map(|it| it.group(gid)));
            }
            // The advice to replace it is wrong while the master waits for its data.
            (Poll::Down(down), _) => out
                .push(is_down(seen, gid, addr, down).caused_by(Code::MasterFollows, &master.addr)),
            (Poll::Up(info), Some(master_info)) => {
                let found = seen
                    .in_sync_set(gid)
                    .and_then(|_| incompatible(addr, info, master_info));
                // A dashboard of Codis 3.2 reports no progress.
                let syncing = syncing.or_else(|| {
                    let sync = SyncProgress {
                        phase: SyncPhase::Receiving,
                        ..SyncProgress::default()
                    };
                    info.is_syncing().then(|| syncs::describe(gid, addr, &sync))
                });
                let master = (master.addr.as_str(), master_info);
                let place = Place::of(seen, group, addr, info);
                let found = found.or_else(|| link(replica, info, master, syncing, place));
                let found = found.map(|it| it.caused_by(Code::DiskFull, host(addr)));
                out.extend(found.map(|it| it.group(gid).needs_new_poll()));
                out.extend(too_small(gid, addr, info, Some(master_info)));
            }
            (Poll::Up(info), None) => out.extend(too_small(gid, addr, info, None)),
            (Poll::Pending, _) => {}
        }
    }
}

fn is_down(seen: &Observed<'_>, gid: u32, addr: &str, down: Down<'_>) -> Symptom {
    let symptom = Symptom::new(Severity::Warning, Code::ReplicaDown, addr)
        .group(gid)
        .summary(format!("Replica {addr} of group {gid} does not answer."))
        .effect(UNPROTECTED)
        .advice("Start it, or replace it with another server.")
        .redis_cli(addr, "PING")
        .down(addr, down)
        .caused_by(Code::GroupLost, &group_name(gid));
    match Blockage::of(seen, addr) {
        Some(blockage) => blockage.describe(symptom, gid, addr),
        None => symptom,
    }
}

fn too_small(gid: u32, addr: &str, info: Info<'_>, master: Option<Info<'_>>) -> Option<Symptom> {
    let capacity = |info: Info<'_>| Capacity::read(|name| Some(info.text(name)));
    let own = capacity(info);
    // While the master is down, only eviction keeps the group from a failover.
    let master = master
        .map(capacity)
        .or_else(|| own.evicts.then(Capacity::default))?;
    let (limit, used) = (own.limit, own.used);
    own.is_too_small(master).then(|| {
        Symptom::new(Severity::Warning, Code::MemoryFull, addr)
            .group(gid)
            .summary(format!(
                "Replica {addr} has a maxmemory of {limit} bytes, and {used} bytes of data."
            ))
            .effect(match own.evicts {
                true => "It would evict keys as a master, so it is not promoted.",
                false => "It would refuse writes as a master.",
            })
            .advice("Raise the limit for the group, or in the file of that server.")
            .admin(format!(
                "server set maxmemory {} --group {gid}",
                master.limit
            ))
    })
}

/// Reports a replica that the in-sync set excludes, because it may skip writes.
fn incompatible(addr: &str, info: Info<'_>, master: Info<'_>) -> Option<Symptom> {
    let abilities = |info: Info<'_>| Abilities::read(|name| Some(info.text(name)));
    let defect = abilities(info).defect(abilities(master))?;
    let symptom = Symptom::new(Severity::Warning, Code::ReplicaIncompatible, addr);
    let symptom = match info.text(SKIPPED_COMMANDS) {
        "" => symptom.effect(UNPROTECTED),
        names => symptom
            .effect(UNPROTECTED)
            .detail(format!("it lacks, or has failed to apply: {names}")),
    };
    Some(match defect {
        Defect::Version { replica, master } => symptom
            .summary(format!(
                "Replica {addr} runs {replica}, which cannot apply all writes of {master}."
            ))
            .advice("Restart it with the version of its master, and without its data files."),
        Defect::Skipped(count) => symptom
            .summary(format!(
                "Replica {addr} has skipped {count} writes. Its log names the commands."
            ))
            .advice(
                "It gets a full sync if it has its master's modules. Otherwise restart it with \
                 those modules and settings, without its data files.",
            )
            .redis_cli(addr, "INFO errorstats"),
    })
}

fn link(
    replica: &GroupServer,
    info: Info<'_>,
    master: (&str, Info<'_>),
    syncing: Option<Symptom>,
    place: Place,
) -> Option<Symptom> {
    let addr = replica.addr.as_str();
    let (master, master_info) = master;
    let warning = |code| Symptom::new(Severity::Warning, code, addr).effect(UNPROTECTED);
    let sync = format!("group replicate {}", shell_word(addr));
    let lag = info.lag(master_info);
    let is_linked = info.text("master_link_status") == "up";
    let mebibytes = lag.unwrap_or(0) >> 20;
    // A failover may have overtaken that action, and the sentinels have done its work since.
    let has_failed = replica.action.state == ActionState::SyncedFailed && place != Place::Member;
    let strays = place == Place::Chained || !info.follows(master, Some(master_info));
    // It may have writes that a parked master lacks.
    let is_parked = master_info.text("master_addr") == codis_core::topology::parking().to_string();
    Some(if has_failed {
        warning(Code::SyncFailed)
            .summary(format!(
                "Replica {addr} has refused the command to replicate its master."
            ))
            .advice("Check the log of the dashboard, then repeat the command.")
            .admin(sync)
    } else if strays && !is_parked {
        warning(Code::ReplicaStrays)
            .summary(format!(
                "Server {addr} does not replicate its master {master}."
            ))
            .advice("Make it a replica. That replaces its own data.")
            .admin(sync)
    } else if let Some(syncing) = syncing {
        syncing
    } else if !is_linked {
        warning(Code::ReplicaStrays)
            .summary(format!(
                "The link from replica {addr} to its master is down."
            ))
            .advice("Check its log, its masterauth and the network.")
            .redis_cli(addr, "INFO replication")
            .caused_by(Code::MasterFollows, master)
            .caused_by(Code::MasterRefuses, master)
    } else if lag > Some(BEHIND_BYTES) {
        warning(Code::ReplicaBehind)
            .summary(format!(
                "Replica {addr} is {mebibytes} MiB behind its master."
            ))
            .advice("Check its network, disk and load.")
            .redis_cli(addr, "INFO replication")
    } else {
        return None;
    })
}

/// Notes that whatever is wrong with the replica at `addr` explains the symptom.
pub(super) fn caused_by(symptom: Symptom, addr: &str) -> Symptom {
    let codes = [
        Code::ReplicaDown,
        Code::SyncFailed,
        Code::ReplicaStrays,
        Code::ReplicaSyncing,
        Code::ReplicaBehind,
        Code::ReplicaIncompatible,
        Code::ReplicaHidden,
        Code::MemoryFull,
    ];
    let codes = codes.into_iter();
    codes.fold(symptom, |symptom, code| symptom.caused_by(code, addr))
}
