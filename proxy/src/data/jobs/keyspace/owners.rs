//! The groups that own a set of slots, and a command that runs at each of them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::epoch::Epoch;
use codis_core::slot::SlotId;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use crate::data::jobs::{Answer, Task};
use crate::data::reply::{self, Failure};
use crate::route::{BackendId, Route, Table};

/// Keys of the proxy and the dashboard in a sharded database begin with this.
const TEMPORARY: &[u8] = b"codis:tmp:";
/// How often a command starts again because owners have changed under it.
pub(super) const ROUNDS_MAX: usize = 64;

const KEY_BY_KEY: Bytes = Bytes::from_static(
    b"-ERR a slot migrates key by key, so its keys are on two groups: repeat the command when \
      the migration has ended\r\n",
);

/// A master, and those of the slots in question that it owns.
#[derive(Clone, Debug)]
pub(super) struct Owner {
    pub master: BackendId,
    pub address: Arc<str>,
    pub group: u32,
    /// The `group_index`; 0 unless all its slots agree on it.
    pub index: u16,
    pub epoch: Epoch,
    /// The highest `arrival` of its slots.
    pub arrival: u32,
    /// In ascending order; at least one.
    pub slots: Vec<SlotId>,
}

impl Owner {
    /// Sends a command that runs only while one master has all the slots.
    pub(super) fn send(
        &self,
        task: &Task,
        access: Access,
        raw: Bytes,
    ) -> impl Future<Output = Answer> + 'static {
        let mut slots = self.slots.clone();
        // A request for a single slot would join a key-by-key migration instead of waiting for it.
        slots.push(self.slots[0]);
        task.send(slots, access, raw)
    }

    /// Returns true if the same master still owns all the slots.
    pub(crate) fn is_current(&self, table: &Table) -> bool {
        self.slots.iter().map(|it| table.route(*it)).all(|route| {
            route.master == Some(self.master) && route.wire.backend_addr_epoch == self.epoch
        })
    }

    /// Returns true if a key of its master belongs to the database, and is not a copy.
    pub(crate) fn shows(&self, key: &[u8], is_pinned: bool) -> bool {
        let is_owned = || self.slots.binary_search(&SlotId::of_key(key)).is_ok();
        is_pinned || (is_owned() && !key.starts_with(TEMPORARY))
    }
}

/// Returns the slots of a database that has this pin.
pub(super) fn slots_of(pin: Option<SlotId>) -> Vec<SlotId> {
    pin.map_or_else(|| SlotId::all().collect(), |slot| vec![slot])
}

/// Waits until no slot is locked or migrating, and returns their owners in the order of a scan.
pub(super) async fn settled(task: &Task, slots: &[SlotId]) -> Result<Vec<Owner>, Failure> {
    let deadline = Instant::now() + Duration::from_micros(task.router.wait_limit());
    loop {
        task.check_pins()?;
        let table = task.table();
        let any = |test: &dyn Fn(&Route) -> bool| slots.iter().any(|it| test(table.route(*it)));
        let obstacle = if any(&|route| route.wire.is_locked_for(task.db)) {
            reply::SLOT_LOCKED
        } else if any(&|route| route.migration.is_some()) {
            KEY_BY_KEY
        } else {
            return owners(&table, slots).ok_or_else(|| Failure::failed(reply::SLOT_NOT_READY));
        };
        if timeout_at(deadline, task.changed()).await.is_err() {
            return Err(Failure::failed(obstacle));
        }
    }
}

/// Returns `None` if a slot is offline.
fn owners(table: &Table, slots: &[SlotId]) -> Option<Vec<Owner>> {
    let mut owners: Vec<Owner> = Vec::new();
    for slot in slots {
        let Route { wire, master, .. } = table.route(*slot);
        let master = (*master)?;
        match owners.iter_mut().rfind(|owner| owner.master == master) {
            Some(owner) => {
                owner.slots.push(*slot);
                owner.arrival = owner.arrival.max(wire.arrival);
                owner.index *= u16::from(owner.index == wire.group_index);
            }
            None => owners.push(Owner {
                master,
                address: table.address(master).clone(),
                group: wire.backend_addr_group_id,
                index: wire.group_index,
                epoch: wire.backend_addr_epoch,
                arrival: wire.arrival,
                slots: vec![*slot],
            }),
        }
    }
    owners.sort_by_key(|owner| (owner.index, owner.group, owner.slots[0]));
    Some(owners)
}

/// Returns true if a request has not run because its slots are no longer on one group.
pub(super) fn is_apart(answer: &Answer) -> bool {
    matches!(answer, Err(Failure(reply, _)) if *reply == reply::cross_group())
}

pub(super) fn too_many_rounds() -> Failure {
    Failure::failed(reply::backend_failure("the owners of slots keep changing"))
}

/// Runs a command at the owners of all slots, and returns their answers. Each slot belongs to
/// exactly one answer. A group has several if it has received slots meanwhile.
///
/// # Errors
/// Nothing was sent.
pub(super) async fn run_on_all(
    task: &Task,
    access: Access,
    raw: &Bytes,
) -> Result<Vec<(Owner, Answer)>, Failure> {
    let mut owners = settled(task, &slots_of(None)).await?;
    let mut answers = Vec::new();
    for round in 1.. {
        let replies = join_all(owners.iter().map(|it| it.send(task, access, raw.clone()))).await;
        let replies = owners.into_iter().zip(replies);
        let (apart, done): (Vec<_>, Vec<_>) = replies.partition(|it| is_apart(&it.1));
        answers.extend(done);
        let mut slots: Vec<SlotId> = apart.iter().flat_map(|it| it.0.slots.clone()).collect();
        slots.sort_unstable();
        let next = match round {
            ROUNDS_MAX => Err(too_many_rounds()),
            _ if slots.is_empty() => break,
            _ => settled(task, &slots).await,
        };
        match next {
            Ok(next) => owners = next,
            Err(failure) => {
                answers.extend(apart.into_iter().map(|it| (it.0, Err(failure.clone()))));
                break;
            }
        }
    }
    Ok(answers)
}
