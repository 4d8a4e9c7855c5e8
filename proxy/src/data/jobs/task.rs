//! What a job can do: read the routes, wait for them, and use exclusive connections.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Answer, Changes, Order};
use crate::data::backend::exclusive::{Exclusive, Share};
use crate::data::backend::pool::Backends;
use crate::data::reply::{self, Failure};
use crate::data::request::Lane;
use crate::data::routing::dispatch::Router;
use crate::data::session::Session;
use crate::route::{BackendId, Hold, Table};

/// A job checks again after this time without a notification.
const RECHECK: Duration = Duration::from_secs(1);
/// A job waits at least this long for a master, however short `ha_hold` is.
const HOLD_MIN: Duration = Duration::from_secs(1);

/// The handle of a job in progress. Requests go to database `db`, in the protocol of `lane`.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub router: Rc<Router>,
    pub session: Rc<Session>,
    pub db: u16,
    pub lane: Lane,
    pub changes: Rc<Changes>,
    /// The bytes of the replies so far, after [`Task::collecting`].
    pub(super) collected: Option<Rc<Cell<usize>>>,
    /// The databases whose pins the job relies on.
    pins: Rc<RefCell<Vec<Pin>>>,
}

/// A database, and the slot that it is pinned to.
type Pin = (u16, Option<SlotId>);

impl Task {
    pub(super) fn new(router: Rc<Router>, session: Rc<Session>, db: u16, lane: Lane) -> Self {
        let pin = router.backends.table.borrow().pins.slot(db);
        Self {
            router,
            session,
            db,
            lane,
            changes: Rc::default(),
            collected: None,
            pins: Rc::new(RefCell::new(vec![(db, pin)])),
        }
    }

    /// Returns a handle for requests whose replies become one, so that the limit of a reply
    /// applies to their sum.
    pub fn collecting(&self) -> Self {
        Self {
            collected: Some(Rc::default()),
            ..self.clone()
        }
    }

    pub fn backends(&self) -> &Rc<Backends> {
        &self.router.backends
    }

    /// Returns the current routes.
    pub fn table(&self) -> Arc<Table> {
        self.backends().table.borrow().clone()
    }

    /// Fails later requests unless another database has this pin too.
    pub fn rely_on(&self, db: u16, pin: Option<SlotId>) {
        self.pins.borrow_mut().push((db, pin));
    }

    pub fn check_pins(&self) -> Result<(), Failure> {
        let table = self.backends().table.borrow();
        let pins = self.pins.borrow();
        if pins.iter().any(|(db, pin)| table.pins.slot(*db) != *pin) {
            return Err(Failure::failed(reply::PIN_CHANGED));
        }
        Ok(())
    }

    /// Waits until the routes, a lease or a connection may have changed.
    pub async fn changed(&self) {
        let _ = timeout(RECHECK, self.backends().changed.notified()).await;
    }

    /// Returns the master of `slots`, or `None` while one of them is held or migrates key by key.
    ///
    /// # Errors
    /// A slot is offline, or the slots are on several groups.
    pub fn open_master(&self, slots: &[SlotId]) -> Result<Option<BackendId>, Failure> {
        let table = self.backends().table.borrow();
        let routes = || slots.iter().map(|slot| table.route(*slot));
        if routes().any(|route| route.hold != Hold::Open) {
            return Ok(None);
        }
        if routes().any(|route| route.master.is_none()) {
            return Err(Failure::failed(reply::SLOT_NOT_READY));
        }
        let apart = || Failure::refused(reply::cross_group());
        table.common_master(slots).map(Some).ok_or_else(apart)
    }

    /// Returns the master of `slots` if an exclusive connection may send to it now.
    pub fn ready_master(
        &self,
        slots: &[SlotId],
        access: Access,
    ) -> Result<Option<BackendId>, Failure> {
        self.check_pins()?;
        let is_ready = |it: &BackendId| self.backends().is_ready(*it, access, (self.db, self.lane));
        Ok(self.open_master(slots)?.filter(is_ready))
    }

    /// Returns the reply for a timeout or a conflict.
    pub fn null_array(&self) -> Bytes {
        Value::Array(None).to_bytes_as(self.lane.protocol)
    }

    /// Returns how long a request waits for a master.
    pub fn hold(&self) -> Duration {
        self.router.local.shared.hold.duration().max(HOLD_MIN)
    }

