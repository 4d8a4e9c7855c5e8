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
use codis_core::command::Channels;
use codis_core::guard::gaps::{Outage, PROBE_PERIOD, stops_subscribers};
use codis_core::time::Time;
use codis_core::topology::PROMOTED_CHANNEL;
use tokio::sync::{mpsc, oneshot};

use super::connection::{Connection, Event, Reporter};
use super::links::{Change, Commands, Effect, LinkId, Links, outage_limit};
use super::peers::Peers;
use crate::data::backend::pool::Backends;
use crate::data::backend::retry;
use crate::data::reply;
use crate::data::routing::dispatch::Router;
use crate::data::shared::Shared;
use crate::data::shared::pubsub::message::{Frame, Message};
use crate::data::shared::pubsub::names::{self, Topic};
use crate::data::shared::pubsub::{Confirmation, Delivery, Order, Receipt};
use crate::data::stats::log_limit::LogLimit;

/// Reads of all links that may wait for the hub.
const EVENTS_MAX: usize = 16;
/// The different patterns of a proxy. Before Redis 7.2, each new pattern of a connection is
/// compared with all of its others.
const PATTERNS_MAX: usize = 16_384;
/// The pause before a refused end of subscriptions is repeated, in microseconds.
const LEFTOVER_PAUSE: u64 = 250_000;

/// What waits for the answers of the servers.
#[derive(Debug)]
enum Waiter {
    /// With the topics that have lost their last client.
    Change(Rc<[Topic]>, Option<Receipt>),
    Connect(oneshot::Sender<()>),
}

/// The state of the hub's task.
#[derive(Debug)]
pub(crate) struct Hub {
    shared: Arc<Shared>,
    backends: Rc<Backends>,
    links: Links,
    connections: HashMap<LinkId, Connection>,
    reports: mpsc::Sender<(LinkId, Event)>,
    waiters: HashMap<u64, Waiter>,
    /// The workers that have had a subscriber.
    inboxes: Vec<mpsc::Sender<Delivery>>,
    peers: Rc<Peers>,
    /// The servers whose failure has been logged.
    failed: HashSet<Arc<str>>,
    refusals: LogLimit,
    /// When the links are probed next, and the leases checked.
    probe_at: u64,
    /// The time without a lease that reads need.
    unleased: Outage,
    /// When to unsubscribe again from the topics that a busy server has kept.
    leftovers: Option<(u64, HashSet<Topic>)>,
}

impl Drop for Hub {
    fn drop(&mut self) {
        self.shared.pubsub.close();
    }
}

