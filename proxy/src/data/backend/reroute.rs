//! Applies a new route table to the requests on connections.
//!
//! A request in flight on a backend that no longer serves its slot is abandoned immediately, by the
//! rules of [`super::retry`], so that nothing waits for a dead or frozen master. Queued requests
//! are routed again. The connections to a backend that no slot refers to are closed.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::answered;
use super::conn::{Conn, LinkState};
use super::loss::{give_up, suspect};
use super::pool::Backends;
use super::retry::Sent;
use crate::data::request::Request;
use crate::route::{BackendId, Hold, SlotSet, Table};

/// The reason in the error for a write that a change of route cut off.
const REASON: &str = "the slot has a new master";

/// The slots whose keys a new table expects elsewhere.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// They have migrated away and back unseen.
    returned: SlotSet,
    /// They have migrated, or have other pins.
    moved: SlotSet,
}

impl Backends {
    /// Follows `next` from now on.
    pub(crate) fn set_table(&self, next: Arc<Table>) -> Moves {
        let before = self.table.replace(next.clone());
        let (mut moves, is_repinned) = (Moves::default(), before.pins != next.pins);
        for (old, new) in before.routes.iter().zip(&next.routes) {
            let was_settled = old.migration.is_none() && !old.wire.locked && old.wire.arrival != 0;
            if was_settled && old.master == new.master && old.wire.arrival < new.wire.arrival {
                moves.returned.insert(new.wire.id);
            }
            let stays = old.wire.backend_addr_group_id == new.wire.backend_addr_group_id;
            if !stays || is_repinned || new.master.is_none() || old.wire.arrival != new.wire.arrival
            {
                moves.moved.insert(new.wire.id);
            }
            if stays && old.master.is_some() && old.master != new.master {
                self.replaced.borrow_mut().insert(new.wire.id, next.version);
                self.suspect_to.set(0);
            }
        }
        moves
    }

    /// Returns the version of the table in which the group of a slot last had a new master, or 0.
    pub(crate) fn replaced_at(&self, slot: SlotId) -> u64 {
        let replaced = self.replaced.borrow();
        replaced.get(&slot.get()).copied().unwrap_or(0)
    }

    /// Removes and returns the requests that must be routed again by the current table.
    pub(crate) fn recall(&self, moves: &Moves) -> Vec<Request> {
        let table = self.table.borrow().clone();
        let mut again = Vec::new();
        for conn in self.conns() {
            self.change_over(&conn, (&table, &moves.returned), &mut again);
        }
        again.extend(self.give_up_moved(&moves.moved));
        self.close_unreferenced(&table, &mut again);
        again.extend(self.take_refused());
        again
    }

    /// Reports to the control side that all requests follow the current table.
    pub(crate) fn report_applied(self: &Rc<Self>) {
        let version = self.table.borrow().version;
        self.spread_scripts();
        self.decide();
        self.draining.set(Some(version));
        self.local.port.applied.store(version, Ordering::Release);
        self.shared.acknowledged.notify_waiters();
        self.check_drained();
    }

