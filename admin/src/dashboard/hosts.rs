//! `host list`, `host drain`, `host resume`, `host zone` and `group balance`.

use std::collections::BTreeMap;

use codis_core::addr::host_of;
use codis_core::api::{HostStatus, Status, Switchover};
use codis_core::records::Drain;
use codis_runtime::http::percent_encoded;
use serde::Serialize;

use super::{Dashboard, flag, with_advice};
use crate::changes::failed_to;
use crate::command::HostCommand;
use crate::output::{Answer, table};

/// A row names at most so many harms. The JSON has all.
const HARMS_SHOWN: usize = 4;

/// The processes of a host.
#[derive(Default, Serialize)]
struct Host<'a> {
    masters: usize,
    replicas: usize,
    proxies: usize,
    sentinels: usize,
    /// Those of them that do not answer.
    down: usize,
    drained: Option<&'a Drain>,
    zone: &'a str,
    /// What its loss would break; `None` with Codis 3.2 or a standby.
    if_lost: Option<&'a [String]>,
}

pub(crate) async fn run(dashboard: &Dashboard, command: &HostCommand) -> anyhow::Result<Answer> {
    match command {
        HostCommand::List => {}
        HostCommand::Resume { host } => {
            let host = dashboard.host_address(host).await?;
            dashboard.put("host/resume", &[&host]).await?;
        }
        HostCommand::Zone { host, zone, .. } => {
            let host = &dashboard.host_address(host).await?;
            let parameters = Vec::from_iter([host].into_iter().chain(zone).map(String::as_str));
            return dashboard.put("host/zone", &parameters).await;
        }
        HostCommand::Drain { host, note, force } => {
            let host = &dashboard.host_address(host).await?;
            let (path, force) = (dashboard.path("host/drain", &[host]), flag(*force));
            let note = percent_encoded(note.as_deref().unwrap_or_default());
            let drained = dashboard
                .put_path(&format!("{path}?force={force}&note={note}"))
                .await;
            let _: String = drained.map_err(failed_to(format!("drain {host}")))?;
        }
    }
    list(&dashboard.status().await?)
}

fn list(status: &Status) -> anyhow::Result<Answer> {
    let mut hosts: BTreeMap<&str, Host<'_>> = BTreeMap::new();
    let servers = status
        .groups
        .iter()
        .flat_map(|it| it.servers.iter().enumerate());
    let servers = servers.map(|(index, it)| (&it.addr, &it.health, index.min(1)));
    let proxies = status
        .proxies
        .iter()
        .map(|it| (&it.admin_addr, &it.health, 2));
    let sentinels = status.sentinels.iter().map(|it| (&it.addr, &it.health, 3));
    for (addr, health, kind) in servers.chain(proxies).chain(sentinels) {
        let it = hosts.entry(host_of(addr)).or_default();
        *[
            &mut it.masters,
            &mut it.replicas,
            &mut it.proxies,
            &mut it.sentinels,
        ][kind] += 1;
        it.down += usize::from(health.state == "down");
    }
    for (host, drain) in &status.drained {
        hosts.entry(host).or_default().drained = Some(drain);
    }
    for judged in &status.hosts {
        let it = hosts.entry(&judged.host).or_default();
        (it.zone, it.if_lost) = (&judged.zone, Some(&judged.if_lost[..]));
    }
    let row = |(host, it): (&&str, &Host<'_>)| {
        let counts = [it.masters, it.replicas, it.proxies, it.sentinels, it.down];
        let drained = it.drained.map(|it| format!("by {} {}", it.by, it.note));
        let cells = [(*host).to_owned()]
            .into_iter()
            .chain(counts.map(|it| it.to_string()));
        cells
            .chain([drained.unwrap_or_else(|| "-".to_owned())])
            .chain([or_dash(it.zone), it.if_lost.map(harms).unwrap_or_default()])
            .collect()
    };
    let header = "HOST MASTERS REPLICAS PROXIES SENTINELS DOWN DRAINED ZONE IF-LOST";
    Answer::lines(table(header, hosts.iter().map(row).collect()), &hosts)
}

/// Returns what the loss of each zone and host would break.
pub(crate) fn loss_table(status: &Status) -> String {
    let mut rows = Vec::new();
    for hosts in status.hosts.chunk_by(|a, b| a.zone == b.zone) {
        let zone = status.zones.iter().find(|it| it.zone == hosts[0].zone);
        rows.extend(zone.map(|it| vec![it.zone.clone(), "all".to_owned(), harms(&it.if_lost)]));
        let row = |it: &HostStatus| vec![or_dash(&it.zone), it.host.clone(), harms(&it.if_lost)];
        rows.extend(hosts.iter().map(row));
    }
    table("ZONE HOST IF-LOST", rows)
}

fn harms(all: &[String]) -> String {
    let (shown, more) = all.split_at(all.len().min(HARMS_SHOWN));
    match (shown.join("; "), more.len()) {
        (text, _) if text.is_empty() => "the cluster survives".to_owned(),
        (text, 0) => text,
        (text, more) => format!("{text}; and {more} more"),
    }
}

pub(crate) fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

pub(crate) async fn balance(dashboard: &Dashboard, is_dry_run: bool) -> anyhow::Result<Answer> {
    let path = dashboard.path("group/balance", &[]);
    let moves = match is_dry_run {
        true => with_advice(dashboard.get_path(&path).await),
        false => dashboard.put_path(&path).await,
    };
    let moves: Vec<Switchover> = moves.map_err(failed_to("balance the masters"))?;
    let row = |it: &Switchover| vec![it.group.to_string(), it.from.clone(), it.to.clone()];
    let text = match moves.is_empty() {
        true => "no switchover to a replica in sync would spread the masters better\n".to_owned(),
        false => table("GROUP FROM TO", moves.iter().map(row).collect()),
    };
    Answer::lines(text, &moves)
}
