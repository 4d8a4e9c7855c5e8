//! A write that its master has answered, and whose reply is kept until replicas have it.

use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;

use super::pool::Backends;
use crate::data::reply::{self, Reply};
use crate::data::request::{Composite, Outcome, Request};
use crate::data::session::local::Local;
use crate::route::{BackendId, Hold, Table};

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

    /// Bytes that the session is charged for.
    fn long_len(&self) -> usize {
        match self {
            Self::Short(..) => 0,
            Self::Long(bytes) => bytes.len(),
        }
    }
}

/// A write that its master has answered, with its withheld reply.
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
        if self.request.accepts_unconfirmed() {
            return self.confirm(master);
        }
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

impl Backends {
    /// Returns true if the replies to writes on `server` wait for its replicas.
    pub(crate) fn confirms_writes(self: &Rc<Self>, server: BackendId) -> bool {
        self.write_acks(server).is_some() || self.has_set(server)
    }

    /// Delivers the reply to a request that `server` has run as a step of a composite, once the
    /// replicas have the write.
    pub(crate) fn confirm(self: &Rc<Self>, server: BackendId, request: Request, reply: Bytes) {
        let acks = self.write_acks(server);
        let conn = self.conn(server, request.db, request.lane);
        if conn.marks.concerns(&request, &reply) {
            let end = conn.state.borrow().taken;
            conn.keep_marked(self, (request, end), Reply::Shared(reply));
        } else if let Some(acks) = acks.filter(|it| it.concerns(&request, &reply)) {
            acks.keep(request, Reply::Shared(reply));
        } else {
            request.finish(Reply::Shared(reply), Outcome::Answered);
        }
    }
}

/// Returns true if a reply acknowledges a write of a client. An error promises nothing.
#[inline]
pub(crate) fn is_promise(request: &Request, reply: &[u8]) -> bool {
    request.access == Access::Write
        && request.is_routed()
        && reply.first() != Some(&b'-')
        && request.composite().is_none_or(Composite::acknowledges)
}

/// Returns true if `next` no longer lets `backend` acknowledge a write.
pub(crate) fn is_cut(request: &Request, backend: BackendId, next: &Table) -> bool {
    request.any_slot(|slot| {
        let route = next.route(slot);
        let source = route.migration.map(|migration| migration.source);
        route.hold == Hold::Cut || (route.master != Some(backend) && source != Some(backend))
    })
}
