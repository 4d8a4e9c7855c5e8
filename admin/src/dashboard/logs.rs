//! `audit` and `slowlog`.

use anyhow::Context as _;
use codis_core::api::SlowLog;
use codis_core::audit::Origin;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Dashboard, with_advice};
use crate::command::AuditFilter;
use crate::output::{Answer, local_time, table};

/// The most entries that a dashboard returns.
const ENTRIES_MAX: &str = "1000";
/// The most characters of a slow request in the table.
const REQUEST_WIDTH: usize = 60;

/// An entry of the audit log.
#[derive(Debug, Deserialize, Serialize)]
struct Entry {
    at: String,
    kind: String,
    #[serde(flatten)]
    origin: Origin,
    what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    order: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    records: Vec<serde_json::Value>,
    outcome: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
}

impl Entry {
    fn row(&self) -> Vec<String> {
        let time = self.at.parse().map(Timestamp::as_second);
        let agent = self.origin.agent.as_deref().unwrap_or_default();
        vec![
            time.map_or_else(|_| self.at.clone(), local_time),
            self.origin.name().to_owned(),
            match agent.split('/').next().unwrap_or_default() {
                "Mozilla" => "web page".to_owned(),
                program => program.to_owned(),
            },
            match self.order.as_ref().zip(self.to.as_ref()) {
                Some((order, to)) => format!("{order} to {to}"),
                // The rest is the name of a target.
                None if self.what.starts_with("backup/") => self.what.replacen('/', " ", 2),
                None => self
                    .what
                    .replacen("adopt ", "new master of group ", 1)
                    .replace('/', " "),
            },
            match &self.cause {
                Some(cause) => format!("{}: {cause}", self.outcome),
                None => self.outcome.clone(),
            },
        ]
    }

    /// Returns false for a plan that was only shown, and for an election that kept the master.
    fn has_effect(&self) -> bool {
        let changes_master = |record: &serde_json::Value| {
            let master = |side: &str| &record[side]["servers"][0]["server"];
            master("before") != master("after")
        };
        self.what != "slots/rebalance/0"
            && (!self.what.starts_with("adopt ") || self.records.iter().any(changes_master))
    }
}

/// Moves the records of each change into the call that made it, so that an action is one entry.
fn actions(entries: Vec<Entry>) -> Vec<Entry> {
    let mut actions: Vec<Entry> = Vec::new();
    for mut entry in entries.into_iter().filter(Entry::has_effect) {
        if entry.kind == "call" {
            let is_own = |it: &mut Entry| {
                it.kind == "change" && it.origin == entry.origin && it.what == entry.what
            };
            let changes = actions.extract_if(.., is_own);
            entry.records = changes.flat_map(|it| it.records).collect();
        }
        actions.push(entry);
    }
    actions
}

/// `audit`.
pub(crate) async fn audit(dashboard: &Dashboard, filter: &AuditFilter) -> anyhow::Result<Answer> {
    let of = if filter.steps { "steps" } else { "acts" };
    let path = format!("{}?of={of}", dashboard.path("audit", &[ENTRIES_MAX]));
    let mut entries: Vec<Entry> = read(dashboard, &path)
        .await
        .context("cannot read the audit log")?;
    if !filter.steps {
        entries = actions(entries);
    }
    entries.retain(|entry| {
        let contains = |text: &String| entry.row().join(" ").contains(text.as_str());
        filter
            .who
            .as_ref()
            .is_none_or(|who| who == entry.origin.name())
            && filter.grep.as_ref().is_none_or(contains)
    });
    let newest = &entries[entries.len().saturating_sub(filter.limit)..];
    let rows = newest.iter().map(Entry::row).collect();
    Answer::lines(table("TIME WHO VIA ACTION RESULT", rows), newest)
}

/// `slowlog`.
pub(crate) async fn slow(dashboard: &Dashboard, limit: usize) -> anyhow::Result<Answer> {
    let path = dashboard.path("slowlog", &[]);
    let mut log: SlowLog = read(dashboard, &path)
        .await
        .context("cannot read the slow log")?;
    log.requests.truncate(limit);
    let rows = log.requests.iter().map(|request| {
        vec![
            local_time(request.time.try_into().unwrap_or(i64::MAX)),
            format!("{:.1}", request.usecs as f64 / 1000.0),
            request.proxy.clone(),
            request.client.clone(),
            request.backend.clone(),
            request.args.join(" ").chars().take(REQUEST_WIDTH).collect(),
        ]
    });
    let text = table("TIME MS PROXY CLIENT SERVER REQUEST", rows.collect());
    let note = |addr| format!("codis-admin: the log of proxy {addr} could not be read\n");
    Answer::lines_and_notes(text, log.missing.iter().map(note).collect(), &log)
}

async fn read<T: serde::de::DeserializeOwned>(
    dashboard: &Dashboard,
    path: &str,
) -> anyhow::Result<T> {
    match dashboard.get_path(path).await {
        missing @ Err(codis_runtime::http::ClientError::Status { code: 404, .. }) => {
            with_advice(missing)
        }
        other => Ok(other?),
    }
}
