//! The one finding of a replica that syncs: its phase, the time left, and why it repeats.

use super::{Code, Symptom};
use codis_core::api::{Resource, Severity, Shortage, SyncFailure, SyncPhase, SyncProgress};
use codis_core::buffers::{LIMIT_SETTING, Limit, MIB};

/// A second attempt is normal after a fault.
const ATTEMPTS_EXPECTED: u32 = 2;

pub(super) fn describe(gid: u32, addr: &str, sync: &SyncProgress) -> Symptom {
    let left = sync
        .seconds_left
        .map(|seconds| format!("About {seconds} s are left."));
    let repetition = sync.failure.map(|it| repetition(sync.attempts, it));
    let sentences = [Some(phase(addr, sync.phase)), left, repetition];
    let is_saving = sync.phase == SyncPhase::Saving;
    let is_repeating = sync.attempts > ATTEMPTS_EXPECTED && !is_saving;
    let severity = match is_repeating || sync.shortage.is_some() {
        true => Severity::Warning,
        false => Severity::Info,
    };
    let symptom = Symptom::new(severity, Code::ReplicaSyncing, addr)
        .summary(Vec::from_iter(sentences.into_iter().flatten()).join(" "))
        .effect(match is_saving {
            true => "Its disk has old data, so do not stop the other servers yet.",
            false => super::replicas::UNPROTECTED,
        })
        .detail(&sync.error)
        .redis_cli(addr, "INFO replication");
    match (sync.shortage, severity) {
        (Some(shortage), _) => advise(symptom, gid, shortage),
        (None, Severity::Info) => symptom.advice("Wait until it has finished."),
        (None, _) if sync.failure == Some(SyncFailure::Overflow) => {
            symptom.advice("Wait: the buffer should suffice now.")
        }
        (None, _) => symptom.advice("Find the cause in the logs of the replica and its master."),
    }
}

fn phase(addr: &str, phase: SyncPhase) -> String {
    match phase {
        SyncPhase::Starting => format!("Replica {addr} is loading its old files."),
        SyncPhase::Waiting => format!("Replica {addr} is waiting for a snapshot of its master."),
        SyncPhase::Receiving => format!("Replica {addr} is copying the data of its master."),
        SyncPhase::Flushing => format!("Replica {addr} is discarding its old data."),
        SyncPhase::Loading => format!("Replica {addr} is loading the data of its master."),
        SyncPhase::CatchingUp => format!("Replica {addr} is catching up with its master."),
        SyncPhase::Saving => format!("Replica {addr} is writing its append-only file."),
    }
}

fn repetition(attempt: u32, failure: SyncFailure) -> String {
    match failure {
        SyncFailure::Overflow => {
            format!("This is attempt {attempt}, because the master's buffer had overflowed.")
        }
        SyncFailure::ReplicaRestarted => {
            format!("This is attempt {attempt}, because the replica had restarted.")
        }
        SyncFailure::MasterChanged => {
            format!("This is attempt {attempt}, because the master had changed.")
        }
        SyncFailure::Disconnected => {
            format!("This is attempt {attempt}, because the connection was lost.")
        }
    }
}

fn advise(symptom: Symptom, gid: u32, shortage: Shortage) -> Symptom {
    let amounts = [shortage.needed, shortage.missing];
    let [needed, missing] = amounts.map(|it| it.div_ceil(MIB));
    match shortage.resource {
        Resource::MasterMemory => symptom.advice(format!(
            "Its master lacks {missing} MiB of memory for a buffer of {needed} MiB: add memory, \
             or lower the write rate."
        )),
        Resource::BufferLimit => symptom
            .advice(format!(
                "It needs a buffer of {needed} MiB, {missing} MiB above the limit: raise that if \
                 the master has the memory, or lower the write rate."
            ))
            // The estimate may be from the first seconds of a snapshot.
            .admin(format!(
                "server set --group {gid} {LIMIT_SETTING} 'replica {}mb 0 0'",
                (needed * 2).max(Limit::DEFAULT.hard / MIB)
            )),
        Resource::ReplicaMemory => symptom.advice(format!(
            "It lacks {missing} MiB of memory for {needed} MiB of data: add memory, or move slots \
             to another group."
        )),
        Resource::Throughput => {
            let [needed, missing] = amounts.map(|it| it.div_ceil(1024));
            symptom.advice(format!(
                "It applies {missing} KiB a second less than the {needed} KiB that its master \
                 writes: give it more CPU or bandwidth, or lower the write rate."
            ))
        }
        Resource::Disk => symptom.advice(format!(
            "Its disk may lack {missing} MiB for {needed} MiB of data: free that much, and check \
             its log."
        )),
    }
}
