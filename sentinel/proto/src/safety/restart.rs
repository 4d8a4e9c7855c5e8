//! Checks whether a restarted master still has the data that its replicas have.
//!
//! A stock sentinel keeps such a master. Its replicas reconnect within a second and replace their
//! data with whatever the master has left. Here, the first INFO of the new run is compared with the
//! replicas' INFO, and a master that lacks data becomes S_DOWN immediately. The verdict is
//! re-evaluated with each INFO, and withdrawn once no promotable replica has more than the master.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Data, Info, Role, linked_at};
use crate::master::Master;
use crate::master::instance::Replica;
use crate::master::restarts::Restart;
use crate::schedule::{Key, Who};
use crate::unfit::{self, Unfit};

mod compare;
mod parked;

use compare::{continues, follows_present_run, missing};

/// A master whose uptime is at most this when it is first seen is assumed to have started with us.
const JUST_STARTED: Duration = Duration::from_secs(2);
/// File times that differ by less may only show the difference between two clocks.
const SKEW_MAX: Duration = Duration::from_secs(60);

/// The result of comparing a restarted master with its replicas.
enum Finding {
    /// A needed INFO reply is outstanding.
    Open,
    /// A promotable replica has more data.
    Lacks(String),
    /// Data was lost, and no promotion can restore it.
    Gone(String),
    /// Nothing is known to be missing.
    Whole,
}

impl Master {
    /// Tracks the connection to the master. When it is lost, requests the replicas' INFO at once,
    /// so that their data is on record even if they resync before the next poll.
    pub(crate) fn note_presence(&mut self, core: &mut Core) {
        if !self.restarts.note_connection(core, &self.server.node) {
            return;
        }
        for addr in self.replicas.addrs() {
            self.ask_info_now(core, &Who::Replica(addr));
        }
    }

    /// Ends the restart check after the master was elected without our vote. There may have been
    /// another master in between, so data from an earlier run proves nothing.
    pub(crate) fn drop_restart(&mut self, core: &mut Core) {
        self.accept(core, "the other sentinels elected it since");
        self.restarts.reset(core, &self.server.node);
    }

    /// Starts a restart check after the master's run id changed. `server.info` is still that of the
    /// previous run.
    ///
    /// A server that has not answered INFO as the master is skipped. It may have restarted before
    /// its promotion, and then never had what its replicas have.
    pub(crate) fn note_restart(&mut self, core: &Core) {
        if !self.restarts.has_seen_as_master(&self.server) && self.in_sync.last_known().is_none() {
            return;
        }
        // A replica that never synced is missing all writes that were acknowledged without it.
        let may_have_acked = self.policy().measures_lag()
            && self.settings.write_ack == 0
            && self.restarts.lost_data().is_none();
        let unsynced = if may_have_acked {
            self.samples.unsynced(self.addr(), &self.replicas)
        } else {
            BTreeSet::new()
        };
        self.settle_lags();
        if let Some((_, before)) = &self.server.info {
            self.restarts.begin(core.now, &before.data, unsynced);
        }
        if may_have_acked && !self.policy().uses_set() {
            for node in self.replicas.values().map(|it| &it.server.node) {
                let lost = core.link(node.link).filter(|it| !it.is_up());
                if let Some(since) = lost.and_then(|it| it.ping.waiting_since) {
                    self.restarts.note_absent(&node.addr, core.real(since));
                }
            }
        }
    }

    /// Handles the master's first INFO since we started. If the master has restarted too, as after
    /// a power cut, it is compared with the replicas that were stored as in sync.
    pub(crate) fn note_first_run(&mut self, core: &Core, info: &Info) {
        let is_new = info.loading
            || info.uptime.is_some_and(|span| span <= JUST_STARTED)
            || self
                .in_sync
                .set()
                .is_some_and(|it| it.master != info.run_id);
        let has_witness = self.replicas.values().any(|it| it.lag.is_in_sync());
        if self.policy().measures_lag() && self.config.era() == 0 && is_new && has_witness {
            self.restarts.begin_without_history(core.now);
        }
    }