    /// Waits for [`Task::ready_master`], as long as a request on a shared connection would.
    pub async fn master(&self, slots: &[SlotId], access: Access) -> Result<BackendId, Failure> {
        let began = Instant::now();
        loop {
            if let Some(master) = self.ready_master(slots, access)? {
                return Ok(master);
            }
            let (limit, error) = match self.open_master(slots)? {
                None => (
                    Duration::from_micros(self.router.wait_limit()),
                    reply::SLOT_LOCKED,
                ),
                Some(_) => (self.hold(), unreachable()),
            };
            if timeout_at(began + limit, self.changed()).await.is_err() {
                return Err(Failure::failed(error));
            }
        }
    }

    /// Returns an exclusive connection to the master of `slots`, at a moment at which a request
    /// may be sent on it.
    pub async fn exclusive(&self, slots: &[SlotId], access: Access) -> Result<Exclusive, Failure> {
        let deadline = Instant::now() + self.hold();
        loop {
            let master = self.master(slots, access).await?;
            let error = match self.backends().reserve(master, Share::All) {
                Some(reservation) => {
                    let connect = reservation.connect(self.db, self.lane.protocol);
                    match self.unless_cut(master, slots, connect).await {
                        Ok(it) if self.ready_master(slots, access)? == Some(master) => {
                            return Ok(it);
                        }
                        Ok(connection) => {
                            connection.release();
                            continue;
                        }
                        Err(reason) => {
                            self.changed().await;
                            reply::backend_failure(&reason)
                        }
                    }
                }
                None => {
                    let _ = timeout_at(deadline, self.backends().exclusive.freed.notified()).await;
                    reply::NO_EXCLUSIVE
                }
            };
            if Instant::now() >= deadline {
                return Err(Failure::failed(error));
            }
        }
    }

    /// Returns true if what `master` has in flight for `slots` is to be given up.
    pub fn is_cut(&self, master: BackendId, slots: &[SlotId]) -> bool {
        let table = self.backends().table.borrow();
        let mut routes = slots.iter().map(|slot| table.route(*slot));
        routes.any(|route| route.hold == Hold::Cut || route.master != Some(master))
    }

    /// Runs an exchange with `master` until it ends, times out, or a change of route cuts it off.
    pub async fn unless_cut<T>(
        &self,
        master: BackendId,
        slots: &[SlotId],
        exchange: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let cut = async {
            while !self.is_cut(master, slots) {
                self.backends().changed.notified().await;
            }
        };
        let limit = self.router.local.settings.backend_recv_timeout.duration();
        tokio::select! {
            biased;
            result = exchange => result,
            () = cut => Err("the slot has a new master".to_owned()),
            () = tokio::time::sleep(limit), if !limit.is_zero() => Err("i/o timeout".to_owned()),
        }
    }

    /// Runs an order on an exclusive connection, with the guarantees of [`Task::submit`] except for
    /// retries. The master must be ready. After an error the connection is unusable.
    pub async fn submit_on(
        &self,
        connection: &mut Exclusive,
        slots: &Rc<[SlotId]>,
        order: Order,
    ) -> Answer {
        let (backends, master) = (self.backends(), connection.backend());
        let witness = backends.witness(master, (self.db, self.lane));
        let in_flight = backends.in_flight(slots.clone());
        let exchange = exchange(connection, &order);
        let reply = self.unless_cut(master, slots, exchange).await;
        let is_write = order.access == Access::Write;
        let lost = |reason: &str| {
            if !is_write {
                return Failure::failed(reply::backend_failure(reason));
            }
            self.router.local.counters().unknown.add(1);
            Failure::failed(reply::outcome_unknown(reason))
        };
        let reply = reply.map_err(|reason| lost(&reason))?;
        if !is_write || reply.starts_with(b"-") || is_null(&reply) {
            return Ok(reply);
        }
        let (request, answer) = self.request(order);
        if !witness.is_some_and(|it| backends.confirm_exclusive((master, it), request, reply)) {
            return Err(lost(
                "the lease or the connection ended before the reply came",
            ));
        }
        drop(in_flight);
        answer.await
    }
}

/// Sends an order, and returns its last reply.
async fn exchange(connection: &mut Exclusive, order: &Order) -> Result<Bytes, String> {
    connection.send(&order.raw).await?;
    let mut cause = None;
    for _ in 0..order.leading {
        let reply = connection.reply().await?;
        cause = cause.or(reply.starts_with(b"-").then_some(reply));
    }
    let reply = connection.reply().await?;
    let cause = cause.filter(|_| reply.starts_with(b"-EXECABORT "));
    Ok(cause.map_or(reply, |cause| reply::aborted(&cause)))
}

/// Returns true for a null reply of either protocol.
pub(super) fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

fn unreachable() -> Bytes {
    reply::backend_failure("the master cannot be reached, or the proxy has no lease for it")
}
