//! The one way from a server's reply to its client: the reply is delivered, kept until replicas
//! have what the master had, or replaced. The rules are in [`codis_core::guard`].

use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::{Answer, Lease, Permit, Verdict};

use super::answered::{self, Answered};
use super::conn::Conn;
use super::flow::Charge;
use super::loss::Flight;
use super::pool::Backends;
use super::{lease, retry};
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::Request;
use crate::route::BackendId;

const LATE: &str = "the lease ended before the reply came";
const APART: &str = "the lease or the connection ended before the reply came";

/// What judges the replies that one read of a socket has returned.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub permit: Permit,
    /// Replies can wait for an in-sync set.
    pub has_set: bool,
}

impl Rules {
    /// Returns true if the reply to a request that is sent now will need a mark.
    #[inline]
    pub(crate) fn awaits_set(self, request: &Request) -> bool {
        self.has_set && self.judge(request, Answer::Value) == Verdict::AwaitSet
    }

    #[inline]
    fn judge(self, request: &Request, answer: Answer) -> Verdict {
        self.permit.judge(request.effect(), answer, self.has_set)
    }
}

/// Classifies a reply.
#[inline]
pub(super) fn answer_of(reply: &[u8]) -> Answer {
    match reply {
        [b'-', ..] => answer_of_error(reply),
        // `ZPOPMIN` has no null.
        _ if reply::is_null(reply) || reply == b"*0\r\n" => Answer::Null,
        _ => Answer::Value,
    }
}

#[cold]
fn answer_of_error(reply: &[u8]) -> Answer {
    let is_refusal = retry::is_out_of_service(reply)
        || retry::is_not_executed(reply)
        || retry::lacks_script(reply)
        || reply.starts_with(b"-EXECABORT ");
    if is_refusal {
        Answer::Refusal
    } else {
        Answer::Error
    }
}

impl Conn {
    /// Returns the rules that apply now.
    #[inline]
    pub(super) fn rules(&self, backends: &Backends) -> Rules {
        let permit = backends.permit(self.backend);
        // Afterwards, so that the set is at least as new as the lease.
        self.follow_set(backends);
        let has_set = self.marks.is_on() && backends.is_master(self.backend);
        Rules { permit, has_set }
    }

    /// Settles the reply to a request in flight.
    #[inline]
    pub(super) fn settle(
        &self,
        backends: &Backends,
        rules: Rules,
        flight: &mut Flight,
        reply: Reply<'_>,
    ) {
        let Some(request) = &flight.request else {
            return;
        };
        if backends.has_refused() {
            backends.keep_order(request);
        }
        let verdict = rules.judge(request, answer_of(reply.bytes()));
        if verdict != Verdict::AwaitSet {
            self.marks.note_overtaker(request, flight.end);
        }
        let counted = self.acks.get();
        let counted = counted.filter(|acks| acks.concerns(request, reply.bytes()));
        if verdict == Verdict::Deliver && counted.is_none() {
            return request.finish_from(&self.address, reply, Outcome::Answered);
        }
        match (flight.request.take(), verdict, counted) {
            (Some(it), Verdict::AwaitSet, _) => self.keep_marked(backends, (it, flight.end), reply),
            (Some(it), Verdict::Deliver, Some(acks)) => acks.keep(it, reply),
            (Some(it), _, _) => self.settle_late(backends, it, reply),
            (None, _, _) => {}
        }
    }

    /// Handles a reply that has arrived without a lease: another server may be the master by now.
    #[cold]
    fn settle_late(&self, backends: &Backends, request: Request, reply: Reply<'_>) {
        if request.is_internal() {
            let is_needless = request.access != Access::Write;
            // For a `WAIT` round, the error fails the writes that it covers.
            let late = || Reply::Shared(reply::error(&format!("ERR {LATE}")));
            return request.finish(if is_needless { reply } else { late() }, Outcome::Answered);
        }
        let answered = Answered::new(request, reply, backends.local.now());
        let reason = backends.lacks_set(self.backend).unwrap_or(LATE);
        if let Some(request) = answered.give_up(&backends.local, &self.address, reason) {
            backends.repeat_later(request, reply::unconfirmed(reason));
        }
    }
}

impl Backends {
    /// Settles a reply that `server` has just sent outside of a client's own request on a shared
    /// connection: in a step of a migration, or on an exclusive connection. It may also be the
    /// reply of a former master to a write that `server` has.
    pub(crate) fn confirm(self: &Rc<Self>, server: BackendId, mut request: Request, reply: Bytes) {
        // No mark of this connection has preceded it.
        if request.access == Access::Write {
            request.forbid_repeat();
        }
        if lease::is_client_write(&request) && self.awaits_first_write(server) {
            self.note_write(server);
        }
        let conn = self.conn(server, request.db, request.lane);
        let rules = conn.rules(self);
        // Any mark that is sent from now on follows the request.
        let end = conn.marks.past_void(conn.state.borrow().taken);
        let request = Some(request);
        let mut flight = Flight {
            request,
            charge: Charge::Free,
            end,
        };
        conn.settle(self, rules, &mut flight, Reply::Shared(reply));
        conn.confirm_marked(self);
        self.ask_replicas();
    }

    /// Settles a reply of an exclusive connection. `is_witnessed` is true if the shared connection
    /// has led to the same process all along, so that it can confirm the reply.
    pub(super) fn confirm_exclusive(
        self: &Rc<Self>,
        (server, is_witnessed): (BackendId, bool),
        mut request: Request,
        reply: Bytes,
    ) {
        // Another connection lacks the state of this one.
        request.forbid_repeat();
        if is_witnessed && !answered::is_cut(&request, server, &self.table.borrow()) {
            return self.confirm(server, request, reply);
        }
        let permit = Permit {
            lease: Lease::Missing,
            ..self.permit(server)
        };
        if permit.judge(request.effect(), answer_of(&reply), false) == Verdict::Deliver {
            return request.finish(Reply::Shared(reply), Outcome::Answered);
        }
        if self
            .conns()
            .into_iter()
            .any(|conn| conn.backend == server && conn.stops_pipelines(self))
        {
            request.leave_hole(&self.table.borrow());
        }
        let answered = Answered::new(request, Reply::Shared(reply), self.local.now());
        answered.abandon(&self.local, "", APART);
    }
}
