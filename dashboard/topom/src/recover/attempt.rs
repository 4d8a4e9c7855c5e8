//! One run of `records recover`: which evidence counts, what is refused, and what is stored.

use std::collections::BTreeMap;

use codis_core::api::{Recovery, RecoveryRequest};
use codis_core::pins::Pins;
use codis_core::stamp::{Conflict, UNWITNESSED};
use codis_core::write_ack::WriteAck;

use super::{Evidence, gaps, masters, misplaced, needs_keys, plan};
use crate::dashboard::{Confirmation, Decide, Trust};
use crate::{Cluster, Refusal};

/// The way out if the keys cannot confirm the records.
const KEEP_ADVICE: &str = "If the records were never restored or reverted, codis-admin records \
    keep --force confirms them. With older records, that can delete migrated keys";

/// What decides the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    /// The records are empty or contradicted, so the processes know better.
    Witnesses,
    /// No process can confirm or contradict the records, so the keys and the operator decide.
    Keys,
    /// The records stay, and misplaced keys are only listed.
    Records { are_confirmed: bool },
}

/// A recovery in progress. The caller runs its methods in their order, and reads the masters before
/// the last one. Each error is a refusal, in words for the operator.
#[derive(Debug)]
pub struct Attempt<'a> {
    /// The evidence that counts. The caller adds the keys and settings of the masters.
    pub evidence: Evidence,
    cluster: &'a Cluster,
    request: RecoveryRequest,
    basis: Basis,
}

/// The result of an [`Attempt`].
#[derive(Default)]
pub struct Decision {
    /// The description for the operator.
    pub report: Recovery,
    /// The edit to store, if the operator has confirmed it and no question is open.
    pub edit: Option<Decide>,
    /// The operator declares the result current, so it needs no sentinel as a witness.
    pub by_operator: bool,
}

impl<'a> Attempt<'a> {
    /// Discards the evidence that proves nothing, given the leader's verdict on its records. The
    /// evidence must be that of one product ([`Evidence::retain`]) without an
    /// [`Evidence::other_user`].
    pub fn begin(
        cluster: &'a Cluster,
        (trust, confirmation): (Trust, Confirmation),
        mut request: RecoveryRequest,
        mut evidence: Evidence,
    ) -> Result<Self, String> {
        let own = cluster.stamp();
        if let Some(proxy) = &evidence.own_proxy
            && own.conflict(evidence.newest()) == Some(Conflict::Foreign)
        {
            return Err(format!(
                "proxy {proxy} serves clients by these records, so they are not lost; use another \
                 product_name for one of the two products, or stop that proxy first"
            ));
        }
        let conflicts = evidence.stamps().any(|seen| own.conflict(seen).is_some());
        let basis = if is_empty(cluster) || conflicts || matches!(trust, Trust::Outdated(_)) {
            Basis::Witnesses
        } else if trust == Trust::Trusted && confirmation == Confirmation::AwaitsOperator {
            // Their tables may be as outdated as the records.
            evidence.proxies.clear();
            Basis::Keys
        } else {
            let are_confirmed = confirmation == Confirmation::Complete;
            Basis::Records { are_confirmed }
        };
        if basis != Basis::Witnesses {
            // They only repeat the records, and a group that a new one lacks would seem removed.
            for sentinel in &mut evidence.sentinels {
                sentinel.monitors.clear();
            }
        }
        evidence.owners = std::mem::take(&mut request.owners);
        Ok(Self {
            evidence,
            cluster,
            request,
            basis,
        })
    }

    /// Fails if the keys decide and a group's master may have been replaced, because its keys would
    /// be outdated too. The caller may retry.
    pub fn check_masters(&self, is_doubted: impl Fn(&u32) -> bool) -> Result<(), String> {
        let mut groups = masters(self.cluster, &Evidence::default()).into_keys();
        match groups.find(|group| self.basis == Basis::Keys && is_doubted(group)) {
            Some(group) => Err(format!(
                "the sentinels have not confirmed the master of group {group}; run codis-admin \
                 sentinel resync first. {KEEP_ADVICE}"
            )),
            None => Ok(()),
        }
    }

    /// Returns the masters to read, by group. `asked` describes the processes that were asked.
    pub fn masters(&self, asked: &[String]) -> Result<BTreeMap<u32, String>, String> {
        let evidence = &self.evidence;
        let masters = masters(self.cluster, evidence);
        let is_known = evidence.newest_proxy().is_some()
            || evidence.newest_sentinel().is_some()
            || evidence.proxies.iter().any(|proxy| proxy.stamp.version > 0);
        let is_missing = |group: &u32| !masters.contains_key(group);
        let named = &self.request.groups;
        let is_unnamed = |group: &u32| !named.is_empty() && !named.contains(group);
        let why = if masters.is_empty() || (self.basis == Basis::Witnesses && !is_known) {
            format!(
                "no process that answers knows the product ({}); name one with --from, or keep the \
                 records with codis-admin records keep --force",
                asked.join("; ")
            )
        } else if let Some((slot, group)) = evidence.owners.iter().find(|(_, id)| is_missing(id)) {
            format!("slot {slot}: group {group} has no servers")
        } else if self.may_lack_groups() && self.request.confirm {
            format!(
                "the records may lack a group, whose keys would be hidden. Look up in your \
                 inventory which groups last had servers, and name all of them with --groups \
                 ID,ID. {KEEP_ADVICE}"
            )
        } else if let Some(group) = named.iter().find(|id| is_missing(id)) {
            format!(
                "the records have no server of group {group}; create it if it is missing, and add \
                 its servers with --force, the master first"
            )
        } else if let Some((group, master)) = masters.iter().find(|(id, _)| is_unnamed(id)) {
            format!(
                "--groups lacks group {group}, whose master is {master}; name it too, and remove \
                 it after the recovery if it is no longer used"
            )
        } else {
            return Ok(masters);
        };
        Err(why)
    }

