//! A simulated Redis server: its role, its replication link and its data.
//!
//! Links change in steps of [`STEP`]. A link is bound to one *stream* of its master; whatever ends
//! the stream (a restart, a change of role) ends the link. In a run without clients a master takes
//! writes of no particular key at each step, and a replica takes over the offset that its master
//! had one step earlier.

mod fsync;
mod link;

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::REPLICA_PREFIX;
use codis_core::topology::{PARKED_MASTER, parking};
use codis_sentinel_proto::info::{Data, Info, Role, Trouble};
use codis_sentinel_proto::{PingReply, WriteProbe, WriteRefusal};

use crate::fault::Comeback;
use crate::keyspace::{Key, Keyspace};
use crate::moment::Moment;
use crate::plan::Refusal;
use crate::rng::Rng;

pub(crate) use fsync::Fsync;
pub(crate) use link::{Link, Transfer, Upstream};

/// How often replication moves.
pub(crate) const STEP: Duration = Duration::from_millis(100);
/// Keys of a data set in which nothing was written yet.
const KEYS_MIN: u64 = 10;
/// Bytes of the stream that add a key.
const KEY_BYTES: u64 = 100;
/// Bytes of the stream for a write of a client. Simulated clients write a few times a second, so
/// each write stands for many.
const WRITE_BYTES: u64 = 10_000;

/// The state of a server's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Life {
    /// It serves.
    Running,
    /// It is suspended; its kernel still accepts connections and bytes.
    Frozen,
    /// There is no process.
    Dead,
}

/// One server.
#[derive(Debug)]
pub(crate) struct Node {
    pub group: usize,
    pub addr: Addr,
    pub life: Life,
    /// Changes with each start.
    pub run_id: String,
    /// Its master; `None` if it is a master itself.
    pub follows: Option<Addr>,
    /// A replica's link to its master.
    pub link: Link,
    /// Bytes of the replication stream that it has.
    pub offset: u64,
    /// The other INFO fields about its data.
    pub data: Data,
    pub keys: Keyspace,
    /// `None` if its operator has chosen `appendfsync everysec`.
    pub fsync: Option<Fsync>,
    /// What its start has shown of its file.
    shown_tail: String,
    /// Its start has parked it as a master.
    pub has_started_parked: bool,
    /// The epoch by which its start has made it a replica.
    pub replica_at: Option<Epoch>,
    /// Whether clients write keys to it. It then restarts from an append-only file.
    pub has_clients: bool,
    /// The offset that it last reported to its master.
    pub confirmed: u64,
    /// When the process started.
    pub started: Moment,
    /// `offset` one step ago.
    pub offset_before: u64,
    /// The id of the stream that replicas attach to. It changes whenever the stream ends.
    pub stream: u64,
    /// `replica-priority`.
    pub priority: u32,
    /// It answers `-LOADING` until then.
    pub loading_until: Moment,
    /// The reply to PING instead of `+PONG`, and until when.
    pub sick: Option<(PingReply, Moment)>,
    /// The bytes of the stream that it has lost in restarts since its last full sync.
    pub lost: u64,
    /// When a full sync last made up for such a loss.
    pub restored: Option<Moment>,
    /// It refuses writes until then.
    pub readonly_until: Moment,
    /// Why it refuses writes.
    pub refusal: Refusal,
    /// Its state after the next crash.
    pub comeback: Comeback,
}

impl Node {
    /// A running server.
    pub(crate) fn new(group: usize, addr: Addr, follows: Option<Addr>, rng: &mut Rng) -> Self {
        let start = Moment::default();
        Self {
            group,
            addr,
            life: Life::Running,
            run_id: rng.hex_id(),
            follows,
            link: Link::Down {
                since: None,
                retry: start,
            },
            offset: 1,
            data: Data {
                history: rng.hex_id(),
                keys: Some(KEYS_MIN),
                ..Data::default()
            },
            keys: Keyspace::default(),
            fsync: None,
            shown_tail: String::new(),
            has_started_parked: false,
            replica_at: None,
            has_clients: false,
            confirmed: 1,
            started: start,
            offset_before: 1,
            stream: rng.next(),
            priority: 100,
            loading_until: start,
            sick: None,
            lost: 0,
            restored: None,
            readonly_until: start,
            refusal: Refusal::Disk,
            comeback: Comeback {
                as_master: false,
                empty: false,
                lost: 0,
                loading: Duration::ZERO,
            },
        }
    }

    /// Returns true if it reports the master role.
    pub(crate) const fn is_master(&self) -> bool {
        self.follows.is_none()
    }

