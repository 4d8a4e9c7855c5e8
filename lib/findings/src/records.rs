//! Records that the running product contradicts, or does not confirm.

use super::observed::Observed;
use super::{Code, LOSS_SHOWN_FOR, Symptom};
use codis_core::api::Severity;
use codis_core::buffers::MIB;
use codis_core::stamp::{Conflict, Objection};

/// Returns the finding that replaces all those which rely on the records.
pub(super) fn outdated(objection: &Objection, rival: Option<&str>) -> Symptom {
    let witness = &objection.witness;
    let summary = match objection.conflict {
        Conflict::Newer => format!("The records are older than those that {witness} has seen."),
        Conflict::Foreign => format!("The records are lost, or are not those of {witness}."),
    };
    let symptom = Symptom::new(Severity::Critical, Code::RecordsOutdated, "")
        .summary(summary)
        .effect(
            "The dashboard changes nothing, and failovers work. Requests fail at a proxy without \
             the newest slot table, and for a slot that was changing its owner.",
        );
    match rival {
        Some(rival) => symptom.advice(format!(
            "Dashboard {rival} manages the cluster now. Stop this one, or give it the \
             coordinator of that one."
        )),
        None => symptom
            .advice(
                "Compare the records with the running product, then repeat that with --confirm.",
            )
            .admin("records recover"),
    }
}

/// Reports records that no process can confirm.
pub(super) fn unconfirmed() -> Symptom {
    Symptom::new(Severity::Critical, Code::RecordsUnconfirmed, "")
        .summary("The records may be outdated, and no process can confirm them.")
        .effect("The dashboard sends no slots, so the proxies stay offline or get no leases.")
        .advice("Compare the records with the keys, then repeat that with --groups and --confirm.")
        .admin("records recover")
}

/// Reports a running proxy that the recovered records lack.
pub(super) fn unlisted(addr: &str) -> Symptom {
    Symptom::new(Severity::Warning, Code::ProxyUnlisted, addr)
        .summary(format!(
            "Proxy {addr} runs, but is not in the recovered records."
        ))
        .effect("It gets no new slot table, so its requests fail after the next migration.")
        .advice("Add it, and name this dashboard in its options for its next start.")
        .admin(format!(
            "proxy add {}",
            codis_core::escape::shell_word(addr)
        ))
}

/// Reports a recovery that no operator has confirmed.
pub(super) fn recovered(last: Option<&(i64, String)>, now: i64) -> Option<Symptom> {
    let (at, leftovers) = last.filter(|it| now.abs_diff(it.0) < LOSS_SHOWN_FOR.as_secs())?;
    let symptom = Symptom::new(Severity::Info, Code::RecordsRecovered, "")
        .summary("The dashboard has recovered outdated records, because a slot was held.")
        .effect("Queued migrations are cancelled. Drains and pauses may be outdated.")
        .advice("Check those. Discard the copied keys in the detail, and repeat the migration.");
    Some(symptom.detail(leftovers).began(*at))
}

fn of_store(severity: Severity) -> Symptom {
    Symptom::new(severity, Code::CoordinatorFails, "").advice(
        "Free space on its disk, and check its log. With etcd, compact and defragment it, then \
         disarm its alarm.",
    )
}

pub(super) fn failed_store(error: &str) -> Symptom {
    of_store(Severity::Critical)
        .summary("The coordinator is full, or does not accept writes.")
        .detail(error)
}

/// Reports a coordinator that is full or refuses writes. The records then miss failovers, so the
/// symptoms that compare them with the product are dropped.
pub(super) fn check_store(seen: &Observed<'_>, symptoms: &mut Vec<Symptom>) {
    let facts = &seen.facts;
    let free = facts.store_usage.filter(|it| it.is_low());
    let free = free.map(|it| it.free());
    if facts.store_error.is_some() || free == Some(0) {
        symptoms.retain(|it| {
            let groups = &it.finding.groups;
            let compares = [Code::ProxyBehind, Code::SentinelDiffers].contains(&it.code)
                || groups.iter().any(|it| facts.unconfirmed.contains(it));
            !compares || is_reliable(it) || it.code == Code::ProxyFails
        });
        let failed = failed_store(facts.store_error.unwrap_or_default())
            .effect("Nothing can be changed. Clients are served, and failovers work.");
        symptoms.insert(0, failed);
    } else if let Some(free) = free.map(|it| it / MIB) {
        let low = of_store(Severity::Warning)
            .summary(format!("The coordinator has {free} MiB left."))
            .effect("When it is full, nothing can be changed.");
        symptoms.insert(0, low);
    } else if facts.is_quota_unknown {
        symptoms.push(
            Symptom::new(Severity::Info, Code::QuotaUnknown, "")
                .summary("The dashboard cannot read how much of its quota etcd has used.")
                .effect("There is no warning before it is full.")
                .advice(
                    "Let its user read the status and the metrics of etcd, or monitor that \
                 quota yourself.",
                ),
        );
    }
}

/// Drops the symptoms that outdated records may cause. Their advice could do harm.
pub(super) fn keep_reliable(symptoms: &mut Vec<Symptom>) {
    symptoms.retain(is_reliable);
}

fn is_reliable(symptom: &Symptom) -> bool {
    let reliable = [
        Code::DataLost,
        Code::WritesInDoubt,
        Code::RequestsFail,
        Code::NoQuorum,
        Code::CertificateExpires,
        Code::CertificateInvalid,
        Code::DiskFull,
        Code::ConnectionsFull,
        Code::CoordinatorFails,
    ];
    reliable.contains(&symptom.code)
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
