//! Waits until the processes of a description's hosts run with its settings.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use codis_core::addr::host_of;
use codis_core::api::Code;
use codis_core::api::{Finding, ProxyStats, Severity, Status};
use codis_core::server_settings::Setting;
use codis_core::xauth;
use codis_runtime::peer::{Login, Peer};
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::cluster::{
    Cluster, DASHBOARD_PORT, PAGE_PORT, PROXY_ADMIN_PORT, PROXY_SENTINEL_PORT, Role,
    SENTINEL_METRICS_PORT,
};
use super::described::Described;
use super::drift::{self, JOIN};
use super::finish::client_port;
use super::settings::{Program, Table};
use super::{Run, STEP_MIN, list};
use crate::dashboard::standard;
use crate::setup::{ANSWER_MAX, Layout, Secret, accepts_connections};

/// How long a fault that needs an operator may last. A proxy reloads its users within this time.
const LASTING_MAX: Duration = Duration::from_secs(8);

#[derive(Default)]
struct Faults {
    /// These may end by themselves.
    passing: Vec<String>,
    /// These need an operator.
    lasting: Vec<String>,
    notes: Vec<String>,
}

impl Run<'_> {
    /// Waits until all processes of the hosts run, and the status is well. Returns notes about
    /// missing protections, and about differences that `apply` cannot remove.
    pub(super) async fn await_hosts(&mut self, of: &Described<'_>) -> anyhow::Result<Vec<String>> {
        const UNWELL: &str = "the records match the file, but the cluster is not well";
        let (deadline, mut lasting_since) = (self.waiting.deadline(STEP_MIN), None);
        loop {
            let faults = self.faults(of).await.unwrap_or_else(|error| Faults {
                passing: vec![format!("{error:#}")],
                ..Faults::default()
            });
            lasting_since =
                (!faults.lasting.is_empty()).then(|| lasting_since.unwrap_or(Instant::now()));
            let reasons = [faults.lasting, faults.passing].concat();
            if reasons.is_empty() {
                return Ok(faults.notes);
            } else if lasting_since.is_some_and(|it| it.elapsed() >= LASTING_MAX) {
                return Err(anyhow!(list(&reasons)).context(UNWELL));
            }
            let paused = self.waiting.pause(deadline, &reasons).await;
            paused.context(UNWELL)?;
        }
    }

    async fn faults(&self, of: &Described<'_>) -> anyhow::Result<Faults> {
        let (cluster, status) = (&of.layout.cluster, self.dashboard.status().await?);
        let mut faults = Faults::of(&of.layout, &status);
        faults.add_ports(&of.layout).await;
        self.add_proxies(of, &mut faults).await?;
        self.add_dashboard(cluster, &mut faults).await?;
        let stats = self.dashboard.fresh_stats().await?;
        let has_alerts = of
            .folder
            .iter()
            .any(|it| it.0.file(Secret::Alerts).exists());
        for (addr, poll) in stats.sentinels.stats.iter().filter(|_| has_alerts) {
            let mut monitors = poll.sentinel.values();
            if monitors.any(|it| !it.master.contains_key("default-notification-script")) {
                (faults.lasting).push(format!("the sentinel {addr} sends no alerts: {JOIN}"));
            }
        }
        let servers = stats.group.stats;
        for addr in servers.keys() {
            let host = cluster.hosts.iter().find(|it| it.is_named(host_of(addr)));
            let mut table = host.map(|it| cluster.settings_at(it, Program::Server));
            table
                .iter_mut()
                .for_each(|it| it.retain(|key, _| Setting::find_all(key).is_err()));
            if let Some(table) = table.filter(|it| !it.is_empty()) {
                let shown = reported(addr, &self.login, &table).await?;
                (faults.lasting).extend(drift::of_settings(
                    &format!("the server {addr}"),
                    &table,
                    &shown,
                ));
            }
        }
        let missing = standard::line(&status.missing_protections.unwrap_or_default());
        let infos = servers.iter().map(|(addr, it)| (addr, &it.stats));
        let notes = [
            missing.map(|it| it.trim_end().to_owned()),
            drift::of_servers(cluster, &infos.collect()),
            drift::of_hosts(cluster, servers.keys()).map(|it| format!("warning: {it}")),
        ];
        faults.notes.extend(notes.into_iter().flatten());
        Ok(faults)
    }

    async fn add_proxies(&self, of: &Described<'_>, faults: &mut Faults) -> anyhow::Result<()> {
        let cluster = &of.layout.cluster;
        let users = of
            .folder
            .as_ref()
            .map(|it| it.1.users_digest())
            .transpose()?;
        let has_users = matches!(users, Some(Some(_)));
        for host in cluster.hosts_with(Role::Proxy) {
            let (addr, table) = (
                host.addr(PROXY_ADMIN_PORT),
                cluster.settings_at(host, Program::Proxy),
            );
            let (config, digest) = match self.ask_proxy(&cluster.name, &addr, has_users).await {
                Ok(answer) => answer,
                Err(_) if table.is_empty() && !has_users => continue,
                Err(error) => {
                    let fault = format!("cannot read the settings of the proxy {addr}: {error}");
                    faults.passing.push(fault);
                    continue;
                }
            };
            let name = format!("the proxy {addr}");
            (faults.lasting).extend(drift::of_settings(&name, &table, &config));
            let file = config["proxy_acl_file"].as_str().unwrap_or_default();
            match users
                .as_ref()
                .map(|it| drift::of_users(&addr, it.as_deref(), file, digest.as_deref()))
            {
                Some(Ok(note)) => faults.notes.extend(note),
                Some(Err(fault)) => faults.lasting.push(fault),
                None => {}
            }
        }
        Ok(())
    }

    /// Returns the settings of a proxy. With `has_users`, it also returns the digest of its users.
    async fn ask_proxy(
        &self,
        name: &str,
        addr: &str,
        has_users: bool,
    ) -> anyhow::Result<(Value, Option<String>)> {
        let client = self.dashboard.client.within(ANSWER_MAX);
        let mut overview: Value = client.get(addr, "/proxy").await?;
        if !has_users {
            return Ok((overview["config"].take(), None));
        }
        let token = overview["model"]["token"].as_str().unwrap_or_default();
        let xauth = xauth::proxy(name, &self.login.password, token);
        let path = format!("/api/proxy/stats/{xauth}");
        let stats: ProxyStats = client.get(addr, &path).await?;
        Ok((overview["config"].take(), stats.users_digest))
    }

    async fn add_dashboard(&self, cluster: &Cluster, faults: &mut Faults) -> anyhow::Result<()> {
        if let Some(table) = cluster.settings.0.get(&Program::Dashboard) {
            let overview: Value = self.dashboard.get_path("/topom").await?;
            let addr = overview["model"]["admin_addr"].as_str().unwrap_or_default();
            let name = format!("the dashboard {addr}");
            (faults.lasting).extend(drift::of_settings(&name, table, &overview["config"]));
        }
        Ok(())
    }
}

