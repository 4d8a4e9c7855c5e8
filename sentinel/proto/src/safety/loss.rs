//! Promotions that would lose data: which of them wait for the master, which need an operator, and
//! how large the loss is (`docs/design/0018-the-last-copy.md`).
//!
//! These rules apply only with `master-wait-milliseconds`. A replica that has reached the master's
//! last known offset passes them at once, so an ordinary failover is not delayed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::history::Loss;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::{Info, Role};
use crate::master::Master;
use crate::master::course::{Failover, Stage};
use crate::master::instance::Replica;
use crate::master::lag::{Lag, SAMPLE_PERIOD};
use crate::rules::policy::{Evidence, Policy};
use crate::rules::{rivals, sets};
use crate::schedule::{Key, Who};
use crate::unfit::{self, Unfit};

/// The master's last report is no evidence if it precedes O_DOWN by more than down-after and this:
/// the master may have taken writes while this sentinel could not reach it.
const SAMPLE_SLACK: Duration = Duration::from_secs(3);
/// A promotion that accepts a loss is decided again if it takes longer, besides a round trip.
const LOSSY_PROMOTION_MAX: Duration = Duration::from_millis(500);

/// How much of the master's data a replica has. The one with the most data sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Standing {
    /// The number of other replicas that are newer.
    outdone_by: usize,
    /// Bytes that it is known to be missing.
    missing: u64,
    /// It has no offset in the master's stream.
    has_restarted: bool,
    /// Its offset, or its keys if it has none.
    size: Reverse<u64>,
}

impl Master {
    /// Returns how a successor is chosen.
    pub(crate) const fn policy(&self) -> Policy {
        Policy::choose(
            self.in_sync.set().is_some(),
            self.settings.wanted_min().is_some(),
            !self.settings.master_wait.is_zero(),
        )
    }

    /// Returns what shows now how much data a replica outside the in-sync set has.
    pub(crate) fn evidence(&self) -> Evidence {
        let is_down = self.server.node.s_down.is_some();
        self.policy()
            .evidence(is_down, self.restarts.lost_data().is_some())
    }

