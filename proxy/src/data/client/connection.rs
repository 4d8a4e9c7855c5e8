//! The loop of one client connection.
//!
//! Each turn executes the requests that have been read, flushes the replies, and reads more while
//! the session has room.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use codis_core::api::ClientInfo;
use codis_core::resp::{Limits, RequestScanner};

use super::departed::Departed;
use super::inbox::Inbox;
use super::io::{Input, Io, MOVE_BYTES_MAX, REQUEST_BYTES_MAX, linger};
use super::registry::Clients;
use crate::data::commands::{ClientState, Environment as _};
use crate::data::net::peers::{Next, Peer};
use crate::data::net::poller::Ready;
use crate::data::net::stream::Stream;
use crate::data::reply::{self, Reply};
use crate::data::session::memory::Share;
use crate::data::session::unread;
use crate::data::shared::Shared;
use crate::data::stats::counters::COMMAND_BAD;

/// The largest request of a client that has not authenticated.
const UNAUTHENTICATED_BYTES_MAX: usize = 64 * 1024;
/// With `proxy_acl_file`, the most arguments of such a request and the largest one, as in Redis.
const UNAUTHENTICATED_ARGS_MAX: usize = 10;
const UNAUTHENTICATED_ARG_BYTES_MAX: usize = 16 * 1024;
/// With `proxy_acl_file`, the bytes of replies that such a client may leave unread.
const UNAUTHENTICATED_UNREAD_MAX: usize = 256 * 1024;
/// Reads in one turn, so that one busy client does not starve the others.
const READS_PER_TURN: usize = 4;
/// Reads beyond the limits of a session, after its client has closed.
const READS_AHEAD: usize = 64;

/// Counts a client in [`Shared::alive`] until it is dropped.
#[derive(Debug)]
pub(super) struct Alive(pub Arc<Shared>);

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.alive.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Client {
    io: Io,
    state: ClientState,
    /// A complete request in the buffer waits for room elsewhere.
    is_blocked: bool,
    departed: Option<Departed>,
    share: Share,
    clients: Rc<Clients>,
    alive: Alive,
}

/// Starts to serve a client.
pub(super) fn start(
    clients: &Rc<Clients>,
    stream: Stream,
    peer: Option<SocketAddr>,
    first_db: u16,
    alive: Alive,
) -> io::Result<()> {
    let (local, session) = (&clients.local, clients.new_session(peer));
    let id = local.peers.add(Box::new(Client {
        io: Io::new(clients.router.clone(), session.clone(), stream),
        state: ClientState {
            db: first_db,
            first_db,
            ..ClientState::new(&local.settings)
        },
        is_blocked: false,
        departed: None,
        share: Share::new(local.shared.clone(), Some(session.id)),
        clients: clients.clone(),
        alive,
    }))?;
    session.settle(id);
    // Most clients have sent their first request by now.
    session.wake();
    clients.insert(session);
    Ok(())
}

impl Peer for Client {
    fn socket(&self) -> &Stream {
        &self.io.stream
    }

    fn turn(&mut self, ready: Ready) -> Next {
        self.io.session.begin_turn();
        self.io.on_event(ready);
        if self.io.session.is_killed() {
            // A reply may hold a popped element. The connection closes whether or not it is sent.
            let _ = self.io.flush();
            return Next::Close;
        }
        let served = self.serve();
        let is_reset = served.is_err();
        let next = served.unwrap_or(Next::Close);
        let has_departed = match next {
            Next::Wait => self.io.ended || self.io.session.has_hung_up(),
            Next::Close => !self.io.session.is_answered(),
            Next::Linger => false,
        };
        if has_departed && self.departed.is_none() && !self.io.session.is_killed() {
            self.departed = Some(Departed::new(&self.io));
            self.io.router.backends.resume_backlogs();
            if next == Next::Wait || is_reset {
                self.look_for_quit();
            }
        }
        if is_reset {
            self.io.session.note_reset();
        }
        self.io.release_buffer();
        let session = &self.io.session;
        if self.io.ended {
            session.hang_up();
        }
        let input = self.io.buf.len() + self.state.queued_bytes();
        self.share.set(input, session.buffered());
        let is_closed = (self.share.is_counted() && self.obey_memory_limit())
            || self
                .departed
                .as_mut()
                .is_some_and(|departed| departed.end_turn(&self.io));
        self.io.session.end_turn();
        if is_closed { Next::Close } else { next }
    }

