//! The socket of a connection to a backend: writes what is queued, reads replies.

mod collect;
mod gather;

use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::rc::Rc;

use bytes::{Buf, Bytes, BytesMut};
use codis_core::resp::{Limits, ReplyScanner};

use super::conn::{Conn, LinkState};
use super::flow::Charge;
use super::lease;
use super::loss::Flight;
use super::pool::Backends;
use super::reply_limit::ReplyLimit;
use super::settle::Rules;
use super::{forgotten, retry, rights};
use crate::data::net::buffer;
use crate::data::net::outgoing::{Outgoing, SHARE_BYTES_MIN};
use crate::data::net::peers::{Next, Peer};
use crate::data::net::poller::Ready;
use crate::data::net::stream::{Stream, retransmissions};
use crate::data::reply::{self, Reply};
use crate::data::request::Request;
use crate::data::stats::metrics::Refusal;

/// Reads in one turn.
const READS_PER_TURN: usize = 4;
/// The limits of a reply. They exceed those of a request, because closing the connection would fail
/// the requests behind it.
pub(crate) const REPLY_LIMITS: Limits = Limits {
    array_len_max: u32::MAX as usize,
    bulk_bytes_max: u32::MAX as usize,
    // Status and error lines of servers are short, but a script can return longer ones.
    inline_bytes_max: 1024 * 1024,
    depth_max: 1024 * 1024,
};
/// A reply below this fraction of the read buffer is copied. Otherwise a client that does not read
/// it would keep the whole buffer in memory.
const SHARE_PART: usize = 8;
/// A fresh read buffer; it grows up to `backend_recv_bufsize`.
const READ_BYTES_MIN: usize = 32 * 1024;

/// The socket's half of a connection.
#[derive(Debug)]
pub(crate) struct Link {
    backends: Rc<Backends>,
    conn: Rc<Conn>,
    stream: Stream,
    buf: BytesMut,
    scanner: ReplyScanner,
    limit: ReplyLimit,
    out: Outgoing,
    /// Why writing has failed. The remaining replies are still read.
    broken: Option<io::Error>,
    read_bytes: usize,
    readable: bool,
    /// The server has closed, so reading will reach the end of the stream.
    ended: bool,
    writable: bool,
    /// The first error among the latest replies that answer no request. It is the reason if the
    /// `EXEC` that follows is aborted.
    queue_error: Option<Bytes>,
    /// Why the link is lost.
    reason: String,
}

/// Serves the connection until the link is lost, and returns the reason.
pub(crate) async fn serve(backends: &Rc<Backends>, conn: &Rc<Conn>, stream: Stream) -> String {
    let read_max = backends
        .settings()
        .backend_recv_bufsize
        .as_usize()
        .max(4096);
    let link = Link {
        backends: backends.clone(),
        conn: conn.clone(),
        stream,
        buf: BytesMut::new(),
        scanner: ReplyScanner::new(REPLY_LIMITS),
        limit: ReplyLimit::new(&backends.shared),
        out: Outgoing::default(),
        broken: None,
        read_bytes: READ_BYTES_MIN.min(read_max),
        readable: false,
        ended: false,
        writable: true,
        queue_error: None,
        reason: String::new(),
    };
    match link.start() {
        Ok(()) => conn.link_lost().await,
        Err(error) => error.to_string(),
    }
}

impl Peer for Link {
    fn socket(&self) -> &Stream {
        &self.stream
    }

    /// An event only reads. Writing waits for a turn at the end of the round, when all requests
    /// that were ready have been queued.
    fn turn(&mut self, ready: Ready) -> Next {
        self.readable |= ready.readable;
        self.writable |= ready.writable;
        self.ended |= ready.ended;
        let is_event = ready != Ready::default();
        {
            let mut state = self.conn.state.borrow_mut();
            if !is_event {
                state.woken = false;
            }
            if state.closing {
                "closed".clone_into(&mut self.reason);
                return Next::Close;
            }
            if let Some(reason) = state.kill.take() {
                self.reason = reason.to_string();
                return Next::Close;
            }
            // The queue of a Unix socket counts what is unread, not what is unacknowledged.
            let is_known = state.stalled && self.stream.local_addr().is_some();
            let received = is_known.then(|| state.sent.saturating_sub(self.stream.unsent() as u64));
            state.received = received.and(received.max(state.received));
            let before = state.retransmissions;
            state.retransmissions = if is_known {
                retransmissions(self.stream.as_raw_fd())
            } else {
                0
            };
            if before < forgotten::SUSPECT_AFTER
                && state.retransmissions >= forgotten::SUSPECT_AFTER
            {
                tokio::task::spawn_local(forgotten::watch_link(
                    self.backends.clone(),
                    self.conn.clone(),
                ));
            }
            // The write would otherwise arrive after its slot has left the server.
            let end = std::mem::take(&mut state.abandoned_to);
            // The kernel would deliver it when the network heals, after the client's newer writes.
            let is_unwanted = state.received.is_some_and(|received| {
                let mut unreceived = state.flight.iter().rev().take_while(|it| it.end > received);
                self.stream.is_retransmitting() && unreceived.any(Flight::is_unwanted)
            });
            if is_unwanted || (end > 0 && end + self.stream.unsent() as u64 > state.sent) {
                "an abandoned write has not reached the server".clone_into(&mut self.reason);
                return Next::Close;
            }
        }
        match self.serve(is_event) {
            Ok(()) => Next::Wait,
            Err(error) => {
                self.reason = error.to_string();
                self.conn.state.borrow_mut().was_broken = true;
                Next::Close
            }
        }
    }