    /// Returns the lags to persist: one for each replica that has been in sync.
    pub(crate) fn stored_lags(&self, core: &Core) -> BTreeMap<Addr, u64> {
        let replicas = self.replicas.iter();
        let known = replicas.filter(|(_, it)| it.lag.was_in_sync() && self.policy().measures_lag());
        let stored = known.map(|(addr, it)| (core.hosts.announced(addr), it.lag.bytes()));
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

    /// Updates the lag of the replicas after an INFO reply was stored.
    pub(crate) fn note_lag(&mut self, core: &mut Core, who: &Who, info: &Info) {
        if self.server.node.s_down.is_some() {
            if self.policy().measures_lag() {
                core.touch(Key::Master(self.id));
            }
            return;
        }
        // The member is not behind a master that has acknowledged nothing since its restart.
        if self.awaits_load() {
            return;
        }
        let master = &self.server.node.addr;
        if *who == Who::Master && info.role == Role::Master && !info.loading {
            self.samples.sample(core, master, info, &mut self.replicas);
        }
        if self.samples.update_lags(master, &mut self.replicas) && self.policy().measures_lag() {
            core.disk.want();
            core.touch(Key::Master(self.id));
        }
    }

    /// Returns how much of the master's replication stream a replica has, if that is known.
    pub(crate) fn stream_offset(&self, replica: &Replica) -> Option<u64> {
        self.samples.stream_offset(self.addr(), replica)
    }

    fn standing(&self, replica: &Replica) -> Standing {
        let offset = self.stream_offset(replica);
        let missing = match (offset, self.samples.last()) {
            (Some(offset), Some((_, master))) => master.offset.saturating_sub(offset),
            _ => replica.lag.bytes(),
        };
        Standing {
            outdone_by: 0,
            missing,
            has_restarted: offset.is_none(),
            size: Reverse(offset.or_else(|| keys(replica)).unwrap_or(0)),
        }
    }

    /// Records how far each replica is behind the last report of a run that has ended. The next
    /// run's reports replace that one.
    pub(crate) fn settle_lags(&mut self) {
        let replicas = self.replicas.values();
        let missing: Vec<u64> = replicas.map(|it| self.standing(it).missing).collect();
        for (replica, missing) in self.replicas.values_mut().zip(missing) {
            replica.lag.set_bytes(missing);
        }
        self.samples.forget_offsets();
    }

    /// Returns the part of a replica's rank that precedes its priority.
    pub(crate) fn rank_by_data(&self, replica: &Replica) -> Standing {
        if self.evidence() == Evidence::Surplus {
            let lead = self.lead_of(replica).and_then(|it| u64::try_from(it).ok());
            let is_newer = |it: &&Replica| rivals::compare(self.rivals(it, replica)).is_newer();
            return Standing {
                outdone_by: self.replicas.values().filter(is_newer).count(),
                has_restarted: replica
                    .info()
                    .is_some_and(|it| it.master_link_down_ms < 0 && it.data.offset <= 1)
                    || lead.is_some(),
                size: Reverse(lead.unwrap_or_else(|| self.restarts.offset_of(replica.info()))),
                ..Standing::default()
            };
        }
        let standing = self.standing(replica);
        let is_whole = standing.missing == 0 && !standing.has_restarted;
        if self.evidence() != Evidence::Offsets || (is_whole && self.settings.write_ack == 0) {
            return Standing {
                size: Reverse(u64::MAX),
                ..Standing::default()
            };
        }
        standing
    }

    /// Returns what the promotion of a replica would lose; `None` if it has all that the master
    /// reported.
    pub(crate) fn loss(&self, core: &Core, replica: &Replica) -> Option<Loss> {
        let measured = self.measured_loss(core, replica);
        if !self.policy().uses_set() {
            return measured;
        }
        // The master may have acknowledged writes without it, also after its last report.
        (!self.is_lossless(replica)).then(|| measured.unwrap_or_default())
    }

    /// Returns true if the master has returned since this leader accepted a loss, or may have
    /// returned while the leader was paused. Until it is published, the promotion has lost nothing.
    pub(crate) fn is_loss_outdated(&self, core: &Core, failover: &Failover, to: &Addr) -> bool {
        let round_trip = self
            .replicas
            .get(to)
            .map(|it| it.server.node.round_trip(core));
        // A replica that is always this slow must still be promoted in the end.
        let is_late = core.age(failover.since)
            > LOSSY_PROMOTION_MAX + round_trip.unwrap_or_default()
            && !self.candidacy.has_yielded_failover();
        let is_waived_loss = failover.loss.is_some()
            && !failover.forced
            && self
                .restarts
                .open()
                .is_none_or(|it| it.seen() > failover.started)
            && self.restarts.lost_data().is_none();
        self.uses_fence() && is_waived_loss && (is_late || self.server.node.s_down.is_none())
    }

    fn measured_loss(&self, core: &Core, replica: &Replica) -> Option<Loss> {
        if self.evidence() == Evidence::Surplus {
            let bytes = Some(replica.lag.bytes()).filter(|bytes| *bytes > 0);
            let may_lose = bytes.is_some() || self.restarts.has_missed_last_run();
            return may_lose.then_some(Loss { bytes, keys: None });
        }
        if self.evidence() != Evidence::Offsets || self.follows(&replica.server.node.addr) {
            return None;
        }
        let standing = self.standing(replica);
        let sample = self.samples.last();
        let age_max = self.settings.down_after.saturating_add(SAMPLE_SLACK);
        let down = self.o_down.since().unwrap_or(core.now);
        let is_recent = sample.is_some_and(|(at, _)| down.since(*at) <= age_max);
        let is_whole = standing.missing == 0 && !standing.has_restarted;
        if is_recent && is_whole && !self.is_deposed(replica) {
            return None;
        }
        let had = sample.and_then(|(_, master)| master.keys);
        let fewer = had.zip(keys(replica));
        let fewer = fewer.map(|(had, has)| had.saturating_sub(has));
        Some(Loss {
            bytes: Some(standing.missing).filter(|bytes| *bytes > 0),
            keys: fewer.filter(|keys| *keys > 0),
        })
    }

    /// Returns true if a server was promoted from our master. It is then newer and not deposed,
    /// even if hellos that were delayed by a partition say otherwise.
    pub(crate) fn has_succeeded_master(&self, replica: &Replica) -> bool {
        let both = replica.info().zip(self.server.info.as_ref());
        let continues = both
            .is_some_and(|(own, (_, master))| sets::has_succeeded(own.report(), master.report()));
        self.policy().measures_lag() && continues
    }

    /// Returns why a replica cannot replace a master that is up.
    pub(crate) fn refusal_by_lag(&self, replica: &Replica) -> Option<Unfit> {
        let bytes = replica.lag.bytes();
        (self.policy().measures_lag() && bytes > 0).then(|| {
            let text = format!("it is at least {bytes} bytes behind the master");
            Unfit::lossy(unfit::NOT_IN_SYNC, text)
        })
    }

    /// Returns why a replica cannot replace a master that is down.
    pub(crate) fn refusal_by_loss(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        if self.is_promoted_by_operator(replica) || self.follows(&replica.server.node.addr) {
            return None;
        }
        let needs_force = |why: &str| {
            let text = format!("{why}; only a forced promotion accepts the loss");
            Some(Unfit::lossy(unfit::NEEDS_FORCE, text))
        };
        if let Some(why) = self.why_acks_may_be_missing(core, replica) {
            return needs_force(&why);
        }
        let loss = self.loss(core, replica)?;
        if self.others_have_data(replica) {
            if keys(replica) == Some(0) {
                return needs_force("it is empty, and other servers may have data");
            }
            let had_data = replica.lag.was_in_sync() || self.is_deposed(replica);
            if !had_data && self.stream_offset(replica).is_none() {
                return needs_force("it was never seen in sync with the master");
            }
        }
        let (wait, since) = (self.settings.master_wait, self.samples.awaited_since());
        let waits = !self.in_sync.is_waived() && since.is_none_or(|since| core.age(since) < wait);
        waits.then(|| {
            let wait = wait.as_millis();
            let text = format!("it lacks {loss}, so the master has {wait} ms to return");
            Unfit::lossy(unfit::WAITING, text)
        })
    }

    /// Returns why a replica may be missing an acknowledged write. Each write is on `write_ack`
    /// replicas, so a replica has all of them if fewer others are ahead, unless it has lost data
    /// itself.
    fn why_acks_may_be_missing(&self, core: &Core, replica: &Replica) -> Option<String> {
        let acks = self.settings.write_ack as usize;
        let (own, info) = (self.standing(replica), replica.info()?);
        if acks == 0 {
            return None;
        }
        if self.is_deposed(replica) {
            return Some("it has not followed the master that replaced it".to_owned());
        }
        let had = replica.server.in_sync.as_ref();
        if own.has_restarted && had.is_some_and(|(_, had)| !had.is_kept_by(&info.data)) {
            return Some("it has restarted with less data than it had acknowledged".to_owned());
        }
        let since = self.offsets_final_since()?;
        let may_be_ahead = |other: &&Replica| {
            let report = other.server.info.as_ref();
            let is_final = report.is_some_and(|(at, info)| *at >= since && !info.loading);
            if !is_final || other.server.node.s_down.is_some() {
                return (other.lag.was_in_sync() && other.lag.bytes() <= own.missing)
                    || self.confirms_unseen(core, other);
            }
            let theirs = self.standing(other);
            match (theirs.has_restarted, own.has_restarted) {
                (false, false) => theirs.size < own.size,
                (true, _) => other.lag.was_in_sync() && theirs < own,
                (false, true) => theirs < own,
            }
        };
        let others = self.replicas.values();
        let others = others.filter(|it| it.server.node.addr != replica.server.node.addr);
        let ahead: Vec<String> = others
            .filter(may_be_ahead)
            .map(|it| it.server.node.shown.to_string())
            .collect();
        (ahead.len() >= acks).then(|| {
            let ahead = ahead.join(", ");
            format!("it may lack acknowledged writes that {ahead} received")
        })
    }

    /// Returns true for a removed server that the master lists again. It counts for `WAIT`, and its
    /// reports are rejected.
    fn confirms_unseen(&self, core: &Core, replica: &Replica) -> bool {
        let (node, master) = (&replica.server.node, self.server.info.as_ref());
        let link = core.link(node.link);
        link.is_some_and(|it| it.identity.is_mismatch())
            && master.is_some_and(|(_, info)| info.replicas.contains(&node.addr))
    }

    /// Returns true if a replica has every acknowledged write in memory and could be promoted
    /// without an operator. A master that restarts may have lost some, so it yields.
    pub(crate) fn has_lossless_successor(&self, core: &Core) -> bool {
        let is_heir = |replica: &Replica| {
            let mut refusals = self.refusals(core, replica).into_iter();
            replica.lag.is_in_sync()
                && self.stream_offset(replica).is_some()
                && refusals.all(|it| it.word == unfit::WAITING)
        };
        self.policy().measures_lag()
            && self.settings.write_ack > 0
            && self.replicas.values().any(is_heir)
    }

    /// Returns true if the offsets of several replicas decide which one has the acknowledged
    /// writes.
    pub(crate) fn compares_acks(&self) -> bool {
        self.evidence() == Evidence::Offsets
            && self.settings.write_ack > 0
            && self.replicas.len() > 1
    }

    /// Returns the time from which the replicas' offsets are final. A master that only the
    /// sentinels cannot reach acknowledges writes until the leases end, which is when the leader
    /// has its votes.
    pub(crate) fn offsets_final_since(&self) -> Option<Time> {
        let failover = self.failover().filter(|_| self.compares_acks());
        let selects = failover.filter(|it| matches!(it.stage, Stage::SelectSlave { .. }));
        selects.map(|it| it.since).or(self.server.node.s_down)
    }

    /// Delays the election while every promotable replica would lose data. Returns when to check
    /// again.
    pub(crate) fn await_master(&mut self, core: &mut Core) -> Option<Time> {
        let down = self
            .server
            .node
            .s_down
            .filter(|_| self.evidence() == Evidence::Offsets)?;
        let (mut is_held, mut waiting) = (false, None);
        for (addr, replica) in self.replicas.iter() {
            match self.refusals(core, replica).as_slice() {
                [] if self.refusal_by_majority(core, replica).is_some() => is_held = true,
                [] => return None,
                [only] if only.word == unfit::NEEDS_FORCE => is_held = true,
                [only] if only.word == unfit::WAITING => {
                    is_held = true;
                    let is_final = replica.server.info.as_ref().is_some_and(|it| it.0 >= down);
                    if is_final {
                        waiting = Some(format!("{}: {}", core.hosts.shown(addr), only.text));
                    }
                }
                _ => {}
            }
        }
        if let Some(text) = waiting
            && self.samples.start_waiting(core.now)
        {
            let payload = format!("{} #{text}", self.describe(&Who::Master));
            self.emit(core, "+failover-wait", payload);
        }
        let again = core.now + SAMPLE_PERIOD;
        let ends = self.samples.awaited_since();
        let ends = ends.map(|since| since + self.settings.master_wait);
        let ends = ends.filter(|ends| *ends > core.now);
        is_held.then(|| ends.map_or(again, |ends| ends.min(again)))
    }
}

fn keys(replica: &Replica) -> Option<u64> {
    replica.info()?.data.keys
}
