//! Blocking reads: `BLPOP` and the like, `XREAD` and `XREADGROUP` with `BLOCK`.
//!
//! The client waits in the proxy, so a proxy that is lost has nothing at a server that could take
//! an element. Each [`attempt`] is an ordinary request, so the wait continues through failovers and
//! migrations, and delays neither. [`turns`] decides when the next attempt is due.

mod attempt;
mod request;
mod turns;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use tokio::time::{Instant, sleep_until};

use self::attempt::Cause;
pub(crate) use self::request::{Blocked, Form};
use super::{Answer, Order, Task, encode};
use crate::data::reply::{self, Failure};
use crate::data::shared::Shared;
use crate::data::shared::lines::{Place, Turn};
use crate::data::stats::metrics::Refusal;

const TOO_MANY: Bytes = Bytes::from_static(
    b"-ERR too many blocked clients: retry later, use another proxy, or raise \
      proxy_max_blocked\r\n",
);
const TOO_LARGE: Bytes = Bytes::from_static(
    b"-ERR the blocked clients exceed session_max_buffered: wait for fewer or shorter keys, or \
      raise that limit\r\n",
);
const UNBLOCKED: Bytes = Bytes::from_static(b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
/// The keys of one command. Each takes memory while it waits, and a request in each attempt.
const KEYS_MAX: usize = 16_384;
/// The memory of a command that only `proxy_max_blocked` limits.
const FREE_BYTES: usize = 8 * 1024;
/// Streams whose last entry is read at the same time.
const TAILS_AT_ONCE: usize = 64;
/// Runs a command with one key although the server is full. Needs Redis 7.
const DESPITE_MAXMEMORY: &str =
    "#!lua flags=allow-oom\nreturn redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))";

/// Counts a client in [`Shared::blocked`] until it is dropped.
#[derive(Debug)]
struct Counted(Arc<Shared>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.blocked.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Counts memory in [`Shared::blocked_bytes`] until it is dropped.
#[derive(Debug)]
struct Reserved(Arc<Shared>, usize);

impl Reserved {
    /// Returns `None` for a command of ordinary size. Fails at the limit.
    fn new(shared: &Arc<Shared>, request: &Blocked) -> Result<Option<Self>, Failure> {
        let Some(bytes) = request.memory().checked_sub(FREE_BYTES) else {
            return Ok(None);
        };
        let (max, ordering) = (shared.buffered_max(), Ordering::Relaxed);
        let add = |total: usize| total.checked_add(bytes).filter(|it| *it <= max);
        let added = shared.blocked_bytes.fetch_update(ordering, ordering, add);
        added.map_err(|_| Failure::refused(TOO_LARGE))?;
        Ok(Some(Self(shared.clone(), bytes)))
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.0.blocked_bytes.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// A blocking command in progress.
#[derive(Debug)]
struct Waiter {
    task: Task,
    request: Blocked,
    place: Place,
    /// The slots of all keys, without repetitions.
    slots: Rc<[SlotId]>,
    deadline: Option<Instant>,
    /// An attempt has found all keys empty, so a timeout is a true answer.
    was_empty: bool,
    /// Why the last attempt has failed.
    failure: Option<Failure>,
    /// It is set once the client has had to wait.
    counted: Option<Counted>,
    /// Why the next attempt is made.
    cause: Cause,
    /// The attempts in a row that have left a key to an earlier client, and not tried later keys.
    deferrals: u32,
    /// The notices in a row after which the element was gone.
    losses: u32,
    /// When it may next ask the other proxies to yield.
    plea_at: Instant,
    /// Doubles each time that the masters are too slow to track its keys.
    arm_backoff: u32,
}

/// Runs a blocking command.
pub(crate) async fn run(task: Task, request: Blocked) -> Answer {
    // A consumer that kept popping would have an element in flight when the process exits.
    if task.router.local.shared.stopping.load(Ordering::Relaxed) {
        task.session.kill();
        return Ok(task.null_array());
    }
    check_size(&request)?;
    let _reserved = Reserved::new(&task.router.local.shared, &request)?;
    let _waiting = (task.session.listen(), task.session.unblockable());
    let pins = &task.table().pins.clone();
    let mut slots: Vec<SlotId> = request
        .keys()
        .iter()
        .map(|it| pins.slot_of(task.db, it))
        .collect();
    slots.sort_unstable();
    slots.dedup();
    let is_malformed = slots.is_empty();
    slots.extend(is_malformed.then(|| pins.slot_of(task.db, b"")));
    let lines = &task.router.local.shared.lines;
    let mut waiter = Waiter {
        place: lines.join(task.db, request.sources(), request.rivals()),
        deadline: request.timeout.map(|timeout| Instant::now() + timeout),
        slots: slots.into(),
        cause: if task.session.had_element.take() {
            Cause::Backlog
        } else {
            Cause::Arrival
        },
        task,
        request,
        was_empty: false,
        failure: None,
        counted: None,
        deferrals: 0,
        losses: 0,
        plea_at: Instant::now(),
        arm_backoff: 1,
    };
    Box::pin(waiter.resolve_tails()).await?;
    // A client that has already closed its side may still read, as with `nc`.
    if is_malformed || waiter.task.session.is_ending() {
        let turns = vec![Turn::Passing; waiter.request.sources().len()];
        let reply = Box::pin(waiter.attempt(&turns, Cause::Arrival)).await?;
        return reply.map_or_else(|| waiter.give_up(), Ok);
    }
    let answer = waiter.wait().await;
    waiter.task.router.local.tick();
    waiter.task.session.restart_clock();
    answer
}

fn check_size(request: &Blocked) -> Result<(), Failure> {
    if request.keys().len() <= KEYS_MAX {
        return Ok(());
    }
    Err(Failure::refused(reply::error(&format!(
        "ERR too many keys: a blocking command may have {KEYS_MAX}; divide it among several clients"
    ))))
}

impl Waiter {
    async fn wait(&mut self) -> Answer {
        let task = self.task.clone();
        loop {
            task.check_pins()?;
            if let Some(reply) = self.take_turn().await? {
                let has_waited = self.counted.take().is_some();
                // It keeps its place meanwhile, so the next client gets this element.
                if task.session.has_hung_up() && Box::pin(self.put_back(&reply)).await {
                    return self.give_up();
                }
                if !reply.starts_with(b"-") {
                    task.session.had_element.set(!has_waited);
                    self.place.note_served();
                }
                return Ok(reply);
            }
            let is_known = self.was_empty || self.failure.is_some();
            if task.session.is_ending() || (self.is_over() && is_known) {
                return self.give_up();
            }
        }
    }

    /// Waits for the end of `CLIENT PAUSE`. Returns true if the command ends before that.
    async fn ends_in_pause(&self) -> bool {
        let pause = &self.task.router.local.shared.pause;
        pause.may_last()
            && tokio::select! {
                biased;
                () = pause.over(true) => false,
                () = self.interrupted() => true,
            }
    }

    fn is_over(&self) -> bool {
        self.task.session.is_unblocked() || self.deadline.is_some_and(|it| Instant::now() >= it)
    }

    /// Ends the wait without an element.
    fn give_up(&mut self) -> Answer {
        if self.task.session.is_ending() {
            // A null would claim a timeout. A server closes such a connection too.
            self.task.session.kill();
        }
        if self.task.session.confirm_unblocking() {
            return Ok(UNBLOCKED);
        }
        let failure = self.failure.take().filter(|_| !self.was_empty);
        failure.map_or_else(|| Ok(self.task.null_array()), Err)
    }

    /// Waits for the timeout, `CLIENT UNBLOCK`, or the end of the session.
    async fn interrupted(&self) {
        let timeout = async {
            match self.deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = timeout => {}
            () = self.task.session.interrupted() => {}
        }
    }

    /// Counts the client as blocked. Fails at the limit.
    fn count(&mut self) -> Result<(), Failure> {
        if self.counted.is_none() {
            let (shared, ordering) = (&self.task.router.local.shared, Ordering::Relaxed);
            let add = |count| (count < shared.settings.proxy_max_blocked).then_some(count + 1);
            let added = shared.blocked.fetch_update(ordering, ordering, add);
            added.map_err(|_| Failure::refused(TOO_MANY))?;
            self.counted = Some(Counted(shared.clone()));
        }
        Ok(())
    }

    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.task
            .backends()
            .table
            .borrow()
            .pins
            .slot_of(self.task.db, key)
    }

    /// Replaces each `$` by the id of the stream's last entry. Otherwise entries that arrive
    /// between two waits would be skipped.
    async fn resolve_tails(&mut self) -> Result<(), Failure> {
        let mut tails = BTreeMap::<Bytes, Vec<usize>>::new();
        for number in self.request.tails() {
            let key = self.request.keys()[number].clone();
            tails.entry(key).or_default().push(number);
        }
        for streams in Vec::from_iter(tails).chunks(TAILS_AT_ONCE) {
            let ask = |(key, _): &(Bytes, _)| {
                let raw = encode(&[b"XREVRANGE", &key[..], b"+", b"-", b"COUNT", b"1"]);
                let order = Order::new(self.slot_of(key), Access::ReadMaster, raw);
                self.submit_in_time(&self.task, order)
            };
            let asked: Vec<_> = streams.iter().map(ask).collect();
            for ((_, numbers), answer) in streams.iter().zip(asked) {
                let reply = answer.await?;
                if reply.starts_with(b"-") {
                    return Err(Failure(reply, reply::Outcome::Answered));
                }
                let id = first_id(&reply).unwrap_or(Bytes::from_static(b"0-0"));
                for number in numbers {
                    self.request.set_id(*number, id.clone());
                }
            }
        }
        Ok(())
    }

    /// Puts back what was popped for a client that has gone. Returns false if nothing was removed.
    async fn put_back(&self, reply: &Bytes) -> bool {
        let Some(mut undo) = self.request.undo(reply) else {
            return false;
        };
        let key = undo[1].clone();
        let send = async |words: &[Bytes]| {
            let answer = self
                .task
                .send(self.slot_of(&key), Access::Write, encode(words));
            answer.await.unwrap_or_else(|Failure(reply, _)| reply)
        };
        let mut reply = send(&undo).await;
        if Refusal::of(&reply) == Some(Refusal::Memory) {
            undo.swap(0, 1);
            let script = ["EVAL", DESPITE_MAXMEMORY, "1"].map(Bytes::from);
            reply = send(&[&script[..], &undo].concat()).await;
        }
        if reply.starts_with(b"-") {
            tracing::warn!(
                key = %key.escape_ascii(),
                db = self.task.db,
                error = String::from_utf8_lossy(&reply).trim(),
                "cannot put back an element that was popped for a closed client"
            );
        }
        true
    }
}

/// Returns the id of the first entry in a reply to `XREVRANGE`.
fn first_id(reply: &Bytes) -> Option<Bytes> {
    let entries = Value::of_reply(reply).ok()??;
    let id = entries.as_array()?.first()?.as_array()?.first()?;
    id.as_bytes().map(Bytes::copy_from_slice)
}
