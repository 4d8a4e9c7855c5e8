//! What the sentinels say about the masters: [`codis_core::belief`] decides what to believe of it,
//! [`adopt`](crate::sentinels::adopt) whether that is news, and what is news is stored.

mod conflicts;
mod opening;
mod reasons;

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::Blocked;
use codis_core::audit::Origin;
use codis_core::belief::{Answers, Listed};
use codis_core::mastership::Mastership;
use codis_core::paths::monitored_group;
use codis_core::time::Time;
use codis_core::topology::Topology;

use super::context::Context;
use super::effect::{Effect, Figure};
use super::input::{Answer, Audit, EditError, Said, Ticket, View};
use super::records::Caller;
use crate::Cluster;
use crate::sentinels::adopt::{self, Verdict};
use conflicts::Conflicts;
use opening::Opening;
use reasons::Reasons;

/// What is shown of what they say.
#[derive(Clone, Debug, Default)]
pub struct SentinelsState {
    /// The master of each group.
    pub masters: BTreeMap<u32, String>,
    /// Groups whose sentinels name another master at an epoch that is not higher.
    pub conflicts: BTreeSet<u32>,
    /// What would prevent a failover of each group now.
    pub blocked: BTreeMap<u32, Vec<Blocked>>,
}

/// The latest word of each sentinel, and what it comes to.
#[derive(Debug)]
pub(super) struct Sentinels {
    product: String,
    answers: Answers,
    on_record: Vec<String>,
    masters: BTreeMap<u32, String>,
    /// Masters that are being stored, and since when.
    adopting: BTreeMap<u32, (Mastership, Time)>,
    /// The last epoch of each group that could not be stored, reported once.
    unstored: BTreeMap<u32, u64>,
    /// Masters that a group does not have, each reported once.
    unknown: BTreeSet<(u32, String)>,
    conflicts: Conflicts,
    reasons: Reasons,
    opening: Opening,
}

impl Sentinels {
    /// No answers yet.
    pub(super) fn new(now: Time, product: &str, cluster: &Cluster) -> Self {
        Self {
            product: product.to_owned(),
            answers: Answers::default(),
            on_record: cluster.sentinel().servers.clone(),
            masters: BTreeMap::new(),
            adopting: BTreeMap::new(),
            unstored: BTreeMap::new(),
            unknown: BTreeSet::new(),
            conflicts: Conflicts::default(),
            reasons: Reasons::default(),
            opening: Opening::new(now, cluster.has_sentinels()),
        }
    }

    /// Does what is due.
    pub(super) fn run(&mut self, cx: &mut Context) {
        let on_record = &cx.records.cluster().sentinel().servers;
        if *on_record != self.on_record {
            self.on_record.clone_from(on_record);
            self.answers.retain(on_record);
            if on_record.is_empty() {
                self.masters.clear();
                self.conflicts.clear();
                self.reasons = Reasons::default();
            }
        }
        self.opening.run(cx);
    }

    /// When to call [`Sentinels::run`] at the latest.
    pub(super) const fn poll_timeout(&self) -> Option<Time> {
        self.opening.poll_timeout()
    }

    /// What is shown.
    pub(super) fn state(&self, now: Time) -> SentinelsState {
        SentinelsState {
            masters: self.masters.clone(),
            conflicts: self.conflicts.groups().collect(),
            blocked: self.reasons.common(now),
        }
    }

    /// Whether most sentinels name another master of this group than the records.
    pub(crate) fn contradict(&self, group: u32) -> bool {
        self.conflicts.groups().any(|id| id == group)
    }

    /// Handles a sentinel's report, or the loss of its connection.
    pub(super) fn handle(&mut self, cx: &mut Context, said: Said) {
        match said {
            Said::Record(record) => self.handle_record(cx, &record),
            Said::List { sentinel, groups } => self.handle_list(cx, &sentinel, groups),
            Said::Lost { sentinel } => self.answers.remove(&sentinel),
        }
    }

    fn handle_record(&mut self, cx: &mut Context, record: &Topology) {
        if let Some(group) = monitored_group(&self.product, &record.name) {
            self.reasons.handle(cx.now, group, record);
        }
        if let Some(said) = Mastership::of_record(&self.product, record) {
            self.consider(cx, &said, false);
        }
    }

    fn handle_list(&mut self, cx: &mut Context, sentinel: &str, groups: Vec<Listed>) {
        // A report of a sentinel that is no longer on record is ignored.
        if !self.on_record.iter().any(|known| known == sentinel) {
            return;
        }
        let total = self.on_record.len();
        self.answers.set(sentinel, groups);
        for said in self.answers.by_majority(total).values() {
            self.consider(cx, said, true);
        }
        if self.answers.is_majority(total) {
            self.opening.handle_majority(cx);
        }
    }

