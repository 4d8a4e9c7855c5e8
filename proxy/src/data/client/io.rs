//! The socket of a client, and the buffer that its requests are read into.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use codis_core::resp::{Limits, RequestScanner};

use super::inbox::Inbox;
use crate::data::jobs::Changes;
use crate::data::net::poller::Ready;
use crate::data::net::stream::Stream;
use crate::data::net::unsafe_io::watch;
use crate::data::request::raw::{self, Raw};
use crate::data::routing::dispatch::Router;
use crate::data::session::buffer_pool::Intake;
use crate::data::session::{InputProgress, PROMPT_MAX, Session};

/// The largest request. Because of it, positions inside a request fit in 32 bits.
pub(crate) const REQUEST_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// The initial size of a read. It grows up to `session_recv_bufsize` while reads fill the buffer.
const READ_BYTES_MIN: usize = 16 * 1024;
/// The rest of a request is copied out of a borrowed buffer, up to this size.
pub(super) const MOVE_BYTES_MAX: usize = 16 * 1024;
/// The most bytes that the end of a TLS session takes.
const TLS_CLOSE_BYTES_MAX: u64 = 64;
/// How long a closed session is read from, so that the client sees the last reply and no reset.
const LINGER_MAX: Duration = Duration::from_millis(500);

/// Whether the client may still send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Open,
    /// It has shut down its side. Its earlier requests are still answered.
    Ended,
    /// The session accepts no more requests, after `QUIT` or a protocol error.
    Refused,
}

/// The socket's half of a client connection.
#[derive(Debug)]
pub(super) struct Io {
    pub router: Rc<Router>,
    pub session: Rc<Session>,
    pub stream: Stream,
    /// Holds no memory between turns, unless a request is incomplete or waits.
    pub buf: Inbox,
    pub scanner: RequestScanner,
    pub input: Input,
    /// The last request is a job, which later ones wait for.
    pub job: Option<Rc<Changes>>,
    /// The place in the ring behind the last `PUBLISH` or `SPUBLISH`.
    pub after_publish: u64,
    /// The place of the last request that was counted as a risk.
    pub counted_place: std::cell::Cell<Option<u64>>,
    /// Which of the parallel connections to a backend the session uses.
    pub lane: u16,
    /// Which of that connection's companions it uses, and how many there were when it got that one.
    pub companion: u8,
    pub width: u8,
    /// When the client connected, in microseconds of the worker's clock.
    pub connected_at: u64,
    /// The bytes that have been read.
    pub bytes_in: u64,
    /// There may be more to read.
    pub readable: bool,
    /// The client has closed, so reading will reach the end of the stream.
    pub ended: bool,
    writable: bool,
    read_bytes: usize,
    /// The buffer is borrowed from the worker.
    is_borrowed: bool,
}

/// Closes a connection so that the client can read everything that was written.
pub(crate) async fn linger(stream: Stream) {
    stream.finish();
    let Ok(stream) = watch(stream) else {
        return;
    };
    let _ = tokio::time::timeout(LINGER_MAX, async {
        let mut sink = BytesMut::with_capacity(4096);
        loop {
            let mut ready = stream.readable().await?;
            match stream.get_ref().read(&mut sink)? {
                None => ready.clear_ready(),
                Some(0) => return io::Result::Ok(()),
                Some(_) => sink.clear(),
            }
        }
    })
    .await;
}

impl Io {
    pub(super) fn new(router: Rc<Router>, session: Rc<Session>, stream: Stream) -> Self {
        Self {
            lane: (session.id % u64::from(router.local.settings.lanes())) as u16,
            companion: 0,
            width: 1,
            connected_at: router.local.now(),
            router,
            session,
            stream,
            buf: Inbox::default(),
            scanner: RequestScanner::new(Limits::default()),
            input: Input::Open,
            job: None,
            after_publish: 0,
            counted_place: None.into(),
            bytes_in: 0,
            readable: true,
            ended: false,
            writable: true,
            read_bytes: READ_BYTES_MIN,
            is_borrowed: false,
        }
    }

    pub(crate) const fn on_event(&mut self, ready: Ready) {
        self.readable |= ready.readable;
        self.writable |= ready.writable;
        self.ended |= ready.ended;
    }

    /// Records how much of the input was sent before the client could see a failed write.
    #[inline]
    pub(crate) fn bound_holes(&self) {
        if self.session.has_holes() {
            self.session.bound_holes(InputProgress {
                read: self.bytes_in,
                buffered: self.buf.len() as u64,
                unread: self.stream.unread(),
            });
        }
    }

