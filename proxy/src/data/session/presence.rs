//! Whether a client that has closed still reads its replies.
//!
//! A client that has timed out may already write newer values at another proxy, so the writes that
//! the window has delayed must not follow. But it looks like a client that has closed only its
//! sending side, until its host refuses some output. So its next reply serves as a *probe*, and its
//! other requests wait for the result.

use std::io;

use super::Session;
use super::abandoned::{Interest, Streaming};
use crate::data::net::stream::Stream;

/// What the output since a client's close has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Unknown,
    /// A probe is in progress.
    Probed,
    /// It accepts replies, so it has closed only its sending side.
    Reads,
    Gone,
}

impl Session {
    /// Returns true if the client has closed, and has not shown since that it still reads.
    #[inline]
    pub(crate) fn may_have_left(&self) -> bool {
        self.has_hung_up() && self.presence.get() != Presence::Reads
    }

    pub(crate) fn set_presence(&self, presence: Presence) {
        if self.presence.replace(presence) != presence {
            self.local.hang_ups.update(|count| count + 1);
        }
    }

    /// Records that one of its requests waits for a turn.
    #[inline]
    pub(crate) fn note_backlog(&self) {
        self.has_waited.set(true);
    }

    /// Returns true if a close may mean that the client has given up on requests that the window
    /// has delayed.
    pub(crate) fn needs_probe(&self) -> bool {
        self.has_waited.get()
            && self.presence.get() != Presence::Reads
            && (self.excused_until.get().is_none() || self.stream.get() == Streaming::Long)
            && matches!(self.interest.get(), Interest::Seen(_))
    }

    /// Returns true if the client has closed, and its requests must wait for a probe.
    #[inline]
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.has_hung_up() && self.needs_probe()
    }

    /// Returns true if a probe can end without the reply to the request at `place`.
    pub(crate) fn can_probe_before(&self, place: Option<u64>) -> bool {
        self.presence.get() == Presence::Probed
            || self.unread() > 0
            || place.map_or(self.pending() > 1, |place| self.places().start < place)
    }

    /// Sends the next byte of output, if there is one. The probe's time counts as no delay.
    pub(crate) fn probe(&self, stream: &Stream) -> io::Result<()> {
        self.set_presence(Presence::Probed);
        self.note_progress();
        let state = &mut *self.state.borrow_mut();
        if let Some(busy) = &mut state.busy {
            let written = busy.out.write_byte(stream)? as u64;
            self.local.counters().bytes_out.add(written);
            state.bytes_out += written;
        }
        Ok(())
    }
}
