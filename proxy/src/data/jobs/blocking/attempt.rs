//! One attempt of a blocked client: the form of its command that does not block.
//!
//! An element is taken only if there is a sign of one. So an idle consumer has no write in flight,
//! whose outcome would be unknown if its master failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::slot::SlotId;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Waiter;
use crate::data::backend::retry;
use crate::data::jobs::streams::Streams;
use crate::data::jobs::{Answer, Order, Task, To, elements, encode};
use crate::data::reply::{self, Failure};
use crate::data::shared::lines::Turn;
use crate::data::stats::metrics::Refusal;

/// After this many attempts, a key that an earlier client does not empty is passed over.
const DEFERRALS_MAX: u32 = 20;
/// How long one key's master may keep a blocked client from its other keys.
const CHECK_MAX: Duration = Duration::from_secs(1);
/// That time grows by its length for this many keys.
const CHECK_KEYS: usize = 1024;

/// A request that waits for a master fails by itself within this time after `ha_hold`, with a more
/// exact reason.
const HOLD_MARGIN: Duration = Duration::from_secs(1);

/// Why an attempt is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The command has arrived.
    Arrival,
    /// The command has arrived, and the previous one found an element without waiting.
    Backlog,
    /// The source with this number has changed.
    Notice(usize),
    /// The masters have just confirmed that they track the keys.
    Armed,
    /// Anything else.
    Recheck,
}

impl Cause {
    const fn is_first(self) -> bool {
        matches!(self, Self::Arrival | Self::Backlog)
    }
}

/// A reply for the client, or `None` if it has to keep waiting.
type Attempt = Result<Option<Bytes>, Failure>;

impl Waiter {
    /// Tries the sources for which it is the client's turn.
    pub(super) async fn attempt(&mut self, turns: &[Turn], cause: Cause) -> Attempt {
        self.failure = None;
        if turns.is_empty() {
            // The server reports what is wrong with it.
            let answer = self.submit(
                &self.task,
                &self.slots,
                self.request.encode(),
                Effect::Claim,
            );
            return self.element(answer.await);
        }
        if self.request.is_move() {
            let apart = self.task.open_master(&self.slots).err();
            apart.filter(is_apart).map_or(Ok(()), Err)?;
        }
        if self.request.reads_streams() {
            return self.read_streams(turns, cause).await;
        }
        let sign = match cause {
            Cause::Notice(source) => Some(source),
            Cause::Backlog if turns.len() == 1 => Some(0),
            Cause::Backlog | Cause::Arrival | Cause::Armed | Cause::Recheck => None,
        };
        let mut order: Vec<usize> = (0..turns.len()).collect();
        if self.was_empty && turns.len() > 1 {
            sign.inspect(|source| self.place.note_ready(*source));
            order = self.place.by_readiness();
        }
        let Some(source) = sign.filter(|it| *it == order[0] && turns[*it] != Turn::Behind) else {
            return self.pop_first(turns, &order, cause).await;
        };
        let reply = self.pop(source).await?;
        self.was_empty |= reply.is_none() && self.failure.is_none() && turns.len() == 1;
        // The next check shows whether the wrong type is that of the source.
        Ok(reply.filter(|it| !(self.was_empty && retry::is_wrong_type(it))))
    }

    /// Returns the slots of a pop from the source with this number.
    fn slots_of(&self, source: usize) -> Vec<SlotId> {
        if self.request.is_move() {
            self.slots.to_vec()
        } else {
            vec![self.slot_of(&self.request.keys()[source])]
        }
    }

    async fn pop(&mut self, source: usize) -> Attempt {
        self.place.note_ready(source);
        let (slots, raw) = (self.slots_of(source), self.request.encode_pop(source));
        let answer = self.submit(&self.task, &slots, raw, self.request.effect());
        let answer = answer.await;
        let refusal = answer.as_ref().ok().and_then(|it| Refusal::of(it));
        if refusal == Some(Refusal::Memory) {
            // A full server refuses a move, but not the pops that would make room.
            self.place.let_pass(source);
        }
        let reply = self.element(answer)?;
        Ok(reply.and_then(|it| self.request.popped(source, it)))
    }

    fn submit(
        &self,
        task: &Task,
        slots: &[SlotId],
        raw: Bytes,
        effect: Effect,
    ) -> impl Future<Output = Answer> + use<> {
        let access = match effect {
            Effect::Read => Access::ReadMaster,
            _ => Access::Write,
        };
        let (to, is_wrapped) = (To::master(slots), self.request.needs_transaction());
        let mut order = if is_wrapped {
            Order::transaction(to, access, &[raw])
        } else {
            Order::new(to, access, raw)
        };
        order.effect = effect;
        let answer = self.submit_in_time(task, order);
        async move {
            let reply = answer.await?;
            Ok(if is_wrapped { only_reply(reply) } else { reply })
        }
    }

