//! The one task of a proxy that owns the links. It carries out the orders of workers and the
//! effects of `Links`, and passes messages to the workers.
//!
//! It waits when a worker's inbox is full, and the links stop reading when its own queue is. So a
//! flood of messages stays in the servers' output buffers, which have their own limit.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use codis_core::resp::encode_command;
use codis_core::topology::PROMOTED_CHANNEL;
use tokio::sync::{mpsc, oneshot};

use super::connection::{Connection, Event, Reporter};
use super::links::{Effect, LinkId, Links};
use super::peers::Peers;
use crate::data::routing::dispatch::Router;
use crate::data::shared::Shared;
use crate::data::shared::pubsub::message::{Frame, Message};
use crate::data::shared::pubsub::names::{self, Topic};
use crate::data::shared::pubsub::{Confirmation, Delivery, Order, Receipt};
use crate::data::stats::seldom::Seldom;

/// Reads of all links that may wait for the hub.
const EVENTS_MAX: usize = 16;

/// What waits for the answers of the servers.
#[derive(Debug)]
enum Waiter {
    /// With the topics that have lost their last client.
    Change(Vec<Topic>, Option<Receipt>),
    Connect(oneshot::Sender<()>),
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Hub {
    shared: Arc<Shared>,
    links: Links,
    connections: HashMap<LinkId, Connection>,
    reports: mpsc::Sender<(LinkId, Event)>,
    waiters: HashMap<u64, Waiter>,
    /// The workers that have had a subscriber.
    inboxes: Vec<mpsc::Sender<Delivery>>,
    peers: Rc<Peers>,
    /// The servers whose failure has been logged.
    failed: HashSet<Arc<str>>,
    refusals: Seldom,
    /// When idle links are probed next.
    probe_at: u64,
}

impl Drop for Hub {
    fn drop(&mut self) {
        self.shared.pubsub.close();
    }
}

impl Hub {
    /// Runs the hub for as long as the worker lives.
    pub async fn run(router: Rc<Router>) {
        let (reports, mut events) = mpsc::channel(EVENTS_MAX);
        let shared = router.local.shared.clone();
        let mut hub = Self {
            shared: shared.clone(),
            links: Links::new(),
            connections: HashMap::new(),
            reports,
            waiters: HashMap::new(),
            inboxes: Vec::new(),
            peers: Rc::new(Peers::new(router)),
            failed: HashSet::new(),
            refusals: Seldom::default(),
            probe_at: 0,
        };
        loop {
            let orders = shared.pubsub.take_orders();
            // After the orders were taken, so that each finds the table that its sender saw.
            hub.follow_table();
            hub.execute_effects().await;
            for order in orders {
                hub.handle_order(order);
                hub.execute_effects().await;
            }
            let due = hub.poll_timeout();
            let due_at = shared.origin + Duration::from_micros(due.unwrap_or(0));
            tokio::select! {
                Some((id, event)) = events.recv() => hub.handle_event(id, event),
                () = shared.pubsub.wake.notified() => {}
                () = tokio::time::sleep_until(due_at.into()), if due.is_some() => {
                    // After a stall of this thread, a server that seems silent may have answered.
                    tokio::task::yield_now().await;
                    for _ in 0..events.len() {
                        if let Ok((id, event)) = events.try_recv() {
                            hub.handle_event(id, event);
                        }
                    }
                    hub.handle_timeout();
                }
            }
        }
    }

    fn now(&self) -> u64 {
        self.shared.origin.elapsed().as_micros() as u64
    }

    fn hold(&self) -> u64 {
        self.shared.hold.duration().as_micros() as u64
    }

    fn probe_period(&self) -> Option<u64> {
        let period = self.shared.settings.backend_ping_period.duration();
        let has_clients = self.shared.pubsub.clients.load(Ordering::Relaxed) > 0;
        (has_clients && !period.is_zero()).then_some(period.as_micros() as u64)
    }

    fn poll_timeout(&self) -> Option<u64> {
        let probe = self.probe_period().map(|_| self.probe_at);
        let links = self.links.poll_timeout(self.hold());
        links.into_iter().chain(probe).min()
    }

    fn handle_timeout(&mut self) {
        let now = self.now();
        self.links.handle_timeout(now, self.hold());
        if let Some(period) = self.probe_period().filter(|_| now >= self.probe_at) {
            // A host that has restarted resets the connection only when it receives something.
            self.probe_at = now + period;
            self.links.change(now, &Bytes::new());
        }
    }

    fn follow_table(&mut self) {
        let table = self.shared.table.load();
        if self.shared.pubsub.is_active() && table.version != self.links.version() {
            self.links.set_table(self.now(), Arc::clone(&table));
        }
    }

    fn handle_order(&mut self, order: Order) {
        let now = self.now();
        match order {
            Order::Change {
                add,
                remove,
                receipt,
            } => {
                if let Some(Receipt { inbox, .. }) = &receipt
                    && !self.inboxes.iter().any(|it| it.same_channel(inbox))
                {
                    self.inboxes.push(inbox.clone());
                }
                let (commands, unused) = self.count(add, remove);
                if receipt.is_some() || !commands.is_empty() {
                    let number = self.links.change(now, &commands);
                    self.waiters.insert(number, Waiter::Change(unused, receipt));
                }
            }
            Order::Connect { candidates, done } => {
                if let Some((group, addresses)) = candidates {
                    self.links.add_candidates(now, group, &addresses);
                }
                let number = self.links.await_connects(now);
                self.waiters.insert(number, Waiter::Connect(done));
            }
            Order::Ask { question, answers } => self.peers.start(question, answers),
        }
    }

