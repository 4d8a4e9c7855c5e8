//! Collects what [`codis_core::in_sync::outcome`] needs to know about a link.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use codis_core::in_sync::outcome::Resolver;
use codis_core::in_sync::{InSyncSet, marks};
use codis_core::resp::Value;
use codis_core::time::Time;

use super::{Mark, Marks, Subscriber};
use crate::data::backend::answered::Answered;
use crate::data::backend::conn::Conn;
use crate::data::backend::pool::Backends;
use crate::data::backend::retry;
use crate::data::request::{Origin, Outcome, ReplyHandler, Request, raw};

/// A link that sends anything sends a mark this often, and asks for the threshold.
const REFRESH_AFTER: Duration = Duration::from_secs(1);
/// The pause after a master has refused that question.
const REFUSED_PAUSE: Duration = Duration::from_secs(600);

/// The marks of a link that has ended. Its subscriptions continue.
#[derive(Debug)]
pub(crate) struct Evidence {
    set: Arc<InSyncSet>,
    pub sent: marks::Marks,
    subscribers: Vec<Subscriber>,
    /// The session and the end of each request that has run.
    pub overtakers: VecDeque<(u64, u64)>,
}

impl Evidence {
    /// Asks all members how much they have received.
    pub(crate) fn sample(&self) {
        self.subscribers.iter().for_each(Subscriber::ask);
    }

    /// Returns the proof for the master of `conn`, if there is one. Its lease must last.
    pub(crate) fn poll_proof(&self, conn: &Conn) -> Poll<Option<Resolver>> {
        let Some(new) = conn.marks.state.borrow().set.clone() else {
            return Poll::Ready(None);
        };
        let mut open = self.subscribers.iter().filter(|it| it.is_sampled());
        let Some(subscriber) = open.find(|it| it.member().run_id == new.master) else {
            return Poll::Ready(None);
        };
        if !subscriber.witness().is_promoted() {
            subscriber.ask();
            return Poll::Pending;
        }
        Poll::Ready(Resolver::new(
            &self.sent,
            &subscriber.witness(),
            &self.set,
            &new,
        ))
    }
}

impl Marks {
    /// Returns true if a mark is needed to show that the master is not busy.
    #[inline]
    pub(crate) fn is_stale(&self, now: Time) -> bool {
        now.since(self.state.borrow().marked_at) > REFRESH_AFTER
    }

    /// Records the reply to what has ended at byte `end` of the link, which may be a mark.
    pub(crate) fn note_reply(&self, end: u64, reply: &[u8]) {
        if let Some(start) = end.checked_sub(size_of::<Mark>() as u64) {
            self.state
                .borrow_mut()
                .sent
                .handle_reply(start, reply.starts_with(b":"));
        }
    }

    /// Records a reply that does not wait for the set.
    #[inline]
    pub(crate) fn note_overtaker(&self, request: &Request, end: u64) {
        let state = &mut *self.state.borrow_mut();
        if !state.writes.is_empty()
            && let Some(session) = request.session()
        {
            state
                .overtakers
                .push_back((session.id, state.sent.position(end)));
        }
    }

    /// Returns [`InSyncSet::lineage`] of the last lease.
    pub(crate) fn lineage(&self) -> Option<NonZeroU32> {
        self.state.borrow().set.as_deref().map(InSyncSet::lineage)
    }

    /// Takes the evidence, if any member could give a proof.
    pub(crate) fn take_evidence(&self) -> Option<Evidence> {
        let mut state = self.state.borrow_mut();
        Some(Evidence {
            set: state
                .set
                .clone()
                .filter(|_| state.subscribers.iter().any(Subscriber::is_sampled))?,
            sent: state.sent.clone(),
            subscribers: std::mem::take(&mut state.subscribers),
            overtakers: std::mem::take(&mut state.overtakers),
        })
    }

    /// Takes the replies for which `test` holds, with the positions of their requests' ends.
    pub(crate) fn take_if(&self, test: impl Fn(&Answered) -> bool) -> Vec<(u64, Answered)> {
        let writes = &mut self.state.borrow_mut().writes;
        let (taken, kept): (VecDeque<_>, _) = writes.drain(..).partition(|it| test(&it.1));
        *writes = kept;
        taken
            .into_iter()
            .map(|(place, it)| (place.end, it))
            .collect()
    }
}

#[derive(Debug)]
struct Threshold(Weak<Conn>);

impl Conn {
    /// Asks the master for its `busy-reply-threshold`, if that is due.
    pub(super) fn ask_threshold(self: &Rc<Self>, backends: &Backends) {
        let now = backends.local.time();
        if now < self.marks.state.borrow().threshold_at || !self.is_up() {
            return;
        }
        self.marks.state.borrow_mut().threshold_at = now + REFRESH_AFTER;
        // Redis 6.2 has only this name.
        let words = raw::encode(&["CONFIG", "GET", "lua-time-limit"]);
        let request = Request {
            origin: Origin::Internal(Some(Rc::new(Threshold(Rc::downgrade(self))))),
            access: codis_core::command::Access::ReadMaster,
            ..Request::internal(words, backends.local.now())
        };
        self.push(backends, request);
    }
}

impl ReplyHandler for Threshold {
    fn on_reply(&self, reply: &[u8], outcome: Outcome) {
        let Some(conn) = self.0.upgrade().filter(|_| outcome == Outcome::Answered) else {
            return;
        };
        let mut state = conn.marks.state.borrow_mut();
        if let Some(millis) = setting(reply) {
            state.sent.handle_threshold(Duration::from_millis(millis));
        } else if retry::is_unsupported(reply) {
            state.sent.handle_threshold(Duration::ZERO);
            state.threshold_at += REFUSED_PAUSE;
        }
    }
}

fn setting(reply: &[u8]) -> Option<u64> {
    let reply = Value::of_reply(&Bytes::copy_from_slice(reply)).ok()??;
    let value = match &reply {
        Value::Map(pairs) => &pairs.first()?.1,
        other => other.as_array()?.get(1)?,
    };
    value.as_str()?.parse().ok()
}