    fn end(self: Box<Self>, _: Next) {
        let mut state = self.conn.state.borrow_mut();
        if !state.flight.is_empty() || self.stream.unsent() > 0 {
            // Otherwise the kernel would still deliver abandoned requests, minutes later.
            self.stream.discard_unsent();
        }
        state.end_link(self.reason);
    }
}

impl Link {
    fn start(self) -> io::Result<()> {
        let (backends, conn) = (self.backends.clone(), self.conn.clone());
        let id = backends.local.peers.add(Box::new(self))?;
        let mut state = conn.state.borrow_mut();
        if matches!(state.link, LinkState::Down(..)) {
            tracing::info!(backend = %conn.address, db = conn.db, "backend link is back");
        }
        state.begin_link(id, backends.local.now());
        drop(state);
        conn.show_acks(&backends, None);
        backends.decide();
        backends.changed.notify_waiters();
        Ok(())
    }

    fn serve(&mut self, is_event: bool) -> io::Result<()> {
        if self.readable {
            self.read_replies()?;
        }
        if !is_event || !self.out.is_empty() || !self.stream.is_flushed() {
            self.write();
        }
        let mut state = self.conn.state.borrow_mut();
        if state.flight.is_empty()
            && let Some(error) = self.broken.take()
        {
            return Err(error);
        }
        if is_event && state.has_more() {
            state.wake();
        }
        Ok(())
    }

    fn write(&mut self) {
        while self.broken.is_none() && self.writable {
            self.gather();
            if self.out.is_empty() {
                match self.stream.flush() {
                    Ok(is_flushed) => self.writable = is_flushed,
                    Err(error) => self.broken = Some(error),
                }
                break;
            }
            match self.out.write(&self.stream) {
                Ok(None) => self.writable = false,
                Ok(Some(n)) => self.conn.state.borrow_mut().sent += n as u64,
                Err(error) => self.broken = Some(error),
            }
        }
    }

    fn read_replies(&mut self) -> io::Result<()> {
        let mut replied = false;
        for _ in 0..READS_PER_TURN {
            if !self.readable {
                break;
            }
            replied |= self.read()?;
        }
        if replied {
            self.note_replies();
            self.conn.confirm_marked(&self.backends);
            self.backends.check_drained();
        }
        if self.readable {
            self.conn.state.borrow_mut().wake();
        }
        Ok(())
    }

