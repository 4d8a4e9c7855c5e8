//! Admits requests by a master's lease, and keeps those that have to wait for it.
//!
//! A request that the lease does not permit is set aside when its turn comes, together with its
//! session's later requests, because clients rely on the order of their requests. The rules are in
//! [`codis_core::guard`].

use std::collections::HashSet;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::{Lease, Permit};

use super::backlog::{Due, Gate};
use super::conn::{Conn, State};
use super::pool::Backends;
use crate::data::reply::{self, Reply};
use crate::data::request::{Outcome, Request};
use crate::route::BackendId;

/// The reason in the error for a request without a lease.
const REASON: &str =
    "no lease: more than half of the sentinels cannot be reached, or elect another master";

/// The reason in the error for a request that the slot fence has stopped.
const REASON_OUTDATED: &str =
    "no lease: the slot table of this proxy is outdated, and no dashboard has updated it";

/// Why reads fail under a lease without an in-sync set.
pub(crate) const NO_SET: &str = "proxy_read_ack needs the write mode \"sync\": run codis-admin \
                                 write-ack sync, or set proxy_read_ack = false";

/// The reply to a write while the in-sync set is smaller than `ha_min_sync`.
const TOO_FEW: &str = "NOREPLICAS the group has fewer replicas in sync than ha_min_sync requires; \
                       the write was not executed";
/// The reply to a confirmed read in that state.
const TOO_FEW_TO_READ: &str = "NOREPLICAS the group has fewer replicas in sync than ha_min_sync \
                               requires, so proxy_read_ack cannot confirm the read";

/// A request that may be sent now. A link sends nothing else for a client.
#[derive(Debug)]
pub(super) struct Admitted(Due);

impl Admitted {
    /// Admits a request of the proxy itself.
    pub(super) fn own(raw: Bytes, now: u64) -> Self {
        Self(Due {
            request: Request::internal(raw, now),
            estimate: None,
        })
    }

    pub(super) const fn request(&self) -> &Request {
        &self.0.request
    }

    pub(crate) fn into_due(self) -> Due {
        self.0
    }
}

fn admits(permit: Permit, request: &Request) -> bool {
    request.is_internal() || permit.admits(request.effect())
}

/// Returns true if a request of a client may change data.
pub(super) fn is_client_write(request: &Request) -> bool {
    request.access == Access::Write && !request.is_internal()
}

impl State {
    /// Removes the next request that may be sent. The queue has only requests whose slots are open
    /// at this server: [`Backends::recall`] removes the others.
    #[inline(always)]
    pub(super) fn take_next(&mut self, permit: Permit, gate: Gate) -> Option<Admitted> {
        if permit.admits_all() && self.unleased.is_empty() {
            return self.take_due(gate).map(Admitted);
        }
        self.take_permitted(permit, gate).map(Admitted)
    }

    #[cold]
    fn take_permitted(&mut self, permit: Permit, gate: Gate) -> Option<Due> {
        if permit.admits_all() {
            self.release_unleased();
            return self.take_due(gate);
        }
        while let Some(due) = self.take_due(gate) {
            let session = due.request.session().map(|session| session.id);
            let is_behind = session.is_some_and(|id| self.unleased_sessions.contains(&id));
            if admits(permit, &due.request) && !is_behind {
                return Some(due);
            }
            self.unleased_sessions.extend(session);
            self.unleased.push(due.request);
        }
        None
    }

    /// Moves the requests that were set aside back to the head of the queue, and wakes the link,
    /// because nothing else checks the queue of a link that is up.
    pub(crate) fn release_unleased(&mut self) {
        if self.unleased.is_empty() {
            return;
        }
        self.release_backlog();
        self.queue.prepend(std::mem::take(&mut self.unleased));
        self.unleased_sessions = HashSet::new();
        self.wake();
    }
}

impl Conn {
    /// Returns the error for an admitted request that must not be sent after all.
    #[inline]
    pub(super) fn veto(&self, backends: &Backends, request: &Request) -> Option<Bytes> {
        if request.resent_to.is_some() && request.resent_to != self.marks.lineage() {
            // This master may have the first attempt.
            request.leave_hole(&backends.table.borrow());
            backends.local.counters().unknown.add(1);
            return Some(reply::outcome_unknown("the master was replaced again"));
        }
        request.begin_attempt().err()
    }

