//! Passwords whose change is not complete.

use super::observed::{Observed, host};
use super::{Code, Symptom};
use codis_core::api::Severity::{Info, Warning};

const DEPLOY: &str = "Run `codis-admin deploy` with the cluster's folder, while all hosts run.";
const OF_MISSED: &str = "Its host has missed a change of the passwords. Once that host runs, run \
                         `codis-admin deploy` with the cluster's folder.";
/// What the processes of such a host cause.
const LOCKED_OUT: [Code; 8] = [
    Code::HostDown,
    Code::ReplicaDown,
    Code::SentinelDown,
    Code::ConnectionFails,
    Code::ProxyDown,
    Code::ProxyFails,
    Code::ProxyBehind,
    Code::ProxyUnfollowing,
];

/// Also corrects the advice of the other symptoms for a host that has missed a rotation.
pub(super) fn check(seen: &Observed<'_>, symptoms: &mut Vec<Symptom>) {
    let missed = &seen.facts.rotation.missed_by;
    for symptom in symptoms
        .iter_mut()
        .filter(|it| LOCKED_OUT.contains(&it.code))
    {
        let object = symptom.finding.object.as_str();
        if missed.iter().any(|it| it == object || it == host(object)) {
            symptom.replace_advice(OF_MISSED);
        }
    }
    symptoms.extend(reminder(seen));
}

/// A rotation may take days, so it is a warning only while a proxy refuses the new passwords.
fn reminder(seen: &Observed<'_>) -> Option<Symptom> {
    let (rotation, stats) = (&seen.facts.rotation, seen.stats);
    let new = |severity| {
        Symptom::new(severity, Code::RotationUnfinished, "")
            .effect("An old password may still open a port.")
    };
    Some(if !rotation.changing.is_empty() {
        let names = rotation.changing.join(", ");
        new(Info)
            .summary(format!("These passwords are being changed: {names}."))
            .advice(DEPLOY)
    } else if !rotation.missed_by.is_empty() {
        let proxies = stats.proxy.models.iter();
        let mut running = proxies.filter(|it| stats.proxy_poll(it).up().is_some());
        let is_back = running
            .any(|proxy| (rotation.missed_by.iter()).any(|it| it == host(&proxy.admin_addr)));
        let hosts = rotation.missed_by.join(", ");
        new(if is_back { Warning } else { Info })
            .summary(format!(
                "Host {hosts} has missed a change of the passwords."
            ))
            .advice(DEPLOY)
    } else if !rotation.unfinished.is_empty() {
        let names = rotation.unfinished.join(", ");
        new(Info)
            .summary(format!("These old passwords are still valid: {names}."))
            .advice(
                "Once applications and Prometheus have the new ones, run `codis-admin init \
                 --finish` and `codis-admin deploy` with the cluster's folder.",
            )
    } else {
        return None;
    })
}
