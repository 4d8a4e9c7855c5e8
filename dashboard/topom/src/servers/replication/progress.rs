//! Follows one replica through a sync.
//!
//! Polls are seconds apart, and those of master and replica are not simultaneous. So attempts are
//! counted twice, by the replica's steps back and by the master's counter, and the higher count
//! applies.

use std::time::Duration;

use codis_core::api::{Resource, Shortage, SyncFailure, SyncPhase, SyncProgress};
use codis_core::buffers::MIB;
use codis_core::time::Time;

use super::attempt::{Attempt, Overflow};
use super::reading::{MEASURABLE, WHOLE};
use super::writes::per_second;
use super::{Group, Room, Server, Silence};

/// How long a replica may be neither linked nor in a sync before that is another problem.
const GAP_MAX: Duration = Duration::from_secs(10);
/// How long a sync is remembered while its replica does not answer.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// How long a replica that has caught up may take to become a member.
const JOIN_MAX: Duration = Duration::from_secs(10);
/// The bytes that a slow server flushes in a second.
const FLUSH_RATE: u64 = 100 * MIB;
/// The seconds for which a poll can miss what is happening.
pub(super) const POLL_SECONDS: u64 = 3;
/// The time over which the speed of catching up is measured.
const APPLY_OVER: Duration = Duration::from_secs(5);

/// What is known about a replica and its master.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scene<'a> {
    pub(super) now: Time,
    pub(super) addr: &'a str,
    pub(super) group: &'a Group,
    pub(super) replica: &'a Server,
    pub(super) master: &'a Server,
    /// The bytes that the group writes in a second.
    pub(super) rate: u64,
    /// Of the master and of the replica.
    pub(super) rooms: [Option<Room>; 2],
    /// No other replica of the group could be in a full sync.
    pub(super) is_alone: bool,
}

#[derive(Debug, Default)]
pub(super) struct Sync {
    pub(super) began: Time,
    pub(super) phase: SyncPhase,
    /// When the phase was last confirmed.
    seen_at: Time,
    /// Since when the replica has waited for its snapshot, if it does.
    waiting_since: Option<Time>,
    /// The run ids of the replica and of its master.
    processes: [String; 2],
    /// The master's `sync_full`.
    full_syncs: u64,
    /// The attempts by the replica's phases, and by the master's counter.
    counts: [u32; 2],
    attempt: Option<Attempt>,
    failure: Option<SyncFailure>,
    overflow: Option<Overflow>,
    /// The seconds that it took to load the old files.
    load_seconds: Option<u64>,
    /// When the measurement of its speed began, and its offset then.
    applying: Option<(Time, u64)>,
    /// The bytes that it applies in a second.
    speed: Option<u64>,
    caught_up_at: Option<Time>,
}

impl Scene<'_> {
    /// Returns the phase that the polls show; `None` between two connections.
    fn phase(&self) -> Option<SyncPhase> {
        let replica = &self.replica.reading;
        // A master may know its replica by another address than the records do.
        let is_this = |it: &String| it == self.addr || !self.group.servers.contains(it);
        Some(match (replica.received, replica.is_loading) {
            (Some(_), true) => SyncPhase::Loading,
            (Some(_), false) => SyncPhase::Receiving,
            (None, true) => SyncPhase::Starting,
            _ if replica.is_linked => SyncPhase::CatchingUp,
            _ if self.master.reading.waiting.iter().any(is_this) => SyncPhase::Waiting,
            _ => return None,
        })
    }

    /// Returns the replica's lag, without what the time between the two polls explains.
    pub(super) fn lag(&self) -> u64 {
        let skew = self.master.read_at.since(self.replica.read_at).as_secs() + 1;
        let explained = self.rate.saturating_mul(skew).saturating_add(MIB);
        let reached = self.replica.reading.offset.saturating_add(explained);
        self.master.reading.offset.saturating_sub(reached)
    }

    /// Returns the size at which the master's buffer overflows now.
    pub(super) fn limit(&self) -> u64 {
        self.master
            .config
            .overflows_at(&self.master.reading, self.rate)
    }

    /// Returns the largest buffer that fits into the master's memory.
    pub(super) fn capacity(&self) -> u64 {
        let free = self.rooms[0].map_or(u64::MAX, |it| it.free);
        self.master.reading.buffered().saturating_add(free)
    }

    /// Returns true if the dashboard raises the master's limit as needed.
    pub(super) fn is_limit_managed(&self) -> bool {
        self.master.error.is_none() && self.master.config.open_limit(self.group).is_some()
    }

    fn processes(&self) -> [String; 2] {
        [self.replica, self.master].map(|it| it.reading.run_id.clone())
    }
}

