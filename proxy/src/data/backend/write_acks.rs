//! Writes that wait until replicas have them: the numeric values of `proxy_write_ack`.
//!
//! A server answers a write before its replicas have it. With `proxy_write_ack = N` the reply is
//! kept here until `WAIT N` confirms the write. `WAIT` blocks its connection, so each worker has a
//! separate one to each server. `WAIT` covers only the writes of its own connection, so a `PUBLISH`
//! precedes it: the replicas receive that after everything that the server has answered.
//!
//! At the end of a loop iteration, one such round is sent for all kept replies. Only one round is
//! in flight at a time; the next one covers the replies that arrived meanwhile.
//!
//! A server that restarts has other data, and would confirm what it has lost. So the connections
//! for requests open only while this one is open, and are closed together with it. Those that were
//! open when the setting was raised from 0 stay open; their replies wait once this one is there.

mod conns;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use tokio::sync::Notify;

use super::answered::{self, Answered};
use super::conn::Conn;
use super::pool::Backends;
use super::retry;
use crate::data::reply::{self, Reply};
use crate::data::request::raw::{self, Raw};
use crate::data::request::{Origin, Outcome, ReplyHandler, Request};
use crate::data::session::local::Local;
use crate::route::{BackendId, Table};

/// Writes that only replicas get: no key changes, and the append-only file has no entry. The second
/// is for a server that lacks or forbids the first, since it is matched against all patterns.
pub(crate) const MARKS: [[&str; 3]; 2] =
    [["SPUBLISH", "codis:ack", ""], ["PUBLISH", "codis:ack", ""]];

/// A request of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// `PUBLISH`.
    Mark,
    /// `WAIT`.
    Wait,
}

/// Receives the reply to one request of a round.
#[derive(Debug)]
struct RoundStep(Rc<WriteAcks>, Step);

impl ReplyHandler for RoundStep {
    fn on_reply(&self, reply: &[u8], outcome: Outcome) {
        self.0.handle_reply(self.1, reply, outcome);
    }
}

#[derive(Debug, Default)]
struct State {
    /// Oldest first.
    writes: VecDeque<Answered>,
    /// How many of them the round in progress covers.
    asked: usize,
    in_round: bool,
    /// The error of a failed `PUBLISH`, after which `WAIT` covers nothing.
    unmarked: Option<String>,
    /// The index in [`MARKS`] for the present connection.
    mark: usize,
    /// A round starts at the end of this loop iteration.
    is_due: bool,
}

/// The writes of one worker to one server that wait for its replicas.
#[derive(Debug)]
pub(crate) struct WriteAcks {
    backend: BackendId,
    address: Rc<str>,
    local: Rc<Local>,
    marks: [Raw; 2],
    /// The number of replicas, and the `WAIT` for them. It changes only between rounds.
    wait: RefCell<(u16, Raw)>,
    is_open: Cell<bool>,
    /// Replies are kept: the connection has been open since the setting was raised from 0.
    is_on: Cell<bool>,
    /// A write has failed for lack of replicas since the last sweep.
    has_failed: Cell<bool>,
    /// The connection was opened or lost.
    changed: Notify,
    state: RefCell<State>,
}

impl WriteAcks {
    fn new(local: Rc<Local>, backend: BackendId, address: &str) -> Self {
        let needed = local.write_ack.get();
        Self {
            backend,
            address: Rc::from(address),
            marks: MARKS.map(|words| encode(&words)),
            wait: RefCell::new((needed, wait_for(needed, &local))),
            local,
            is_open: Cell::new(false),
            is_on: Cell::new(false),
            has_failed: Cell::new(false),
            changed: Notify::new(),
            state: RefCell::default(),
        }
    }

    /// Returns true if the reply to a request has to wait. An error reply never does.
    #[inline]
    pub(crate) fn concerns(&self, request: &Request, reply: &[u8]) -> bool {
        self.is_on.get() && answered::is_promise(request, reply)
    }

    /// Keeps the reply to a write until replicas have it.
    pub(crate) fn keep(&self, request: Request, reply: Reply<'_>) {
        self.push(Answered::new(request, reply, self.local.now()));
    }

