//! Evaluates the health of a product. This is the only code that does: the API, the metrics, the
//! web page, the command line, the playbooks and the drills all show its result.
//!
//! Each submodule checks one kind of object and reports every symptom that it sees. [`Judge`] then
//! suppresses the symptoms that an outdated poll may explain, and `causes` merges the rest into one
//! finding per cause.
//!
//! `fe/ui/zh-findings.js` translates them by their format strings, so these use named arguments.

#![forbid(unsafe_code)]

mod applications;
mod backups;
mod blockage;
mod causes;
mod certificates;
mod clocks;
mod connections;
mod copies;
mod groups;
mod identities;
mod leaders;
mod links;
mod load;
mod masters;
mod observed;
mod operations;
mod orders;
mod partitions;
mod placement;
mod proxies;
mod records;
mod releases;
mod replicas;
mod requests;
mod resources;
mod restarts;
mod rotation;
mod sentinels;
mod sickness;
mod sites;
mod slots;
mod spares;
mod symptom;
mod syncs;
#[cfg(test)]
mod tests;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use applications::without_clients;
pub use certificates::{CheckedCertificate, ServerFiles};
pub use identities::Unbound;
pub use leaders::CoordinatorOutage;
pub use leaders::{
    full_coordinator, no_coordinator, no_dashboard, no_leader, refused_password, silent_leader,
};
pub use load::OVERLOAD;
pub use operations::SettingDiffers;
pub use placement::CoordinatorMember;
pub use replicas::{SKIPPED_COMMANDS, SLOW_COMMAND};

use codis_core::api::{
    Code, Finding, Follower, Overload, Problem, Severity, Stats, Traffic, Usage,
};
use codis_core::model::{GroupServer, Promoting};
use codis_core::orders::Refusal;
use codis_core::probes::is_tls_failure;
use codis_core::records::Acknowledgement;
use codis_core::sickness::Sickness;
use codis_core::stamp::Objection;
use codis_core::write_ack::WriteAck;
use observed::Observed;
use requests::Requests;
use symptom::Symptom;

/// Seconds by which a loss may seem later than it was: the sentinels' polls report its age.
const LOSS_TIME_SLACK: i64 = 3;
/// How long a data loss is reported.
pub const LOSS_SHOWN_FOR: Duration = Duration::from_secs(15 * 60);
/// Seconds that servers, sentinels and proxies get to apply a change of the records.
const SETTLE_SECONDS: i64 = 6;

/// A recent failover that lost writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostWrites {
    /// The group.
    pub group: u32,
    /// The old master.
    pub from: String,
    /// The size of the loss as text.
    pub size: String,
    /// A lower bound for the lost bytes of the replication stream; 0 if unknown.
    pub bytes: u64,
    /// The time of the loss, in Unix seconds.
    pub at: i64,
}

