//! The tables of `status` and of the `list` sub-commands.

use std::collections::BTreeMap;

use codis_core::api::{GroupStatus, Health, ServerStatus, SlotRange, Status};
use codis_core::model::ActionState;

use super::Dashboard;
use crate::output::{Answer, bytes, elapsed, table};

/// `group list`.
pub(crate) async fn groups(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let status = dashboard.status().await?;
    Answer::lines(group_table(&status), &status.groups)
}

/// `proxy list`.
pub(crate) async fn proxies(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let status = dashboard.status().await?;
    Answer::lines(proxy_table(&status), &status.proxies)
}

/// `sentinel list`.
pub(crate) async fn sentinels(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let status = dashboard.status().await?;
    Answer::lines(sentinel_table(&status), &status.sentinels)
}

/// `slots list`.
pub(crate) async fn slots(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let status = dashboard.status().await?;
    Answer::lines(slot_table(&status), &status.slots)
}

fn state(health: &Health, now: i64) -> String {
    match health.down_since {
        Some(since) => format!("DOWN {}", elapsed(now - since)),
        None => health.state.clone(),
    }
}

pub(crate) fn group_table(status: &Status) -> String {
    let mut rows = Vec::new();
    for group in &status.groups {
        if group.servers.is_empty() {
            rows.push(vec![group.id.to_string(), group.slots.to_string()]);
        }
        let servers = group.servers.iter().enumerate();
        rows.extend(servers.map(|(index, it)| server_row(group, index == 0, it, status.time)));
    }
    let header = "GROUP SLOTS SERVER ROLE STATE LAG MEMORY KEYS REQ/S";
    table(header, rows)
}

fn server_row(
    group: &GroupStatus,
    is_master: bool,
    server: &ServerStatus,
    now: i64,
) -> Vec<String> {
    let of_master = |text: String| if is_master { text } else { String::new() };
    let memory = match server.memory_max {
        0 => bytes(server.memory),
        max => format!("{} / {}", bytes(server.memory), bytes(max)),
    };
    vec![
        group.id.to_string(),
        of_master(group.slots.to_string()),
        server.addr.clone(),
        if is_master { "master" } else { "replica" }.to_owned(),
        match (server.replication.as_str(), &server.sync) {
            ("", None) => state(&server.health, now),
            (replication, None) => replication.to_owned(),
            ("", Some(sync)) => sync.phase.as_str().to_owned(),
            (replication, Some(sync)) => format!("{replication} ({})", sync.phase.as_str()),
        },
        server.lag_bytes.map(bytes).unwrap_or_default(),
        memory,
        server.keys.to_string(),
        server.requests.to_string(),
    ]
}

pub(crate) fn proxy_table(status: &Status) -> String {
    let rows = status.proxies.iter().map(|proxy| {
        let names = [&proxy.id.to_string(), &proxy.addr, &proxy.admin_addr];
        let figures = [proxy.requests, proxy.clients, proxy.held, proxy.errors];
        let cells = names
            .into_iter()
            .cloned()
            .chain([state(&proxy.health, status.time)]);
        cells.chain(figures.map(|it| it.to_string())).collect()
    });
    let header = "PROXY ADDRESS ADMIN STATE REQ/S CLIENTS HELD ERRORS";
    table(header, rows.collect())
}

pub(crate) fn sentinel_table(status: &Status) -> String {
    let rows = status.sentinels.iter().map(|sentinel| {
        let state = state(&sentinel.health, status.time);
        vec![sentinel.addr.clone(), state, sentinel.groups.to_string()]
    });
    table("SENTINEL STATE GROUPS", rows.collect())
}

fn slot_table(status: &Status) -> String {
    let mut owners: BTreeMap<(u32, u32), Vec<&SlotRange>> = BTreeMap::new();
    for range in &status.slots {
        let ranges = owners.entry((range.group_id, range.target_id));
        ranges.or_default().push(range);
    }
    let rows = owners.into_iter().map(|((group, target), ranges)| {
        let count: u16 = ranges.iter().map(|it| it.end - it.begin + 1).sum();
        let span = |it: &&SlotRange| match it.begin == it.end {
            true => it.begin.to_string(),
            false => format!("{}-{}", it.begin, it.end),
        };
        let name = |group| match group {
            0 => "offline".to_owned(),
            group => u32::to_string(&group),
        };
        vec![
            name(group),
            if target == 0 {
                String::new()
            } else {
                name(target)
            },
            count.to_string(),
            format!("{:.1} %", f64::from(count) / 10.24),
            ranges.iter().map(span).collect::<Vec<_>>().join(" "),
        ]
    });
    let text = table("GROUP MIGRATING-TO SLOTS SHARE RANGES", rows.collect());
    let (migration, mut slots) = (&status.migration, status.slots.iter());
    match slots.any(|it| it.state != ActionState::Nothing) {
        true if migration.disabled => text + "\nMigration is paused (codis-admin slots resume).\n",
        true => format!("{text}\n{}\n", migration.progress.status),
        false => text,
    }
}