    /// Returns true if it waits for a leader to open it.
    pub(crate) fn is_parked_master(&self) -> bool {
        self.has_started_parked && self.follows == Some(parking())
    }

    /// Whether its link to its master is up.
    pub(crate) const fn link_up(&self) -> bool {
        matches!(self.link, Link::Up { .. })
    }

    /// The stream it is attached to.
    pub(crate) const fn attached(&self) -> Option<u64> {
        match self.link {
            Link::Down { .. } => None,
            Link::Syncing { stream, .. } | Link::Up { stream, .. } => Some(stream),
        }
    }

    /// The process starts again.
    pub(crate) fn start(&mut self, now: Moment, rng: &mut Rng) {
        self.life = Life::Running;
        self.run_id = rng.hex_id();
        self.stream = rng.next();
        if self.comeback.as_master {
            self.follows = None;
        }
        self.started = now;
        self.fsync.iter_mut().for_each(Fsync::start);
        if self.has_clients {
            self.load_file(rng);
        } else {
            self.load_snapshot(rng);
        }
        self.offset_before = self.offset;
        self.link = Link::Down {
            since: None,
            retry: now,
        };
        self.loading_until = now + self.comeback.loading;
        self.sick = None;
        self.readonly_until = now;
    }

    /// An append-only file has neither a replication id nor an offset.
    fn load_file(&mut self, rng: &mut Rng) {
        self.offset = 1;
        self.keys.restart_backlog(1);
        self.shown_tail = self.keys.shown_tail();
        if self.has_started_parked {
            self.shown_tail += &format!("/{PARKED_MASTER}");
        }
        if let Some(epoch) = self.replica_at {
            self.shown_tail += &format!("/{REPLICA_PREFIX}{}", epoch.0);
        }
        self.data = Data {
            history: rng.hex_id(),
            keys: Some(self.keys.count()),
            ..Data::default()
        };
    }

    fn load_snapshot(&mut self, rng: &mut Rng) {
        let lost = rng.within(0..200).max(self.comeback.lost);
        self.lost += lost;
        if self.comeback.empty {
            self.lost += self.offset;
            self.offset = 1;
            self.data = Data {
                history: rng.hex_id(),
                keys: Some(0),
                ..Data::default()
            };
        } else {
            self.offset = self.offset.saturating_sub(lost).max(1);
            self.data.keys = self
                .data
                .keys
                .map(|keys| keys.saturating_sub(lost / KEY_BYTES));
            if self.is_master() {
                self.begin_history(rng);
            }
        }
    }

    /// Makes it refuse writes until `until`.
    pub(crate) fn refuse_writes(&mut self, until: Moment, refusal: Refusal) {
        self.readonly_until = until;
        self.refusal = refusal;
        if refusal == Refusal::Disk {
            self.sick = Some((PingReply::Misconf, until));
        }
    }

    /// The answer to a write that changes nothing.
    pub(crate) fn probe(&self, now: Moment) -> WriteProbe {
        if now < self.loading_until {
            WriteProbe::NotNow
        } else if now < self.readonly_until {
            WriteProbe::Refused(match self.refusal {
                Refusal::Disk => WriteRefusal::Disk,
                Refusal::Memory => WriteRefusal::Memory,
            })
        } else if !self.is_master() {
            WriteProbe::Refused(WriteRefusal::ReadOnly)
        } else {
            WriteProbe::Accepted
        }
    }

    /// Starts a new replication history that continues the previous one.
    fn begin_history(&mut self, rng: &mut Rng) {
        self.data.history_before = std::mem::replace(&mut self.data.history, rng.hex_id());
        self.data.offset_before = self.offset;
    }

    /// The answer to PING.
    pub(crate) fn ping(&self, now: Moment) -> PingReply {
        match self.sick {
            _ if now < self.loading_until => PingReply::Loading,
            _ if self.is_parked_master() => PingReply::MasterDown,
            // A replica does not report MISCONF.
            Some((PingReply::Misconf, _)) if !self.is_master() => PingReply::Pong,
            Some((reply, until)) if now < until => reply,
            Some(_) | None => PingReply::Pong,
        }
    }

    /// Executes the transaction of a reconfiguration.
    pub(crate) fn reconfigure(
        &mut self,
        now: Moment,
        follow: Option<&Addr>,
        rng: &mut Rng,
    ) -> Result<(), String> {
        if now < self.loading_until {
            return Err("LOADING Redis is loading the dataset in memory".to_owned());
        }
        if self.follows.as_ref() != follow {
            self.follows = follow.cloned();
            if self.is_master() {
                self.begin_history(rng);
            }
            // Its own replicas are dropped too, and attach again.
            self.stream = rng.next();
            self.link = Link::Down {
                since: self.lost_at(now),
                retry: now,
            };
        }
        Ok(())
    }

