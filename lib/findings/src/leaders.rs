//! The findings of a product without a leading dashboard that answers.

use std::fmt;

use super::{Code, Symptom, causes, is_tls_failure, records};
use codis_core::api::{Finding, Severity};

/// Begins the error of a dashboard that runs, and has no leader to serve the call.
const NOT_ONLINE: &str = "topom is not online";
/// Is part of the text of each [`CoordinatorOutage`].
const UNAVAILABLE: &str = "the coordinator is unavailable";

/// A coordinator of which no member serves requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoordinatorOutage {
    /// Such as `etcd`.
    pub kind: String,
    /// The members that accept no connection.
    pub silent: Vec<String>,
    /// Those that accept one.
    pub listening: Vec<String>,
}

impl fmt::Display for CoordinatorOutage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (silent, listening) = (self.silent.join(", "), self.listening.join(", "));
        write!(f, "{UNAVAILABLE}: {} ", self.kind)?;
        match (silent.is_empty(), listening.is_empty()) {
            (true, _) => write!(
                f,
                "accepts connections at {listening}, but serves no request; check that its \
                 members reach each other, and the dashboard's login and certificates"
            ),
            (false, true) => write!(
                f,
                "does not answer at {silent}; start it there, or check the firewall"
            ),
            (false, false) => write!(
                f,
                "does not answer at {silent}; start it there, or check the firewall. It serves \
                 no request at {listening} without a quorum"
            ),
        }
    }
}

/// Returns the finding of a standby that reaches no leader.
pub fn no_leader(since: i64) -> Finding {
    let symptom = Symptom::new(Severity::Warning, Code::NoLeader, "")
        .summary("No dashboard is the leader.")
        .effect("The state of the product is unknown, and it cannot be changed.")
        .advice("A standby takes over within seconds. If none does, check the coordinator.");
    Finding {
        since,
        ..symptom.finding
    }
}

/// Returns the finding of a standby that does not reach the leader on record.
pub fn silent_leader(since: i64, leader: &str) -> Finding {
    let symptom = Symptom::new(Severity::Warning, Code::NoLeader, "")
        .summary(format!(
            "This dashboard does not reach the leader {leader}."
        ))
        .effect("The state of the product is unknown, and it cannot be changed.")
        .advice(
            "If the leader has failed, a standby takes over within seconds. Otherwise a link is \
             down: ask the leader from a host that reaches it.",
        );
    Finding {
        since,
        ..symptom.finding
    }
}

/// Returns the finding of a standby that reaches no leader, and cannot read the coordinator.
pub fn no_coordinator(since: i64) -> Finding {
    let symptom = Symptom::new(Severity::Critical, Code::NoLeader, "")
        .summary("No dashboard can lead, because the coordinator does not answer.")
        .effect("Nothing can be changed. If most sentinels are lost too, all requests fail.")
        .advice(
            "Start its members, or repair the network. If they are lost, follow \"A lost quorum\" \
             in the runbook; with a standby zone, \"Take over without a witness\".",
        );
    Finding {
        since,
        ..symptom.finding
    }
}

/// Returns the finding of a dashboard that cannot lead, because the coordinator is full.
pub fn full_coordinator(since: i64, error: &str) -> Finding {
    let symptom = records::failed_store(error)
        .effect("No dashboard can lead. Slots that were changing their owner may be unavailable.");
    Finding {
        since,
        includes: vec![no_leader(since)],
        ..symptom.finding
    }
}

/// Returns the finding for a client that reaches no dashboard, or only one that has no records.
pub fn no_dashboard(since: i64, error: &str) -> Finding {
    if error.contains(NOT_ONLINE) {
        let finding = match error.contains(UNAVAILABLE) {
            true => no_coordinator(since),
            false => no_leader(since),
        };
        let detail = error.to_owned();
        return Finding { detail, ..finding };
    }
    let (summary, advice) = match is_tls_failure(error) {
        true => ("TLS to the dashboard fails.", causes::TLS_ADVICE),
        false => (
            "No dashboard answers.",
            "Start codis-dashboard, or check its address and password. If the hosts of all \
             dashboards are lost, see \"A lost host\" in docs/runbook.md.",
        ),
    };
    unreadable(since, (summary, advice), error)
}

/// Returns the finding of a client whose password the dashboard refuses.
pub fn refused_password(since: i64, error: &str) -> Finding {
    let summary = "The password for the dashboard is missing or wrong.";
    let advice = "Set CODIS_ADMIN_AUTH to the dashboard's admin_auth, or name a file that has it \
                  in CODIS_ADMIN_AUTH_FILE.";
    unreadable(since, (summary, advice), error)
}

fn unreadable(since: i64, (summary, advice): (&str, &str), error: &str) -> Finding {
    let symptom = Symptom::new(Severity::Critical, Code::NoDashboard, "")
        .summary(summary)
        .effect("The state of the product is unknown, and it cannot be changed.")
        .advice(advice)
        .detail(error);
    Finding {
        since,
        ..symptom.finding
    }
}
