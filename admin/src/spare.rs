//! Which process a cluster can spare, and in which order. The chart's job and `restart` share
//! this. Nothing here does I/O.

use clap::ValueEnum;
use codis_core::addr::host_of;
use codis_core::api::{Finding, GroupStatus, HostStatus, Status};
use codis_topom::judge::NEWER_VERSION_CODE;

/// The kinds of processes, in the order of their restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    /// First, because each stop of a server takes an election.
    Sentinel,
    Replica,
    Master,
    Etcd,
    Dashboard,
    Proxy,
    /// The web page, and the follower of the backups.
    Other,
}

/// The words by which the judge names the lack of each kind that is no server.
const LACKS: [(Kind, &str); 4] = [
    (Kind::Sentinel, "running sentinels would"),
    (Kind::Etcd, "running members of the coordinator would"),
    (Kind::Dashboard, "running dashboards would"),
    (Kind::Proxy, "running proxies would"),
];

/// One process of a host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process<'a> {
    pub host: &'a str,
    pub kind: Kind,
    /// Of a server that is in one.
    pub group: Option<u32>,
    /// Its host has no other process, as in a pod.
    pub is_alone: bool,
}

impl Kind {
    pub(crate) const fn is_server(self) -> bool {
        matches!(self, Self::Replica | Self::Master)
    }
}

impl Process<'_> {
    /// Returns true for a master, and for the leading dashboard. Each restarts after its peers.
    pub(crate) fn leads(&self, status: &Status) -> bool {
        let is_own = |it: &&GroupStatus| self.is_alone || Some(it.id) == self.group;
        let groups = status.groups.iter().filter(is_own);
        let masters = groups
            .filter_map(|it| it.servers.first())
            .map(|it| &it.addr);
        let leader = (self.kind == Kind::Dashboard).then_some(&status.dashboard);
        masters.chain(leader).any(|it| host_of(it) == self.host)
    }

    /// Returns false for a harm that only another process of the host would cause.
    fn causes(&self, code: &str, harm: &str) -> bool {
        if self.is_alone {
            return true;
        } else if code == "unfit-master" {
            return self.kind == Kind::Master;
        } else if let Some((kind, _)) = LACKS.iter().find(|it| harm.contains(it.1)) {
            return *kind == self.kind;
        }
        let ids = harm.split("group ").skip(1).filter_map(|rest| {
            rest.split(|c: char| !c.is_ascii_digit())
                .next()?
                .parse::<u32>()
                .ok()
        });
        let ids = Vec::from_iter(ids);
        match self.group {
            Some(group) => ids.is_empty() || ids.contains(&group),
            None => ids.is_empty() && self.kind != Kind::Other,
        }
    }
}

/// Outdated records may lack a master, or a group that has slots.
pub(crate) fn check_records(status: &Status) -> Result<(), String> {
    let mut findings = status.findings.iter().flat_map(Finding::with_consequences);
    match findings.any(|it| it.code == "records-outdated") {
        true => Err("the records are outdated: see codis-admin status".to_owned()),
        false => Ok(()),
    }
}

/// Iterates over the codes and the texts of what the loss of a host would break. A replica that is
/// newer than its master is no harm, because the update of that master follows.
fn harms(host: &HostStatus) -> impl Iterator<Item = (&str, &String)> {
    let codes = host.if_lost_codes.iter().map(String::as_str);
    let all = codes.chain(std::iter::repeat("")).zip(&host.if_lost);
    all.filter(|(code, _)| *code != NEWER_VERSION_CODE)
}

/// Returns the kinds that are no servers, and of which some host has one that must not stop.
pub(crate) fn scarce_kinds(status: &Status) -> Vec<Kind> {
    let is_scarce = |words: &str| {
        status
            .hosts
            .iter()
            .flat_map(harms)
            .any(|it| it.1.contains(words))
    };
    Vec::from_iter(LACKS.iter().filter(|it| is_scarce(it.1)).map(|it| it.0))
}

/// Returns why the cluster needs a process. `status` is an error if there is none.
pub(crate) fn check_spare(
    process: Process<'_>,
    status: Result<&Status, &str>,
) -> Result<(), String> {
    let status = status.and_then(|it| match it.hosts.is_empty() {
        true => Err("no dashboard of this version leads"),
        false => Ok(it),
    });
    let status = match status {
        Err(_) if [Kind::Dashboard, Kind::Other].contains(&process.kind) => return Ok(()),
        status => status?,
    };
    check_records(status)?;
    let Some(host) = status.hosts.iter().find(|it| it.host == process.host) else {
        return Ok(());
    };
    if let Some((_, harm)) = harms(host).find(|it| process.causes(it.0, it.1)) {
        return Err(harm.clone());
    }
    let votes = status.sentinels.iter().filter(|it| it.health.state == "up");
    let (votes, quorum) = (votes.count(), status.quorum);
    match process.group.is_some() && !status.sentinels.is_empty() && votes < quorum {
        true => Err(format!(
            "{votes} sentinels answer, and its group needs {quorum}"
        )),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use codis_topom::judge::{self, Group, Product, Server};

    use super::*;

    #[test]
    fn each_harm_of_the_judge_keeps_only_the_process_that_causes_it() {
        let alone = || vec![judge::Process::new("a:1", true)];
        let group = |servers: &[&str]| Group {
            servers: servers.iter().map(|it| Server::in_sync(it)).collect(),
            is_used: true,
            ..Group::default()
        };
        let whole = Product {
            groups: [(1, group(&["b:1", "a:1"])), (12, group(&["a:2"]))].into(),
            ..Product::default()
        };
        let processes = [
            (Kind::Sentinel, None),
            (Kind::Etcd, None),
            (Kind::Dashboard, None),
            (Kind::Proxy, None),
            (Kind::Other, None),
            (Kind::Replica, Some(1)),
            (Kind::Master, Some(12)),
        ];
        for scarce in 0..4 {
            let mut before = whole.clone();
            let Product {
                sentinels,
                coordinators,
                dashboards,
                proxies,
                ..
            } = &mut before;
            *[sentinels, coordinators, dashboards, proxies][scarce] = alone();
            let mut after = before.clone();
            after.stop("a");
            let host = HostStatus {
                host: "a".to_owned(),
                if_lost: judge::harms(&before, &after)
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
                ..HostStatus::default()
            };
            let status = Status {
                hosts: vec![host],
                ..Status::default()
            };
            let needed = processes.into_iter().filter(|(kind, group)| {
                let process = Process {
                    host: "a",
                    kind: *kind,
                    group: *group,
                    is_alone: false,
                };
                check_spare(process, Ok(&status)).is_err()
            });
            assert_eq!(Vec::from_iter(needed), [processes[scarce], processes[6]]);
            assert_eq!(scarce_kinds(&status), [processes[scarce].0]);
        }
    }
}
