//! Requests write leases from the sentinels, and stops writes when they elect another master.
//!
//! One task per sentinel renews the claims of [`Leases`]. When a sentinel publishes a vote, the
//! group's new requests are parked and those in flight drain; then its leases are released, which
//! lets the election proceed. The workers check the leases themselves before each write, so safety
//! does not depend on the timing of this module.

mod exchange;
mod renew;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use codis_core::epoch::Epoch;
use codis_core::guard::Lease;
use codis_core::in_sync::DRAINING_SUFFIX;
use codis_core::lease::{Claim, Leases, WritePermit};
use codis_core::paths::monitored_group;
use codis_core::table::Revisions;
use codis_core::time::Time;
use codis_core::topology::{Replica, Topology};
use tokio::sync::watch;
use tokio::time::{timeout, timeout_at};

use super::{APPLY_MAX, Control};
use crate::data::shared::Port;
use crate::route::{Hold, SlotSet, WriteLease};

/// How long requests in flight may take to drain when a live master is to be replaced.
const DRAIN_MAX: Duration = Duration::from_millis(300);
/// After that, how often to check whether a planned switchover still waits for them.
const DRAIN_CHECK: Duration = Duration::from_millis(50);
/// How long an election waits for subscriptions while a member delays writes. That member probably
/// hangs, but a switchover may still promote it.
const LATE_MEMBER_MAX: Duration = Duration::from_millis(50);

/// The leases of this proxy.
#[derive(Debug)]
pub(crate) struct LeaseManager {
    /// The proxy's name at the sentinels. It differs from that of any other process at this
    /// address, which may still be running or have had the same id.
    holder: String,
    origin: Instant,
    state: Mutex<State>,
    voters: voters::Voters,
    /// Counts changes of the claims.
    claimed: watch::Sender<u64>,
    /// Counts votes, new epochs and newly granted leases.
    events: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    leases: Leases,
    shown: BTreeMap<u32, Arc<WriteLease>>,
    /// The sentinels that report a group's master as down.
    down: BTreeMap<u32, BTreeSet<String>>,
    /// The servers of each group that were up in the last record.
    servers: BTreeMap<u32, Vec<String>>,
    /// Groups whose requests are parked for an election.
    stopped: BTreeSet<u32>,
    /// Groups that have had a lease.
    leased: BTreeSet<u32>,
}

fn unix_ms() -> u128 {
    let since = SystemTime::UNIX_EPOCH.elapsed();
    since.map_or(0, |since| since.as_millis())
}

impl State {
    fn show(&mut self) {
        for (group, lease) in &self.shown {
            lease.set_outdated(self.leases.is_outdated(*group));
            if let Some(set) = self.leases.set(*group) {
                lease.set_in_sync(set);
            }
            let permit = self.leases.write_permit(*group);
            if matches!(permit, WritePermit::Until(until) if until > Time::ZERO) {
                self.leased.insert(*group);
            }
            lease.set(permit);
        }
    }

    /// Takes the workers' tickets, and shows them the answers. Returns true if they should act.
    fn exchange_tickets(&mut self) -> bool {
        let mut is_urgent = false;
        for (group, lease) in &self.shown {
            is_urgent |= lease.members.exchange(|member, ticket| {
                self.leases.ask(*group, member, ticket);
                self.leases.standing(*group, member)
            });
        }
        is_urgent
    }

    fn may_write(&self, now: Time, group: u32) -> bool {
        match self.leases.write_permit(group) {
            WritePermit::NotRequired => true,
            WritePermit::Until(until) => until > now,
        }
    }
}

impl LeaseManager {
    /// Creates the leases of a proxy at this address, with times relative to `origin`.
    pub(crate) fn new(addr: &str, origin: Instant) -> Self {
        Self {
            holder: format!(
                "{addr}/{}.{}{DRAINING_SUFFIX}",
                std::process::id(),
                unix_ms()
            ),
            origin,
            state: Mutex::default(),
            voters: voters::Voters::default(),
            claimed: watch::Sender::default(),
            events: watch::Sender::default(),
        }
    }

