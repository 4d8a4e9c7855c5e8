//! How far each replica is behind its master, measured by offsets.
//!
//! A replica whose packets are dropped reports its link as up until `repl-timeout`, and a dead
//! master cannot be asked. So while the master is up its offset is sampled, and each replica is
//! compared with the samples. The result is stored, because after a power cut neither the master
//! nor an append-only file has the offsets. [`crate::safety::loss`] draws the consequences.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Data, Info, Role};
use crate::master::instance::Replica;
use crate::master::replicas::Replicas;
use crate::schedule::JITTER;

/// The time between two INFO of each server while lag is measured.
pub(crate) const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// A replica is behind if it is missing what the master had this long ago. Its own offset is up to
/// one period old.
const LAG_MAX: Duration = Duration::from_secs(2).saturating_sub(JITTER);

/// What the master reported while it was up.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// The last report.
    last: Option<(Time, Data)>,
    /// Offsets of the current history, oldest first. Only the first is older than [`LAG_MAX`].
    offsets: VecDeque<(Time, u64)>,
    /// Since when a replica has waited for the master to return.
    awaited_since: Option<Time>,
}

/// The lag of one replica.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// It has been in sync at some time, so its data is that of this group.
    was_in_sync: bool,
    /// A lower bound of the bytes that it is missing; zero unless it is behind.
    bytes: u64,
    /// The highest offset of the master's current history that it has reported.
    reached: Option<u64>,
    /// Its own history at the master's last report.
    history: String,
}

impl Lag {
    /// Returns the lag of a replica that has been in sync, and is now `bytes` behind.
    pub(crate) fn of(bytes: u64) -> Self {
        Self {
            was_in_sync: true,
            bytes,
            ..Self::default()
        }
    }

    pub(crate) const fn was_in_sync(&self) -> bool {
        self.was_in_sync
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) const fn set_bytes(&mut self, bytes: u64) {
        self.bytes = bytes;
    }

    /// Returns true if it was in sync when the master was last seen.
    pub(crate) const fn is_in_sync(&self) -> bool {
        self.was_in_sync && self.bytes == 0
    }
}

impl Samples {
    /// Returns the master's last report, and its time.
    pub(crate) const fn last(&self) -> Option<&(Time, Data)> {
        self.last.as_ref()
    }

    /// Returns since when a replica has waited for the master to return.
    pub(crate) const fn awaited_since(&self) -> Option<Time> {
        self.awaited_since
    }

    /// Starts the wait for the master. Returns false if it has already started.
    pub(crate) fn start_waiting(&mut self, now: Time) -> bool {
        let is_new = self.awaited_since.is_none();
        self.awaited_since.get_or_insert(now);
        is_new
    }

    /// Drops the offsets of a run that has ended, so that they cannot show a replica as in sync.
    pub(crate) fn forget_offsets(&mut self) {
        self.offsets.clear();
    }

    /// Compares each replica with the samples. Returns true if one caught up or fell behind.
    pub(crate) fn update_lags(&self, master: &Addr, replicas: &mut Replicas) -> bool {
        let (Some(&(oldest, due)), Some(&(newest, offset))) =
            (self.offsets.front(), self.offsets.back())
        else {
            return false;
        };
        let mut changed = false;
        for replica in replicas.values_mut() {
            let own = self.stream_offset(master, replica);
            let lag = &mut replica.lag;
            let before = (lag.was_in_sync, lag.bytes == 0);
            lag.reached = lag.reached.max(own);
            match lag.reached {
                Some(reached) if reached >= due => (lag.was_in_sync, lag.bytes) = (true, 0),
                _ if newest.since(oldest) < LAG_MAX => {}
                Some(reached) => lag.bytes = offset.saturating_sub(reached),
                None => lag.bytes = lag.bytes.max(1),
            }
            changed |= before != (lag.was_in_sync, lag.bytes == 0);
        }
        changed
    }

    /// Records a report of the master.
    pub(crate) fn sample(
        &mut self,
        core: &Core,
        master: &Addr,
        info: &Info,
        replicas: &mut Replicas,
    ) {
        let is_continued = self.last.as_ref().is_some_and(|(_, last)| {
            last.history == info.data.history && last.offset <= info.data.offset
        });
        if !is_continued {
            self.offsets.clear();
        }
        self.offsets.push_back((core.now, info.data.offset));
        let is_old = |(at, _): &(Time, u64)| core.age(*at) >= LAG_MAX;
        while self.offsets.get(1).is_some_and(is_old) {
            self.offsets.pop_front();
        }
        self.last = Some((core.now, info.data.clone()));
        self.awaited_since = None;
        for replica in replicas.values_mut() {
            let history = replica.info().map(|info| info.data.history.clone());
            replica.lag.history = history.unwrap_or_default();
            replica.lag.reached = replica.lag.reached.filter(|_| is_continued);
        }
        // The master also knows replicas that this sentinel cannot reach.
        for (addr, offset) in &info.confirmed {
            let addr = replicas.known(core, master, addr);
            if let Some(replica) = replicas.get_mut(&addr) {
                replica.lag.reached = replica.lag.reached.max(Some(*offset));
            }
        }
    }

    /// Returns how much of the master's replication stream a replica reports. `None` if its offset
    /// refers to another stream, as after a restart from an append-only file.
    pub(crate) fn stream_offset(&self, master: &Addr, replica: &Replica) -> Option<u64> {
        let info = replica.info().filter(|info| !info.loading)?;
        let (own, offset) = (&info.data, info.offset.max(info.data.offset));
        let follows = info.role == Role::Replica && replica.follows.as_ref() == Some(master);
        let was_linked = follows && (info.master_link_up || info.master_link_down_ms >= 0);
        let Some((_, master)) = &self.last else {
            return was_linked.then_some(offset);
        };
        if own.history.is_empty() {
            // Servers before Redis 4 name no history.
            was_linked.then_some(offset)
        } else if own.history == master.history {
            Some(offset)
        } else if own.history == master.history_before {
            Some(offset.min(master.offset_before))
        } else if own.history_before == master.history {
            Some(own.offset_before)
        } else {
            // A master starts a new history for its first replica, which may have come since.
            let has_synced = was_linked && own.history != replica.lag.history;
            let is_known = !replica.lag.history.is_empty();
            (has_synced && is_known).then_some(offset.max(master.offset))
        }
    }

    /// Returns the replicas that never synced with the master's current run.
    pub(crate) fn unsynced(&self, master: &Addr, replicas: &Replicas) -> BTreeSet<Addr> {
        if self.offsets.is_empty() {
            return BTreeSet::new();
        }
        replicas
            .iter()
            .filter(|(_, it)| it.lag.reached.is_none() && self.stream_offset(master, it).is_none())
            .map(|(addr, _)| addr.clone())
            .collect()
    }

    /// Starts over for a new master. The old one is behind if it was down.
    pub(crate) fn switch(&mut self, old: Option<&mut Replica>) {
        *self = Self::default();
        if let Some(old) = old {
            old.lag = Lag::of(u64::from(old.server.node.s_down.is_some()));
        }
    }
}
