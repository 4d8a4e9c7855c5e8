//! Gathers what [`crate::rules::copies`] needs to compare a replica with its restarted master.

use std::time::Duration;

use codis_core::copies::{Doubt, Order};
use codis_core::identity::Tail;

use super::streams::evidence_in;
use crate::core::Core;
use crate::info::{Data, Info, linked_at};
use crate::master::Master;
use crate::master::instance::Replica;
use crate::master::restarts::Restart;
use crate::rules::copies::{self, Other, Past, Restarted};
use crate::rules::files::Files;
use crate::rules::rivals::Rivals;
use crate::rules::sets;

impl Master {
    /// Returns how a replica compares with the master, by the last report of each. `None` if no
    /// restart is being checked.
    pub(crate) fn order_of(&self, core: &Core, replica: &Replica) -> Option<Order> {
        let (restart, master) = self.restarts.open().zip(self.restarted_data())?;
        let Some(info) = replica.info() else {
            return Some(Order::Unknown(Doubt::Silent));
        };
        let is_distant = self.is_distant(core, replica);
        // A parked master has been opened, so a leader or an operator has given this standby up.
        // If it still counted, it would stay parked, and the master would stay down because of it.
        let was_opened = self.server.loaded.is_of_parked_master() && !self.awaits_opening();
        if is_distant && was_opened && replica.is_parked() {
            return Some(Order::Unknown(Doubt::Incomparable));
        }
        let is_standby = is_distant && self.awaits_opening();
        let restarted = Restarted {
            is_outdone: is_standby && self.is_outdone(core),
            ..self.restarted()?
        };
        let copy = self.other(restart, &master, (replica, info), is_standby);
        let order = copies::compare(&restarted, &copy);
        Some(match is_standby {
            true => order,
            false => copies::for_promotion(&restarted, &copy, order),
        })
    }

    /// Returns true if a replica seems to have more than the restarted master.
    pub(super) fn shows_more(&self, core: &Core, replica: &Replica) -> bool {
        self.order_of(core, replica).is_some_and(Order::shows_more)
    }

    /// Returns the data of the restarted master, with the most keys that it has had. Clients may
    /// delete keys while the check is open, and those were not lost.
    pub(super) fn restarted_data(&self) -> Option<Data> {
        let (_, info) = self.server.info.as_ref()?;
        Some(self.restarts.open()?.fullest(&info.data_once_open()))
    }

    pub(super) fn restarted(&self) -> Option<Restarted> {
        let is_sealed = self.has_sealed_data();
        Some(Restarted {
            is_sealed,
            has_old_disk: (self.has_old_seal() || self.has_lost_synced_writes()) && !is_sealed,
            reached: self.server.loaded.reached,
            was_synced: self.was_synced(),
            has_tail: self.server.loaded.tail != Tail::default(),
            is_empty: self.restarts.open()?.has_emptied(&self.restarted_data()?),
            files: self.files_of(self.master_files()),
            is_outdone: false,
        })
    }

    /// Returns true if the master's disk must have each acknowledged write. Without an in-sync set,
    /// an earlier master may have acknowledged some that this one never had.
    pub(super) fn was_synced(&self) -> bool {
        let mut reports = self.server.info.iter();
        self.in_sync.set().is_some() && reports.any(|(_, info)| info.fsync.was_synced)
    }

    fn is_outdone(&self, core: &Core) -> bool {
        let mut replicas = self.replicas.values();
        replicas.any(|replica| {
            !self.is_distant(core, replica)
                && self.order_of(core, replica).is_some_and(Order::is_newer)
        })
    }

    /// Without an in-sync set, a replica's whole files say nothing: it may never have received the
    /// last second, which is all that the master's files have lost.
    fn files_of(&self, files: Files) -> Files {
        match files {
            Files::Whole if self.in_sync.set().is_none() => Files::Unknown,
            Files::Whole | Files::Cut(_) | Files::Unknown => files,
        }
    }

