//! Waits in the proxy for a notice that a key has changed, and then tries the command.
//!
//! Blocking at two servers could pop at both. Inside a transaction the command returns at once, so
//! each attempt is an ordinary request. Clients that compete for a key form a line, and only the
//! first one listens to that key.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::{TOO_MANY, Waiter};
use crate::data::backend::notices::Armed;
use crate::data::jobs::task::is_null;
use crate::data::jobs::{Answer, Order, elements, encode};
use crate::data::reply::{self, Failure};
use crate::data::routing::lines::Name;
use crate::route::BackendId;

/// The period of attempts while there are no notices: a server is down, or older than Redis 6.
const POLL: Duration = Duration::from_millis(100);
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
        let polls = is_first && (armed.is_none() || self.failure.is_some());
        tokio::select! {
            () = signal.notified() => {}
            () = self.interrupted() => {}
            () = rerouted, if is_first => {}
            () = tokio::time::sleep(POLL), if polls => {}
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

    /// Runs the command without blocking. Returns `None` if there is no element, or it is unknown.
    pub(super) async fn try_once(&mut self) -> Result<Option<Bytes>, Failure> {
        self.failure = None;
        let is_together = self.task.table().common_master(&self.slots).is_some();
        let reply = if is_together || self.slots.len() == 1 || self.request.is_move() {
            let answer = self
                .attempt(self.slots.to_vec(), self.request.encode())
                .await;
            self.element(answer)?
        } else if self.request.reads_streams() {
            self.read_all().await?
        } else {
            self.pop_first().await?
        };
        self.was_empty |= self.failure.is_none();
        Ok(reply)
    }

    fn attempt(&self, slots: Vec<SlotId>, raw: Bytes) -> impl Future<Output = Answer> + use<> {
        self.task.submit(Order {
            accepts_unconfirmed: true,
            ..Order::transaction(slots, self.request.access, &[raw])
        })
    }

    /// Returns the reply of an attempt for the client, unless the client has to keep waiting.
    fn element(&mut self, answer: Answer) -> Result<Option<Bytes>, Failure> {
        match answer {
            Ok(reply) => Ok(match reply.strip_prefix(reply::ABORTED.as_bytes()) {
                Some(cause) => Some([b"-", cause].concat().into()),
                None => {
                    let element = elements(&reply).and_then(|mut all| all.pop());
                    Some(element.unwrap_or(reply)).filter(|it| !is_null(it))
                }
            }),
            Err(failure) if self.request.is_move() && failure.0 == reply::cross_group() => {
                Err(failure)
            }
            Err(failure) => {
                self.failure = Some(failure);
                Ok(None)
            }
        }
    }

    /// Returns the runs of keys that have the same slot, in the client's order.
    fn runs(&self) -> Vec<(SlotId, Range<usize>)> {
        let mut runs: Vec<(SlotId, Range<usize>)> = Vec::new();
        for (index, key) in self.request.keys().iter().enumerate() {
            let slot = self.slot_of(key);
            match runs.last_mut().filter(|run| run.0 == slot) {
                Some((_, keys)) => keys.end += 1,
                None => runs.push((slot, index..index + 1)),
            }
        }
        runs
    }

    /// Pops from the first key that exists. Only one pop is in flight at a time.
    async fn pop_first(&mut self) -> Result<Option<Bytes>, Failure> {
        let ask = |(slot, keys): (SlotId, Range<usize>)| {
            let mut args = vec![Bytes::from("EXISTS")];
            args.extend_from_slice(&self.request.keys()[keys.clone()]);
            let count = self
                .task
                .submit(Order::new(slot, Access::ReadMaster, encode(&args)));
            (slot, keys, count)
        };
        let asked: Vec<_> = self.runs().into_iter().map(ask).collect();
        for (slot, keys, count) in asked {
            let answer = match count.await {
                Ok(count) if count == ":0\r\n" => continue,
                Ok(_) => {
                    self.attempt(vec![slot], self.request.encode_for(keys))
                        .await
                }
                Err(failure) => Err(failure),
            };
            if let Some(reply) = self.element(answer)? {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Reads all streams, and joins the replies. Entries that were delivered outweigh an error.
    async fn read_all(&mut self) -> Result<Option<Bytes>, Failure> {
        let ask = |(slot, keys)| self.attempt(vec![slot], self.request.encode_for(keys));
        let asked: Vec<_> = self.runs().into_iter().map(ask).collect();
        let (mut count, mut body, mut error) = (0, Vec::new(), None);
        for answer in asked {
            let Some(reply) = self.element(answer.await)? else {
                continue;
            };
            match header(&reply) {
                Some((streams, rest)) => {
                    count += streams;
                    body.extend_from_slice(rest);
                }
                None => error = error.or(Some(reply)),
            }
        }
        if count == 0 || (error.is_some() && self.request.access != Access::Write) {
            return Ok(error);
        }
        let kind = if self.task.lane.is_resp3() { '%' } else { '*' };
        Ok(Some(
            [format!("{kind}{count}\r\n").into_bytes(), body]
                .concat()
                .into(),
        ))
    }
}

/// Returns the length of an array or map reply, and its content.
fn header(reply: &[u8]) -> Option<(usize, &[u8])> {
    let rest = reply
        .strip_prefix(b"*")
        .or_else(|| reply.strip_prefix(b"%"))?;
    let end = rest.iter().position(|byte| *byte == b'\r')?;
    let count = std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?;
    Some((count, rest.get(end + 2..)?))
}
