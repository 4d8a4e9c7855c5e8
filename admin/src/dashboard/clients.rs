//! `client list`, `client kill` and `monitor`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_core::api::{
    ClientFilter, ClientInfo, ClientLoad, ClientQuery, ClientRanking, MonitorFilter, MonitorQuery,
    MonitorReport,
};

use super::Dashboard;
use super::keys::{escaped, missing_notes};
use crate::command::{ClientCommand, Clients, Monitor};
use crate::output::{self, Answer, bytes, elapsed, printable, table};

const MONITOR_POLL: Duration = Duration::from_millis(50);

pub(crate) async fn run(dashboard: &Dashboard, command: &ClientCommand) -> anyhow::Result<Answer> {
    match command {
        ClientCommand::Kill(clients) => kill(dashboard, clients).await,
        ClientCommand::List {
            clients,
            group_by,
            by,
            limit,
        } => {
            let query = ClientQuery {
                filter: ClientFilter {
                    ids: Vec::from_iter(clients.id),
                    addr: clients.addr.clone(),
                    host: clients.host.clone(),
                    name: clients.name.clone(),
                    user: clients.user.clone(),
                    ..ClientFilter::default()
                },
                group_by: serde_json::from_value(group_by.clone().into())?,
                by_bytes: by == "bytes",
                limit: Some(*limit),
            };
            let ranking: ClientRanking = dashboard.query("clients", &query).await?;
            let header = match group_by {
                Some(what) => format!("REQUESTS/S BYTES/S CONNECTIONS {}", what.to_uppercase()),
                None => "REQUESTS/S BYTES/S ID ADDRESS PROXY USER DB AGE COMMAND NAME".to_owned(),
            };
            let text = table(&header, ranking.rows.iter().map(row).collect());
            let answer = Answer::lines_and_notes(text, missing_notes(&ranking.missing), &ranking)?;
            Ok(answer.unwell_if(!ranking.missing.is_empty()))
        }
    }
}

fn row(load: &ClientLoad) -> Vec<String> {
    let mut row = vec![format!("{:.0}", load.requests), bytes(load.bytes as u64)];
    match &load.client {
        None => row.extend([load.connections.to_string(), load.label.clone()]),
        Some(it) => row.extend([
            it.id.to_string(),
            it.addr.clone(),
            load.proxy.clone(),
            it.user.clone(),
            it.db.to_string(),
            elapsed(it.age as i64),
            it.cmd.clone(),
            it.name.clone(),
        ]),
    }
    row
}

async fn kill(dashboard: &Dashboard, clients: &Clients) -> anyhow::Result<Answer> {
    let id = clients.id.map(|it| it.to_string());
    let choices = [
        ("id", &id),
        ("addr", &clients.addr),
        ("host", &clients.host),
        ("name", &clients.name),
        ("user", &clients.user),
    ];
    let mut given = choices
        .into_iter()
        .filter_map(|(by, it)| Some([by, it.as_deref()?]));
    let path = dashboard.path("clients/kill", &given.next().context("name the clients")?);
    let closed: Vec<ClientInfo> = dashboard.put_path(&path).await?;
    Answer::lines(format!("closed {} connections\n", closed.len()), &closed)
}

/// Prints requests as they arrive. With JSON, each line is one object.
pub(crate) async fn monitor(
    dashboard: &Dashboard,
    command: &Monitor,
    as_json: bool,
) -> anyhow::Result<Answer> {
    let mut query = MonitorQuery {
        filter: MonitorFilter {
            key: command.key.as_deref().map(escaped).unwrap_or_default(),
            commands: command.command.clone(),
            client: command.client.clone().unwrap_or_default(),
        },
        ..MonitorQuery::default()
    };
    let (began, mut left) = (Instant::now(), command.count.unwrap_or(usize::MAX));
    let (mut missing, mut is_whole) = (None, true);
    while left > 0
        && command
            .seconds
            .is_none_or(|it| began.elapsed().as_secs() < it)
    {
        let report: MonitorReport = dashboard.query("monitor", &query).await?;
        is_whole &= report.missing.is_empty() && report.gaps.is_empty();
        let absent = Vec::from_iter(report.missing.keys().cloned());
        if report.cursors.is_empty() {
            bail!(
                "no proxy can be monitored\n{}",
                missing_notes(&report.missing).trim_end()
            );
        } else if missing.replace(absent.clone()) != Some(absent) {
            let count = report
                .cursors
                .keys()
                .filter(|it| !report.missing.contains_key(*it))
                .count();
            let notes = missing_notes(&report.missing);
            output::note(&format!("{notes}codis-admin: monitoring {count} proxies\n"));
        }
        for proxy in report.gaps.iter().map(|it| printable(it)) {
            output::note(&format!("codis-admin: missed requests of proxy {proxy}\n"));
        }
        let mut text = String::new();
        for request in report.requests.iter().take(left) {
            text += &match as_json {
                true => serde_json::to_string(request)?,
                false => request.to_string(),
            };
            text.push('\n');
            left -= 1;
        }
        if !output::stream(text.as_bytes())? {
            break;
        }
        query.cursors = report.cursors;
        tokio::time::sleep(MONITOR_POLL).await;
    }
    ensure!(is_whole, "requests may be missing; see above");
    Ok(Answer::Printed)
}
