//! What a client waits for: its requests in order, and the replies on their way out.
//!
//! This is the half of a client connection into which backends deliver replies; the client layer
//! owns the socket. A session has room while its pipeline, its waiting requests and its unread
//! replies are below their limits. Beyond them it is not closed; it only stops reading. An idle
//! session holds no buffers: the worker lends them to busy ones ([`buffer_pool`]).

mod abandoned;
pub(crate) mod buffer_pool;
mod holes;
mod limits;
mod listening;
pub(crate) mod local;
mod login;
pub(crate) mod memory;
mod muted;
mod presence;
mod reports;
pub(crate) mod ring;
mod signals;
mod subscriptions;
pub(crate) mod unread;
mod wakes;

use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Waker;

use codis_core::resp::Protocol;

use crate::data::net::outgoing::Outgoing;
use crate::data::net::poller::PeerId;
use crate::data::net::stream::Stream;
use crate::data::reply::{Outcome, Reply};
use crate::data::session::buffer_pool::Busy;
use crate::data::session::local::Local;
use crate::data::session::ring::{Done, Meta};
use abandoned::Interest;
pub(crate) use abandoned::{DELAY_MAX, PROMPT_MAX};
use holes::Hole;
pub(crate) use holes::InputProgress;
pub(crate) use listening::Listening;
use login::Login;
use muted::Replies;
pub(crate) use presence::Presence;
use signals::Blocking;
pub(crate) use signals::{Receipt, invalidation};
use unread::Reader;

/// Bytes of requests of one session that may wait for replies; one request may exceed it.
pub(crate) const WAITING_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of replies that a client has not read yet, or that wait for others before them, before
/// its session stops reading, unless the client does not read at all: see `unread`.
pub(crate) const UNREAD_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of replies that the requests in flight of one session may bring, by the size of its last
/// replies. A client that asks for large values has few in flight, so it cannot fill the memory.
const EXPECTED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The expected size of a reply, until the first one has arrived.
const EXPECTED_BYTES_FIRST: usize = 32 * 1024;
/// Requests in flight that a session is always allowed, if its pipeline is that long.
const IN_FLIGHT_MIN: usize = 32;

/// The part of a client connection into which backends deliver replies.
#[derive(Debug)]
pub(crate) struct Session {
    /// Unique in the product.
    pub id: u64,
    /// The address of the client, if it has one.
    peer: Option<SocketAddr>,
    /// The same as text. All requests of a long pipeline may be slow enough to be logged.
    peer_text: OnceCell<Box<str>>,
    /// The name of the client, for the slow log.
    name: RefCell<Option<Rc<[u8]>>>,
    is_resp3: Cell<bool>,
    replies: Cell<Replies>,
    login: RefCell<Login>,
    pub(crate) local: Rc<Local>,
    state: RefCell<State>,
    peer_id: Cell<Option<PeerId>>,
    woken: Cell<bool>,
    again: Cell<bool>,
    closed: Cell<bool>,
    killed: Cell<bool>,
    leaving: Cell<bool>,
    /// The ticket of a parked request that later requests must not overtake.
    pub(crate) parked: Cell<Option<u64>>,
    /// Its last blocking command found an element without waiting.
    pub(crate) had_element: Cell<bool>,
    /// The client has closed its side while a job runs.
    hung_up: Cell<bool>,
    presence: Cell<Presence>,
    /// A request has waited for a turn since the session was last idle.
    has_waited: Cell<bool>,
    blocking: RefCell<Blocking>,
    /// A task waits for the end of `CLIENT PAUSE` to wake it.
    pub(crate) is_paused: Cell<bool>,
    /// The number of reasons why the client may stay silent.
    listening: Cell<u8>,
    /// Wakes the job that waits for the end of the session.
    job_waker: RefCell<Option<Waker>>,
    pub(crate) read_at: Cell<u64>,
    write_at: Cell<u64>,
    /// Since when the oldest request has been the oldest one.
    progress_at: Cell<u64>,
    interest: Cell<Interest>,
    /// Set if the client has closed right after sending: until then, its delay does not count.
    excused_until: Cell<Option<u64>>,
    stream: Cell<abandoned::Streaming>,
    /// A write was not sent, because the client had left.
    has_dropped: Cell<bool>,
    holes: RefCell<Vec<Hole>>,
}

