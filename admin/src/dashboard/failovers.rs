//! `failovers`: a line for each of the last failovers, or the timeline of one.

use anyhow::{Context as _, anyhow};
use codis_core::failovers::Failover;
use codis_core::history::{Candidate, Stage};

use super::Dashboard;
use crate::output::{Answer, aligned, local_time, table};

/// Lists the failovers, or shows the last one of a group.
pub(crate) async fn run(
    dashboard: &Dashboard,
    gid: Option<u32>,
    has_header: bool,
) -> anyhow::Result<Answer> {
    let path = "/topom/failovers";
    let read: Result<Vec<Failover>, _> = dashboard.get_path(path).await;
    let failovers = read.context("cannot read the failovers")?;
    let Some(gid) = gid else {
        let rows: Vec<_> = failovers.iter().map(row).collect();
        let notes = match rows.is_empty() {
            true => "The sentinels have no record of a failover.\n",
            false => "",
        };
        let text = if has_header {
            with_header(&failovers)
        } else {
            aligned(&rows)
        };
        return Answer::lines_and_notes(text, notes.to_owned(), &failovers);
    };
    let is_of_group = |failover: &&Failover| group(failover) == gid.to_string();
    let last = failovers.iter().find(is_of_group);
    let last = last.ok_or_else(|| anyhow!("the sentinels have no failover of group {gid}"))?;
    Answer::lines(timeline(last), last)
}

/// Returns the failovers as a table.
pub(crate) fn with_header(failovers: &[Failover]) -> String {
    table(
        "FAILOVER GROUP MASTER RESULT",
        failovers.iter().map(row).collect(),
    )
}

/// The id of the group, which ends the monitored name.
fn group(failover: &Failover) -> &str {
    let (_, gid) = failover.name.rsplit_once('-').unwrap_or_default();
    gid
}

fn row(failover: &Failover) -> Vec<String> {
    vec![
        time(failover.start_unix_ms),
        format!("group-{}", group(failover)),
        change(failover),
        result(failover),
    ]
}

fn time(unix_ms: u64) -> String {
    local_time(i64::try_from(unix_ms / 1000).unwrap_or(i64::MAX))
}

fn change(failover: &Failover) -> String {
    match &failover.to {
        Some(to) => format!("{} ==> {to}", failover.from),
        None => format!("{} ==> none", failover.from),
    }
}

fn result(failover: &Failover) -> String {
    let cause = match failover.cause.as_str() {
        "o_down" => "the master did not answer",
        "lost_data" => "the master restarted with less data than a replica",
        "no_writes" => "the master refused writes",
        "operator" | "coordinated" => "on request",
        other => other,
    };
    let result = match (failover.took_ms, failover.first_write_ms) {
        (Some(ms), None) => format!("{cause}; replaced after {ms} ms"),
        (Some(ms), Some(write)) => {
            format!("{cause}; replaced after {ms} ms, first write after {write} ms")
        }
        (None, _) => format!("{cause}; not replaced: {}", failover.outcome),
    };
    let result = match failover.in_sync.as_deref() {
        None => result,
        Some([]) => format!("{result}; in sync: none"),
        Some(members) => {
            let members: Vec<String> = members.iter().map(ToString::to_string).collect();
            format!("{result}; in sync: {}", members.join(", "))
        }
    };
    match &failover.loss {
        Some(loss) => format!("{result}; data lost: {loss}"),
        None => result,
    }
}

fn timeline(failover: &Failover) -> String {
    let mut text = format!(
        "group-{}  {}  epoch {}\n{}\n",
        group(failover),
        change(failover),
        failover.epoch,
        result(failover)
    );
    let mut rows = vec![vec![
        "0 ms".to_owned(),
        format!(
            "{}: last answer of {}",
            time(failover.start_unix_ms),
            failover.from
        ),
    ]];
    let stage = |stage: &Stage| vec![format!("{} ms", stage.ms), describe(stage, failover)];
    rows.extend(failover.stages.iter().map(stage));
    text.push_str(&aligned(&rows));
    if !failover.candidates.is_empty() {
        text.push_str("\ncandidate replicas, best first:\n");
        let rows: Vec<_> = failover.candidates.iter().map(candidate).collect();
        text.push_str(&aligned(&rows));
    }
    text
}

fn describe(stage: &Stage, failover: &Failover) -> String {
    let leader = failover.leader.as_deref().unwrap_or("a sentinel");
    let to = failover.to.as_ref().map(ToString::to_string);
    let to = to.as_deref().unwrap_or("no replica");
    let addr = stage.addr.as_ref().map(ToString::to_string);
    let addr_or = |unknown: &str| addr.clone().unwrap_or_else(|| unknown.to_owned());
    match stage.name.as_str() {
        "s_down" => "one sentinel finds the master down".to_owned(),
        "o_down" => "the quorum agrees".to_owned(),
        "stood" => format!("{leader} starts an election"),
        "elected" => format!("{leader} is elected by {}", failover.voters.join(", ")),
        "selected" => format!("{to} is chosen"),
        "ordered" => format!("{to} receives the command to take over"),
        "promoted" => format!("{to} is the master"),
        "told" => "dashboards and proxies are notified".to_owned(),
        "replica-done" => format!("{} replicates the new master", addr_or("a replica")),
        "proxy-stopped" => format!("{} stops writing to {}", addr_or("a proxy"), failover.from),
        "first-write" => format!("first write through {}", addr_or("a proxy")),
        "end" => "the failover is over".to_owned(),
        other => other.to_owned(),
    }
}

fn candidate(candidate: &Candidate) -> Vec<String> {
    let refused = match candidate.refused.as_slice() {
        [] => String::new(),
        reasons => format!("refused: {}", reasons.join(", ")),
    };
    vec![
        candidate.addr.to_string(),
        format!("offset {}", candidate.offset),
        refused,
    ]
}
