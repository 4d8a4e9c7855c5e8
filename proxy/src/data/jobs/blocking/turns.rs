//! When a blocked client makes its next attempt: at a notice that a key has changed, when its turn
//! in a line comes, or when the routes change.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::Waiter;
use super::attempt::Cause;
use crate::data::backend::notices::{Armed, Listener};
use crate::data::reply::Failure;
use crate::data::shared::lines::Turn;
use crate::data::shared::pubsub::Question;
use crate::route::BackendId;

/// The period of attempts where notices do not suffice: a server is down or older than Redis 6, a
/// key is too long to track, or the command can become ready without a write.
const POLL: Duration = Duration::from_millis(100);
/// `XGROUP DESTROY`, `XGROUP SETID` and `SWAPDB` cause no notice.
const POLL_SLOW: Duration = Duration::from_secs(1);
/// The period while an earlier client is about to take from a key of higher priority.
const POLL_DEFERRED: Duration = Duration::from_millis(5);
/// A period grows by its length for this much memory of the command, as of 1,024 short keys.
const POLL_BYTES: usize = 1024 * super::request::KEY_BYTES;
/// How long a client with keys on several groups first waits for all of them to track its keys.
const ARM_MIN: Duration = Duration::from_secs(1);
/// The largest multiple of that after repeated timeouts.
const ARM_BACKOFF_MAX: u32 = 16;
/// After this many losses in a row, a client asks the other proxies to yield.
const LOSSES_MIN: u32 = 2;
/// The least time between two such requests.
const PLEA_PAUSE: Duration = Duration::from_millis(20);
/// What such a request adds to twice the round trip, for the scheduling of both proxies.
const PLEA_MARGIN: Duration = Duration::from_millis(2);

/// Wakes a client, and remembers the key that has changed first.
#[derive(Debug)]
struct Notice {
    signal: Arc<Notify>,
    key: RefCell<Option<Bytes>>,
}

impl Listener for Notice {
    fn on_change(&self, key: Option<&[u8]>) {
        let mut first = self.key.borrow_mut();
        if first.is_none() {
            *first = key.map(Bytes::copy_from_slice);
        }
        self.signal.notify_one();
    }
}

impl Waiter {
    /// Makes an attempt, and after an empty one waits until the next one is due.
    pub(super) async fn take_turn(&mut self) -> Result<Option<Bytes>, Failure> {
        let cause = std::mem::replace(&mut self.cause, Cause::Recheck);
        let reply = match cause {
            Cause::Notice(source) => Box::pin(self.race(source)).await?,
            _ => Box::pin(self.attempt_in_turn(cause)).await?,
        };
        if reply.is_some() || self.is_over() {
            return Ok(reply);
        }
        let notice = Rc::new(Notice {
            signal: self.place.signal.clone(),
            key: RefCell::default(),
        });
        let sources = self.request.sources().iter().zip(self.place.turns());
        let watched = sources
            .filter(|it| it.1 == Turn::First)
            .map(|it| it.0.clone());
        let (watched, masters): (Vec<Bytes>, _) = (watched.collect(), self.masters());
        let is_first = !watched.is_empty();
        let mut armed = Some(Vec::new());
        if is_first {
            armed = Box::pin(self.arm(watched, &notice)).await;
            if self.task.session.is_ending() || self.is_over() {
                return Ok(None);
            }
            let cause = armed.as_ref().map_or(Cause::Recheck, |_| Cause::Armed);
            if let Some(reply) = Box::pin(self.attempt_in_turn(cause)).await? {
                return Ok(Some(reply));
            }
        }
        self.count()?;
        if self.request.rivals().is_some() {
            // So that it receives the pleas of other proxies.
            self.task.router.local.shared.pubsub.activate();
        }
        let may_be_swapped = self.may_be_swapped();
        let rerouted = async {
            while self.masters() == masters
                && self.task.check_pins().is_ok()
                && self.may_be_swapped() == may_be_swapped
            {
                self.task.backends().changed.notified().await;
            }
        };
        let period = self.period(armed.is_some()).filter(|_| is_first);
        tokio::select! {
            () = self.place.signal.notified() => {}
            () = self.interrupted() => {}
            () = rerouted, if is_first => {}
            () = sleep(period.unwrap_or_default()), if period.is_some() => {}
        }
        let changed = notice.key.take();
        let source =
            changed.and_then(|key| self.request.sources().iter().position(|it| *it == key));
        self.cause = source.map_or(Cause::Recheck, Cause::Notice);
        Ok(None)
    }

