//! Connections that serve one client at a time, for `WATCH` and blocking commands.
//!
//! They bypass the queues of the shared connections, so their user has to keep the same rules: it
//! sends only when [`Backends::is_ready`], counts the request as in flight with an [`InFlight`],
//! and has a write confirmed through a shared connection to the same server process.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::Protocol;
use codis_core::slot::SlotId;
use slotmap::{DefaultKey, SlotMap};
use tokio::sync::{Notify, oneshot};

use super::dial::Endpoint;
use super::lease::Permit;
use super::plain::Plain;
use super::pool::Backends;
use super::{retry, rights};
use crate::data::reply::{Outcome, Reply};
use crate::data::request::{Lane, Origin, ReplyHandler, Request, raw};
use crate::route::BackendId;

/// The name of these connections in `CLIENT LIST`. A copy unblocks them at its target.
const NAME: &str = "codis-proxy-exclusive";
/// An unused connection is closed after this time.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The exclusive connections of one worker.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    servers: RefCell<HashMap<BackendId, Server>>,
    /// The slots of each request in flight.
    in_flight: RefCell<SlotMap<DefaultKey, Rc<[SlotId]>>>,
    /// A connection is no longer in use.
    pub freed: Notify,
}

#[derive(Debug, Default)]
struct Server {
    in_use: usize,
    /// Each with the time of its release, oldest first.
    idle: Vec<(u64, Connection)>,
}

#[derive(Debug)]
struct Connection {
    plain: Plain,
    /// Its `CLIENT ID`. Servers before Redis 5 have none.
    id: Option<u64>,
    db: u16,
    protocol: Protocol,
    /// Its last user may have left watched keys.
    is_watching: bool,
}

/// How much of the pool a request may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    All,
    /// Three quarters, so that clients that block for hours cannot starve `WATCH`.
    Most,
}

/// The permission to use one connection to a server.
#[derive(Debug)]
pub(crate) struct Reservation {
    backends: Rc<Backends>,
    backend: BackendId,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let pool = &self.backends.exclusive;
        if let Some(server) = pool.servers.borrow_mut().get_mut(&self.backend) {
            server.in_use -= 1;
        }
        pool.freed.notify_waiters();
    }
}

impl Reservation {
    /// Returns an unused connection, or a new one.
    pub async fn connect(self, db: u16, protocol: Protocol) -> Result<Exclusive, String> {
        let connection = match self.take_idle(db, protocol) {
            Some(connection) => connection,
            None => self.dial(db, protocol).await?,
        };
        let mut exclusive = Exclusive {
            connection,
            reservation: self,
        };
        if std::mem::take(&mut exclusive.connection.is_watching) {
            exclusive.expect_success(&["UNWATCH"]).await?;
        }
        exclusive.adapt(db, protocol).await?;
        Ok(exclusive)
    }

    fn take_idle(&self, db: u16, protocol: Protocol) -> Option<Connection> {
        let mut servers = self.backends.exclusive.servers.borrow_mut();
        let idle = &mut servers.get_mut(&self.backend)?.idle;
        loop {
            let fits = |(_, it): &(u64, Connection)| it.db == db && it.protocol == protocol;
            let newest = idle.len().checked_sub(1)?;
            let (_, connection) = idle.remove(idle.iter().rposition(fits).unwrap_or(newest));
            if connection.plain.is_quiet() {
                return Some(connection);
            }
        }
    }

    async fn dial(&self, db: u16, protocol: Protocol) -> Result<Connection, String> {
        let address = self.backends.table.borrow().address(self.backend).clone();
        let to = Endpoint {
            address: &address,
            db,
            protocol,
        };
        let mut plain = Plain::open(&self.backends, to).await?;
        let named = plain.call(&["CLIENT", "SETNAME", NAME]).await?;
        let id = plain.call(&["CLIENT", "ID"]).await?;
        // A missing right or a busy server is not an old server: neither proxy nor copier could
        // recall the client.
        for (command, reply) in [("client|setname", &named), ("client|id", &id)] {
            if rights::is_denial(reply) || !retry::is_final(reply) {
                let settings = self.backends.settings();
                return Err(rights::explain(settings, &address, command, reply));
            }
        }
        let id = std::str::from_utf8(&id).ok();
        Ok(Connection {
            plain,
            id: id.and_then(|id| id.strip_prefix(':')?.trim_end().parse().ok()),
            db,
            protocol,
            is_watching: false,
        })
    }
}