/// What a dashboard knows besides its statistics.
#[derive(Clone, Debug, Default)]
pub struct Facts<'a> {
    /// `product_name`.
    pub product: &'a str,
    /// Unix seconds, on the clock that timestamped the polls.
    pub now: i64,
    /// The number of migrated slots whose new owner may not have the copy.
    pub doubted_slots: usize,
    /// Recent losses.
    pub losses: &'a [LostWrites],
    /// When a group that had keys was found to serve from new disks, in Unix seconds.
    pub emptied: BTreeMap<u32, i64>,
    /// The groups that cannot be bound.
    pub unbound: &'a [Unbound],
    /// The servers that lack a setting of the product.
    pub settings: &'a [SettingDiffers],
    /// The TLS certificates of the product.
    pub certificates: &'a [CheckedCertificate],
    /// Acknowledgements by finding id.
    pub acknowledged: Option<&'a BTreeMap<String, Acknowledgement>>,
    /// The process that contradicts the records.
    pub objection: Option<&'a Objection>,
    /// The groups whose master on record the running product does not confirm.
    pub unconfirmed: &'a [u32],
    /// The use of limited resources that the statistics lack, by the address of the process.
    pub usage: &'a [(String, Usage)],
    /// How full the coordinator is.
    pub store_usage: Option<Usage>,
    /// Why the coordinator has refused the last write.
    pub store_error: Option<&'a str>,
    /// The last state of each followed backup.
    pub followers: &'a [Follower],
    /// The members of the coordinator.
    pub coordinators: &'a [CoordinatorMember],
    /// The coordinator has a quota, and does not show its use.
    pub is_quota_unknown: bool,
    /// The admin addresses of the leader, and then of its standbys.
    pub dashboards: &'a [String],
    /// Another dashboard that manages the proxies by other records.
    pub rival: Option<&'a str>,
    /// No process can confirm the records, so an operator must.
    pub are_records_unconfirmed: bool,
    /// The admin addresses of running proxies that a recovery has left out of the records.
    pub unlisted_proxies: &'a [String],
    /// The processes whose replies are often late, by address.
    pub slow: &'a [(String, Sickness)],
    /// The processes that refuse the dashboard's commands of the order fence.
    pub unfenced: BTreeMap<String, Refusal>,
    /// The last report of each proxy that detects overloads, by its token.
    pub overloads: BTreeMap<String, Vec<Overload>>,
    /// How clients reach each proxy, by its token.
    pub client_ports: BTreeMap<String, codis_core::api::ClientPorts>,
    /// The digest of the users of each proxy that reports one, by its token.
    pub users_digests: BTreeMap<String, String>,
    /// That of the stored description.
    pub rotation: codis_core::description::Rotation,
    /// The servers that do not answer, although their kernel does.
    pub listening: BTreeSet<String>,
    /// The output buffer limit of normal clients, for each server that has one.
    pub reply_limits: BTreeMap<String, String>,
    /// The value of `maxmemory-clients`, for each server that has such a limit.
    pub clients_limits: BTreeMap<String, String>,
    /// The failed probes of running servers and sentinels, by the address of their sender.
    pub failed_connections: BTreeMap<String, Vec<codis_core::probes::Failure>>,
    /// The addresses of the proxies and sentinels that are older than the last release.
    pub too_old: BTreeSet<String>,
    /// The files of each server that uses TLS.
    pub server_files: BTreeMap<String, ServerFiles>,
    /// The sentinels that were removed by force, and still monitor the product.
    pub removed_sentinels: Vec<String>,
}

/// The result of [`Judge::judge`].
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// One for each cause, worst first.
    pub findings: Vec<Finding>,
    /// The same symptoms by group and proxy, limited to those that affect writes or data.
    pub problems: Vec<Problem>,
}

/// A part of the records, and when its current value was first seen.
#[derive(Debug)]
struct Dated<T> {
    value: T,
    since: i64,
}

/// The records that all groups depend on: sentinels, proxy tokens, offline slots and the write
/// acknowledgement mode.
type Shared = (Vec<String>, Vec<String>, usize, WriteAck);

/// Computes findings, and tracks what a single snapshot of statistics cannot show: when records
/// changed, when findings began, and how many requests failed recently.
#[derive(Debug, Default)]
pub struct Judge {
    /// The modification time assumed for the first records.
    started: i64,
    shared: Option<Dated<Shared>>,
    groups: BTreeMap<u32, Dated<(Vec<GroupServer>, Promoting)>>,
    since: BTreeMap<String, i64>,
    /// The findings of the proxies that have not been online since a failed poll.
    lost_proxies: BTreeSet<String>,
    requests: Requests,
    load: load::Load,
    users: users::Users,
    /// When the dashboard has recovered the records without an operator, and the keys it has left.
    recovered: Option<(i64, String)>,
}

impl Judge {
    /// Creates the judge of a dashboard that becomes the leader at `now`.
    pub fn starting(now: i64) -> Self {
        Self {
            started: now,
            ..Self::default()
        }
    }

    /// Replaces [`OVERLOAD`].
    #[must_use]
    pub const fn overloaded_from(mut self, limit: Duration) -> Self {
        self.load.limit = Some(limit);
        self
    }

    /// Records a proxy's counters between two evaluations.
    pub fn note_traffic(&mut self, token: &str, traffic: &Traffic) {
        self.requests.note(token, traffic);
    }

