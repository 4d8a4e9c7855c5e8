//! Unlisted replicas: servers that replicate a group's master but are not in the group, such as a
//! replica that was removed and left running, or one that was attached manually.
//!
//! A sentinel could promote such a server. The operator expects that it gets no role, and that its
//! data and replication are left alone; it may be a backup. So its replica priority is set to 0,
//! and nothing else changes. The previous priority is stored first, and restored when the server
//! joins a group or stops replicating this one.
//!
//! The sentinels may list a member of the group under another address than the records. So a server
//! is unlisted only if no member has its run id.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::model::Group;
use codis_core::time::Time;

use super::priorities::PRIORITY;
use super::{
    Audit, CALL_MAX, Job, Outcome, Results, Scope, ServerCall, ServerReport, Step, server_call,
};
use crate::Cluster;
use crate::edit::{self, Lent};

/// The pause for a server that did not answer or refused.
const RETRY: Duration = Duration::from_secs(30);

/// The servers of a group and its unlisted replicas.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    /// All known addresses of the group's servers.
    pub servers: BTreeSet<Addr>,
    /// The other replicas of its master that the sentinels list.
    pub unlisted: BTreeSet<Addr>,
}

/// The retry times of the unlisted replicas of all groups.
#[derive(Default)]
pub(crate) struct UnlistedReplicas {
    pauses: BTreeMap<String, Time>,
}

impl UnlistedReplicas {
    /// Returns a job for each new or known unlisted replica of a group that is due.
    pub(super) fn jobs(
        &self,
        cx: &Scope<'_>,
        group: u32,
        seen: &Seen,
    ) -> Vec<(String, Box<dyn Job>)> {
        let known = edit::lent(cx.cluster, group, Lent::Unlisted);
        let new = seen.unlisted.iter().map(ToString::to_string);
        let new = new.filter(|it| !known.contains_key(it) && cx.cluster.find_server(it).is_none());
        let all = new.chain(known.keys().cloned());
        let due = all.filter(|addr| self.pauses.get(addr).is_none_or(|until| *until <= cx.now));
        let job = |addr: String| -> (String, Box<dyn Job>) {
            let job = Shield {
                audit: Audit::own(format!("group/stray {group} {addr}")),
                group,
                had: known.get(&addr).copied(),
                addr: addr.clone(),
                seen: seen.clone(),
                stage: Stage::Start,
            };
            (addr, Box::new(job))
        };
        due.map(job).collect()
    }

    /// Handles the outcome of such a job.
    pub(super) fn handle(&mut self, now: Time, group: u32, addr: String, outcome: Outcome) {
        let Err(error) = outcome else {
            self.pauses.remove(&addr);
            return;
        };
        // A server that was stopped permanently fails each retry.
        if self.pauses.insert(addr.clone(), now + RETRY).is_some() {
            return;
        }
        tracing::warn!(
            group,
            server = addr,
            %error,
            "cannot change the replica priority of a server that replicates from the group's \
             master but is not in the group: the sentinels may promote it; stop it, run SLAVEOF \
             NO ONE there, or add it to the group"
        );
    }
}

enum Stage {
    Start,
    Identifying,
    /// The members are asked for their run ids; one may have restarted since its last poll.
    Comparing(ServerReport),
    Storing,
    Shielding,
    Restoring,
    Clearing,
}

/// Keeps the priority of one server at 0 while it is unlisted, and restores it afterwards.
struct Shield {
    audit: Audit,
    group: u32,
    addr: String,
    /// The stored previous priority.
    had: Option<u32>,
    seen: Seen,
    stage: Stage,
}

impl Shield {
    fn call(&mut self, stage: Stage, call: ServerCall) -> Step {
        self.stage = stage;
        Step::call(server_call(&self.audit, &self.addr, call))
    }

    fn identified(&mut self, cx: &Scope<'_>, report: ServerReport) -> Step {
        let (cluster, followed) = (cx.cluster, report.master.as_deref());
        let may_be_unlisted = match self.had {
            None => report.priority().unwrap_or(0) != 0,
            Some(_) => {
                cluster.has_sentinels()
                    && is_unlisted(cluster, self.group, &self.seen, &self.addr, followed)
            }
        };
        let members = cluster.group(self.group).into_iter();
        let members = members.flat_map(|group| &group.servers).map(|it| &it.addr);
        let members: Vec<&String> = members.collect();
        let is_member = report.on_record.as_ref();
        if !may_be_unlisted || is_member.is_some_and(|addr| members.contains(&addr)) {
            return self.release();
        }
        self.stage = Stage::Comparing(report);
        let ask = |addr: &String| server_call(&self.audit, addr, ServerCall::Info);
        Step::Call(CALL_MAX, members.into_iter().map(ask).collect())
    }

    fn shield(&mut self, cx: &Scope<'_>, priority: Option<u32>) -> Step {
        match (self.had, priority) {
            (_, Some(0)) | (None, None) => Step::End(Ok(())),
            (Some(_), _) => self.call(Stage::Shielding, ServerCall::Set(PRIORITY, 0)),
            (None, Some(priority)) => {
                self.stage = Stage::Storing;
                let (group, at) = (self.group, cx.date.to_owned());
                let had = [(self.addr.clone(), priority)].into();
                Step::store(&self.audit, move |it| {
                    edit::lend(it, group, Lent::Unlisted, &had, &at)
                })
            }
        }
    }