#[derive(Debug)]
struct State {
    /// Requests and replies; none while nothing waits.
    busy: Option<Box<Busy>>,
    /// The number that the next request gets.
    next: u64,
    /// The bytes that have been written.
    bytes_out: u64,
    /// When the first of them was written since nothing has waited.
    replying_since: Option<u64>,
    /// Set at the first reply after the handshake, or before that of a further request: the arrival
    /// of that request, or else the time of the reply.
    receives_since: Option<u64>,
    /// The mean size of the last replies.
    reply_bytes: usize,
    /// The final reply is ready, so no more requests are accepted.
    ending: bool,
    /// The last reply has been delivered.
    last: bool,
    /// A request has failed, whose outcome may be unknown.
    has_failed: bool,
}

impl Session {
    /// A session without a socket yet.
    pub(crate) fn new(id: u64, peer: Option<SocketAddr>, local: Rc<Local>) -> Self {
        let now = local.now();
        Self {
            id,
            peer,
            peer_text: OnceCell::new(),
            name: RefCell::default(),
            is_resp3: Cell::new(false),
            replies: Cell::default(),
            login: RefCell::new(Login::Awaited(now)),
            local,
            state: RefCell::new(State {
                busy: None,
                next: 0,
                bytes_out: 0,
                replying_since: None,
                receives_since: None,
                reply_bytes: EXPECTED_BYTES_FIRST,
                ending: false,
                last: false,
                has_failed: false,
            }),
            peer_id: Cell::new(None),
            woken: Cell::new(false),
            again: Cell::new(false),
            closed: Cell::new(false),
            killed: Cell::new(false),
            leaving: Cell::new(false),
            parked: Cell::new(None),
            had_element: Cell::new(false),
            hung_up: Cell::new(false),
            presence: Cell::new(Presence::Unknown),
            has_waited: Cell::new(false),
            blocking: RefCell::default(),
            is_paused: Cell::new(false),
            listening: Cell::new(0),
            job_waker: RefCell::default(),
            read_at: Cell::new(now),
            write_at: Cell::new(now),
            progress_at: Cell::new(now),
            interest: Cell::new(Interest::Seen(0)),
            excused_until: Cell::new(None),
            stream: Cell::new(abandoned::Streaming::None),
            has_dropped: Cell::new(false),
            holes: RefCell::default(),
        }
    }

    /// The address of the client as text.
    pub(crate) fn peer(&self) -> String {
        self.peer
            .map_or_else(|| "unix:0".to_owned(), |peer| peer.to_string())
    }

    /// Returns true if the client uses RESP3.
    pub(crate) fn is_resp3(&self) -> bool {
        self.is_resp3.get()
    }

    /// Records the name and the protocol that the client has chosen.
    pub(crate) fn identify(&self, name: Option<Rc<[u8]>>, protocol: Protocol) {
        self.name.replace(name);
        self.is_resp3.set(protocol == Protocol::Resp3);
    }

    /// Returns true if the client is gone.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Records the id of the connection that owns the socket.
    pub(crate) fn settle(&self, id: PeerId) {
        self.peer_id.set(Some(id));
    }

    /// The client is gone. Requests in progress still refer to the session, but not to its replies.
    /// Returns whether parts of split commands keep replies.
    pub(crate) fn close(&self) -> bool {
        self.closed.set(true);
        self.set_presence(Presence::Gone);
        self.hang_up();
        self.drop_subscriptions();
        self.peer_id.set(None);
        let busy = self.state.borrow_mut().busy.take();
        busy.is_some_and(|busy| busy.part_bytes > 0)
    }

