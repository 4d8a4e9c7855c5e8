//! One connection to a backend: its queue, what is in flight on it, and its life.
//!
//! Requests wait in the queue until the link task ([`super::link`]) takes them into its buffer;
//! from then on they are in flight, in the order in which replies will come. When the link is
//! lost, the rules of [`super::retry`] say what becomes of each ([`super::loss`]). While it is down
//! the queue waits for it, or for a route that leads elsewhere, each request up to its hold.

mod life;

use std::cell::{OnceCell, RefCell};
use std::collections::{HashSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;

pub(crate) use self::life::run;
use super::lane::Lane;
use super::lease::Aside;
use super::loss::Flight;
use super::marks::Marks;
use super::write_acks::WriteAcks;
use crate::data::net::poller::PeerId;
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};
use crate::data::session::Session;
use crate::data::shared::scripts::Name;
use crate::data::stats::metrics::LinkMetrics;
use crate::data::worker::{Local, Worker};
use crate::route::BackendId;

/// Bytes in the queue of one connection before sessions that fill it stop reading.
const QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Requests in the queue of one connection before sessions that fill it stop reading.
const QUEUE_LEN_MAX: usize = 64 * 1024;
/// Requests for which an idle connection keeps room.
const QUEUE_LEN_KEPT: usize = 256;
/// At so many times these limits every session that would add to the queue stops reading.
const QUEUE_FACTOR_MAX: usize = 4;

/// Whether a connection is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Not dialled yet.
    Fresh,
    /// Being dialled for the first time, since then.
    Dialled(u64),
    /// Requests flow.
    Up,
    /// Lost or refused since that time, for that reason.
    Down(u64, Rc<str>),
}

#[derive(Debug)]
pub(crate) struct State {
    pub link: LinkState,
    pub queue: VecDeque<Request>,
    pub queue_bytes: usize,
    /// What waits for a lease.
    pub aside: Aside,
    pub flight: VecDeque<Flight>,
    /// Bytes taken into the buffer of the link, and bytes that left it.
    pub taken: u64,
    pub sent: u64,
    local: Rc<Local>,
    /// Where the link is, as long as it is up.
    peer_id: Option<PeerId>,
    /// Why the link was lost, until the connection has taken it up.
    ended: Option<String>,
    waker: Option<Waker>,
    pub woken: bool,
    pub waiters: Vec<Rc<Session>>,
    pub closing: bool,
    /// Somebody would use it once it is up.
    pub wanted: bool,
    pub kill: Option<Rc<str>>,
    pub stale_until: u64,
    /// Nothing more is sent until a reply comes.
    pub stalled: bool,
    /// The link ends because a reply takes longer than it may.
    pub overdue: bool,
    /// The server did not take the password or the database, and will not.
    pub refused: bool,
    /// When the last reply came, or the first request in flight left.
    pub progress_at: u64,
    /// When a silent link was last probed.
    pub probed_at: u64,
    /// A probe is to be sent although the link is stalled.
    pub is_probe_due: bool,
}

/// A connection to one database of one backend.
#[derive(Debug)]
pub struct Conn {
    /// The backend.
    pub backend: BackendId,
    /// Its address.
    pub address: Arc<str>,
    /// The database.
    pub db: u16,
    /// Which of several, and what is spoken on it.
    pub lane: Lane,
    /// What it shows of itself.
    pub metrics: Arc<LinkMetrics>,
    pub(crate) state: RefCell<State>,
    /// Scripts on their way to the server, for requests that call them.
    pub(crate) bringing: Rc<RefCell<HashSet<Name>>>,
    /// What its writes wait for beside its replies, with `proxy_write_ack`.
    pub(crate) acks: OnceCell<Rc<WriteAcks>>,
    /// The same with an in-sync set.
    pub(crate) marks: Marks,
    /// It is the connection for `WAIT`, and has no requests of clients.
    pub(crate) is_for_acks: bool,
}