    fn end(self: Box<Self>, next: Next) {
        self.clients.remove(&self.io.session);
        if self.departed.is_some() {
            self.io.router.backends.resume_backlogs();
        }
        if next == Next::Linger {
            self.clients.local.peers.poller.remove(&self.io.stream);
            let (stream, alive) = (self.io.stream, self.alive);
            tokio::task::spawn_local(async move {
                linger(stream).await;
                drop(alive);
            });
        } else {
            self.io.stream.close_tls();
        }
    }

    fn is_partly_answered(&self) -> bool {
        self.io.session.is_partly_answered()
    }

    fn client(&self) -> Option<ClientInfo> {
        let is_open = !self.io.session.is_killed();
        is_open.then(|| self.state.describe(self.io.connection()))
    }
}

impl Client {
    fn serve(&mut self) -> io::Result<Next> {
        let mut reads = READS_PER_TURN;
        loop {
            self.is_blocked = false;
            let was_full = !self.io.buf.is_empty() && self.execute_buffered();
            self.state.deliver_invalidations();
            self.flush()?;
            if self.is_finished() {
                return Ok(if self.io.ended {
                    Next::Close
                } else {
                    Next::Linger
                });
            }
            if !self.has_room() {
                self.watch_reader();
                self.check_reset()?;
                return Ok(Next::Wait);
            }
            if was_full {
                // The proxy's own replies can be large, so these rounds count like reads.
                if reads == 0 {
                    self.io.session.wants_more();
                    return Ok(Next::Wait);
                }
                reads -= 1;
                continue;
            }
            if self.io.input != Input::Open || self.is_blocked {
                return Ok(Next::Wait);
            }
            if !self.io.readable {
                if !self.io.session.is_leaving() {
                    return Ok(Next::Wait);
                }
                // At most a part of a request is left, and the rest has not arrived.
                self.io.input = Input::Ended;
                self.io.buf.clear();
                continue;
            }
            if reads == 0 {
                self.io.session.wants_more();
                return Ok(Next::Wait);
            }
            reads -= 1;
            self.io.read(false)?;
        }
    }

    /// Sends the complete replies, unless they must first show whether the client has left.
    #[inline]
    fn flush(&mut self) -> io::Result<()> {
        let session = &self.io.session;
        let is_done =
            |io: &Io| session.is_answered() && io.buf.is_empty() && !io.stream.has_input();
        if !(self.io.ended && session.needs_probe()) || is_done(&self.io) {
            return self.io.flush();
        }
        self.io.bound_holes();
        match &mut self.departed {
            Some(departed) => departed.probe(&self.io)?,
            // The end of this turn judges the close.
            None => session.wants_more(),
        }
        Ok(())
    }

    /// Reads ahead once after the client has closed, since a `QUIT` may wait behind other requests.
    #[cold]
    fn look_for_quit(&mut self) {
        let io = &mut self.io;
        for _ in 0..READS_AHEAD {
            if io.input != Input::Open || !io.stream.has_input() || io.read(true).is_err() {
                break;
            }
            io.session.wants_more();
        }
        if io.ends_with_quit() {
            io.session.keep_interest();
        }
    }

    /// Frees memory if the session is one of the largest holders. Returns true if it must close at
    /// once; after an eviction, the client still gets its earlier replies and the reason.
    #[cold]
    fn obey_memory_limit(&mut self) -> bool {
        let session = self.io.session.clone();
        if !self.share.is_evicted() {
            let patience = self.share.patience();
            return patience.is_some_and(|it| session.has_stalled(it));
        }
        tracing::info!(
            session = session.id,
            client = session.peer(),
            bytes = self.io.buf.len() + self.state.queued_bytes(),
            "closing the client with the largest unfinished request or transaction, see \
             session_max_buffered"
        );
        self.io.buf = Inbox::default();
        self.io.scanner.reset();
        self.state.end_transaction();
        self.share.set(0, session.buffered());
        self.refuse("too many bytes of unfinished requests, see session_max_buffered");
        session.wants_more();
        false
    }

