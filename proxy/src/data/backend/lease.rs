//! Requests that wait for a master's lease, while reads continue.
//!
//! A write without a lease is set aside when its turn comes, together with its session's later
//! requests, because clients rely on the order of their requests. Reads are set aside too if the
//! slot table is outdated, or with `ha_read_lease`.

use std::collections::HashSet;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;

use super::conn::{Conn, State};
use super::pool::Backends;
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};
use crate::route::{BackendId, WriteLease};

/// The reason in the error for a write without a lease.
pub(crate) const REASON: &str =
    "no lease: more than half of the sentinels cannot be reached, or elect another master";

/// The reason in the error for a request that the slot fence has stopped.
const REASON_OUTDATED: &str =
    "no lease: the slot table of this proxy is outdated, and no dashboard has updated it";

/// The reply to a write while the in-sync set is smaller than `ha_min_sync`.
const TOO_FEW: &str = "NOREPLICAS the group has fewer replicas in sync than ha_min_sync requires; \
                       the write was not executed";

/// Which client requests may be sent to a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permit {
    All,
    Reads,
    Nothing,
}

impl Permit {
    fn forbids(self, request: &Request) -> bool {
        match self {
            Self::All => false,
            Self::Reads => needs_lease(request),
            Self::Nothing => !request.is_internal(),
        }
    }

    /// Returns true if a reply that arrives now must not reach the client.
    #[inline]
    pub(crate) fn forbids_reply(self, request: &Request) -> bool {
        request.access == Access::Write || (self == Self::Nothing && !request.is_internal())
    }
}

/// Returns true if a request of a client may change data.
pub(crate) fn needs_lease(request: &Request) -> bool {
    request.access == Access::Write && !request.is_internal()
}

impl State {
    /// Removes the next request that may be sent.
    #[inline]
    pub(crate) fn take_next(&mut self, permit: Permit) -> Option<Request> {
        if permit == Permit::All && self.unleased.is_empty() {
            return self.queue.pop();
        }
        self.take_permitted(permit)
    }

    #[cold]
    fn take_permitted(&mut self, permit: Permit) -> Option<Request> {
        if permit == Permit::All {
            self.release_unleased();
            return self.queue.pop();
        }
        while let Some(request) = self.queue.pop() {
            let session = request.session().map(|session| session.id);
            let is_behind = session.is_some_and(|id| self.unleased_sessions.contains(&id));
            if !permit.forbids(&request) && !is_behind {
                return Some(request);
            }
            self.unleased_sessions.extend(session);
            self.unleased.push(request);
        }
        None
    }

    /// Moves the requests that were set aside back to the head of the queue, and wakes the link,
    /// because nothing else checks the queue of a link that is up.
    pub(crate) fn release_unleased(&mut self) {
        if self.unleased.is_empty() {
            return;
        }
        self.queue.prepend(std::mem::take(&mut self.unleased));
        self.unleased_sessions = HashSet::new();
        self.wake();
    }
}

impl Conn {
    /// Fails requests that have waited too long for their lease, and releases those behind them.
    pub(crate) fn sweep_unleased(&self, backends: &Backends) {
        let mut state = self.state.borrow_mut();
        if state.unleased.is_empty() {
            return;
        }
        let (now, limit) = (backends.local.now(), backends.lease_wait(self.backend));
        let permit = backends.permit(self.backend);
        let late = state.take_queue(|request| {
            permit.forbids(request) && now.saturating_sub(request.since) > limit
        });
        drop(state);
        for request in late {
            request.finish(
                Reply::Shared(backends.refusal(self.backend)),
                Outcome::Failed,
            );
        }
    }
}

impl Backends {
    /// Returns true if writes may be sent to a backend.
    #[inline]
    pub(crate) fn may_write(&self, backend: BackendId) -> bool {
        let table = self.table.borrow();
        let lease = table.lease(backend);
        lease.is_none_or(|lease| self.permit_of(lease) == Permit::All)
    }

    /// Returns true if the last lease of a backend has an in-sync set.
    pub(crate) fn has_set(&self, backend: BackendId) -> bool {
        let table = self.table.borrow();
        table
            .lease(backend)
            .is_some_and(|it| it.in_sync().is_some())
    }

    /// Records that writes are waiting for the member at `index` of a backend's in-sync set.
    pub(crate) fn note_late(&self, backend: BackendId, index: usize) {
        if let Some(lease) = self.table.borrow().lease(backend) {
            lease.note_late(index);
            self.shared.noted.send_modify(|count| *count += 1);
            // An election need not wait for these writes.
            self.shared.acknowledged.notify_waiters();
        }
    }

