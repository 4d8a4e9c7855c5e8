//! `WATCH`, on an exclusive connection that the transaction then uses.
//!
//! If its connection or the owner of a slot has changed, `EXEC` reports a conflict. Some clients
//! take that as proof that a key was written, and do not retry. So a hold lets a watch that has
//! just begun finish: for [`GRACE`] it counts as in flight, and its reads and its `EXEC` pass.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::slot::SlotId;
use codis_runtime::timers;

use super::block::{Block, Preamble, Prepared, Ran};
use crate::data::backend::exclusive::{Exclusive, InFlight, Ticket};
use crate::data::backend::retry;
use crate::data::jobs::keyspace::members::Scan;
use crate::data::jobs::{Answer, Binding, Order, Task, rebinding};
use crate::data::reply::{self, Failure};
use crate::route::{Hold, Table};

/// How long after its start a watch may delay a hold.
const GRACE: Duration = Duration::from_millis(50);

/// The watched keys of one client.
#[derive(Debug, Default)]
pub(crate) struct Watch(RefCell<State>);

#[derive(Debug, Default)]
enum State {
    #[default]
    Empty,
    Active(Box<Active>),
    /// A change may have been missed.
    Conflict,
    /// A `WATCH` has failed with this error. The client may have sent `EXEC` without reading it.
    Failed(Failure),
}

#[derive(Debug)]
struct Active {
    connection: Exclusive,
    /// The slots of the keys, each with its arrival at its owner.
    arrivals: BTreeMap<SlotId, u32>,
    /// The databases of the keys, each with its pin.
    pins: BTreeMap<u16, Option<SlotId>>,
    grace: Grace,
}

/// Counts the slots of a client's first `WATCH` as in flight, until it is dropped or expires.
#[derive(Debug)]
struct Grace(Rc<RefCell<Option<InFlight>>>);

impl Grace {
    fn begin(ticket: &Ticket) -> Self {
        let in_flight = Rc::new(RefCell::new(Some(ticket.extend())));
        let expires = Rc::downgrade(&in_flight);
        tokio::task::spawn_local(async move {
            tokio::time::sleep(timers::scaled("watch-grace", GRACE)).await;
            drop(expires.upgrade().map(|in_flight| in_flight.take()));
        });
        Self(in_flight)
    }

    /// Returns true if a hold of this slot is waiting for the watch.
    fn delays(&self, table: &Table, slot: SlotId) -> bool {
        let in_flight = self.0.borrow();
        table.route(slot).hold == Hold::Held && in_flight.as_ref().is_some_and(|it| it.covers(slot))
    }
}

impl Active {
    /// Returns true if the server has seen every change of the keys.
    fn is_intact(&self, task: &Task) -> bool {
        let table = task.table();
        let has_stayed = |(slot, arrival): (&SlotId, &u32)| {
            let route = table.route(*slot);
            route.master == Some(self.connection.backend()) && route.wire.arrival == *arrival
        };
        self.arrivals.iter().all(has_stayed)
            && self
                .pins
                .iter()
                .all(|(db, pin)| table.pins.slot(*db) == *pin)
            && self.connection.is_quiet()
    }

    /// Admits a request for `slots` and the watched ones. Returns `None` if the watch is broken.
    async fn admit(
        &mut self,
        task: &Task,
        slots: &[SlotId],
        effect: Effect,
    ) -> Result<Option<Ticket>, Failure> {
        if !self.is_intact(task) {
            return Ok(None);
        }
        let all: Rc<[SlotId]> = self.arrivals.keys().chain(slots).copied().collect();
        let master = self.connection.backend();
        let watched = &all[..self.arrivals.len()];
        let adapted = self.connection.adapt(task.db, task.lane);
        if task.unless_cut(master, watched, adapted).await.is_err() {
            return Ok(None);
        }
        let passed = task.try_admit(&all, effect, self.grace.0.borrow().as_ref());
        let ticket = match passed {
            Ok(Some(ticket)) => Ok(ticket),
            Ok(None) | Err(_) => task.admit(&all, effect).await,
        };
        if !self.is_intact(task) {
            return Ok(None);
        }
        ticket.map(Some)
    }
}

impl Watch {
    /// Runs the `WATCH` request `raw`, whose keys are in `slots`.
    pub(crate) async fn add(&self, task: &Task, slots: Vec<SlotId>, raw: Bytes) -> Answer {
        let active = match self.0.take() {
            State::Empty => None,
            State::Active(active) => Some(active),
            broken @ (State::Conflict | State::Failed(_)) => {
                self.0.replace(broken);
                return Ok(reply::OK);
            }
        };
        match watch(task, active, slots.into(), raw).await {
            Ok(state) => {
                self.0.replace(state);
                Ok(reply::OK)
            }
            Err(failure) => {
                self.0.replace(State::Failed(failure.clone()));
                Err(failure)
            }
        }
    }

    /// Returns true if the watched keys and `slots` are not all in one slot.
    pub(crate) fn is_apart(&self, slots: &[SlotId]) -> bool {
        let state = self.0.borrow();
        let watched = match &*state {
            State::Active(active) => Some(active.arrivals.keys()),
            State::Empty | State::Conflict | State::Failed(_) => None,
        };
        let mut all = watched.into_iter().flatten().chain(slots);
        all.next().is_some_and(|first| all.any(|it| it != first))
    }

