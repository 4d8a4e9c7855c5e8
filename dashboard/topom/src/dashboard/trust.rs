//! Decides whether the records may be acted on (`docs/design/0033-older-state.md`).
//!
//! A *witness* is a proxy or a sentinel, which shows the stamp of the newest records that it has
//! seen. A term changes nothing until the witnesses were asked, and nothing while one contradicts
//! the records. Sending slots, raising the version and deleting keys need more than that: see
//! [`Witnesses::permit_slots`] and [`Witnesses::permit_sweep`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::model::ActionState;
use codis_core::stamp::{Conflict, Objection, ProductId, ProductRecord, Stamp, UNWITNESSED};
use codis_core::table::{Revision, Route};
use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::{Call, ProxyCall};
use super::input::{Answer, ProxyAnswer};
use crate::Cluster;
use crate::records::stamp::{self, is_majority};

/// How long a term waits for witnesses that do not answer.
const CHECK_MAX: Duration = Duration::from_millis(1500);
/// How long the word of another product's process counts. Such a proxy repeats it more often.
const FOREIGN_FOR: Duration = Duration::from_secs(15);
/// The pause before a failed commit of the version is retried.
const STAMP_RETRY: Duration = Duration::from_secs(5);

/// Whether the dashboard acts on its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// The witnesses are being asked.
    Checking,
    /// No witness contradicts the records.
    Trusted,
    /// One does, so nothing is changed.
    Outdated(Objection),
}

/// A process that keeps a stamp.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Witness {
    /// A proxy, by its admin address.
    Proxy(String),
    /// A sentinel, by its address.
    Sentinel(String),
}

impl std::fmt::Display for Witness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Proxy(addr) => write!(f, "proxy {addr}"),
            Self::Sentinel(addr) => write!(f, "sentinel {addr}"),
        }
    }
}

/// What a witness has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Testimony {
    /// The process.
    pub witness: Witness,
    /// The newest records that it has seen.
    pub stamp: Stamp,
    /// The version on a sentinel's disk; `None` for any process that stores none.
    pub stored: Option<u64>,
}

#[derive(Debug)]
struct Known {
    stamp: Stamp,
    stored: Option<u64>,
    at: Time,
    /// Its first answer in this term had a version, so it does not just repeat this dashboard.
    had_version: bool,
}

impl Known {
    /// Returns true if this sentinel has not lost what it knew. A floor proves that only if it
    /// predates stored versions, because a leader sends floors before it has its witnesses.
    fn has_state(&self, first_floor: Option<&Revision>) -> bool {
        let floor = first_floor.filter(|it| **it > Revision::ZERO);
        match self.stored {
            Some(0) => floor.is_some_and(|it| it.version() == 0),
            Some(_) => true,
            None => self.had_version || floor.is_some(),
        }
    }
}

/// How far the records are confirmed since they were loaded or recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// A silent sentinel may know newer records.
    AwaitsSentinels,
    /// No process can confirm them, so an operator must.
    AwaitsOperator,
    /// Slots may be sent.
    Complete,
}

/// The testimonies of one term.
#[derive(Debug)]
pub(super) struct Witnesses {
    /// The id for a product that has none. Without it no stamp is kept or checked.
    new_id: Option<ProductId>,
    trust: Trust,
    check_until: Time,
    known: BTreeMap<Witness, Known>,
    /// The highest floor of each sentinel before this term has sent it one.
    first_floors: BTreeMap<String, Revision>,
    /// The tokens of the proxies that have answered or failed.
    asked: BTreeSet<String>,
    /// A witness that has seen newer records. That stays true when it stops.
    newer: Option<String>,
    /// The highest version that this term has had.
    highest: u64,
    /// The records were repaired in this term.
    is_repaired: bool,
    /// An operator has declared the result of the last repair current.
    by_operator: bool,
    confirmation: Confirmation,
    /// The stamp record with which the wait began.
    began_with: ProductRecord,
    /// When to check next that the version covers the contents of the records.
    stamp_at: Option<Time>,
}

impl Witnesses {
    pub(super) fn new(now: Time, cluster: &Cluster, new_id: Option<ProductId>) -> Self {
        Self {
            new_id,
            trust: new_id.map_or(Trust::Trusted, |_| Trust::Checking),
            check_until: now + CHECK_MAX,
            known: BTreeMap::new(),
            first_floors: BTreeMap::new(),
            asked: BTreeSet::new(),
            newer: None,
            highest: 0,
            is_repaired: false,
            by_operator: false,
            confirmation: new_id.map_or(Confirmation::Complete, |_| Confirmation::AwaitsSentinels),
            began_with: cluster.product(),
            stamp_at: Some(now),
        }
    }

