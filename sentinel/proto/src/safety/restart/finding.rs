//! Combines the comparisons of all replicas into one finding about the restarted master.

use std::time::Duration;

use codis_core::copies::Hold;
use codis_core::sites::MAY_BE_AHEAD;

use super::streams::{compare_reports, follows_present_run};
use crate::core::Core;
use crate::info::{Data, Role};
use crate::master::Master;
use crate::master::instance::Replica;
use crate::master::restarts::Restart;
use crate::rules::copies::BEHIND_MIN;
use crate::rules::files::Files;
use crate::schedule::Who;

/// The result of comparing a restarted master with its replicas.
pub(super) enum Finding {
    /// A needed report is outstanding. An earlier verdict stays.
    Open,
    /// A promotion can restore data that the master lacks.
    Lacks(String),
    /// Data was lost, and no promotion can restore it.
    Gone(String),
    /// Nothing is known to be missing.
    Whole,
}

impl Master {
    pub(super) fn find(&mut self, core: &mut Core) -> Finding {
        // The keys of a master that still loads would always seem too few.
        let report = self.server.info.as_ref().map(|(_, info)| info);
        let Some(info) = report.filter(|info| info.run_id == self.server.run_id && !info.loading)
        else {
            return Finding::Open;
        };
        let keys = info.data.keys.filter(|_| self.policy().measures_lag());
        self.restarts.note_ready(core.now, keys);
        // It follows another server, so it overwrites no replica. Down detection judges its role.
        if info.role == Role::Replica && !self.awaits_opening() {
            return Finding::Whole;
        }
        self.keep_evidence(core);
        let finding = self.find_in_replicas(core);
        let restart = self.restarts.open();
        let is_overdue = restart.is_some_and(|restart| restart.has_settled(core.now))
            && !self.awaits_comparison(core);
        // A standby decides even if it no longer answers.
        match (finding, self.awaited_standby(core)) {
            (finding @ Finding::Lacks(_), _) | (finding, None) => finding,
            // Less than evidence usually ends within moments, and must not be reported as a loss.
            // If it lasts, the verdict is what lets an operator force a promotion.
            (_, Some((_, hold))) if hold != Hold::Evidence && !is_overdue => Finding::Open,
            (_, Some((addr, _))) => Finding::Lacks(format!("the replica {addr} {MAY_BE_AHEAD}")),
        }
    }

    fn find_in_replicas(&mut self, core: &mut Core) -> Finding {
        let Some((restart, master)) = self.restarts.open().zip(self.restarted_data()) else {
            return Finding::Open;
        };
        let (mut unanswered, mut lacks, mut gone) = (Vec::new(), None, None);
        // A synced master has fewer keys only after deletions.
        let is_synced = self.restarted().is_some_and(|it| it.is_synced());
        let replicas = self.replicas.iter();
        for (addr, replica) in replicas.filter(|(addr, _)| !restart.outdates(addr, &master)) {
            // A standby counts here too, although only an operator can promote it.
            let is_usable = Self::may_be_forced(core, replica);
            // An earlier report may lack the master's last writes, or precede a sync since.
            let report = replica.server.info.as_ref();
            match report.filter(|(at, _)| *at >= restart.seen()) {
                None if is_usable => unanswered.push(addr.clone()),
                None => {}
                Some((_, info)) => {
                    let newer = self
                        .order_of(core, replica)
                        .filter(|order| order.is_newer());
                    let text = newer.map(|order| format!("{addr} {order}"));
                    if is_usable && !info.loading {
                        lacks = lacks.or(text);
                    } else {
                        gone = gone.or(text.map(|text| format!("{text}, but cannot be promoted")));
                    }
                }
            }
            let before = had_more(&master, replica, restart);
            let before = before.filter(|_| !(is_synced || self.may_lag(replica)));
            let synced = |what| format!("{addr} {what}, and has since synced with it");
            gone = gone.or(before.map(synced));
        }
        // The seal only seems old if our own set is the outdated one. A leader knows the latest set
        // once it has its votes, and reports an old seal then.
        gone = gone.filter(|_| !self.has_old_seal());
        if self.policy().measures_lag() {
            let shrinkage = restart.shrinkage(&master, self.replicas.is_empty());
            gone = gone.or(shrinkage.filter(|_| !is_synced));
            gone = gone.or_else(|| self.aof_loss());
        }
        for addr in &unanswered {
            self.ask_info_unless_in_flight(core, &Who::Replica(addr.clone()));
        }
        // `Gone` and `Whole` accept the master, so they must wait for each server that may have
        // more.
        let is_open = !unanswered.is_empty() || self.awaits_load() || self.must_yield(core);
        match (lacks, gone) {
            (Some(what), _) => Finding::Lacks(what),
            (None, _) if is_open => Finding::Open,
            (None, Some(what)) => Finding::Gone(what),
            (None, None) => Finding::Whole,
        }
    }

    /// Returns true if a replica may have missed deletions that the master's whole files have: it
    /// is outside the set, or has joined only after the restart. Its extra keys were then no loss.
    fn may_lag(&self, replica: &Replica) -> bool {
        let set = self.in_sync.set();
        let is_named = set.is_some_and(|set| set.master == self.server.run_id);
        (is_named || self.in_sync.excludes(replica)) && self.server.aof.is_whole()
    }

    /// Describes what the append-only files of a restarted master have lost. Without an in-sync
    /// set, the loss of the last second is expected, and is not reported.
    fn aof_loss(&self) -> Option<String> {
        let (aof, loaded) = (&self.server.aof, &self.server.loaded);
        let is_reported = |lost: &Duration| self.in_sync.set().is_some() || *lost > BEHIND_MIN;
        if let Some(lost) = loaded.lost.filter(is_reported) {
            return Some(match loaded.reached.and_then(|it| it.last) {
                Some(_) => format!(
                    "its files are {} s older than before",
                    lost.as_secs().max(1)
                ),
                None => "its files are older than before".to_owned(),
            });
        }
        if !matches!(self.master_files(), Files::Cut(_)) {
            return None;
        }
        if let Some(setback) = aof.setback() {
            let seconds = setback.as_secs();
            return Some(format!(
                "its files are at least {seconds} s older than before"
            ));
        }
        let bytes = aof.shrinkage().filter(|_| self.in_sync.set().is_some())?;
        Some(format!("its append-only file is {bytes} bytes shorter"))
    }
}

/// Describes the surplus that a replica had before it copied the restarted master. It is too late
/// to save that, but the loss must be reported.
fn had_more(master: &Data, replica: &Replica, restart: &Restart) -> Option<String> {
    let (linked_at, before) = replica.data_before.as_ref()?;
    let was_in_sync =
        restart.histories().contains(&before.history) && restart.was_in_sync(Some(*linked_at));
    let has_copied = was_in_sync && follows_present_run(master, &replica.info()?.data);
    let order = has_copied.then(|| compare_reports(master, before, restart.histories()));
    let text = order.filter(|order| order.is_newer())?.to_string();
    Some(text.replacen("has", "had", 1))
}
