//! The copies of slot migrations between stock servers: their order, retries and batching.
//!
//! One task per source copies all slots that leave it. One scan of a server counts or deletes the
//! keys of all slots that are requested at the time. The caller supplies the records, the settings
//! and the wording of advice through [`Product`].

mod caveats;
mod confirmations;
mod copying;
mod source;
mod sweeps;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::copy::{Mark, Unconfirmed};
use codis_core::pins::Pins;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

use crate::caveats::Accepted;
use crate::error::Error;
use crate::fence::Names;
use crate::obstacle::Obstacle;
use crate::pace::Limits;
use crate::request::{Failure, Request};
use crate::sweep::Act;
use crate::witness::Witness;
use caveats::Caveats;
use confirmations::Confirmations;
pub use copying::Copying;
use source::Source;
use sweeps::Sweeps;

/// The pause between two checks of a group.
const POLL: Duration = Duration::from_millis(100);
const INTERRUPTED: &str = "copy interrupted; restarting";

/// The product whose slots migrate. Servers are identified by their addresses.
pub trait Product: Debug + Send + Sync + 'static {
    /// Starts a task that ends when this process may no longer change the product.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);
    /// Returns the status that the copies update.
    fn copying(&self) -> &Copying;
    /// Returns the current pins.
    fn pins(&self) -> Pins;
    /// Returns the current limits of a copy.
    fn limits(&self) -> Limits;
    /// Returns true if targets may evict keys to make room.
    fn allows_eviction(&self) -> bool;
    /// Returns the caveats that the operator has accepted.
    fn accepted(&self) -> Accepted;
    /// Returns the other servers in the group of a master.
    fn other_servers(&self, master: &str) -> Vec<String>;
    /// Returns the replicas that must have a copy before the group of a master may serve it.
    fn required_replicas(&self, master: &str) -> Vec<String>;
    /// Returns false if a master is on record, and its group owns no slot.
    fn serves_slots(&self, master: &str) -> bool;
    /// Returns false if a server is known to have no append-only file.
    fn may_have_aof(&self, server: &str) -> bool;
    /// Returns the number of slots that are to leave a master, if it is on record.
    fn leaving(&self, master: &str) -> Option<usize>;
    /// Returns the number of queued migrations that have not started.
    fn pending(&self) -> usize;
    /// Returns true if a migration of the slot is queued or in progress.
    fn is_migrating(&self, slot: SlotId) -> bool;
    /// Returns the reason why no slot may be copied to a target, if there is one.
    fn stop_reason(&self, target: &str) -> impl Future<Output = Option<String>> + Send;
    /// Records the obstacle that ended the running copies at a target.
    fn stop(&self, target: &str, obstacle: &Obstacle);
    /// Returns the slots whose keys must not be deleted at a server now, each with the reason.
    fn kept(
        &self,
        witness: &mut Witness,
        server: &str,
        slots: &BTreeSet<SlotId>,
    ) -> impl Future<Output = BTreeMap<SlotId, String>> + Send;
    /// Describes why the group of a master does not have a copy, and what to do.
    fn explain(&self, master: &str, unconfirmed: &Unconfirmed) -> String;
}

/// A call that concerns one slot.
#[derive(Clone, Copy, Debug)]
pub struct SlotCall {
    /// Later calls have higher numbers.
    pub number: u64,
    /// The slot.
    pub slot: SlotId,
}

/// Why the keys of a slot were not counted or deleted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SweepError {
    /// The keys must not be deleted yet, for the reason that [`Product::kept`] returned.
    #[error("{0}")]
    Kept(String),
    /// A newer call for the slot exists, or the task of the scan has ended.
    #[error("{INTERRUPTED}")]
    Interrupted,
    /// The scan failed.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// All copies of a product.
#[derive(Debug)]
pub struct Migrations<P> {
    shared: Arc<Shared<P>>,
    confirmations: Arc<Confirmations<P>>,
    sweeps: Arc<Sweeps<P>>,
    caveats: Caveats,
    /// The copies that a copier has made and follows.
    followed: Mutex<BTreeMap<SlotId, Followed>>,
    sources: Mutex<BTreeMap<String, Source>>,
    /// The number of the newest call for each slot.
    newest: Mutex<BTreeMap<SlotId, u64>>,
}

/// What all tasks use.
#[derive(Debug)]
struct Shared<P> {
    product: P,
    login: Login,
    names: Names,
}

#[derive(Debug)]
struct Followed {
    source: String,
    target: String,
    copied_at: Instant,
}

impl<P: Product> Migrations<P> {
    /// Starts without copies. `login` is that of all servers.
    pub fn new(product: P, login: Login, names: Names) -> Self {
        let shared = Arc::new(Shared {
            product,
            login,
            names,
        });
        Self {
            confirmations: Arc::new(Confirmations::new(shared.clone())),
            sweeps: Arc::new(Sweeps::new(shared.clone())),
            shared,
            caveats: Caveats::default(),
            followed: Mutex::default(),
            sources: Mutex::default(),
            newest: Mutex::default(),
        }
    }

