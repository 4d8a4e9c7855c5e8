//! New connections that fail although their target is running, so that a failover would fail too.

use super::observed::Observed;
use super::{Code, Symptom};
use codis_core::api::Severity::Warning;
use codis_core::probes::{Cause, Failure};

/// The findings about a program that say more about its trouble with the network.
const OF_SOURCE: [Code; 4] = [
    Code::ProxyFails,
    Code::ProxyMissesReplica,
    Code::ProxyUnfollowing,
    Code::MasterDownThere,
];

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    for (from, failures) in &seen.facts.failed_connections {
        out.extend(failures.iter().map(|failure| failed(seen, from, failure)));
    }
}

/// All failures with one cause share an id, so they become one finding.
fn failed(seen: &Observed<'_>, from: &str, failure: &Failure) -> Symptom {
    let to = &failure.to;
    let of = |cause| Symptom::new(Warning, Code::ConnectionFails, cause);
    let symptom = match failure.cause {
        Cause::Login => of("login")
            .summary(format!("{to} refuses new logins of {from}."))
            .advice("Restore the password or the user there, or complete its change everywhere."),
        Cause::Tls => of("tls")
            .summary(format!(
                "TLS fails for new connections from {from} to {to}."
            ))
            .advice(super::causes::TLS_ADVICE)
            .caused_by(Code::CertificateInvalid, ""),
        Cause::Identity => of("identity")
            .summary(format!(
                "New connections from {from} to {to} reach another server."
            ))
            .advice("Correct the name, or the forwarding of that address."),
        Cause::Closed => of("closed")
            .summary(format!("{to} closes new connections from {from}."))
            .advice("Close connections there, or raise its maxclients. Then check the firewall.")
            .caused_by(Code::ConnectionsFull, to),
        Cause::Network => {
            let symptom = of("network")
                .summary(format!("New connections from {from} do not reach {to}."))
                .advice("Allow them in the firewalls, and check the name and the route.");
            (OF_SOURCE.into_iter()).fold(symptom, |symptom, code| symptom.caused_by(code, from))
        }
    };
    let mut symptom = symptom
        .effect("Open connections continue, but a failover or a restart needs new ones.")
        .detail(&failure.error);
    let groups = seen.stats.group.models.iter();
    let own = groups.filter(|group| group.servers.iter().any(|server| server.addr == *to));
    symptom.finding.groups.extend(own.map(|group| group.id));
    symptom
}
