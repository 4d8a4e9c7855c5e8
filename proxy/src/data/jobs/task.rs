//! What a job can do: read the routes, wait for them, and use exclusive connections.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Answer, Changes, Order, To};
use crate::data::backend::exclusive::{Exclusive, InFlight, Share, Ticket};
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

const UNREACHABLE: &str = "the master cannot be reached, or the proxy has no lease for it";

/// The handle of a job in progress. Requests go to database `db`, in the protocol of `lane`.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub router: Rc<Router>,
    pub session: Rc<Session>,
    pub db: u16,
    pub lane: Lane,
    pub changes: Rc<Changes>,
    /// Its place in the session's ring, unless its writes change no key of the client.
    pub(super) place: Option<u64>,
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
            place: None,
            collected: None,
            pins: Rc::new(RefCell::new(vec![(db, pin)])),
        }
    }

    /// Returns a handle for requests whose replies become one, so that the limit of a reply
    /// applies to their sum.
    pub(crate) fn collecting(&self) -> Self {
        Self {
            collected: Some(Rc::default()),
            ..self.clone()
        }
    }

    pub(crate) fn backends(&self) -> &Rc<Backends> {
        &self.router.backends
    }

    /// Returns the current routes.
    pub(crate) fn table(&self) -> Arc<Table> {
        self.backends().table.borrow().clone()
    }

    /// Fails later requests unless another database has this pin too.
    pub(crate) fn rely_on(&self, db: u16, pin: Option<SlotId>) {
        self.pins.borrow_mut().push((db, pin));
    }

    pub(crate) fn check_pins(&self) -> Result<(), Failure> {
        let table = self.backends().table.borrow();
        let pins = self.pins.borrow();
        if pins.iter().any(|(db, pin)| table.pins.slot(*db) != *pin) {
            return Err(Failure::failed(reply::PIN_CHANGED));
        }
        Ok(())
    }

    /// Returns true if one of `slots` is locked for a change of a pin that the job relies on.
    pub(super) fn awaits_pin(&self, slots: &[SlotId]) -> bool {
        let (table, pins) = (self.backends().table.borrow(), self.pins.borrow());
        let routes = slots.iter().map(|slot| table.route(*slot));
        let mut locked = routes.flat_map(|route| &route.wire.locked_databases);
        locked.any(|db| pins.iter().any(|pin| pin.0 == *db))
    }

    /// Waits until the routes, a lease or a connection may have changed.
    pub(crate) async fn changed(&self) {
        let _ = timeout(RECHECK, self.backends().changed.notified()).await;
    }

    /// Returns the master of `slots`, or `None` while one of them is held or migrates key by key.
    ///
    /// # Errors
    /// A slot is offline, or the slots are on several groups.
    pub(crate) fn open_master(&self, slots: &[SlotId]) -> Result<Option<BackendId>, Failure> {
        let table = self.backends().table.borrow();
        let routes = || slots.iter().map(|slot| table.route(*slot));
        if routes().any(|route| route.hold_for(self.db) != Hold::Open) || self.awaits_pin(slots) {
            return Ok(None);
        }
        if routes().any(|route| route.master.is_none()) {
            return Err(Failure::failed(reply::SLOT_NOT_READY));
        }
        let apart = || Failure::refused(reply::cross_group());
        table.common_master(slots).map(Some).ok_or_else(apart)
    }

    /// Admits a request for `slots` to an exclusive connection, if that is possible now. See
    /// [`Backends::admit`] for `earlier`.
    pub(crate) fn try_admit(
        &self,
        slots: &Rc<[SlotId]>,
        effect: Effect,
        earlier: Option<&InFlight>,
    ) -> Result<Option<Ticket>, Failure> {
        self.check_pins()?;
        if self.awaits_pin(slots) {
            return Ok(None);
        }
        let shared = (self.db, self.lane);
        Ok(self.backends().admit((slots, effect), shared, earlier))
    }

    /// Returns the reply for a timeout or a conflict.
    pub(crate) fn null_array(&self) -> Bytes {
        Value::Array(None).to_bytes_as(self.lane.protocol)
    }

    /// Returns how long a request waits for a master.
    pub(crate) fn hold(&self) -> Duration {
        self.router.local.shared.hold.duration().max(HOLD_MIN)
    }

    /// Waits for [`Task::try_admit`], as long as a request on a shared connection would.
    pub(crate) async fn admit(
        &self,
        slots: &Rc<[SlotId]>,
        effect: Effect,
    ) -> Result<Ticket, Failure> {
        let began = Instant::now();
        loop {
            if let Some(ticket) = self.try_admit(slots, effect, None)? {
                return Ok(ticket);
            }
            let (limit, error) = match self.open_master(slots)? {
                None => (
                    Duration::from_micros(self.router.wait_limit()),
                    reply::SLOT_LOCKED,
                ),
                Some(master) => {
                    let reason = self.backends().lacks_set(master).unwrap_or(UNREACHABLE);
                    (self.hold(), reply::backend_failure(reason))
                }
            };
            if timeout_at(began + limit, self.changed()).await.is_err() {
                return Err(Failure::failed(error));
            }
        }
    }

    /// Returns an exclusive connection to the master of `slots`, and a ticket for a `WATCH`.
    pub(crate) async fn exclusive(
        &self,
        slots: &Rc<[SlotId]>,
    ) -> Result<(Exclusive, Ticket), Failure> {
        let deadline = Instant::now() + self.hold();
        loop {
            let master = self.admit(slots, Effect::Inspect).await?.master();
            let error = match self.backends().reserve(master, Share::All) {
                Some(reservation) => {
                    let connect = reservation.connect(self.db, self.lane);
                    match self.unless_cut(master, slots, connect).await {
                        Ok(connection) => {
                            let ticket = self.try_admit(slots, Effect::Inspect, None)?;
                            if let Some(ticket) = ticket.filter(|it| it.master() == master) {
                                return Ok((connection, ticket));
                            }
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
    pub(crate) fn is_cut(&self, master: BackendId, slots: &[SlotId]) -> bool {
        let table = self.backends().table.borrow();
        let mut routes = slots.iter().map(|slot| table.route(*slot));
        routes.any(|route| route.hold == Hold::Cut || route.master != Some(master))
    }

    /// Runs an exchange with `master` until it ends, times out, or a change of route cuts it off.
    pub(crate) async fn unless_cut<T>(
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
    /// retries. After an error the connection is unusable.
    pub(crate) async fn submit_on(
        &self,
        connection: &mut Exclusive,
        ticket: Ticket,
        mut order: Order,
    ) -> Answer {
        let (master, slots) = (ticket.master(), ticket.slots());
        (order.to, order.effect) = (To::Slots(slots.clone()), ticket.effect());
        let (raw, leading) = (order.raw.clone(), order.leading);
        let (request, answer) = self.request(order);
        request.begin_attempt().map_err(Failure::refused)?;
        let shared = self.backends().conn(master, self.db, self.lane);
        let sent = ticket.send(connection, &raw, leading);
        let executed = self.unless_cut(master, &slots, sent).await;
        let executed = executed.map_err(|reason| {
            connection.abandon();
            if request.access != Access::Write {
                return Failure::failed(reply::backend_failure(&reason));
            }
            if shared.stops_pipelines(self.backends()) {
                request.leave_hole(&self.table());
            }
            self.router.local.counters().unknown.add(1);
            Failure::failed(reply::outcome_unknown(&reason))
        })?;
        executed.settle(request);
        answer.await
    }
}
