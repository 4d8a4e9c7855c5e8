//! Waits in the proxy for a notice that a key has changed, and then tries the command.
//!
//! Blocking at two servers could pop at both. So each attempt is an ordinary request: the form of
//! the command that does not block. A transaction would not block either, but a full server before
//! Redis 7.2 refuses it. Clients that compete for a key form a line, and only the first one listens
//! to that key.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::{TOO_MANY, Waiter};
use crate::data::backend::notices::Armed;
use crate::data::jobs::task::is_null;
use crate::data::jobs::{Answer, Order, Task, To, elements, encode};
use crate::data::reply::{self, Failure};
use crate::data::routing::lines::Name;
use crate::route::BackendId;

/// The period of attempts where notices do not suffice: a server is down or older than Redis 6, or
/// the command can become ready without a write.
const POLL: Duration = Duration::from_millis(100);
/// The period grows by [`POLL`] for this many keys.
const POLL_KEYS: usize = 1024;
/// The keys of one command. Each takes memory while it waits, and a request in each attempt.
const KEYS_MAX: usize = 16_384;
/// How long a client with keys on several groups first waits for all of them to track its keys.
const ARM_MIN: Duration = Duration::from_secs(1);
/// The largest multiple of that after repeated timeouts.
const ARM_BACKOFF_MAX: u32 = 16;

impl Waiter {
    /// Makes one attempt, and after an empty one waits until the next one is due.
    pub(super) async fn wait_in_proxy(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.place.is_none() {
            if let Some(reply) = Box::pin(self.try_once()).await? {
                return Ok(Some(reply));
            }
            if !self.count() {
                return Err(Failure::refused(TOO_MANY));
            }
            let router = &self.task.router;
            let ticket = router.local.next_ticket();
            self.place = Some(router.lines.join(self.names(ticket).collect(), ticket));
        }
        let Some(place) = &self.place else {
            return Ok(None);
        };
        let (keys, signal) = (place.leading_keys(), place.signal.clone());
        let (masters, is_first) = (self.masters(), !keys.is_empty());
        let mut armed = Some(Vec::new());
        if is_first {
            armed = tokio::select! {
                armed = Box::pin(self.arm(keys)) => armed,
                () = self.interrupted() => return Ok(None),
            };
            if let Some(reply) = Box::pin(self.try_once()).await? {
                return Ok(Some(reply));
            }
        }
        let rerouted = async {
            while self.masters() == masters && self.task.check_pins().is_ok() {
                self.task.backends().changed.notified().await;
            }
        };
        let may_miss = armed.is_none() || self.failure.is_some() || self.request.needs_polling();
        let period = POLL * (1 + self.request.keys().len() / POLL_KEYS) as u32;
        tokio::select! {
            () = signal.notified() => {}
            () = self.interrupted() => {}
            () = rerouted, if is_first => {}
            () = tokio::time::sleep(period), if is_first && may_miss => {}
        }
        Ok(None)
    }

    /// Returns true if clients wait in the proxy for one of the keys. Blocking at the server would
    /// overtake them.
    pub(super) fn has_line(&self) -> bool {
        self.names(0)
            .any(|name| self.task.router.lines.contains(&name))
    }

    fn names(&self, ticket: u64) -> impl Iterator<Item = Name> {
        let rivals = self
            .request
            .rivals()
            .unwrap_or_else(|| ticket.to_string().into());
        self.request.sources().iter().map(move |key| Name {
            db: self.task.db,
            key: key.clone(),
            rivals: rivals.clone(),
        })
    }

    fn masters(&self) -> Vec<Option<BackendId>> {
        let table = self.task.table();
        self.slots
            .iter()
            .map(|slot| table.route(*slot).master)
            .collect()
    }

    /// Asks for a notice of the next change of `keys`. Returns `None` if one may be missed.
    async fn arm(&self, keys: Vec<Bytes>) -> Option<Vec<Armed>> {
        let mut by_master = BTreeMap::<_, Vec<_>>::new();
        for key in keys {
            let master = self.task.table().route(self.slot_of(&key)).master?;
            by_master.entry(master).or_default().push(key);
        }
        let signal = &self.place.as_ref()?.signal;
        let arm = |(master, keys)| self.task.backends().arm(master, keys, signal.clone());
        let armed = futures_util::future::join_all(by_master.into_iter().map(arm));
        let armed = if self.task.table().common_master(&self.slots).is_some() {
            armed.await
        } else {
            // One hung master must not keep the client from the elements of the others for long.
            // But in a busy proxy, polling clients would cause the next timeouts, so they back off.
            let armed = tokio::time::timeout(ARM_MIN * self.arm_backoff.get(), armed).await;
            let doubled = (self.arm_backoff.get() * 2).min(ARM_BACKOFF_MAX);
            self.arm_backoff
                .set(if armed.is_ok() { 1 } else { doubled });
            armed.ok()?
        };
        armed.into_iter().map(Result::ok).collect()
    }

    /// Fails if the command has too many keys to wait in the proxy.
    pub(super) fn check_size(&self) -> Result<(), Failure> {
        if self.request.keys().len() <= KEYS_MAX {
            return Ok(());
        }
        Err(Failure::refused(reply::error(&format!(
            "ERR too many keys: a blocking command that waits in the proxy may have {KEYS_MAX}; \
             divide it among several clients"
        ))))
    }

