//! Connections that serve one client at a time, for `WATCH` and `WAIT`.
//!
//! They bypass the queues of the shared connections, but not their rules: a client's request is
//! sent only with a [`Ticket`], which also settles its reply.

mod ticket;
mod wait;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use codis_core::resp::Protocol;
use codis_core::slot::SlotId;
use slotmap::{DefaultKey, SlotMap};
use tokio::sync::Notify;

pub(crate) use self::ticket::{InFlight, Ticket};
use super::dial::{self, Endpoint};
use super::plain::Plain;
use super::pool::Backends;
use super::{retry, rights};
use crate::data::request::Lane;
use crate::route::BackendId;

/// The name of these connections in `CLIENT LIST`.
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

impl Pool {
    /// Closes the unused connections to a server.
    pub(super) fn close_idle(&self, backend: BackendId) {
        if let Some(server) = self.servers.borrow_mut().get_mut(&backend) {
            server.idle.clear();
        }
    }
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
    db: u16,
    protocol: Protocol,
    is_no_touch: bool,
    /// Its last user may have left watched keys.
    is_watching: bool,
}

/// How much of the pool a request may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    All,
    /// Three quarters, so that clients in a long `WAIT` cannot starve `WATCH`.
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
    pub(crate) async fn connect(self, db: u16, lane: Lane) -> Result<Exclusive, String> {
        let connection = match self.take_idle(db, lane.protocol) {
            Some(connection) => connection,
            None => self.dial(db, lane.protocol).await?,
        };
        let mut exclusive = Exclusive {
            connection,
            reservation: self,
        };
        if std::mem::take(&mut exclusive.connection.is_watching) {
            exclusive.expect_success(&["UNWATCH"]).await?;
        }
        exclusive.adapt(db, lane).await?;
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
            is_no_touch: false,
        };
        let mut plain = Plain::open(&self.backends, to).await?;
        let name = dial::name(&self.backends, NAME);
        let named = plain.call(&["CLIENT", "SETNAME", &name]).await?;
        // Only an old server may refuse this. A missing right or a busy server is reported.
        if rights::is_denial(&named) || !retry::is_final(&named) {
            let settings = self.backends.settings();
            return Err(rights::explain(
                settings,
                &address,
                "client|setname",
                &named,
            ));
        }
        Ok(Connection {
            plain,
            db,
            protocol,
            is_no_touch: false,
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

impl Exclusive {
    pub(crate) const fn backend(&self) -> BackendId {
        self.reservation.backend
    }

    /// Switches to a database, and to the state of a lane's connections.
    pub(crate) async fn adapt(&mut self, db: u16, lane: Lane) -> Result<(), String> {
        let protocol = lane.protocol;
        if self.connection.is_no_touch != lane.is_no_touch {
            let state = if lane.is_no_touch { "ON" } else { "OFF" };
            let request = ["CLIENT", "NO-TOUCH", state];
            // A server that lacks the command is still used.
            self.connection.plain.call(&request).await?;
            self.connection.is_no_touch = lane.is_no_touch;
        }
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
        match self.connection.plain.call(args).await?.strip_prefix(b"-") {
            Some(error) => Err(String::from_utf8_lossy(error).trim().to_owned()),
            None => Ok(()),
        }
    }

    /// Returns true if the server has neither sent anything unread nor closed the connection.
    pub(crate) fn is_quiet(&self) -> bool {
        self.connection.plain.is_quiet()
    }

    /// Abandons the request in flight, so that the kernel does not deliver it later.
    pub(crate) fn abandon(&self) {
        self.connection.plain.discard_unsent();
    }

    /// Like [`Exclusive::release`], for a connection that watches keys.
    pub(crate) fn release_watching(mut self) {
        self.connection.is_watching = true;
        self.release();
    }

    /// Returns the connection to the pool. It must have no request in flight and no watched key.
    pub(crate) fn release(self) {
        let Reservation { backends, backend } = &self.reservation;
        if let Some(server) = backends.exclusive.servers.borrow_mut().get_mut(backend) {
            server.idle.push((backends.local.now(), self.connection));
        }
    }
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

    /// Visits the slots of all requests in flight on exclusive connections.
    pub(super) fn each_exclusive_slot(&self, visit: impl FnMut(SlotId)) {
        let in_flight = self.exclusive.in_flight.borrow();
        let slots = in_flight.values().flat_map(|slots| slots.iter());
        slots.copied().for_each(visit);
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