    /// Fails if the client has refused its last replies. The close of a full session can be stuck
    /// behind its unread requests, and the next event would come after the links have sent more.
    fn check_reset(&self) -> io::Result<()> {
        let is_unseen = !self.io.ended && self.io.session.is_in_long_stream();
        match is_unseen && self.io.stream.is_reset() {
            true => Err(io::ErrorKind::ConnectionReset.into()),
            false => Ok(()),
        }
    }

    /// Checks whether the client reads its replies, which may take several turns.
    #[cold]
    fn watch_reader(&self) {
        if self.io.session.watch_reader(|| self.io.stream.unsent()) {
            self.io.session.wake_after(unread::PAUSE);
        }
    }

    /// Executes the requests in the buffer. Returns true if it stopped because the session is full.
    fn execute_buffered(&mut self) -> bool {
        let mut executed = 0;
        let mut is_full = false;
        while self.io.input != Input::Refused && !self.io.buf.is_empty() {
            if !self.has_room() {
                is_full = true;
                break;
            }
            match self.io.scanner.scan(&self.io.buf) {
                Ok(_) if !self.state.authenticated && self.refuse_before_login() => {}
                Ok(Some(len)) => {
                    if !self.io.execute(&mut self.state, len) {
                        self.is_blocked = true;
                        break;
                    }
                    self.io.scanner.reset();
                    executed += 1;
                }
                Ok(None) if self.io.buf.len() > self.request_bytes_max() => {
                    self.refuse("too big request");
                }
                Ok(None) => break,
                Err(error) => self.refuse(&error.to_string()),
            }
        }
        // Requests that wait for room may be resumed many times, so only few bytes are copied.
        if !(is_full || self.is_blocked) || self.io.buf.len() <= MOVE_BYTES_MAX {
            self.io.buf.thaw();
        }
        if executed > 0 {
            self.io.session.local.counters().total.add(executed);
        }
        is_full
    }

    fn has_room(&self) -> bool {
        let session = &self.io.session;
        session.has_room() && !(session.keeps_much() && session.local.shared.is_memory_full())
    }

    /// Applies the limits of a proxy with users. Returns true if the client has exceeded one.
    #[cold]
    fn refuse_before_login(&mut self) -> bool {
        let session = &self.io.session;
        if !self.state.has_users || !session.local.shared.needs_login() {
            return false;
        }
        let exceeds = |array_len_max, bulk_bytes_max| {
            let mut scanner = RequestScanner::new(Limits {
                array_len_max,
                bulk_bytes_max,
                ..Limits::default()
            });
            scanner.scan(&self.io.buf).is_err()
        };
        let reason = if exceeds(UNAUTHENTICATED_ARGS_MAX, REQUEST_BYTES_MAX) {
            "unauthenticated multibulk length"
        } else if exceeds(UNAUTHENTICATED_ARGS_MAX, UNAUTHENTICATED_ARG_BYTES_MAX) {
            "unauthenticated bulk length"
        } else if session.unread() > UNAUTHENTICATED_UNREAD_MAX {
            "too many unread replies before login"
        } else {
            return false;
        };
        self.refuse(reason);
        true
    }

    fn request_bytes_max(&self) -> usize {
        if self.state.authenticated || !self.io.session.local.shared.needs_login() {
            REQUEST_BYTES_MAX
        } else {
            UNAUTHENTICATED_BYTES_MAX
        }
    }

    fn refuse(&mut self, reason: &str) {
        self.io.input = Input::Refused;
        let session = &self.io.session;
        tracing::debug!(session = session.id, reason, "protocol error");
        let place = session.open(COMMAND_BAD as u16, 0);
        session.complete_last(place, Reply::Shared(reply::protocol_error(reason)));
    }

    fn is_finished(&self) -> bool {
        let (session, input) = (&self.io.session, self.io.input);
        if input == Input::Open && !session.has_ended() {
            return false;
        }
        let is_answered = session.is_answered() && !self.is_blocked;
        let is_sent = session.unread() == 0 && self.io.stream.is_flushed();
        is_sent && (session.has_ended() || (input == Input::Ended && is_answered))
    }
}
