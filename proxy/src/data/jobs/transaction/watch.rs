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
use codis_core::slot::SlotId;

use super::block::Block;
use crate::data::backend::exclusive::{Exclusive, InFlight};
use crate::data::backend::retry;
use crate::data::jobs::{Answer, Order, Task};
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
struct Grace {
    slots: Rc<[SlotId]>,
    in_flight: Rc<RefCell<Option<InFlight>>>,
}

impl Grace {
    /// The slots must be open.
    fn begin(task: &Task, slots: Rc<[SlotId]>) -> Self {
        let in_flight = task.backends().in_flight(slots.clone());
        let in_flight = Rc::new(RefCell::new(Some(in_flight)));
        let expires = Rc::downgrade(&in_flight);
        tokio::task::spawn_local(async move {
            tokio::time::sleep(GRACE).await;
            drop(expires.upgrade().map(|in_flight| in_flight.take()));
        });
        Self { slots, in_flight }
    }

    /// Returns true if a hold of this slot is waiting for the watch.
    fn delays(&self, table: &Table, slot: SlotId) -> bool {
        table.route(slot).hold == Hold::Held
            && self.slots.contains(&slot)
            && self.in_flight.borrow().is_some()
    }
}

impl Active {
    /// Returns true if a request for `slots` may be sent although some of them are held.
    fn may_finish(&self, task: &Task, slots: &[SlotId], access: Access) -> bool {
        let (table, master) = (task.table(), self.connection.backend());
        let passes = |slot: &SlotId| {
            table.route(*slot).hold == Hold::Open || self.grace.delays(&table, *slot)
        };
        slots.iter().all(passes)
            && table.common_master(slots) == Some(master)
            && task.check_pins().is_ok()
            && task
                .backends()
                .is_ready(master, access, (task.db, task.lane))
    }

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

    /// Waits until a request for `slots` and the watched ones may be sent. Returns false if the
    /// watch is broken.
    async fn prepare(
        &mut self,
        task: &Task,
        slots: &[SlotId],
        access: Access,
    ) -> Result<bool, Failure> {
        if !self.is_intact(task) {
            return Ok(false);
        }
        let all: Vec<SlotId> = self.arrivals.keys().chain(slots).copied().collect();
        let master = self.connection.backend();
        let watched = &all[..self.arrivals.len()];
        let adapted = self.connection.adapt(task.db, task.lane.protocol);
        if task.unless_cut(master, watched, adapted).await.is_err() {
            return Ok(false);
        }
        let ready = if self.may_finish(task, &all, access) {
            Ok(master)
        } else {
            task.master(&all, access).await
        };
        if !self.is_intact(task) {
            return Ok(false);
        }
        ready.map(|_| true)
    }
}

impl Watch {
    /// Runs the `WATCH` request `raw`, whose keys are in `slots`.
    pub async fn add(&self, task: &Task, slots: Vec<SlotId>, raw: Bytes) -> Answer {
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

    /// Returns true if a hold of `slot` is waiting for this watch.
    pub fn delays(&self, table: &Table, slot: SlotId) -> bool {
        matches!(&*self.0.borrow(), State::Active(active) if active.grace.delays(table, slot))
    }

    /// Runs a read for a slot whose hold is waiting for this watch.
    pub async fn read(&self, task: &Task, slot: SlotId, raw: Bytes) -> Answer {
        let order = Order::new(slot, Access::ReadMaster, raw);
        let mut state = self.0.take();
        let mut reply = None;
        if let State::Active(active) = &mut state {
            let slots = Rc::from([slot]);
            if active.prepare(task, &slots, order.access).await == Ok(true) {
                let connection = &mut active.connection;
                reply = task.submit_on(connection, &slots, order.clone()).await.ok();
            }
            if reply.is_none() {
                state = State::Conflict;
            }
        }
        self.0.replace(state);
        match reply {
            Some(reply) => Ok(reply),
            None => task.submit(order).await,
        }
    }

    /// Runs a transaction unless a watched key may have changed, and returns the reply to `EXEC`.
    pub(super) async fn commit(&self, task: &Task, block: &Block) -> Answer {
        let mut active = match self.0.take() {
            State::Active(active) => active,
            State::Empty | State::Conflict => return Ok(task.null_array()),
            State::Failed(Failure(cause, _)) => return Err(Failure::refused(cause)),
        };
        let watched: Vec<SlotId> = active.arrivals.keys().copied().collect();
        let slots: Rc<[SlotId]> = block.slots(&watched).into();
        if !active.prepare(task, &slots, block.access()).await? {
            return Ok(task.null_array());
        }
        let order = block.order(task, &watched, SlotId::default());
        let reply = task
            .submit_on(&mut active.connection, &slots, order)
            .await?;
        active.connection.release();
        let cause = reply.strip_prefix(reply::ABORTED.as_bytes());
        let is_demoted = cause.is_some_and(|it| retry::is_not_executed(&[b"-", it].concat()));
        Ok(if is_demoted { task.null_array() } else { reply })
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
    let access = Access::ReadMaster;
    let mut active = match active {
        Some(mut active) => {
            if !active.prepare(task, &slots, access).await? {
                return Ok(State::Conflict);
            }
            active
        }
        None => Box::new(Active {
            connection: task.exclusive(&slots, access).await?,
            arrivals: BTreeMap::new(),
            pins: BTreeMap::new(),
            grace: Grace::begin(task, slots.clone()),
        }),
    };
    let table = task.table();
    let arrival = |slot: &SlotId| (*slot, table.route(*slot).wire.arrival);
    active.arrivals.extend(slots.iter().map(arrival));
    active.pins.insert(task.db, table.pins.slot(task.db));
    let order = Order::new(slots.to_vec(), access, raw);
    match task.submit_on(&mut active.connection, &slots, order).await {
        Ok(reply) if reply == reply::OK => Ok(State::Active(active)),
        Ok(error) if !retry::is_not_executed(&error) => {
            Err(Failure(error, reply::Outcome::Answered))
        }
        Ok(_) | Err(_) => Ok(State::Conflict),
    }
}