    /// Describes what a replica has that the restarted master lacks. A replica that restarted too
    /// has a new history; its stored lag then shows that its data is this group's.
    fn surplus(&self, restart: &Restart, master: &Data, replica: &Replica) -> Option<String> {
        let info = replica.info()?;
        if self.has_outlived_master(replica) {
            return Some("was in sync and has kept running, the master has not".to_owned());
        }
        if self.has_later_writes(replica) {
            return Some("has writes that the master's files have lost".to_owned());
        }
        // An old disk can end with the same commands, if a job repeats them.
        let is_old = self.has_old_disk() || self.server.aof.is_older_than(&replica.server.aof);
        match self.lead_of(replica) {
            Some(..=0) if !is_old => return None,
            Some(lead @ 1..) if self.is_comparable(replica) => {
                return Some(format!("has {lead} later commands in its append-only file"));
            }
            Some(_) | None => {}
        }
        // The extra keys of an old disk may have been deleted or migrated since.
        let is_behind = replica.server.aof.is_older_than(&self.server.aof)
            || (!is_old && self.has_old_files(replica));
        if is_behind && !restart.has_emptied(master) {
            return None;
        }
        if self.has_better_aof(replica) && !follows_present_run(master, &info.data) {
            return Some("has its whole append-only file, the master has not".to_owned());
        }
        let is_known = self.policy().measures_lag() && replica.lag.was_in_sync();
        let has_restarted = is_known && info.master_link_down_ms < 0;
        let histories: &[String] = if has_restarted {
            &[]
        } else {
            restart.histories()
        };
        missing(master, &info.data, histories)
    }

    /// Returns true if a parked replica has files from long before the master's end.
    fn has_old_files(&self, replica: &Replica) -> bool {
        let both = self.in_sync.set().zip(replica.info());
        both.is_some_and(|(set, info)| replica.server.loaded.is_of_former_member(set, info))
            || self
                .file_times(replica)
                .is_some_and(|(own, master)| own + SKEW_MAX < master)
                && !self.server.aof.has_lost_writes()
    }

    /// Returns when the files of a parked replica, and those of the master, were last written.
    fn file_times(&self, replica: &Replica) -> Option<(Duration, Duration)> {
        let own = replica.info().filter(|it| it.is_parked_since_start())?;
        own.loaded_files
            .zip(self.server.info.as_ref()?.1.loaded_files)
    }

    /// Returns by how many commands the files of a restarted replica continue those of the master.
    pub(crate) fn lead_of(&self, replica: &Replica) -> Option<i64> {
        let info = replica.info()?;
        let has_own_data = info.master_link_down_ms < 0
            && info.data.history_before.is_empty()
            && (replica.is_parked() || (!info.loading && info.data.keys != Some(0)));
        let (own, master) = (&replica.server.loaded.tail, &self.server.loaded.tail);
        has_own_data.then(|| own.lead_over(master))?
    }

    /// Returns false if a replica's later commands may be an earlier master's unacknowledged ones.
    fn is_comparable(&self, replica: &Replica) -> bool {
        match self.in_sync.set() {
            Some(_) => !self.in_sync.excludes(replica) || self.has_old_disk(),
            None => self.policy().measures_lag() && replica.lag.is_in_sync(),
        }
    }

    /// Returns true if a parked member is loading the files that the master must be compared with.
    fn is_loading_member(&self, replica: &Replica) -> bool {
        self.in_sync.set().is_some()
            && !self.in_sync.excludes(replica)
            && replica.is_parked()
            && replica.server.node.s_down.is_none()
            && replica.info().is_some_and(|it| it.loading)
    }

    /// Returns true if the comparison of a restarted master waits for such a member.
    pub(crate) fn awaits_load(&self) -> bool {
        let mut replicas = self.replicas.values();
        self.restarts.open().is_some() && replicas.any(|it| self.is_loading_member(it))
    }