    /// Fails requests that have waited too long for their lease, and releases those behind them.
    pub(crate) fn sweep_unleased(&self, backends: &Backends) {
        let mut state = self.state.borrow_mut();
        if state.unleased.is_empty() {
            return;
        }
        let (now, limit) = (backends.local.now(), backends.lease_wait(self.backend));
        let permit = backends.permit(self.backend);
        let late = state.take_queue(|request| {
            !admits(permit, request) && now.saturating_sub(request.since) > limit
        });
        drop(state);
        for request in late {
            let refusal = refusal(permit.lease, &request);
            request.finish(Reply::Shared(refusal), Outcome::Failed);
        }
    }
}

/// Returns the error for a request that a lease has kept back.
fn refusal(lease: Lease, request: &Request) -> Bytes {
    match lease {
        Lease::Outdated => reply::backend_failure(REASON_OUTDATED),
        Lease::HeldWithShortSet if request.access == Access::Write => reply::error(TOO_FEW),
        Lease::HeldWithShortSet => reply::error(TOO_FEW_TO_READ),
        Lease::Held => reply::backend_failure(NO_SET),
        Lease::Missing | Lease::HeldWithSet => reply::backend_failure(REASON),
    }
}

impl Backends {
    /// Records that writes are waiting for the member at `index` of a backend's in-sync set.
    pub(crate) fn note_late(&self, backend: BackendId, index: usize) {
        if let Some(lease) = self.table.borrow().lease(backend) {
            lease.note_late(index);
            self.shared.noted.send_modify(|count| *count += 1);
            // An election need not wait for these writes.
            self.shared.acknowledged.notify_waiters();
        }
    }

    /// Returns what may be done at a backend now.
    #[inline]
    pub(crate) fn permit(&self, backend: BackendId) -> Permit {
        let table = self.table.borrow();
        let (held, settings) = (table.lease(backend), self.settings());
        let lease = held.map_or(Lease::Held, |it| it.state(self.local.now()));
        let was_sync =
            !lease.lasts() && held.is_some_and(|it| it.was_sync(settings.ha_cache_alone));
        let reads = settings.reads().under(lease, was_sync);
        Permit { lease, reads }
    }

    /// Returns the reason if reads fail at a backend because its group has no in-sync set.
    pub(crate) fn lacks_set(&self, backend: BackendId) -> Option<&'static str> {
        let permit = self.permit(backend);
        (permit.lease == Lease::Held && !permit.admits_all()).then_some(NO_SET)
    }

    /// Returns the permit for each master.
    pub(crate) fn permits(&self) -> impl Iterator<Item = (BackendId, Permit)> {
        let all = (0..self.table.borrow().addresses.len() as u32).map(BackendId);
        let masters = all.filter(|backend| self.is_master(*backend));
        masters.map(|backend| (backend, self.permit(backend)))
    }

    /// Returns true if no client has written to a backend since it became a master.
    #[inline]
    pub(super) fn awaits_first_write(&self, backend: BackendId) -> bool {
        let table = self.table.borrow();
        table.lease(backend).is_some_and(|it| !it.is_used())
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
        let (table, now) = (self.table.borrow(), self.local.now());
        let lacked = table.lease(backend).map_or(now, |it| match it.state(now) {
            // Only confirmed reads wait, for a set.
            Lease::Held => it.age(now),
            _ => it.lacked(now),
        });
        if lacked > self.shared.hold.hope_micros() {
            0
        } else {
            self.hold()
        }
    }

    /// Releases the requests that were waiting for a lease that is now held.
    pub(crate) fn check_leases(self: &Rc<Self>) {
        self.decide();
        for conn in self.conns() {
            conn.confirm_marked(self);
            let mut state = conn.state.borrow_mut();
            if !state.unleased.is_empty() && self.permit(conn.backend).lease.lasts() {
                state.release_unleased();
            }
        }
    }
}