    /// Records that the dashboard has recovered the records without an operator.
    pub fn note_recovery(&mut self, now: i64, leftovers: String) {
        self.recovered = Some((now, leftovers));
    }

    /// Evaluates the statistics of a Codis 3.2 dashboard, which computes no findings.
    pub fn judge_codis32(&mut self, product: &str, stats: &Stats, now: i64) -> Vec<Finding> {
        let now = observed::newest_poll(stats).unwrap_or(now);
        let facts = Facts {
            product,
            now,
            ..Facts::default()
        };
        self.judge(stats, &facts).findings
    }

    /// Evaluates the product.
    pub fn judge(&mut self, stats: &Stats, facts: &Facts<'_>) -> Verdict {
        let seen = Observed::new(stats, facts);
        self.note_records(&seen);
        let mut symptoms = self.check(&seen);
        records::withhold_advice(&mut symptoms, facts.unconfirmed);

        // A failed poll is never outdated, and it confirms the symptoms that it explains.
        self.follow_lost_proxies(&mut symptoms);
        let certain = symptoms.iter().filter(|it| !it.needs_new_poll);
        let certain: BTreeSet<String> = certain.map(|it| it.finding.id.clone()).collect();
        let is_early = |symptom: &Symptom| {
            let is_doubtful =
                symptom.needs_new_poll && !symptom.causes.iter().any(|id| certain.contains(id));
            (is_doubtful && self.is_early(&seen, symptom))
                || self.users.is_early(symptom, facts.now)
        };
        let (early, mut symptoms): (Vec<_>, Vec<_>) = symptoms.into_iter().partition(is_early);
        // Writes and copies must not be reported healthy too early, but a proxy's old error must
        // clear immediately.
        let of_proxies = [Code::ProxyFails, Code::ProxyDown];
        let unconfirmed = early.iter().filter(|it| !of_proxies.contains(&it.code));
        let problems = symptom::problems(symptoms.iter().chain(unconfirmed));
        symptoms.extend(settling(&seen, &early));
        self.date(facts.now, &mut symptoms);

        let losses = symptoms.iter().filter(|it| it.code == Code::DataLost);
        let losses: Vec<_> = losses.map(|it| (it.finding.id.clone(), it.began)).collect();
        let mut findings = causes::fold(symptoms);
        operations::excuse_drained(&mut findings);
        for finding in &mut findings {
            let stored = facts.acknowledged.and_then(|all| all.get(&finding.id));
            let own = losses.iter().filter(|(id, _)| *id == finding.id);
            let last_loss = own.filter_map(|(_, at)| *at).max();
            let applies = |it: &&Acknowledgement| {
                it.severity >= finding.severity && last_loss <= Some(it.at + LOSS_TIME_SLACK)
            };
            finding.acknowledged = stored.filter(applies).cloned();
        }
        Verdict { findings, problems }
    }

    fn check(&mut self, seen: &Observed<'_>) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        slots::check(seen, &mut symptoms);
        groups::check(seen, &mut symptoms);
        sentinels::check(seen, &mut symptoms);
        orders::check(seen, &seen.facts.unfenced, &mut symptoms);
        proxies::check(seen, &mut symptoms);
        symptoms.extend(self.users.check(seen));
        operations::check(seen, &mut symptoms);
        applications::check(seen, &mut symptoms);
        spares::check(seen, &mut symptoms);
        placement::check(seen, &mut symptoms);
        self.load.check(seen, &mut symptoms);
        let certificates = (seen.facts.certificates, &seen.facts.server_files);
        certificates::check(certificates, seen.facts.now, &mut symptoms);
        connections::check(seen, &mut symptoms);
        symptoms.extend(seen.facts.too_old.iter().map(|it| releases::too_old(it)));
        symptoms.extend(self.requests.check(seen));
        resources::check(seen, &mut symptoms);
        sickness::check(seen, &mut symptoms);
        sickness::ambiguous_files(seen, &mut symptoms);
        symptoms.extend(
            seen.facts
                .unlisted_proxies
                .iter()
                .map(|it| records::unlisted(it)),
        );
        symptoms.extend(records::recovered(self.recovered.as_ref(), seen.facts.now));
        symptoms.extend(clocks::check(seen));
        backups::check(seen, &mut symptoms);
        symptoms.extend(causes::dead_hosts(seen));
        partitions::correct_hosts(seen, &mut symptoms);
        sites::check(seen, &mut symptoms);
        links::check(seen, &mut symptoms);
        symptoms.extend(causes::tls_failures(seen));
        rotation::check(seen, &mut symptoms);
        records::check_store(seen, &mut symptoms);
        symptoms.extend(
            seen.facts
                .are_records_unconfirmed
                .then(records::unconfirmed),
        );
        if let Some(objection) = seen.facts.objection {
            records::keep_reliable(&mut symptoms);
            symptoms.push(records::outdated(objection, seen.facts.rival));
        }
        symptoms
    }