    /// Returns true if a sync could destroy what a restarted master lacks.
    pub(crate) fn may_have_surplus(&self, replica: &Replica) -> bool {
        let both = self.restarts.open().zip(self.server.info.as_ref());
        both.is_some_and(|(restart, (_, master))| {
            let master = master.data_once_open();
            self.is_loading_member(replica) || self.surplus(restart, &master, replica).is_some()
        })
    }

    /// Compares a restarted master with its replicas, and updates the verdict.
    pub(crate) fn check_restart(&mut self, core: &mut Core) {
        self.note_parked_load();
        self.doubt_parked_master(core);
        if self.restarts.open().is_none() || core.stall.is_tilt() {
            return;
        }
        if self.has_sealed_data() {
            self.accept(core, "it has the files of its last clean stop");
            return self.restarts.close();
        }
        if self.is_alone_in_verdict(core) {
            self.accept(core, "no quorum of sentinels confirms that it lost data");
            return self.restarts.close();
        }

        match self.find_with_standbys(core) {
            Finding::Open => {}
            Finding::Lacks(what) if self.would_stay_parked(core) => {
                self.accept_loss(core, format!("{what}, but cannot be promoted"));
                return self.restarts.close();
            }
            Finding::Lacks(what) => self.report_lost_data(core, &what),
            Finding::Gone(what) => self.accept_loss(core, what),
            Finding::Whole => {
                let text = "no promotable replica has more data";
                self.accept(core, text);
            }
        }
        if !(self.awaits_load() || self.must_yield(core) || self.awaits_opening()) {
            self.restarts.close_if_accepted(core.now);
        }
    }

    fn report_lost_data(&mut self, core: &mut Core, what: &str) {
        if self.restarts.set_verdict(core.now) {
            let payload = format!("{} #{what}", self.describe(&Who::Master));
            self.emit(core, "+master-lost-data", payload);
            core.touch(Key::Node(self.id, Who::Master));
        }
    }

    /// Reports once that no promotion can restore the data, and accepts the master.
    fn accept_loss(&mut self, core: &mut Core, what: String) {
        let is_new = self.restarts.mark_reported();
        if is_new {
            let payload = format!("{} #{what}", self.describe(&Who::Master));
            self.emit(core, "+master-lost-data", payload);
        }
        if self.restarts.clear_verdict() || is_new {
            self.report_accepted(core, &what);
            self.restarts.record_loss(core.now, what);
        }
    }

    fn accept(&mut self, core: &mut Core, why: &str) {
        if self.restarts.clear_verdict() {
            self.report_accepted(core, why);
        }
    }

    fn report_accepted(&self, core: &mut Core, why: &str) {
        let payload = format!("{} #followed: {why}", self.describe(&Who::Master));
        self.emit(core, "-master-lost-data", payload);
        core.touch(Key::Node(self.id, Who::Master));
    }

    /// Returns true if the verdict has stood for failover-timeout without O_DOWN, as happens when
    /// the other sentinels do not know the replica with more data. The master has served clients
    /// all that time, so the lost data will not return, and our S_DOWN alone only keeps us from
    /// advertising it.
    fn is_alone_in_verdict(&self, core: &Core) -> bool {
        let old = |at: Time| core.age(at) > self.settings.failover_timeout;
        self.restarts.lost_data().is_some_and(old)
            && !self.o_down.is_down()
            && self.failover().is_none()
            && self.awaited_standby(core).is_none()
    }

