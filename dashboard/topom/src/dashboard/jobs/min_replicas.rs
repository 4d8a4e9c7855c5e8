//! Sets `min-replicas-to-write` on the servers while `proxy_write_ack` requires replicas.
//!
//! A master without enough replicas then refuses a write instead of executing one that cannot be
//! confirmed. This also covers writes that bypass the proxies, such as those to an old master that
//! is cut off. All servers of a group get the setting, so it is in force after a promotion. The
//! previous value is stored first, and restored when replicas are no longer required.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::sickness::REFUSING_REPLICAS;
use codis_core::time::Time;
use codis_core::write_ack::WriteAck;

use super::{
    Audit, Job, Outcome, Query, Reading, Results, Scope, ServerCall, Step, UNEXPECTED, server_call,
};
use crate::Cluster;
use crate::edit::{self, Lent};
use crate::sentinels::write_ack;

/// The name of the setting that all versions accept.
const NAME: &str = "min-slaves-to-write";
/// The pause between two checks for new and restarted servers.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The pause for a server that did not answer or refused.
const RETRY: Duration = Duration::from_secs(10);

/// A server and the value that it should have.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Duty {
    group: u32,
    addr: String,
    /// The minimum value.
    needed: u32,
    /// The value before the dashboard changed it.
    had: Option<u32>,
}

enum State {
    Asleep,
    /// The run ids are read, to find the servers to configure.
    Choosing,
    /// These servers are configured, since this time.
    Configuring(Vec<Duty>, Time),
    /// The run ids of these configured servers are read.
    Noting(Vec<String>),
}

pub(super) struct MinReplicas {
    /// The mode in the settings.
    file: Option<WriteAck>,
    needed: u32,
    state: State,
    /// The run id of each configured server. A later manual change of that process is kept.
    settled: BTreeMap<String, String>,
    pauses: BTreeMap<String, Time>,
}

impl MinReplicas {
    pub(super) const fn new(file: Option<WriteAck>) -> Self {
        Self {
            file,
            needed: 0,
            state: State::Asleep,
            settled: BTreeMap::new(),
            pauses: BTreeMap::new(),
        }
    }

    fn duties(&mut self, cx: &Scope<'_>) -> Vec<Duty> {
        let needed = write_ack::mode(cx.cluster, self.file).replicas().into();
        if std::mem::replace(&mut self.needed, needed) != needed {
            self.settled.clear();
        }
        self.pauses.retain(|_, until| *until > cx.now);
        let mut duties = duties(cx.cluster, needed);
        duties.retain(|duty| !self.pauses.contains_key(&duty.addr));
        duties
    }
}

impl Job for MinReplicas {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match std::mem::replace(&mut self.state, State::Asleep) {
            State::Asleep => {
                if !self.duties(cx).is_empty() {
                    self.state = State::Choosing;
                    return Step::query(Query::RunIds);
                }
            }
            State::Choosing => {
                let (run_ids, mut duties) = (run_ids(results), self.duties(cx));
                duties.retain(|duty| {
                    let run_id = run_ids.get(&duty.addr);
                    run_id.is_none() || self.settled.get(&duty.addr) != run_id
                });
                if !duties.is_empty() {
                    let jobs = duties.iter().cloned().map(Configure::job).collect();
                    self.state = State::Configuring(duties, cx.now);
                    return Step::Run(jobs);
                }
            }
            State::Configuring(duties, since) => {
                let mut done = Vec::new();
                for (duty, outcome) in duties.into_iter().zip(results.outcomes()) {
                    let Err(error) = outcome else {
                        done.push(duty.addr);
                        continue;
                    };
                    let (group, server) = (duty.group, &duty.addr);
                    tracing::warn!(group, server, %error, "cannot set {NAME} for proxy_write_ack");
                    self.pauses.insert(duty.addr, since + RETRY);
                }
                self.state = State::Noting(done);
                return Step::query(Query::RunIds);
            }
            State::Noting(done) => {
                let mut run_ids = run_ids(results);
                for addr in done {
                    match run_ids.remove(&addr) {
                        Some(run_id) => self.settled.insert(addr, run_id),
                        None => self.settled.remove(&addr),
                    };
                }
            }
        }
        Step::Sleep(cx.now.next_beat(CHECK_EVERY))
    }
}

fn run_ids(results: Results) -> BTreeMap<String, String> {
    let Ok(Reading::RunIds(run_ids)) = results.reading() else {
        return BTreeMap::new();
    };
    run_ids
}

/// Returns the servers that need the setting, and those whose previous value must be restored.
fn duties(cluster: &Cluster, needed: u32) -> Vec<Duty> {
    let mut duties = Vec::new();
    for group in cluster.groups() {
        let mut lent = edit::lent(cluster, group.id, Lent::MinReplicas);
        let mut add = |addr: String, needed, had| {
            duties.push(Duty {
                group: group.id,
                addr,
                needed,
                had,
            });
        };
        for server in &group.servers {
            let had = lent.remove(&server.addr);
            if needed > 0 || had.is_some() {
                add(server.addr.clone(), needed, had);
            }
        }
        let is_elsewhere = |addr: &str| needed > 0 && cluster.find_server(addr).is_some();
        for (addr, had) in lent.into_iter().filter(|(addr, _)| !is_elsewhere(addr)) {
            add(addr, 0, Some(had));
        }
    }
    duties
}

