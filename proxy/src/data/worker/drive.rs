//! The event loop of a worker.
//!
//! One task polls all sockets and runs each session and link that has an event. Requests collect in
//! the queues of links, and replies in the output of sessions. Replies are written at the end of a
//! round. Requests are written when another poll finds nothing new, or after a few polls. So all
//! requests that arrive together share one write to their backend. They wait for more only if that
//! is a master that syncs.

use std::time::Instant;

use rustix::event::epoll::Event;
use tokio::task::yield_now;

use super::alarm::Alarm;
use super::yields::Yields;
use crate::data::backend::pool::Backends;
use crate::data::net::poller::{self, PeerId, Ready};
use crate::data::net::unsafe_io::watch;
use crate::data::session::local::Local;

/// The most polls before the collected requests are written.
const POLLS_MAX: usize = 4;
/// After two rounds with at most this many events, a round polls only once: there is nothing to
/// batch, and another poll would only add latency.
const EVENTS_QUIET: usize = 1;

/// The state of the loop between rounds.
#[derive(Default)]
struct Driver {
    events: Vec<Event>,
    /// The previous round had nothing to batch.
    was_quiet: bool,
    yields: Yields,
}

/// Runs sessions and links for as long as the worker lives.
///
/// # Errors
/// The runtime cannot watch the poller.
pub(super) async fn run(backends: &Backends) -> std::io::Result<()> {
    let local = &backends.local;
    let sockets = watch(local.peers.poller.handle()?)?;
    let (mut driver, mut alarm) = (Driver::default(), Alarm::new()?);
    loop {
        if driver.round(local, backends) {
            yield_now().await;
            continue;
        }
        tokio::select! {
            ready = sockets.readable() => ready?.clear_ready(),
            () = local.ready_set.filled() => {}
            rung = alarm.wait(local.now(), local.ready_set.next_time()) => rung?,
        }
    }
}

impl Driver {
    /// Returns true if another round should follow at once.
    fn round(&mut self, local: &Local, backends: &Backends) -> bool {
        let (ready_set, peers) = (&local.ready_set, &local.peers);
        ready_set.driving.set(true);
        let mut more = false;
        let mut deferred = Vec::new();
        let mut seen = 0;
        for _ in 0..POLLS_MAX {
            local.tick();
            if let Err(error) = peers.poller.take(&mut self.events) {
                tracing::error!(%error, "epoll failed");
            }
            seen += self.events.len();
            for event in &self.events {
                let (id, ready) = poller::read(event);
                peers.run(id, ready);
            }
            run_ready_sessions(local, Some(&mut deferred));
            // In a quiet round, later events wake the worker.
            more = !(self.events.is_empty() || (self.was_quiet && seen <= EVENTS_QUIET));
            if !more {
                break;
            }
            if self.yields.after_poll(local.now(), self.events.len()) {
                let began = Instant::now();
                std::thread::yield_now();
                self.yields.took(began.elapsed().as_micros() as u64);
            }
        }
        for id in deferred {
            peers.run(id, Ready::default());
        }
        // A stall since the last poll must be detected before any request is written.
        local.tick();
        backends.ask_replicas();
        ready_set.add_due(local.now());
        for _ in 0..ready_set.links() {
            if let Some(id) = ready_set.take_link() {
                peers.run(id, Ready::default());
            }
        }
        run_ready_sessions(local, None);
        ready_set.driving.set(false);
        self.was_quiet = seen <= EVENTS_QUIET;
        more || ready_set.any()
    }
}

/// Runs each session in the ready set once. With `deferred`, a session that has only some of its
/// replies is added there instead: the rest is on its way, and one write costs less than two.
fn run_ready_sessions(local: &Local, mut deferred: Option<&mut Vec<PeerId>>) {
    for _ in 0..local.ready_set.sessions() {
        let Some(id) = local.ready_set.take_session() else {
            return;
        };
        match &mut deferred {
            Some(deferred) if local.peers.is_partly_answered(id) => deferred.push(id),
            Some(_) | None => local.peers.run(id, Ready::default()),
        }
    }
}
