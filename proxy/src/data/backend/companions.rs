//! Opens more links to masters that sync, and assigns sessions to them. The decision is in
//! [`super::flow`].
//!
//! Each *companion* is a connection like any other, with its own marks. A session uses the same
//! one at all servers, and changes it only while it has no request in progress. So its requests
//! stay in order, and a failover finds them on one link.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::conn::Conn;
use super::flow::{Charge, Load, Spread};
use super::loss::Flight;
use super::pool::Backends;
use crate::data::request::Lane;
use crate::data::session::Session;

/// A worker has at most this many links to masters because of companions. With more masters, each
/// link has only a small share of the load.
const LINKS_MAX: usize = 64;

/// The companions of one worker.
#[derive(Debug)]
pub(crate) struct Companions {
    spread: RefCell<Spread>,
    width: Cell<u8>,
    /// The companion that was assigned last.
    last: Cell<u8>,
}

impl Companions {
    pub(super) fn new() -> Self {
        Self {
            spread: RefCell::default(),
            width: Cell::new(1),
            last: Cell::new(0),
        }
    }

    /// Returns the number of links that share the sessions of one.
    #[inline]
    pub(crate) fn width(&self) -> u8 {
        self.width.get()
    }

    pub(super) fn note_batch(&self, load: Load) {
        self.spread.borrow_mut().handle_batch(load);
    }
}

impl Backends {
    /// Opens the links that are wanted. Sessions use only those that are up at every master, so a
    /// server that accepts no more connections fails no request.
    pub(crate) fn sweep_companions(self: &Rc<Self>, conns: &[Rc<Conn>]) {
        let Companions { spread, width, .. } = &self.companions;
        let wanted = spread.borrow_mut().poll(self.local.now(), width.get());
        if wanted == 1 {
            return width.set(1);
        }
        let is_first = |conn: &&Rc<Conn>| {
            conn.lane.companion == 0
                && !conn.is_for_acks
                && conn.is_up()
                && self.is_master(conn.backend)
        };
        let firsts = Vec::from_iter(conns.iter().filter(is_first));
        let most = LINKS_MAX.checked_div(firsts.len()).unwrap_or(0);
        let wanted = wanted.min(most.max(1) as u8);
        let mut open = wanted;
        for first in firsts {
            for companion in 1..wanted {
                let lane = Lane {
                    companion,
                    ..first.lane
                };
                let conn = self.conn(first.backend, first.db, lane);
                conn.want();
                if !conn.is_up() {
                    open = open.min(companion);
                }
            }
        }
        width.set(open);
    }

    /// Returns the companion that a session uses from now on, or `None` if a request on its
    /// `present` one could be overtaken.
    #[cold]
    pub(crate) fn assign_companion(&self, session: &Session, present: u8) -> Option<u8> {
        // A request that has failed may still be on its way to the server.
        let may_be_own = |flight: &Flight| match &flight.request {
            Some(request) => request.session().is_some_and(|own| own.id == session.id),
            None => matches!(flight.charge, Charge::Request { .. }),
        };
        let has_leftover = |conn: &Rc<Conn>| {
            conn.lane.companion == present && conn.state.borrow().flight.iter().any(may_be_own)
        };
        if !session.is_answered() || (session.has_failed() && self.conns().iter().any(has_leftover))
        {
            return None;
        }
        let Companions { width, last, .. } = &self.companions;
        last.update(|last| (last + 1) % width.get());
        Some(last.get())
    }
}