    fn find(&mut self, core: &mut Core) -> Finding {
        let Some((_, info)) = &self.server.info else {
            return Finding::Open;
        };
        if info.run_id != self.server.run_id || info.loading {
            return Finding::Open;
        }
        let keys = info.data.keys.filter(|_| self.policy().measures_lag());
        self.restarts.note_ready(core.now, keys);
        if info.role == Role::Replica && !self.awaits_opening() {
            return Finding::Whole;
        }
        let Some(restart) = self.restarts.open() else {
            return Finding::Open;
        };
        let mut open = Vec::new();
        let (master, mut lacks, mut gone) = (restart.fullest(&info.data_once_open()), None, None);
        let is_emptied = restart.has_emptied(&master);
        let replicas = self.replicas.iter();
        for (addr, replica) in replicas.filter(|(addr, _)| !restart.outdates(addr, &master)) {
            let told = replica.server.info.as_ref();
            let fresh = told.filter(|(at, _)| *at >= restart.seen());
            // The master waits for an operator rather than overwrite a standby that has more.
            let usable = Self::may_be_forced(core, replica);
            let has_better_data = self.has_better_aof(replica) || self.has_later_writes(replica);
            let is_witness = |at: Time, info: &Info| {
                let was_linked = restart.was_in_sync(linked_at(at, info));
                self.is_witness(
                    replica,
                    was_linked,
                    is_emptied,
                    continues(&master, &info.data),
                )
            };
            match fresh {
                None if usable => open.push(addr.clone()),
                None => {}
                Some((at, info)) if is_witness(*at, info) || has_better_data => {
                    let found = self.surplus(restart, &master, replica);
                    let text = found.map(|what| format!("{addr} {what}"));
                    if usable && !info.loading {
                        lacks = lacks.or(text);
                    } else {
                        gone = gone.or(text.map(|text| format!("{text}, but cannot be promoted")));
                    }
                }
                Some(_) => {}
            }
            let before = had_more(&master, replica, restart).filter(|_| !self.may_lag(replica));
            let synced = |what| format!("{addr} {what}, and has since synced with it");
            gone = gone.or(before.map(synced));
        }
        // Our set may be the outdated one. A leader reports an old disk, once it has its votes.
        gone = gone.filter(|_| !self.has_old_disk());
        if self.policy().measures_lag() {
            gone = gone.or_else(|| restart.shrinkage(&master, self.replicas.is_empty()));
            gone = gone.or_else(|| self.aof_loss());
        }
        for addr in &open {
            self.ask_info_unless_in_flight(core, &Who::Replica(addr.clone()));
        }
        match (lacks, gone) {
            (Some(what), _) => Finding::Lacks(what),
            (None, _) if !open.is_empty() || self.awaits_load() || self.must_yield(core) => {
                Finding::Open
            }
            (None, Some(what)) => Finding::Gone(what),
            (None, None) => Finding::Whole,
        }
    }

    /// Returns true if a replica may have missed deletions that the master's file has: it is
    /// outside the set, or has joined only after the restart.
    fn may_lag(&self, replica: &Replica) -> bool {
        let is_named = self
            .in_sync
            .set()
            .is_some_and(|it| it.master == self.server.run_id);
        (is_named || self.in_sync.excludes(replica)) && self.server.aof.is_whole()
    }

    /// Describes what the append-only files of a restarted master have lost. Without an in-sync
    /// set, the loss of the last second is expected.
    fn aof_loss(&self) -> Option<String> {
        let aof = &self.server.aof;
        if let Some(setback) = aof.setback() {
            let seconds = setback.as_secs();
            return Some(format!(
                "its files are at least {seconds} s older than before"
            ));
        }
        let bytes = aof.shrinkage().filter(|_| self.in_sync.set().is_some())?;
        Some(format!("its append-only file is {bytes} bytes shorter"))
    }

    /// Returns true if the master's files have lost writes, and a replica that was in sync has not.
    fn has_better_aof(&self, replica: &Replica) -> bool {
        let (own, aof) = (&self.server.aof, &replica.server.aof);
        let is_newer = own.is_older_than(aof) && replica.lag.is_in_sync();
        let is_longer = self.in_sync.set().is_some() && own.has_lost_writes() && aof.is_whole();
        let has_keys = replica.info().is_some_and(|it| it.data.keys > Some(0));
        let is_likely = is_newer || is_longer || (self.has_old_disk() && has_keys);
        // A former member can still be newer than an old disk.
        let is_later = self
            .file_times(replica)
            .is_some_and(|(own, master)| own > master);
        (is_likely && !self.in_sync.excludes(replica))
            || (self.has_old_disk() && has_keys && is_later && replica.lag.was_in_sync())
            || (self.is_comparable(replica) && self.lead_of(replica) > Some(0))
    }