    /// Sends a request. A read is repeated after a failover, and given up when both the client's
    /// timeout and the time to wait for a master have passed.
    pub(super) fn submit_in_time(
        &self,
        task: &Task,
        order: Order,
    ) -> impl Future<Output = Answer> + use<> {
        let deadline = self.deadline.filter(|_| order.access != Access::Write);
        let limit = deadline.map(|it| it.max(Instant::now() + task.hold() + HOLD_MARGIN));
        let answer = task.submit(order.cheap());
        async move {
            let Some(limit) = limit else {
                return answer.await;
            };
            let late = |_| Err(Failure::failed(reply::backend_failure("i/o timeout")));
            timeout_at(limit, answer).await.unwrap_or_else(late)
        }
    }

    /// Returns the reply to a request, unless it is a null or the client can wait on.
    fn element(&mut self, answer: Answer) -> Attempt {
        let failure = match answer {
            Ok(reply) if self.outlasts(&reply) => Failure::failed(reply),
            Ok(reply) => return Ok(Some(reply).filter(|it| !reply::is_null(it))),
            // Another attempt would hide that an element may have been taken.
            Err(failure) if reply::may_have_run(&failure.0) => return Err(failure),
            Err(failure) if failure.0 == reply::BEHIND_HOLE => return Err(failure),
            Err(failure) if self.request.is_move() && is_apart(&failure) => return Err(failure),
            Err(failure) => failure,
        };
        self.failure = Some(failure);
        Ok(None)
    }

    /// Returns true if a server refuses another attempt because it is full, busy or the like. On
    /// one server, that does not end the wait of a client that is already blocked.
    fn outlasts(&self, reply: &[u8]) -> bool {
        self.was_empty && (Refusal::of(reply).is_some() || retry::is_not_executed(reply))
    }

    /// Asks for the types of the sources with these numbers.
    fn ask_types(&self, sources: &[usize]) -> Vec<impl Future<Output = Answer> + use<>> {
        let ask = |source: &usize| {
            let key = &self.request.sources()[*source];
            let (slot, raw) = (self.slot_of(key), encode(&[&b"TYPE"[..], &key[..]]));
            // A request for a slot would wait for a master that is loading, and delay other keys.
            let to = match self.task.open_master(&[slot]) {
                Ok(Some(master)) if self.was_empty => To::Server(master),
                _ => slot.into(),
            };
            self.submit_in_time(&self.task, Order::new(to, Access::ReadMaster, raw))
        };
        // Last key first: a key that is filled together with a later one must not seem empty.
        let mut asked: Vec<_> = sources.iter().rev().map(ask).collect();
        asked.reverse();
        asked
    }

    /// Waits for the reply to a read. Returns `None` if it has failed, or is no longer needed.
    async fn check(&mut self, answer: impl Future<Output = Answer>, began: Instant) -> Attempt {
        let count = self.request.sources().len();
        let limit = began + CHECK_MAX * (1 + count / CHECK_KEYS) as u32;
        let late = |why| Err(Failure::failed(reply::backend_failure(why)));
        let answer = tokio::select! {
            biased;
            answer = answer => answer,
            () = self.interrupted(), if self.was_empty => late("the wait has ended"),
            () = sleep_until(limit), if count > 1 && self.was_empty => {
                late("i/o timeout")
            }
        };
        self.element(answer)
    }

    /// Pops from the first source in `order` that exists. Only one pop is in flight at a time.
    async fn pop_first(&mut self, turns: &[Turn], order: &[usize], cause: Cause) -> Attempt {
        let trial = cause.is_first().then(|| {
            let raw = self.request.encode_trial();
            self.submit(&self.task, &self.slots_of(0), raw, Effect::Read)
        });
        let (began, types) = (Instant::now(), self.ask_types(order));
        if let Some(trial) = trial
            && let Some(error) = self.check(trial, began).await?
            && error.starts_with(b"-")
        {
            return Ok(Some(error));
        }
        let (deferrals, mut is_empty) = (std::mem::take(&mut self.deferrals), true);
        for (rank, answer) in types.into_iter().enumerate() {
            let source = order[rank];
            let Some(kind) = self.check(answer, began).await? else {
                continue;
            };
            let is_expected = kind == self.request.source_type();
            // A key that gets another type does not end the wait.
            if kind == "+none\r\n" || (self.was_empty && kind.starts_with(b"+") && !is_expected) {
                continue;
            }
            if is_expected && turns[source] == Turn::Behind {
                is_empty = false;
                let has_later = order[rank..].iter().any(|it| turns[*it] != Turn::Behind);
                if has_later && deferrals < DEFERRALS_MAX {
                    self.deferrals = deferrals + 1;
                    break;
                }
            } else if let Some(reply) = self.pop(source).await? {
                return Ok(Some(reply));
            }
        }
        self.was_empty |= is_empty && self.failure.is_none();
        Ok(None)
    }