    fn other(
        &self,
        restart: &Restart,
        master: &Data,
        (replica, info): (&Replica, &Info),
        is_standby: bool,
    ) -> Other {
        let (set, loaded) = (self.in_sync.set(), &replica.server.loaded);
        let has_restarted = info.master_link_down_ms < 0;
        // A restarted replica has a new replication id. Its stored lag then shows that its data is
        // this group's, so any id counts.
        let is_known = self.policy().measures_lag() && replica.lag.was_in_sync();
        let histories = match is_known && has_restarted {
            true => &[],
            false => restart.histories(),
        };
        let earlier = replica.server.aof.data().filter(|_| is_standby);
        let lag = self.timeline.lag(info, earlier.unwrap_or(&info.data));
        let has_reached_end = lag.is_some_and(|lag| lag.is_zero());
        let was_current = match set {
            Some(_) => !self.in_sync.excludes(replica) || (is_standby && has_reached_end),
            None => replica.lag.is_in_sync(),
        };
        let has_stream =
            set.is_some_and(|set| sets::has_stream(set.history.as_str(), info.report()).is_empty());
        // A sentinel that has never seen the master serve cannot tell how far it has followed.
        let may_have_all = self.timeline.is_empty() || has_reached_end;
        let own = self.server.info.as_ref().map(|(_, it)| it);
        Other {
            was_member: was_current && !is_standby,
            was_current,
            past: self.past_of(restart, replica),
            is_running_member: self.has_outlived_master(replica),
            checkpoint: self.checkpoint_beside_master(replica),
            may_be_beyond: loaded.may_be_beyond(),
            has_kept_running: has_stream && !has_restarted && may_have_all,
            lead: self.lead_of(replica),
            has_tail: loaded.tail != Tail::default(),
            files: self.files_of(replica.server.aof.files()),
            // A standby is never in the set.
            has_left_set: !is_standby && set.is_some_and(|it| loaded.is_of_former_member(it, info)),
            file_times: file_time(replica).zip(own.and_then(|it| it.loaded_files)),
            ..evidence_in(master, &info.data, histories)
        }
    }

    fn past_of(&self, restart: &Restart, replica: &Replica) -> Past {
        let report = replica.server.info.as_ref();
        let was_linked = report.is_some_and(|(at, info)| restart.was_in_sync(linked_at(*at, info)));
        // It has crashed while the master still served, so its stored lag of 0 is outdated. If the
        // master's files were cut, they may still end before that time.
        let was_outlived = restart.has_outlived(&replica.server.node.addr)
            && report.is_some_and(|(_, info)| info.master_link_down_ms < 0)
            && !self.server.aof.has_lost_writes();
        let had_no_lag =
            replica.lag.bytes() == 0 && !self.in_sync.excludes(replica) && !was_outlived;
        match (self.policy().measures_lag(), replica.lag.was_in_sync()) {
            (false, _) if was_linked => Past::InSync,
            (false, _) => Past::Ignored,
            (true, was_in_sync) if had_no_lag && (was_linked || was_in_sync) => Past::InSync,
            (true, true) => Past::Lagged,
            (true, false) => Past::Unseen,
        }
    }

    /// Returns the evidence about a `rival`, which would copy the `candidate` after its promotion.
    pub(crate) fn rivals(&self, rival: &Replica, candidate: &Replica) -> Rivals {
        let reports = rival.info().zip(candidate.info());
        // While a server loads a full sync, it still shows the ids of the data that it has dropped.
        // A candidate that loads is refused anyway.
        let in_one_stream = reports
            .filter(|(theirs, own)| theirs.data.history == own.data.history && !theirs.loading);
        let numbers = self.number_of(rival).zip(self.number_of(candidate));
        let tails = tail_of(rival).zip(tail_of(candidate));
        let over_master = || Some(self.lead_of(rival)? - self.lead_of(candidate)?);
        Rivals {
            offsets: in_one_stream.map(|(theirs, own)| (theirs.data.offset, own.data.offset)),
            checkpoints: numbers.filter(|(theirs, own)| {
                let lower = if theirs < own { rival } else { candidate };
                (*theirs, *own) != (0, 0) && !lower.server.loaded.may_be_beyond()
            }),
            lead: (tails.and_then(|(theirs, own)| theirs.lead_over(own))).or_else(over_master),
            // It was a member, and nothing shows that it has lost writes since.
            is_candidate_whole: !self.in_sync.excludes(candidate)
                && (candidate.server.aof.is_whole() || self.number_of(candidate).is_some())
                && !self.lacks_checkpoints(candidate),
            file_times: file_time(rival).zip(file_time(candidate)),
        }
    }

    /// Returns by how many commands the files of a restarted replica continue those of the master.
    pub(crate) fn lead_of(&self, replica: &Replica) -> Option<i64> {
        tail_of(replica)?.lead_over(&self.server.loaded.tail)
    }
}

/// Returns the tail of the files that a replica has loaded. A sync replaces those, and one that
/// broke off may have left the server empty.
fn tail_of(replica: &Replica) -> Option<&Tail> {
    let info = replica.info()?;
    let has_own_data = info.is_unlinked_since_start()
        && (replica.is_parked() || (!info.loading && info.data.keys != Some(0)));
    has_own_data.then_some(&replica.server.loaded.tail)
}

/// Returns when the files that a replica has loaded were written, if it still has those.
fn file_time(replica: &Replica) -> Option<Duration> {
    let info = replica.info().filter(|it| it.is_parked_since_start())?;
    info.loaded_files
}