    fn note_records(&mut self, seen: &Observed<'_>) {
        let (stats, now) = (seen.stats, seen.facts.now);
        let changed = self.shared.as_ref().map_or(self.started, |_| now);
        let tokens = stats.proxy.models.iter().map(|it| it.token.clone());
        let shared = (
            stats.sentinels.model.servers.clone(),
            tokens.collect(),
            seen.slots_of(0),
            stats.write_ack.mode,
        );
        self.shared = Some(Dated::update(self.shared.take(), shared, changed));
        let mut known = std::mem::take(&mut self.groups);
        for group in &stats.group.models {
            let record = (group.servers.clone(), group.promoting.clone());
            let dated = Dated::update(known.remove(&group.id), record, changed);
            self.groups.insert(group.id, dated);
        }
    }

    /// Keeps a proxy down from a failed poll until it is online. It starts offline, and an
    /// unrelated change of the records must not hide that.
    fn follow_lost_proxies(&mut self, symptoms: &mut [Symptom]) {
        let known = std::mem::take(&mut self.lost_proxies);
        for symptom in symptoms.iter_mut().filter(|it| it.code == Code::ProxyDown) {
            symptom.needs_new_poll &= !known.contains(&symptom.finding.id);
            if !symptom.needs_new_poll {
                self.lost_proxies.insert(symptom.finding.id.clone());
            }
        }
    }

    /// Returns true if a poll behind the symptom may be older than the effects of a change.
    fn is_early(&self, seen: &Observed<'_>, symptom: &Symptom) -> bool {
        let group = symptom.finding.groups.first().copied();
        let of_groups = match group {
            Some(group) => self.groups.get(&group).map(|it| it.since),
            None => self.groups.values().map(|it| it.since).max(),
        };
        let changed = of_groups.max(self.shared.as_ref().map(|it| it.since));
        changed.is_some_and(|changed| seen.oldest_poll(group) < changed + SETTLE_SECONDS)
    }

    /// Sets `since`, which stays the same for as long as a symptom lasts.
    fn date(&mut self, now: i64, symptoms: &mut [Symptom]) {
        let known = std::mem::take(&mut self.since);
        for symptom in symptoms {
            let id = &symptom.finding.id;
            let since = known.get(id).copied().or(symptom.began).unwrap_or(now);
            symptom.finding.since = since;
            self.since.insert(id.clone(), since);
        }
    }
}

impl<T: PartialEq> Dated<T> {
    fn update(old: Option<Self>, value: T, now: i64) -> Self {
        let same = old.filter(|old| old.value == value);
        // The clock may have been set back.
        let since = same.map_or(now, |old| old.since.min(now));
        Self { value, since }
    }
}

/// Reports that the `early` symptoms, or peers that have not been polled yet, are unconfirmed.
fn settling(seen: &Observed<'_>, early: &[Symptom]) -> Option<Symptom> {
    (!early.is_empty() || seen.lacks_polls()).then(|| {
        let mut symptom = Symptom::new(Severity::Info, Code::Settling, "")
            .summary("The dashboard is waiting for new polls after a change.")
            .effect("The state of some processes is not confirmed yet.")
            .advice("Wait a few seconds.");
        let groups = early.iter().flat_map(|it| &it.finding.groups);
        symptom.finding.groups.extend(groups);
        symptom
    })
}
