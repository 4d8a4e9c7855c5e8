//! The subscriptions of one worker's clients, and the task that passes messages to them.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use codis_acl::Lost;
use codis_core::command::Channels;
use tokio::sync::{mpsc, oneshot};

use super::local::Local;
use super::signals::INVALIDATIONS;
use super::{Listening, Session};
use crate::data::reply::{self, Failure};
use crate::data::shared::pubsub::message::Message;
use crate::data::shared::pubsub::names::{Notification, Topic};
use crate::data::shared::pubsub::{Confirmation, Delivery, Order, Receipt, Tally};

/// Batches of messages that may wait for a worker.
const INBOX_LEN: usize = 16;

const TOO_MANY_CLIENTS: &str =
    "ERR max number of subscribers reached: use another proxy, or raise proxy_max_subscribers";
const TOO_MANY_NAMES: &str =
    "ERR too many subscriptions: their names exceed 256 MiB in this proxy; use another proxy";

/// The subscribers of one worker, by topic.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// The sessions that receive the messages of each topic, by id.
    receivers: RefCell<HashMap<Topic, BTreeMap<u64, Rc<Session>>>>,
    subscribers: RefCell<HashMap<u64, Subscriber>>,
    inbox: OnceCell<mpsc::Sender<Delivery>>,
    /// The number of the last gap.
    gaps: Cell<u64>,
}

/// A client that has a subscription, or waits for its first.
#[derive(Debug)]
struct Subscriber {
    session: Rc<Session>,
    /// What the hub counts for it, apart from a change in progress.
    topics: BTreeSet<Topic>,
    tally: Rc<Tally>,
    _listening: Listening,
}

impl Subscriber {
    /// Returns true if all its messages come from the proxy, so that it misses none when a master
    /// fails. It must stay then: some libraries never redirect to a new subscriber.
    fn only_gets_invalidations(&self) -> bool {
        let is_own = |it: &Topic| it.0 == Channels::Plain && it.1 == INVALIDATIONS;
        !self.topics.is_empty() && self.topics.iter().all(is_own)
    }
}

/// The name and the count of each confirmation.
pub(crate) type Confirmations = Vec<(Option<Bytes>, usize)>;

impl Subscriptions {
    fn stop_receiving(&self, id: u64, topics: &[Topic]) {
        let mut receivers = self.receivers.borrow_mut();
        for topic in topics {
            let Some(sessions) = receivers.get_mut(topic) else {
                continue;
            };
            sessions.remove(&id);
            if sessions.is_empty() {
                receivers.remove(topic);
            }
        }
    }

    /// Returns the number of messages that were queued.
    fn deliver(&self, message: &Message) -> usize {
        let receivers = self.receivers.borrow();
        let Some(sessions) = receivers.get(&message.topic) else {
            return 0;
        };
        let push = OnceCell::new();
        let event = Notification::parse(&message.channel, &message.payload);
        let mut count = 0;
        for session in sessions.values() {
            if event.is_some_and(|event| !session.sees_key(event.db, event.key)) {
                continue;
            }
            count += 1;
            session.push(if session.is_resp3() {
                push.get_or_init(|| [b">", &message.frame[1..]].concat().into())
            } else {
                &message.frame
            });
        }
        count
    }

    /// Closes some subscribers once they have read what was delivered.
    fn close(&self, is_closed: impl Fn(&Subscriber) -> bool) {
        let subscribers = self.subscribers.borrow();
        let closed = subscribers.values().filter(|it| is_closed(it));
        let closed: Vec<_> = closed.map(|it| it.session.clone()).collect();
        drop(subscribers);
        for session in closed {
            session.drop_subscriptions();
            session.leave();
        }
    }
}

impl Local {
    /// Closes all subscribers, because the proxy stops.
    pub(crate) fn close_subscribers(&self) {
        self.subscriptions.close(|_| true);
    }
}

async fn receive(local: Rc<Local>, mut inbox: mpsc::Receiver<Delivery>) {
    let subscriptions = &local.subscriptions;
    while let Some(delivery) = inbox.recv().await {
        local.tick();
        match delivery {
            Delivery::Messages(messages) => {
                let count: usize = messages.iter().map(|it| subscriptions.deliver(it)).sum();
                let delivered = &local.shared.pubsub.delivered;
                delivered.fetch_add(count as u64, Ordering::Relaxed);
                // The sessions write this batch before they get the next one.
                tokio::task::yield_now().await;
            }
            Delivery::Done(done, confirmation) => drop(done.send(confirmation)),
            Delivery::Gap(number) => {
                subscriptions.gaps.set(number);
                subscriptions.close(|it| !it.tally.is_empty() && !it.only_gets_invalidations());
            }
            Delivery::Revoked(id) => {
                subscriptions.close(|it| it.session.id == id && !it.only_gets_invalidations());
            }
        }
    }
}

