//! The polls on which replacements rely. Each reading starts the next round, so the machine always
//! decides on answers that are a second old or older.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::paths::monitored_group;
use codis_core::time::Time;
use codis_topom::dashboard::{Input, Reading};
use codis_topom::groups::admission::total_keys;
use codis_topom::placement::spares::{self, Poll, Polls};

use super::Process;
use super::routes::Route;
use super::sentinels::read;
use crate::plan::PRODUCT;
use crate::sabotage::Sabotage;
use crate::wire::{Answer, Body, SentinelCommand, Server, ServerAnswer, ServerCall};

/// How long a peer may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The age at which an answer is outdated.
const FRESH_MAX: Duration = Duration::from_secs(3);

/// By address, the last result of a poll, and the time of the last answer or the first failure.
pub(crate) type Cache = BTreeMap<String, (Answer, Time)>;

impl Process {
    /// Stores the result of a poll.
    pub(super) fn note_poll(&mut self, now: Time, peer: String, answer: Answer) {
        if let Some(cache) = &mut self.polls {
            let has_failed = matches!(answer, Answer::Nothing | Answer::Refused);
            let heard = cache.get(&peer).filter(|_| has_failed);
            let heard = heard.map_or(now, |it| it.1);
            cache.insert(peer, (answer, heard));
        }
    }

    /// Answers with the last polls, and starts the next ones.
    pub(super) fn read_polls(&mut self, now: Time, id: u64) -> Option<Input> {
        let (cache, cluster) = (self.polls.as_mut()?, &self.machine.view()?.cluster);
        let grouped = cluster.groups().flat_map(|it| &it.servers);
        let servers = grouped.map(|it| &it.addr).chain(cluster.placement().idle());
        for addr in servers {
            let (to, call) = (Server::of(addr)?, ServerCall::Describe);
            let body = Body::Server { to, call };
            self.routes.ask(Route::Poll(addr.clone()), ANSWER_MAX, body);
        }
        for addr in &cluster.sentinel().servers {
            let body = Body::Sentinel(addr.clone(), SentinelCommand::Masters);
            self.routes.ask(Route::Poll(addr.clone()), ANSWER_MAX, body);
        }
        let mut polls = polls(cache, now);
        if self.sabotage == Sabotage::OwnEyes {
            for monitor in polls.monitors.values_mut().flatten() {
                monitor.slaves.clear();
                monitor.master.remove("in-sync-set");
            }
        }
        Some(read(id, Reading::Polls(polls.into())))
    }
}

/// Returns the answers that are not outdated.
pub(crate) fn polls(cache: &Cache, now: Time) -> Polls {
    let mut polls = Polls {
        // The clocks of two dashboards differ by minutes.
        now: now.since_origin().as_secs() as i64,
        ..Polls::default()
    };
    for (addr, (answer, heard)) in cache {
        let silent_for = now.since(*heard);
        match answer {
            Answer::Nothing | Answer::Refused => {
                let error = (*answer == Answer::Refused).then(|| "refused".to_owned());
                let poll = Poll::Down { silent_for, error };
                polls.servers.insert(addr.clone(), poll);
            }
            _ if silent_for > FRESH_MAX => {}
            Answer::Server(ServerAnswer::Described(info, master)) => {
                let field = |name: &str| info.get(name).map(String::as_str);
                if field("master_sync_in_progress") == Some("1") {
                    polls.syncs.insert(addr.clone());
                }
                let server = spares::Server {
                    follows: master.as_ref().map(ToString::to_string),
                    ..spares::Server::read(field, total_keys(info) > 0)
                };
                polls.servers.insert(addr.clone(), Poll::Up(server.into()));
            }
            Answer::Monitors(_, monitors) => {
                for (name, monitor) in monitors {
                    let group = monitored_group(PRODUCT, name).unwrap_or_default();
                    let all = polls.monitors.entry(group).or_default();
                    all.push(monitor.clone());
                }
            }
            _ => {}
        }
    }
    polls
}