impl Conn {
    pub(crate) fn new(
        local: Rc<Local>,
        backend: BackendId,
        address: Arc<str>,
        db: u16,
        lane: Lane,
    ) -> Self {
        let state = State {
            link: LinkState::Fresh,
            queue: VecDeque::new(),
            queue_bytes: 0,
            aside: Aside::default(),
            flight: VecDeque::new(),
            taken: 0,
            sent: 0,
            local,
            peer_id: None,
            ended: None,
            waker: None,
            woken: false,
            waiters: Vec::new(),
            closing: false,
            wanted: false,
            kill: None,
            stale_until: 0,
            stalled: false,
            overdue: false,
            refused: false,
            progress_at: 0,
            probed_at: 0,
            is_probe_due: false,
        };
        Self {
            backend,
            metrics: Arc::new(LinkMetrics::new(address.clone())),
            address,
            db,
            lane,
            state: RefCell::new(state),
            bringing: Rc::default(),
            acks: OnceCell::new(),
            marks: Marks::new(),
            is_for_acks: false,
        }
    }

    /// Whether a replica may be read over it.
    pub fn is_readable(&self, now: u64) -> bool {
        let state = self.state.borrow();
        state.link == LinkState::Up && state.stale_until <= now
    }

    /// Whether the link is up.
    pub fn is_up(&self) -> bool {
        self.state.borrow().link == LinkState::Up
    }

    /// Whether the link was lost or refused, and has not come back.
    pub fn is_down(&self) -> bool {
        matches!(self.state.borrow().link, LinkState::Down(..))
    }

    /// Whether nothing is queued or in flight.
    pub fn is_quiet(&self) -> bool {
        let state = self.state.borrow();
        state.queue.is_empty()
            && state.flight.is_empty()
            && state.aside.is_empty()
            && self.marks.len() == 0
    }

    /// Gives back the memory of long queues.
    pub fn trim(&self) {
        let mut state = self.state.borrow_mut();
        state.queue.shrink_to(QUEUE_LEN_KEPT);
        state.flight.shrink_to(QUEUE_LEN_KEPT);
        self.marks.trim(QUEUE_LEN_KEPT);
        if let Some(acks) = self.acks.get() {
            acks.trim(QUEUE_LEN_KEPT);
        }
    }

    /// Requests that have not left.
    pub fn queued(&self) -> usize {
        let state = self.state.borrow();
        state.queue.len() + state.aside.len()
    }

    /// Whether a session may not add to the queue; it is woken when that has changed. A full queue
    /// stops those that have much under way already; the others go on, so that a backend that
    /// hangs does not keep them from the rest.
    pub fn is_full(&self, session: &Rc<Session>) -> bool {
        let mut state = self.state.borrow_mut();
        let is_own = session.waits_for_much() || state.is_filled(QUEUE_FACTOR_MAX);
        if !(state.is_filled(1) && is_own || state.is_hold_full()) {
            return false;
        }
        if !state.waiters.iter().any(|one| Rc::ptr_eq(one, session)) {
            state.waiters.push(session.clone());
        }
        // The limit may have been reached by others, before anything dialled this one.
        state.want();
        true
    }

    /// Queues a request.
    pub fn push(&self, worker: &Worker, request: Request) {
        let mut state = self.state.borrow_mut();
        if let LinkState::Down(since, reason) = &state.link {
            let down = worker.local.now().saturating_sub(*since);
            if down > worker.shared.hold.hope_micros() {
                let reply = Reply::Shared(reply::backend_failure(reason));
                drop(state);
                return request.finish(reply, Outcome::Failed);
            }
        }
        if state.waits_for_server() {
            worker.local.held.add(request.raw.len());
        }
        state.enqueue(request);
    }

    /// Does not read from it for a while: it said that its data is not what it should be.
    pub fn mark_stale(&self, until: u64) {
        self.state.borrow_mut().stale_until = until;
    }

    /// Dials, although no request waits for it yet.
    pub fn want(&self) {
        self.state.borrow_mut().want();
    }

    /// Ends the link as lost.
    pub fn kill(&self, reason: &str) {
        let mut state = self.state.borrow_mut();
        if state.link == LinkState::Up {
            state.kill = Some(Rc::from(reason));
            state.wake();
        }
    }

    /// Ends the connection; nothing may be pushed any more.
    pub fn close(&self) {
        let mut state = self.state.borrow_mut();
        state.closing = true;
        state.wake();
    }
}

impl State {
    /// Whether the queue waits for a server that is gone, or was not reached yet.
    pub(crate) const fn waits_for_server(&self) -> bool {
        !matches!(self.link, LinkState::Up)
    }

