//! Reattaches servers that missed the command to replicate a new master.
//!
//! A promotion without sentinels marks each server that it could not reconfigure `synced_failed`:
//! the old master that died, or a replica that was down. When such a server answers again, a sync
//! action is queued for it. Other servers are left alone, because a sync deletes their keys. If the
//! product has sentinels, they reattach servers.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::backoff::Backoff;
use codis_core::model::ActionState;
use codis_core::time::Time;

use super::{Audit, Job, Results, Scope, ServerCall, Step, server_call};
use crate::{Cluster, edit};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The range of the pauses between two sync actions for one server.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(300);

enum State {
    Asleep,
    /// The polls of these servers are read. Each is paired with its group's master.
    Reading(Vec<(String, String)>),
    Queueing,
}

pub(crate) struct Reattach {
    seed: u64,
    state: State,
    /// The earliest time of the next sync action, by server.
    pauses: BTreeMap<String, (Backoff, Time)>,
    due: Vec<String>,
}

impl Reattach {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            seed,
            state: State::Asleep,
            pauses: BTreeMap::new(),
            due: Vec::new(),
        }
    }

    fn consider(&mut self, now: Time, addr: String, master: &str, followed: Option<&str>) {
        // The command may have succeeded after all. One more action then clears the mark.
        if followed == Some(master) && self.pauses.contains_key(&addr) {
            return;
        }
        let first = (Backoff::new(RETRY_MIN, RETRY_MAX, self.seed), now);
        let (backoff, until) = self.pauses.entry(addr.clone()).or_insert(first);
        if *until > now {
            return;
        }
        *until = now + backoff.next_delay();
        tracing::info!(
            server = addr,
            master,
            "server answers again; making it replicate its master"
        );
        self.due.insert(0, addr);
    }
}

impl Job for Reattach {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match std::mem::replace(&mut self.state, State::Asleep) {
            State::Asleep => {
                self.pauses
                    .retain(|addr, _| cx.cluster.find_server(addr).is_some());
                let missed = missed(cx.cluster);
                let read = |(addr, _): &(String, String)| {
                    server_call(&audit(addr), addr, ServerCall::LastInfo)
                };
                if !missed.is_empty() {
                    let calls = missed.iter().map(read).collect();
                    self.state = State::Reading(missed);
                    return Step::Call(CHECK_EVERY, calls);
                }
            }
            State::Reading(asked) => {
                let missed = missed(cx.cluster);
                for (pair, report) in asked.into_iter().zip(results.servers()) {
                    if let (true, Ok(report)) = (missed.contains(&pair), report) {
                        self.consider(cx.now, pair.0, &pair.1, report.master.as_deref());
                    }
                }
            }
            State::Queueing => {
                if let Err(error) = results.outcome() {
                    tracing::warn!(%error, "sync action not queued");
                }
            }
        }
        let Some(addr) = self.due.pop() else {
            return Step::Sleep(cx.now.next_beat(CHECK_EVERY));
        };
        self.state = State::Queueing;
        Step::store(&audit(&addr), move |it| edit::create_sync(it, &addr))
    }
}

fn audit(addr: &str) -> Audit {
    Audit::own(format!("group/reattach {addr}"))
}

/// Returns the servers that missed a command, each with the master that it should replicate.
fn missed(cluster: &Cluster) -> Vec<(String, String)> {
    if cluster.has_sentinels() {
        return Vec::new();
    }
    let quiet = cluster
        .groups()
        .filter(|group| group.promoting.state == ActionState::Nothing);
    let servers = quiet.flat_map(|group| {
        let master = cluster.master(group.id);
        let others = group.servers.iter().skip(1);
        others.map(move |server| (server, master))
    });
    servers
        .filter(|(server, _)| server.action.state == ActionState::SyncedFailed)
        .map(|(server, master)| (server.addr.clone(), master.to_owned()))
        .collect()
}
