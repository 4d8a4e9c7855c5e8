//! A proxy and the sentinels: the masters that it follows, its leases, and its cache.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::belief::{Answers, Listed};
use codis_core::epoch::Epoch;
use codis_core::guard::{Lease, Permit, Reads};
use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim, Leases, WritePermit};
use codis_core::mastership::Mastership;
use codis_core::table::{Layout, TableState};
use codis_core::time::Time;
use codis_core::topology::Topology;
use codis_topom::recover::ProxyEvidence;

use super::{Do, Proxy};
use crate::plan::{PRODUCT, SLOTS};
use crate::sabotage::Sabotage;
use crate::wire::{Server, sentinel_at};

/// The first pause after a refusal; each further one is twice as long, up to the period.
const RETRY_MIN: Duration = Duration::from_millis(20);
/// The period of renewals until a sentinel has named the length of a lease.
const PERIOD: Duration = Duration::from_millis(300);
/// How long a dashboard has to fill the slots before the cache is used.
const DASHBOARD_MAX: Duration = Duration::from_secs(2);

/// What a proxy has on its disk.
#[derive(Clone, Debug)]
pub(crate) struct Cache {
    slots: Vec<Slot>,
    layout: Option<Layout>,
    sentinels: Vec<String>,
}

/// A proxy's view of the sentinels, and its leases.
#[derive(Debug, Default)]
pub(super) struct Keeper {
    sentinels: Vec<String>,
    pub(super) leases: Leases,
    pub(super) table: TableState,
    /// The sentinels that have answered a claim.
    answered: BTreeSet<usize>,
    masters: BTreeMap<u32, (Epoch, String)>,
    lists: Answers,
    /// A cache that is used from then on, once a majority of the sentinels has answered.
    cache: Option<(Time, Cache)>,
    lasts: Option<Duration>,
    /// When claims were last sent, and the pause until the next ones; none when they are due.
    claimed: Option<(Time, Duration)>,
    /// The pause after a refusal.
    retry: Duration,
    last_ticket: u64,
    /// By group: since when requests in flight have delayed the release of its leases.
    draining: BTreeMap<u32, Time>,
}

impl Keeper {
    /// Returns the position of a sentinel in its list.
    fn position(&self, who: usize) -> Option<usize> {
        let mut sentinels = self.sentinels.iter();
        sentinels.position(|it| sentinel_at(it) == Some(who))
    }

    /// When claims are due.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.claimed.map(|(at, pause)| at + pause)
    }

    pub(super) fn is_fenced(&self, now: Time) -> bool {
        self.leases.is_fenced(now)
    }

    /// The masters that it follows.
    pub(super) fn masters(&self) -> impl Iterator<Item = Server> {
        let masters = self.masters.iter();
        masters.filter_map(|(group, (_, it))| Server::of_group(it, *group))
    }

    pub(super) fn epoch_of(&self, group: u32) -> Epoch {
        self.masters.get(&group).map_or(Epoch::ZERO, |it| it.0)
    }

    fn period(&self) -> Duration {
        self.lasts.map_or(PERIOD, |lasts| lasts / 3)
    }

    /// Reports members that delay writes; at once if that is new.
    pub(super) fn report_late(&mut self, group: u32, members: u16) {
        let before = self.leases.claims(Time::ZERO, "");
        self.leases.late(group, members);
        if self.leases.claims(Time::ZERO, "") != before {
            self.hurry();
        }
    }

    /// Asks the sentinels to vouch for a member, and returns the ticket.
    pub(super) fn draw_ticket(&mut self, group: u32, member: u8) -> u64 {
        self.last_ticket += 1;
        self.leases.ask(group, member, self.last_ticket);
        self.hurry();
        self.last_ticket
    }

    /// Makes the claims due at once.
    const fn hurry(&mut self) {
        (self.claimed, self.retry) = (None, Duration::ZERO);
    }
}

impl Proxy {
    /// Serves without a dashboard: slots go to the first servers of so many groups.
    pub(crate) fn serve_fixed(&mut self, groups: u32, sentinels: Vec<String>) {
        let slot = |id: u16| {
            let group = 1 + u32::from(id) % groups;
            Slot {
                id,
                backend_addr: Server { group, number: 1 }.addr().to_string(),
                backend_addr_group_id: group,
                ..Slot::default()
            }
        };
        self.watch(sentinels);
        self.fill((0..SLOTS).map(slot).collect());
        self.online = true;
    }

    /// Starts with a cache.
    pub(crate) fn load(&mut self, now: Time, cache: Cache) {
        cache.slots.iter().for_each(|slot| self.follow(slot));
        let term = cache.layout.as_ref().map(|layout| layout.revision.term);
        self.term = term.unwrap_or_default();
        self.keeper.cache = Some((now + DASHBOARD_MAX, cache));
    }

    /// What it writes to its cache, once it has routes.
    pub(crate) fn cache(&self) -> Option<Cache> {
        let has_routes = self.table.iter().any(|slot| !slot.backend_addr.is_empty());
        has_routes.then(|| Cache {
            slots: self.table.clone(),
            layout: self.keeper.table.layout().cloned(),
            sentinels: self.keeper.sentinels.clone(),
        })
    }

