//! Stops migrations to a group after a copy failed there in a way that a retry would repeat.
//!
//! Each retry at a full target would evict more of its keys, until the copy fits. So a stop lasts
//! until the operator changes the target's `maxmemory`, or cancels all migrations to its group.
//! Stops after an eviction are stored for the next leader; any other copy is harmless to retry
//! once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::model::ActionState;
use codis_transfer::{Obstacle, STOPPED};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use crate::term::context::Context;

/// How long a target may take to report its `maxmemory`.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The pause between two checks of the stopped groups.
const POLL: Duration = Duration::from_millis(100);
/// The pause after an error of the store.
const RETRY: Duration = Duration::from_secs(1);

/// Why no slot is copied to a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Stop {
    /// The error of its slots.
    reason: String,
    is_eviction: bool,
    /// The `maxmemory` of its master at the stop; `None` until the master has reported it.
    maxmemory: Option<u64>,
}

type ByGroup = BTreeMap<u32, Stop>;

/// The stops of one term.
#[derive(Debug)]
pub(crate) struct Stops {
    context: Arc<Context>,
    groups: Mutex<ByGroup>,
    added: Notify,
    /// The outcome of the last attempt to read the stored stops.
    loaded: watch::Sender<Option<Result<(), String>>>,
}

impl Stops {
    /// Starts the task that loads, stores and ends stops.
    pub(super) fn start(context: Arc<Context>) -> Arc<Self> {
        let stops = Arc::new(Self {
            context,
            groups: Mutex::default(),
            added: Notify::new(),
            loaded: watch::Sender::new(None),
        });
        stops.context.lease.spawn(stops.clone().run());
        stops
    }

    /// Fails, with the reason, if no slot may be copied to this master.
    pub(super) async fn check(&self, target: &str) -> Result<(), String> {
        let mut loaded = self.loaded.subscribe();
        let _sender_is_alive = loaded.wait_for(Option::is_some).await.is_ok();
        loaded.borrow().clone().transpose()?;
        let group = self.group_of(target);
        let groups = lock(&self.groups);
        let stop = group.and_then(|group| groups.get(&group));
        stop.map_or(Ok(()), |stop| Err(stop.reason.clone()))
    }

    /// Stops the copies to the group of a master until the operator acts.
    pub(super) fn add(&self, target: &str, obstacle: &Obstacle) {
        if let Some(group) = self.group_of(target) {
            lock(&self.groups).entry(group).or_insert_with(|| Stop {
                reason: describe(obstacle),
                is_eviction: matches!(obstacle, Obstacle::Evicted(_)),
                maxmemory: None,
            });
            self.added.notify_one();
        }
    }

    fn group_of(&self, server: &str) -> Option<u32> {
        let cluster = self.context.state.cluster();
        cluster.find_server(server).map(|(group, _)| group.id)
    }

    async fn run(self: Arc<Self>) {
        let mut stored = self.load().await;
        loop {
            self.store(&mut stored).await;
            let groups = lock(&self.groups).clone();
            if groups.is_empty() && stored.is_empty() {
                self.added.notified().await;
                continue;
            }
            for (group, stop) in groups {
                self.review(group, stop.maxmemory).await;
            }
            self.store(&mut stored).await;
            tokio::time::sleep(POLL).await;
        }
    }

    /// Adopts the stops of the previous leader, and returns the record.
    async fn load(&self) -> ByGroup {
        loop {
            match self.context.store.stopped_moves::<ByGroup>().await {
                Ok(stored) => {
                    if !self.context.settings.migration_allow_eviction {
                        lock(&self.groups).clone_from(&stored);
                    }
                    self.loaded.send_replace(Some(Ok(())));
                    return stored;
                }
                Err(error) => {
                    let why = format!("{error}: {}", error.cause);
                    self.loaded.send_replace(Some(Err(why)));
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    /// Writes the stops after evictions, if they differ from the record.
    async fn store(&self, stored: &mut ByGroup) {
        let mut current = lock(&self.groups).clone();
        current.retain(|_, stop| stop.is_eviction);
        if current == *stored {
            return;
        }
        let record = Some(&current).filter(|it| !it.is_empty());
        match self.context.store.put_stopped_moves(record).await {
            Ok(()) => *stored = current,
            Err(error) => {
                let cause = &error.cause;
                tracing::warn!(%error, cause, "cannot store stopped migrations; retrying");
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    /// Ends a stop if no migration to the group is left, or its `maxmemory` has changed.
    async fn review(&self, group: u32, before: Option<u64>) {
        let cluster = self.context.state.cluster();
        let mut actions = cluster.slots().iter().map(|slot| &slot.action);
        if !actions.any(|it| it.state != ActionState::Nothing && it.target_id == group) {
            lock(&self.groups).remove(&group);
            return;
        }
        let Some(now) = memory_limit(&self.context, cluster.master(group)).await else {
            return;
        };
        let mut groups = lock(&self.groups);
        if before.is_some_and(|before| before != now) {
            groups.remove(&group);
        } else if let Some(stop) = groups.get_mut(&group) {
            stop.maxmemory = Some(now);
        }
    }
}

/// Returns the error of a slot that cannot migrate, with the ways to continue.
pub(crate) fn describe(obstacle: &Obstacle) -> String {
    let advice = match obstacle {
        Obstacle::Evicted(_) | Obstacle::NoRoom { evicts: true, .. } => {
            "if it is a cache, set migration_allow_eviction in the dashboard's settings. Even \
             then, keys without a TTL must fit under a volatile policy. "
        }
        Obstacle::Caveat(caveat) => &format!(
            "`codis-admin slots accept {}` continues despite that. ",
            codis_core::escape::shell_word(&caveat.word())
        ),
        _ => "",
    };
    format!(
        "{STOPPED}: {obstacle}; {advice}`codis-admin slots cancel 0-1023` cancels all \
         migrations, and they can then be queued again"
    )
}

fn lock(groups: &Mutex<ByGroup>) -> MutexGuard<'_, ByGroup> {
    groups.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn memory_limit(context: &Context, server: &str) -> Option<u64> {
    let mut peer = context.connect(server, ANSWER_MAX).await.ok()?;
    peer.info().await.ok()?.get("maxmemory")?.parse().ok()
}