/// Returns the values that a server reports for the keys of `table`.
async fn reported(addr: &str, login: &Login, table: &Table) -> anyhow::Result<Value> {
    let (mut peer, mut shown) = (
        Peer::connect_unchecked(addr, login, ANSWER_MAX).await?,
        Map::new(),
    );
    for key in table.keys() {
        let mut pair: Vec<String> = peer.call(redis::cmd("CONFIG").arg("GET").arg(key)).await?;
        shown.extend(pair.pop().map(|it| (key.clone(), it.into())));
    }
    Ok(shown.into())
}

impl Faults {
    /// Sorts the findings. Those about the past, or about a former target, delay nothing.
    fn of(layout: &Layout, status: &Status) -> Self {
        let (cluster, mut faults) = (&layout.cluster, Self::default());
        let target = cluster.backup.as_ref().map(|it| &it.target);
        let is_over = |it: &Finding| {
            it.severity == Severity::Info
                || it.kind().is_some_and(Code::is_past)
                || (it.kind() == Some(Code::BackupStale) && Some(&it.object) != target)
        };
        for it in status
            .findings
            .iter()
            .filter(|it| it.severity > Severity::Info)
        {
            let advised = format!("{} {} {}", it.summary, it.advice, it.command);
            if it.with_consequences().all(is_over) {
                faults
                    .notes
                    .push(format!("warning: {}", advised.trim_end()));
            } else if it.kind().is_some_and(Code::needs_operator) {
                faults.lasting.push(advised.trim_end().to_owned());
            } else {
                faults.passing.push(it.summary.clone());
            }
        }
        let mut findings = status.findings.iter();
        let is_settling = findings.clone().any(|it| it.kind() == Some(Code::Settling));
        if is_settling || (!status.ok && findings.all(|it| it.severity == Severity::Info)) {
            (faults.passing).push("the dashboard has not polled all processes yet".to_owned());
        }
        let up = status.proxies.iter().filter(|it| it.health.state == "up");
        let up = BTreeSet::from_iter(up.map(|it| &it.admin_addr));
        let absent = cluster.addrs(Role::Proxy, PROXY_ADMIN_PORT).into_iter();
        faults
            .passing
            .extend(absent.filter(|it| !up.contains(it)).map(|it| {
                format!(
                    "the proxy {it} is not online: run `join` there, or see `codis-admin status`"
                )
            }));
        let mut saved = status
            .backups
            .iter()
            .filter(|it| it.followed && it.newest_ms > 0);
        let follower = cluster.hosts.iter().find(|it| layout.follows_backup(it));
        if let Some((target, host)) = target.zip(follower)
            && !saved.any(|it| it.target == *target)
        {
            faults.passing.push(format!(
                "{target} has no backup yet: run `join` on {} with a current bundle, and see \
                 `journalctl -u codis-backup-follower` there",
                host.label()
            ));
        }
        faults
    }