    pub(super) fn watch(&mut self, sentinels: Vec<String>) {
        self.keeper.leases.follow(&sentinels);
        self.keeper.sentinels = sentinels;
        self.keeper.hurry();
    }

    /// Returns what it shows to a recovery, without its record.
    pub(crate) fn evidence(&self) -> ProxyEvidence {
        let (table, mut evidence) = (&self.keeper.table, ProxyEvidence::default());
        evidence.stamp.version = table.announced().version();
        ProxyEvidence {
            slots: self.table.clone(),
            behind: table.behind(&self.table),
            opened: table.opened(&self.table),
            sentinels: self.keeper.sentinels.clone(),
            ..evidence
        }
    }

    /// Applies slots, with the masters that the epochs allow.
    pub(super) fn fill(&mut self, slots: Vec<Slot>) {
        self.keeper.cache.take_if(|_| !slots.is_empty());
        for mut slot in slots {
            self.follow(&slot);
            if let Some((epoch, master)) = self.keeper.masters.get(&slot.backend_addr_group_id) {
                (slot.backend_addr_epoch, slot.backend_addr) = (*epoch, master.clone());
            }
            let id = usize::from(slot.id);
            if self.table[id].backend_addr != slot.backend_addr {
                self.invalidate(None);
            }
            self.table[id] = slot;
        }
        self.keeper.table.settle(&self.table);
    }

    fn follow(&mut self, slot: &Slot) {
        if self.has_sentinels {
            self.adopt(
                slot.backend_addr_group_id,
                slot.backend_addr_epoch,
                &slot.backend_addr,
            );
        }
    }

    /// Follows a master if its epoch is the highest. Requests in flight to another one are cut off.
    fn adopt(&mut self, group: u32, epoch: Epoch, master: &str) {
        let held = self.keeper.masters.get(&group);
        if master.is_empty() || held.is_some_and(|(held, _)| *held >= epoch) {
            return;
        }
        self.keeper
            .masters
            .insert(group, (epoch, master.to_owned()));
        let mut moved = BTreeSet::new();
        for slot in self
            .table
            .iter_mut()
            .filter(|it| it.backend_addr_group_id == group)
        {
            moved.extend((slot.backend_addr != master).then_some(slot.id));
            (slot.backend_addr_epoch, slot.backend_addr) = (epoch, master.to_owned());
        }
        self.lose_master(&moved);
        self.invalidate(None);
    }

    /// Asks its sentinels for their lists, and the dashboard for the slots if they are outdated.
    pub(crate) fn list(&mut self, now: Time) {
        if !self.keeper.sentinels.is_empty() {
            self.out.push(Do::List);
        }
        let is_stale = |group: &u32| self.permit(now, *group).lease == Lease::Outdated;
        if self.keeper.masters.keys().any(is_stale) {
            self.out.push(Do::Register);
        }
    }

    /// Handles a sentinel's record of a group.
    pub(crate) fn hear(&mut self, who: usize, record: &Topology) {
        let said = Mastership::of_record(PRODUCT, record);
        if let Some(said) = said.filter(|_| self.keeper.position(who).is_some()) {
            self.keeper
                .leases
                .record_vote(said.group, record.fence_epoch);
            self.adopt(said.group, said.epoch, &said.master);
        }
    }

    /// Handles a sentinel's list of groups.
    pub(crate) fn listed(&mut self, who: usize, groups: Vec<Listed>) {
        if let Some(at) = self.keeper.position(who) {
            self.keeper.lists.set(&self.keeper.sentinels[at], groups);
        }
    }

    /// Handles a sentinel's responses to the claims that were sent at `sent`.
    pub(crate) fn granted(
        &mut self,
        who: usize,
        sent: Time,
        answers: impl Iterator<Item = ((u32, Claim), (Answer, Option<InSyncSet>))>,
    ) {
        let keeper = &mut self.keeper;
        let Some(sentinel) = keeper.position(who).map(|at| &keeper.sentinels[at]) else {
            return;
        };
        keeper.answered.insert(who);
        for (claim, (answer, set)) in answers {
            if let Some(set) = set {
                keeper.leases.record_set(claim.0, &answer, set);
            }
            keeper.leases.answered(sentinel, sent, claim, answer);
            keeper.lasts = Some(answer.lasts)
                .filter(|lasts| !lasts.is_zero() && !claim.1.is_report())
                .or(keeper.lasts);
        }
        let is_asking = keeper.leases.awaits_voucher_from(sentinel);
        if is_asking {
            keeper.retry = RETRY_MIN * 2;
        }
        if is_asking || keeper.leases.needs_lease_from(sent, sentinel) {
            let retry = keeper.retry.max(RETRY_MIN);
            keeper.claimed = keeper.claimed.map(|(at, pause)| (at, pause.min(retry)));
        }
    }

