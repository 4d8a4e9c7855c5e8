//! One connection to a backend: its queue, its requests in flight, and its state.
//!
//! Requests wait in the queue until the link ([`super::link`]) copies them into its buffer, or
//! moves them to the backlog because its window is full. Once they are copied, they are in flight,
//! in the order of their replies. When the link is lost, [`super::loss`] applies the rules of
//! [`super::retry`] to each. While the link is down, each request waits for it or for another
//! route, until its hold expires.

mod life;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{HashSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;

use codis_core::guard::cursor::Process;

pub(crate) use self::life::run;
use super::backlog::Backlog;
use super::flow::Flow;
use super::isolation::Company;
use super::loss::Flight;
use super::marks::Marks;
use super::pool::Backends;
use super::write_acks::WriteAcks;
use crate::data::net::poller::PeerId;
use crate::data::reply::{self, Reply};
use crate::data::request::Lane;
use crate::data::request::wait_queue::WaitQueue;
use crate::data::request::{Outcome, Request};
use crate::data::session::Session;
use crate::data::session::local::Local;
use crate::data::shared::Shared;
use crate::data::shared::scripts::Name;
use crate::data::stats::metrics::LinkMetrics;
use crate::route::BackendId;

/// Bytes in the queue of one connection before sessions that fill it stop reading.
const QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Requests in the queue of one connection before sessions that fill it stop reading.
const QUEUE_LEN_MAX: usize = 64 * 1024;
/// Requests for which an idle connection keeps room.
const QUEUE_LEN_KEPT: usize = 256;
/// At this multiple of the limits, every session that would add to the queue stops reading.
const QUEUE_FACTOR_MAX: usize = 4;

/// The state of the link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Not dialled yet.
    Fresh,
    /// Being dialled for the first time, since this time.
    Dialled(u64),
    /// Requests flow.
    Up,
    /// Lost or refused since that time, for that reason.
    Down(u64, Rc<str>),
}

#[derive(Debug)]
pub(crate) struct State {
    pub link: LinkState,
    pub queue: WaitQueue,
    pub backlog: Backlog,
    pub flow: Flow,
    /// What may join the requests in flight.
    pub company: Company,
    /// Requests that wait for a lease, and later ones of the same sessions.
    pub unleased: WaitQueue,
    /// The ids of those sessions.
    pub unleased_sessions: HashSet<u64>,
    pub flight: VecDeque<Flight>,
    /// Distinguishes the present link from all others of the worker.
    pub link_number: u64,
    /// The server's process, once a job has asked for it on the present link.
    pub process: Option<Process>,
    /// Bytes copied into the link's buffer, and bytes written from it.
    pub taken: u64,
    pub sent: u64,
    pub local: Rc<Local>,
    /// The link, while it is up.
    peer_id: Option<PeerId>,
    /// Why the link was lost, until the connection's task has read it.
    ended: Option<String>,
    waker: Option<Waker>,
    pub woken: bool,
    pub waiters: Vec<Rc<Session>>,
    pub closing: bool,
    /// A session would use it once it is up.
    pub wanted: bool,
    pub kill: Option<Rc<str>>,
    /// The end of a write that was just abandoned, or 0. The link ends unless the server has it.
    pub abandoned_to: u64,
    pub stale_until: u64,
    /// Nothing more is sent until a reply comes.
    pub stalled: bool,
    /// While stalled: the bytes of the link that the host has acknowledged, if that is known.
    pub received: Option<u64>,
    /// While stalled: how often the kernel has resent bytes without any acknowledgement.
    pub retransmissions: u8,
    /// The server has ended the link, not the proxy.
    pub was_broken: bool,
    /// The link is closed because a reply has timed out.
    pub overdue: bool,
    /// The server has permanently refused the password or the database.
    pub refused: bool,
    /// When the last reply arrived, or the first request in flight was sent.
    pub progress_at: u64,
    /// When a silent link was last probed.
    pub probed_at: u64,
    /// A probe is to be sent although the link is stalled.
    pub is_probe_due: bool,
}

