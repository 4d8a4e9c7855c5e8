//! Ends what a host has from earlier joins, and the description no longer has.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use codis_core::addr::host_of;
use codis_runtime::config::read_text;

use super::host::{self, REMOVED, STATE};
use super::peers::Peers;
use super::record::{self, Record};
use super::systemd::{self, systemctl};
use super::{ADOPTED, OFFERED};
use crate::apply::cluster::{Host, PROXY_ADMIN_PORT};
use crate::command::{Common, ProxyCommand, ProxyName};
use crate::dashboard::{Dashboard, proxies};
use crate::setup::bundle::Bundle;
use crate::setup::content::content_digest;
use crate::setup::files::{
    FOLLOWER_UNIT, FOLLOWER_VARIABLES, Installation, PROXY_UNIT, PRUNE_TIMER, packaged,
};
use crate::setup::remove_file;
use crate::setup::running::Running;
use crate::setup::secrets::{Secret, Secrets, digest};

pub(crate) const PROXY_FILE: &str = "/etc/codis/proxy.toml";
/// The units of the programs that can leave a host, by a file of theirs.
const PROGRAMS: [(&str, &[&str]); 5] = [
    (
        PROXY_FILE,
        &[
            "codis-proxy.socket",
            "codis-proxy-tls.socket",
            "codis-proxy-sentinel.socket",
            PROXY_UNIT,
        ],
    ),
    ("/etc/default/codis-proxy", &[]),
    ("/etc/codis/dashboard.toml", &["codis-dashboard.service"]),
    ("/etc/default/codis-fe", &["codis-fe.service"]),
    (FOLLOWER_VARIABLES, &[FOLLOWER_UNIT, PRUNE_TIMER]),
];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Former {
    pub units: Vec<String>,
    pub files: Vec<String>,
    /// The ports of the servers that end.
    ports: Vec<u16>,
    /// The ports of those that the records may still have.
    pub waiting: Vec<u16>,
}

impl Former {
    /// `in_use` are the servers of the records, if they are known.
    pub(super) fn of(
        record: &Record,
        installation: &Installation,
        host: &Host,
        in_use: Option<&BTreeSet<String>>,
    ) -> Self {
        let mut former = Self::default();
        let has = |path: &str| installation.files.iter().any(|it| it.path == path);
        let secrets = Secret::EXTRAS.into_iter().chain([Secret::Client]);
        let secrets = Vec::from_iter(secrets.chain(Secret::rotated()));
        for path in record.files.keys().filter(|it| !has(it)) {
            let port = path
                .strip_prefix("/etc/codis/server/")
                .and_then(|it| it.strip_suffix(".conf"));
            if let Some(port) = port.and_then(|it| it.parse().ok()) {
                if in_use.is_none_or(|it| it.contains(&host.addr(port))) {
                    former.waiting.push(port);
                    continue;
                }
                former.ports.push(port);
                former.units.push(format!("codis-server@{port}.service"));
            } else if let Some((_, units)) = PROGRAMS.iter().find(|it| it.0 == path) {
                former.units.extend(units.iter().map(|it| (*it).to_owned()));
            } else if secrets.iter().all(|it| it.on_host() != *path) {
                continue;
            }
            former.files.push(path.clone());
        }
        if has(FOLLOWER_VARIABLES) && installation.units.iter().all(|it| it.name != PRUNE_TIMER) {
            former.units.push(PRUNE_TIMER.to_owned());
        }
        former
    }

    /// Leaves out the units that are off already.
    pub(crate) fn narrow(mut self) -> anyhow::Result<Self> {
        let states = systemd::show(&Vec::from_iter(self.units.iter().map(String::as_str)))?;
        let mut states = states.iter();
        (self.units).retain(|_| {
            states
                .next()
                .is_some_and(|it| it.is_running() || it.is_enabled)
        });
        Ok(self)
    }

    pub(crate) fn has_proxy(&self) -> bool {
        self.files.iter().any(|it| it == PROXY_FILE)
    }

    pub(super) fn changes(&self) -> Vec<String> {
        let stopped = self.units.iter().map(|it| format!("stop {it}"));
        let proxy = self
            .has_proxy()
            .then(|| "remove the record of the proxy".to_owned());
        let moved =
            (self.ports.iter()).map(|it| format!("move {STATE}/server-{it} into {REMOVED}"));
        let deleted = self.files.iter().map(|it| format!("delete {it}"));
        stopped.chain(proxy).chain(moved).chain(deleted).collect()
    }

    /// Stops the units, and then removes the proxy's record, which a running one would renew.
    pub(super) async fn stop(
        &self,
        bundle: &Bundle,
        dashboard: Option<&Dashboard>,
    ) -> anyhow::Result<()> {
        for unit in &self.units {
            systemctl(&["disable", "--now", unit])?;
        }
        if let Some(dashboard) = dashboard.filter(|_| self.has_proxy()) {
            let addr = bundle.host.addr(PROXY_ADMIN_PORT);
            let recorded = dashboard.fresh_stats().await?.proxy.models;
            if recorded.iter().any(|it| it.admin_addr == addr) {
                let (proxy, force) = (ProxyName::Addr(addr), true);
                Box::pin(proxies::run(
                    dashboard,
                    &ProxyCommand::Remove { proxy, force },
                    false,
                ))
                .await?;
            }
            remove_file(format!("{STATE}/proxy.routes"))?;
        }
        for port in &self.ports {
            let data = format!("{STATE}/server-{port}");
            let aside = format!("{REMOVED}/server-{port}-{}", bundle.issue.serial);
            // It has the password.
            remove_file(format!("{data}/redis.conf"))?;
            if Path::new(&data).exists() {
                let moved = fs::create_dir_all(REMOVED).and_then(|()| fs::rename(&data, &aside));
                match moved {
                    // The folder is a mount point.
                    Err(error)
                        if matches!(
                            error.kind(),
                            std::io::ErrorKind::ResourceBusy | std::io::ErrorKind::CrossesDevices
                        ) => {}
                    moved => moved.with_context(|| format!("cannot move {data} to {aside}"))?,
                }
            }
        }
        Ok(())
    }

