//! A client that has closed its side while it still has requests in progress.
//!
//! It no longer counts against `proxy_max_clients`. It keeps its socket, since it may still read,
//! unless there are too many such clients.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use codis_runtime::usage;

use super::io::{Input, Io};
use crate::data::session::Presence;
use crate::data::shared::Shared;

/// The most such clients that keep their sockets through a delay.
const DEPARTED_MAX: u64 = 4096;
/// The host of a client that has left refuses a reply within this many microseconds.
const RESET_MAX: u64 = 100_000;
/// A probe sends this many single bytes. A load balancer may notice that its client has left only
/// at the second one, and refuse only the third.
const PROBE_STEPS: u8 = 4;
/// The microseconds after each of them.
const PROBE_PAUSE: u64 = 60_000;

/// Counts a client in [`Shared::departed`] until it is dropped.
#[derive(Debug)]
pub(super) struct Departed {
    shared: Arc<Shared>,
    /// The bytes that it had been sent at its last turn.
    bytes_out: u64,
    /// When it was first sent a reply after its close.
    answered_at: Option<u64>,
    /// The steps that its probe has taken.
    probe_steps: u8,
    /// When the next one is due.
    probe_at: u64,
}

impl Drop for Departed {
    fn drop(&mut self) {
        self.shared.departed.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns true if such clients take too many descriptors.
pub(super) fn are_too_many(shared: &Shared) -> bool {
    let count = shared.departed.load(Ordering::Relaxed) as u64;
    count > 0 && count > DEPARTED_MAX.min(usage::files_max() / 8)
}

impl Departed {
    pub(super) fn new(io: &Io) -> Self {
        let shared = io.session.local.shared.clone();
        shared.departed.fetch_add(1, Ordering::Relaxed);
        if io.has_closed_promptly() {
            io.session.note_prompt_close(io.stream.input_age());
        }
        let (_, bytes_out) = io.session.totals();
        Self {
            shared,
            bytes_out,
            answered_at: None,
            probe_steps: 0,
            probe_at: 0,
        }
    }

    /// Takes the next step of the probe if that is due. Fails if the client has left.
    pub(crate) fn probe(&mut self, io: &Io) -> io::Result<()> {
        let (session, now) = (&io.session, io.session.local.now());
        if io.stream.is_reset() {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        if now < self.probe_at || (self.probe_steps == 0 && session.unread() == 0) {
            return Ok(());
        }
        if self.probe_steps == PROBE_STEPS {
            session.set_presence(Presence::Reads);
            session.wants_more();
            io.router.backends.resume_backlogs();
            return Ok(());
        }
        self.probe_steps += 1;
        self.probe_at = now + PROBE_PAUSE;
        session.wake_after(Duration::from_micros(PROBE_PAUSE));
        session.probe(&io.stream)
    }

    /// Handles the end of the client's turn. Returns true if its socket is to be closed.
    #[cold]
    pub(crate) fn end_turn(&mut self, io: &Io) -> bool {
        let (session, now) = (&io.session, io.session.local.now());
        let (_, bytes_out) = session.totals();
        let has_written = std::mem::replace(&mut self.bytes_out, bytes_out) < bytes_out;
        if has_written
            && !session.needs_probe()
            && now > *self.answered_at.get_or_insert(now) + RESET_MAX
        {
            session.set_presence(Presence::Reads);
        }
        // Writes that are queued at a link run without their socket.
        let is_queued = io.input != Input::Open && io.buf.is_empty() && io.job.is_none();
        session.is_delayed() && are_too_many(&self.shared) && (is_queued || session.is_abandoned())
    }
}