    /// Writes the replies that are complete, as far as the socket accepts them.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.bound_holes();
        if self.writable {
            self.writable = self.session.flush(&self.stream)? && self.stream.flush()?;
        }
        Ok(())
    }

    /// Iterates over the arguments of the scanned request.
    pub(super) fn args(&self) -> impl Iterator<Item = &[u8]> {
        self.scanner
            .args()
            .iter()
            .map(|place| &self.buf[place.clone()])
    }

    /// Encodes the scanned request as a multi-bulk.
    pub(crate) fn encode_args(&self) -> Bytes {
        raw::encode(&self.args().collect::<Vec<_>>())
    }

    /// Removes the scanned request of `len` bytes from the buffer. It is encoded again only if a
    /// server would not accept its original bytes.
    #[inline]
    pub(crate) fn take_raw(&mut self, len: usize) -> Raw {
        if self.scanner.is_verbatim() {
            return self.buf.take(len);
        }
        let raw = self.encode_args();
        self.buf.advance(len);
        Raw::from(raw)
    }

    /// Reads once. `is_blocked` is true if a complete request waits in the buffer.
    pub(super) fn read(&mut self, is_blocked: bool) -> io::Result<()> {
        let is_idle = !is_blocked && self.session.is_answered();
        self.make_room();
        let spare = self.buf.capacity() - self.buf.len();
        let Some(read) = self.stream.read(self.buf.buffer())? else {
            self.readable = false;
            return Ok(());
        };
        if read == 0 {
            self.input = Input::Ended;
            self.ended = true;
        } else if self.stream.may_have_more(read, spare) {
            let max = self.router.local.settings.session_recv_bufsize.as_usize();
            self.read_bytes = (self.read_bytes * 2).min(max.max(READ_BYTES_MIN));
        } else {
            // Later data causes another event, but the end of the stream has had its event.
            self.readable = self.ended;
        }
        self.router.local.counters().bytes_in.add(read as u64);
        self.bytes_in += read as u64;
        if read > 0 {
            self.session.read_at.set(self.router.local.now());
        }
        if is_idle {
            self.note_arrival();
        }
        Ok(())
    }

    fn note_arrival(&mut self) {
        let mut age = Duration::ZERO;
        if self.router.local.has_just_resumed() && self.stream.has_ended() {
            age = self.stream.input_age();
            self.session.hang_up();
        }
        self.session.note_arrival(age);
    }

    /// Returns true if the client, which has just closed, did so right after its last request.
    pub(crate) fn has_closed_promptly(&self) -> bool {
        let (since_read, _) = self.session.idle();
        let has_new_input = || {
            Duration::from_micros(since_read) <= PROMPT_MAX
                || self.stream.unread() > TLS_CLOSE_BYTES_MAX
        };
        match self.stream.close_delay() {
            // The kernel takes the end of a TLS session for input.
            Some(delay) => delay <= PROMPT_MAX && (!self.stream.is_tls() || has_new_input()),
            None => has_new_input(),
        }
    }

    /// Returns true if the last request in the buffer is `QUIT`.
    pub(crate) fn ends_with_quit(&self) -> bool {
        let mut lines = self
            .buf
            .trim_ascii_end()
            .rsplit(|it| *it == b'\n')
            .map(<[u8]>::trim_ascii);
        let is_last = lines
            .next()
            .is_some_and(|it| it.eq_ignore_ascii_case(b"QUIT"));
        is_last && (lines.next() != Some(b"$4") || lines.next() == Some(b"*1"))
    }

    fn make_room(&mut self) {
        self.buf.thaw();
        if self.buf.capacity() == 0 {
            let intake = self.router.local.buffers.lend_intake();
            (self.buf, self.scanner) = (Inbox::from(intake.buf), intake.scanner);
            self.is_borrowed = true;
        } else if self.buf.capacity() - self.buf.len() < self.read_bytes / 4 {
            self.buf.buffer().reserve(self.read_bytes);
        }
    }

    /// Returns the buffer to the worker. The rest of a request stays here.
    pub(crate) fn release_buffer(&mut self) {
        if self.buf.capacity() == 0 || (!self.is_borrowed && !self.buf.is_empty()) {
            return;
        }
        self.is_borrowed = false;
        let is_empty = self.buf.is_empty();
        let Some(buf) = self.buf.give_back(MOVE_BYTES_MAX) else {
            return;
        };
        let fresh = RequestScanner::new(Limits::default());
        let scanner = if is_empty {
            std::mem::replace(&mut self.scanner, fresh)
        } else {
            fresh
        };
        self.router
            .local
            .buffers
            .take_back_intake(Intake { buf, scanner });
    }
}
