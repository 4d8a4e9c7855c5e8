//! Keeps a parked master, and its successors, from overwriting the later writes of a standby.
//!
//! A standby replica is at another site. Writes do not wait for it, and only an operator promotes
//! it. But it copies whichever server becomes the master. So if it may be the best copy, the only
//! way to keep its writes is that the group has no master until an operator decides. Beside an old
//! disk, the same holds for any replica that is down or must not be promoted.
//!
//! After a restart, the master is *checked*: [`copies::compare`] orders each replica beside it, and
//! `restarts.open()` is that check in progress. A standby then has one of four *holds* on the
//! master:
//!
//! - `None`: the master may be opened or replaced.
//! - `Doubt`: that needs the answers of the other sentinels.
//! - `Suspicion`: this sentinel does neither, and permits no other one to.
//! - `Evidence`: no sentinel that learns of it does either. It is kept in memory until the check
//!   ends.

use codis_core::addr::Addr;
use codis_core::copies::{Compared, Hold, Order, Proof, Reason, Verdict};
use codis_core::sites::MAY_BE_AHEAD;
use codis_core::time::Time;

use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::rules::policy::Evidence;
use crate::rules::{copies, rivals};
use crate::unfit::{self, Unfit};

impl Master {
    /// Returns true for a replica that may have data, and that only an operator can make use of.
    /// Removing it from the group is how an operator can do without one that never answers.
    fn is_standby(&self, core: &Core, replica: &Replica) -> bool {
        // One that was empty when it fell silent may have synced since.
        let is_answering = replica.server.node.s_down.is_none();
        let report = replica.info().filter(|_| is_answering);
        let is_empty = report.is_some_and(|info| info.data.keys == Some(0) && !info.loading);
        (self.is_distant(core, replica) || self.is_stranded(core, replica))
            && !(self.is_off_record(core, replica) || is_empty)
    }

    /// Returns true for a replica that cannot be promoted now, and may be newer than an old disk.
    fn is_stranded(&self, core: &Core, replica: &Replica) -> bool {
        let is_loading = replica.info().is_some_and(|info| info.loading);
        if (Self::may_be_forced(core, replica) && !is_loading) || self.in_sync.is_waived() {
            return false;
        }
        match self.order_of(core, replica) {
            Some(Order::Newer(Reason::Proof(_))) => true,
            Some(Order::Newer(_) | Order::Unknown(_)) => self.has_old_disk(),
            Some(Order::NotNewer(_)) | None => false,
        }
    }

    fn has_old_disk(&self) -> bool {
        self.restarted().is_some_and(|it| it.has_old_disk)
    }

    fn standbys<'a>(&'a self, core: &'a Core) -> impl Iterator<Item = &'a Replica> {
        let replicas = self.replicas.values();
        replicas.filter(|replica| self.is_standby(core, replica))
    }

    /// Returns true if the master has reported its loaded data. Until then it has too few keys.
    fn is_loaded(&self) -> bool {
        let report = self.server.info.as_ref();
        report.is_some_and(|(_, info)| !info.loading && info.run_id == self.server.run_id)
    }

    /// Returns what this sentinel's own knowledge says of a replica, before it asks the others.
    fn own_hold(&self, core: &Core, replica: &Replica) -> Hold {
        // Only a parked master can wait: one that serves is copied within a second. And an operator
        // can choose that a restart with less data never takes a master out of service.
        let can_wait = self.awaits_opening() && self.settings.lost_data_failover;
        let restart = self.restarts.open();
        let Some(restart) = restart.filter(|_| can_wait && self.is_standby(core, replica)) else {
            return Hold::None;
        };
        if restart.awaits(&replica.server.node.addr) {
            return Hold::Evidence;
        }
        let both = self.restarted().zip(self.order_of(core, replica));
        // A master that still loads cannot be judged, so it must not be opened or replaced yet.
        let Some((master, order)) = both.filter(|_| self.is_loaded()) else {
            return Hold::Suspicion;
        };
        let is_loading = replica.info().is_some_and(|info| info.loading);
        match copies::hold(&master, order) {
            // Evidence is never withdrawn, so it must not rest on the keys of a partial load. That
            // of an empty master or an old disk does not depend on the standby's keys.
            Hold::Evidence if is_loading && !master.is_ruined() => Hold::Suspicion,
            hold @ (Hold::None | Hold::Doubt | Hold::Suspicion | Hold::Evidence) => hold,
        }
    }