    fn want(&mut self) {
        if self.link == LinkState::Fresh && !self.wanted {
            self.wanted = true;
            self.wake();
        }
    }

    /// Whether requests for servers that are gone have all the memory that they may have.
    fn is_hold_full(&self) -> bool {
        let limit = self.local.settings.ha_hold_bytes.as_usize();
        self.waits_for_server() && self.local.held.is_full(limit)
    }

    /// Whether the queue has reached `factor` times its limits.
    fn is_filled(&self, factor: usize) -> bool {
        let len = self.queue.len() + self.aside.len();
        self.queue_bytes >= QUEUE_BYTES_MAX * factor || len >= QUEUE_LEN_MAX * factor
    }

    /// Gives the link a turn, or the connection when there is no link.
    pub(crate) fn wake(&mut self) {
        if !std::mem::replace(&mut self.woken, true) {
            match (self.peer_id, &self.waker) {
                (Some(id), _) => self.local.ready_set.link(id),
                (None, Some(waker)) => waker.wake_by_ref(),
                (None, None) => {}
            }
        }
    }

    /// Whether the link has something to write.
    pub(crate) fn has_more(&self) -> bool {
        !self.queue.is_empty() && !self.stalled && !self.local.worker_fence.is_up()
    }

    /// Gives the link a turn for what was queued while nothing might leave.
    pub(crate) fn go_on(&mut self) {
        if !self.queue.is_empty() {
            self.wake();
        }
    }

    pub(crate) fn begin_link(&mut self, id: PeerId, now: u64) {
        self.link = LinkState::Up;
        self.peer_id = Some(id);
        self.ended = None;
        self.stalled = false;
        self.overdue = false;
        self.kill = None;
        self.taken = 0;
        self.sent = 0;
        self.progress_at = now;
        self.woken = false;
        self.wake();
    }

    pub(crate) fn end_link(&mut self, reason: String) {
        self.peer_id = None;
        self.ended = Some(reason);
        self.woken = false;
        self.wake();
    }

    /// Puts a request at the end of the queue.
    pub(crate) fn enqueue(&mut self, request: Request) {
        self.queue_bytes += request.raw.len();
        self.queue.push_back(request);
        self.wake();
    }

    /// Puts a request that is older than all others at the head of the queue.
    pub(crate) fn enqueue_first(&mut self, request: Request) {
        self.queue_bytes += request.raw.len();
        self.queue.push_front(request);
    }

    /// Takes the oldest request.
    pub(crate) fn dequeue(&mut self) -> Option<Request> {
        let request = self.queue.pop_front()?;
        self.queue_bytes -= request.raw.len();
        if self.queue.is_empty() {
            // The next one takes the first place again, which the processor still has at hand.
            self.queue.clear();
        }
        Some(request)
    }

    /// Takes the oldest request in flight, which is answered.
    #[inline]
    pub(crate) fn land(&mut self) -> Option<Flight> {
        let flight = self.flight.pop_front();
        if self.flight.is_empty() {
            self.flight.clear();
        }
        flight
    }

    /// A dial begins.
    fn dialled(&mut self, now: u64) {
        if self.link == LinkState::Fresh {
            self.link = LinkState::Dialled(now);
        }
    }

    /// Removes the queued requests that `take` names, in order.
    pub(crate) fn take_queue(&mut self, take: impl Fn(&Request) -> bool) -> Vec<Request> {
        self.take_back();
        if !self.queue.iter().any(&take) {
            return Vec::new();
        }
        let mut taken = Vec::new();
        for request in std::mem::take(&mut self.queue) {
            if take(&request) {
                self.queue_bytes -= request.raw.len();
                taken.push(request);
            } else {
                self.queue.push_back(request);
            }
        }
        self.wake_waiters();
        taken
    }

    /// Lets sessions read on when half of the queue is free.
    pub(crate) fn wake_waiters(&mut self) {
        let roomy = self.queue_bytes < QUEUE_BYTES_MAX / 2 && self.queue.len() < QUEUE_LEN_MAX / 2;
        if roomy {
            self.wake_all_waiters();
        }
    }

    /// Lets sessions look again at where their requests go.
    pub(crate) fn wake_all_waiters(&mut self) {
        for session in self.waiters.drain(..) {
            session.wake();
        }
    }
}
