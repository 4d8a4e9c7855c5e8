//! Records that the running product contradicts, or does not confirm.

use super::{Code, Symptom};
use crate::api::Severity;
use crate::stamp::{Conflict, Objection};

/// Returns the finding that replaces all those which rely on the records.
pub(super) fn outdated(objection: &Objection) -> Symptom {
    let witness = &objection.witness;
    let summary = match objection.conflict {
        Conflict::Newer => format!("The records are older than those that {witness} has seen."),
        Conflict::Foreign => format!("The records are lost, or are not those of {witness}."),
    };
    Symptom::new(Severity::Critical, Code::RecordsOutdated, "")
        .summary(summary)
        .effect(
            "The dashboard changes nothing, and failovers work. Requests fail at a proxy without \
             the newest slot table, and for a slot that was changing its owner.",
        )
        .advice("Compare the records with the running product, then repeat that with --confirm.")
        .admin("records recover")
}

/// Drops the symptoms that outdated records may cause. Their advice could do harm.
pub(super) fn keep_reliable(symptoms: &mut Vec<Symptom>) {
    let reliable = [
        Code::DataLost,
        Code::WritesInDoubt,
        Code::RequestsFail,
        Code::NoQuorum,
        Code::CertificateExpires,
        Code::CertificateInvalid,
    ];
    symptoms.retain(|it| reliable.contains(&it.code));
}

/// Withdraws the advice to replace a server's data, where only the records name the master.
pub(super) fn withhold_advice(symptoms: &mut [Symptom], unconfirmed: &[u32]) {
    for symptom in symptoms {
        let finding = &symptom.finding;
        let is_doubtful = finding.groups.iter().any(|it| unconfirmed.contains(it));
        if is_doubtful && finding.command.contains(" group replicate ") {
            symptom.replace_advice(
                "Change no role until a majority of the sentinels confirms which server is master.",
            );
        }
    }
}