impl Sync {
    /// Returns the state after these polls; `None` if the replica is in no sync.
    pub(super) fn next(sync: Option<Self>, scene: &Scene<'_>) -> Option<Self> {
        let replica = scene.replica;
        if replica.silence.is_some() {
            return sync.filter(|_| scene.now.since(replica.read_at) < SILENCE_MAX);
        }
        if !replica.reading.is_replica {
            return None;
        }
        let phase = scene.phase();
        let mut sync = sync.or_else(|| Self::begin(scene, phase))?;
        sync.count(scene, phase);
        if phase.is_some() {
            sync.seen_at = scene.now;
        }
        sync.enter(scene, phase.unwrap_or(SyncPhase::Waiting));
        sync.measure(scene, phase);
        (!sync.has_ended(scene)).then_some(sync)
    }

    fn begin(scene: &Scene<'_>, phase: Option<SyncPhase>) -> Option<Self> {
        let replica = scene.replica;
        let is_needed = match phase {
            // A replica that falls behind while it is linked has another problem.
            Some(SyncPhase::CatchingUp) => {
                scene.lag() > 0 && replica.returned_at >= replica.read_at
            }
            Some(_) => true,
            // An attempt can fail between two polls.
            None => scene.is_alone && scene.master.served_at >= Some(scene.master.read_at),
        };
        is_needed.then(|| Self {
            began: scene.now,
            seen_at: scene.now,
            phase: phase.unwrap_or_default(),
            processes: scene.processes(),
            full_syncs: scene.master.reading.full_syncs,
            counts: [0, u32::from(phase.is_none())],
            ..Self::default()
        })
    }

    pub(super) fn attempts(&self) -> u32 {
        self.counts[0].max(self.counts[1])
    }

    /// Returns for how long the replica has waited for its snapshot.
    pub(super) fn waited(&self, now: Time) -> Duration {
        now.since(self.waiting_since.unwrap_or(now))
    }

    /// Returns true if attempt after attempt loses its connection, for no known reason.
    pub(super) fn keeps_disconnecting(&self) -> bool {
        self.failure == Some(SyncFailure::Disconnected)
            && self.attempts() > 3
            && self.phase < SyncPhase::CatchingUp
    }

    /// Ends an attempt that has failed, and counts the next one.
    fn count(&mut self, scene: &Scene<'_>, phase: Option<SyncPhase>) {
        let last = std::mem::replace(&mut self.processes, scene.processes());
        let full_syncs = scene.master.reading.full_syncs;
        let requests =
            full_syncs.saturating_sub(std::mem::replace(&mut self.full_syncs, full_syncs));
        let is_back = match (phase, self.attempt) {
            (Some(SyncPhase::Waiting), _) => self.phase > SyncPhase::Waiting,
            // An attempt can fail before its first byte.
            (Some(SyncPhase::Receiving), Some(attempt)) if attempt.received == 0 => {
                requests > 0 && scene.is_alone && attempt.is_stalled(scene.now)
            }
            (Some(SyncPhase::Receiving | SyncPhase::Loading), Some(attempt)) => {
                self.phase > SyncPhase::Loading || attempt.is_replaced(scene)
            }
            _ => false,
        };
        if last[0] != self.processes[0] {
            self.fail(SyncFailure::ReplicaRestarted);
        } else if last[1] != self.processes[1] {
            // A replica that has loaded its snapshot can continue with the next master.
            if self.phase < SyncPhase::CatchingUp {
                self.fail(SyncFailure::MasterChanged);
            }
            return;
        } else if is_back {
            self.fail(SyncFailure::Disconnected);
        }
        let is_idle = self
            .attempt
            .is_none_or(|it| it.received == 0 || it.is_stalled(scene.now));
        let is_early = phase.is_none_or(|it| it == SyncPhase::Waiting)
            || (phase == Some(SyncPhase::Receiving) && is_idle);
        if requests > 0 && (is_early || self.failure.is_some()) && scene.is_alone {
            self.seen_at = scene.now;
            self.counts[1] = self.counts[1].saturating_add(requests.try_into().unwrap_or(0));
            if self.counts[1] > self.counts[0].max(1) {
                self.blame(SyncFailure::Disconnected);
            }
        }
    }