    fn now(&self) -> Time {
        Time::from_origin(self.origin.elapsed())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the set of sentinels whose leases count.
    pub(crate) fn follow(&self, sentinels: &[String]) {
        let mut state = self.state();
        state.leases.follow(sentinels);
        state.down.clear();
        state.show();
    }

    /// Sets the revisions of the slot table, if it says that the product uses leases.
    pub(crate) fn set_table(&self, table: Option<&Revisions>) {
        if self.state().leases.set_table(self.now(), table) {
            self.claimed.send_modify(|count| *count += 1);
        }
    }

    /// Returns true if no write is possible with an outdated slot table.
    pub(crate) fn is_fenced(&self) -> bool {
        self.state().leases.is_fenced(self.now())
    }

    /// Returns the groups that have lost their lease because the slot table is outdated.
    pub(crate) fn stale_groups(&self) -> Vec<u32> {
        let (now, state) = (self.now(), self.state());
        let is_stale = |id: &u32| state.leases.is_outdated(*id) && !state.may_write(now, *id);
        state.shown.keys().copied().filter(is_stale).collect()
    }

    /// Sets the groups that need leases, with their epochs.
    pub(crate) fn apply(&self, groups: &BTreeMap<u32, (Epoch, Arc<WriteLease>)>) {
        let mut state = self.state();
        let mut is_news = false;
        for (group, (epoch, _)) in groups {
            is_news |= state.leases.apply(*group, *epoch);
        }
        let shown = groups.iter().map(|(group, (_, it))| (*group, it.clone()));
        state.shown = shown.collect();
        state.show();
        drop(state);
        if is_news {
            self.claimed.send_modify(|count| *count += 1);
            self.events.send_modify(|count| *count += 1);
        }
    }

    /// Releases the leases, once writes below `epoch` have drained.
    fn release(&self, group: u32, epoch: Epoch) {
        let mut state = self.state();
        state.leases.stop(self.now(), group, epoch);
        state.show();
        drop(state);
        self.claimed.send_modify(|count| *count += 1);
    }

    /// Returns the epoch of an unhandled vote for another master of a group that needs leases.
    fn vote(&self, group: u32) -> Option<Epoch> {
        let state = self.state();
        let mut votes = state.leases.to_stop();
        let vote = votes.find(|(named, _)| *named == group).map(|it| it.1);
        vote.filter(|_| state.leases.write_permit(group) != WritePermit::NotRequired)
    }

    /// Returns the groups whose requests must be parked now, and whether their master is down.
    fn take_votes(&self) -> Vec<(u32, bool)> {
        let mut state = self.state();
        let is_new = |(group, _): &(u32, Epoch)| {
            !state.stopped.contains(group)
                && state.leases.write_permit(*group) != WritePermit::NotRequired
        };
        let groups: Vec<u32> = state
            .leases
            .to_stop()
            .filter(is_new)
            .map(|it| it.0)
            .collect();
        state.stopped.extend(&groups);
        let is_down = |group| state.down.get(group).is_some_and(|by| !by.is_empty());
        groups
            .iter()
            .map(|group| (*group, is_down(group)))
            .collect()
    }

    /// Returns the replicas that an election may promote, and how long to wait for them.
    fn candidates(&self, group: u32) -> (Vec<String>, Duration) {
        let state = self.state();
        let replicas = state.servers.get(&group).cloned().unwrap_or_default();
        let is_late = state.shown.get(&group).is_some_and(|it| it.late() != 0);
        (replicas, if is_late { LATE_MEMBER_MAX } else { DRAIN_MAX })
    }

    fn may_write(&self, group: u32) -> bool {
        self.state().may_write(self.now(), group)
    }

    /// Returns true if a switchover waits for this proxy, which can still complete its requests.
    fn may_drain(&self, group: u32) -> bool {
        let (now, state) = (self.now(), self.state());
        state.leases.is_draining(now, group) && state.may_write(now, group)
    }

    fn claims(&self, sentinel: &str) -> Vec<(u32, Claim)> {
        let mut state = self.state();
        state.exchange_tickets();
        let State { leases, shown, .. } = &mut *state;
        for (group, lease) in &*shown {
            if lease.is_used() {
                leases.wrote(*group);
            }
            leases.late(*group, lease.late());
            if let Some(at) = lease.lost() {
                leases.lost(*group, Time::from_origin(Duration::from_micros(at)));
            }
        }
        leases.claims(self.now(), sentinel)
    }

    /// Records the replies to claims. Returns whether the sentinel has granted all that is needed,
    /// and whether requests that waited for a lease or a member can continue.
    fn answered(
        &self,
        sentinel: &str,
        sent: Time,
        claims: &[(u32, Claim)],
        answers: &[exchange::Answered],
    ) -> (bool, bool) {
        let now = self.now();
        let mut state = self.state();
        let could: Vec<u32> = state.stopped.iter().copied().collect();
        let groups = state.shown.keys().copied();
        let lacking: Vec<u32> = groups.filter(|it| !state.may_write(now, *it)).collect();
        for (claim, (answer, set)) in claims.iter().zip(answers) {
            let leases = &mut state.leases;
            if let Some(set) = set.as_deref().filter(|it| leases.set(claim.0) != Some(it)) {
                leases.record_set(claim.0, answer, set.clone());
            }
            leases.answered(sentinel, sent, *claim, *answer);
        }
        state.show();
        let is_vouched = state.exchange_tickets();
        let is_missing = state.leases.needs_lease_from(now, sentinel);
        let is_got = could.iter().any(|group| state.may_write(now, *group));
        let is_regained = lacking.iter().any(|group| state.may_write(now, *group));
        let is_vote = state.leases.to_stop().next().is_some();
        drop(state);
        if is_got || is_vote {
            self.events.send_modify(|count| *count += 1);
        }
        (!is_missing, is_regained || is_vouched)
    }

    /// Returns the groups whose in-sync set is too small to accept writes.
    pub(crate) fn short_groups(&self) -> Vec<u32> {
        let state = self.state();
        let short = state.shown.iter().filter(|(_, lease)| lease.is_short());
        short.map(|(group, _)| *group).collect()
    }

    /// Returns the addresses of the members whose marks do not arrive, with the reasons.
    pub(super) fn unreached_members(&self) -> BTreeMap<String, String> {
        let (now, mut all) = (self.origin.elapsed().as_micros() as u64, BTreeMap::new());
        for lease in self.state().shown.values() {
            for (index, reason) in lease.members.failures(now) {
                let set = lease.in_sync();
                let member = set.and_then(|set| set.members.get(usize::from(index)));
                all.extend(member.map(|it| (it.addr.to_string(), reason)));
            }
        }
        all
    }

    /// Returns the groups that may be written without an in-sync set.
    pub(super) fn groups_without_set(&self) -> impl Iterator<Item = u32> {
        let now = self.origin.elapsed().as_micros() as u64;
        let shown = self.state().shown.clone().into_iter();
        shown.filter_map(move |(group, it)| (it.state(now) == Lease::Held).then_some(group))
    }

    /// Returns [`WriteLease::was_sync`] of any group.
    pub(super) fn was_sync(&self, serves_alone: bool) -> bool {
        let state = self.state();
        state.shown.values().any(|it| it.was_sync(serves_alone))
    }

    /// Returns the groups that have had a lease. This process knows each master that it has used.
    pub(crate) fn leased(&self) -> Vec<u32> {
        self.state().leased.iter().copied().collect()
    }

    /// Returns the lease state of each group: `held`, `lost`, `stale` (lost because the slot table
    /// is outdated) or `off`. Empty if no group needs a lease.
    pub(crate) fn words(&self) -> BTreeMap<String, String> {
        let (now, state) = (self.now(), self.state());
        let word = |group: &u32| match state.leases.write_permit(*group) {
            WritePermit::NotRequired => "off",
            WritePermit::Until(until) if until > now => "held",
            WritePermit::Until(_) if state.leases.is_outdated(*group) => "stale",
            WritePermit::Until(_) => "lost",
        };
        let groups = state.shown.keys();
        let all = groups.map(|group| (group.to_string(), word(group).to_owned()));
        let all: BTreeMap<String, String> = all.collect();
        if all.values().all(|word| word == "off") {
            return BTreeMap::new();
        }
        all
    }
}

impl Control {
    /// Handles a group's state as published by a sentinel, which may include a vote for another
    /// master.
    pub(super) fn record_vote(self: &Arc<Self>, record: &Topology) {
        let product = &self.settings().product_name;
        let Some(group) = monitored_group(product, &record.name) else {
            return;
        };
        {
            let mut state = self.leases.state();
            let has_resumed = state.leases.has_open_vote(group) && !state.stopped.contains(&group);
            if has_resumed && record.fence_epoch > state.leases.epoch(group) {
                // The answers show whether this vote waits for a new lease.
                self.leases.claimed.send_modify(|count| *count += 1);
            }
            state.leases.record_vote(group, record.fence_epoch);
            let is_up = |it: &&Replica| !it.flags.iter().any(|flag| flag == "s_down");
            let up = record.replicas.iter().filter(is_up);
            let is_down = record.flags.iter().any(|flag| flag == "s_down");
            // The master in the record of a slow sentinel may be a replica by now.
            let up = up
                .map(|it| &it.addr)
                .chain((!is_down).then_some(&record.master));
            state
                .servers
                .insert(group, up.map(ToString::to_string).collect());
            let by = state.down.entry(group).or_default();
            if is_down {
                by.insert(record.sentinel.clone());
            } else {
                by.remove(&record.sentinel);
            }
        }
        self.stop_for_votes();
    }

