//! What is known about restarts of a master. [`crate::safety::restart`] compares its data with that
//! of the replicas.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Data, Info};
use crate::master::instance::{Node, Server};

/// A master that has been ready this long without a verdict is accepted: by then its replicas have
/// its data, and it may have accepted writes that they do not have.
const ACCEPTED_AFTER: Duration = Duration::from_secs(5);
/// How long a replica's link may have been down before the master was last seen alive. INFO reports
/// that time in whole seconds.
const LINK_DOWN_SLACK: Duration = Duration::from_secs(2);
/// A master that answers this long after a replica was lost did not fail together with it.
const OUTLIVED_BY: Duration = Duration::from_millis(250);
/// The most replication histories that are kept of a master that restarts repeatedly.
const HISTORIES_MAX: usize = 8;

/// The restarts of the current master.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// Since when this server has been the master.
    master_since: Time,
    is_connected: bool,
    /// The last proof of life before the connection was last lost.
    last_alive: Option<Time>,
    /// The restart whose data is being checked.
    open: Option<Restart>,
    /// The last loss that no promotion could undo: when it was found, and its size.
    loss: Option<(Time, String)>,
    /// The last run that was accepted despite a verdict.
    accepted_run: String,
    /// When the group last continued in doubt, and beside which standby replicas.
    doubt: Option<(Time, Vec<Addr>)>,
}

/// A restart whose data is being checked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restart {
    /// The replication histories of the earlier runs.
    histories: Vec<String>,
    /// The keys without expiry that the previous run last reported.
    keys_before: Option<u64>,
    /// The replicas that never synced with the previous run.
    unsynced: BTreeSet<Addr>,
    /// The replicas that the previous run outlived.
    outlived: BTreeSet<Addr>,
    /// The standby replicas that keep the master parked by evidence. That evidence may be gone by
    /// now: a restart of the replica removes its offset, and a partition hides its reports.
    standbys: BTreeSet<Addr>,
    /// The standby replicas that were in doubt when the master was last seen parked.
    doubted: Vec<Addr>,
    /// When the new run was first seen. Only later reports of replicas are final.
    seen: Time,
    /// When the previous run was last seen alive.
    alive: Time,
    /// When the new run was first seen with its data loaded.
    ready: Option<Time>,
    /// The most keys that the new run has reported. Keys that it deletes later were not lost.
    keys_max: Option<u64>,
    /// Since when a promotable replica has had more data.
    verdict: Option<Time>,
    /// The loss was reported.
    is_reported: bool,
}

impl Restarts {
    pub(crate) const fn open(&self) -> Option<&Restart> {
        self.open.as_ref()
    }

    /// Returns since when the master has been missing data that a replica has.
    pub(crate) fn lost_data(&self) -> Option<Time> {
        self.open()?.verdict
    }

    /// Returns since when the new run has been loading its data.
    pub(crate) fn loading_since(&self) -> Option<Time> {
        let restart = self.open()?;
        (restart.ready.is_none() && restart.verdict.is_none()).then_some(restart.seen)
    }

    /// Returns true if this sentinel never saw the run before the restart. Its stored lags may then
    /// be older than that run's last writes.
    pub(crate) fn has_missed_last_run(&self) -> bool {
        self.open()
            .is_some_and(|restart| restart.histories.is_empty() && restart.keys_before.is_none())
    }

    /// Returns how much of the replication stream a replica has. One that waits for a full sync
    /// from the restarted master reports no offset, but still has its data.
    pub(crate) fn offset_of(&self, replica: Option<&Info>) -> u64 {
        let Some(info) = replica else {
            return 0;
        };
        let restart = self.open().filter(|restart| restart.verdict.is_some());
        let is_ours = restart.is_some_and(|restart| restart.histories.contains(&info.data.history));
        info.offset.max(if is_ours { info.data.offset } else { 0 })
    }

    pub(crate) const fn loss(&self) -> Option<&(Time, String)> {
        self.loss.as_ref()
    }

    pub(crate) fn record_loss(&mut self, now: Time, size: String) {
        self.loss = Some((now, size));
    }