    fn fail(&mut self, cause: SyncFailure) {
        if self.phase == SyncPhase::Saving {
            // That sync had succeeded.
            (self.counts, self.failure, self.overflow) = ([0, 0], None, None);
        } else {
            self.blame(cause);
        }
        (self.attempt, self.waiting_since, self.phase) = (None, None, SyncPhase::Starting);
        (self.applying, self.speed, self.caught_up_at) = (None, None, None);
    }

    fn blame(&mut self, cause: SyncFailure) {
        if let Some(attempt) = self.attempt {
            self.overflow = attempt
                .overflow
                .filter(|_| cause == SyncFailure::Disconnected);
            self.failure = Some(self.overflow.map_or(cause, |_| SyncFailure::Overflow));
        }
    }

    fn enter(&mut self, scene: &Scene<'_>, phase: SyncPhase) {
        if phase == SyncPhase::CatchingUp && scene.lag() == 0 {
            self.caught_up_at.get_or_insert(scene.now);
        }
        // Redis 8 applies its own buffer after the load, and still reports a transfer.
        self.phase = self.phase.max(phase);
        let since = self.waiting_since.unwrap_or(scene.now);
        self.waiting_since = (self.phase == SyncPhase::Waiting).then_some(since);
        if self.caught_up_at.is_some() && scene.replica.is_unsaved {
            self.phase = SyncPhase::Saving;
        }
    }

    /// Updates the estimates, and notes a buffer that is about to overflow.
    fn measure(&mut self, scene: &Scene<'_>, phase: Option<SyncPhase>) {
        let (replica, replica_at) = (&scene.replica.reading, scene.replica.read_at);
        if self.phase == SyncPhase::Starting {
            let elapsed = replica_at.since(self.began).as_secs();
            self.load_seconds = replica.load_left.map(|it| elapsed + it);
            return;
        }
        if self.phase == SyncPhase::CatchingUp {
            let (at, offset) = *self.applying.get_or_insert((replica_at, replica.offset));
            if replica_at.since(at) >= APPLY_OVER {
                let applied = replica.offset.saturating_sub(offset);
                self.speed = Some(per_second(applied, replica_at.since(at)));
                self.applying = Some((replica_at, replica.offset));
            }
        } else if self.attempt.is_none() && self.phase < SyncPhase::Saving {
            self.counts[0] += 1;
            self.attempt = Some(Attempt::new(scene));
        }
        if let Some(attempt) = &mut self.attempt {
            attempt.update(scene, self.phase, phase.is_some());
        }
    }

    fn has_ended(&self, scene: &Scene<'_>) -> bool {
        let members = scene.group.members.as_ref();
        let may_join = scene.replica.reading.may_be_promoted
            && members.is_some_and(|all| all.iter().all(|it| it != scene.addr));
        let is_done = |at| !may_join || scene.now.since(at) >= JOIN_MAX;
        scene.now.since(self.seen_at) >= GAP_MAX
            || (!scene.replica.is_unsaved && self.caught_up_at.is_some_and(is_done))
    }

    /// Returns what the master lacks for a buffer that holds the present writes until the end.
    pub(super) fn buffer_shortage(&self, scene: &Scene<'_>) -> Option<Shortage> {
        let overflow = self
            .overflow
            .filter(|_| self.phase < SyncPhase::CatchingUp)?;
        overflow.shortage(scene)
    }

