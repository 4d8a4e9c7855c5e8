//! Batches the requests to count or delete keys, so that one scan of a server serves many slots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use codis_core::slot::SlotId;
use tokio::sync::oneshot;

use super::{POLL, Product, Shared, SweepError, lock};
use crate::sweep::{Act, sweep_pinned};
use crate::witness::Witness;

/// Requests within this time share one scan.
const GATHER: Duration = Duration::from_millis(50);
/// Outdated keys are deleted when no slot was added for this time, so that one scan serves all
/// slots that leave a server.
const SETTLED: Duration = Duration::from_secs(1);

/// The requests that wait for a scan. Each queue has a task.
#[derive(Debug)]
pub(super) struct Sweeps<P> {
    shared: Arc<Shared<P>>,
    queues: Mutex<BTreeMap<Job, Vec<Waiting>>>,
}

/// Identifies the requests that can share a scan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Job {
    server: String,
    act: Act,
}

#[derive(Debug)]
struct Waiting {
    slot: SlotId,
    /// Receives the number of keys in the slot.
    done: oneshot::Sender<Result<u64, SweepError>>,
}

impl<P: Product> Sweeps<P> {
    pub(super) fn new(shared: Arc<Shared<P>>) -> Self {
        let queues = Mutex::default();
        Self { shared, queues }
    }

    /// Adds a slot to the next scan of a server, and returns the number of its keys.
    pub(super) async fn add(
        self: &Arc<Self>,
        slot: SlotId,
        server: &str,
        act: Act,
    ) -> Result<u64, SweepError> {
        let (done, found) = oneshot::channel();
        let server = server.to_owned();
        let job = Job { server, act };
        let is_first = {
            let mut queues = lock(&self.queues);
            let is_first = !queues.contains_key(&job);
            let queue = queues.entry(job.clone()).or_default();
            queue.push(Waiting { slot, done });
            is_first
        };
        if is_first {
            self.shared.product.spawn(self.clone().run(job));
        }
        found.await.unwrap_or(Err(SweepError::Interrupted))
    }

    /// Scans a server until no slot is left, each time for all slots that were requested before.
    async fn run(self: Arc<Self>, job: Job) {
        let mut known = 0;
        let mut changed = Instant::now();
        loop {
            self.gather(&job).await;
            let slots: Vec<SlotId> = {
                let mut queues = lock(&self.queues);
                let waiting = queues.entry(job.clone()).or_default();
                // A cancelled call must not delete keys.
                waiting.retain(|it| !it.done.is_closed());
                if waiting.is_empty() {
                    queues.remove(&job);
                    return;
                }
                waiting.iter().map(|it| it.slot).collect()
            };
            if slots.len() != known {
                (known, changed) = (slots.len(), Instant::now());
            }
            // The next migration of a slot waits for its sweep.
            let is_urgent = slots.iter().any(|it| self.shared.product.is_migrating(*it));
            if job.act == Act::Delete && !is_urgent && changed.elapsed() < SETTLED {
                continue;
            }
            let waiting = lock(&self.queues).get_mut(&job).map(std::mem::take);
            self.scan(&job, waiting.unwrap_or_default()).await;
            known = 0;
        }
    }

    /// Waits for more slots, unless a count already has all that are queued.
    async fn gather(&self, job: &Job) {
        let pending = self.shared.product.pending();
        let waiting = lock(&self.queues).get(job).map_or(0, Vec::len);
        if job.act == Act::Delete || waiting < pending {
            tokio::time::sleep(GATHER).await;
        }
    }

    async fn scan(&self, job: &Job, mut waiting: Vec<Waiting>) {
        let (product, login) = (&self.shared.product, &self.shared.login);
        let (server, act) = (job.server.as_str(), job.act);
        let slots_of = |all: &[Waiting]| all.iter().map(|it| it.slot).collect();
        let (mut witness, name) = (Witness::new(login.clone()), self.shared.names.hold());
        let mut slots: BTreeSet<SlotId> = slots_of(&waiting);
        let mut kept = match act {
            Act::Count => BTreeMap::new(),
            Act::Delete => product.kept(&mut witness, server, &slots).await,
        };
        let found = loop {
            for Waiting { slot, done } in waiting.extract_if(.., |it| kept.contains_key(&it.slot)) {
                let _gone = done.send(Err(SweepError::Kept(kept[&slot].clone())));
            }
            slots = slots_of(&waiting);
            if slots.is_empty() {
                return;
            }
            // The new owner can lose a copy during the sweep, which then restarts without the slot.
            let watch = async {
                loop {
                    tokio::time::sleep(POLL).await;
                    let kept = product.kept(&mut witness, server, &slots).await;
                    if !kept.is_empty() {
                        return kept;
                    }
                }
            };
            let sweep = sweep_pinned((server, login), &name, &slots, || product.pins(), act);
            tokio::select! {
                found = sweep => break found,
                newly = watch, if act == Act::Delete => kept = newly,
            }
        };
        for Waiting { slot, done } in waiting {
            let found = found.as_ref().map(|it| it.get(&slot).copied().unwrap_or(0));
            let _gone = done.send(found.map_err(|error| error.clone().into()));
        }
    }
}