    /// Returns the files that have edits, and so stay.
    pub(crate) fn edited(&self, record: &Record) -> anyhow::Result<Vec<String>> {
        let mut kept = Vec::new();
        for path in &self.files {
            let is_written = |bytes: &Vec<u8>| {
                record.files[path].contains(&digest(bytes))
                    || packaged(path).is_some_and(|it| it.as_bytes() == bytes)
            };
            kept.extend(
                host::read(path)?
                    .filter(|it| !is_written(it))
                    .map(|_| path.clone()),
            );
        }
        Ok(kept)
    }
}

/// Deletes a file with its copies. One of a package gets its shipped text again.
pub(crate) fn delete(path: &str) -> anyhow::Result<()> {
    remove_file(format!("{path}{OFFERED}"))?;
    remove_file(format!("{path}{ADOPTED}"))?;
    match packaged(path).filter(|_| Path::new(path).exists()) {
        Some(text) => fs::write(path, text).with_context(|| format!("cannot write {path}")),
        None => remove_file(path),
    }
}

/// The last `join` of a removed host.
pub(crate) struct Leave {
    former: Former,
    record: Record,
    dashboard: Option<Dashboard>,
    /// Keeps the files that the connections to the dashboard need.
    _peers: Option<Peers>,
}

impl Leave {
    pub(super) async fn check(bundle: &Bundle, common: &Common) -> anyhow::Result<Self> {
        let (record, cluster) = (Record::load()?, &bundle.layout.cluster);
        let (mut secrets, mut dashboard, mut peers) = (Secrets::default(), None, None);
        for secret in [Secret::Sentinel, Secret::Admin] {
            read_text(secret.on_host())
                .ok()
                .map(|it| secrets.insert(secret, &it))
                .transpose()?;
        }
        let in_use = bundle.issue.in_use.as_ref();
        let mut former =
            Former::of(&record, &Installation::default(), &bundle.host, in_use).narrow()?;
        // This password is the first file that goes, when all else is done.
        let is_whole = secrets.get(Secret::Sentinel).is_some();
        if is_whole {
            let content = content_digest(&bundle.layout, &bundle.issue.files, &secrets)?;
            ensure!(
                bundle
                    .issue
                    .revision
                    .as_ref()
                    .is_some_and(|it| it.content == content)
                    && record.address == Some(bundle.host.address),
                "the bundle removes this host from another cluster than it has joined"
            );
            ensure!(
                bundle.issue.serial >= record.serial,
                "this host has used a newer bundle, so it is in the cluster again"
            );
        }
        if let Some(password) = secrets.get(Secret::Admin).filter(|_| is_whole) {
            peers = Some(Peers::new(bundle)?);
            let asked = Running::ask(cluster, password, common).await;
            let (running, connected) = asked.context("a dashboard must confirm the removal")?;
            super::decide::check_stored(bundle, running.description.as_deref())?;
            let is_unused =
                |all: BTreeSet<String>| all.iter().all(|it| !bundle.host.is_named(host_of(it)));
            ensure!(
                running.in_use.is_some_and(is_unused),
                "the records may still have servers of this host: run `apply` first"
            );
            dashboard = Some(connected);
        }
        former.files = record.files.keys().cloned().collect();
        former
            .files
            .sort_by_key(|it| *it != Secret::Sentinel.on_host());
        Ok(Self {
            former,
            record,
            dashboard,
            _peers: peers,
        })
    }

    pub(super) fn changes(&self) -> Vec<String> {
        let unmasked = self.record.masked.iter().map(|it| format!("unmask {it}"));
        self.former.changes().into_iter().chain(unmasked).collect()
    }

    pub(super) async fn run(&self, bundle: &Bundle) -> anyhow::Result<()> {
        self.former.stop(bundle, self.dashboard.as_ref()).await?;
        self.former.files.iter().try_for_each(|it| delete(it))?;
        for unit in &self.record.masked {
            systemctl(&["unmask", unit])?;
        }
        remove_file(record::FILE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::files::render;
    use crate::setup::layout::tests::{bundle, layout};

    #[test]
    fn a_server_ends_only_when_the_records_are_known_to_lack_it() {
        let (before, mut after) = (bundle(&layout(3), 1), bundle(&layout(3), 1));
        after.layout.wanted.groups.remove(&3);
        let [old, new] =
            [&before, &after].map(|it| render(&it.layout, &it.host, &it.secrets).unwrap());
        let record = Record::default().before_writing(&before, &old, &Default::default());
        let former = |in_use: Option<&str>| {
            let in_use = in_use.map(|it| BTreeSet::from([it.to_owned()]));
            Former::of(&record, &new, &after.host, in_use.as_ref())
        };
        for in_use in [None, Some("10.0.0.1:6380")] {
            assert!(former(in_use).changes().is_empty() && former(in_use).waiting == [6380]);
        }
        assert_eq!(
            former(Some("10.0.0.1:6379")).units,
            ["codis-server@6380.service"]
        );
        assert_eq!(
            Former::of(&record, &old, &before.host, None),
            Former::default()
        );
    }
}