/// A connection in use. Dropping it closes it; [`Exclusive::release`] keeps it for the next user.
#[derive(Debug)]
pub(crate) struct Exclusive {
    connection: Connection,
    reservation: Reservation,
}

impl Deref for Exclusive {
    type Target = Plain;

    fn deref(&self) -> &Plain {
        &self.connection.plain
    }
}

impl DerefMut for Exclusive {
    fn deref_mut(&mut self) -> &mut Plain {
        &mut self.connection.plain
    }
}

impl Exclusive {
    pub const fn backend(&self) -> BackendId {
        self.reservation.backend
    }

    /// Switches to a database and a protocol.
    pub async fn adapt(&mut self, db: u16, protocol: Protocol) -> Result<(), String> {
        if self.connection.protocol != protocol {
            self.expect_success(&["HELLO", &protocol.number().to_string()])
                .await?;
        }
        if self.connection.db != db {
            self.expect_success(&["SELECT", &db.to_string()]).await?;
        }
        (self.connection.db, self.connection.protocol) = (db, protocol);
        Ok(())
    }

    async fn expect_success(&mut self, args: &[&str]) -> Result<(), String> {
        match self.call(args).await?.strip_prefix(b"-") {
            Some(error) => Err(String::from_utf8_lossy(error).trim().to_owned()),
            None => Ok(()),
        }
    }

    /// Returns true if the server has `CLIENT UNBLOCK`.
    pub const fn can_unblock(&self) -> bool {
        self.connection.id.is_some()
    }

    /// Sends `CLIENT UNBLOCK` for this connection on a shared one. The receiver gets true once the
    /// server has answered. Until then the request could hit the next command of this connection.
    pub fn unblock(&self, lane: Lane) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        let Reservation { backends, backend } = &self.reservation;
        let is_known = backends.is_master(*backend);
        if let Some(id) = self.connection.id.filter(|_| is_known) {
            let raw = raw::encode(&["CLIENT", "UNBLOCK", &id.to_string()]);
            let handler = Unblocked(RefCell::new(Some(sender)));
            let request = Request {
                origin: Origin::Internal(Some(Rc::new(handler))),
                access: Access::ReadMaster,
                is_patient: false,
                ..Request::internal(raw, backends.local.now())
            };
            let conn = backends.conn(*backend, self.connection.db, lane);
            conn.push(backends, request);
        }
        receiver
    }

    /// Like [`Exclusive::release`], for a connection that watches keys.
    pub fn release_watching(mut self) {
        self.connection.is_watching = true;
        self.release();
    }

    /// Returns the connection to the pool. It must have no request in flight and no watched key.
    pub fn release(self) {
        let Reservation { backends, backend } = &self.reservation;
        if let Some(server) = backends.exclusive.servers.borrow_mut().get_mut(backend) {
            server.idle.push((backends.local.now(), self.connection));
        }
    }
}

#[derive(Debug)]
struct Unblocked(RefCell<Option<oneshot::Sender<bool>>>);

impl ReplyHandler for Unblocked {
    fn on_reply(&self, reply: &[u8], _: Outcome) {
        if let Some(sender) = self.0.take() {
            let _ = sender.send(reply.starts_with(b":"));
        }
    }
}

/// A request in flight on an exclusive connection. A hold of its slots waits until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlight {
    backends: Rc<Backends>,
    key: DefaultKey,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let pool = &self.backends.exclusive;
        pool.in_flight.borrow_mut().remove(self.key);
        self.backends.check_drained();
    }
}

/// Identifies the server process behind a shared connection, as of the start of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Witness {
    losses: u64,
    void_to: u64,
}

