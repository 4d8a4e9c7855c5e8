//! The handle through which workers and the control side reach the pub/sub hub.
//!
//! The hub runs on the first worker. Orders wait here for it. Their number is bounded by their
//! senders: a client or a fill waits for its order before it sends another, and questions have a
//! limit of their own.

pub(crate) mod message;
pub(crate) mod names;
pub(crate) mod pace;
pub(crate) mod publication;

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use codis_core::command::Channels;
use codis_core::glob;
use tokio::sync::{Notify, mpsc, oneshot};

use self::message::Message;
use self::names::Topic;
use self::publication::Publication;
use super::lines::Plea;
use crate::data::reply;

/// The memory that the names of all subscriptions of a proxy may take.
pub(crate) const TOPICS_BYTES_MAX: usize = 256 * 1024 * 1024;
/// What a subscription takes beside its name.
const TOPIC_OVERHEAD_BYTES: usize = 128;
/// A question is a message too, so a longer list is divided: see [`portions`].
const QUESTION_BYTES: usize = 256 * 1024;

/// The queue of orders for the hub, and the figures of pub/sub.
#[derive(Debug, Default)]
pub struct PubSub {
    orders: Mutex<Orders>,
    pub(crate) wake: Notify,
    /// The hub keeps links to the masters.
    is_active: AtomicBool,
    counts: Mutex<Counts>,
    /// Clients that have a subscription, or wait for their first.
    pub(crate) clients: AtomicUsize,
    topic_bytes: AtomicUsize,
    /// Messages that were queued for clients.
    pub(crate) delivered: AtomicU64,
    /// How often subscribers were closed because messages may be missing.
    pub(crate) gaps: AtomicU64,
    /// Held while a very large message is published.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    pub(crate) pace: pace::Pace,
}

#[derive(Debug, Default)]
struct Orders {
    queue: Vec<Order>,
    is_closed: bool,
}

/// Something for the hub to do.
#[derive(Debug)]
pub(crate) enum Order {
    /// One more client for each topic. The receipt is sent when the masters have the change.
    Subscribe {
        client: u64,
        topics: Vec<Topic>,
        receipt: Receipt,
    },
    /// One client less for each topic.
    Unsubscribe {
        topics: Vec<Topic>,
        receipt: Option<Receipt>,
    },
    /// Subscribes at the masters of the current table, and at these replicas of a group.
    Connect {
        candidates: Option<(u32, Vec<String>)>,
        done: oneshot::Sender<()>,
    },
    /// Asks the other proxies.
    Ask {
        question: Question,
        answers: oneshot::Sender<Result<Answers, Bytes>>,
    },
}

/// Where the outcome of a change goes: through the worker's inbox, behind all earlier messages.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub inbox: mpsc::Sender<Delivery>,
    pub done: oneshot::Sender<Confirmation>,
}

/// The outcome of a change.
#[derive(Debug)]
pub(crate) enum Confirmation {
    /// The hub has counted the change.
    Answered {
        /// A server's error reply.
        refusal: Option<Bytes>,
        /// [`Totals::gaps`] at that moment.
        gaps: u64,
    },
    /// It exceeds a limit, and has not been counted.
    Rejected(Bytes),
}

/// What the hub sends to a worker.
#[derive(Debug)]
pub(crate) enum Delivery {
    Messages(Arc<[Message]>),
    Done(oneshot::Sender<Confirmation>, Confirmation),
    /// Messages may be missing. The number is [`Totals::gaps`].
    Gap(u64),
    /// A server lacks a confirmed subscription of the client with this id.
    Revoked(u64),
}

/// What one proxy asks the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// The number of subscribers of each channel, or of each shard channel.
    Subscribers { is_shard: bool, names: Vec<Bytes> },
    /// The text of the script with this hash.
    Script(Bytes),
    /// An order to forget all scripts.
    FlushScripts,
    /// The bytes that a server would queue for the proxy: see [`Counts::load`].
    Load(Vec<Publication>),
    /// A request to leave the next element of a key to the asking proxy.
    Yield(Plea),
}

/// What the other proxies have answered.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    pub received: Vec<Vec<Bytes>>,
    /// The number of proxies that have not answered in time.
    pub missing: usize,
}

/// The figures of pub/sub in one proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Clients with a subscription.
    pub clients: usize,
    /// Channels with a subscriber.
    pub channels: usize,
    /// Patterns with a subscriber.
    pub patterns: usize,
    /// Shard channels with a subscriber.
    pub shard_channels: usize,
    /// Messages that were queued for clients.
    pub delivered: u64,
    /// How often subscribers were closed because messages may be missing.
    pub gaps: u64,
}

/// The number of clients of each topic, by kind. A topic stays, with 0, until the masters have
/// confirmed its removal.
#[derive(Debug, Default)]
pub(crate) struct Counts(pub [HashMap<Bytes, usize>; 3]);

impl Counts {
    pub(crate) fn of(&self, kind: Channels, name: &[u8]) -> Option<usize> {
        self.0[kind as usize].get(name).copied()
    }

    /// Replaces this proxy's share in a server's count by the number of its clients.
    fn receivers(&self, is_shard: bool, channel: &[u8], counted: u64) -> u64 {
        let kind = names::kind(is_shard);
        let patterns = self.0[Channels::Pattern as usize]
            .iter()
            .filter(|_| !is_shard);
        let patterns = patterns.filter(|(pattern, _)| glob::matches(pattern, channel));
        let own = patterns.map(|(_, n)| *n).chain(self.of(kind, channel));
        let (topics, clients) = own.fold((0, 0), |sum, n| (sum.0 + 1, sum.1 + n as u64));
        counted.saturating_sub(topics) + clients
    }
}