impl Session {
    pub(super) fn has_subscriptions(&self) -> bool {
        let subscribers = self.local.subscriptions.subscribers.borrow();
        subscribers
            .get(&self.id)
            .is_some_and(|it| !it.tally.is_empty())
    }

    /// Subscribes to `names`. Messages are delivered from the moment at which this returns.
    pub(crate) async fn subscribe(
        self: &Rc<Self>,
        tally: &Rc<Tally>,
        kind: Channels,
        names: Vec<Bytes>,
    ) -> Result<Confirmations, Failure> {
        let (all, pubsub) = (&self.local.subscriptions, &self.local.shared.pubsub);
        let new = self.register(
            tally,
            names.iter().map(|name| (kind, name.clone())).collect(),
        )?;
        if !pubsub.reserve(&new) {
            self.unregister_if_idle();
            return Err(Failure::refused(reply::error(TOO_MANY_NAMES)));
        }
        pubsub.activate();
        let order = |receipt| Order::Subscribe {
            client: self.id,
            topics: new.clone(),
            receipt,
        };
        let (is_intact, refusal) = match self.change(order).await {
            Some(Confirmation::Answered { refusal, gaps }) => (gaps >= all.gaps.get(), refusal),
            Some(Confirmation::Rejected(error)) => {
                pubsub.release(&new);
                self.unregister_if_idle();
                return Err(Failure::refused(error));
            }
            None => (false, None),
        };
        let mut subscribers = all.subscribers.borrow_mut();
        let subscriber = subscribers.get_mut(&self.id);
        let Some(subscriber) = subscriber.filter(|_| is_intact && refusal.is_none()) else {
            drop(subscribers);
            self.release(new);
            self.unregister_if_idle();
            return Err(refusal.map_or_else(|| self.abandon(), Failure::refused));
        };
        let confirm = |name: Bytes| {
            let topic = (kind, name.clone());
            if subscriber.topics.insert(topic.clone()) {
                let mut receivers = all.receivers.borrow_mut();
                receivers
                    .entry(topic)
                    .or_default()
                    .insert(self.id, self.clone());
                tally.add(kind, 1);
            }
            (Some(name), tally.confirmed(kind))
        };
        Ok(names.into_iter().map(confirm).collect())
    }

    /// Unsubscribes from `names`, or from all of this kind if there are none. The messages that
    /// were published before are delivered first.
    pub(crate) async fn unsubscribe(
        &self,
        tally: &Tally,
        kind: Channels,
        names: Vec<Bytes>,
    ) -> Confirmations {
        let (confirmations, removed) = self.take_topics(tally, kind, names);
        if self.is_subscriber() {
            self.local.shared.pubsub.release(&removed);
            self.remove_and_wait(removed.clone()).await;
            self.local.subscriptions.stop_receiving(self.id, &removed);
            self.unregister_if_idle();
        }
        confirmations
    }

    /// Waits until the messages that were published so far have been delivered.
    pub(crate) async fn await_messages(&self) {
        self.remove_and_wait(Vec::new()).await;
    }

    async fn remove_and_wait(&self, topics: Vec<Topic>) {
        let order = |receipt| Order::Unsubscribe {
            topics,
            receipt: Some(receipt),
        };
        self.change(order).await;
    }

    /// Ends all subscriptions at once.
    pub(crate) fn drop_subscriptions(&self) {
        let all = &self.local.subscriptions;
        let Some(subscriber) = all.subscribers.borrow_mut().remove(&self.id) else {
            return;
        };
        let pubsub = &self.local.shared.pubsub;
        pubsub.clients.fetch_sub(1, Ordering::Relaxed);
        subscriber.tally.clear();
        let topics = Vec::from_iter(subscriber.topics);
        all.stop_receiving(self.id, &topics);
        self.release(topics);
    }

    /// Returns the place that the next request gets.
    pub(crate) fn next_place(&self) -> u64 {
        self.state.borrow().next
    }

