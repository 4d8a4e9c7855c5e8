//! Decides which process restarts next, whether it may, and when it is back.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use anyhow::bail;
use codis_core::api::Code;
use codis_core::api::{Finding, GroupStatus, ServerStatus, Status};
use codis_core::applies::{Abilities, Defect};
use codis_topom::judge;

use crate::apply::cluster::Host;
use crate::dashboard::Dashboard;
use crate::setup::files::{DASHBOARD_UNIT, ETCD_UNIT, PROXY_UNIT, SENTINEL_UNIT};
use crate::spare::{self, Kind, Process};

/// What a leading dashboard shows.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub status: Status,
    /// By the address of each server.
    pub versions: BTreeMap<String, Abilities>,
}

/// A unit of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub host: String,
    pub unit: String,
    pub kind: Kind,
    /// The address of a server.
    pub addr: Option<String>,
    group: Option<u32>,
}

/// What the cluster must have again after a restart.
#[derive(Debug)]
pub(crate) struct Redundancy {
    /// By their descriptions.
    counts: BTreeMap<String, usize>,
    scarce: Vec<Kind>,
}

impl View {
    pub(crate) async fn read(dashboard: &Dashboard) -> anyhow::Result<Self> {
        let status = dashboard.leaders_status("processes").await?;
        let stats = dashboard.fresh_stats().await?;
        let version = |addr: &String| {
            let Abilities { version, .. } = judge::Server::polled(addr, &stats).abilities;
            (
                addr.clone(),
                Abilities {
                    version,
                    skipped: 0,
                },
            )
        };
        let versions = stats.group.stats.keys().map(version).collect();
        Ok(Self { status, versions })
    }

    pub(crate) fn findings(&self, code: Code) -> impl Iterator<Item = &Finding> {
        let all = self
            .status
            .findings
            .iter()
            .flat_map(Finding::with_consequences);
        all.filter(move |it| it.code == code.as_str())
    }

    /// Returns why the polls do not show yet what the cluster can bear.
    fn doubt(&self) -> Option<String> {
        let codes = [Code::Settling, Code::SentinelRejoining].into_iter();
        codes
            .flat_map(|it| self.findings(it))
            .next()
            .map(|it| it.summary.clone())
    }

    fn group_of(&self, member: &Member) -> Option<&GroupStatus> {
        self.status
            .groups
            .iter()
            .find(|it| Some(it.id) == member.group)
    }

    fn version(&self, addr: &str) -> Abilities {
        self.versions.get(addr).copied().unwrap_or_default()
    }
}

impl Member {
    /// Without a view, a server counts as a replica.
    pub(crate) fn of(host: &Host, unit: &str, view: Option<&View>) -> Self {
        let port = unit
            .strip_prefix("codis-server@")
            .and_then(|it| it.strip_suffix(".service"));
        let addr = port.map(|it| format!("{}:{it}", host.address));
        let is_own = |it: &ServerStatus| Some(&it.addr) == addr.as_ref();
        let group = view.and_then(|it| {
            it.status
                .groups
                .iter()
                .find(|it| it.servers.iter().any(is_own))
        });
        let kind = match unit {
            _ if group.is_some_and(|it| it.servers.first().is_some_and(is_own)) => Kind::Master,
            _ if addr.is_some() => Kind::Replica,
            SENTINEL_UNIT => Kind::Sentinel,
            DASHBOARD_UNIT => Kind::Dashboard,
            ETCD_UNIT => Kind::Etcd,
            PROXY_UNIT => Kind::Proxy,
            _ => Kind::Other,
        };
        Self {
            host: host.address.to_string(),
            unit: unit.to_owned(),
            kind,
            group: group.map(|it| it.id),
            addr,
        }
    }

    fn process(&self) -> Process<'_> {
        Process {
            host: &self.host,
            kind: self.kind,
            group: self.group,
            is_alone: false,
        }
    }
}

/// Returns the members in the order of their restarts.
pub(crate) fn ordered(members: impl Iterator<Item = Member>, view: Option<&View>) -> Vec<Member> {
    let mut members = Vec::from_iter(members);
    members.sort_by_key(|it| {
        (
            it.kind,
            view.is_some_and(|view| it.process().leads(&view.status)),
        )
    });
    members
}

pub(crate) fn first(members: impl Iterator<Item = Member>, view: Option<&View>) -> Option<Member> {
    ordered(members, view).into_iter().next()
}