enum Stage {
    Start,
    Reading,
    /// The previous value is stored; this is the new one.
    Storing(u32),
    Setting,
    /// The previous value is removed from the records; this is the outcome at the server.
    Clearing(Outcome),
}

/// Configures one server.
struct Configure {
    duty: Duty,
    audit: Audit,
    stage: Stage,
}

impl Configure {
    fn job(duty: Duty) -> Box<dyn Job> {
        let audit = Audit::own(format!("group/min-replicas {} {}", duty.group, duty.addr));
        let stage = Stage::Start;
        Box::new(Self { duty, audit, stage })
    }

    fn call(&mut self, stage: Stage, call: ServerCall) -> Step {
        self.stage = stage;
        Step::call(server_call(&self.audit, &self.duty.addr, call))
    }

    fn compare(&mut self, cx: &Scope<'_>, present: u32) -> Step {
        if present >= REFUSING_REPLICAS {
            let why = "the server uses that setting to refuse writes on its nearly full disk";
            return self.finish(cx, Err(why.to_owned()));
        }
        let wanted = self.duty.needed.max(self.duty.had.unwrap_or(present));
        if wanted == present {
            return self.finish(cx, Ok(()));
        }
        if self.duty.had.is_some() {
            return self.call(Stage::Setting, ServerCall::Set(NAME, wanted));
        }
        self.stage = Stage::Storing(wanted);
        let (group, at) = (self.duty.group, cx.date.to_owned());
        let had = [(self.duty.addr.clone(), present)].into();
        Step::store(&self.audit, move |it| {
            edit::lend(it, group, Lent::MinReplicas, &had, &at)
        })
    }

    /// Clears the record of a restored value. A server that left the product gets one attempt.
    fn finish(&mut self, cx: &Scope<'_>, outcome: Outcome) -> Step {
        let has_left = cx.cluster.find_server(&self.duty.addr).is_none();
        if self.duty.needed > 0 || (outcome.is_err() && !has_left) {
            return Step::End(outcome);
        }
        self.stage = Stage::Clearing(outcome);
        let (group, servers) = (self.duty.group, [self.duty.addr.clone()]);
        let at = cx.date.to_owned();
        Step::store(&self.audit, move |it| {
            edit::give_back(it, group, Lent::MinReplicas, &servers, &at)
        })
    }
}

impl Job for Configure {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match (
            std::mem::replace(&mut self.stage, Stage::Start),
            results.reading(),
        ) {
            (Stage::Start, _) => self.call(Stage::Reading, ServerCall::Get(NAME)),
            (Stage::Clearing(outcome), stored) => Step::End(stored.and(outcome)),
            (_, Err(error)) => self.finish(cx, Err(error)),
            (Stage::Reading, Ok(Reading::Setting(present))) => self.compare(cx, present),
            (Stage::Reading, Ok(_)) => self.finish(cx, Err(UNEXPECTED.to_owned())),
            (Stage::Storing(wanted), Ok(_)) => {
                self.call(Stage::Setting, ServerCall::Set(NAME, wanted))
            }
            (Stage::Setting, Ok(_)) => self.finish(cx, Ok(())),
        }
    }
}

#[cfg(test)]
mod tests {
    use codis_core::model::{Group, GroupServer};
    use codis_core::records::GroupTopology;

    use super::*;
    use crate::Records;

    #[test]
    fn members_need_it_and_removed_servers_get_their_value_back() {
        let server = |addr: &str| GroupServer {
            addr: addr.to_owned(),
            ..GroupServer::default()
        };
        let group = |id, servers| Group {
            id,
            servers,
            ..Group::default()
        };
        let groups = vec![group(1, vec![server("a:1"), server("b:1")])];
        let topologies = vec![GroupTopology {
            group_id: 1,
            min_replicas: [("b:1".to_owned(), 0), ("c:1".to_owned(), 2)].into(),
            ..GroupTopology::default()
        }];
        let cluster = |groups| {
            Cluster::load(Records {
                groups,
                topologies: topologies.clone(),
                ..Records::default()
            })
        };
        let duty = |addr: &str, needed, had| Duty {
            group: 1,
            addr: addr.to_owned(),
            needed,
            had,
        };
        let alone = cluster(groups.clone());
        let (new, old) = (duty("a:1", 1, None), duty("b:1", 1, Some(0)));
        let left = duty("c:1", 0, Some(2));
        assert_eq!(duties(&alone, 1), [new.clone(), old.clone(), left.clone()]);
        assert_eq!(duties(&alone, 0), [duty("b:1", 0, Some(0)), left.clone()]);

        let moved = cluster([groups, vec![group(2, vec![server("c:1")])]].concat());
        let in_two = Duty {
            group: 2,
            ..duty("c:1", 1, None)
        };
        assert_eq!(duties(&moved, 1), [new, old, in_two]);
        assert_eq!(duties(&moved, 0), [duty("b:1", 0, Some(0)), left]);
    }
}
