//! `CLIENT REPLY`: requests whose replies the client does not want.
//!
//! Such a request keeps its place in the ring, so order and limits are those of any other. Only
//! its reply is not written. As in Redis, messages and confirmations of subscriptions always are.

use super::Session;
use crate::data::reply::ReplyChange;

/// Which of the next requests get replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Replies {
    #[default]
    On,
    Off,
    /// All but this many.
    Skip(u8),
}

impl Session {
    pub(crate) fn change_replies(&self, change: ReplyChange) {
        if matches!(change, ReplyChange::Off | ReplyChange::Skip) {
            self.keep_interest();
        }
        self.replies.update(|replies| match (change, replies) {
            (ReplyChange::Off, _) | (ReplyChange::Skip, Replies::Off) => Replies::Off,
            (ReplyChange::Skip, _) => Replies::Skip(2),
            (ReplyChange::Reset, Replies::Skip(count)) => Replies::Skip(count),
            (ReplyChange::On | ReplyChange::Reset, _) => Replies::On,
        });
    }

    /// Counts one request, which may be an empty line. Returns true if it gets no reply.
    #[inline]
    pub(crate) fn mutes_next(&self) -> bool {
        match self.replies.get() {
            Replies::On => return false,
            Replies::Off => {}
            Replies::Skip(..=1) => self.replies.set(Replies::On),
            Replies::Skip(count) => self.replies.set(Replies::Skip(count - 1)),
        }
        true
    }

    /// Makes sure that the client gets the reply of the job in progress, its only open request.
    pub(crate) fn unmute_job(&self) {
        if let Some(busy) = &mut self.state.borrow_mut().busy {
            busy.muted.clear();
        }
    }
}