    /// Returns the pins by which to count keys, or `None` if they must follow from the keys.
    pub fn pins(&self) -> Option<Pins> {
        match self.evidence.newest_proxy() {
            Some(proxy) => Some(Pins::of_slots(&proxy.slots)),
            None => Some(self.cluster.pins().clone()).filter(|pins| !pins.is_empty()),
        }
    }

    /// Decides. `unread` must have the error of each group whose master could not be read. `mode`
    /// is that of `dashboard.toml`, and `at` is the time for the records.
    pub fn finish(
        self,
        unread: &BTreeMap<u32, String>,
        mode: Option<WriteAck>,
        at: String,
    ) -> Result<Decision, String> {
        let unknown = self.check_unread(unread)?;
        let mut decision = Decision::default();
        if let Basis::Records { are_confirmed } = self.basis {
            self.check_unchanged(are_confirmed)?;
            decision.report.leftovers = misplaced(self.cluster, &self.evidence);
            decision.report.unknown = unknown;
            return Ok(decision);
        } else if self.basis == Basis::Keys {
            self.check_no_gap()?;
            decision.by_operator = true;
        }
        let (_, mut report) = plan(self.cluster, &self.evidence, (mode, &at));
        report.unknown.extend(unknown);
        if report.changes.is_empty() {
            report.changes = vec!["only the id and the version".to_owned()];
        }
        if self.may_lack_groups() {
            let text = "groups that the records lack: --confirm needs --groups with all groups \
                        that the cluster last had";
            report.unknown.insert(0, text.to_owned());
        }
        if self.request.confirm && report.questions.is_empty() {
            let (stamp, evidence) = (self.cluster.stamp(), self.evidence);
            decision.edit = Some(Box::new(move |current: &Cluster| {
                if current.stamp() != stamp {
                    return Err(Refusal::RecordsChanged);
                }
                // Records that the stamp does not cover may have changed, so the plan is redone.
                let (changes, _) = plan(current, &evidence, (mode, &at));
                Ok(changes)
            }));
        }
        Ok(Decision { report, ..decision })
    }

    /// Neither the records nor the keys can show that no group is missing.
    fn may_lack_groups(&self) -> bool {
        self.basis == Basis::Keys && self.request.groups.is_empty()
    }

    /// Describes the masters that were not read. Fails if an owner depends on their keys.
    fn check_unread(&self, unread: &BTreeMap<u32, String>) -> Result<Vec<String>, String> {
        let Some((group, error)) = unread.iter().next().filter(|_| needs_keys(&self.evidence))
        else {
            let line = |(group, error)| format!("the settings and keys of group {group} ({error})");
            return Ok(unread.iter().map(line).collect());
        };
        let text = format!("cannot count the keys of group {group} ({error}): start its master");
        match self.basis {
            // The keys would only be listed.
            Basis::Records { .. } if self.evidence.newest_proxy().is_some() => Ok(vec![text]),
            Basis::Records { .. } | Basis::Witnesses | Basis::Keys => Err(text),
        }
    }

    /// Fails if the operator expects a change, although there is nothing to recover.
    fn check_unchanged(&self, are_confirmed: bool) -> Result<(), String> {
        if self.request.confirm && !are_confirmed {
            return Err(format!("nothing was changed: {UNWITNESSED}"));
        }
        for (&slot, &group) in &self.evidence.owners {
            let record = self.cluster.slot(slot);
            if !record.is_ok_and(|record| record.group_id == group) {
                return Err(format!(
                    "--owner does not apply, because no process contradicts the records; to serve \
                     the keys that group {group} has, run codis-admin slots assign {slot} --to \
                     {group} --confirm --force"
                ));
            }
        }
        Ok(())
    }

    /// Fails if slots seem to have migrated to a group that the records lack.
    fn check_no_gap(&self) -> Result<(), String> {
        let gaps = gaps(self.cluster, &self.evidence).into_iter();
        let ranges = Vec::from_iter(gaps.map(|gap| format!("{}-{}", gap.start(), gap.end())));
        if ranges.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no group has keys of slots {}. If they have migrated to a group that the records \
             lack, create it and add its servers with --force, the master first. If they are \
             empty, or their group has lost its data, add --owner SLOTS=GROUP for each range. \
             {KEEP_ADVICE}",
            ranges.join(", ")
        ))
    }
}

/// Returns true if a witness in this conflict may know lost records. Otherwise it may just belong
/// to another product, and only an operator may replace the records.
pub fn may_be_lost(cluster: &Cluster, conflict: Conflict) -> bool {
    conflict == Conflict::Newer || is_empty(cluster)
}

fn is_empty(cluster: &Cluster) -> bool {
    cluster.groups().all(|group| group.servers.is_empty())
}
