//! Clients that write a whole batch before they read any reply.
//!
//! A session with many unread replies accepts no more requests, so that a slow reader cannot
//! exhaust memory. But a client that writes a whole batch first would then deadlock with its
//! session. The kernel's send queue distinguishes the two cases: it shrinks for a slow reader, and
//! stays the same for a client that does not read. In the second case the session continues to
//! accept requests, as long as at most `session_max_pipeline` replies are unread and all sessions
//! together stay within `session_max_buffered`.

use std::time::Duration;

use super::{Session, UNREAD_BYTES_MAX};
use crate::data::session::buffer_pool::Busy;

/// A client that reads nothing for this long counts as not reading.
pub(in crate::data) const PAUSE: Duration = Duration::from_millis(100);

/// Whether a session's client is reading its replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reader {
    /// It is assumed to be reading.
    #[default]
    Reads,
    /// Nothing has been sent since this time, when the kernel's send queue had this size.
    Watched(u64, usize),
    /// It is not reading.
    Absent,
}

impl Busy {
    /// Returns true if more requests may be taken although many replies are unread.
    #[cold]
    pub(super) fn may_keep_unread(&self, pipeline: usize) -> bool {
        self.reader == Reader::Absent && self.ring.since(self.read_to) < pipeline
    }
}

impl Session {
    /// Checks whether the client is reading, once the session accepts no more requests. `unsent`
    /// returns the size of the kernel's send queue. Returns true if it should be called again after
    /// [`PAUSE`].
    pub(in crate::data) fn watch_reader(&self, unsent: impl FnOnce() -> usize) -> bool {
        let mut state = self.state.borrow_mut();
        let Some(busy) = &mut state.busy else {
            return false;
        };
        if busy.out.is_empty() || busy.reply_bytes() < UNREAD_BYTES_MAX {
            return false;
        }
        let now = self.local.now();
        match busy.reader {
            Reader::Absent => return false,
            Reader::Watched(since, _) if now.saturating_sub(since) < PAUSE.as_micros() as u64 => {
                return false;
            }
            Reader::Watched(_, before) => {
                let left = unsent();
                if left >= before {
                    busy.reader = Reader::Absent;
                    self.wants_more();
                    return false;
                }
                busy.reader = Reader::Watched(now, left);
            }
            Reader::Reads => busy.reader = Reader::Watched(now, unsent()),
        }
        true
    }
}
