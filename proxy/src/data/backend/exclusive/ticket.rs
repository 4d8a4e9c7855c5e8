//! The admission of a request to an exclusive connection, and the confirmation of its reply.

use std::rc::Rc;

use bytes::Bytes;
use codis_core::guard::Effect;
use codis_core::slot::SlotId;
use slotmap::DefaultKey;

use super::Exclusive;
use crate::data::backend::pool::Backends;
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::{Lane, Request};
use crate::route::{BackendId, Hold};

/// Counts slots as in flight: a hold of one of them waits until this value is dropped.
#[derive(Debug)]
pub(crate) struct InFlight {
    backends: Rc<Backends>,
    key: DefaultKey,
    slots: Rc<[SlotId]>,
}

impl InFlight {
    /// Returns true if it delays a hold of `slot`.
    pub(crate) fn covers(&self, slot: SlotId) -> bool {
        self.slots.contains(&slot)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let pool = &self.backends.exclusive;
        pool.in_flight.borrow_mut().remove(self.key);
        self.backends.check_drained();
    }
}

/// Identifies the server process behind a shared connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Witness {
    link_number: u64,
    void_to: u64,
}

/// The permission to send one request now: its slots are open at a master, and the lease permits
/// it. The request counts as in flight from here on.
#[derive(Debug)]
pub(crate) struct Ticket {
    in_flight: InFlight,
    master: BackendId,
    effect: Effect,
    /// The shared connection that will confirm the reply.
    shared: (u16, Lane),
    witness: Witness,
}

/// A reply that only [`Executed::settle`] can deliver.
#[derive(Debug)]
pub(crate) struct Executed {
    ticket: Ticket,
    reply: Bytes,
    /// A watched key has changed, so nothing has run.
    is_conflict: bool,
}

impl Ticket {
    pub(crate) const fn master(&self) -> BackendId {
        self.master
    }

    pub(crate) const fn effect(&self) -> Effect {
        self.effect
    }

    pub(crate) fn slots(&self) -> Rc<[SlotId]> {
        self.in_flight.slots.clone()
    }

    /// Counts the same slots as in flight for longer than this request.
    pub(crate) fn extend(&self) -> InFlight {
        self.in_flight.backends.in_flight(self.slots())
    }

    /// Sends a request, and reads its reply after `leading` others. After an error the connection
    /// is unusable.
    pub(crate) async fn send(
        self,
        connection: &mut Exclusive,
        raw: &[u8],
        leading: usize,
    ) -> Result<Executed, String> {
        if connection.backend() != self.master {
            return Err("the slot has a new master".to_owned());
        }
        let plain = &mut connection.connection.plain;
        plain.send(raw).await?;
        let mut cause = None;
        for _ in 0..leading {
            let reply = plain.reply().await?;
            cause = cause.or(reply.starts_with(b"-").then_some(reply));
        }
        let reply = plain.reply().await?;
        let cause = cause.filter(|_| reply.starts_with(b"-EXECABORT "));
        Ok(Executed {
            ticket: self,
            is_conflict: leading > 0 && reply::is_null(&reply),
            reply: cause.map_or(reply, |cause| reply::aborted(&cause)),
        })
    }
}

impl Executed {
    /// Completes `request`, which is what was sent, like one of a shared connection.
    pub(crate) fn settle(self, request: Request) {
        if self.is_conflict {
            return request.finish(Reply::Shared(self.reply), Outcome::Answered);
        }
        let ticket = self.ticket;
        let backends = &ticket.in_flight.backends;
        backends.local.tick();
        backends.local.mark_busy();
        let is_witnessed = backends.witness(ticket.master, ticket.shared) == Some(ticket.witness);
        backends.confirm_exclusive((ticket.master, is_witnessed), request, self.reply);
    }
}

impl Backends {
    /// Admits a request for `slots` to an exclusive connection. A held slot passes only if its
    /// hold is waiting for `earlier` anyway. After `None`, `changed` is notified when that changes.
    pub(crate) fn admit(
        self: &Rc<Self>,
        (slots, effect): (&Rc<[SlotId]>, Effect),
        shared: (u16, Lane),
        earlier: Option<&InFlight>,
    ) -> Option<Ticket> {
        self.local.tick();
        let table = self.table.borrow().clone();
        let passes = |slot: &SlotId| match table.route(*slot).hold_for(shared.0) {
            Hold::Open => true,
            Hold::Held => earlier.is_some_and(|it| it.covers(*slot)),
            Hold::Cut | Hold::Moving => false,
        };
        let master = table.common_master(slots);
        let master = master.filter(|_| slots.iter().all(passes))?;
        let witness = self.witness(master, shared)?;
        let is_permitted = self.permit(master).admits(effect) && !self.local.worker_fence.is_up();
        is_permitted.then(|| Ticket {
            in_flight: self.in_flight(slots.clone()),
            master,
            effect,
            shared,
            witness,
        })
    }

    fn in_flight(self: &Rc<Self>, slots: Rc<[SlotId]>) -> InFlight {
        InFlight {
            backends: self.clone(),
            key: self.exclusive.in_flight.borrow_mut().insert(slots.clone()),
            slots,
        }
    }

    /// Returns `None` if the shared connection to a master is down. It is dialled if it is new.
    fn witness(self: &Rc<Self>, backend: BackendId, (db, lane): (u16, Lane)) -> Option<Witness> {
        let conn = self
            .is_master(backend)
            .then(|| self.conn(backend, db, lane))?;
        conn.want();
        conn.follow_set(self);
        conn.is_up().then(|| Witness {
            link_number: conn.state.borrow().link_number,
            void_to: conn.marks.void_to(),
        })
    }
}
