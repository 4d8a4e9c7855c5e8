//! A write that its master has answered, and whose reply is kept until replicas have it.

use bytes::Bytes;
use codis_core::command::Access;

use crate::data::reply::{self, Reply};
use crate::data::request::{Origin, Outcome, Request};
use crate::data::worker::Local;
use crate::route::{BackendId, Hold, Table};

/// A reply that is not longer is kept without memory of its own.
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

    /// Bytes that the session is charged for.
    fn long_len(&self) -> usize {
        match self {
            Self::Short(..) => 0,
            Self::Long(bytes) => bytes.len(),
        }
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Answered {
    pub request: Request,
    reply: Kept,
    /// When the master answered.
    pub since: u64,
}

impl Answered {
    pub fn new(request: Request, reply: Reply<'_>, now: u64) -> Self {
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
    pub fn confirm(&self, master: &str) {
        self.charge(false);
        let reply = match &self.reply {
            Kept::Short(bytes, len) => Reply::Slice(&bytes[..usize::from(*len)]),
            Kept::Long(bytes) => Reply::Shared(bytes.clone()),
        };
        self.request.finish_from(master, reply, Outcome::Answered);
    }

    /// Delivers an error instead.
    pub fn fail(self, master: &str, error: Bytes) {
        self.charge(false);
        self.request
            .finish_from(master, Reply::Shared(error), Outcome::Failed);
    }

    /// Reports to the client that the write may or may not survive.
    pub fn give_up(self, local: &Local, master: &str, reason: &str) {
        local.counters().unknown.add(1);
        self.fail(master, reply::outcome_unknown(reason));
    }
}

/// Returns true if a reply acknowledges a write of a client. An error promises nothing.
#[inline]
pub(crate) fn is_promise(request: &Request, reply: &[u8]) -> bool {
    request.access == Access::Write
        && request.is_routed()
        && reply.first() != Some(&b'-')
        && !matches!(request.origin, Origin::Step(..))
}

/// Returns true if `next` no longer lets `backend` acknowledge a write.
pub(crate) fn is_cut(request: &Request, backend: BackendId, next: &Table) -> bool {
    request.any_slot(|slot| {
        let route = next.route(slot);
        let source = route.migration.map(|migration| migration.source);
        route.hold == Hold::Cut || (route.master != Some(backend) && source != Some(backend))
    })
}
