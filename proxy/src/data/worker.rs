//! One thread of the data path: its event loop, its timers, and its reaction to the control side.

pub(crate) mod alarm;
mod drive;
pub(crate) mod sweep;
pub(crate) mod unsafe_memory;
mod yields;

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinHandle;

use self::sweep::Sweeper;
use crate::data::client::listen;
use crate::data::client::registry::Clients;
use crate::data::net::socket::Listener;
use crate::data::pubsub::Hub;
use crate::data::routing::dispatch::Router;
pub(crate) use crate::data::session::local::Local;
pub(crate) use crate::data::shared::Shared;

/// How often a stopping worker checks whether its sessions have ended.
const DRAIN_POLL: Duration = Duration::from_millis(20);

/// One worker.
#[derive(Debug)]
pub(crate) struct Worker {
    /// Its clock, counters and sockets.
    pub local: Rc<Local>,
    router: Rc<Router>,
    clients: Rc<Clients>,
}

impl Worker {
    /// Creates worker number `index`.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub(crate) fn new(shared: Arc<Shared>, index: usize) -> io::Result<Rc<Self>> {
        let local = Rc::new(Local::new(shared, index)?);
        let router = Router::new(local.clone());
        let version = router.backends.table.borrow().version;
        // It has nothing in flight for any slot that the table holds.
        local.port.drained.report(version, &Default::default());
        local.port.applied.store(version, Ordering::Release);
        local.shared.acknowledged.notify_waiters();
        Ok(Rc::new(Self {
            clients: Rc::new(Clients::new(router.clone())),
            router,
            local,
        }))
    }

    /// Serves the clients of `listeners` until the process stops.
    ///
    /// # Errors
    /// The runtime cannot watch sockets.
    pub(crate) async fn run(self: Rc<Self>, listeners: Vec<Listener>) -> io::Result<()> {
        let runtime = tokio::runtime::Handle::current();
        let _ = self.local.port.runtime.set(runtime.metrics());
        tokio::task::spawn_local(Sweeper::new(self.clients.clone()).run());
        if Arc::ptr_eq(&self.local.port, &self.local.shared.ports[0]) {
            tokio::task::spawn_local(Hub::run(self.router.clone()));
            tokio::task::spawn_local(self.router.backends.clone().copy_scripts());
            tokio::task::spawn_local(self.router.backends.clone().learn_offered_scripts());
        }
        tokio::task::spawn_local(self.clients.clone().answer_censuses());
        tokio::task::spawn_local(self.clients.clone().answer_drains());
        tokio::task::spawn_local(self.clients.clone().deliver_letters());
        let accept = |listener| listen::accept(self.clients.clone(), listener);
        let accepting: Vec<_> = listeners
            .into_iter()
            .map(|listener| tokio::task::spawn_local(accept(listener)))
            .collect();
        let served = tokio::select! {
            served = drive::run(&self.router.backends) => served,
            () = self.follow(accepting) => Ok(()),
        };
        self.local.peers.clear();
        served
    }

    /// Applies what the control side changes. Returns when the process stops and all sessions have
    /// ended; until then a failover still reaches the requests that wait.
    async fn follow(&self, accepting: Vec<JoinHandle<()>>) {
        let (shared, backends) = (&self.local.shared, &self.router.backends);
        let mut is_stopping = false;
        let is_accepting = || accepting.iter().any(|task| !task.is_finished());
        while !is_stopping || is_accepting() || !self.clients.is_empty() || self.router.has_jobs() {
            let woken = self.local.port.wake.notified();
            if is_stopping {
                let _ = tokio::time::timeout(DRAIN_POLL, woken).await;
                self.clients.close_quiet();
                self.local.close_subscribers();
            } else {
                woken.await;
            }
            self.local.tick();
            let next = shared.table.load_full();
            if next.version > backends.table.borrow().version {
                self.router.apply(next);
            }
            self.clients.apply_rules();
            self.clients.wake_largest();
            backends.check_fence();
            backends.check_leases();
            backends.check_write_ack();
            backends.changed.notify_waiters();
            if shared.stopping.load(Ordering::Relaxed) && !is_stopping {
                is_stopping = true;
                self.clients.closing.send_replace(true);
            }
        }
    }
}