    /// Returns true if anything was read.
    fn read(&mut self) -> io::Result<bool> {
        let spare = self.buf.capacity() - self.buf.len();
        if spare < self.read_bytes / 4 {
            self.buf.reserve(self.read_bytes);
        }
        let spare = self.buf.capacity() - self.buf.len();
        let read = self.stream.read(&mut self.buf);
        match read.map_err(|error| self.broken.take().unwrap_or(error))? {
            None => {
                self.readable = false;
                return Ok(false);
            }
            Some(0) => return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "EOF")),
            Some(n) if self.stream.may_have_more(n, spare) => {
                let max = self.backends.settings().backend_recv_bufsize.as_usize();
                self.read_bytes = (self.read_bytes * 2).min(max.max(self.read_bytes));
            }
            // Later data causes another event, but the end of the stream has had its event.
            Some(_) => self.readable = self.ended,
        }
        {
            let mut state = self.conn.state.borrow_mut();
            state.progress_at = self.backends.local.now();
            (state.stalled, state.retransmissions) = (false, 0);
            state.flow.window.handle_input(self.backends.local.now());
        }
        let whole = |len| {
            let state = self.conn.state.borrow();
            let request = state.flight.front().and_then(|it| it.request.as_ref());
            request.map_or(len, |it| it.on_partial_reply(len))
        };
        let enforced = self.limit.enforce(&mut self.buf, &mut self.scanner, whole);
        enforced.map_err(io::Error::other)?;
        self.replies()?;
        Ok(true)
    }

    /// Remembers why a server has refused to queue a command, and reports that for the aborted
    /// transaction. Returns true if the reply has been handled.
    #[inline(never)]
    fn follow_transaction(
        &mut self,
        rules: Rules,
        flight: &mut Flight,
        reply: Range<usize>,
    ) -> bool {
        if matches!(flight.charge, Charge::Start | Charge::Stop) {
            return true;
        }
        let reply = &self.buf[reply];
        let cause = self.queue_error.take();
        if flight.request.is_none() {
            self.conn.marks.note_reply(flight.end, reply);
            rights::note(self.backends.settings(), &self.conn.address, "", reply);
            // `+OK` is the reply to `MULTI`, so earlier errors belong to other requests.
            let error = || {
                reply
                    .starts_with(b"-")
                    .then(|| Bytes::copy_from_slice(reply))
            };
            self.queue_error = cause.filter(|_| reply != b"+OK\r\n").or_else(error);
            return true;
        }
        let Some(cause) = cause.filter(|_| reply.starts_with(b"-EXECABORT ")) else {
            return false;
        };
        let aborted = Reply::Shared(reply::aborted(&cause));
        answer(&self.backends, &self.conn, rules, flight, aborted);
        true
    }

    /// Delivers every complete reply in the buffer.
    fn replies(&mut self) -> io::Result<()> {
        let mut at = 0;
        let mut replies = 0;
        let rules = self.conn.rules(&self.backends);
        let mut awaits_write = self.backends.awaits_first_write(self.conn.backend);
        loop {
            let scanned = self.scanner.scan(&self.buf[at..]);
            let Some(len) = scanned.map_err(io::Error::other)? else {
                break;
            };
            self.scanner.reset();
            // A push of RESP3 answers no request.
            if self.buf[at] == b'>' {
                at += len;
                continue;
            }
            replies += 1;
            let flight = self
                .conn
                .state
                .borrow_mut()
                .pop_flight(&self.buf[at..at + len]);
            let Some(mut flight) = flight else {
                return Err(io::Error::other(
                    "the server sent a reply without a request",
                ));
            };
            if (flight.request.is_none() || self.queue_error.is_some())
                && self.follow_transaction(rules, &mut flight, at..at + len)
            {
                at += len;
                continue;
            }
            if awaits_write
                && self.buf[at] != b'-'
                && flight.request.as_ref().is_some_and(lease::is_client_write)
            {
                self.backends.note_write(self.conn.backend);
                awaits_write = false;
            }
            if flight.request.is_some() {
                if len >= SHARE_BYTES_MIN.max(self.read_bytes / SHARE_PART) {
                    self.buf.advance(at);
                    at = 0;
                    let shared = self.buf.split_to(len).freeze();
                    buffer::release(&mut self.buf, len);
                    let reply = Reply::Shared(shared);
                    answer(&self.backends, &self.conn, rules, &mut flight, reply);
                    continue;
                }
                let reply = Reply::Slice(&self.buf[at..at + len]);
                answer(&self.backends, &self.conn, rules, &mut flight, reply);
            }
            at += len;
        }
        self.conn.metrics.replies.add(replies);
        self.buf.advance(at);
        buffer::release(&mut self.buf, at);
        Ok(())
    }
}

/// Settles a reply. If the server did not run the request because of its role or a missing script,
/// the request is retried instead, elsewhere or later.
fn answer(
    backends: &Rc<Backends>,
    conn: &Conn,
    rules: Rules,
    flight: &mut Flight,
    reply: Reply<'_>,
) {
    let Some(request) = &mut flight.request else {
        return;
    };
    if reply.bytes().first() == Some(&b'-') && should_retry(backends, conn, request, reply.bytes())
    {
        if let Some(request) = flight.request.take() {
            backends.refuse(request, reply);
        }
        return;
    }
    conn.settle(backends, rules, flight, reply);
}

/// Returns true if the request is to be retried instead of failing with this error reply.
#[cold]
fn should_retry(backends: &Rc<Backends>, conn: &Conn, request: &mut Request, reply: &[u8]) -> bool {
    rights::note_request(backends.settings(), &conn.address, &request.raw, reply);
    if !request.is_routed() {
        return false;
    }
    // A server that changed its role after it had queued the commands refuses `EXEC` itself.
    let cause = reply.strip_prefix(reply::ABORTED.as_bytes());
    let cause = cause.map(|cause| [b"-", cause].concat());
    let reply = cause.as_deref().unwrap_or(reply);
    if retry::is_not_executed(reply) {
        let pause = backends
            .settings()
            .backend_ping_period
            .duration()
            .as_micros() as u64;
        conn.mark_stale(backends.local.now() + pause.max(1_000_000));
        return true;
    }
    if retry::is_refused_by_role(reply) && conn.stops_pipelines(backends) {
        request.leave_hole(&backends.table.borrow());
    }
    // The replicas of a new master are still connecting to it.
    if retry::lacks_replicas(reply) && backends.is_new(conn.backend) {
        return true;
    }
    if let Some(refusal) = Refusal::of(reply) {
        backends.note_refusal(&conn.address, refusal);
    }
    retry::lacks_script(reply) && backends.load_script(conn, request)
}
