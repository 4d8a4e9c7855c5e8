//! Carries out group commit on a link. The decisions are in [`crate::data::backend::flow`].

use std::rc::{Rc, Weak};

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::Value;

use super::Link;
use crate::data::backend::conn::{Conn, State};
use crate::data::backend::flow::{Plan, Writes};
use crate::data::backend::pool::Backends;
use crate::data::backend::retry;
use crate::data::request::{Origin, Outcome, ReplyHandler, Request, raw};

impl State {
    /// Records a request that joins the queue.
    #[inline]
    pub(crate) fn note_queued(&mut self, request: &Request) {
        if self.flow.batches.collects()
            && let Some(session) = request.session()
        {
            let is_write = request.access == Access::Write;
            self.flow.batches.handle_request(session.id, is_write);
        }
    }

    /// Returns the most bytes that the link may send now, or `None` while it collects requests.
    #[inline]
    pub(super) fn batch_limit(&mut self, now: u64) -> Option<usize> {
        if !(self.flow.batches.collects() && self.has_more()) {
            return Some(usize::MAX);
        }
        let bytes = self.queued_bytes();
        match self.flow.batches.plan(now, bytes) {
            Plan::SendAll => Some(usize::MAX),
            Plan::Send(bytes) => Some(bytes),
            Plan::AwaitReply | Plan::WaitUntil(_) if self.must_keep_place() => Some(usize::MAX),
            Plan::AwaitReply => None,
            Plan::WaitUntil(time) => {
                self.wake_at(time);
                None
            }
        }
    }

    /// Records a batch that has been gathered.
    #[inline]
    pub(super) fn note_batch(&mut self, backends: &Backends, conn: &Rc<Conn>, writes: Writes) {
        let now = backends.local.now();
        let unanswered = self.taken - self.flight.front().map_or(self.taken, |it| it.start());
        let unanswered = unanswered as usize;
        if self.queued_bytes() == 0 {
            self.flow.batches.handle_drained();
        }
        if !writes.is_empty() && self.flow.batches.handle_sent(now, writes, unanswered) {
            self.enqueue(question(conn, now));
        }
        if let Some(load) = self.flow.load(unanswered, writes) {
            backends.companions.note_batch(load);
        }
    }
}

impl Link {
    /// Records how far the requests are answered.
    #[inline]
    pub(super) fn note_replies(&self) {
        let state = &mut *self.conn.state.borrow_mut();
        let before = state.flight.front().map_or(u64::MAX, |it| it.end);
        let now = self.backends.local.now();
        state.flow.batches.handle_replies(now, before);
    }
}

/// Asks a master whether it syncs before it replies.
#[cold]
fn question(conn: &Rc<Conn>, now: u64) -> Request {
    Request {
        origin: Origin::Internal(Some(Rc::new(Setting(Rc::downgrade(conn))))),
        access: Access::ReadMaster,
        ..Request::internal(raw::encode(&["CONFIG", "GET", "append*"]), now)
    }
}

#[derive(Debug)]
struct Setting(Weak<Conn>);

impl ReplyHandler for Setting {
    fn on_reply(&self, reply: &[u8], outcome: Outcome) {
        let Some(conn) = self.0.upgrade().filter(|_| outcome == Outcome::Answered) else {
            return;
        };
        let state = &mut *conn.state.borrow_mut();
        if let Some(syncs) = syncs(reply) {
            state.flow.batches.handle_setting(syncs);
        } else if retry::is_unsupported(reply) {
            state.flow.batches.handle_refusal(state.local.now());
        }
    }
}

/// Reads the reply to [`question`].
fn syncs(reply: &[u8]) -> Option<bool> {
    let reply = Value::of_reply(&Bytes::copy_from_slice(reply)).ok()??;
    let words: Vec<&Value> = match &reply {
        Value::Map(pairs) => pairs.iter().flat_map(|it| [&it.0, &it.1]).collect(),
        other => other.as_array()?.iter().collect(),
    };
    let has = |name, value| {
        let mut pairs = words.chunks_exact(2);
        pairs.any(|it| it[0].as_str() == Some(name) && it[1].as_str() == Some(value))
    };
    Some(has("appendonly", "yes") && has("appendfsync", "always"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_syncs_only_with_an_append_only_file() {
        let reply = |head: &str, only, fsync| {
            let words = raw::encode(&["appendfsync", fsync, "appendonly", only]);
            syncs(&[head.as_bytes(), &words[2..]].concat())
        };
        for head in ["*4", "%2"] {
            assert_eq!(reply(head, "yes", "always"), Some(true));
            assert_eq!(reply(head, "no", "always"), Some(false));
            assert_eq!(reply(head, "yes", "everysec"), Some(false));
        }
        assert_eq!(syncs(b"-BUSY Redis is busy running a script\r\n"), None);
    }
}
