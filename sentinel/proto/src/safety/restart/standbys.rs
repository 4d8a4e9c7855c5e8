//! A standby copies any new master. So no promotion with a loss, and no opening of a parked master,
//! is automatic while a standby may be ahead.

use codis_core::addr::Addr;
use codis_core::sites::MAY_BE_AHEAD;

use crate::core::Core;
use crate::info::Info;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::rules::policy::Evidence;
use crate::unfit::{self, Unfit};

impl Master {
    /// Returns true for a distant replica on record that is not known to be empty.
    fn is_standby(&self, core: &Core, replica: &Replica) -> bool {
        let report = replica
            .info()
            .filter(|_| replica.server.node.s_down.is_none());
        let is_empty = report.is_some_and(|info| info.data.keys == Some(0) && !info.loading);
        self.is_distant(core, replica) && !self.is_off_record(core, replica) && !is_empty
    }

    fn standbys<'a>(&'a self, core: &'a Core) -> impl Iterator<Item = &'a Replica> {
        self.replicas
            .values()
            .filter(|it| self.is_standby(core, it))
    }

    /// Returns true if the files of the restarted master have lost writes that a replica has.
    pub(crate) fn has_later_writes(&self, replica: &Replica) -> bool {
        let (aof, master) = (&self.server.aof, self.server.info.as_ref());
        let is_old_stream = |info: &&Info| {
            master.is_some_and(|(_, master)| master.data.history != info.data.history)
        };
        let info = replica.info().filter(is_old_stream);
        let lag = info.and_then(|it| self.timeline.lag(it));
        aof.has_lost_writes() && lag.is_some_and(|it| it <= aof.setback().unwrap_or_default())
    }

    /// Returns true for a standby that keeps the master parked.
    pub(crate) fn is_awaited(&self, core: &Core, replica: &Replica) -> bool {
        let can_wait = self.awaits_opening() && self.settings.lost_data_failover;
        let restart = self.restarts.open();
        let may_have_more = restart.is_some_and(|it| it.awaits(&replica.server.node.addr))
            || (self.timeline.is_empty() && self.cannot_rule_out(replica));
        can_wait && may_have_more && self.is_standby(core, replica)
    }

    /// Returns the first such standby.
    pub(crate) fn awaited_standby(&self, core: &Core) -> Option<&Addr> {
        let awaited = self.replicas.values().find(|it| self.is_awaited(core, it));
        awaited.map(|it| &it.server.node.shown)
    }

    /// Judges a standby for a sentinel that has never seen the master serve. That sentinel cannot
    /// tell what the master has lost, so it leaves the opening to those that can.
    fn cannot_rule_out(&self, standby: &Replica) -> bool {
        let is_loaded = standby.info().is_some_and(|it| !it.loading);
        let is_ready = is_loaded && standby.server.node.s_down.is_none();
        !is_ready || self.lead_of(standby).is_none_or(|lead| lead > 0)
    }

    /// Starts a restart check for a master that was parked before this sentinel first saw it.
    pub(crate) fn doubt_parked_master(&mut self, core: &Core) {
        let is_unchecked = self.restarts.open().is_none() && self.timeline.is_empty();
        if is_unchecked && self.awaited_standby(core).is_some() && !self.has_sealed_data() {
            self.restarts.begin_without_history(core.now);
        }
    }

    /// Records the standbys that have more than the parked master, by their last reports. Their
    /// restart would remove the evidence.
    pub(crate) fn note_standbys(&mut self, core: &Core) {
        if !self.awaits_opening() {
            return;
        }
        let ahead = self.standbys(core).filter(|it| self.proves_loss(it));
        let addrs = Vec::from_iter(ahead.map(|it| it.server.node.addr.clone()));
        self.restarts.await_standbys(addrs);
    }

    /// Refuses a replica that would overwrite the later writes of a standby.
    pub(crate) fn refusal_by_standby(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        let is_ahead = |standby: &&Replica| match self.evidence() {
            Evidence::Offsets => self.may_be_ahead(standby, replica),
            // An open master overwrites both within a second, so a refusal would only lose more.
            Evidence::Surplus => {
                self.awaited_standby(core).is_some() && self.may_have_more(standby, replica)
            }
            Evidence::Link => false,
        };
        let addr = &self.standbys(core).find(is_ahead)?.server.node.shown;
        let text = format!(
            "the standby replica {addr} {MAY_BE_AHEAD}; only a forced promotion accepts the loss"
        );
        Some(Unfit::lossy(unfit::NEEDS_FORCE, text))
    }

    /// Returns true unless a standby has shown, since the loss of the master, that it has no more
    /// than a replica.
    fn may_be_ahead(&self, standby: &Replica, replica: &Replica) -> bool {
        let (server, since) = (&standby.server, self.server.node.s_down);
        let report = server.info.as_ref().filter(|(at, _)| Some(*at) >= since);
        let is_final = report.is_some() && server.node.s_down.is_none();
        !is_final || is_ahead_in_stream(standby, replica).unwrap_or(true)
    }

    /// Returns true if a standby may have more of the master's lost writes than a replica.
    fn may_have_more(&self, standby: &Replica, replica: &Replica) -> bool {
        let leads = self.lead_of(standby).zip(self.lead_of(replica));
        is_ahead_in_stream(standby, replica)
            .or(leads.map(|(theirs, own)| theirs > own))
            .unwrap_or(self.in_sync.excludes(replica) || !replica.server.aof.is_whole())
    }
}

/// Compares the offsets of two replicas; `None` if they do not refer to one stream.
fn is_ahead_in_stream(standby: &Replica, replica: &Replica) -> Option<bool> {
    let (theirs, own) = standby.info().zip(replica.info())?;
    let is_comparable = theirs.data.history == own.data.history && !theirs.loading;
    is_comparable.then_some(theirs.data.offset > own.data.offset)
}