    pub(super) const fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Returns true if slots may be sent to proxies, and migrated.
    ///
    /// A floor precedes its flip, so records from before that flip would pass it in a new term.
    /// Only the sentinels that have granted leases since then can reveal such records.
    pub(crate) const fn permit_slots(&self) -> bool {
        matches!(self.confirmation, Confirmation::Complete)
    }

    pub(super) const fn confirmation(&self) -> Confirmation {
        self.confirmation
    }

    /// Handles what a witness has shown.
    pub(super) fn handle(&mut self, cx: &Context, testimony: Testimony) {
        let Testimony {
            witness,
            stamp,
            stored,
        } = testimony;
        let (own, before) = (cx.records.cluster().stamp(), self.known.get(&witness));
        if own.conflict(stamp) == Some(Conflict::Newer) {
            self.newer.get_or_insert_with(|| witness.to_string());
        }
        let known = Known {
            stamp,
            stored,
            at: cx.now,
            had_version: before.map_or(stamp.version > 0, |it| it.had_version),
        };
        self.known.insert(witness, known);
    }

    /// Handles the highest floor of a sentinel.
    pub(crate) fn handle_floor(&mut self, sentinel: String, floor: Revision) {
        self.first_floors.entry(sentinel).or_insert(floor);
    }

    /// Handles the poll of a proxy on record.
    pub(crate) fn handle_poll(&mut self, cx: &mut Context, token: &str, answer: &Answer) {
        let record = cx.proxies.record(token).filter(|_| self.new_id.is_some());
        let Some(proxy) = record.cloned() else {
            return;
        };
        if let Answer::Proxy(Ok(ProxyAnswer::Stats(figures))) = answer {
            let witness = Witness::Proxy(proxy.admin_addr.clone());
            let is_first = !self.known.contains_key(&witness);
            let version = figures.table.map_or(0, |it| it.version());
            let stamp = figures.stamp.unwrap_or(Stamp { id: None, version });
            let stored = None;
            let testimony = Testimony {
                witness,
                stamp,
                stored,
            };
            self.handle(cx, testimony);
            // A proxy of Codis 3.2 has no stamp, but its routes can show a finished migration.
            let is_checking = is_first && self.trust == Trust::Checking;
            if is_checking && figures.table.is_none() && may_sweep(cx.records.cluster()) {
                let (purpose, call) = (Purpose::Routes(token.to_owned()), ProxyCall::Slots);
                let call = Call::Proxy { proxy, call };
                cx.calls.call(purpose, CHECK_MAX, call);
                return;
            }
        }
        self.asked.insert(token.to_owned());
    }

    /// Handles the slots of a proxy of Codis 3.2.
    pub(crate) fn handle_routes(&mut self, cx: &Context, token: String, answer: Answer) {
        if let (Ok(ProxyAnswer::Slots(slots)), Some(proxy)) =
            (answer.of_proxy(), cx.proxies.record(&token))
            && self.trust == Trust::Checking
            && slots.iter().any(|it| is_ahead(cx.records.cluster(), it))
        {
            self.newer = Some(Witness::Proxy(proxy.admin_addr.clone()).to_string());
        }
        self.asked.insert(token);
    }

    /// Forgets all objections, after a repair of the records.
    pub(crate) fn handle_recovered(&mut self, by_operator: bool) {
        self.known.clear();
        (self.newer, self.highest) = (None, 0);
        (self.is_repaired, self.by_operator) = (true, by_operator);
    }

    /// Returns true if the records have gone back or were recovered since the last verdict.
    pub(crate) fn are_replaced(&self, cluster: &Cluster) -> bool {
        cluster.stamp().version < self.highest || self.are_recovered(cluster)
    }

    /// A recovery stores no digest. Its commit may take effect even after an error.
    fn are_recovered(&self, cluster: &Cluster) -> bool {
        cluster.product().digest == 0 && cluster.product() != self.began_with
    }

