//! The polls that spares and zones need.

use std::collections::BTreeMap;
use std::time::Instant;

use codis_core::addr::Addr;
use codis_core::applies::modules;
use codis_findings::CoordinatorMember;
use codis_runtime::peer::Info;
use codis_topom::placement::spares::{Poll, Server};

use super::aged::{FRESH_MAX, Failure, Outcome};
use super::{Polls, held};

/// The last poll of a server outside the groups.
#[derive(Debug)]
pub(super) struct Idle {
    outcome: Outcome<Server>,
    at: Instant,
}

fn down(failure: &Failure, heard: Instant) -> Poll {
    Poll::Down {
        silent_for: heard.elapsed(),
        error: match failure {
            Failure::TimedOut => None,
            Failure::Error(text) => Some(text.clone()),
        },
    }
}

impl Polls {
    /// Stores the outcome of the poll of a spare or a retired server.
    pub(crate) fn handle_idle(&self, addr: &str, outcome: Outcome<Server>) {
        let at = Instant::now();
        held(&self.idle).insert(addr.to_owned(), Idle { outcome, at });
    }

    /// Returns the current polls of the servers in the groups, and of those outside.
    pub(crate) fn of_all_servers(&self) -> BTreeMap<String, Poll> {
        let mut all = BTreeMap::new();
        for (addr, idle) in held(&self.idle).iter() {
            let poll = match &idle.outcome {
                Ok(_) if idle.at.elapsed() > FRESH_MAX => continue,
                Ok(server) => Poll::Up(server.clone().into()),
                Err(failure) => down(failure, idle.at),
            };
            all.insert(addr.clone(), poll);
        }
        let servers = held(&self.servers).clone();
        for (addr, info, at) in servers.answering() {
            if at.elapsed() <= FRESH_MAX {
                let server = read(self, info);
                all.insert(addr.clone(), Poll::Up(server.into()));
            }
        }
        for (addr, failure) in servers.failing() {
            all.extend(
                servers
                    .heard(addr)
                    .map(|it| (addr.clone(), down(failure, it))),
            );
        }
        all
    }

    /// Returns true if a server on this host, in a group or not, has failed its last poll.
    pub(crate) fn has_failing_server(&self, host: &str) -> bool {
        let is_there = |addr: &str| codis_core::addr::host_of(addr) == host;
        let is_failing = |(addr, it): (&String, &Idle)| is_there(addr) && it.outcome.is_err();
        let of_groups = held(&self.servers).failing().any(|it| is_there(it.0));
        of_groups || held(&self.idle).iter().any(is_failing)
    }

    /// Returns the members of the coordinator.
    pub(crate) fn coordinators(&self) -> Vec<CoordinatorMember> {
        held(&self.coordinators).clone()
    }

    /// Replaces them.
    pub(crate) fn set_coordinators(&self, members: Vec<CoordinatorMember>) {
        *held(&self.coordinators) = members;
    }
}

/// Reads a reply to `INFO`.
pub(crate) fn read(polls: &Polls, info: &Info) -> Server {
    let port = info.field("master_port").and_then(|it| it.parse().ok());
    let master = info.field("master_host").zip(port);
    let master = master.map(|(host, port)| Addr::new(host, port).to_string());
    let keyspace = info.text().split("# Keyspace").nth(1).unwrap_or_default();
    Server {
        follows: master.map(|it| polls.on_record(&it).unwrap_or(it)),
        modules: modules(info.text())
            .into_iter()
            .map(str::to_owned)
            .collect(),
        ..Server::read(|name| info.field(name), keyspace.contains(":keys="))
    }
}
