//! Sessions whose client has given up on a delayed request.
//!
//! Such a client may have reconnected and written newer values, which a late write would undo. A
//! client that closes right after it has sent must still be served, so only a delay counts. For
//! such a client, a server that is only busy is no delay, and its reads always run: it may have
//! closed only its sending side.
//!
//! A job that is killed while it streams requests also closes right after it has sent. It differs
//! in that it has kept sending while it received replies, and it has given up once it refuses one.
//! A short [`Streaming`] still runs, because it delays no other client.

use std::cell::Cell;
use std::time::Duration;

use super::Session;

/// The longest wait for the next reply that is no delay, in microseconds.
pub(crate) const DELAY_MAX: u64 = 500_000;
/// A client that closes this soon after sending has not waited for a reply: 20 ms, and one tick of
/// the kernel's clock.
pub(crate) const PROMPT_MAX: Duration = Duration::from_millis(30);
/// A client *streams* if it receives replies, and has been sending for this many microseconds.
const OVERLAP_MIN: u64 = 20_000;
/// The replies that a client may receive one by one before that time begins, as in its handshake.
pub(super) const HANDSHAKE_LEN_MAX: u64 = 16;
/// A stream is long if it has lasted this many microseconds, or if its backlog needs as many.
const STREAM_MIN: u64 = 100_000;

/// What a client was doing when it closed right after sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Streaming {
    /// It has sent and closed at once, or it has not closed that way.
    None,
    Short {
        is_reset: bool,
    },
    Long,
}

/// Whether the writes of a session are still wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interest {
    /// The client was still connected at this time.
    Seen(u64),
    /// The client does not wait for replies: it has sent `CLIENT REPLY` or `QUIT`.
    Lasting,
    Abandoned,
}

impl Session {
    /// Records input that has been in the kernel for `age`, while no request was waiting.
    pub(crate) fn note_arrival(&self, age: Duration) {
        self.has_waited
            .update(|has_waited| has_waited && self.has_hung_up());
        self.progress_at
            .set(self.local.now().saturating_sub(age.as_micros() as u64));
    }

    /// Records that the oldest request is answered. Those behind it have shared its delay.
    #[inline]
    pub(super) fn note_progress(&self) {
        self.check_interest();
        self.progress_at.set(self.local.now());
    }

    /// Lets all writes run, unless one has been dropped already.
    pub(crate) fn keep_interest(&self) {
        if !self.has_dropped.get() {
            self.interest.set(Interest::Lasting);
        }
    }

    /// Counts a write of a request that has `sent` others. Returns false if the request must be
    /// dropped instead. All later writes are then dropped too.
    #[inline]
    pub(crate) fn begin_write(&self, sent: &Cell<u32>) -> bool {
        self.check_interest();
        if sent.get() == 0 && self.interest.get() == Interest::Abandoned {
            self.note_dropped();
            return false;
        }
        sent.update(|it| it.saturating_add(1));
        true
    }

    /// Returns true if the client has left. No further write of this session is sent then.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.check_interest();
        let is_abandoned = self.interest.get() == Interest::Abandoned;
        self.has_dropped.update(|it| it || is_abandoned);
        is_abandoned
    }

    /// Returns true if the client has waited for a reply, and has left without it.
    pub(crate) fn has_given_up(&self) -> bool {
        self.is_closed() || (self.excused_until.get().is_none() && self.is_abandoned())
    }

    /// Returns true if its oldest request has waited for longer than [`DELAY_MAX`].
    #[inline]
    pub(crate) fn is_delayed(&self) -> bool {
        self.local.now() > self.progress_at.get() + DELAY_MAX
    }

    /// Returns how long it has waited for its next reply.
    pub(crate) fn delay(&self) -> u64 {
        self.local.now().saturating_sub(self.progress_at.get())
    }

    /// Records that the client has closed within [`PROMPT_MAX`] of its last request, which arrived
    /// `input_age` ago.
    pub(crate) fn note_prompt_close(&self, input_age: Duration) {
        self.excused_until.set(Some(0));
        let receives_since = self.state.borrow().receives_since;
        let sent_at = (self.local.now()).saturating_sub(input_age.as_micros() as u64);
        if self.is_in_long_stream() {
            self.stream.set(Streaming::Long);
        } else if receives_since.is_some_and(|since| sent_at >= since + OVERLAP_MIN) {
            self.stream.set(Streaming::Short { is_reset: false });
        }
    }

    /// Returns true if it has received replies for long, while further requests were waiting.
    pub(crate) fn is_in_long_stream(&self) -> bool {
        let since = self.state.borrow().replying_since;
        since.is_some_and(|since| self.write_at.get() >= since + STREAM_MIN)
    }

    /// Records the expected execution time of its backlog at one link, in microseconds.
    pub(crate) fn note_work_left(&self, micros: impl FnOnce() -> u64) {
        if let Streaming::Short { is_reset } = self.stream.get()
            && micros() >= STREAM_MIN
        {
            self.stream.set(Streaming::Long);
            match is_reset {
                true => self.note_reset(),
                false => self.wake(),
            }
        }
    }

    /// Records that the connection is broken, and not only closed for sending.
    pub(crate) fn note_reset(&self) {
        match self.stream.get() {
            Streaming::Short { .. } => self.stream.set(Streaming::Short { is_reset: true }),
            Streaming::Long if self.interest.get() != Interest::Lasting => {
                self.excused_until.set(None);
                self.end_interest();
            }
            Streaming::Long | Streaming::None => {}
        }
    }

    /// Records that the server is only busy. Returns true if that keeps the client's writes.
    pub(crate) fn excuse_delay(&self) -> bool {
        let is_excused = self.excused_until.get().is_some() && !self.is_abandoned();
        if is_excused {
            self.excused_until.set(Some(self.local.now() + DELAY_MAX));
        }
        is_excused
    }

    /// Lets the whole delay count again.
    pub(crate) fn end_excuse(&self) {
        self.excused_until.update(|until| until.and(Some(0)));
    }

    /// Ends the interest of a client that has closed after waiting in vain for its turn.
    pub(crate) fn abandon_if_unserved(&self) {
        if Duration::from_micros(self.delay()) > PROMPT_MAX {
            self.end_interest();
        }
    }

    /// Ends the interest of a client that has left, unless it has never waited for its replies.
    pub(crate) fn end_interest(&self) {
        if matches!(self.interest.get(), Interest::Seen(_)) && self.excused_until.get().is_none() {
            self.interest.set(Interest::Abandoned);
        }
    }

    #[cold]
    fn note_dropped(&self) {
        self.local.counters().abandoned.add(1);
        self.has_dropped.set(true);
        if self.local.shared.dropped.is_due() {
            tracing::warn!(
                client = self.peer(),
                "dropping a delayed write, because its client has closed the connection; a client \
                 that needs no reply should end with QUIT"
            );
        }
    }

    #[inline]
    fn check_interest(&self) {
        if self.is_delayed() {
            self.check_socket();
        }
    }

    /// The event for a close may not have been handled yet.
    #[cold]
    fn check_socket(&self) {
        let now = self.local.now();
        if let Interest::Seen(at) = self.interest.get()
            && self.excused_until.get() < Some(now)
        {
            let has_ended = |id| at < now && self.local.peers.has_ended(id);
            let has_left = self.has_hung_up() || self.peer_id.get().is_some_and(has_ended);
            self.interest.set(if has_left {
                Interest::Abandoned
            } else {
                Interest::Seen(now)
            });
        }
    }
}
