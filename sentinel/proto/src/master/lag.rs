//! How far each replica is behind its master, measured by offsets.
//!
//! A replica whose packets are dropped reports its link as up until `repl-timeout`, and a dead
//! master cannot be asked. So while the master is up its offset is sampled, and each replica is
//! compared with the samples. The result is stored, because after a power cut neither the master
//! nor an append-only file has the offsets. [`crate::loss`] draws the consequences.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Data, Info, Role};
use crate::instance::Replica;
use crate::master::Master;
use crate::schedule::{Key, Who};

/// The time between two INFO of each server while lag is measured.
pub(crate) const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// A replica is behind when it lacks what the master had this long ago. Its own offset is up to
/// one period old.
const LAG_MAX: Duration = Duration::from_secs(2);

/// What the master reported while it was up.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// The last report.
    pub(crate) last: Option<(Time, Data)>,
    /// Offsets of the present history, oldest first. Only the first is older than [`LAG_MAX`].
    offsets: VecDeque<(Time, u64)>,
    /// Since when a replica has waited for the master to return.
    pub(crate) awaited_since: Option<Time>,
}

impl Samples {
    /// Keeps the offsets of a run that has ended from finding a replica in sync again.
    pub(crate) fn forget_offsets(&mut self) {
        self.offsets.clear();
    }
}

/// What is known of one replica.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// It has been in sync at some time, so its data is that of this group.
    pub(crate) was_in_sync: bool,
    /// How many bytes it lacks at least; zero unless it is behind.
    pub(crate) bytes: u64,
    /// The highest offset of the master's present history that it has reported.
    reached: Option<u64>,
    /// Its own history at the master's last report.
    history: String,
}

impl Lag {
    /// The state of a replica that has been in sync, and now lacks so many bytes.
    pub(crate) fn of(bytes: u64) -> Self {
        Self {
            was_in_sync: true,
            bytes,
            ..Self::default()
        }
    }

    /// Whether it was in sync when the master was last seen.
    pub(crate) const fn is_in_sync(&self) -> bool {
        self.was_in_sync && self.bytes == 0
    }
}

impl Master {
    /// Whether lag is measured and decides promotions.
    pub(crate) const fn measures_lag(&self) -> bool {
        !self.settings.master_wait.is_zero() || self.uses_set()
    }

    /// Takes an INFO that was just stored.
    pub(crate) fn note_lag(&mut self, core: &mut Core, who: &Who, info: &Info) {
        if self.server.node.s_down.is_some() {
            if self.measures_lag() {
                core.touch(Key::Master(self.id));
            }
            return;
        }
        if *who == Who::Master && info.role == Role::Master && !info.loading {
            self.sample(core, info);
        }
        let replicas = self.replicas.iter();
        let offsets: Vec<_> = replicas.map(|(_, it)| self.stream_offset(it)).collect();
        let (Some(&(oldest, due)), Some(&(newest, offset))) =
            (self.samples.offsets.front(), self.samples.offsets.back())
        else {
            return;
        };
        let mut changed = false;
        for (replica, own) in self.replicas.values_mut().zip(offsets) {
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
        if changed && self.measures_lag() {
            core.disk.want();
            core.touch(Key::Master(self.id));
        }
    }

    fn sample(&mut self, core: &Core, info: &Info) {
        let samples = &mut self.samples;
        let is_continued = samples.last.as_ref().is_some_and(|(_, last)| {
            last.history == info.data.history && last.offset <= info.data.offset
        });
        if !is_continued {
            samples.offsets.clear();
        }
        samples.offsets.push_back((core.now, info.data.offset));
        let is_old = |(at, _): &(Time, u64)| core.age(*at) >= LAG_MAX;
        while samples.offsets.get(1).is_some_and(is_old) {
            samples.offsets.pop_front();
        }
        samples.last = Some((core.now, info.data.clone()));
        samples.awaited_since = None;
        for replica in self.replicas.values_mut() {
            let history = replica.info().map(|info| info.data.history.clone());
            replica.lag.history = history.unwrap_or_default();
            replica.lag.reached = replica.lag.reached.filter(|_| is_continued);
        }
        // The master also knows replicas that this sentinel cannot reach.
        for (addr, offset) in &info.confirmed {
            let addr = self.known(core, addr);
            if let Some(replica) = self.replicas.get_mut(&addr) {
                replica.lag.reached = replica.lag.reached.max(Some(*offset));
            }
        }
    }

    /// How much of the master's replication stream a replica has by its own report. None if its
    /// offset counts another stream, as after a restart from an append-only file.
    pub(crate) fn stream_offset(&self, replica: &Replica) -> Option<u64> {
        let info = replica.info().filter(|info| !info.loading)?;
        let (own, offset) = (&info.data, info.offset.max(info.data.offset));
        let follows = info.role == Role::Replica && replica.follows.as_ref() == Some(self.addr());
        let was_linked = follows && (info.master_link_up || info.master_link_down_ms >= 0);
        let Some((_, master)) = &self.samples.last else {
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

    /// The replicas that never synced with the master's present run, if that run may have
    /// acknowledged writes without them. They lack those writes, however short the run was.
    pub(crate) fn unsynced(&self) -> BTreeSet<Addr> {
        let may_have_acked = self.measures_lag()
            && self.settings.write_ack == 0
            && !self.samples.offsets.is_empty()
            && self.lost_data().is_none();
        let is_unsynced =
            |it: &Replica| it.lag.reached.is_none() && self.stream_offset(it).is_none();
        let replicas = self.replicas.iter();
        let unsynced = replicas.filter(|(_, it)| may_have_acked && is_unsynced(it));
        unsynced.map(|(addr, _)| addr.clone()).collect()
    }

    /// Starts again for a new master. The old one is behind if it was down.
    pub(crate) fn restart_lags(&mut self, old: &Addr) {
        self.samples = Samples::default();
        if let Some(old) = self.replicas.get_mut(old) {
            old.lag = Lag::of(u64::from(old.server.node.s_down.is_some()));
        }
    }

    /// What is stored: the lag of each replica that has been in sync.
    pub(crate) fn stored_lags(&self, core: &Core) -> BTreeMap<Addr, u64> {
        let replicas = self.replicas.iter();
        let known = replicas.filter(|(_, it)| it.lag.was_in_sync && self.measures_lag());
        let stored = known.map(|(addr, it)| (core.hosts.told(addr), it.lag.bytes));
        stored.collect()
    }

    /// Restores [`Self::stored_lags`].
    pub(crate) fn restore_lags(&mut self, core: &Core, lags: &BTreeMap<Addr, u64>) {
        for (addr, bytes) in lags {
            let addr = self.known(core, addr);
            if let Some(replica) = self.replicas.get_mut(&addr) {
                replica.lag = Lag::of(*bytes);
            }
        }
    }
}
