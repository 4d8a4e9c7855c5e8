//! `WATCH`, on an exclusive connection that the transaction then uses.
//!
//! A watch has no request in flight, so it delays no migration and no failover. If its connection
//! or the owner of a slot has changed, `EXEC` reports a conflict, and the application retries.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::block::Block;
use crate::data::backend::exclusive::Exclusive;
use crate::data::backend::retry;
use crate::data::jobs::{Answer, Order, Task};
use crate::data::reply::{self, Failure};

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
        let ready = task.master(&all, access).await;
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