    /// Ends the session. Replies that are complete are sent if the socket takes them; later ones
    /// are dropped, so a blocking command must put back what it pops from now on.
    pub(crate) fn kill(&self) {
        self.killed.set(true);
        self.hang_up();
        self.wake();
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.get()
    }

    pub(crate) fn is_killed(&self) -> bool {
        self.killed.get()
    }

    /// Microseconds since something was read; since something was written while replies wait.
    pub(crate) fn idle(&self) -> (u64, Option<u64>) {
        let now = self.local.now();
        let read = now.saturating_sub(self.read_at.get());
        let written = now.saturating_sub(self.write_at.get());
        (read, (self.unread() > 0).then_some(written))
    }

    /// Returns the bytes of replies that have not been sent.
    pub(crate) fn unread(&self) -> usize {
        let state = self.state.borrow();
        state.busy.as_ref().map_or(0, |busy| busy.out.len())
    }

    /// Returns the number of requests so far, and the bytes that have been written.
    pub(crate) fn totals(&self) -> (u64, u64) {
        let state = self.state.borrow();
        (state.next, state.bytes_out)
    }

    /// Takes a place in the ring for a request that is decoded now.
    pub(crate) fn open(&self, command: u16, bytes: usize) -> u64 {
        let meta = Meta {
            command,
            bytes: bytes as u32,
            born: self.local.now(),
        };
        self.local.mark_busy();
        let mut state = self.state.borrow_mut();
        let busy = state.busy(&self.local);
        let place = busy.ring.push(meta);
        if self.mutes_next() {
            busy.muted.push_back(place);
        }
        state.next = place + 1;
        place
    }

    /// Puts a reply into its place. Replies beyond the last one are dropped. Returns how long it
    /// took in microseconds, if the place was there.
    pub(crate) fn complete(&self, place: u64, reply: Reply<'_>, outcome: Outcome) -> Option<u64> {
        if self.closed.get() || self.killed.get() {
            return None;
        }
        let (reply, last) = match outcome {
            Outcome::Answered => (reply, false),
            Outcome::Refused | Outcome::Failed => {
                let last = self.local.settings.session_break_on_failure;
                (self.own_error(reply), last)
            }
        };
        let meta = self.put(place, reply, last, outcome)?;
        Some(self.local.now().saturating_sub(meta.born))
    }

    /// Like [`Session::complete`], and the session closes after this reply.
    pub(crate) fn complete_last(&self, place: u64, reply: Reply<'_>) {
        self.put(place, reply, true, Outcome::Answered);
    }

    fn put(&self, place: u64, reply: Reply<'_>, last: bool, outcome: Outcome) -> Option<Meta> {
        let mut state = self.state.borrow_mut();
        if outcome == Outcome::Failed {
            state.count_failure(&self.local, place);
        }
        if state.last {
            return None;
        }
        state.ending |= last;
        state.reply_bytes = (state.reply_bytes * 7 + reply.bytes().len()) / 8;
        let busy = state.busy(&self.local);
        let is_head = busy.ring.is_head(place);
        let before = busy.reply_bytes();
        if busy.out.is_empty() && (is_head || before == 0) {
            self.write_at.set(self.local.now());
        }
        if !is_head {
            let meta = busy.ring.complete(place, Done { reply, last });
            let after = busy.reply_bytes();
            drop(state);
            if memory::is_step(before, after) {
                self.wake();
            }
            return meta;
        }
        let meta = busy.ring.take_head()?;
        self.note_progress();
        let Busy {
            ring, out, muted, ..
        } = busy;
        let is_wanted = muted.pop_front_if(|it| *it == place).is_none();
        self.deliver(is_wanted.then_some(out), meta, &reply);
        let (mut place, mut ended) = (place, last);
        while !ended && let Some((meta, done)) = ring.pop_done() {
            place += 1;
            let is_wanted = muted.pop_front_if(|it| *it == place).is_none();
            self.deliver(is_wanted.then_some(out), meta, &done.reply);
            ended = done.last;
        }
        state.last = ended;
        drop(state);
        self.wake();
        Some(meta)
    }

