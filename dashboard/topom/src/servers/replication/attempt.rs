//! One attempt of a full sync: how long it takes, and whether the master's buffer lasts.

use codis_core::api::{Resource, Shortage, SyncPhase};
use codis_core::time::Time;

use super::progress::{POLL_SECONDS, Scene, shortage};
use super::reading::{MEASURABLE, WHOLE};
use super::writes::per_second;

#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    /// The last poll of the master before its snapshot.
    began: Time,
    /// The master's offset then.
    offset: u64,
    /// The master's capacity then.
    capacity: u64,
    /// The bytes of the snapshot that have arrived.
    pub(super) received: u64,
    /// When that has last grown.
    received_at: Time,
    /// The first poll that has shown the transfer of a file, and the bytes that had arrived.
    transfer: Option<(Time, u64)>,
    /// The first poll of the replica that has shown the transfer.
    confirmed_at: Option<Time>,
    /// The master's `sync_full` at its first poll since then, which includes this attempt.
    full_syncs: Option<u64>,
    /// The estimated seconds from the start until the replica has loaded the snapshot.
    seconds: Option<u64>,
    /// The bytes that the fork has copied for each hundred that were written.
    copied_percent: u64,
    pub(super) overflow: Option<Overflow>,
}

/// A buffer that has come close to its limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overflow {
    limit: u64,
    /// The seconds for which it has held the writes.
    held: u64,
    /// Those for which it should have, if they are known.
    needed: Option<u64>,
    copied_percent: u64,
    /// The master's capacity before the attempt, if that has determined the limit.
    capacity: Option<u64>,
}

impl Attempt {
    pub(super) fn new(scene: &Scene<'_>) -> Self {
        Self {
            began: scene.master.read_at,
            offset: scene.master.reading.offset,
            capacity: scene.capacity(),
            received: 0,
            received_at: scene.now,
            transfer: None,
            confirmed_at: None,
            full_syncs: None,
            seconds: None,
            copied_percent: 0,
            overflow: None,
        }
    }

    /// Evaluates the last polls. `is_current` is false if they show no phase.
    pub(super) fn update(&mut self, scene: &Scene<'_>, phase: SyncPhase, is_current: bool) {
        let (master, replica) = (&scene.master.reading, &scene.replica.reading);
        if phase == SyncPhase::Waiting {
            let overflow = self.overflow;
            *self = Self {
                overflow,
                ..Self::new(scene)
            };
        }
        if let Some(received) = replica.received.filter(|it| *it > self.received) {
            (self.received, self.received_at) = (received, scene.now);
        }
        if replica.received.is_some()
            && scene.master.read_at >= *self.confirmed_at.get_or_insert(scene.replica.read_at)
        {
            self.full_syncs.get_or_insert(master.full_syncs);
        }
        let transfer_left = self.transfer_left(scene);
        let elapsed = |at: Time| at.since(self.began).as_secs();
        let written = master.offset.saturating_sub(self.offset);
        if let Some(left) = replica.load_left.or(transfer_left) {
            self.seconds = Some(elapsed(scene.replica.read_at) + left);
        } else if is_current && replica.received.is_some() && master.is_snapshotting {
            // A fork reports its progress every 1,024 keys. Compression distorts the bytes.
            let sent = self.received.saturating_mul(WHOLE) / master.data.max(1);
            let done = [master.forked, sent]
                .into_iter()
                .find(|it| *it >= MEASURABLE);
            // Loading a snapshot takes about as long as making it.
            let twice = 2 * elapsed(scene.master.read_at).max(1);
            self.seconds = done.map(|it| twice * WHOLE / it.min(WHOLE));
            self.copied_percent = master.copied.saturating_mul(100) / written.max(1);
        }
        self.watch_buffer(
            scene,
            if phase < SyncPhase::CatchingUp {
                written
            } else {
                scene.lag()
            },
        );
    }