    async fn add_ports(&mut self, Layout { wanted, cluster }: &Layout) {
        let mut ports = vec![
            (Role::Dashboard, DASHBOARD_PORT, "dashboard"),
            (Role::Dashboard, PAGE_PORT, "web page"),
            (Role::Proxy, client_port(cluster), "proxy"),
        ];
        if !cluster.sentinel_masters.is_empty() {
            ports.push((Role::Proxy, PROXY_SENTINEL_PORT, "Sentinel port"));
        }
        for (role, port, what) in ports {
            for addr in cluster.addrs(role, port) {
                if !accepts_connections(&addr).await {
                    let fault = format!("the {what} {addr} does not answer: {JOIN}");
                    self.passing.push(fault + ", and check the firewall");
                }
            }
        }
        // Only Prometheus must reach these ports, and an older `join` has not opened them.
        let sentinels = (cluster.hosts.iter()).filter(|it| wanted.sentinel_port(it).is_some());
        for addr in sentinels.map(|it| it.addr(SENTINEL_METRICS_PORT)) {
            if self.passing.is_empty() && !accepts_connections(&addr).await {
                self.notes.push(format!(
                    "warning: the sentinel's metrics at {addr} do not answer. Unless a firewall \
                     is the cause, {JOIN}"
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_about_the_past_delays_nothing_and_one_for_an_operator_ends_the_wait() {
        let text = "[cluster]\nname = 'a'\nmaxmemory = '1gb'\n[[hosts]]\naddress = '10.0.0.1'\n\
                    [[groups]]\nid = 1\nservers = ['10.0.0.1:1']";
        let layout = Layout::unchecked(&crate::apply::file::parse(text).unwrap()).unwrap();
        for (code, expected) in [
            (Code::BackupGap, [0, 0, 1]),
            (Code::DataLost, [0, 0, 1]),
            (Code::BackupStale, [0, 0, 1]),
            (Code::ReplicaIncompatible, [0, 1, 0]),
            (Code::ReplicaSyncing, [1, 0, 0]),
        ] {
            let finding = Finding {
                code: code.as_str().to_owned(),
                ..Finding::default()
            };
            let status = Status {
                findings: vec![finding],
                ..Status::default()
            };
            let Faults {
                passing,
                lasting,
                notes,
            } = Faults::of(&layout, &status);
            assert_eq!(
                [passing, lasting, notes].map(|it| it.len()),
                expected,
                "{code:?}"
            );
        }
    }
}
