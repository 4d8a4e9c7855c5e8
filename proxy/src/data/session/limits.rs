//! Queries on a session's memory use, and the request to close it.

use std::time::Duration;

use super::Session;
use crate::data::session::memory;

/// The number and size of requests in progress from which a session counts as flooding.
const MUCH_LEN: usize = 256;
const MUCH_BYTES: usize = 64 * 1024;

impl Session {
    /// Ends the session once it has answered what it has read.
    pub(crate) fn leave(&self) {
        if !self.leaving.replace(true) {
            self.wake_job();
            self.wake();
        }
    }

    /// Returns the number of requests from the oldest unanswered one on.
    pub(crate) fn pending(&self) -> usize {
        let state = self.state.borrow();
        state.busy.as_ref().map_or(0, |busy| busy.ring.len())
    }

    /// Returns the mean size of its last replies.
    pub(crate) fn mean_reply_bytes(&self) -> usize {
        self.state.borrow().reply_bytes
    }

    /// Returns true if its client has more in progress than it needs to make progress.
    pub(crate) fn waits_for_much(&self) -> bool {
        let state = self.state.borrow();
        state
            .busy
            .as_ref()
            .is_some_and(|busy| busy.ring.len() >= MUCH_LEN || busy.ring.bytes() >= MUCH_BYTES)
    }

    /// Returns true if it has more requests in progress, or more unread replies, than a client
    /// needs to make progress.
    pub(crate) fn keeps_much(&self) -> bool {
        let state = self.state.borrow();
        state.busy.as_ref().is_some_and(|busy| {
            let bytes = busy.ring.bytes() + busy.reply_bytes();
            busy.ring.len() >= MUCH_LEN || bytes >= MUCH_BYTES
        })
    }

    /// Updates the size of the stored replies to split commands from `before` to `after`.
    pub(crate) fn count_parts(&self, before: usize, after: usize) {
        let mut state = self.state.borrow_mut();
        let Some(busy) = &mut state.busy else {
            return;
        };
        let kept = busy.reply_bytes();
        if kept == 0 {
            self.write_at.set(self.local.now());
        }
        busy.part_bytes = (busy.part_bytes + after).saturating_sub(before);
        let keeps = busy.reply_bytes();
        drop(state);
        if memory::is_step(kept, keeps) {
            self.wake();
        }
    }

    /// Bytes of requests in progress and of replies that have not left.
    pub(crate) fn buffered(&self) -> usize {
        let state = self.state.borrow();
        let busy = state.busy.as_ref();
        busy.map_or(0, |busy| busy.ring.bytes() + busy.reply_bytes())
    }

    /// Returns true if it keeps many replies, and none has left for `patience`: its client does
    /// not read, or the first reply does not come.
    pub(crate) fn has_stalled(&self, patience: Duration) -> bool {
        let state = self.state.borrow();
        let kept = state.busy.as_ref().map_or(0, |busy| busy.reply_bytes());
        let waits = self.local.now().saturating_sub(self.write_at.get());
        let is_over = kept >= memory::STEP_BYTES && waits >= patience.as_micros() as u64;
        if is_over {
            tracing::info!(
                session = self.id,
                client = self.peer(),
                bytes = kept,
                "closing a client with too many unread replies, see session_max_buffered"
            );
        }
        is_over
    }
}
