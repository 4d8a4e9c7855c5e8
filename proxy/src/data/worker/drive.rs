//! What runs the sessions and links of a worker.
//!
//! One task takes what is ready from the [`Poller`](crate::data::net::poller::Poller), and runs each session
//! and link that has an event. Requests gather in the queues of links, replies in the output of
//! sessions; replies leave at the end of a round, requests when a further look at the sockets
//! finds nothing more to gather, or after a few rounds. So a request pays for a write to its
//! backend together with all others that came with it, and no one waits for a timer.

use std::rc::Rc;
use std::time::Instant;

use rustix::event::epoll::Event;
use tokio::task::yield_now;

use super::yields::Yields;
use crate::data::backend::link::Link;
use crate::data::client::io::{Io, Next};
use crate::data::net::poller::{self, PeerId, Ready};
use crate::data::net::unsafe_io::watch;
use crate::data::worker::Worker;

/// Looks at the sockets before requests that have gathered leave.
const LOOKS_MAX: usize = 4;
/// Events of a round that are not worth a further look, if the round before had no more either: a
/// worker with so little to do has nothing to gather, and the look would only add to the latency.
const EVENTS_QUIET: usize = 1;

/// What a [`PeerId`] stands for.
#[derive(Debug)]
pub(crate) enum Peer {
    /// A client.
    Session(Box<Io>),
    /// A backend.
    Link(Box<Link>),
}

impl Worker {
    /// Runs sessions and links for as long as the worker lives.
    ///
    /// # Errors
    /// The runtime cannot watch the poller.
    pub(crate) async fn drive(self: Rc<Self>) -> std::io::Result<()> {
        let sockets = watch(self.poller.handle()?)?;
        let mut events = Vec::new();
        let (mut quiet, mut yields) = (false, Yields::default());
        loop {
            if self.round(&mut events, &mut quiet, &mut yields) {
                yield_now().await;
                continue;
            }
            tokio::select! {
                ready = sockets.readable() => ready?.clear_ready(),
                () = self.local.ready_set.filled() => {}
            }
        }
    }

    /// Gives whether there may be more to do at once. `quiet` is whether the rounds before had
    /// nothing to gather.
    fn round(
        self: &Rc<Self>,
        events: &mut Vec<Event>,
        quiet: &mut bool,
        yields: &mut Yields,
    ) -> bool {
        let ready_set = &self.local.ready_set;
        ready_set.driving.set(true);
        let mut more = false;
        let mut late = Vec::new();
        let mut seen = 0;
        for _ in 0..LOOKS_MAX {
            self.local.tick();
            if let Err(error) = self.poller.take(events) {
                tracing::error!(%error, "epoll failed");
            }
            more = !events.is_empty();
            seen += events.len();
            for event in &*events {
                let (id, ready) = poller::read(event);
                self.give_turn(id, ready);
            }
            self.run_ready_sessions(Some(&mut late));
            if *quiet && seen <= EVENTS_QUIET {
                // What comes from now on wakes the worker.
                more = false;
            }
            if !more {
                break;
            }
            if yields.after_look(self.local.now(), events.len()) {
                let began = Instant::now();
                std::thread::yield_now();
                yields.took(began.elapsed().as_micros() as u64);
            }
        }
        for id in late {
            self.give_turn(id, Ready::default());
        }
        // A stop since the last look must be seen before anything leaves.
        self.local.tick();
        self.ask_replicas();
        for _ in 0..ready_set.links() {
            if let Some(id) = ready_set.take_link() {
                self.give_turn(id, Ready::default());
            }
        }
        self.run_ready_sessions(None);
        ready_set.driving.set(false);
        *quiet = seen <= EVENTS_QUIET;
        more || ready_set.any()
    }

    /// Every session in the ready set, once. Those with only a part of their replies are put off
    /// to the end of the round when there is one: the rest is on its way, and one write costs as
    /// much as the other.
    fn run_ready_sessions(self: &Rc<Self>, mut late: Option<&mut Vec<PeerId>>) {
        let ready_set = &self.local.ready_set;
        for _ in 0..ready_set.sessions() {
            let Some(id) = ready_set.take_session() else {
                return;
            };
            match &mut late {
                Some(late) if self.is_partly_answered(id) => late.push(id),
                Some(_) | None => self.give_turn(id, Ready::default()),
            }
        }
    }

    fn is_partly_answered(&self, id: PeerId) -> bool {
        match self.peers.borrow().get(id) {
            Some(Some(Peer::Session(io))) => io.session.is_partly_answered(),
            _ => false,
        }
    }

    /// Takes a peer out of its place, runs it, and puts it back.
    fn give_turn(self: &Rc<Self>, id: PeerId, ready: Ready) {
        let peer = self.peers.borrow_mut().get_mut(id).and_then(Option::take);
        let (peer, next) = match peer {
            Some(Peer::Session(mut io)) => {
                let next = io.turn(ready);
                (Peer::Session(io), next)
            }
            Some(Peer::Link(mut link)) => {
                let next = link.turn(ready);
                (Peer::Link(link), next)
            }
            None => return,
        };
        if next == Next::Wait {
            if let Some(slot) = self.peers.borrow_mut().get_mut(id) {
                *slot = Some(peer);
            }
            return;
        }
        self.peers.borrow_mut().remove(id);
        match peer {
            Peer::Session(io) => io.end(next),
            Peer::Link(link) => link.end(),
        }
    }
}
