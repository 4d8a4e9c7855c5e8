//! The queue of sync actions, which make servers replicate their group's master.
//!
//! ```text
//! pending --stored--> syncing --accepted--> synced
//!                        |------refused---> synced_failed
//! ```
//!
//! `syncing` is stored before the command is sent. A dashboard that finds a server in `syncing` at
//! startup repeats the command, which is harmless. Several actions run at once, but only one per
//! group, because each full sync reads from the same master. A group with a promotion in progress
//! is skipped, and a hung server blocks only its own group.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::model::{ActionState, GroupServer, ServerAction};
use codis_core::time::Time;

use crate::Edit;
use crate::{Cluster, Refusal};

/// The delay after a failed write.
const RETRY: Duration = Duration::from_secs(5);

/// An action for the shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Store the step, then call [`SyncQueue::handle_stored`].
    Store(Step),
    /// Make `server` replicate `master`, then call [`SyncQueue::handle_ordered`]. Several may be in
    /// flight.
    Order {
        /// The server's address.
        server: String,
        /// `None` if the server is itself the master, and must stop replicating.
        master: Option<String>,
    },
}

/// A state change of one server's sync action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The server's address.
    pub server: String,
    /// The new state.
    pub state: ActionState,
}

impl Step {
    /// Returns the changes of the records, or a refusal if the action has changed meanwhile.
    pub(crate) fn edit(&self, cluster: &Cluster) -> Edit {
        let (group, at) = crate::edit::server(cluster, &self.server)?;
        let held = group.servers[at].action.state;
        let legal = match self.state {
            ActionState::Syncing => matches!(held, ActionState::Pending | ActionState::Syncing),
            ActionState::Synced | ActionState::SyncedFailed => held == ActionState::Syncing,
            ActionState::Nothing
            | ActionState::Pending
            | ActionState::Preparing
            | ActionState::Prepared
            | ActionState::Migrating
            | ActionState::Finished => false,
        };
        if !legal {
            return Err(Refusal::SyncState(self.server.clone()));
        }
        let action = ServerAction {
            index: 0,
            state: self.state,
        };
        Ok(vec![crate::edit::with_action(group, at, action)])
    }
}

/// The progress of one server's sync action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// `syncing` is being stored.
    Starting,
    /// The command is in flight.
    Ordering,
    /// Its outcome is being stored.
    Ending,
    /// The write failed; the action is retried at this time.
    Waiting { until: Time },
}

#[derive(Clone, Copy, Debug)]
struct Run {
    group: u32,
    stage: Stage,
}

/// Runs the sync actions. The queue itself is in the records.
#[derive(Debug)]
pub(crate) struct SyncQueue {
    parallel: usize,
    runs: BTreeMap<String, Run>,
    effects: VecDeque<Effect>,
}

impl SyncQueue {
    /// Creates a queue that runs up to `parallel` actions at a time, and at least one.
    pub(crate) fn new(parallel: usize) -> Self {
        Self {
            parallel: parallel.max(1),
            runs: BTreeMap::new(),
            effects: VecDeque::new(),
        }
    }

    /// Starts as many actions as the limit allows.
    pub(crate) fn handle_cluster(&mut self, now: Time, cluster: &Cluster) {
        self.handle_timeout(now);
        while self.runs.len() < self.parallel {
            let Some((group, server)) = self.next(cluster) else {
                return;
            };
            let run = Run {
                group,
                stage: Stage::Starting,
            };
            self.runs.insert(server.to_owned(), run);
            self.effects.push_back(Effect::Store(Step {
                server: server.to_owned(),
                state: ActionState::Syncing,
            }));
        }
    }

    /// Handles the result of a server's [`Effect::Store`].
    pub(crate) fn handle_stored(&mut self, now: Time, cluster: &Cluster, server: &str, ok: bool) {
        let Some(run) = self.runs.get_mut(server) else {
            return;
        };
        match (run.stage, ok) {
            (Stage::Starting, true) => {
                run.stage = Stage::Ordering;
                let master = cluster
                    .find_server(server)
                    .filter(|(_, at)| *at > 0)
                    .map(|(group, _)| group.servers[0].addr.clone());
                self.effects.push_back(Effect::Order {
                    server: server.to_owned(),
                    master,
                });
            }
            (Stage::Ending, true) => {
                self.runs.remove(server);
            }
            (Stage::Starting | Stage::Ending, false) => {
                run.stage = Stage::Waiting { until: now + RETRY };
            }
            (Stage::Ordering | Stage::Waiting { .. }, _) => {}
        }
    }

    /// Handles the result of a server's [`Effect::Order`].
    pub(crate) fn handle_ordered(&mut self, server: &str, ok: bool) {
        let Some(run) = self.runs.get_mut(server) else {
            return;
        };
        if run.stage != Stage::Ordering {
            return;
        }
        run.stage = Stage::Ending;
        let state = if ok {
            ActionState::Synced
        } else {
            ActionState::SyncedFailed
        };
        self.effects.push_back(Effect::Store(Step {
            server: server.to_owned(),
            state,
        }));
    }

    /// Makes the actions whose retry delay has elapsed eligible again.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        self.runs
            .retain(|_, run| !matches!(run.stage, Stage::Waiting { until } if until <= now));
    }

    /// Returns when [`SyncQueue::handle_timeout`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let until = |run: &Run| match run.stage {
            Stage::Waiting { until } => Some(until),
            Stage::Starting | Stage::Ordering | Stage::Ending => None,
        };
        self.runs.values().filter_map(until).min()
    }

    /// Returns the next effect.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the next action to run: one that was interrupted by a restart, else the one with the
    /// lowest index. Skips groups with a promotion or another action in progress.
    fn next<'a>(&self, cluster: &'a Cluster) -> Option<(u32, &'a str)> {
        let open = |server: &GroupServer| {
            matches!(
                server.action.state,
                ActionState::Pending | ActionState::Syncing
            )
        };
        cluster
            .groups()
            .filter(|group| group.promoting.state == ActionState::Nothing)
            .filter(|group| self.runs.values().all(|run| run.group != group.id))
            .flat_map(|group| group.servers.iter().map(move |server| (group.id, server)))
            .filter(|(_, server)| open(server) && !self.runs.contains_key(&server.addr))
            .min_by_key(|(_, server)| {
                (
                    server.action.state == ActionState::Pending,
                    server.action.index,
                )
            })
            .map(|(group, server)| (group, server.addr.as_str()))
    }
}

#[cfg(test)]
mod tests;