/// A connection to one database of one backend.
#[derive(Debug)]
pub(crate) struct Conn {
    /// The backend.
    pub backend: BackendId,
    /// Its address.
    pub address: Arc<str>,
    /// The database.
    pub db: u16,
    /// Its number among parallel connections, and its protocol.
    pub lane: Lane,
    /// Its metrics.
    pub metrics: Arc<LinkMetrics>,
    pub(crate) state: RefCell<State>,
    /// Scripts that are being loaded for requests that call them.
    pub(crate) loading_scripts: Rc<RefCell<HashSet<Name>>>,
    /// Refused requests wait for these scripts.
    pub(super) has_missed_script: Cell<bool>,
    /// The `WAIT` rounds of its server, with a numeric `proxy_write_ack`.
    pub(crate) acks: OnceCell<Rc<WriteAcks>>,
    /// Its writes that wait for the in-sync set.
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
            queue: WaitQueue::default(),
            backlog: Backlog::default(),
            flow: Flow::default(),
            company: Company::Ordinary,
            unleased: WaitQueue::default(),
            unleased_sessions: HashSet::new(),
            flight: VecDeque::new(),
            link_number: 0,
            process: None,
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
            abandoned_to: 0,
            stale_until: 0,
            stalled: false,
            received: None,
            retransmissions: 0,
            was_broken: false,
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
            loading_scripts: Rc::default(),
            has_missed_script: Cell::new(false),
            acks: OnceCell::new(),
            marks: Marks::new(),
            is_for_acks: false,
        }
    }

    /// Returns true if a replica may be read over it.
    pub(crate) fn is_readable(&self, now: u64) -> bool {
        let state = self.state.borrow();
        state.link == LinkState::Up && state.stale_until <= now
    }

    /// Returns true if the link is up.
    pub(crate) fn is_up(&self) -> bool {
        self.state.borrow().link == LinkState::Up
    }

    /// Returns true if the link was lost or refused, and has not come back.
    pub(crate) fn is_down(&self) -> bool {
        matches!(self.state.borrow().link, LinkState::Down(..))
    }

    /// Returns true if the link is down, or a reply is overdue.
    pub(crate) fn has_failed(&self) -> bool {
        self.is_down() || (self.is_up() && self.metrics.failure().is_some())
    }

    /// Returns true if nothing is queued or in flight.
    pub(crate) fn is_quiet(&self) -> bool {
        let state = self.state.borrow();
        state.queued() == 0 && state.flight.is_empty() && self.marks.len() == 0
    }

    /// Frees the memory of long queues.
    pub(crate) fn trim(&self) {
        let mut state = self.state.borrow_mut();
        state.queue.shrink_to(QUEUE_LEN_KEPT);
        state.flight.shrink_to(QUEUE_LEN_KEPT);
        self.marks.trim(QUEUE_LEN_KEPT);
        if let Some(acks) = self.acks.get() {
            acks.trim(QUEUE_LEN_KEPT);
        }
    }

    /// Returns the number of requests that have not been sent.
    pub(crate) fn queued(&self) -> usize {
        self.state.borrow().queued()
    }

    /// Returns true if a session may not add to the queue; it is woken when that changes. A full
    /// queue stops only sessions with many pending requests, so that a hung backend does not keep
    /// the others from healthy backends.
    pub(crate) fn is_full(&self, session: &Rc<Session>) -> bool {
        let mut state = self.state.borrow_mut();
        let is_own = || session.waits_for_much() || state.is_filled(QUEUE_FACTOR_MAX);
        if !(state.is_filled(1) && is_own() || state.is_hold_full()) {
            return false;
        }
        state.add_waiter(session);
        // The limit may have been reached by others, before anything dialled this one.
        state.want();
        true
    }

    /// Returns true if sessions may use it. One for RESP3 is useless once a server lacks RESP3.
    pub(crate) fn is_useful(&self, shared: &Shared) -> bool {
        !self.lane.is_resp3() || shared.accepts_resp3()
    }

    /// Dials, and returns true while the first dial lasts. The session is woken when it ends.
    pub(crate) fn awaits_first_dial(&self, session: &Rc<Session>) -> bool {
        let mut state = self.state.borrow_mut();
        state.want();
        let is_fresh = matches!(state.link, LinkState::Fresh | LinkState::Dialled(_));
        if is_fresh {
            state.add_waiter(session);
        }
        is_fresh
    }

    /// Queues a request.
    pub(crate) fn push(&self, backends: &Backends, request: Request) {
        let mut state = self.state.borrow_mut();
        if let LinkState::Down(since, reason) = &state.link {
            let down = backends.local.now().saturating_sub(*since);
            if down > backends.shared.hold.hope_micros() {
                let reply = Reply::Shared(reply::backend_failure(reason));
                drop(state);
                return request.finish(reply, Outcome::Failed);
            }
        }
        if state.waits_for_server() {
            backends.local.held.add(request.raw.len());
        }
        state.enqueue(request);
    }

    /// Suspends reads from this replica, which has reported that its data is stale.
    pub(crate) fn mark_stale(&self, until: u64) {
        self.state.borrow_mut().stale_until = until;
    }

    /// Dials, although no request waits for it yet.
    pub(crate) fn want(&self) {
        self.state.borrow_mut().want();
    }

    /// Ends the link as lost.
    pub(crate) fn kill(&self, reason: &str) {
        let mut state = self.state.borrow_mut();
        if state.link == LinkState::Up {
            state.kill = Some(Rc::from(reason));
            state.wake();
        }
    }

    /// Ends the connection; nothing may be pushed any more.
    pub(crate) fn close(&self) {
        let mut state = self.state.borrow_mut();
        state.closing = true;
        state.wake();
    }
}

impl State {
    /// Returns true if the queue waits for a server that is down, or not yet connected.
    pub(crate) const fn waits_for_server(&self) -> bool {
        !matches!(self.link, LinkState::Up)
    }

    fn add_waiter(&mut self, session: &Rc<Session>) {
        if !self.waiters.iter().any(|one| Rc::ptr_eq(one, session)) {
            self.waiters.push(session.clone());
        }
    }

    fn want(&mut self) {
        if self.link == LinkState::Fresh && !self.wanted {
            self.wanted = true;
            self.wake();
        }
    }