impl Backends {
    /// Reserves a connection to a server, unless too many are in use.
    pub(crate) fn reserve(
        self: &Rc<Self>,
        backend: BackendId,
        share: Share,
    ) -> Option<Reservation> {
        let workers = self.shared.started().count().max(1);
        let limit = self.settings().backend_max_exclusive.div_ceil(workers);
        let limit = match share {
            Share::All => limit,
            Share::Most => limit * 3 / 4,
        };
        let mut servers = self.exclusive.servers.borrow_mut();
        let server = servers.entry(backend).or_default();
        (server.in_use < limit).then(|| {
            server.in_use += 1;
            Reservation {
                backends: self.clone(),
                backend,
            }
        })
    }

    /// Returns true if a request may be sent to a master now. Otherwise `changed` is notified when
    /// it may.
    pub(crate) fn is_ready(
        self: &Rc<Self>,
        backend: BackendId,
        access: Access,
        (db, lane): (u16, Lane),
    ) -> bool {
        self.local.tick();
        let conn = self.conn(backend, db, lane);
        conn.want();
        let is_permitted = match self.permit(backend) {
            Permit::All => true,
            Permit::Reads => access != Access::Write,
            Permit::Nothing => false,
        };
        is_permitted && conn.is_up() && !self.local.worker_fence.is_up()
    }

    /// Counts a request for `slots` as in flight.
    pub(crate) fn in_flight(self: &Rc<Self>, slots: Rc<[SlotId]>) -> InFlight {
        InFlight {
            backends: self.clone(),
            key: self.exclusive.in_flight.borrow_mut().insert(slots),
        }
    }

    /// Visits the slots of all requests in flight on exclusive connections.
    pub(super) fn each_exclusive_slot(&self, visit: impl FnMut(SlotId)) {
        let in_flight = self.exclusive.in_flight.borrow();
        let slots = in_flight.values().flat_map(|slots| slots.iter());
        slots.copied().for_each(visit);
    }

    /// Returns `None` if the shared connection to a master is down.
    pub(crate) fn witness(
        self: &Rc<Self>,
        backend: BackendId,
        (db, lane): (u16, Lane),
    ) -> Option<Witness> {
        let conn = self
            .is_master(backend)
            .then(|| self.conn(backend, db, lane))?;
        conn.follow_set(self);
        conn.is_up().then(|| Witness {
            losses: conn.metrics.losses.get(),
            void_to: conn.marks.void_to(),
        })
    }

    /// Completes `request`, a write that an exclusive connection has run, once the replicas have
    /// it. Returns false if the shared connection cannot vouch for it.
    pub(crate) fn confirm_exclusive(
        self: &Rc<Self>,
        (backend, before): (BackendId, Witness),
        request: Request,
        reply: Bytes,
    ) -> bool {
        self.local.tick();
        self.local.mark_busy();
        let is_same = self.witness(backend, (request.db, request.lane)) == Some(before);
        let is_cut = super::answered::is_cut(&request, backend, &self.table.borrow());
        if !is_same || is_cut || !(self.has_set(backend) || self.may_write(backend)) {
            return false;
        }
        if self.write_state(backend).1 {
            self.note_write(backend);
        }
        let conn = self.conn(backend, request.db, request.lane);
        if conn.marks.concerns(&request, &reply) {
            // Any mark that is sent from now on follows the write.
            let end = conn.marks.past_void(conn.state.borrow().taken);
            conn.keep_marked(self, (request, end), Reply::Shared(reply));
            conn.confirm_marked(self);
        } else {
            self.confirm(backend, request, reply);
        }
        self.ask_replicas();
        true
    }

    /// Closes the connections that have long been unused, or lead to a former master.
    pub(crate) fn sweep_exclusive(&self) {
        let oldest = self.local.now().saturating_sub(IDLE_MAX.as_micros() as u64);
        let mut open = 0;
        self.exclusive
            .servers
            .borrow_mut()
            .retain(|backend, server| {
                let is_master = self.is_master(*backend);
                server
                    .idle
                    .retain(|(since, _)| is_master && *since >= oldest);
                let count = server.in_use + server.idle.len();
                open += count as u64;
                count > 0
            });
        self.local.counters().exclusive.set(open);
    }
}