    /// Returns a sharded database with a watched key.
    pub(crate) fn sharded_database(&self) -> Option<u16> {
        let State::Active(active) = &*self.0.borrow() else {
            return None;
        };
        let sharded = active.pins.iter().find(|(_, pin)| pin.is_none());
        sharded.map(|it| *it.0)
    }

    /// Returns true if a hold of `slot` is waiting for this watch.
    pub(crate) fn delays(&self, table: &Table, slot: SlotId) -> bool {
        matches!(&*self.0.borrow(), State::Active(active) if active.grace.delays(table, slot))
    }

    /// Runs a read for a slot whose hold is waiting for this watch.
    pub(crate) async fn read(&self, task: &Task, slot: SlotId, raw: Bytes) -> Answer {
        match self.try_read(task, slot, raw.clone()).await {
            Some(reply) => Ok(reply),
            None => task.send(slot, Access::ReadMaster, raw).await,
        }
    }

    /// Like [`Watch::read`], for a page of a key's members.
    pub(crate) async fn scan(&self, task: Task, slot: SlotId, scan: Scan) -> Answer {
        if let Some(master) = task.table().route(slot).master
            && let Ok(process) = task.process(&master.into(), &Binding::default()).await
            && let Some(reply) = self.try_read(&task, slot, scan.encode(process)).await
        {
            return Scan::page(process, reply);
        }
        scan.run(task, slot).await
    }

    /// Runs a read on the watch's connection. Returns `None` if the watch is broken.
    async fn try_read(&self, task: &Task, slot: SlotId, raw: Bytes) -> Option<Bytes> {
        let order = Order::new(slot, Access::ReadMaster, raw);
        let mut state = self.0.take();
        let mut reply = None;
        if let State::Active(active) = &mut state {
            if let Ok(Some(ticket)) = active.admit(task, &[slot], Effect::Read).await {
                let answer = task.submit_on(&mut active.connection, ticket, order);
                reply = answer.await.ok();
            }
            if reply.is_none() {
                state = State::Conflict;
            }
        }
        self.0.replace(state);
        reply
    }

    /// Runs a transaction unless a watched key may have changed, and returns the reply to `EXEC`.
    pub(super) async fn commit(&self, task: &Task, block: &Block) -> Result<Ran, Failure> {
        let conflict = || Ran {
            reply: task.null_array(),
            preamble: Preamble::default(),
        };
        let mut active = match self.0.take() {
            State::Active(active) => active,
            State::Empty | State::Conflict => return Ok(conflict()),
            State::Failed(Failure(cause, _)) => return Err(Failure::refused(cause)),
        };
        let watched: Vec<SlotId> = active.arrivals.keys().copied().collect();
        let slots = block.slots(&watched, SlotId::default());
        // If the watch is intact afterwards, its own process has answered the checks.
        let is_awaited = |slot: &SlotId| active.grace.delays(&task.table(), *slot);
        let server = || {
            watched
                .iter()
                .any(is_awaited)
                .then(|| active.connection.backend())
        };
        let prepared = rebinding(async || block.prepare_at(task, &slots, server()).await).await;
        let Prepared { order, preamble } = match prepared {
            Err(_) if !active.is_intact(task) => return Ok(conflict()),
            prepared => prepared?,
        };
        let is_read = order.effect == Effect::Read;
        let Some(ticket) = active.admit(task, &slots, order.effect).await? else {
            return Ok(conflict());
        };
        let reply = match task.submit_on(&mut active.connection, ticket, order).await {
            Err(_) if is_read => return Ok(conflict()),
            answer => answer?,
        };
        active.connection.release();
        let cause = reply.strip_prefix(reply::ABORTED.as_bytes());
        if cause.is_some_and(|it| retry::is_not_executed(&[b"-", it].concat())) {
            return Ok(conflict());
        }
        Ok(Ran { reply, preamble })
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let State::Active(active) = self.0.take() {
            active.connection.release_watching();
        }
    }
}

async fn watch(
    task: &Task,
    active: Option<Box<Active>>,
    slots: Rc<[SlotId]>,
    raw: Bytes,
) -> Result<State, Failure> {
    let (mut active, ticket) = match active {
        Some(mut active) => match active.admit(task, &slots, Effect::Inspect).await? {
            Some(ticket) => (active, ticket),
            None => return Ok(State::Conflict),
        },
        None => {
            let (connection, ticket) = task.exclusive(&slots).await?;
            let active = Active {
                connection,
                arrivals: BTreeMap::new(),
                pins: BTreeMap::new(),
                grace: Grace::begin(&ticket),
            };
            (Box::new(active), ticket)
        }
    };
    let table = task.table();
    let arrival = |slot: &SlotId| (*slot, table.route(*slot).wire.arrival);
    active.arrivals.extend(slots.iter().map(arrival));
    active.pins.insert(task.db, table.pins.slot(task.db));
    let order = Order::new(slots.to_vec(), Access::ReadMaster, raw);
    match task.submit_on(&mut active.connection, ticket, order).await {
        Ok(reply) if reply == reply::OK => Ok(State::Active(active)),
        Ok(error) if !retry::is_not_executed(&error) => {
            Err(Failure(error, reply::Outcome::Answered))
        }
        Ok(_) | Err(_) => Ok(State::Conflict),
    }
}
