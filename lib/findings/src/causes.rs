//! Folds symptoms into one finding per cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::blockage::Blockage;
use super::observed::{Observed, Poll, host};
use super::{Code, Symptom};
use codis_core::api::{Finding, Severity};

/// The most consequences that a finding lists.
const INCLUDES_MAX: usize = 32;
/// Errors that begin so close to the death of a server are attributed to it.
const RELATED_SECONDS: u64 = 20;

/// The effect of a dead host while it is not true that clients are served.
const LESS_REDUNDANT: &str = "The product has less redundancy.";

pub(super) const TLS_ADVICE: &str = "Correct the certificate or the TLS setting of this error.";

/// Reports each host with several processes of which none answers. A product on a single host has
/// no such finding: the dashboard probably runs there too.
pub(super) fn dead_hosts(seen: &Observed<'_>) -> Vec<Symptom> {
    let mut hosts: BTreeMap<&str, Vec<Option<i64>>> = BTreeMap::new();
    for (addr, poll) in seen.processes() {
        let since = poll.down().filter(|it| !it.is_tls()).map(|it| it.since);
        let since = since.filter(|_| Blockage::of(seen, addr).is_none());
        hosts.entry(host(addr)).or_default().push(since);
    }
    let dead = |(host, processes): (&&str, &Vec<Option<i64>>)| {
        let count = processes.len();
        let since = processes.iter().copied().collect::<Option<Vec<_>>>()?;
        let since = since.into_iter().max().filter(|_| count > 1)?;
        let symptom = Symptom::new(Severity::Warning, Code::HostDown, host)
            .summary(format!(
                "Host {host} is down: none of its {count} processes answers."
            ))
            .effect("Clients are served by the other hosts, with less redundancy.")
            .advice("Start the host or repair its network. Its processes rejoin by themselves.");
        Some(symptom.began(since))
    };
    let several = hosts.iter().filter(|_| hosts.len() > 1);
    several.filter_map(dead).collect()
}

/// Reports each process that the dashboard cannot poll because of TLS. They share one id, because
/// one bad certificate of the dashboard affects them all.
pub(super) fn tls_failures(seen: &Observed<'_>) -> Vec<Symptom> {
    let failure = |(addr, poll): (&str, Poll<'_, ()>)| {
        let down = poll.down().filter(|it| it.is_tls())?;
        let symptom = Symptom::new(Severity::Warning, Code::TlsFails, "")
            .summary(format!("TLS between the dashboard and {addr} fails."))
            .effect("That process runs, but the dashboard cannot monitor or configure it.")
            .advice(TLS_ADVICE);
        Some(symptom.began(down.since).detail(down.error))
    };
    seen.processes().filter_map(failure).collect()
}

/// Returns the findings, worst first and then oldest first.
pub(super) fn fold(mut symptoms: Vec<Symptom>) -> Vec<Finding> {
    if symptoms.iter().any(hurts_clients) {
        for host in symptoms.iter_mut().filter(|it| it.code == Code::HostDown) {
            LESS_REDUNDANT.clone_into(&mut host.finding.effect);
        }
    }
    let roots = roots(&symptoms);
    let mut causes: BTreeMap<usize, Finding> = BTreeMap::new();
    let mut consequences = Vec::new();
    for (index, (symptom, root)) in symptoms.into_iter().zip(roots).enumerate() {
        if index == root {
            causes.insert(index, symptom.finding);
        } else {
            consequences.push((root, symptom.finding));
        }
    }
    consequences.sort_by_key(|(_, finding)| Reverse(finding.severity));
    for (root, consequence) in consequences {
        if let Some(cause) = causes.get_mut(&root) {
            absorb(cause, consequence);
        }
    }
    let mut findings: Vec<Finding> = causes.into_values().collect();
    for finding in &mut findings {
        finding.groups.sort_unstable();
        finding.groups.dedup();
    }
    findings.sort_by_key(|finding| (Reverse(finding.severity), finding.since));
    findings
}

/// Returns for each symptom the index of the one at the end of its chain of causes.
fn roots(symptoms: &[Symptom]) -> Vec<usize> {
    let mut first: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, symptom) in symptoms.iter().enumerate() {
        first.entry(&symptom.finding.id).or_insert(index);
    }
    let named = |symptom: &Symptom| {
        let mut causes = symptom.causes.iter();
        causes.find_map(|id| first.get(id.as_str()).copied())
    };
    // Symptoms with one id and no other cause are one finding.
    let mut unexplained: BTreeMap<&str, usize> = BTreeMap::new();
    let mut parents = Vec::new();
    for (index, symptom) in symptoms.iter().enumerate() {
        let same = || *unexplained.entry(&symptom.finding.id).or_insert(index);
        parents.push(named(symptom).unwrap_or_else(same));
    }
    let errors = symptoms.iter().position(|it| it.code == Code::RequestsFail);
    if let Some(errors) = errors {
        parents[errors] =
            cause_of_errors(symptoms, symptoms[errors].finding.since).unwrap_or(errors);
    }
    let root = |start: usize| {
        let next = |index: &usize| Some(parents[*index]).filter(|parent| parent != index);
        let chain = std::iter::successors(Some(start), next);
        chain.take(parents.len()).last().unwrap_or(start)
    };
    (0..symptoms.len()).map(root).collect()
}

fn hurts_clients(symptom: &Symptom) -> bool {
    symptom.finding.severity == Severity::Critical
        && ![Code::RequestsFail, Code::DataLost, Code::CoordinatorFails].contains(&symptom.code)
}

/// Returns the symptom that explains why requests have failed `since` that time: whatever else
/// makes clients fail, or a server that went down just before.
fn cause_of_errors(symptoms: &[Symptom], since: i64) -> Option<usize> {
    let has_just_died = |it: &Symptom| {
        it.code == Code::ReplicaDown && it.finding.since.abs_diff(since) <= RELATED_SECONDS
    };
    let all = || symptoms.iter();
    all()
        .position(hurts_clients)
        .or_else(|| all().position(has_just_died))
}

fn absorb(cause: &mut Finding, consequence: Finding) {
    if consequence.severity > cause.severity {
        cause.severity = consequence.severity;
        cause.effect.clone_from(&consequence.effect);
        // Clients need not wait until the host is back.
        if cause.code == Code::HostDown.as_str() && consequence.code != Code::RequestsFail.as_str()
        {
            cause.advice.clone_from(&consequence.advice);
            cause.command.clone_from(&consequence.command);
            cause.last_resort.clone_from(&consequence.last_resort);
        }
    }
    cause.groups.extend(&consequence.groups);
    // Each sentinel words the reason of a blocked failover in its own way.
    let is_blocked = consequence.code == Code::NoFailover.as_str();
    let is_same = |it: &Finding| {
        it.summary == consequence.summary && (is_blocked || it.detail == consequence.detail)
    };
    if cause.includes.len() < INCLUDES_MAX && !cause.with_consequences().any(is_same) {
        cause.includes.push(consequence);
    }
}