    /// Returns true if a member has restarted from a file with all acknowledged writes, and has
    /// more than its restarted master. Its extra keys may be ones whose deletion was in flight.
    pub(crate) fn has_acks_on_disk(&self, replica: &Replica) -> bool {
        let restart = self.restarts.open();
        let restart = restart.filter(|_| self.restarts.lost_data().is_some());
        let master = self.server.info.as_ref().map(|(_, it)| it.data_once_open());
        let has_more = restart
            .zip(master)
            .is_some_and(|(restart, master)| self.surplus(restart, &master, replica).is_some());
        self.settings.fsync_always
            && self.in_sync.set().is_some()
            && !self.in_sync.excludes(replica)
            && replica.info().is_some_and(|it| it.aof_bytes.is_some())
            && !replica.server.aof.has_lost_writes()
            && has_more
    }

    /// Returns true if a replica's surplus shows that the restarted master lost data. The extra
    /// keys of a lagging replica may have been deleted since, so it counts only against an emptied
    /// master, or where offsets decide. So does one that crashed before the master, unless the
    /// master's file has become shorter.
    fn is_witness(
        &self,
        replica: &Replica,
        was_linked: bool,
        is_emptied: bool,
        has_offsets: bool,
    ) -> bool {
        let has_outlived = |it: &Restart| it.has_outlived(&replica.server.node.addr);
        let is_outlived = self.restarts.open().is_some_and(has_outlived)
            && replica.info().is_some_and(|it| it.master_link_down_ms < 0)
            && !self.server.aof.has_lost_writes();
        match replica.lag.bytes() {
            _ if !self.policy().measures_lag() => was_linked,
            _ if self.has_outlived_master(replica) => true,
            0 if !self.in_sync.excludes(replica) && !is_outlived => {
                was_linked || replica.lag.was_in_sync()
            }
            _ if is_emptied => replica.lag.was_in_sync(),
            _ => has_offsets,
        }
    }

    /// Returns true if a replica passes the promotion checks that do not fluctuate.
    pub(crate) fn is_usable(&self, core: &Core, replica: &Replica) -> bool {
        Self::may_be_forced(core, replica)
            && (!self.is_distant(core, replica) || self.in_sync.is_member(replica))
    }

    fn may_be_forced(core: &Core, replica: &Replica) -> bool {
        let node = &replica.server.node;
        let failed = replica.failed_until.is_some_and(|until| core.now < until);
        let never = replica.info().is_some_and(|info| info.priority == 0);
        node.s_down.is_none() && core.link_is_up(node.link) && !failed && !never
    }

    /// Refuses a replica that would not restore the data that the master lost. If the master has
    /// since stopped responding and no usable replica has more, any replica is better than none.
    pub(crate) fn refusal_by_data(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        self.restarts.lost_data()?;
        let restart = self.restarts.open()?;
        let ((_, master), info) = (self.server.info.as_ref()?, replica.info()?);
        let master = master.data_once_open();
        let has_more = |it: &Replica| self.surplus(restart, &master, it).is_some();
        let mut others = self.replicas.values();
        let silent = self.silence_deadline(core, &self.server.node) <= core.now;
        if silent && !others.any(|it| has_more(it) && self.is_usable(core, it)) {
            return None;
        }
        let text = if follows_present_run(&master, &info.data) {
            "it has already synced with the restarted master"
        } else {
            "it has no more data than the restarted master"
        };
        (!has_more(replica)).then(|| Unfit::new(unfit::OTHER, text))
    }
}

/// Describes the surplus that a replica had before it resynced from the restarted master.
fn had_more(master: &Data, replica: &Replica, restart: &Restart) -> Option<String> {
    let (linked_at, before) = replica.data_before.as_ref()?;
    let now = &replica.info()?.data;
    let ours =
        restart.histories().contains(&before.history) && restart.was_in_sync(Some(*linked_at));
    let taken = ours && follows_present_run(master, now);
    let what = taken.then(|| missing(master, before, restart.histories()))?;
    what.map(|text| text.replacen("has", "had", 1))
}