    /// Returns the progress, unless the replica is down.
    pub(super) fn show(&self, scene: &Scene<'_>) -> Option<SyncProgress> {
        let (master, replica) = (&scene.master.reading, scene.replica);
        let mut phase = self.phase;
        if let Some(silence) = replica.silence {
            let busy = Duration::from_secs(POLL_SECONDS + replica.reading.data / FLUSH_RATE);
            let may_be_busy = (SyncPhase::Receiving..=SyncPhase::Loading).contains(&phase)
                && silence == Silence::Timeout
                && scene.now.since(replica.read_at) <= busy;
            if !may_be_busy {
                return None;
            }
            if !master.is_snapshotting {
                phase = phase.max(SyncPhase::Flushing);
            }
        }
        let mut shown = match phase == SyncPhase::Saving {
            true => saving(replica).unwrap_or_default(),
            false => SyncProgress {
                seconds_left: self.seconds_left(scene),
                shortage: self.shortage(scene),
                ..SyncProgress::default()
            },
        };
        (shown.phase, shown.attempts) = (phase, self.attempts());
        shown.failure = self.failure.filter(|_| shown.attempts > 1);
        if let (Some(error), Some(_)) = (&scene.master.error, shown.failure) {
            shown.error = format!("the dashboard cannot configure its master: {error}");
        }
        Some(shown)
    }

    fn shortage(&self, scene: &Scene<'_>) -> Option<Shortage> {
        let has_restarted = self.failure == Some(SyncFailure::ReplicaRestarted);
        let deficit = scene.rooms[1]
            .filter(|_| has_restarted)
            .map(|it| it.deficit);
        let data = scene.master.reading.data;
        let memory = deficit.and_then(|it| shortage(Resource::ReplicaMemory, data, it));
        let speed = self.speed.filter(|_| self.caught_up_at.is_none());
        let slow = speed.map(|it| scene.rate.saturating_sub(it));
        let disk = scene.replica.config.report.and_then(|it| it.disk);
        let disk = disk.filter(|_| self.keeps_disconnecting());
        memory
            .or_else(|| shortage(Resource::Disk, data, data.saturating_sub(disk?)))
            .or_else(|| self.buffer_shortage(scene))
            .or_else(|| shortage(Resource::Throughput, scene.rate, slow?))
    }

    fn seconds_left(&self, scene: &Scene<'_>) -> Option<u64> {
        // A snapshot takes somewhat longer than a load.
        let whole = self.load_seconds.map(|it| it * 5 / 2);
        let left = match self.phase {
            SyncPhase::Starting => scene.replica.reading.load_left? + whole?,
            SyncPhase::CatchingUp | SyncPhase::Saving => scene
                .lag()
                .checked_div(self.speed?.saturating_sub(scene.rate))?,
            _ if self.buffer_shortage(scene).is_some() => return None,
            // Nothing shows when the fork for another replica will end.
            SyncPhase::Waiting if scene.master.reading.is_snapshotting => return None,
            SyncPhase::Waiting => self.overflow.map(|it| it.seconds()).or(whole)?,
            SyncPhase::Receiving | SyncPhase::Flushing | SyncPhase::Loading => {
                self.attempt?.seconds_left(scene.now, whole)?
            }
        };
        Some(left.max(1))
    }
}

/// Returns the progress of a server that is writing its first append-only file.
pub(super) fn saving(server: &Server) -> Option<SyncProgress> {
    let reading = &server.reading;
    let left = reading.rewrite_seconds * (WHOLE - reading.forked);
    let failed = if reading.has_rewrite_failed {
        reading.data
    } else {
        0
    };
    (server.is_unsaved && server.silence.is_none()).then(|| SyncProgress {
        phase: SyncPhase::Saving,
        seconds_left: (reading.forked >= MEASURABLE).then(|| (left / reading.forked).max(1)),
        shortage: shortage(Resource::Disk, failed, failed),
        ..SyncProgress::default()
    })
}

pub(super) fn shortage(resource: Resource, needed: u64, missing: u64) -> Option<Shortage> {
    (missing > 0).then_some(Shortage {
        resource,
        needed,
        missing,
    })
}
