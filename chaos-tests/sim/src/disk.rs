//! A sentinel's disk. It writes one snapshot at a time, always the newest one requested.
//!
//! A snapshot is written atomically (write, sync, rename), so a crash during a write leaves the old
//! or the new one. A failed write may still have reached the disk, if only the last sync failed.

use codis_sentinel_proto::ids::PersistId;
use codis_sentinel_proto::persist::Snapshot;

use crate::fault::Loss;
use crate::moment::Moment;

/// One disk. It outlives its sentinel's process.
#[derive(Debug)]
pub(crate) struct Disk {
    /// What a start would read now.
    pub held: Snapshot,
    /// The version before that.
    before: Snapshot,
    /// What the operator wrote.
    said: Snapshot,
    /// What the disk confirmed last: all that may be relied on.
    pub confirmed: Snapshot,
    /// The id of that snapshot in this run of the process; zero before the first.
    pub confirmed_id: PersistId,
    /// The write in progress.
    pub writing: Option<(PersistId, Snapshot)>,
    /// The write that starts next.
    pub waiting: Option<(PersistId, Snapshot)>,
    /// It fails all writes that end before then.
    pub refuses_until: Moment,
    /// Each write that starts before then takes `extra` longer.
    pub slow_until: Moment,
    /// See `slow_until`.
    pub extra: std::time::Duration,
}

impl Disk {
    /// A disk that holds a snapshot.
    pub(crate) fn new(snapshot: Snapshot) -> Self {
        Self {
            held: snapshot.clone(),
            before: snapshot.clone(),
            said: snapshot.clone(),
            confirmed: snapshot,
            confirmed_id: PersistId(0),
            writing: None,
            waiting: None,
            refuses_until: Moment::default(),
            slow_until: Moment::default(),
            extra: std::time::Duration::ZERO,
        }
    }

    /// Queues a write. Returns true if it starts now.
    pub(crate) fn order(&mut self, id: PersistId, snapshot: Snapshot) -> bool {
        if self.writing.is_some() {
            self.waiting = Some((id, snapshot));
            return false;
        }
        self.writing = Some((id, snapshot));
        true
    }

    /// Ends the write in progress, and returns its id and whether it is durable. If it fails,
    /// `lands` decides whether it reaches the disk anyway.
    pub(crate) fn finish(&mut self, now: Moment, lands: bool) -> Option<(PersistId, bool)> {
        let (id, snapshot) = self.writing.take()?;
        let ok = now >= self.refuses_until;
        if ok {
            self.land(snapshot.clone());
            self.confirmed = snapshot;
            self.confirmed_id = id;
        } else if lands {
            self.land(snapshot);
        }
        Some((id, ok))
    }

    /// Writes synchronously. A refused write changes nothing.
    pub(crate) fn write_now(&mut self, now: Moment, id: PersistId, snapshot: Snapshot) {
        if now >= self.refuses_until {
            self.land(snapshot.clone());
            self.confirmed = snapshot;
            self.confirmed_id = id;
        }
    }

    fn land(&mut self, snapshot: Snapshot) {
        self.before = std::mem::replace(&mut self.held, snapshot);
    }

    /// Loses data. If `marked`, the next start can detect the loss.
    pub(crate) fn lose(&mut self, loss: Loss, marked: bool) {
        self.held = match loss {
            Loss::Last => self.before.clone(),
            Loss::All => self.said.clone(),
        };
        if loss == Loss::All {
            for master in self.held.masters.values_mut() {
                master.sentinels.clear();
            }
        }
        self.held.rejoining |= marked;
        self.confirmed = self.held.clone();
        self.before = self.held.clone();
    }

    /// Starts the waiting write. Returns true if a write is in progress.
    pub(crate) fn next(&mut self) -> bool {
        if self.writing.is_none() {
            self.writing = self.waiting.take();
        }
        self.writing.is_some()
    }

    /// Handles a crash. `lands` decides whether the write in progress reaches the disk.
    pub(crate) fn crash(&mut self, lands: bool) {
        if let Some((_, snapshot)) = self.writing.take()
            && lands
        {
            self.land(snapshot);
        }
        self.waiting = None;
        self.confirmed = self.held.clone();
        self.confirmed_id = PersistId(0);
    }
}
