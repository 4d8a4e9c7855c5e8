//! `status`: the findings, all processes and the last failovers on one screen.

use std::fmt::Write as _;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Context as _;
use codis_core::api::Code;
use codis_core::api::{Finding, MissingProtection, Overview, Severity, Status, ZoneRole};
use codis_core::failovers::Failover;
use codis_core::sites::Role;
use codis_findings::{self as findings, Judge};
use codis_runtime::http::ClientError;
use serde::Serialize;

use super::{Dashboard, failovers, hosts, spares, standard, views, zones};
use crate::output::{Answer, elapsed, local_time, note, printable, table, zoned_time};
use crate::verbose_client::is_locked;

/// How long `status` waits for new polls after a change, and how often it asks meanwhile.
const SETTLE_MAX: Duration = Duration::from_secs(10);
const SETTLE_POLL: Duration = Duration::from_millis(250);
/// The time between two reads of a Codis 3.2 dashboard, in which it polls its proxies again.
const NEXT_POLL: Duration = Duration::from_millis(1200);
/// How long one read may take before the next dashboard is asked.
const READ_MAX: Duration = Duration::from_secs(3);
const FAILOVERS_SHOWN: usize = 3;
const CONSEQUENCES_SHOWN: usize = 6;

/// The value of `--output json`.
#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    status: Status,
    failovers: Vec<Failover>,
    missing_protections: Vec<MissingProtection>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    zone_roles: Vec<ZoneRole>,
}