    /// Returns true if the requests for unreachable servers have reached `ha_hold_bytes`.
    fn is_hold_full(&self) -> bool {
        let limit = self.local.settings.ha_hold_bytes.as_usize();
        self.waits_for_server() && self.local.held.is_full(limit)
    }

    /// Returns true if the queue has reached `factor` times its limits.
    fn is_filled(&self, factor: usize) -> bool {
        self.queued_bytes() >= QUEUE_BYTES_MAX * factor || self.queued() >= QUEUE_LEN_MAX * factor
    }

    /// Schedules the link, or wakes the connection's task if there is no link.
    pub(crate) fn wake(&mut self) {
        if !std::mem::replace(&mut self.woken, true) {
            match (self.peer_id, &self.waker) {
                (Some(id), _) => self.local.ready_set.link(id),
                (None, Some(waker)) => waker.wake_by_ref(),
                (None, None) => {}
            }
        }
    }

    /// Schedules the link for a later time.
    pub(crate) fn wake_at(&self, time: u64) {
        if let Some(id) = self.peer_id {
            self.local.ready_set.link_at(id, time);
        }
    }

    /// Returns true if a request in flight may be what blocks the server.
    pub(crate) fn may_have_blocked(&self) -> bool {
        let oldest = self
            .flight
            .iter()
            .find(|it| it.request.is_some())
            .or(self.flight.front());
        self.stalled
            && oldest
                .zip(self.received)
                .is_none_or(|(it, received)| it.end <= received)
    }

    fn has_queue(&self) -> bool {
        !(self.queue.is_empty() && self.backlog.is_empty())
    }

    /// Returns true if the link may have something to write.
    pub(crate) fn has_more(&self) -> bool {
        self.has_queue() && !self.stalled && !self.local.worker_fence.is_up()
    }

    /// Schedules the link for what was queued behind the stall fence.
    pub(crate) fn resume(&mut self) {
        if self.has_queue() {
            self.wake();
        }
    }

    pub(crate) fn begin_link(&mut self, id: PeerId, now: u64) {
        self.link = LinkState::Up;
        self.peer_id = Some(id);
        (self.link_number, self.process) = (self.local.next_ticket(), None);
        self.ended = None;
        self.stalled = false;
        self.overdue = false;
        self.received = None;
        self.kill = None;
        self.abandoned_to = 0;
        self.taken = 0;
        self.sent = 0;
        self.progress_at = now;
        self.woken = false;
        self.wake();
    }

    pub(crate) fn end_link(&mut self, reason: String) {
        self.peer_id = None;
        self.ended = Some(reason);
        self.retransmissions = 0;
        self.woken = false;
        self.wake();
    }

    /// Appends a request to the queue.
    #[inline]
    pub(crate) fn enqueue(&mut self, request: Request) {
        self.note_queued(&request);
        self.queue.push(request);
        self.wake();
    }

    /// Returns the number of requests that have not been sent.
    fn queued(&self) -> usize {
        self.queue.len() + self.backlog.len() + self.unleased.len()
    }

    /// Returns the size of the requests that have not been sent.
    pub(crate) const fn queued_bytes(&self) -> usize {
        self.queue.bytes() + self.backlog.bytes() + self.unleased.bytes()
    }

    /// Iterates over all requests, in flight or not.
    pub(crate) fn requests(&self) -> impl Iterator<Item = &Request> {
        let in_flight = self.flight.iter().filter_map(|it| it.request.as_ref());
        in_flight
            .chain(self.unleased.iter())
            .chain(self.backlog.iter())
            .chain(self.queue.iter())
    }

    /// Removes the oldest request in flight, whose reply has arrived.
    #[inline]
    pub(crate) fn pop_flight(&mut self, reply: &[u8]) -> Option<Flight> {
        let Flight {
            request, charge, ..
        } = self.flight.front()?;
        let raw = request.as_ref().map_or(&[][..], |request| &request.raw);
        let session = || request.as_ref()?.session().map(|own| own.id);
        let session = || session().unwrap_or(0);
        self.flow
            .handle_reply(*charge, session, raw, reply, self.local.now());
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

    /// Removes the queued requests for which `take` holds, and returns them in order.
    pub(crate) fn take_queue(&mut self, take: impl Fn(&Request) -> bool) -> Vec<Request> {
        self.release_unleased();
        let mut taken = self.backlog.take_if(self.local.now(), &take);
        taken.extend(self.queue.take_if(take));
        if !taken.is_empty() {
            self.wake_waiters();
        }
        taken
    }

    /// Wakes the blocked sessions once half of the queue is free.
    pub(crate) fn wake_waiters(&mut self) {
        let roomy = self.queued_bytes() < QUEUE_BYTES_MAX / 2 && self.queued() < QUEUE_LEN_MAX / 2;
        if roomy {
            self.wake_all_waiters();
        }
    }

    /// Wakes all blocked sessions, so that they route their requests again.
    pub(crate) fn wake_all_waiters(&mut self) {
        for session in self.waiters.drain(..) {
            session.wake();
        }
    }
}