    /// Judges the reports about a group. A conflict counts only if a majority reports it, because
    /// one sentinel may be late.
    fn consider(&mut self, cx: &mut Context, said: &Mastership, is_majority: bool) {
        let cluster = cx.records.cluster().clone();
        let Some(claim) = self.claim(&cluster, said) else {
            // A master outside its group cannot be adopted, but operators must see it.
            if is_majority && !said.run_id.is_empty() && cluster.group(said.group).is_ok() {
                self.masters.insert(said.group, said.master.clone());
            }
            return;
        };
        let group = claim.group;
        match adopt::judge(&cluster, &claim) {
            Verdict::Adopt => self.adopt(cx, claim),
            Verdict::Stale if !is_majority => {}
            Verdict::Refresh | Verdict::Stale => {
                self.masters.insert(group, claim.master);
                self.conflicts.remove(group);
            }
            Verdict::Conflict if is_majority => {
                self.masters.insert(group, claim.master.clone());
                self.conflicts.handle(cx, claim);
            }
            Verdict::Conflict => {}
        }
    }

    /// Translates a report to the addresses in the group's record. A server that the group does not
    /// have is logged once.
    fn claim(&mut self, cluster: &Cluster, said: &Mastership) -> Option<Mastership> {
        let known = (said.group, said.master.clone());
        match adopt::claim_for(cluster, said, |_| None) {
            Ok(claim) => {
                self.unknown.remove(&known);
                Some(claim)
            }
            Err(refusal) => {
                // A sentinel that was given a master just now does not have its run id yet.
                if !said.run_id.is_empty() && self.unknown.insert(known) {
                    let (group, epoch) = (said.group, said.epoch.0);
                    tracing::warn!(group, epoch, "{refusal} with runid = '{}'", said.run_id);
                }
                None
            }
        }
    }

    fn adopt(&mut self, cx: &mut Context, claim: Mastership) {
        let group = claim.group;
        let same = |(held, _): &(Mastership, Time)| !claim.outranks(held.epoch);
        if self.adopting.get(&group).is_some_and(same) {
            return;
        }
        self.adopting.insert(group, (claim.clone(), cx.now));
        let date = cx.date.clone();
        let audit = audit_of(&claim);
        let decide = Box::new(move |cluster: &Cluster| adopt::adopt(cluster, &claim, &date));
        cx.records.ask(Caller::Adoption(group), audit, decide);
    }

    /// A master that the sentinels name is stored, or is not.
    pub(crate) fn handle_adopted(
        &mut self,
        cx: &mut Context,
        group: u32,
        outcome: Result<View, EditError>,
    ) {
        let Some((claim, begun)) = self.adopting.remove(&group) else {
            return;
        };
        let Mastership {
            epoch,
            master,
            source,
            ..
        } = claim;
        let epoch = epoch.0;
        if let Err(error) = outcome {
            if self.unstored.insert(group, epoch) != Some(epoch) {
                let text = "cannot adopt the master that the sentinels report";
                tracing::error!(group, epoch, master, %error, "{text}");
            }
            return;
        }
        // An epoch that only changes the in-sync set is no failover.
        let is_same = self.masters.get(&group) == Some(&master);
        if !(is_same && cx.records.cluster().fence().sync) {
            cx.calls.push(Effect::Count(Figure::Adoption));
        }
        let took_ms = cx.now.since(begun).as_millis() as u64;
        tracing::info!(
            group,
            epoch,
            master,
            source,
            took_ms,
            "adopted the master that the sentinels report"
        );
        self.masters.insert(group, master);
        self.conflicts.remove(group);
    }

    /// The record of a group that named another master is settled, or is not.
    pub(crate) fn handle_drift(
        &mut self,
        cx: &mut Context,
        group: u32,
        outcome: &Result<View, EditError>,
    ) {
        if let Err(error) = outcome {
            tracing::error!(
                group,
                %error,
                "cannot determine the master of the group: its two records differ"
            );
        }
        self.opening.handle_settled(cx);
    }

    /// A master that a majority names against the records is stored, or is not.
    pub(crate) fn handle_overruled(
        &mut self,
        cx: &mut Context,
        group: u32,
        outcome: Result<View, EditError>,
    ) {
        self.conflicts.handle_overruled(cx, group, outcome);
    }

    /// Handles the role, or the silence, of one of two servers that are both reported as the
    /// master.
    pub(crate) fn handle_role(
        &mut self,
        cx: &mut Context,
        (group, is_claimed): (u32, bool),
        answer: Answer,
    ) {
        self.conflicts.handle_role(cx, (group, is_claimed), answer);
    }

    /// Resolves all conflicts at once and then replies, because the sentinels are about to receive
    /// the masters on record.
    pub(super) fn settle(&mut self, cx: &mut Context, ticket: Ticket) {
        self.conflicts.settle_all(cx, ticket);
    }
}

/// Who decided on a master.
fn audit_of(claim: &Mastership) -> Audit {
    Audit {
        who: Origin::sentinels(&claim.source),
        what: format!("adopt {} {}", claim.group, claim.master),
    }
}