fn now() -> i64 {
    let since = UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

impl Dashboard {
    /// Like [`Self::status`], for the parts that only a leader knows.
    pub(crate) async fn leaders_status(&self, part: &str) -> anyhow::Result<Status> {
        let status = self.status().await?;
        let findings = status.findings.iter().flat_map(Finding::with_consequences);
        let codes = Vec::from_iter(findings.map(|it| it.code.as_str()));
        anyhow::ensure!(
            !codes.contains(&Code::NoLeader.as_str()),
            "no leading dashboard answers, so the {part} are unknown: see codis-admin status"
        );
        Ok(status)
    }

    /// Reads the status. That of Codis 3.2 is computed here, from two reads, so that it
    /// shows whether requests are failing.
    pub(crate) async fn status(&self) -> anyhow::Result<Status> {
        let client = self.client.within(READ_MAX);
        if self.addrs.len() > 1 {
            // A standby that is cut off answers from its own records, although a leader runs.
            let (fresh, current) = (client.fresh_only(), self.current.get());
            let get = async |addr: &str| fresh.get(addr, "/topom/status").await;
            if let Ok(status) = self.call_with_retry(get, super::can_retry_read).await {
                return Ok(status);
            }
            self.current.set(current);
        }
        let get = async |addr: &str| client.get(addr, "/topom/status").await;
        match self.call_with_retry(get, super::can_retry_read).await {
            Err(ClientError::Status { code: 404, .. }) => {}
            status => return status.context("cannot read the status"),
        }
        let mut judge = Judge::default();
        let mut read = async || {
            let mut overview: Overview = self
                .get_path("/topom")
                .await
                .context("cannot read the status")?;
            let found = judge.judge_codis32(&overview.model.product_name, &overview.stats, now());
            overview.stats.findings = Some(found);
            Ok(Status::of(overview, now()))
        };
        read().await?;
        tokio::time::sleep(NEXT_POLL).await;
        read().await
    }
}

/// Returns the status once nothing but new polls is missing for a verdict.
async fn settled(dashboard: &Dashboard) -> anyhow::Result<Status> {
    let deadline = Instant::now() + SETTLE_MAX;
    let is_open =
        |it: &Status| !it.ok && it.findings.iter().all(|it| it.severity == Severity::Info);
    let mut status = dashboard.status().await?;
    if is_open(&status) {
        note("codis-admin: waiting for new polls after a change\n");
    }
    while is_open(&status) && Instant::now() < deadline {
        tokio::time::sleep(SETTLE_POLL).await;
        status = dashboard.status().await?;
    }
    Ok(status)
}

/// Reports the status. A dashboard that does not answer is a finding too.
pub(crate) async fn run(
    dashboard: anyhow::Result<Dashboard>,
    waits: bool,
) -> anyhow::Result<Answer> {
    let read = async {
        let dashboard = dashboard?;
        let mut status = match waits {
            true => settled(&dashboard).await?,
            false => dashboard.status().await?,
        };
        // The report has these members in another order, or not at all.
        let (missing, zone_roles) = (
            status.missing_protections.take(),
            std::mem::take(&mut status.zone_roles),
        );
        status.inventory = None;
        super::keys::name_hottest(&dashboard, &mut status.findings).await;
        // Codis 3.2 and standbys have no list of failovers, and the verdict does not need it.
        let failovers = dashboard.get_path::<Vec<Failover>>("/topom/failovers");
        let failovers = tokio::time::timeout(READ_MAX, failovers).await;
        let mut failovers = failovers.ok().and_then(Result::ok).unwrap_or_default();
        // The sentinels record each attempt to replace the same master.
        failovers.dedup_by_key(|it| (it.start_unix_ms / 1000, it.from.clone(), it.to.clone()));
        failovers.truncate(FAILOVERS_SHOWN);
        let missing_protections = match missing {
            Some(missing) => missing,
            None => standard::compute(&dashboard.client, &status).await,
        };
        anyhow::Ok(Report {
            status,
            failovers,
            missing_protections,
            zone_roles,
        })
    };
    let report = read.await.unwrap_or_else(|error| Report {
        status: Status {
            time: now(),
            findings: vec![unreadable(&error)],
            ..Status::default()
        },
        failovers: Vec::new(),
        missing_protections: Vec::new(),
        zone_roles: Vec::new(),
    });
    let answer = Answer::lines(text(&report), &report)?;
    Ok(answer.unwell_if(!report.status.ok))
}

/// Returns the finding for a status that cannot be read. Its heading names the cause.
fn unreadable(error: &anyhow::Error) -> Finding {
    if error.downcast_ref().is_some_and(is_locked) {
        findings::refused_password(now(), &format!("{error:#}"))
    } else {
        findings::no_dashboard(now(), &format!("{error:#}"))
    }
}

fn text(report: &Report) -> String {
    let status = &report.status;
    let count = |severity| {
        status
            .findings
            .iter()
            .filter(|it| it.severity == severity)
            .count()
    };
    let counts = [Severity::Critical, Severity::Warning].map(|it| (count(it), it));
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let counts: Vec<String> = counts.map(|(count, it)| format!("{it}: {count}")).collect();
    let verdict = match (status.ok, counts.is_empty()) {
        (true, _) => "all is well".to_owned(),
        (false, true) => "not confirmed yet".to_owned(),
        (false, false) => format!("NOT WELL ({})", counts.join(", ")),
    };
    let mut blocks = vec![match status.product.as_str() {
        "" => format!("{verdict}\n"),
        product => format!("{}: {verdict}\n", printable(product)),
    }];
    blocks.extend(status.findings.iter().map(|it| finding(it, status.time)));
    blocks.extend((!status.groups.is_empty()).then(|| views::group_table(status)));
    blocks.extend((!status.proxies.is_empty()).then(|| views::proxy_table(status)));
    blocks.extend((!status.sentinels.is_empty()).then(|| views::sentinel_table(status)));
    blocks.extend((!status.spares.is_empty()).then(|| spares::spare_table(&status.spares)));
    blocks.extend((!status.backups.is_empty()).then(|| backup_table(status)));
    let has_roles = report.zone_roles.iter().any(|it| it.role != Role::Active);
    blocks.extend(has_roles.then(|| zones::zone_table(&report.zone_roles)));
    blocks.extend((status.hosts.len() > 1).then(|| hosts::loss_table(status)));
    let unchecked = printable(&status.without_ids.join(", "));
    blocks.extend(
        (!unchecked.is_empty()).then(|| {
            format!("Without ids, so their addresses must not change hands: {unchecked}\n")
        }),
    );
    blocks.extend(standard::line(&report.missing_protections));
    blocks
        .extend((!report.failovers.is_empty()).then(|| failovers::with_header(&report.failovers)));
    blocks.join("\n")
}

fn backup_table(status: &Status) -> String {
    let time = |millis: i64| match millis / 1000 {
        0 => "-".to_owned(),
        at => format!(
            "{} ({} ago)",
            zoned_time(at * 1000),
            elapsed(status.time - at)
        ),
    };
    let rows = status.backups.iter().map(|it| {
        let kind = if it.followed { "followed" } else { "created" };
        vec![
            it.target.clone(),
            time(it.oldest_ms),
            time(it.newest_ms),
            kind.to_owned(),
        ]
    });
    table("BACKUPS OLDEST NEWEST KIND", rows.collect())
}

fn finding(finding: &Finding, now: i64) -> String {
    let severity = finding.severity.as_str().to_uppercase();
    let (since, age) = (local_time(finding.since), elapsed(now - finding.since));
    let mut text = format!("{severity:<9} {}\n", printable(&finding.summary));
    let mut line = |label: &str, value: &str| {
        if !value.is_empty() {
            let _infallible = writeln!(text, "  {label:<7} {}", printable(value));
        }
    };
    line("effect", &finding.effect);
    line("next", &finding.advice);
    line("command", &finding.command);
    line("or else", &finding.last_resort);
    line("detail", &finding.detail);
    for consequence in finding.includes.iter().take(CONSEQUENCES_SHOWN) {
        line("also", &consequence.summary);
    }
    if let Some(seen) = &finding.acknowledged {
        let by = format!("by {} at {} {}", seen.by, local_time(seen.at), seen.note);
        line("seen", by.trim_end());
    }
    line("since", &format!("{since} ({age})"));
    line("id", &finding.id);
    text
}
