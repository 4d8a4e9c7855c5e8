//! Clients that write on and on before they read anything.
//!
//! A session that keeps many unread replies takes no more requests, so that a client that reads
//! slowly fills no memory. But some clients write a whole batch before they read its first reply:
//! such a client would wait for its session, and the session for it. The kernel tells the two
//! apart. What it still has to send to a slow client gets less; when it stays as it is, nobody
//! reads. Then requests are taken in all the same, as long as no more replies wait than
//! `session_max_pipeline` and the sessions together keep no more than `session_max_buffered`.

use std::time::Duration;

use super::{Session, UNREAD_BYTES_MAX};
use crate::data::session::buffer_pool::Busy;

/// A client that takes nothing for so long does not read for now.
pub(in crate::data) const PAUSE: Duration = Duration::from_millis(100);

/// What a session knows of how its client reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reader {
    /// It does, as far as anybody knows.
    #[default]
    Reads,
    /// Since that time nothing has left, and the kernel had so much to send.
    Watched(u64, usize),
    /// It does not.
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
    /// Looks whether the client reads, when the session takes no more requests. `unsent` tells what
    /// the kernel has still to send. Returns whether to look again after [`PAUSE`].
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