    /// Counts a reply, and moves it to the output if there is one.
    fn deliver(&self, out: Option<&mut Outgoing>, meta: Meta, reply: &Reply<'_>) {
        let micros = self.local.now().saturating_sub(meta.born);
        let counters = self.local.counters();
        counters.delivered(meta.command, micros, reply.bytes());
        if reply.bytes().starts_with(b"-") {
            self.note_error(meta.command, reply.bytes());
        }
        match (out, reply) {
            (Some(out), Reply::Slice(slice)) => out.copy(slice),
            (Some(out), Reply::Shared(bytes)) => out.push(bytes),
            (None, _) => {}
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        let state = self.state.borrow();
        if state.ending || self.parked.get().is_some() {
            return false;
        }
        let Some(busy) = &state.busy else {
            return true;
        };
        let pipeline = self.local.settings.session_max_pipeline.max(1);
        let expected = EXPECTED_BYTES_MAX / state.reply_bytes.max(1);
        busy.ring.len() < pipeline.min(expected.max(IN_FLIGHT_MIN))
            && busy.ring.bytes() < WAITING_BYTES_MAX
            && (busy.reply_bytes() < UNREAD_BYTES_MAX || busy.may_keep_unread(pipeline))
    }

    /// Returns true if no request waits for a reply.
    pub(crate) fn is_answered(&self) -> bool {
        let state = self.state.borrow();
        state.busy.as_ref().is_none_or(|busy| busy.ring.is_empty())
    }

    /// Returns true if any request of the session has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.state.borrow().has_failed
    }

    /// Returns true if replies wait that would leave sooner than those of the requests behind them.
    pub(crate) fn is_partly_answered(&self) -> bool {
        let state = self.state.borrow();
        let busy = state.busy.as_ref();
        busy.is_some_and(|busy| !busy.ring.is_empty() && !busy.out.is_empty())
    }

    /// Returns true if the reply after which the session closes has been delivered.
    pub(crate) fn has_ended(&self) -> bool {
        self.state.borrow().last
    }

    /// Writes what has been answered. Returns whether the socket took all of it.
    pub(crate) fn flush(&self, stream: &Stream) -> io::Result<bool> {
        let state = &mut *self.state.borrow_mut();
        let Some(busy) = &mut state.busy else {
            return Ok(true);
        };
        while !busy.out.is_empty() {
            let Some(written) = busy.out.write(stream)? else {
                return Ok(false);
            };
            self.local.counters().bytes_out.add(written as u64);
            state.bytes_out += written as u64;
            self.write_at.set(self.local.now());
            state.replying_since.get_or_insert(self.local.now());
            if state.receives_since.is_none() {
                let waiting = busy.ring.meta(busy.ring.head()).map(|meta| meta.born);
                let is_past_handshake = state.next > abandoned::HANDSHAKE_LEN_MAX;
                state.receives_since = waiting.or(is_past_handshake.then(|| self.local.now()));
            }
            busy.reader = Reader::Reads;
        }
        busy.read_to = busy.ring.head();
        if busy.ring.is_empty()
            && let Some(busy) = state.busy.take()
        {
            state.replying_since = None;
            self.local.buffers.take_back(busy);
        }
        Ok(true)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.has_hung_up() {
            self.local.hung_up.update(|count| count - 1);
        }
    }
}

impl State {
    /// Returns the buffers of a busy session, borrowing them from the worker if necessary.
    fn busy(&mut self, local: &Local) -> &mut Busy {
        self.busy
            .get_or_insert_with(|| local.buffers.lend(self.next))
    }

    #[cold]
    fn count_failure(&mut self, local: &Local, place: u64) {
        self.has_failed = true;
        let counters = local.counters();
        counters.fails.add(1);
        let meta = self.busy.as_ref().and_then(|busy| busy.ring.meta(place));
        if let Some(meta) = meta {
            counters.commands[usize::from(meta.command)].fails.add(1);
        }
    }
}