    /// Updates the state of the master's connection. Returns true if it was just lost.
    pub(crate) fn note_connection(&mut self, core: &Core, master: &Node) -> bool {
        let is_connected = core.link_is_up(master.link);
        let is_lost = std::mem::replace(&mut self.is_connected, is_connected) && !is_connected;
        if is_lost {
            self.last_alive = Some(core.real(master.silent_since(core)).min(core.now));
        }
        is_lost
    }

    /// Discards everything but the last loss and the last doubt.
    pub(crate) fn reset(&mut self, core: &Core, master: &Node) {
        *self = Self {
            master_since: core.now,
            is_connected: core.link_is_up(master.link),
            loss: self.loss.take(),
            doubt: self.doubt.take(),
            ..Self::default()
        };
    }

    /// Starts over for a new master.
    pub(crate) fn switch(&mut self, core: &Core, master: &Node) {
        if self.open.is_some() {
            // Other sentinels could promote the replica that has the data.
            self.loss = None;
        }
        self.reset(core, master);
    }

    /// Returns true if the server has answered INFO since it became the master.
    pub(crate) fn has_seen_as_master(&self, master: &Server) -> bool {
        master
            .info
            .as_ref()
            .is_some_and(|(at, _)| *at >= self.master_since)
    }

    /// Starts to check a new run. `before` is the last report of the previous one.
    pub(crate) fn begin(&mut self, now: Time, before: &Data, unsynced: BTreeSet<Addr>) {
        let open = self.open.take();
        // A run that was never accepted proves nothing about what the replicas had before it.
        let unaccepted = open
            .as_ref()
            .filter(|restart| restart.ready.is_none() || restart.verdict.is_some());
        let alive = unaccepted.map(|restart| restart.alive).or(self.last_alive);
        let Restart {
            mut histories,
            standbys,
            verdict,
            is_reported,
            ..
        } = open.unwrap_or_default();
        if !before.history.is_empty() {
            histories.push(before.history.clone());
        }
        histories.drain(..histories.len().saturating_sub(HISTORIES_MAX));
        self.open = Some(Restart {
            histories,
            keys_before: before.keys.map(|keys| keys.saturating_sub(before.expires)),
            unsynced,
            outlived: BTreeSet::new(),
            standbys,
            doubted: Vec::new(),
            seen: now,
            alive: alive.unwrap_or(now),
            ready: None,
            keys_max: None,
            verdict,
            is_reported,
        });
    }

    /// Records that a replica has been unreachable `since` then.
    pub(crate) fn note_absent(&mut self, replica: &Addr, since: Time) {
        let open = self.open.as_mut();
        if let Some(restart) = open.filter(|restart| since + OUTLIVED_BY <= restart.alive) {
            restart.outlived.insert(replica.clone());
        }
    }

    /// Records that there is evidence for these standby replicas against the parked master.
    pub(crate) fn await_standbys(&mut self, standbys: Vec<Addr>) {
        if let Some(restart) = &mut self.open {
            restart.standbys.extend(standbys);
        }
    }

    /// Starts to check a run whose predecessor this sentinel never saw.
    pub(crate) fn begin_without_history(&mut self, now: Time) {
        self.open = Some(Restart {
            seen: now,
            alive: now,
            ..Restart::default()
        });
    }

    /// Records that the new run has loaded its data, and how many keys it has.
    pub(crate) fn note_ready(&mut self, now: Time, keys: Option<u64>) {
        if let Some(restart) = &mut self.open {
            restart.ready.get_or_insert(now);
            restart.keys_max = restart.keys_max.max(keys);
        }
    }

    /// Records that a promotable replica has more data. Returns true if that is new.
    pub(crate) fn set_verdict(&mut self, now: Time) -> bool {
        let Some(restart) = self
            .open
            .as_mut()
            .filter(|restart| restart.verdict.is_none())
        else {
            return false;
        };
        restart.is_reported = true;
        restart.verdict = Some(now);
        self.loss = None;
        true
    }

    /// Withdraws the verdict. Returns true if there was one.
    pub(crate) fn clear_verdict(&mut self) -> bool {
        self.open
            .as_mut()
            .and_then(|restart| restart.verdict.take())
            .is_some()
    }