    /// Runs the command without blocking. Returns `None` if there is no element, or it is unknown.
    pub(super) async fn try_once(&mut self) -> Result<Option<Bytes>, Failure> {
        self.check_size()?;
        self.failure = None;
        let is_together = self.task.table().common_master(&self.slots).is_some();
        let count = self.request.keys().len();
        let reply = if count == 0 {
            let answer = self.attempt(&self.slots, self.request.encode()).await;
            self.element(answer)?
        } else if self.request.reads_streams() {
            self.read_all().await?
        } else if count == 1
            || self.request.is_move()
            || (is_together && self.request.tries_all_keys())
        {
            let raw = self.request.encode_pop(0..count);
            let answer = self.attempt(&self.slots, raw).await;
            let reply = self.element(answer)?;
            reply.and_then(|it| self.request.popped(0, it))
        } else {
            self.pop_first().await?
        };
        self.was_empty |= self.failure.is_none();
        Ok(reply)
    }

    fn attempt(&self, slots: &[SlotId], raw: Bytes) -> impl Future<Output = Answer> + use<> {
        self.attempt_with(&self.task, slots, raw)
    }

    fn attempt_with(
        &self,
        task: &Task,
        slots: &[SlotId],
        raw: Bytes,
    ) -> impl Future<Output = Answer> + use<> {
        let (to, access) = (To::master(slots), self.request.access);
        let is_wrapped = self.request.needs_transaction();
        let order = if is_wrapped {
            Order::transaction(to, access, &[raw])
        } else {
            Order::new(to, access, raw)
        };
        let answer = task.submit(Order {
            accepts_unconfirmed: true,
            ..order
        });
        async move {
            let reply = answer.await?;
            Ok(if is_wrapped { only_reply(reply) } else { reply })
        }
    }

    /// Returns the reply of an attempt, unless the client has to keep waiting.
    fn element(&mut self, answer: Answer) -> Result<Option<Bytes>, Failure> {
        let failure = match answer {
            Ok(reply) if self.outlasts(&reply) => Failure::failed(reply),
            Ok(reply) => return Ok(Some(reply).filter(|it| !is_null(it))),
            Err(failure) if self.request.is_move() && failure.0 == reply::cross_group() => {
                return Err(failure);
            }
            Err(failure) => failure,
        };
        self.failure = Some(failure);
        Ok(None)
    }

    /// Pops from the first key that exists. Only one pop is in flight at a time.
    async fn pop_first(&mut self) -> Result<Option<Bytes>, Failure> {
        let ask = |(number, key): (usize, &Bytes)| {
            let (slot, raw) = (self.slot_of(key), encode(&[&b"EXISTS"[..], &key[..]]));
            // A request for a slot would wait for a master that is loading, and delay other keys.
            let to = match self.task.open_master(&[slot]) {
                Ok(Some(master)) if self.was_empty => To::Server(master),
                _ => slot.into(),
            };
            (number, slot, self.task.send(to, Access::ReadMaster, raw))
        };
        // Last key first: a key that is filled together with a later one must not seem empty.
        let keys = self.request.keys().iter().enumerate().rev();
        let asked: Vec<_> = keys.map(ask).collect();
        for (number, slot, count) in asked.into_iter().rev() {
            let answer = match count.await {
                Ok(count) if count == ":0\r\n" => continue,
                Ok(count) if self.outlasts(&count) => Ok(count),
                Ok(_) => {
                    let raw = self.request.encode_pop(number..number + 1);
                    self.attempt(&[slot], raw).await
                }
                Err(failure) => Err(failure),
            };
            let reply = self.element(answer)?;
            if let Some(reply) = reply.and_then(|it| self.request.popped(number, it)) {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Reads all streams, and joins the replies. Entries that were delivered outweigh an error.
    async fn read_all(&mut self) -> Result<Option<Bytes>, Failure> {
        let (table, options) = (self.task.table(), self.request.options());
        let mut groups = BTreeMap::<_, (BTreeSet<SlotId>, Vec<usize>)>::new();
        for (number, key) in self.request.keys().iter().enumerate() {
            let slot = self.slot_of(key);
            let (slots, numbers) = groups.entry(table.route(slot).master).or_default();
            slots.insert(slot);
            numbers.push(number);
        }
        let task = self.task.collecting();
        let ask = |(slots, numbers): (BTreeSet<SlotId>, Vec<usize>)| {
            let raw = self.request.streams(&options).encode_for(&numbers);
            (
                numbers,
                self.attempt_with(&task, &Vec::from_iter(slots), raw),
            )
        };
        let mut asked: Vec<_> = groups.into_values().map(ask).collect();
        asked.sort_by_key(|(numbers, _)| numbers[0]);
        let (mut replies, mut error) = (Vec::new(), None);
        for (numbers, answer) in asked {
            match self.element(answer.await)? {
                Some(reply) if reply.starts_with(b"-") => error = error.or(Some(reply)),
                reply => replies.extend(reply.map(|it| (numbers, it))),
            }
        }
        Ok(match &replies[..] {
            [] => error,
            _ if error.is_some() && self.request.access != Access::Write => error,
            [(_, reply)] => Some(reply.clone()),
            _ => {
                let joined = self.request.streams(&options).join(&replies);
                Some(joined.to_bytes_as(self.task.lane.protocol))
            }
        })
    }
}

/// Returns the reply of the only command of a transaction, or why it has not run.
fn only_reply(reply: Bytes) -> Bytes {
    if let Some(cause) = reply.strip_prefix(reply::ABORTED.as_bytes()) {
        return [b"-", cause].concat().into();
    }
    let element = elements(&reply).and_then(|mut all| all.pop());
    element.unwrap_or(reply)
}