    /// Updates the verdict.
    pub(super) fn run(&mut self, cx: &mut Context) {
        let Some(new_id) = self.new_id else {
            return;
        };
        let cluster = cx.records.cluster().clone();
        let version = cluster.stamp().version;
        if version < self.highest {
            self.newer
                .get_or_insert_with(|| "this dashboard".to_owned());
        }
        self.highest = self.highest.max(version);
        if self.are_recovered(&cluster) {
            // The recovery may have missed a sentinel that knows more.
            self.known.clear();
            self.began_with = cluster.product();
            self.confirmation = Confirmation::AwaitsSentinels;
            self.stamp_at = Some(cx.now);
        }
        if !self.permit_slots() {
            self.confirm(&cluster);
        }
        // Changes to outdated records must not lift their version to that of a silent witness.
        cx.records.keep_stamp(self.permit_slots().then_some(new_id));
        self.known
            .retain(|it, known| is_listed(&cluster, it) || cx.now < known.at + FOREIGN_FOR);
        let is_checking = self.trust == Trust::Checking && cx.now < self.check_until;
        let trust = match self.objection(cx.now, &cluster) {
            Some(objection) => Trust::Outdated(objection),
            None if is_checking && !self.has_enough_answers(&cluster) => Trust::Checking,
            None => Trust::Trusted,
        };
        if trust != self.trust {
            self.set_trust(cx, trust);
        }
        if self.trust == Trust::Trusted && self.permit_slots() {
            self.store_verdict(cx, new_id);
        }
    }

    /// Raises the version if the records have changed without it: during the wait for witnesses, or
    /// by a dashboard without stamps. Also ends the wait for the next leader.
    fn store_verdict(&mut self, cx: &mut Context, new_id: ProductId) {
        if self.stamp_at.is_none_or(|at| at > cx.now) {
            return;
        }
        let changes = move |it: &Cluster| {
            let all = [stamp::follow(it, new_id), stamp::end_wait(it)];
            Vec::from_iter(all.into_iter().flatten())
        };
        if !changes(cx.records.cluster()).is_empty() {
            let decide = move |it: &Cluster| Ok(changes(it));
            let what = "cannot store the version of the records";
            cx.records.note(what, "records/stamp".to_owned(), decide);
            self.stamp_at = Some(cx.now + STAMP_RETRY);
        } else if cx.records.is_idle() {
            self.stamp_at = None;
        }
    }

    fn set_trust(&mut self, cx: &mut Context, trust: Trust) {
        if let Trust::Outdated(objection) = &trust {
            tracing::error!("{objection}");
            cx.records.set_refusal(Some(objection.to_string()));
        } else {
            cx.records.set_refusal(None);
            if !self.permit_slots() {
                tracing::warn!("{UNWITNESSED}");
            }
        }
        self.trust = trust;
    }

    /// Returns when [`Witnesses::run`] must be called next.
    pub(super) fn poll_timeout(&self, now: Time) -> Option<Time> {
        match self.trust {
            Trust::Checking => Some(self.check_until),
            Trust::Trusted => None,
            Trust::Outdated(_) => {
                let ends = self.known.values().map(|it| it.at + FOREIGN_FOR);
                ends.filter(|at| *at > now).min()
            }
        }
    }

    /// Returns true if a sweep may rely on the records of `version`. With leases, a majority must
    /// have stored it, so that no later leader can route to the swept group by older records.
    pub(crate) fn permit_sweep(&self, cluster: &Cluster, version: u64) -> bool {
        let has_stored = |known: &Known| known.stored.is_none_or(|stored| stored >= version);
        !cluster.fence().leases || self.new_id.is_none() || self.most_agree(cluster, has_stored)
    }

    /// Returns true if no witness would know of a later change of owner. Only the keys themselves
    /// can then show that a sweep deletes an outdated copy.
    pub(crate) fn need_key_check(&self, cluster: &Cluster) -> bool {
        let is_witnessed = if cluster.fence().leases {
            self.most_agree(cluster, |known| known.had_version)
        } else {
            let mut all = self.known.iter();
            all.any(|(witness, known)| matches!(witness, Witness::Proxy(_)) && known.had_version)
        };
        self.new_id.is_some() && !self.is_repaired && !is_witnessed
    }