    async fn read_streams(&mut self, turns: &[Turn], cause: Cause) -> Attempt {
        let is_mine = |number: &usize| turns[*number] != Turn::Behind;
        let (mut mine, behind): (Vec<usize>, Vec<_>) = (0..turns.len()).partition(is_mine);
        if cause.is_first() && !behind.is_empty() {
            let ids = self.request.trial_ids();
            // It takes nothing, so its outcome does not matter.
            if let Ok(Some(error)) = self.read_all(&behind, Some(&ids)).await
                && error.starts_with(b"-")
            {
                return Ok(Some(error));
            }
        }
        if self.request.reads_group() {
            self.keep_answering(&mut mine, cause).await?;
        }
        let mut reply = self.read_all(&mine, None).await?;
        // `XREAD` keeps waiting if a key gets another type, and still reads the others.
        let waits_on = self.was_empty && !self.request.reads_group();
        let is_wrong_type = |reply: &mut Bytes| waits_on && retry::is_wrong_type(reply);
        if reply.take_if(is_wrong_type).is_some() {
            let (began, types) = (Instant::now(), self.ask_types(&mine));
            for (number, answer) in std::mem::take(&mut mine).into_iter().zip(types) {
                let kind = self.check(answer, began).await?;
                mine.extend(kind.filter(|it| it == "+stream\r\n").map(|_| number));
            }
            reply = self.read_all(&mine, None).await?;
            reply.take_if(is_wrong_type);
        }
        self.was_empty |= behind.is_empty() && self.failure.is_none();
        Ok(reply)
    }

    /// Keeps the `streams` whose masters have just shown that they answer.
    async fn keep_answering(
        &mut self,
        streams: &mut Vec<usize>,
        cause: Cause,
    ) -> Result<(), Failure> {
        let table = self.task.table();
        let master = |number: usize| {
            table
                .route(self.slot_of(&self.request.keys()[number]))
                .master
        };
        match cause {
            Cause::Armed => {}
            Cause::Notice(source) => streams.retain(|it| master(*it) == master(source)),
            Cause::Backlog if table.common_master(&self.slots).is_some() => {}
            Cause::Backlog | Cause::Arrival | Cause::Recheck => {
                // A stream exists without new entries too, so the type itself says nothing.
                let (began, types) = (Instant::now(), self.ask_types(streams));
                for (number, answer) in std::mem::take(streams).into_iter().zip(types) {
                    streams.extend(self.check(answer, began).await?.map(|_| number));
                }
            }
        }
        Ok(())
    }

    /// Reads some streams, from other `ids` if there are any, and joins the replies. Entries that
    /// were assigned to the client outweigh an error of a server.
    async fn read_all(&mut self, numbers: &[usize], ids: Option<&[Bytes]>) -> Attempt {
        let (table, options) = (self.task.table(), self.request.options());
        let mut groups = BTreeMap::<_, (BTreeSet<SlotId>, Vec<usize>)>::new();
        for number in numbers {
            let slot = self.slot_of(&self.request.keys()[*number]);
            let (slots, numbers) = groups.entry(table.route(slot).master).or_default();
            slots.insert(slot);
            numbers.push(*number);
        }
        let (task, effect) = (self.task.collecting(), self.request.effect());
        let streams = self.request.streams(&options);
        let ids = ids.unwrap_or(streams.ids);
        let ask = |(slots, numbers): (BTreeSet<SlotId>, Vec<usize>)| {
            let raw = Streams { ids, ..streams }.encode_for(&numbers);
            let answer = self.submit(&task, &Vec::from_iter(slots), raw, effect);
            (numbers, answer)
        };
        let mut asked: Vec<_> = groups.into_values().map(ask).collect();
        asked.sort_by_key(|(numbers, _)| numbers[0]);
        let (mut replies, mut error, mut unknown) = (Vec::new(), None, None);
        for (numbers, answer) in asked {
            match self.element(answer.await) {
                Ok(Some(reply)) if reply.starts_with(b"-") => error = error.or(Some(reply)),
                Ok(reply) => replies.extend(reply.map(|it| (numbers, it))),
                // It has taken nothing, so the entries of other groups still count.
                Err(Failure(reply, _)) if reply == reply::BEHIND_HOLE => error = Some(reply),
                Err(failure) => unknown = Some(failure),
            }
        }
        // After a claim the client finds all entries in its pending list. After a pop it could not.
        if let Some(failure) = unknown.filter(|_| effect == Effect::Claim || replies.is_empty()) {
            return Err(failure);
        }
        Ok(match &replies[..] {
            [] => error,
            _ if error.is_some() && effect == Effect::Read => error,
            [(_, reply)] => Some(reply.clone()),
            _ => {
                let joined = self.request.streams(&options).join(&replies);
                Some(joined.to_bytes_as(self.task.lane.protocol))
            }
        })
    }
}

fn is_apart(Failure(error, _): &Failure) -> bool {
    *error == reply::cross_group()
}

/// Returns the reply of the only command of a transaction, or why it has not run.
fn only_reply(reply: Bytes) -> Bytes {
    if let Some(cause) = reply.strip_prefix(reply::ABORTED.as_bytes()) {
        return [b"-", cause].concat().into();
    }
    let element = elements(&reply).and_then(|mut all| all.pop());
    element.unwrap_or(reply)
}