    /// Marks the loss as reported. Returns true if it was not before.
    pub(crate) fn mark_reported(&mut self) -> bool {
        self.open
            .as_mut()
            .is_some_and(|restart| !std::mem::replace(&mut restart.is_reported, true))
    }

    /// Ends the check.
    pub(crate) fn close(&mut self) {
        self.open = None;
    }

    /// Ends the check despite its verdict, and keeps it from starting again for this run.
    pub(crate) fn give_up(&mut self, run_id: &str) {
        self.close();
        run_id.clone_into(&mut self.accepted_run);
    }

    /// Returns true if no check of this run is open, and none was given up.
    pub(crate) fn is_unchecked(&self, run_id: &str) -> bool {
        self.open.is_none() && self.accepted_run != run_id
    }

    pub(crate) const fn doubt(&self) -> Option<&(Time, Vec<Addr>)> {
        self.doubt.as_ref()
    }

    /// Records which standby replicas are in doubt now.
    pub(crate) fn note_doubted(&mut self, standbys: Vec<Addr>) {
        if let Some(restart) = &mut self.open {
            restart.doubted = standbys;
        }
    }

    /// Records that the group continues although those standby replicas may have more.
    pub(crate) fn record_doubt(&mut self, now: Time) {
        let doubted = (self.open.as_mut()).map(|restart| std::mem::take(&mut restart.doubted));
        if let Some(standbys) = doubted.filter(|standbys| !standbys.is_empty()) {
            self.doubt = Some((now, standbys));
        }
    }

    /// Ends the check if the master has been ready for long enough without a verdict.
    pub(crate) fn close_if_accepted(&mut self, now: Time) {
        self.open
            .take_if(|restart| restart.verdict.is_none() && restart.has_settled(now));
    }
}

impl Restart {
    pub(crate) fn histories(&self) -> &[String] {
        &self.histories
    }

    pub(crate) const fn seen(&self) -> Time {
        self.seen
    }

    /// Returns true if the new run has had its data loaded for some seconds.
    pub(crate) fn has_settled(&self, now: Time) -> bool {
        self.ready.is_some_and(|at| now.since(at) > ACCEPTED_AFTER)
    }

    /// Returns the data of the new run, with the most keys that it has had.
    pub(crate) fn fullest(&self, data: &Data) -> Data {
        Data {
            keys: data.keys.max(self.keys_max),
            ..data.clone()
        }
    }

    /// Returns true if the master is empty, and the previous run may have had keys.
    pub(crate) fn has_emptied(&self, master: &Data) -> bool {
        master.keys == Some(0) && self.keys_before != Some(0)
    }

    /// Describes what the master has lost since its own last report. Without a replica to compare
    /// with, a loss of more than half counts too: clients may have written or deleted keys since.
    pub(crate) fn shrinkage(&self, master: &Data, is_only_server: bool) -> Option<String> {
        let (had, has) = self.keys_before.zip(master.keys)?;
        let is_lost = has < had && (has == 0 || (is_only_server && has < had / 2));
        is_lost.then(|| format!("it had {had} keys and restarted with {has}"))
    }

    /// Returns true if a replica's data is older than the master's, even if it has more keys: it
    /// missed the previous run, and the master has as many keys as that run had.
    pub(crate) fn outdates(&self, replica: &Addr, master: &Data) -> bool {
        let is_kept = |(had, has)| had > 0 && has >= had;
        self.unsynced.contains(replica) && self.keys_before.zip(master.keys).is_some_and(is_kept)
    }

    /// Returns true if there was evidence for this standby replica against the parked master.
    pub(crate) fn awaits(&self, standby: &Addr) -> bool {
        self.standbys.contains(standby)
    }

    /// Returns true if the previous run served clients after this replica had failed.
    pub(crate) fn has_outlived(&self, replica: &Addr) -> bool {
        self.outlived.contains(replica)
    }

    /// Returns true if a replica whose link was last up at `linked_at` had all of the master's
    /// data, as opposed to older data that the master has since deleted.
    pub(crate) fn was_in_sync(&self, linked_at: Option<Time>) -> bool {
        linked_at.is_some_and(|at| at + LINK_DOWN_SLACK >= self.alive)
    }
}