    /// Uses the cache, releases leases because of votes, and renews the others.
    pub(super) fn keep_leases(&mut self, now: Time) {
        self.use_cache(now);
        let keeper = &mut self.keeper;
        let is_hidden = self.sabotage == Sabotage::UnannouncedLeases
            && self.life > 1
            && keeper.answered.len() <= keeper.sentinels.len() / 2;
        if !is_hidden && keeper.leases.set_table(now, keeper.table.revisions()) {
            keeper.hurry();
        }
        for slot in self
            .table
            .iter()
            .filter(|it| self.has_sentinels && it.backend_addr_group_id != 0)
        {
            if keeper
                .leases
                .apply(slot.backend_addr_group_id, slot.backend_addr_epoch)
            {
                keeper.hurry();
            }
        }
        if keeper.sentinels.is_empty() {
            return;
        }
        let votes: BTreeMap<u32, Epoch> = keeper.leases.to_stop().collect();
        keeper.draining.retain(|group, _| votes.contains_key(group));
        for (group, epoch) in votes {
            if self.drains(now, group) {
                continue;
            }
            let slots = self
                .table
                .iter()
                .filter(|it| it.backend_addr_group_id == group);
            if self.keeper.leases.set(group).is_none() {
                self.cut(&slots.map(|slot| slot.id).collect());
            }
            self.add_candidates(group);
            self.keeper.leases.stop(now, group, epoch);
            self.keeper.hurry();
        }
        let keeper = &mut self.keeper;
        if keeper.poll_timeout().is_some_and(|due| due > now) {
            return;
        }
        keeper.retry = (keeper.retry * 2).clamp(RETRY_MIN, keeper.period());
        keeper.claimed = Some((now, keeper.period()));
        for sentinel in &keeper.sentinels {
            let who = sentinel_at(sentinel).expect("only sentinels are listed");
            self.out
                .push(Do::Claim(who, now, keeper.leases.claims(now, sentinel)));
        }
    }

    /// Returns true if the leases of a group are kept despite a vote, for requests in flight.
    fn drains(&mut self, now: Time, group: u32) -> bool {
        let is_busy = self.has_kept(group) && self.leased_epoch(now, group).is_some();
        let keeper = &mut self.keeper;
        let since = keeper.draining.remove(&group).unwrap_or_else(|| {
            keeper.hurry();
            now
        });
        let drains = is_busy && (now < since + RETRY_MIN || keeper.leases.is_draining(now, group));
        keeper.draining.extend(drains.then_some((group, since)));
        drains
    }

    fn use_cache(&mut self, now: Time) {
        let Some((_, cache)) = self.keeper.cache.as_ref().filter(|(from, _)| *from <= now) else {
            return;
        };
        if self.keeper.sentinels.is_empty() {
            self.watch(cache.sentinels.clone());
        } else if self.keeper.lists.is_majority(self.keeper.sentinels.len()) {
            let Cache { slots, layout, .. } = cache.clone();
            self.fill(slots);
            if layout.is_some() {
                self.keeper.table.announce(layout.as_ref());
            }
            let layout = self.keeper.table.layout().cloned();
            self.keeper.table = TableState::restored(layout, &self.table);
            self.online = true;
        }
    }

    /// What it may do at the master of a group now.
    pub(super) fn permit(&self, now: Time, group: u32) -> Permit {
        let leases = &self.keeper.leases;
        let lasts = match leases.write_permit(group) {
            WritePermit::NotRequired => true,
            WritePermit::Until(until) => now < until,
        };
        let lease = match leases.set(group) {
            _ if !lasts && leases.is_outdated(group) => Lease::Outdated,
            _ if !lasts => Lease::Missing,
            Some(set) if set.is_short() => Lease::HeldWithShortSet,
            Some(_) => Lease::HeldWithSet,
            None => Lease::Held,
        };
        let reads = match (self.reads, self.sabotage) {
            (_, Sabotage::UnleasedReads) => Reads::Unleased,
            (Reads::Confirmed, Sabotage::UnconfirmedReads) => Reads::Leased,
            (reads, _) => reads,
        };
        Permit { lease, reads }
    }

    /// The permits for the groups that have slots.
    pub(super) fn permits(&self, now: Time) -> impl Iterator<Item = Permit> {
        let groups = self.table.iter().map(|slot| slot.backend_addr_group_id);
        let groups: BTreeSet<u32> = groups.filter(|group| *group != 0).collect();
        groups.into_iter().map(move |group| self.permit(now, group))
    }

    /// Returns true if it has no lease for some slot.
    pub(crate) fn lacks_lease(&self, now: Time) -> bool {
        self.permits(now).any(|permit| !permit.lease.lasts())
    }

    /// The epoch at which it writes to the master of a group now, if it has a lease.
    pub(crate) fn leased_epoch(&self, now: Time, group: u32) -> Option<Epoch> {
        let permit = self.keeper.leases.write_permit(group);
        let lasts = matches!(permit, WritePermit::Until(until) if now < until);
        lasts.then(|| self.keeper.leases.epoch(group))
    }
}