impl Hub {
    /// Runs the hub for as long as the worker lives.
    pub(crate) async fn run(router: Rc<Router>) {
        let (reports, mut events) = mpsc::channel(EVENTS_MAX);
        let shared = router.local.shared.clone();
        let mut hub = Self {
            shared: shared.clone(),
            backends: router.backends.clone(),
            links: Links::new(),
            connections: HashMap::new(),
            reports,
            waiters: HashMap::new(),
            inboxes: Vec::new(),
            peers: Rc::new(Peers::new(router)),
            failed: HashSet::new(),
            refusals: LogLimit::default(),
            probe_at: 0,
            unleased: Outage::default(),
            leftovers: None,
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
                    hub.handle_timeout().await;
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

    fn has_clients(&self) -> bool {
        self.shared.pubsub.clients.load(Ordering::Relaxed) > 0
    }

    fn poll_timeout(&self) -> Option<u64> {
        let is_watching = self.has_clients() || self.unleased != Outage::default();
        let probe = is_watching.then_some(self.probe_at);
        let links = self.links.poll_timeout(self.hold());
        let leftovers = self.leftovers.as_ref().map(|it| it.0);
        links.into_iter().chain(probe).chain(leftovers).min()
    }

    async fn handle_timeout(&mut self) {
        let now = self.now();
        self.links.handle_timeout(now, self.hold());
        if now >= self.probe_at {
            self.probe_at = now + PROBE_PERIOD.as_micros() as u64;
            self.probe(Time::from_millis(now / 1000)).await;
        }
        if let Some((_, topics)) = self.leftovers.take_if(|it| now >= it.0) {
            let counts = self.shared.pubsub.counts();
            let is_unused = |(kind, name): &Topic| counts.of(*kind, name).unwrap_or(0) == 0;
            let unused = topics.into_iter().filter(is_unused).collect();
            drop(counts);
            self.unsubscribe(unused, None);
        }
    }

    /// A link that carries no messages shows no failure, and a missing lease causes no event.
    async fn probe(&mut self, now: Time) {
        if !self.has_clients() {
            return self.unleased.end();
        }
        self.unsubscribe(Vec::new(), None);
        self.backends.local.tick();
        let unleased = self.backends.permits().find(|it| stops_subscribers(it.1));
        let limit = outage_limit(self.hold());
        if self.unleased.observe(now, unleased.is_some(), limit)
            && let Some((master, _)) = unleased
        {
            let address = self.backends.table.borrow().address(master).clone();
            self.report_gap(&address, "the proxy has no lease").await;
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
            Order::Subscribe {
                client,
                topics,
                receipt,
            } => self.subscribe(client, topics, receipt),
            Order::Unsubscribe { topics, receipt } => {
                let unused = self.uncount(topics);
                if receipt.is_some() || !unused.is_empty() {
                    self.unsubscribe(unused, receipt);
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

    fn subscribe(&mut self, client: u64, topics: Vec<Topic>, receipt: Receipt) {
        let mut counts = self.shared.pubsub.counts();
        let patterns = &counts.0[Channels::Pattern as usize];
        let is_new = |it: &&Topic| it.0 == Channels::Pattern && !patterns.contains_key(&it.1);
        if patterns.len() + topics.iter().filter(is_new).count() > PATTERNS_MAX {
            let refusal = reply::error(&format!(
                "ERR too many patterns: this proxy would have more than {PATTERNS_MAX} different \
                 ones; subscribe to channels, or use another proxy"
            ));
            return drop(receipt.done.send(Confirmation::Rejected(refusal)));
        }
        // Also for a known topic, so that each client receives a server's refusal.
        let commands = topics.iter().map(|it| (names::subscribe(it.0), &it.1[..]));
        let commands = Commands::new(commands);
        for (kind, name) in topics {
            *counts.0[kind as usize].entry(name).or_default() += 1;
        }
        drop(counts);
        if !self
            .inboxes
            .iter()
            .any(|it| it.same_channel(&receipt.inbox))
        {
            self.inboxes.push(receipt.inbox.clone());
        }
        let change = Change::Subscribe(client);
        let number = self.links.change(self.now(), &commands, change);
        let waiter = Waiter::Change(Rc::default(), Some(receipt));
        self.waiters.insert(number, waiter);
    }

    /// Counts one client less for each topic, and returns those without clients.
    fn uncount(&self, mut topics: Vec<Topic>) -> Vec<Topic> {
        let mut counts = self.shared.pubsub.counts();
        topics.retain(|(kind, name)| {
            let Some(count) = counts.0[*kind as usize].get_mut(name) else {
                return false;
            };
            *count = count.saturating_sub(1);
            *count == 0
        });
        topics
    }

    /// Without topics, this only waits for an answer of each server.
    fn unsubscribe(&mut self, unused: Vec<Topic>, receipt: Option<Receipt>) {
        let unused = Rc::<[Topic]>::from(unused);
        let commands = unused
            .iter()
            .map(|it| (names::unsubscribe(it.0), &it.1[..]));
        let (commands, change) = (Commands::new(commands), Change::Unsubscribe(unused.clone()));
        let number = self.links.change(self.now(), &commands, change);
        self.waiters.insert(number, Waiter::Change(unused, receipt));
    }

    fn handle_event(&mut self, id: LinkId, event: Event) {
        let Some(address) = self.connections.get(&id).map(|it| it.address.clone()) else {
            return;
        };
        let (now, backend) = (self.now(), &*address);
        match event {
            Event::Opened(greeting) => {
                self.failed.remove(backend);
                let subscribe = || subscriptions(&self.shared, self.peers.channel());
                self.links.opened(now, id, greeting, subscribe);
            }
            Event::Frames(frames) => {
                let lasting = |frame: &Frame| match frame {
                    Frame::Reply(error) => error.clone().filter(|it| retry::is_unsupported(it)),
                    Frame::Message(_) => None,
                };
                if let Some(error) = frames.iter().find_map(lasting)
                    && self.refusals.is_due()
                {
                    let error = String::from_utf8_lossy(&error);
                    let error = error.trim_end();
                    tracing::warn!(backend, error, "a server refuses a subscription");
                }
                self.links.received(now, id, frames);
            }
            Event::Lost(reason, ending) => {
                if self.failed.insert(address.clone()) {
                    tracing::info!(backend, reason, "no subscriber connection: reconnecting");
                }
                self.links.lost(now, id, ending);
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
                Effect::Send(id, commands) => {
                    self.connections.get(&id).inspect(|it| it.send(&commands));
                }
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
                Effect::Refused(Change::Subscribe(client)) => {
                    tracing::warn!(
                        client,
                        "a server has missed a confirmed subscription: closing"
                    );
                    for inbox in &self.inboxes {
                        let _ = inbox.send(Delivery::Revoked(client)).await;
                    }
                }
                Effect::Refused(Change::Unsubscribe(topics)) => {
                    let none = (self.now() + LEFTOVER_PAUSE, HashSet::new());
                    let (_, leftovers) = self.leftovers.get_or_insert(none);
                    leftovers.extend(topics.iter().cloned());
                }
            }
        }
        self.deliver(&mut messages).await;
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
                self.forget(&unused);
                if let Some(Receipt { inbox, done }) = receipt {
                    let gaps = self.shared.pubsub.gaps.load(Ordering::Relaxed);
                    let confirmation = Confirmation::Answered { refusal, gaps };
                    let _ = inbox.send(Delivery::Done(done, confirmation)).await;
                }
            }
            Some(Waiter::Connect(done)) => drop(done.send(())),
            None => {}
        }
    }

    /// Removes the topics that still have no client.
    fn forget(&self, unused: &[Topic]) {
        let mut counts = self.shared.pubsub.counts();
        for (kind, name) in unused {
            if counts.of(*kind, name) == Some(0) {
                counts.0[*kind as usize].remove(name);
            }
        }
    }
}

/// Returns the commands that subscribe a new connection. The marker of a promotion is last, so a
/// link that receives it has all other subscriptions.
fn subscriptions(shared: &Shared, answers: &str) -> Commands {
    let counts = shared.pubsub.counts();
    let of_clients = names::KINDS.into_iter().flat_map(|kind| {
        let used = counts.0[kind as usize].iter().filter(|(_, n)| **n > 0);
        used.map(move |(name, _)| (names::subscribe(kind), &name[..]))
    });
    let own = [names::SLOTS, answers, names::ASK, PROMOTED_CHANNEL];
    Commands::new(of_clients.chain(own.map(|channel| ("SUBSCRIBE", channel.as_bytes()))))
}