    /// Updates the counts. Returns the commands for the servers, and the topics without clients.
    fn count(&self, add: Vec<Topic>, mut remove: Vec<Topic>) -> (Bytes, Vec<Topic>) {
        let (mut counts, mut out) = (self.shared.pubsub.counts(), Vec::new());
        for (kind, name) in add {
            // Also for a known topic, so that each client receives a server's refusal.
            encode_command(&mut out, &[names::subscribe(kind).as_bytes(), &name]);
            *counts.0[kind as usize].entry(name).or_default() += 1;
        }
        remove.retain(|(kind, name)| {
            let Some(count) = counts.0[*kind as usize].get_mut(name) else {
                return false;
            };
            *count = count.saturating_sub(1);
            if *count == 0 {
                encode_command(&mut out, &[names::unsubscribe(*kind).as_bytes(), name]);
            }
            *count == 0
        });
        (out.into(), remove)
    }

    /// Returns the commands that subscribe a new connection. The marker of a promotion is last, so
    /// a link that receives it has all other subscriptions.
    fn subscriptions(&self) -> Vec<u8> {
        let (counts, mut out) = (self.shared.pubsub.counts(), Vec::new());
        for kind in names::KINDS {
            for (name, _) in counts.0[kind as usize].iter().filter(|(_, n)| **n > 0) {
                encode_command(&mut out, &[names::subscribe(kind).as_bytes(), name]);
            }
        }
        let own = [
            names::SLOTS,
            self.peers.channel(),
            names::ASK,
            PROMOTED_CHANNEL,
        ];
        for channel in own {
            encode_command(&mut out, &["SUBSCRIBE", channel]);
        }
        out
    }

    fn handle_event(&mut self, id: LinkId, event: Event) {
        let Some(address) = self.connections.get(&id).map(|it| it.address.clone()) else {
            return;
        };
        let (now, backend) = (self.now(), &*address);
        match event {
            Event::Opened { is_master } => {
                self.failed.remove(backend);
                self.links.opened(now, id, is_master);
            }
            Event::Frames(frames) => {
                if let Some(Frame::Error(error)) =
                    frames.iter().find(|it| matches!(it, Frame::Error(_)))
                    && self.refusals.is_due()
                {
                    let error = String::from_utf8_lossy(error);
                    let error = error.trim_end();
                    tracing::warn!(backend, error, "a server refuses a subscription");
                }
                self.links.received(now, id, frames);
            }
            Event::Lost(reason) => {
                if self.failed.insert(address.clone()) {
                    tracing::info!(backend, reason, "no subscriber connection: reconnecting");
                }
                self.links.lost(now, id);
            }
        }
    }

    async fn execute_effects(&mut self) {
        let mut messages = Vec::new();
        while let Some(effect) = self.links.poll_effect() {
            match effect {
                Effect::Connect(id, address, pause) => {
                    let (pause, settings) = (Duration::from_micros(pause), &self.shared.settings);
                    let reporter = Reporter(id, self.reports.clone());
                    let connection = Connection::start(address, pause, settings.clone(), reporter);
                    self.connections.insert(id, connection);
                }
                Effect::Close(id) => drop(self.connections.remove(&id)),
                Effect::Subscribe(id) => self.send(id, &self.subscriptions()),
                Effect::Send(id, commands) => self.send(id, &commands),
                Effect::Deliver(message) if self.peers.receive(&message) => {}
                Effect::Deliver(message) => messages.push(message),
                Effect::Gap(address, reason) => {
                    self.deliver(&mut messages).await;
                    self.report_gap(&address, reason).await;
                }
                Effect::Done(number, refusal) => {
                    self.deliver(&mut messages).await;
                    self.finish(number, refusal).await;
                }
            }
        }
        self.deliver(&mut messages).await;
    }

    fn send(&mut self, id: LinkId, commands: &[u8]) {
        let connection = self.connections.get(&id);
        if connection.is_some_and(|connection| !connection.send(commands)) {
            self.links.lost(self.now(), id);
        }
    }

    async fn deliver(&self, messages: &mut Vec<Message>) {
        if messages.is_empty() {
            return;
        }
        let messages: Arc<[Message]> = std::mem::take(messages).into();
        for inbox in &self.inboxes {
            // A worker that has ended has no subscribers.
            let _ = inbox.send(Delivery::Messages(messages.clone())).await;
        }
    }

    async fn report_gap(&self, backend: &str, reason: &str) {
        let subscribers = self.shared.pubsub.clients.load(Ordering::Relaxed);
        if subscribers == 0 {
            return;
        }
        tracing::warn!(
            backend,
            reason,
            subscribers,
            "messages of a master may be missing: closing the subscribers"
        );
        let gaps = self.shared.pubsub.gaps.fetch_add(1, Ordering::Relaxed) + 1;
        for inbox in &self.inboxes {
            let _ = inbox.send(Delivery::Gap(gaps)).await;
        }
    }

    async fn finish(&mut self, number: u64, refusal: Option<Bytes>) {
        match self.waiters.remove(&number) {
            Some(Waiter::Change(unused, receipt)) => {
                self.forget(unused);
                if let Some(Receipt { inbox, done }) = receipt {
                    let gaps = self.shared.pubsub.gaps.load(Ordering::Relaxed);
                    let confirmation = Confirmation { refusal, gaps };
                    let _ = inbox.send(Delivery::Done(done, confirmation)).await;
                }
            }
            Some(Waiter::Connect(done)) => drop(done.send(())),
            None => {}
        }
    }

    /// Removes the topics that still have no client.
    fn forget(&self, unused: Vec<Topic>) {
        let mut counts = self.shared.pubsub.counts();
        for (kind, name) in unused {
            if counts.of(kind, &name) == Some(0) {
                counts.0[kind as usize].remove(&name);
            }
        }
    }
}