    /// Returns whether a replica keeps the master parked now.
    fn hold_of(&self, core: &Core, replica: &Replica) -> Hold {
        match self.own_hold(core, replica) {
            Hold::Doubt if self.may_act_in_doubt(core) => Hold::None,
            hold @ (Hold::None | Hold::Doubt | Hold::Suspicion | Hold::Evidence) => hold,
        }
    }

    fn may_act_in_doubt(&self, core: &Core) -> bool {
        let restart = self.restarts.open();
        // For the first seconds, a majority is not enough. The one sentinel with evidence may only
        // be a little slower than the others.
        let is_patient = restart.is_some_and(|restart| !restart.has_settled(core.now));
        let answers = (self.peers).count_verdicts(core, &self.server.run_id, is_patient);
        // A replica that is connected and has not reported yet may show evidence in a moment. The
        // master would otherwise open just before that.
        !self.awaits_comparison(core) && copies::may_act_in_doubt(answers, self.voters())
    }

    /// Returns true for a standby replica that keeps the master parked.
    pub(crate) fn is_awaited(&self, core: &Core, replica: &Replica) -> bool {
        self.hold_of(core, replica) != Hold::None
    }

    /// Returns the standby replica with the strongest hold on the master.
    pub(crate) fn awaited_standby<'a>(&'a self, core: &'a Core) -> Option<(&'a Addr, Hold)> {
        let standbys = self.standbys(core);
        let holds =
            standbys.map(|replica| (&replica.server.node.shown, self.hold_of(core, replica)));
        holds
            .filter(|(_, hold)| *hold != Hold::None)
            .max_by_key(|(_, hold)| *hold)
    }

    /// Starts a check for a parked master whose restart this sentinel has not seen. Otherwise it
    /// would open that master without a look at the replicas. A lost checkpoint starts one too.
    pub(super) fn check_parked_master(&mut self, core: &Core) {
        let is_parked = self.awaits_opening() && !self.replicas.is_empty();
        let has_loss = self.server.loaded.lost.is_some() && !self.server.loaded.is_checked;
        let is_unchecked =
            (is_parked || has_loss) && self.restarts.is_unchecked(&self.server.run_id);
        self.server.loaded.is_checked = true;
        // A master with the sealed files of its last clean stop has every write, so it needs no
        // check.
        if is_unchecked && !self.has_sealed_data() {
            self.restarts.begin_without_history(core.now);
        }
    }

    /// Keeps the evidence for standby replicas: our own, and that of the other sentinels. It then
    /// outlasts a restart of the replica, and one of the sentinel that has found it.
    pub(super) fn keep_evidence(&mut self, core: &Core) {
        let own =
            (self.standbys(core)).filter(|replica| self.own_hold(core, replica) == Hold::Evidence);
        let verdicts = self.peers.verdicts(core, &self.server.run_id);
        let reported = verdicts.flat_map(|verdict| &verdict.copies);
        let reported = reported.filter(|copy| copy.hold == Hold::Evidence);
        let addrs = (own.map(|standby| standby.server.node.addr.clone()))
            .chain(reported.map(|copy| self.known(core, &copy.addr)));
        self.restarts.await_standbys(addrs.collect());
    }

    /// Asks the other sentinels while a standby replica is in doubt. Returns when to ask again.
    pub(crate) fn ask_verdicts(&mut self, core: &mut Core) -> Option<Time> {
        let is_in_doubt =
            |standby| matches!(self.own_hold(core, standby), Hold::Doubt | Hold::Suspicion);
        let is_due = self.awaits_opening() && self.standbys(core).any(is_in_doubt);
        is_due.then(|| self.peers.ask_verdicts(core, self.id, &self.name))
    }

    /// Follows which standby replicas are in doubt, and records them once the master has opened.
    /// Each sentinel does so, so that the warning of the status outlasts a restart of the leader.
    pub(super) fn follow_doubt(&mut self, core: &Core) {
        if !self.awaits_opening() {
            return self.restarts.record_doubt(core.now);
        }
        let is_doubted = |standby: &&Replica| {
            let is_ordered = matches!(self.order_of(core, standby), Some(Order::NotNewer(_)));
            self.own_hold(core, standby) == Hold::Doubt && !is_ordered
        };
        let doubted = self.standbys(core).filter(is_doubted);
        let addrs = doubted.map(|standby| standby.server.node.shown.clone());
        self.restarts.note_doubted(addrs.collect());
    }

    /// Returns what this sentinel publishes about the last restart.
    pub(crate) fn restart_verdict(&self, core: &Core) -> Verdict {
        let compared = |replica: &Replica| {
            Some(Compared {
                addr: replica.server.node.shown.clone(),
                order: self.order_of(core, replica).filter(|_| self.is_loaded())?,
                hold: self.hold_of(core, replica),
            })
        };
        let copies = Vec::from_iter(self.replicas.values().filter_map(compared));
        // Peers count only a verdict with the master's run id, and take one without a hold as
        // permission. So a permission waits for all reports, and for the end of TILT: the pause
        // after a stall of this process, in which its reports may be outdated. Evidence need not
        // wait. And a sentinel that does not see the master parked has judged no standby, so it
        // permits nothing.
        let is_complete =
            self.is_loaded() && !(core.stall.is_tilt() || self.awaits_comparison(core));
        let has_evidence = copies.iter().any(|copy| copy.hold == Hold::Evidence);
        let is_judged = self.awaits_opening() && (is_complete || has_evidence);
        let doubt = self.restarts.doubt().cloned();
        let millis = |at| u64::try_from(core.age(at).as_millis()).unwrap_or(u64::MAX);
        Verdict {
            run_id: match is_judged {
                true => self.server.run_id.clone(),
                false => String::new(),
            },
            copies,
            has_old_disk: self.has_old_disk(),
            opened_in_doubt: doubt.map(|(at, standbys)| (millis(at), standbys)),
        }
    }

    /// Refuses a replica whose promotion accepts a loss, if a standby may have the lost writes.
    pub(crate) fn refusal_by_standby(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        let may_be_ahead = |standby: &&Replica| {
            let order = rivals::compare(self.rivals(standby, replica));
            // This says what a candidate is measured by, and is unrelated to `Hold::Evidence`.
            match self.evidence() {
                // The master is down, and may return with all writes. Waiting loses nothing, so
                // only a proof permits the promotion. An offset from before the master's end is
                // none, because the standby may have received more.
                Evidence::Offsets => {
                    let (server, since) = (&standby.server, self.server.node.s_down);
                    let is_final = server.node.s_down.is_none()
                        && (server.info.as_ref()).is_some_and(|(at, _)| Some(*at) >= since);
                    !(is_final
                        && matches!(order, Order::NotNewer(Reason::Proof(Proof::Offsets(..)))))
                }
                // The master is back with less. Unless it stays parked, both replicas copy it
                // within a second, so a refusal would only lose more.
                Evidence::Surplus => {
                    self.awaited_standby(core).is_some() && !matches!(order, Order::NotNewer(_))
                }
                // The master is up with all writes. Replacing it accepts no loss: other rules
                // refuse a replica that lags behind it.
                Evidence::Link => false,
            }
        };
        let mut standbys = self.standbys(core).filter(|it| self.is_distant(core, it));
        let addr = &standbys.find(may_be_ahead)?.server.node.shown;
        let text = format!(
            "the standby replica {addr} {MAY_BE_AHEAD}; only a forced promotion accepts the loss"
        );
        Some(Unfit::lossy(unfit::NEEDS_FORCE, text))
    }
}
