//! A request that its master has answered, and whose reply is kept until it is confirmed.

use std::time::Duration;

use bytes::Bytes;
use codis_core::guard::{self, Effect, Fallback, Hazards};

use super::loss;
use super::settle::answer_of;
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};
use crate::data::session::local::Local;
use crate::route::{BackendId, Hold, Table};

/// An expensive read that has taken this long may have caused the failover.
const SUSPECT_AFTER: Duration = Duration::from_millis(500);
/// A reply up to this size is stored inline, without an allocation.
const SHORT_BYTES_MAX: usize = 30;

#[derive(Debug)]
enum Kept {
    Short([u8; SHORT_BYTES_MAX], u8),
    Long(Bytes),
}

impl Kept {
    fn new(reply: Reply<'_>) -> Self {
        let bytes = reply.bytes();
        if bytes.len() > SHORT_BYTES_MAX {
            return Self::Long(reply.into_bytes());
        }
        let mut short = [0; SHORT_BYTES_MAX];
        short[..bytes.len()].copy_from_slice(bytes);
        Self::Short(short, bytes.len() as u8)
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(bytes, len) => &bytes[..usize::from(*len)],
            Self::Long(bytes) => bytes,
        }
    }

    /// Bytes that the session is charged for.
    fn long_len(&self) -> usize {
        match self {
            Self::Short(..) => 0,
            Self::Long(bytes) => bytes.len(),
        }
    }
}

/// A request that its master has answered, with its withheld reply.
#[derive(Debug)]
pub(crate) struct Answered {
    pub request: Request,
    reply: Kept,
    /// When the master answered.
    pub since: u64,
}

impl Answered {
    pub(crate) fn new(request: Request, reply: Reply<'_>, now: u64) -> Self {
        let write = Self {
            request,
            reply: Kept::new(reply),
            since: now,
        };
        write.charge(true);
        write
    }

    /// Counts a long reply as memory of its session, as long as it is kept.
    fn charge(&self, is_kept: bool) {
        if let (len @ 1.., Some(session)) = (self.reply.long_len(), self.request.session()) {
            let (before, after) = if is_kept { (0, len) } else { (len, 0) };
            session.count_parts(before, after);
        }
    }

    /// Delivers the master's reply.
    pub(crate) fn confirm(&self, master: &str) {
        self.charge(false);
        let reply = match &self.reply {
            Kept::Short(..) => Reply::Slice(self.reply.bytes()),
            Kept::Long(bytes) => Reply::Shared(bytes.clone()),
        };
        self.request.finish_from(master, reply, Outcome::Answered);
    }

    /// Returns the request and the reply.
    pub(crate) fn into_parts(self) -> (Request, Bytes) {
        self.charge(false);
        match self.reply {
            Kept::Long(bytes) => (self.request, bytes),
            short => (self.request, Bytes::copy_from_slice(short.bytes())),
        }
    }

    /// Resolves a reply that cannot be confirmed. Returns the request if it is to be sent again.
    #[must_use]
    pub(crate) fn give_up(self, local: &Local, master: &str, reason: &str) -> Option<Request> {
        let fallback = self.fallback();
        if fallback == Fallback::Repeat {
            self.charge(false);
            return Some(loss::again(local, self.request, true));
        }
        local
            .counters()
            .unknown
            .add((fallback == Fallback::Unknown).into());
        self.fail(master, reason, || reply::outcome_unknown(reason));
        None
    }

    /// Like [`Answered::give_up`], but a read fails instead of being repeated.
    pub(crate) fn abandon(mut self, local: &Local, master: &str, reason: &str) {
        self.request.forbid_repeat();
        let _never = self.give_up(local, master, reason);
    }

    /// Ends the request without a confirmation. `unknown` is the error if it has changed data.
    pub(crate) fn fail(self, master: &str, reason: &str, unknown: impl FnOnce() -> Bytes) {
        let error = match self.fallback() {
            Fallback::Deliver => return self.confirm(master),
            Fallback::Repeat | Fallback::Fail => reply::unconfirmed(reason),
            Fallback::Unknown => unknown(),
        };
        self.charge(false);
        self.request
            .finish_from(master, Reply::Shared(error), Outcome::Failed);
    }

    fn fallback(&self) -> Fallback {
        let request = &self.request;
        let was_slow = self.since.saturating_sub(request.since) > SUSPECT_AFTER.as_micros() as u64;
        let hazards = Hazards {
            is_overtaken: !loss::may_repeat(request),
            is_suspect: was_slow && loss::may_block(request),
        };
        let answer = answer_of(self.reply.bytes());
        guard::fallback(request.effect(), Some(answer), hazards)
    }
}

/// Returns true if a reply acknowledges a write of a client. An error promises nothing.
#[inline]
pub(crate) fn is_promise(request: &Request, reply: &[u8]) -> bool {
    matches!(
        request.effect(),
        Effect::Write | Effect::Pop | Effect::Claim
    ) && reply.first() != Some(&b'-')
}

/// Returns true if `next` no longer lets `backend` confirm a reply.
pub(crate) fn is_cut(request: &Request, backend: BackendId, next: &Table) -> bool {
    request.any_slot(|slot| {
        let route = next.route(slot);
        let source = route.migration.map(|migration| migration.source);
        route.hold == Hold::Cut || (route.master != Some(backend) && source != Some(backend))
    })
}
