//! The queue of operations that need the store's lock.
//!
//! The operations of one process are queued for one thread, which locks the store for each.
//! Processes wait in the kernel's queue for `queue.lck`, so that none starves. The first of them
//! then locks `data.lck`, which Codis 3.2 also locks, but without queueing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as blocking;
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::store_guard::StoreGuard;
use super::tree::Tree;
use super::{Error, gone};

/// How long an operation waits behind other operations and processes. This is far more than
/// contention costs, so a timeout means that the holder is stuck.
const TURN_WAIT_MAX: Duration = Duration::from_secs(60);
/// The capacity of the queue; further operations wait for a free place.
const WAITING_MAX: usize = 1024;

/// The queue of one process.
#[derive(Debug)]
pub(crate) struct OperationQueue {
    tree: Arc<Tree>,
    jobs: mpsc::Sender<Job>,
}

/// An operation on the locked store; it gets the error when the lock failed.
type Run = Box<dyn FnOnce(Result<StoreGuard<'_>, Error>) + Send>;

struct Job {
    /// Set by the caller when it times out or by the thread when it starts the job; the first one
    /// wins.
    claimed: Arc<AtomicBool>,
    run: Run,
}

impl OperationQueue {
    /// Starts the thread, which ends when this is dropped.
    pub(super) fn start(tree: Tree) -> std::io::Result<Self> {
        let tree = Arc::new(tree);
        let (jobs, mut waiting) = mpsc::channel::<Job>(WAITING_MAX);
        let theirs = tree.clone();
        thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || {
                while let Some(job) = waiting.blocking_recv() {
                    if job.claimed.load(Ordering::Relaxed) {
                        continue;
                    }
                    let entered = theirs.enter();
                    if !job.claimed.swap(true, Ordering::Relaxed) {
                        (job.run)(entered);
                    }
                }
            })?;
        Ok(Self { tree, jobs })
    }

    pub(crate) fn tree(&self) -> &Arc<Tree> {
        &self.tree
    }

    /// Runs `operation` with the store locked.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&StoreGuard<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (answer, mut answered) = oneshot::channel();
        let claimed = Arc::new(AtomicBool::new(false));
        let job = Job {
            claimed: claimed.clone(),
            run: Box::new(move |entered| {
                let _ = answer.send(entered.and_then(|locked| operation(&locked)));
            }),
        };
        let turn = async {
            self.jobs.send(job).await.map_err(|_| gone())?;
            (&mut answered).await.map_err(|_| gone())?
        };
        match tokio::time::timeout(TURN_WAIT_MAX, turn).await {
            Ok(outcome) => outcome,
            // The job has not started, and now never will.
            Err(_) if !claimed.swap(true, Ordering::Relaxed) => Err(self.tree.busy(TURN_WAIT_MAX)),
            Err(_) => answered.await.map_err(|_| gone())?,
        }
    }

    /// Like `run`, for a destructor: blocks for at most `wait_max`. After a timeout the operation
    /// still runs in its turn.
    pub(crate) fn run_soon(
        &self,
        wait_max: Duration,
        operation: impl FnOnce(&StoreGuard<'_>) + Send + 'static,
    ) {
        let (tell, done) = blocking::sync_channel(1);
        let job = Job {
            claimed: Arc::default(),
            run: Box::new(move |entered| {
                match entered {
                    Ok(locked) => operation(&locked),
                    Err(error) => {
                        tracing::warn!(%error, "cannot delete the record of a released lock")
                    }
                }
                let _ = tell.send(());
            }),
        };
        match self.jobs.try_send(job) {
            Ok(()) => drop(done.recv_timeout(wait_max)),
            Err(error) => tracing::warn!(%error, "cannot delete the record of a released lock"),
        }
    }
}