    /// Returns which requests may be sent to a backend.
    #[inline]
    pub(crate) fn permit(&self, backend: BackendId) -> Permit {
        let table = self.table.borrow();
        table
            .lease(backend)
            .map_or(Permit::All, |it| self.permit_of(it))
    }

    #[inline]
    fn permit_of(&self, lease: &WriteLease) -> Permit {
        if lease.lasts(self.local.now()) {
            if lease.is_short() {
                Permit::Reads
            } else {
                Permit::All
            }
        } else if lease.is_outdated() || self.settings().ha_read_lease {
            Permit::Nothing
        } else {
            Permit::Reads
        }
    }

    /// Returns the error for a request that a backend's lease has kept back.
    fn refusal(&self, backend: BackendId) -> Bytes {
        match self.table.borrow().lease(backend) {
            Some(lease) if lease.is_outdated() => reply::backend_failure(REASON_OUTDATED),
            Some(lease) if lease.is_short() => reply::error(TOO_FEW),
            Some(_) | None => reply::backend_failure(REASON),
        }
    }

    /// Returns which requests may be sent to a backend, and whether no client has written to it as
    /// a master yet.
    #[inline]
    pub(crate) fn write_state(&self, backend: BackendId) -> (Permit, bool) {
        let table = self.table.borrow();
        let lease = table.lease(backend);
        let state = |lease: &WriteLease| (self.permit_of(lease), !lease.is_used());
        lease.map_or((Permit::All, false), state)
    }

    /// Records a client's first write to a master.
    #[cold]
    pub(crate) fn note_write(&self, backend: BackendId) {
        if let Some(lease) = self.table.borrow().lease(backend) {
            lease.note_write();
            self.shared.noted.send_modify(|count| *count += 1);
        }
    }

    /// Records that a connection to a master was lost.
    pub(crate) fn note_loss(&self, backend: BackendId) {
        let table = self.table.borrow();
        if let Some(lease) = table.lease(backend).filter(|_| table.is_master(backend)) {
            lease.note_loss(self.local.now());
            self.shared.noted.send_modify(|count| *count += 1);
        }
    }

    /// Returns true if a backend replaced another master less than a hold ago.
    pub(crate) fn is_new(&self, backend: BackendId) -> bool {
        let table = self.table.borrow();
        let lease = table.lease(backend);
        lease.is_some_and(|lease| lease.is_new(self.local.now(), self.hold()))
    }

    /// Returns how long requests may wait for a lease: the hold, or 0 once the lease has been
    /// missing for so long that waiting is pointless.
    pub(crate) fn lease_wait(&self, backend: BackendId) -> u64 {
        let table = self.table.borrow();
        let lacked = table.lease(backend).map(|it| it.lacked(self.local.now()));
        if lacked.is_some_and(|lacked| lacked > self.shared.hold.hope_micros()) {
            0
        } else {
            self.hold()
        }
    }

    /// Releases the requests that were waiting for a lease that is now held.
    pub(crate) fn check_leases(self: &Rc<Self>) {
        for conn in self.conns() {
            conn.confirm_marked(self);
            let mut state = conn.state.borrow_mut();
            if !state.unleased.is_empty() && self.may_write(conn.backend) {
                state.release_unleased();
            }
        }
    }
}

/// Answers a request whose lease ended before its reply arrived: by now another server may be the
/// master, without this write. An error reply promises nothing, and is delivered unchanged.
#[cold]
pub(crate) fn answer_too_late(backends: &Backends, request: Request, reply: &[u8]) {
    const LATE: &str = "the lease ended before the reply came";
    if reply.first() == Some(&b'-') || request.accepts_unconfirmed() {
        return request.finish(Reply::Slice(reply), Outcome::Answered);
    }
    if request.is_internal() {
        // For a `WAIT` round, this fails the writes that it covers.
        let reply = Reply::Shared(reply::error(&format!("ERR {LATE}")));
        return request.finish(reply, Outcome::Answered);
    }
    if request.access != Access::Write {
        return request.finish(Reply::Shared(reply::backend_failure(LATE)), Outcome::Failed);
    }
    backends.local.counters().unknown.add(1);
    let reply = Reply::Shared(reply::outcome_unknown(LATE));
    request.finish(reply, Outcome::Failed);
}
