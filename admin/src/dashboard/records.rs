//! `records recover` and `records keep`.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::ensure;
use codis_core::api::{Recovery, RecoveryRequest};

use super::Dashboard;
use crate::changes::failed_to;
use crate::command::RecordsCommand;
use crate::output::{Answer, printable};

/// The dashboard may have to read all keys.
const RECOVER_MAX: Duration = Duration::from_secs(6 * 3600);

pub(crate) async fn run(dashboard: &Dashboard, command: &RecordsCommand) -> anyhow::Result<Answer> {
    match command {
        RecordsCommand::Recover {
            from,
            owner,
            groups,
            confirm,
        } => {
            let owners = owner.iter().flat_map(|(slots, group)| {
                let (first, last) = slots.bounds();
                (first..=last).map(|slot| (slot as u16, *group))
            });
            let request = RecoveryRequest {
                from: from.clone(),
                owners: owners.collect(),
                groups: groups.iter().copied().collect(),
                confirm: *confirm,
            };
            let report = call(dashboard, "records/recover", &request).await?;
            let is_refused = *confirm && !report.questions.is_empty();
            Ok(Answer::lines(describe(&report), &report)?.unwell_if(is_refused))
        }
        RecordsCommand::Keep { from, force } => {
            ensure!(
                force,
                "the proxies would get the slots on record, and keys that have migrated since \
                 would be hidden or deleted: see codis-admin records recover, or add --force"
            );
            let request = RecoveryRequest {
                from: from.clone(),
                confirm: true,
                ..RecoveryRequest::default()
            };
            call(dashboard, "records/keep", &request).await?;
            Ok(Answer::Done)
        }
    }
}

async fn call(
    dashboard: &Dashboard,
    call: &str,
    request: &RecoveryRequest,
) -> anyhow::Result<Recovery> {
    let patient = Dashboard {
        client: dashboard.client.within(RECOVER_MAX),
        ..dashboard.clone()
    };
    let (path, body) = (dashboard.path(call, &[]), serde_json::to_value(request)?);
    let answer = patient.change(&path, Some(&body)).await;
    Ok(serde_json::from_value(
        answer.map_err(failed_to("repair the records"))?,
    )?)
}

fn describe(report: &Recovery) -> String {
    let mut text = String::new();
    let changes = match report.questions.is_empty() {
        true => "Changes",
        false => "Changes, with guesses for the slots that need an owner",
    };
    for (title, lines) in [
        ("Asked", &report.witnesses),
        (changes, &report.changes),
        ("Not recovered", &report.unknown),
        ("Keys that no client can reach", &report.leftovers),
        ("Slots that need an owner", &report.questions),
    ] {
        if !lines.is_empty() {
            let _ = writeln!(text, "{title}:");
        }
        for line in lines {
            let _ = writeln!(text, "  {}", printable(line));
        }
    }
    text + if report.is_stored {
        "The records are recovered.\n"
    } else if !report.questions.is_empty() {
        "Nothing was changed. Choose the owner of these slots with --owner SLOTS=GROUP. The keys \
         in the other groups stay there.\n"
    } else if report.changes.is_empty() {
        "No process that answers has seen newer records.\n"
    } else {
        "Nothing was changed. Add --confirm to store this.\n"
    }
}