    /// Parks the requests of the groups whose masters are about to be replaced.
    fn stop_for_votes(self: &Arc<Self>) {
        for (group, is_down) in self.leases.take_votes() {
            tokio::spawn(self.clone().stop_for_vote(group, is_down));
        }
    }

    /// Releases the leases of a group, and waits for new ones.
    async fn stop_for_vote(self: Arc<Self>, group: u32, is_down: bool) {
        let mut events = self.leases.events.subscribe();
        let began = Instant::now();
        let mut subscribed_for = self.master_in_election(group);
        let (is_quiet, ()) = tokio::join!(self.park(group, is_down), self.subscribe(group));
        let until = tokio::time::Instant::now() + self.shared.hold.duration();
        loop {
            events.mark_unchanged();
            let vote = self.leases.vote(group);
            // The next election can begin before the requests have resumed, and its votes can
            // arrive before the result of the last one.
            let master = self.master_in_election(group);
            if master.is_some() && master != subscribed_for {
                subscribed_for = master;
                self.subscribe(group).await;
            }
            if let Some(epoch) = vote.filter(|_| is_quiet) {
                tracing::info!(group, %epoch, is_down, "writes stopped for a master election");
                self.leases.release(group, epoch);
            }
            // Reads need no lease.
            if self.leases.may_write(group) || timeout_at(until, events.changed()).await.is_err() {
                break;
            }
        }
        let (is_leased, after) = (self.leases.may_write(group), began.elapsed());
        tracing::info!(group, is_leased, ?after, "resumed requests for the group");
        self.leases.state().stopped.remove(&group);
        let mut routes = self.route_state();
        if routes.resume(group) {
            self.publish(&mut routes);
        }
        drop(routes);
        self.stop_for_votes();
    }