    /// Copies and follows a slot, unless it is followed, and waits for the target's disk and
    /// replicas.
    ///
    /// # Errors
    /// The slot has no copy.
    pub async fn copy(&self, call: SlotCall, source: &str, target: &str) -> Result<(), Failure> {
        let followed = lock(&self.followed)
            .get(&call.slot)
            .filter(|it| it.source == source && it.target == target)
            .map(|it| it.copied_at);
        let copied_at = match followed {
            Some(copied_at) => copied_at,
            None => {
                self.follow(call, source, target).await?;
                let copied_at = Instant::now();
                // The copier sees only the caveats that arise while it follows the slot.
                let (servers, since) = ([source, target], Some(copied_at));
                (self.caveats.check(&self.shared, call.slot, servers, since)).await?;
                let followed = Followed {
                    source: source.to_owned(),
                    target: target.to_owned(),
                    copied_at,
                };
                self.if_newest(call, || lock(&self.followed).insert(call.slot, followed));
                copied_at
            }
        };
        self.confirmations.wait_for_disk(target, copied_at).await;
        self.confirmations.wait_for_replicas(target).await;
        Ok(())
    }

    /// Copies the last changes of a slot that no client writes. Returns the position that the
    /// target and its replicas have reached.
    ///
    /// # Errors
    /// The replicas are late, or the copy is lost.
    pub async fn complete(&self, call: SlotCall, source: &str) -> Result<Mark, Failure> {
        let source = lock(&self.sources).get(source).cloned();
        let slots = vec![call.slot];
        let request = |done| Request::Complete { slots, done };
        let reply = source
            .and_then(|source| self.if_newest(call, || source.send(request)))
            .ok_or_else(interrupted)?;
        reply.receive().await.ok_or_else(interrupted)??;
        lock(&self.followed).remove(&call.slot);
        let copying = self.shared.product.copying();
        copying.set_doubted(&[call.slot.get()], false);
        self.confirmations
            .take_mark(call.slot)
            .ok_or_else(interrupted)
    }

    /// Returns the number of keys that a server has in a slot.
    ///
    /// # Errors
    /// The scan failed or was interrupted.
    pub async fn count(&self, slot: SlotId, server: &str) -> Result<u64, SweepError> {
        self.sweeps.add(slot, server, Act::Count).await
    }

    /// Deletes the keys of a slot at a server that does not serve it.
    ///
    /// # Errors
    /// The keys are still needed, or the scan failed or was interrupted.
    pub async fn sweep(&self, call: SlotCall, server: &str) -> Result<(), SweepError> {
        // A copier that follows the slot would forward the deletion, or write the keys again.
        let replies = self.if_newest(call, || {
            lock(&self.followed).remove(&call.slot);
            let leave = |source: &Source| {
                let slots = vec![call.slot];
                source.send(|done| Request::Leave { slots, done })
            };
            lock(&self.sources).values().map(leave).collect::<Vec<_>>()
        });
        // After a newer call the keys may belong to a newer copy.
        for reply in replies.ok_or(SweepError::Interrupted)? {
            // A task that has ended follows no slot.
            let _ended = reply.receive().await;
        }
        self.sweeps.add(call.slot, server, Act::Delete).await?;
        Ok(())
    }

    async fn follow(&self, call: SlotCall, source: &str, target: &str) -> Result<(), Failure> {
        if let Some(reason) = self.shared.product.stop_reason(target).await {
            return Err(Failure::Lost(reason));
        }
        // The copier must not wait for this search, since it may hold other slots.
        let servers = [source, target];
        (self.caveats.check(&self.shared, call.slot, servers, None)).await?;
        let queued = self.shared.product.leaving(source);
        // An idle task may end at this moment; the second attempt starts a new one.
        for _ in 0..2 {
            let task = self.source(source);
            let request = |done| Request::Copy {
                slots: vec![call.slot],
                target: target.to_owned(),
                queued,
                done,
            };
            let Some(reply) = self.if_newest(call, || task.send(request)) else {
                break;
            };
            if let Some(outcome) = reply.receive().await {
                return outcome;
            }
        }
        Err(interrupted())
    }

    /// Runs `act` unless a newer call for the same slot exists: a cancelled call may still run, and
    /// must not undo the newer one.
    fn if_newest<T>(&self, call: SlotCall, act: impl FnOnce() -> T) -> Option<T> {
        let mut newest = lock(&self.newest);
        let newest = newest.entry(call.slot).or_default();
        if *newest > call.number {
            return None;
        }
        *newest = call.number;
        Some(act())
    }

    /// Returns the running task of a source, or starts one.
    fn source(&self, master: &str) -> Source {
        let mut sources = lock(&self.sources);
        if let Some(source) = sources.get(master).filter(|it| it.is_running()) {
            return source.clone();
        }
        let source = Source::start(&self.shared, master, self.confirmations.clone());
        sources.insert(master.to_owned(), source.clone());
        source
    }
}

fn interrupted() -> Failure {
    Failure::Lost(INTERRUPTED.to_owned())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