    fn release(&mut self) -> Step {
        match self.had {
            Some(had) => self.call(Stage::Restoring, ServerCall::Set(PRIORITY, had)),
            None => Step::End(Ok(())),
        }
    }

    fn advance(&mut self, cx: &Scope<'_>, results: Results) -> Result<Step, String> {
        let group = self.group;
        Ok(match std::mem::replace(&mut self.stage, Stage::Start) {
            Stage::Start => self.call(Stage::Identifying, ServerCall::Identify),
            Stage::Identifying => self.identified(cx, results.server()?),
            Stage::Comparing(report) => {
                let run_id = report.info.get("run_id");
                let mut members = results.servers().flatten();
                if members.any(|it| run_id.is_some() && it.info.get("run_id") == run_id) {
                    return Ok(self.release());
                }
                self.shield(cx, report.priority())
            }
            Stage::Storing => {
                results.outcome()?;
                self.call(Stage::Shielding, ServerCall::Set(PRIORITY, 0))
            }
            Stage::Shielding => {
                results.outcome()?;
                if self.had.is_none() {
                    tracing::warn!(
                        group,
                        server = self.addr,
                        "a server that is not in the group replicates from its master: its replica \
                         priority is 0, so that no sentinel promotes it, until it is added or \
                         stops replicating"
                    );
                }
                Step::End(Ok(()))
            }
            Stage::Restoring => {
                results.outcome()?;
                self.stage = Stage::Clearing;
                let (servers, at) = ([self.addr.clone()], cx.date.to_owned());
                Step::store(&self.audit, move |it| {
                    edit::give_back(it, group, Lent::Unlisted, &servers, &at)
                })
            }
            Stage::Clearing => {
                results.outcome()?;
                tracing::info!(group, server = self.addr, "replica priority restored");
                Step::End(Ok(()))
            }
        })
    }
}

impl Job for Shield {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let step = self.advance(cx, results);
        step.unwrap_or_else(|error| Step::End(Err(error)))
    }
}

/// Returns true if a server is still unlisted. It may replicate an old master until the sentinels
/// have reconfigured it.
fn is_unlisted(
    cluster: &Cluster,
    group: u32,
    seen: &Seen,
    addr: &str,
    followed: Option<&str>,
) -> bool {
    let number: Option<Addr> = addr.parse().ok();
    let is_in = |set: &BTreeSet<Addr>| number.as_ref().is_some_and(|addr| set.contains(addr));
    if cluster.find_server(addr).is_some() || is_in(&seen.servers) {
        return false;
    }
    let follows = |group: &Group| {
        let mut servers = group.servers.iter();
        servers.any(|server| Some(server.addr.as_str()) == followed)
    };
    is_in(&seen.unlisted) || cluster.group(group).is_ok_and(follows)
}

#[cfg(test)]
mod tests {
    use codis_core::model::GroupServer;

    use super::*;
    use crate::Records;

    #[test]
    fn a_server_is_unlisted_until_it_joins_or_stops_replicating_the_group() {
        let cluster = |servers: &[&str]| {
            let server = |addr: &&str| GroupServer {
                addr: (*addr).to_owned(),
                ..GroupServer::default()
            };
            let group = Group {
                id: 1,
                servers: servers.iter().map(server).collect(),
                ..Group::default()
            };
            let groups = vec![group];
            Cluster::load(Records {
                groups,
                ..Records::default()
            })
        };
        let set = |addrs: &[&str]| addrs.iter().map(|addr| addr.parse().unwrap()).collect();
        let at = |host: &str| Some(format!("{host}:1"));
        let is_unlisted =
            |cluster: &Cluster, group, seen: &Seen, addr, followed: &Option<String>| {
                is_unlisted(cluster, group, seen, addr, followed.as_deref())
            };
        let seen = |servers: &[&str], unlisted: &[&str]| Seen {
            servers: set(servers),
            unlisted: set(unlisted),
        };
        let two = cluster(&["10.0.0.1:1", "10.0.0.2:1"]);
        let replica = "10.0.0.9:1";
        let follows = seen(&["10.0.0.1:1"], &[replica]);
        assert!(is_unlisted(&two, 1, &follows, replica, &at("10.0.0.1")));
        let unseen = seen(&["10.0.0.1:1"], &[]);
        assert!(
            is_unlisted(&two, 1, &unseen, replica, &at("10.0.0.2")),
            "the old master"
        );
        assert!(!is_unlisted(&two, 1, &unseen, replica, &at("10.0.0.7")));
        assert!(!is_unlisted(&two, 1, &unseen, replica, &None));
        let joined = cluster(&["10.0.0.1:1", replica]);
        assert!(!is_unlisted(&joined, 1, &unseen, replica, &at("10.0.0.1")));
        let by_name = seen(&["10.0.0.1:1", replica], &[]);
        assert!(!is_unlisted(&two, 1, &by_name, replica, &at("10.0.0.1")));
        let names = cluster(&["redis-1:1"]);
        assert!(is_unlisted(&names, 1, &follows, replica, &at("10.0.0.1")));
    }
}