/// Returns why a running process must wait, and an error if waiting cannot help. `installed` is
/// the version of Redis that a server would get.
pub(crate) fn permit(
    member: &Member,
    view: Result<&View, &str>,
    installed: Abilities,
) -> anyhow::Result<Result<(), String>> {
    let spare = spare::check_spare(member.process(), view.map(|it| &it.status));
    let Ok(view) = view else {
        return Ok(spare);
    };
    let doubt = view.doubt().filter(|_| member.kind != Kind::Other);
    let Some((group, addr)) = view.group_of(member).zip(member.addr.as_ref()) else {
        return Ok(spare.and(doubt.map_or(Ok(()), Err)));
    };
    check_versions(member, group, view, installed)?;
    // In a group that has no slots yet, the judge sees no harm.
    let mut others = group
        .servers
        .iter()
        .filter(|it| it.addr != *addr && it.health.state == "up");
    let is_saved = group.slots == 0 || others.any(|it| it.sync.is_none());
    let unsaved = (!is_saved).then(|| {
        format!(
            "no other server of group {} has all its data on disk",
            group.id
        )
    });
    Ok(spare.and(doubt.or(unsaved).map_or(Ok(()), Err)))
}

fn check_versions(
    member: &Member,
    group: &GroupStatus,
    view: &View,
    installed: Abilities,
) -> anyhow::Result<()> {
    let own = view.version(member.addr.as_deref().unwrap_or_default());
    let master = group
        .servers
        .first()
        .map(|it| view.version(&it.addr))
        .unwrap_or_default();
    if own.version == installed.version {
        return Ok(());
    } else if let Some(Defect::Version { replica, master }) = installed.defect(master) {
        bail!(
            "{replica} is installed here, which cannot follow {master} in group {}: install that \
             version again",
            group.id
        );
    }
    let replicas = view
        .status
        .groups
        .iter()
        .flat_map(|it| it.servers.iter().skip(1));
    let mut running = replicas.filter(|it| member.kind == Kind::Master && it.health.state == "up");
    match running.find(|it| view.version(&it.addr).defect(installed).is_some()) {
        Some(ServerStatus { addr, .. }) => bail!(
            "the replica {addr} must get the new version before any master: install it there, and \
             run `restart --up-to replica` on all hosts first"
        ),
        None => Ok(()),
    }
}

/// Returns the group of a master, and the replica that takes its place.
pub(crate) fn successor(member: &Member, view: &View) -> Option<(u32, String)> {
    let group = view
        .group_of(member)
        .filter(|_| member.kind == Kind::Master)?;
    let replicas = group.servers.iter().skip(1).filter(|it| it.sync.is_none());
    let best = replicas
        .filter(|it| it.replication == "in-sync")
        .min_by_key(|it| it.lag_bytes)?;
    Some((group.id, best.addr.clone()))
}

/// Returns the other servers that confirm the writes of a server's group.
pub(crate) fn other_copies(member: &Member, view: &View) -> Vec<String> {
    let servers = view.group_of(member).into_iter().flat_map(|it| &it.servers);
    let copies = servers.filter(|it| ["", "in-sync"].contains(&&*it.replication));
    let others =
        copies.filter(|it| it.health.state == "up" && member.addr.as_ref() != Some(&it.addr));
    others.map(|it| it.addr.clone()).collect()
}

impl Redundancy {
    pub(crate) fn of(View { status, .. }: &View) -> Self {
        let sentinels = status.sentinels.iter().filter(|it| it.health.state == "up");
        let proxies = status.proxies.iter().filter(|it| it.health.state == "up");
        let mut counts = BTreeMap::from([
            (
                "sentinels that answer".to_owned(),
                sentinels.clone().count(),
            ),
            (
                "monitors of the sentinels".to_owned(),
                sentinels.map(|it| it.groups).sum(),
            ),
            ("proxies that are online".to_owned(), proxies.count()),
        ]);
        for GroupStatus { id, servers, .. } in &status.groups {
            let complete = servers
                .iter()
                .filter(|it| it.health.state == "up" && it.sync.is_none());
            let copies = complete
                .clone()
                .filter(|it| ["", "in-sync", "replicating"].contains(&&*it.replication));
            counts.insert(format!("copies of group {id}"), copies.count());
            let members = complete.filter(|it| it.replication == "in-sync");
            counts.insert(format!("replicas in sync in group {id}"), members.count());
        }
        Self {
            counts,
            scarce: spare::scarce_kinds(status),
        }
    }

    /// Returns what the cluster lacks of this.
    pub(crate) fn lack(&self, view: &View) -> Option<String> {
        let now = Self::of(view);
        let fewer = self.counts.iter().find_map(|(what, before)| {
            let count = now.counts.get(what).filter(|it| *it < before)?;
            Some(format!("the cluster has {count} {what}, and had {before}"))
        });
        let scarce = now.scarce.iter().any(|it| !self.scarce.contains(it));
        let scarce = scarce.then(|| "the dashboard has not seen all processes again".to_owned());
        fewer.or(scarce).or(view.doubt())
    }
}
