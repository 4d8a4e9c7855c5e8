//! `--proxy-status` and `--group-status`: one line per proxy or server, starting with a mark.
//!
//! `[?]` not polled yet, `[E]` error, `[T]` timeout, `[X]` wrong replication state, `[!]` writes
//! fail, `[ ]` healthy. The line of a process that does not respond ends with how long it has been
//! silent. Codis 3.2 prints nothing there, and the other columns keep their positions.
//!
//! Notes below the groups list those that could not fail over now, with advice.

use std::collections::BTreeMap;

use codis_core::api::Code;
use codis_core::api::{Blocked, GroupSection, Problem, ProxySection, ServerStats, Stats};
use serde::Serialize;

use super::{Dashboard, problems};
use crate::output::{Answer, aligned};

/// A line of `--proxy-status`.
#[derive(Serialize, Debug, PartialEq, Eq)]
struct ProxyLine {
    mark: char,
    id: u32,
    token: String,
    admin_addr: String,
    proxy_addr: String,
    /// How long it has not responded; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    age_ms: Option<u64>,
    /// Why it does not accept slots although it answers.
    #[serde(skip_serializing_if = "String::is_empty")]
    slots_error: String,
    /// The problems of this proxy, and those that affect all proxies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<Problem>,
}

/// A line of `--group-status`.
#[derive(Serialize, Debug, PartialEq, Eq)]
struct ServerLine {
    mark: char,
    group: u32,
    index: usize,
    server: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    follows: Option<String>,
    /// How long it has not responded; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    age_ms: Option<u64>,
    /// Its master at its last successful poll; absent while it responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_follows: Option<String>,
    /// Whether a replica is in the in-sync set; only if its group has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    in_sync: Option<bool>,
    /// For how long the set has been empty; only in the line of the master.
    #[serde(skip_serializing_if = "Option::is_none")]
    single_copy_ms: Option<u64>,
    /// What would prevent a failover now. A reason about one server is in that server's line, and
    /// the others are in the master's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blocked: Vec<Blocked>,
    /// The problems of the group; only in the line of its master.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<Problem>,
}

/// `--proxy-status`.
pub(crate) async fn proxies(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let stats = dashboard.stats().await?;
    let all = stats.problems.iter();
    let shown = all.filter(|it| it.kind == Problem::WRITES_FAIL || !it.proxy.is_empty());
    let mut lines = proxy_lines(&stats.proxy);
    for line in &mut lines {
        let own = shown.clone().filter(|it| it.proxy == line.admin_addr);
        line.problems = own.cloned().collect();
        problems::mark(&mut line.mark, &line.problems);
        let common = shown.clone().filter(|it| it.proxy.is_empty());
        line.problems.extend(common.cloned());
    }
    let errors = lines.iter().map(|it| (&*it.admin_addr, &*it.slots_error));
    let notes = problems::notes(shown) + &problems::slots_errors(errors);
    Answer::lines_and_notes(proxy_table(&lines), notes, &lines)
}

/// `--group-status`.
pub(crate) async fn groups(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let mut stats = dashboard.stats().await?;
    drop_unconfirmed(&mut stats);
    let all = stats.problems.iter();
    let shown = all.filter(|it| it.kind != Problem::NOT_FENCED);
    let mut lines = server_lines(&stats.group);
    for line in lines.iter_mut().filter(|line| line.index == 0) {
        let of_group = shown.clone().filter(|it| it.group == line.group);
        line.problems = of_group.cloned().collect();
        problems::mark(&mut line.mark, &line.problems);
    }
    for line in &mut lines {
        match stats.write_ack.sets.get(&line.group.to_string()) {
            Some(set) if line.index == 0 => line.single_copy_ms = set.single_copy_ms,
            set => line.in_sync = set.map(|set| set.members.contains(&line.server)),
        }
    }
    let notes = problems::notes(shown) + &blocked_text(&stats.group);
    Answer::lines_and_notes(server_table(&lines), notes, &lines)
}

/// Drops the mismatches of sentinels that may only have been polled before a change.
fn drop_unconfirmed(stats: &mut Stats) {
    let findings = stats.findings.iter().flatten();
    let settling = findings.filter(|it| it.code == Code::Settling.as_str());
    for group in settling.flat_map(|it| &it.groups) {
        if let Some(reasons) = stats.group.blocked.get_mut(&group.to_string()) {
            reasons.retain(|it| !["not-monitored", "address-mismatch"].contains(&&*it.reason));
        }
    }
}

/// Pads numbers with zeros and addresses with spaces, as Codis 3.2 does.
fn proxy_table(lines: &[ProxyLine]) -> String {
    let width = width(lines.iter().map(|line| line.id as usize));
    let row = |line: &ProxyLine| {
        vec![
            format!("[{}] proxy-{:0width$}", line.mark, line.id),
            format!("[T] {}", line.token),
            format!("[A] {}", line.admin_addr),
            format!("[P] {}", line.proxy_addr),
            line.age_ms.map(stale).unwrap_or_default(),
        ]
    };
    aligned(&lines.iter().map(row).collect::<Vec<_>>())
}