    /// Returns the epoch of a group's master in the published table, if an election may replace it.
    fn master_in_election(&self, group: u32) -> Option<Epoch> {
        let (_published, state) = (self.route_state(), self.leases.state());
        let leases = &state.leases;
        leases.has_open_vote(group).then(|| leases.epoch(group))
    }

    /// Subscribes at the replicas that an election may promote.
    async fn subscribe(&self, group: u32) {
        let (replicas, limit) = self.leases.candidates(group);
        let _late = timeout(limit, self.shared.pubsub.connect(Some((group, replicas)))).await;
    }

    /// Parks the requests of a group and waits until none is in flight. Requests sent to a master
    /// that is down are aborted. Returns true if the group has drained.
    ///
    /// With an in-sync set nothing is aborted, because the next set decides the outcome. The wait
    /// then only spares clients the errors of a switchover.
    async fn park(&self, group: u32, is_down: bool) -> bool {
        let lease = self.leases.state().shown.get(&group).cloned();
        let in_sync = lease.filter(|lease| lease.in_sync().is_some());
        let is_stuck = || in_sync.as_ref().is_some_and(|it| is_down || it.late() != 0);
        if in_sync.is_some() && !is_down {
            // The answers show whether the election waits for this proxy.
            self.leases.claimed.send_modify(|count| *count += 1);
        }
        for (hold, limit) in [(Hold::Held, DRAIN_MAX), (Hold::Cut, APPLY_MAX)] {
            if is_down && hold == Hold::Held && in_sync.is_none() {
                continue;
            }
            let (slots, version) = {
                let mut routes = self.route_state();
                let slots = routes.stop(group, hold);
                (slots, self.publish(&mut routes))
            };
            let slots: SlotSet = slots.into_iter().collect();
            let is_drained = |port: &Port| port.drained.is_drained(version, &slots) || is_stuck();
            let mut is_done = self.wait(is_drained, limit).await;
            while !is_done && self.leases.may_drain(group) {
                is_done = self.wait(is_drained, DRAIN_CHECK).await;
            }
            if is_done || in_sync.is_some() {
                return true;
            }
        }
        false
    }
}