    /// Returns after how long an attempt is due without a notice.
    fn period(&self, is_armed: bool) -> Option<Duration> {
        let period = if self.deferrals > 0 {
            POLL_DEFERRED
        } else if !is_armed || self.failure.is_some() || self.request.needs_polling() {
            POLL
        } else {
            (self.request.reads_group() || self.may_be_swapped()).then_some(POLL_SLOW)?
        };
        Some(period * (1 + self.request.memory() / POLL_BYTES) as u32)
    }

    /// Returns true if another database is pinned to the slot of the client's.
    fn may_be_swapped(&self) -> bool {
        let pins = &self.task.table().pins;
        let slot = pins.slot(self.task.db);
        slot.is_some_and(|slot| pins.databases(slot).count() > 1)
    }

    async fn attempt_in_turn(&mut self, cause: Cause) -> Result<Option<Bytes>, Failure> {
        let is_repeated = self.was_empty || self.failure.is_some();
        if is_repeated && self.ends_in_pause().await {
            return Ok(None);
        }
        let mut turns = self.place.turns();
        if self.is_over() {
            // Only its own attempt can show that the timeout is a true answer.
            turns.fill(Turn::Passing);
        } else if self.was_empty && turns.iter().all(|turn| *turn == Turn::Behind) {
            return Ok(None);
        }
        let reply = self.attempt(&turns, cause).await?;
        if reply.is_none() && self.failure.is_none() && self.deferrals == 0 {
            self.place.note_empty();
        }
        Ok(reply)
    }

    /// Competes with the other proxies for the element that a notice may announce.
    async fn race(&mut self, source: usize) -> Result<Option<Bytes>, Failure> {
        if let Some(pause) = self.place.take_plea(source, self.losses) {
            tokio::select! {
                () = sleep(pause) => return self.attempt_in_turn(Cause::Recheck).await,
                () = self.interrupted() => return Ok(None),
            }
        }
        let began = Instant::now();
        let reply = self.attempt_in_turn(Cause::Notice(source)).await?;
        if reply.is_some() || self.failure.is_some() || self.request.rivals().is_none() {
            return Ok(reply);
        }
        self.losses = self.losses.saturating_add(1);
        if self.losses >= LOSSES_MIN && began >= self.plea_at {
            self.plea_at = began + PLEA_PAUSE;
            let plea = self
                .place
                .plea(source, self.losses, began.elapsed() * 2 + PLEA_MARGIN);
            let shared = self.task.router.local.shared.clone();
            tokio::task::spawn_local(async move { shared.pubsub.ask(Question::Yield(plea)).await });
        }
        Ok(None)
    }

    fn masters(&self) -> Vec<Option<BackendId>> {
        let table = self.task.table();
        self.slots
            .iter()
            .map(|slot| table.route(*slot).master)
            .collect()
    }

    /// Asks for a notice of the next change of `keys`. Returns `None` if one may be missed.
    async fn arm(&mut self, keys: Vec<Bytes>, notice: &Rc<Notice>) -> Option<Vec<Armed>> {
        let mut by_master = BTreeMap::<_, Vec<_>>::new();
        for key in keys {
            let master = self.task.table().route(self.slot_of(&key)).master?;
            by_master.entry(master).or_default().push(key);
        }
        // One hung master must not keep the client from the elements of the others for long. But
        // in a busy proxy, polling clients would cause the next timeouts, so they back off.
        let limit = match self.task.table().common_master(&self.slots) {
            Some(_) => Duration::MAX,
            None => ARM_MIN * self.arm_backoff,
        };
        let arm = |(master, keys)| self.task.backends().arm(master, keys, notice.clone());
        let armed = futures_util::future::join_all(by_master.into_iter().map(arm));
        let armed = tokio::select! {
            armed = timeout(limit, armed) => armed,
            () = self.interrupted() => return None,
        };
        let doubled = (self.arm_backoff * 2).min(ARM_BACKOFF_MAX);
        self.arm_backoff = if armed.is_ok() { 1 } else { doubled };
        armed.ok()?.into_iter().map(Result::ok).collect()
    }
}