    /// Returns since when the link is down, or `now` if it is still up.
    const fn lost_at(&self, now: Moment) -> Option<Moment> {
        match self.link {
            Link::Up { .. } => Some(now),
            Link::Down { since, .. } | Link::Syncing { since, .. } => since,
        }
    }

    /// One step of replication. `upstream` is absent for a master.
    pub(crate) fn step(
        &mut self,
        now: Moment,
        upstream: Option<Upstream>,
        rng: &mut Rng,
    ) -> Option<Transfer> {
        self.offset_before = self.offset;
        if self.life != Life::Running || now < self.loading_until {
            return None;
        }
        let Some(upstream) = upstream else {
            let written = rng.within(0..1_000);
            if now >= self.readonly_until && !self.has_clients {
                self.offset += written;
                self.data.keys = self.data.keys.map(|keys| keys + written / KEY_BYTES);
            }
            return None;
        };
        let (link, transfer) = self.link.step(now, upstream, rng);
        self.link = link;
        transfer
    }

    /// Sets or deletes a key.
    pub(crate) fn write(&mut self, now: Moment, key: Key, value: Option<u64>) {
        self.offset += WRITE_BYTES;
        self.keys.write(now, self.offset, key, value);
        self.data.keys = Some(self.keys.count());
    }

    /// Whether it can serve `replica` from its backlog.
    pub(crate) fn can_continue(&self, replica: &Self) -> bool {
        let (own, history) = (&self.data, &replica.data.history);
        let end = if own.history == *history {
            self.offset
        } else if own.history_before == *history {
            own.offset_before
        } else {
            return false;
        };
        self.has_clients && replica.offset <= end && self.keys.reaches_back_to(replica.offset)
    }

    /// Replaces its data by that of `master`.
    pub(crate) fn load(&mut self, now: Moment, master: &Self) {
        self.offset = master.offset_before;
        self.data = master.data.clone();
        if self.has_clients {
            self.offset = master.offset;
            self.keys.load(now, &master.keys, master.offset);
            // Its own replicas are dropped.
            self.stream = self.stream.wrapping_add(1);
        }
        if std::mem::take(&mut self.lost) > 0 {
            self.restored = Some(now);
        }
    }

    /// Applies the stream of `master` up to `offset`.
    pub(crate) fn catch_up(&mut self, now: Moment, master: &Self, offset: u64) {
        if !self.has_clients {
            // A replica of a replica gets the new id along with the new offsets.
            (self.offset, self.data) = (offset, master.data.clone());
            return;
        }
        if self.data.history != master.data.history {
            let history = master.data.history.clone();
            self.data.history_before = std::mem::replace(&mut self.data.history, history);
            self.data.offset_before = self.offset;
        }
        if offset > self.offset {
            self.keys.replay(now, &master.keys, (self.offset, offset));
            (self.offset, self.data.keys) = (offset, Some(self.keys.count()));
        }
    }

    /// Its INFO. `replicas` are those attached to it.
    pub(crate) fn info(&self, now: Moment, replicas: Vec<Addr>) -> Info {
        let refuses = now < self.readonly_until;
        let down_since = match self.link {
            Link::Up { .. } => Some(now),
            Link::Down { since, .. } | Link::Syncing { since, .. } => since,
        };
        let link_down_ms =
            down_since.map_or(-1000, |since| now.since(since).as_secs() as i64 * 1000);
        Info {
            run_id: self.run_id.clone(),
            role: if self.is_master() {
                Role::Master
            } else {
                Role::Replica
            },
            replicas,
            master: self.follows.clone(),
            master_link_up: !self.is_master() && self.link_up(),
            master_link_down_ms: if self.is_master() { 0 } else { link_down_ms },
            priority: self.priority,
            offset: self.offset,
            announced: true,
            data: Data {
                offset: self.offset,
                ..self.data.clone()
            },
            loading: now < self.loading_until,
            trouble: Trouble {
                append_failed: refuses && self.refusal == Refusal::Disk,
                out_of_memory: refuses && self.refusal == Refusal::Memory,
                ..Trouble::default()
            },
            fsync: self.fsync.map(|it| it.shown(now)).unwrap_or_default(),
            text: self.shown_tail.clone(),
            ..Info::default()
        }
    }
}

#[cfg(test)]
mod tests;