/// The number of subscriptions of one client, by kind.
#[derive(Debug, Default)]
pub(crate) struct Tally([Cell<usize>; 3]);

impl Tally {
    pub(crate) fn of(&self, kind: Channels) -> usize {
        self.0[kind as usize].get()
    }

    /// Returns the count in a confirmation: channels and patterns are counted together.
    pub(crate) fn confirmed(&self, kind: Channels) -> usize {
        match kind {
            Channels::Shard => self.of(kind),
            Channels::Plain | Channels::Pattern => {
                self.of(Channels::Plain) + self.of(Channels::Pattern)
            }
        }
    }

    pub(crate) fn add(&self, kind: Channels, count: isize) {
        self.0[kind as usize].update(|it| it.saturating_add_signed(count));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|count| count.get() == 0)
    }

    pub(crate) fn clear(&self) {
        self.0.iter().for_each(|count| count.set(0));
    }
}

/// Divides a list into parts that fit into one question each. `len` returns the size of a name.
pub(crate) fn portions<T>(all: &[T], len: impl Fn(&T) -> usize) -> impl Iterator<Item = &[T]> {
    let mut bytes = 0;
    all.chunk_by(move |last, _| {
        bytes += len(last) + TOPIC_OVERHEAD_BYTES;
        let has_room = bytes < QUESTION_BYTES;
        bytes *= usize::from(has_room);
        has_room
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn cost(topics: &[Topic]) -> usize {
    let costs = topics.iter().map(|it| it.1.len() + TOPIC_OVERHEAD_BYTES);
    costs.sum()
}

impl PubSub {
    /// Returns the current figures.
    pub(crate) fn totals(&self) -> Totals {
        let [channels, patterns, shard_channels] = self.counts().0.each_ref().map(HashMap::len);
        Totals {
            clients: self.clients.load(Ordering::Relaxed),
            channels,
            patterns,
            shard_channels,
            delivered: self.delivered.load(Ordering::Relaxed),
            gaps: self.gaps.load(Ordering::Relaxed),
        }
    }

    /// Corrects a server's `reply`, if `request` is a `PUBLISH` or `SPUBLISH` that has receivers.
    /// Each other proxy counts once for the channel, and once for each matching pattern.
    pub(crate) fn count_receivers(&self, request: &[u8], reply: &[u8]) -> Option<Bytes> {
        let digits = std::str::from_utf8(reply.strip_prefix(b":")?).ok()?;
        let counted = digits.trim_end().parse().ok().filter(|count| *count > 0)?;
        let message = Publication::of(request)?;
        let counts = self.counts();
        let receivers = counts.receivers(message.is_shard, message.channel, counted);
        Some(reply::integer(receivers))
    }

    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.counts)
    }

    /// Reserves memory for subscriptions. Returns false at the limit.
    pub(crate) fn reserve(&self, topics: &[Topic]) -> bool {
        let cost = cost(topics);
        let add = |bytes| Some(bytes + cost).filter(|sum| *sum <= TOPICS_BYTES_MAX);
        let bytes = &self.topic_bytes;
        let added = bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        added.is_ok()
    }

    /// Undoes [`Self::reserve`].
    pub(crate) fn release(&self, topics: &[Topic]) {
        self.topic_bytes.fetch_sub(cost(topics), Ordering::Relaxed);
    }

    /// Makes the hub connect to the masters, and stay connected.
    pub(crate) fn activate(&self) {
        if !self.is_active() && !self.is_active.swap(true, Ordering::SeqCst) {
            self.wake.notify_one();
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::SeqCst)
    }

    /// Queues an order. After the hub has ended, the order is dropped, and with it its sender.
    pub(crate) fn send(&self, order: Order) {
        let mut orders = lock(&self.orders);
        if !orders.is_closed {
            orders.queue.push(order);
            self.wake.notify_one();
        }
    }

    pub(crate) fn take_orders(&self) -> Vec<Order> {
        std::mem::take(&mut lock(&self.orders).queue)
    }

    /// Records that the hub has ended.
    pub(crate) fn close(&self) {
        lock(&self.orders).is_closed = true;
        self.take_orders();
    }

    /// Subscribes at the new masters of the current table, and at the `candidates` of a group's
    /// election. Waits for that only if the proxy has subscribers.
    pub(crate) async fn connect(&self, candidates: Option<(u32, Vec<String>)>) {
        if !self.is_active() {
            return;
        }
        let (done, connected) = oneshot::channel();
        self.send(Order::Connect { candidates, done });
        if self.clients.load(Ordering::Relaxed) > 0 {
            let _ = connected.await;
        }
    }

    /// Asks the other proxies. The error is a reply for a client.
    pub(crate) async fn ask(&self, question: Question) -> Result<Answers, Bytes> {
        let (answers, answered) = oneshot::channel();
        self.send(Order::Ask { question, answers });
        let stopped = || reply::backend_failure("the proxy is stopping");
        answered.await.unwrap_or_else(|_| Err(stopped()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_share_of_a_count_is_replaced_by_the_own_clients() {
        let mut counts = Counts::default();
        let mut set = |kind, name: &'static str, n| counts.0[kind as usize].insert(name.into(), n);
        set(Channels::Plain, "news", 3);
        set(Channels::Pattern, "n*", 2);
        set(Channels::Pattern, "x*", 7);
        set(Channels::Shard, "news", 4);
        set(Channels::Plain, "left", 0);
        assert_eq!(counts.receivers(false, b"news", 2), 5);
        assert_eq!(counts.receivers(false, b"news", 3), 6, "another proxy");
        assert_eq!(counts.receivers(true, b"news", 1), 4, "without patterns");
        assert_eq!(counts.receivers(false, b"left", 1), 0);
        assert_eq!(counts.receivers(false, b"other", 2), 2);
    }
}