    /// Returns true while a held slot has a request in flight.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.get().is_some()
    }

    fn change_over(
        &self,
        conn: &Conn,
        (next, returned): (&Table, &SlotSet),
        again: &mut Vec<Request>,
    ) {
        let retired = !next.is_master(conn.backend);
        if let Some(acks) = conn.acks.get().filter(|_| conn.is_for_acks) {
            acks.change_over(next, REASON);
        }
        let has_returned = |it: &Request| it.any_slot(|slot| returned.contains(slot.get()));
        let is_unconfirmable =
            |it: &Request| has_returned(it) || answered::is_cut(it, conn.backend, next);
        // A link that continues will still send what it has gathered.
        let sent = conn.state.borrow().sent;
        conn.note_overtaken_reads(self, if retired { sent } else { u64::MAX });
        // A failover holds the slots before it names their new master.
        conn.state
            .borrow()
            .end_excuses(|request| retired || self.is_misrouted(conn, request));
        if retired {
            conn.keep_undecided(self, REASON);
        }
        again.extend(conn.give_up_marked(self, is_unconfirmable, REASON));
        let mut given_up = Vec::new();
        {
            let mut state = conn.state.borrow_mut();
            // Those that wait for room here may go elsewhere now.
            state.wake_all_waiters();
            let waited_long = state.link == LinkState::Up;
            for mut request in state.take_queue(|request| self.is_misrouted(conn, request)) {
                if waited_long {
                    request.since = self.local.now();
                }
                again.push(request);
            }
            let (stalled, mut abandoned_to) = (state.may_have_blocked(), 0);
            for flight in &mut state.flight {
                let reached = flight.reached(sent);
                let cut = |request: &Request| {
                    has_returned(request)
                        || request.any_slot(|slot| is_cut(next, conn.backend, slot, request))
                };
                if flight.request.as_ref().is_some_and(cut)
                    && let Some(request) = flight.request.take()
                {
                    let reached = if retired { reached } else { Sent::Whole };
                    let reached = suspect(&request, reached, stalled);
                    if request.access == Access::Write {
                        abandoned_to = flight.end;
                    }
                    given_up.push((request, reached));
                }
            }
            if abandoned_to > state.abandoned_to {
                state.abandoned_to = abandoned_to;
                state.wake();
            }
        }
        if retired && !given_up.is_empty() {
            conn.kill(REASON);
        }
        for (request, sent) in given_up {
            again.extend(give_up(self, request, sent, REASON));
        }
    }

    fn close_unreferenced(&self, next: &Table, again: &mut Vec<Request>) {
        let mut closed = Vec::new();
        for (index, lanes) in self.lanes.borrow_mut().iter_mut().enumerate() {
            if !next.referenced.get(index).copied().unwrap_or(false) {
                closed.extend(std::mem::take(lanes).into_iter().flatten());
            }
        }
        for conn in closed {
            conn.close();
            let (flights, sent) = {
                let mut state = conn.state.borrow_mut();
                again.extend(state.take_queue(|_| true));
                (std::mem::take(&mut state.flight), state.sent)
            };
            for flight in flights {
                let reached = flight.reached(sent);
                if let Some(request) = flight.request {
                    again.extend(give_up(self, request, reached, REASON));
                }
            }
        }
    }

    /// Returns true if a request does not belong into the queue of `conn`.
    pub(crate) fn is_misrouted(&self, conn: &Conn, request: &Request) -> bool {
        let table = self.table.borrow();
        request.any_slot(|slot| {
            table.route(slot).hold_for(request.db).is_held()
                || !serves(&table, conn.backend, slot, request)
        })
    }

    /// Returns true if `conn` leads to the master of all slots of a request, and they are open.
    pub(crate) fn is_owner(&self, conn: &Conn, request: &Request) -> bool {
        let table = self.table.borrow();
        !request.any_slot(|slot| {
            let route = table.route(slot);
            route.hold_for(request.db).is_held() || !request.belongs_on(route, conn.backend)
        })
    }

    /// Reports which held slots have a request in flight on this worker, until none has.
    pub(crate) fn check_drained(&self) {
        let Some(version) = self.draining.get() else {
            return;
        };
        let table = self.table.borrow().clone();
        let mut busy = SlotSet::default();
        if table.any_held() {
            let mut note = |request: &Request| {
                request.any_slot(|slot| {
                    if table.route(slot).hold.is_held() {
                        busy.insert(slot.get());
                    }
                    false
                })
            };
            for conn in self.conns() {
                let state = conn.state.borrow();
                let requests = state.flight.iter().filter_map(|f| f.request.as_ref());
                requests.for_each(|request| {
                    note(request);
                });
                conn.marks.for_each(|request| {
                    note(request);
                });
            }
            for acks in self.all_write_acks() {
                acks.any(&mut note);
            }
            self.each_exclusive_slot(|slot| {
                if table.route(slot).hold.is_held() {
                    busy.insert(slot.get());
                }
            });
        }
        if busy.is_empty() {
            self.draining.set(None);
        }
        if self.local.port.drained.report(version, &busy) {
            self.shared.acknowledged.notify_waiters();
        }
    }
}

fn serves(table: &Table, backend: BackendId, slot: SlotId, request: &Request) -> bool {
    let route = table.route(slot);
    let is_replica = || {
        route
            .replicas
            .iter()
            .flatten()
            .any(|replica| *replica == backend)
    };
    request.belongs_on(route, backend) || (request.access == Access::Read && is_replica())
}

/// Returns true if a slot's requests in flight on a backend must be abandoned.
fn is_cut(table: &Table, backend: BackendId, slot: SlotId, request: &Request) -> bool {
    table.route(slot).hold == Hold::Cut || !serves(table, backend, slot, request)
}