    /// Returns true if replies wait for replicas.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.get()
    }

    /// Adds a write to the next round.
    pub(crate) fn push(&self, write: Answered) {
        if !self.is_open.get() {
            return self.unknown(write, "the connection for WAIT is lost");
        }
        let mut state = self.state.borrow_mut();
        state.writes.push_back(write);
        self.plan(&mut state);
    }

    /// Schedules a round for the end of this loop iteration, unless one is in flight.
    fn plan(&self, state: &mut State) {
        if !state.in_round && !state.is_due && !state.writes.is_empty() {
            state.is_due = true;
            self.local.acks_due.borrow_mut().push(self.backend);
        }
    }

    /// Starts a round for all kept replies.
    fn begin(self: &Rc<Self>, backends: &Backends, conn: &Conn) {
        {
            let mut state = self.state.borrow_mut();
            state.is_due = false;
            if state.in_round || state.writes.is_empty() {
                return;
            }
            state.in_round = true;
            state.asked = state.writes.len();
            state.unmarked = None;
        }
        self.local.counters().ack_rounds.add(1);
        let needed = self.local.write_ack.get();
        if self.wait.borrow().0 != needed {
            self.wait.replace((needed, wait_for(needed, &self.local)));
        }
        let wait = self.wait.borrow().1.clone();
        let mark = self.marks[self.state.borrow().mark].clone();
        for (step, raw) in [(Step::Mark, mark), (Step::Wait, wait)] {
            let request = Request {
                raw,
                origin: Origin::Internal(Some(Rc::new(RoundStep(self.clone(), step)))),
                is_patient: false,
                ..Request::internal(Bytes::new(), self.local.now())
            };
            conn.push(backends, request);
        }
    }

    /// Handles the reply to a step of the round in flight.
    pub(crate) fn handle_reply(&self, step: Step, reply: &[u8], outcome: Outcome) {
        let text = || String::from_utf8_lossy(reply.get(1..).unwrap_or_default()).into_owned();
        if outcome != Outcome::Answered {
            // The connection is lost, which ends the round by itself.
            return;
        }
        let count = number(reply);
        if step == Step::Mark {
            let mut state = self.state.borrow_mut();
            if state.mark == 0 && retry::is_unsupported(reply) {
                // This round covers nothing, and the next one covers its writes.
                (state.mark, state.asked) = (1, 0);
            } else if count.is_none() {
                state.unmarked = Some(format!("PUBLISH: {}", text().trim_end()));
            }
            return;
        }
        let (asked, unmarked) = {
            let mut state = self.state.borrow_mut();
            state.in_round = false;
            (std::mem::take(&mut state.asked), state.unmarked.take())
        };
        let needed = u64::from(self.wait.borrow().0);
        let failure = match count {
            _ if unmarked.is_some() => unmarked,
            None => Some(format!("WAIT: {}", text().trim_end())),
            Some(_) => None,
        };
        match (failure, count) {
            (Some(failure), _) => {
                for write in self.take(asked) {
                    self.unknown(write, &failure);
                }
            }
            (None, Some(count)) if count >= needed => self.confirm(asked),
            (None, _) => {
                for write in self.take(asked) {
                    self.too_few(write);
                }
            }
        }
        self.plan(&mut self.state.borrow_mut());
    }

    /// Answers the oldest writes, which replicas have.
    fn confirm(&self, count: usize) {
        let (now, mut waited) = (self.local.now(), 0);
        // No reply is kept meanwhile: that needs a turn of another connection.
        let mut writes = std::mem::take(&mut self.state.borrow_mut().writes);
        for write in writes.drain(..count.min(writes.len())) {
            waited += now.saturating_sub(write.since);
            write.confirm(&self.address);
        }
        self.state.borrow_mut().writes = writes;
        let counters = self.local.counters();
        counters.ack_writes.add(count as u64);
        counters.ack_micros.add(waited);
    }

    /// Stops waiting for replicas, and delivers the kept replies.
    fn turn_off(&self) {
        self.is_on.set(false);
        let kept = {
            let mut state = self.state.borrow_mut();
            state.asked = 0;
            state.writes.len()
        };
        self.confirm(kept);
    }

    /// Frees the memory of a long queue.
    pub(super) fn trim(&self, kept: usize) {
        self.state.borrow_mut().writes.shrink_to(kept);
    }

    fn take(&self, count: usize) -> Vec<Answered> {
        let mut state = self.state.borrow_mut();
        let count = count.min(state.writes.len());
        state.writes.drain(..count).collect()
    }

    /// Reports to a client that too few replicas have its write.
    fn too_few(&self, write: Answered) {
        let (counters, settings) = (self.local.counters(), &self.local.settings);
        let waited = self.local.now().saturating_sub(write.since);
        counters.ack_failures.add(1);
        self.has_failed.set(true);
        counters.ack_micros.add(waited);
        let needed = self.local.write_ack.get();
        let reply = reply::no_replicas(needed, settings.proxy_write_ack_timeout);
        write.fail(&self.address, "too few replicas have answered", || reply);
    }

    fn unknown(&self, write: Answered, reason: &str) {
        write.abandon(&self.local, &self.address, reason);
    }

    /// Fails the writes whose slots have another master in `next`.
    pub(crate) fn change_over(&self, next: &Table, reason: &str) {
        self.give_up(
            |request| answered::is_cut(request, self.backend, next),
            reason,
        );
    }

    /// Fails the writes for which `test` holds: their server is lost, or has another role.
    fn give_up(&self, test: impl Fn(&Request) -> bool, reason: &str) {
        let mut given_up = Vec::new();
        {
            let mut state = self.state.borrow_mut();
            let asked = state.asked;
            for (index, write) in std::mem::take(&mut state.writes).into_iter().enumerate() {
                if test(&write.request) {
                    state.asked -= usize::from(index < asked);
                    given_up.push(write);
                } else {
                    state.writes.push_back(write);
                }
            }
        }
        for write in given_up {
            self.unknown(write, reason);
        }
    }

    /// Fails the writes that have timed out. Their round may still be in flight, because it started
    /// later or the server hangs.
    fn sweep(&self) {
        let timeout = self.local.settings.proxy_write_ack_timeout.duration();
        let now = self.local.now();
        let is_late =
            |write: &Answered| now.saturating_sub(write.since) > timeout.as_micros() as u64;
        let late = {
            let mut state = self.state.borrow_mut();
            let late = state
                .writes
                .iter()
                .take_while(|write| is_late(write))
                .count();
            state.asked = state.asked.saturating_sub(late);
            late
        };
        for write in self.take(late) {
            self.too_few(write);
        }
    }

    /// Returns true if `test` holds for a write that waits.
    pub(crate) fn any(&self, test: impl FnMut(&Request) -> bool) -> bool {
        let state = self.state.borrow();
        state.writes.iter().map(|write| &write.request).any(test)
    }

    /// Waits until the connection for `WAIT` is open.
    ///
    /// # Errors
    /// It could not be opened.
    pub(super) async fn opened(&self) -> Result<(), String> {
        let is_needless = || self.is_open.get() || self.local.write_ack.get() == 0;
        if is_needless() {
            return Ok(());
        }
        self.changed.notified().await;
        if is_needless() {
            return Ok(());
        }
        Err("the connection for WAIT (proxy_write_ack) could not be opened".to_owned())
    }

    /// Records that the connection for `WAIT` is open.
    pub(super) fn open(&self) {
        self.is_open.set(true);
        self.is_on.set(self.local.write_ack.get() > 0);
        self.changed.notify_waiters();
    }

    /// Records that the connection for `WAIT` is lost, or could not be opened.
    pub(super) fn lost(&self, backends: &Backends, reason: &str) {
        if self.is_open.replace(false) && self.is_on.get() {
            for conn in backends.conns() {
                if conn.backend == self.backend {
                    conn.kill(reason);
                }
            }
        }
        {
            let mut state = self.state.borrow_mut();
            state.in_round = false;
            (state.asked, state.mark) = (0, 0);
        }
        self.give_up(|_| true, reason);
        self.changed.notify_waiters();
    }
}

/// Returns the `WAIT` request for this many replicas.
fn wait_for(replicas: u16, local: &Local) -> Raw {
    let timeout = local.settings.proxy_write_ack_timeout.duration();
    let timeout = timeout.as_millis().to_string();
    encode(&["WAIT", &replicas.to_string(), &timeout])
}

fn encode(words: &[&str]) -> Raw {
    Raw::from(raw::encode(words))
}

fn number(reply: &[u8]) -> Option<u64> {
    let digits = reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}