fn server_table(lines: &[ServerLine]) -> String {
    let group_width = width(lines.iter().map(|line| line.group as usize));
    let index_width = width(lines.iter().map(|line| line.index));
    let row = |line: &ServerLine| {
        let follows = line.follows.as_ref().map(|link| format!("==> {link}"));
        let age = line.age_ms.map(|age| match &line.last_follows {
            Some(link) => format!("{}, then ==> {link}", stale(age)),
            None => stale(age),
        });
        let set = line
            .in_sync
            .map(|is| if is { "[in sync]" } else { "[not in sync]" }.to_owned());
        let alone = line
            .single_copy_ms
            .map(|ms| format!("[one copy for {} s]", ms / 1000));
        let told: Vec<String> = [follows, age, set, alone].into_iter().flatten().collect();
        let told = (!told.is_empty()).then(|| format!("     {}", told.join(" ")));
        vec![
            format!("[{}] group-{:0group_width$}", line.mark, line.group),
            format!("[{:0index_width$}]", line.index),
            line.server.clone(),
            told.unwrap_or_default(),
        ]
    };
    aligned(&lines.iter().map(row).collect::<Vec<_>>())
}

/// Returns the notes below the table: one line per reason, with the affected groups.
fn blocked_text(section: &GroupSection) -> String {
    let mut troubles: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for group in &section.models {
        let reasons = section.blocked.get(&group.id.to_string());
        for one in reasons.into_iter().flatten() {
            troubles.entry(&one.text).or_default().push(group.id);
        }
    }
    let mut troubles: Vec<(&str, Vec<u32>)> = troubles.into_iter().collect();
    troubles.sort_by_key(|(_, groups)| groups.first().copied());
    let mut text = String::new();
    if !troubles.is_empty() {
        text.push_str("\nNo replica would take over if the master died now:\n");
    }
    for (trouble, groups) in troubles {
        let names = problems::group_names(&groups);
        text.push_str(&format!("  {}: {trouble}\n", names.join(", ")));
    }
    text
}

/// Returns the end of the line of a process that does not respond.
fn stale(age_ms: u64) -> String {
    format!(
        "stale: no answer for {}.{} s",
        age_ms / 1000,
        age_ms % 1000 / 100
    )
}

/// Returns the number of digits of the largest number.
fn width(numbers: impl Iterator<Item = usize>) -> usize {
    let longest = numbers.max().unwrap_or(0);
    longest.checked_ilog10().unwrap_or(0) as usize + 1
}

fn proxy_lines(section: &ProxySection) -> Vec<ProxyLine> {
    let mark = |token: &str| match section.stats.get(token) {
        None => '?',
        Some(report) if report.error.is_some() => 'E',
        Some(report) if report.timeout || report.stats.is_none() => 'T',
        Some(_) => ' ',
    };
    section
        .models
        .iter()
        .map(|proxy| ProxyLine {
            mark: mark(&proxy.token),
            id: proxy.id,
            token: proxy.token.clone(),
            admin_addr: proxy.admin_addr.clone(),
            proxy_addr: proxy.proxy_addr.clone(),
            age_ms: section
                .stats
                .get(&proxy.token)
                .and_then(|report| report.age_ms),
            slots_error: section
                .stats
                .get(&proxy.token)
                .map(|report| report.slots_error.clone())
                .unwrap_or_default(),
            problems: Vec::new(),
        })
        .collect()
}

fn server_lines(section: &GroupSection) -> Vec<ServerLine> {
    let mut lines = Vec::new();
    for group in &section.models {
        let master = group
            .servers
            .first()
            .map(|server| server.addr.as_str())
            .unwrap_or_default();
        let blocked = section.blocked.get(&group.id.to_string());
        let is_server = |addr: &str| group.servers.iter().any(|server| server.addr == addr);
        for (index, server) in group.servers.iter().enumerate() {
            let blocked = blocked.into_iter().flatten().filter(|one| {
                let is_own = one.server == server.addr;
                is_own || (index == 0 && !is_server(&one.server))
            });
            let expected = if index == 0 {
                "NO:ONE".to_owned()
            } else {
                format!("{master}:up")
            };
            let polled = section.stats.get(&server.addr);
            let (mark, follows) = judge(polled, &expected);
            let last = polled.and_then(|polled| polled.last.as_deref());
            let (group, server) = (group.id, server.addr.clone());
            lines.push(ServerLine {
                mark,
                group,
                index,
                server,
                follows,
                age_ms: polled.and_then(|polled| polled.age_ms),
                last_follows: last.map(link_of),
                in_sync: None,
                single_copy_ms: None,
                blocked: blocked.cloned().collect(),
                problems: Vec::new(),
            });
        }
    }
    lines
}

fn judge(polled: Option<&ServerStats>, expected: &str) -> (char, Option<String>) {
    let Some(polled) = polled else {
        return ('?', None);
    };
    if polled.error.is_some() {
        return ('E', None);
    }
    if polled.timeout || polled.stats.is_empty() {
        return ('T', None);
    }
    let link = link_of(polled);
    (if link == expected { ' ' } else { 'X' }, Some(link))
}

/// Describes the master that a server replicated in a poll.
fn link_of(polled: &ServerStats) -> String {
    let told = |name| polled.stats.get(name).map(String::as_str);
    match told("master_addr") {
        Some(master) => format!(
            "{master}:{}",
            told("master_link_status").unwrap_or_default()
        ),
        None => "NO:ONE".to_owned(),
    }
}

#[cfg(test)]
mod tests;