    /// Returns the seconds that the transfer of a file still needs, at its speed so far.
    fn transfer_left(&mut self, scene: &Scene<'_>) -> Option<u64> {
        let (replica, read_at) = (&scene.replica.reading, scene.replica.read_at);
        let (size, received) = replica.file_size.zip(replica.received)?;
        let (at, before) = *self.transfer.get_or_insert((read_at, received));
        let speed = per_second(received.saturating_sub(before), read_at.since(at));
        size.saturating_sub(received).checked_div(speed)
    }

    /// Redis 7.0 does not count overflows, and the buffer is gone by the next poll.
    fn watch_buffer(&mut self, scene: &Scene<'_>, unsent: u64) {
        let (limit, buffered) = (scene.limit(), scene.master.reading.buffered());
        // The limit was raised in time.
        self.overflow.take_if(|it| unsent.min(buffered) > it.limit);
        let unseen = scene.rate.saturating_mul(POLL_SECONDS);
        if self.overflow.is_none() && unsent.saturating_add(unseen) >= limit - limit / 10 {
            self.overflow = Some(Overflow {
                limit,
                held: limit / scene.rate.max(1) + 1,
                needed: None,
                copied_percent: 0,
                capacity: (limit >= scene.capacity() / 2).then_some(self.capacity),
            });
        }
        if let Some(overflow) = &mut self.overflow {
            overflow.needed = self.seconds.or(overflow.needed);
            overflow.copied_percent = self.copied_percent;
        }
    }

    /// Returns true if the replica receives another snapshot. Fewer bytes alone do not show that:
    /// Valkey resets their number when the transfer has ended.
    pub(super) fn is_replaced(&self, scene: &Scene<'_>) -> bool {
        let full_syncs = scene.master.reading.full_syncs;
        scene.replica.reading.received < Some(self.received)
            && self.full_syncs.is_some_and(|it| full_syncs > it)
    }

    /// Returns true if the last polls have shown no new byte.
    pub(super) fn is_stalled(&self, now: Time) -> bool {
        now.since(self.received_at).as_secs() >= POLL_SECONDS
    }

    /// Returns the time left. `expected` is an estimate of the whole from before the attempt. An
    /// estimate that is long overdue says nothing.
    pub(super) fn seconds_left(&self, now: Time, expected: Option<u64>) -> Option<u64> {
        let elapsed = now.since(self.began).as_secs();
        let whole = self.seconds.or(expected)?;
        (elapsed <= whole + whole / 2 + POLL_SECONDS).then(|| whole.saturating_sub(elapsed))
    }
}

impl Overflow {
    /// Returns the estimated seconds of a whole sync.
    pub(super) fn seconds(self) -> u64 {
        self.held.max(self.needed.unwrap_or(0))
    }

    /// Returns what the master lacks for a buffer that holds the present writes until the end.
    pub(super) fn shortage(self, scene: &Scene<'_>) -> Option<Shortage> {
        let needed = scene.rate.saturating_mul(self.seconds());
        let needed = needed.saturating_add(needed / 4);
        if !scene.is_limit_managed() {
            return shortage(
                Resource::BufferLimit,
                needed,
                needed.saturating_sub(scene.limit()),
            );
        }
        let missing = match self.capacity {
            None => needed.saturating_sub(scene.capacity()),
            // An attempt in progress takes a part of the capacity, so only gains count.
            Some(before) => {
                let copied = (needed / 2).saturating_mul(self.copied_percent) / 100;
                let copied = copied
                    .saturating_add(copied / 2)
                    .min(scene.master.reading.data);
                let after_snapshot = (needed / 2).saturating_add(copied).saturating_sub(before);
                let missing = needed.saturating_sub(self.limit).max(after_snapshot);
                missing.saturating_sub(scene.capacity().saturating_sub(before))
            }
        };
        shortage(Resource::MasterMemory, needed, missing)
    }
}