    /// Returns true if the client has a subscription that new rules do not allow.
    pub(super) fn is_subscribed_to(&self, lost: &Lost) -> bool {
        let subscribers = self.local.subscriptions.subscribers.borrow();
        subscribers.get(&self.id).is_some_and(|subscriber| {
            let names = |are_patterns: bool| {
                let is_wanted = move |it: &&Topic| (it.0 == Channels::Pattern) == are_patterns;
                subscriber.topics.iter().filter(is_wanted).map(|it| &it.1)
            };
            lost.concerns(names(false), names(true))
        })
    }

    fn is_subscriber(&self) -> bool {
        let subscribers = self.local.subscriptions.subscribers.borrow();
        subscribers.contains_key(&self.id)
    }

    /// Counts the client as a subscriber. Returns those of `topics` that it does not have.
    fn register(
        self: &Rc<Self>,
        tally: &Rc<Tally>,
        topics: BTreeSet<Topic>,
    ) -> Result<Vec<Topic>, Failure> {
        if self.is_closed() {
            return Err(self.abandon());
        }
        let mut subscribers = self.local.subscriptions.subscribers.borrow_mut();
        if let Some(subscriber) = subscribers.get(&self.id) {
            return Ok(topics.difference(&subscriber.topics).cloned().collect());
        }
        let limit = self.local.settings.proxy_max_subscribers;
        let add = |count| (count < limit).then_some(count + 1);
        let clients = &self.local.shared.pubsub.clients;
        let counted = clients.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        counted.map_err(|_| Failure::refused(reply::error(TOO_MANY_CLIENTS)))?;
        let subscriber = Subscriber {
            session: self.clone(),
            topics: BTreeSet::new(),
            tally: tally.clone(),
            _listening: self.listen(),
        };
        subscribers.insert(self.id, subscriber);
        Ok(topics.into_iter().collect())
    }

    fn unregister_if_idle(&self) {
        let subscribers = self.local.subscriptions.subscribers.borrow();
        let is_idle = subscribers
            .get(&self.id)
            .is_some_and(|it| it.topics.is_empty());
        drop(subscribers);
        if is_idle {
            self.drop_subscriptions();
        }
    }

    /// Removes topics from the client's own set, and returns those that it had.
    fn take_topics(
        &self,
        tally: &Tally,
        kind: Channels,
        mut names: Vec<Bytes>,
    ) -> (Confirmations, Vec<Topic>) {
        let mut subscribers = self.local.subscriptions.subscribers.borrow_mut();
        let mut none = BTreeSet::new();
        let topics = subscribers
            .get_mut(&self.id)
            .map_or(&mut none, |it| &mut it.topics);
        if names.is_empty() {
            names.extend(
                topics
                    .iter()
                    .filter(|it| it.0 == kind)
                    .map(|it| it.1.clone()),
            );
        }
        if names.is_empty() {
            return (vec![(None, tally.confirmed(kind))], Vec::new());
        }
        let mut removed = Vec::new();
        let confirm = |name: Bytes| {
            if let Some(topic) = topics.take(&(kind, name.clone())) {
                tally.add(kind, -1);
                removed.push(topic);
            }
            (Some(name), tally.confirmed(kind))
        };
        (names.into_iter().map(confirm).collect(), removed)
    }

    /// Removes the client from the hub's counts, without waiting.
    fn release(&self, topics: Vec<Topic>) {
        let (pubsub, receipt) = (&self.local.shared.pubsub, None);
        pubsub.release(&topics);
        pubsub.send(Order::Unsubscribe { topics, receipt });
    }

    /// Closes a client whose subscription cannot be confirmed. Like any subscriber after a gap, it
    /// gets no reply, so that its library subscribes again.
    fn abandon(&self) -> Failure {
        self.kill();
        Failure::failed(reply::backend_failure("messages may be missing"))
    }

    /// Sends a change to the hub, and waits for it. Returns `None` if the hub has ended.
    async fn change(&self, order: impl FnOnce(Receipt) -> Order) -> Option<Confirmation> {
        let inbox = self.local.subscriptions.inbox.get_or_init(|| {
            let (sender, inbox) = mpsc::channel(INBOX_LEN);
            tokio::task::spawn_local(receive(self.local.clone(), inbox));
            sender
        });
        let (done, confirmation) = oneshot::channel();
        let inbox = inbox.clone();
        self.local
            .shared
            .pubsub
            .send(order(Receipt { inbox, done }));
        confirmation.await.ok()
    }
}