    fn objection(&self, now: Time, cluster: &Cluster) -> Option<Objection> {
        if let Some(witness) = self.newer.clone() {
            let conflict = Conflict::Newer;
            return Some(Objection { conflict, witness });
        }
        let own = cluster.stamp();
        let mut all = self.known.values();
        let is_own_product = own.id.is_some() && all.any(|it| it.stamp.id == own.id);
        let (witness, _) = self.known.iter().find(|(witness, known)| {
            let is_own_proxy = matches!(witness, Witness::Proxy(_)) && is_listed(cluster, witness);
            own.conflict(known.stamp) == Some(Conflict::Foreign)
                && (!is_own_product || is_own_proxy && now < known.at + FOREIGN_FOR)
        })?;
        let (conflict, witness) = (Conflict::Foreign, witness.to_string());
        Some(Objection { conflict, witness })
    }

    /// Sentinels that grant leases know the version of every running proxy.
    fn has_enough_answers(&self, cluster: &Cluster) -> bool {
        let has_sentinels = self.most_agree(cluster, |_| true);
        let has_proxies = cluster.proxies().all(|it| self.asked.contains(&it.token));
        let are_versioned = self.most_agree(cluster, |it| it.stored.is_some() && it.had_version);
        match cluster.fence().leases {
            true => are_versioned || has_sentinels && has_proxies,
            false => has_proxies && (has_sentinels || !cluster.has_sentinels()),
        }
    }

    /// Ends the wait if the sentinels confirm the records. If they cannot, and none is left to ask,
    /// an operator must do so. No proxy can, because a flip does not wait for every proxy.
    fn confirm(&mut self, cluster: &Cluster) {
        let (own, sentinels) = (cluster.stamp(), &cluster.sentinel().servers);
        // A majority has taken part in each flip, so any majority with its state would reveal one.
        let has_state = |addr: &str| {
            self.agreeing(own, addr).is_some_and(|known| {
                own.version == 0 || known.has_state(self.first_floors.get(addr))
            })
        };
        let has_majority = is_majority(sentinels, has_state);
        // Sentinels that were removed during the wait may have been that majority.
        let former = &cluster.maintenance().witnesses;
        let has_former = former.is_empty() || is_majority(former, has_state);
        let is_silent = |addr: &String| !self.known.contains_key(&Witness::Sentinel(addr.clone()));
        let has_leases = cluster.fence().leases;
        self.confirmation = if has_leases && !has_majority && sentinels.iter().any(is_silent) {
            Confirmation::AwaitsSentinels
        } else if !has_leases || self.by_operator || (has_majority && has_former) {
            Confirmation::Complete
        } else {
            Confirmation::AwaitsOperator
        };
    }

    /// Returns the testimony of a sentinel, unless it contradicts the records of stamp `own`.
    fn agreeing(&self, own: Stamp, addr: &str) -> Option<&Known> {
        let known = self.known.get(&Witness::Sentinel(addr.to_owned()));
        known.filter(|known| own.conflict(known.stamp).is_none())
    }

    /// Returns true if most sentinels agree with the records in a testimony that `counts`.
    fn most_agree(&self, cluster: &Cluster, counts: impl Fn(&Known) -> bool) -> bool {
        let agrees = |addr: &str| self.agreeing(cluster.stamp(), addr).is_some_and(&counts);
        is_majority(&cluster.sentinel().servers, agrees)
    }
}

fn is_listed(cluster: &Cluster, witness: &Witness) -> bool {
    match witness {
        Witness::Proxy(addr) => cluster.proxies().any(|it| it.admin_addr == *addr),
        Witness::Sentinel(addr) => cluster.sentinel().servers.contains(addr),
    }
}

fn may_sweep(cluster: &Cluster) -> bool {
    let mut states = cluster.slots().iter().map(|it| it.action.state);
    !cluster.slot_actions().copies.is_empty() || states.any(|it| it != ActionState::Nothing)
}

/// Returns true if a proxy serves a slot at a group whose keys of it the records take for outdated.
/// Each step waits for such a proxy, so it cannot be behind.
fn is_ahead(cluster: &Cluster, slot: &Slot) -> bool {
    let Route { group, .. } = Route::of(slot);
    cluster.slot(slot.id).is_ok_and(|record| {
        let has_not_begun = matches!(
            record.action.state,
            ActionState::Nothing | ActionState::Pending | ActionState::Preparing
        );
        let mut copies = cluster.slot_actions().groups_with_copies(slot.id);
        let is_outdated = record.action.target_id == group || copies.any(|it| it == group);
        has_not_begun && group != 0 && group != record.group_id && is_outdated
    })
}
