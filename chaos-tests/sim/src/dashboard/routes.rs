//! Calls on the simulated wire, and where their answers go.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::time::Time;

use super::lock::Step;
use super::sentinels::Round;
use super::store::{Batch, Loader};
use crate::wire::{Ask, Body};

/// Where an answer goes.
#[derive(Debug)]
pub(crate) enum Route {
    /// To the lock.
    Lock(Step),
    /// To the reading of records with which a term begins.
    Begin(Box<Loader>),
    /// To the store's part of a call of the dashboard.
    Store {
        /// The dashboard's name for the call.
        id: u64,
        /// When the dashboard waits no longer.
        until: Time,
        /// What is read or written.
        work: Work,
    },
    /// To the reconciliation of a sentinel.
    Sentinel {
        /// The dashboard's name for the call.
        id: u64,
        /// Its progress.
        round: Box<Round>,
    },
    /// To an order that waits for the fence.
    Order {
        /// The dashboard's name for the call.
        id: u64,
    },
    /// To the polls of the server or the sentinel at this address.
    Poll(String),
    /// To the dashboard.
    Dashboard {
        /// Its name for the call.
        id: u64,
        /// What it called.
        kind: Kind,
    },
}

/// What the store does for a call of the dashboard.
#[derive(Debug)]
pub(crate) enum Work {
    /// A commit.
    Commit(Batch),
    /// A reading of all records.
    Load(Box<Loader>),
}

/// How an answer is put into the dashboard's words.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    /// Of a proxy.
    Proxy(usize),
    /// Of a proxy that is asked for its record.
    Identity(usize),
    /// Of a source that sends keys, or is to be quiet.
    Slot,
    /// Of a server that is asked what it is; this is the master of its group.
    Info(String),
    /// Of a server that is asked for its role.
    Role,
    /// Of a server whose state a job reads.
    Report,
    /// Of a sentinel that is to raise a floor.
    Fence,
    /// Of a server that is searched for keys.
    Search,
    /// Of a server or a sentinel that was given an order.
    Order,
}

/// All calls without an answer.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    last: u64,
    open: BTreeMap<u64, Route>,
    out: Vec<Ask>,
}

impl Routes {
    /// Makes a call.
    pub(crate) fn ask(&mut self, route: Route, limit: Duration, body: Body) -> u64 {
        self.last += 1;
        let call = self.last;
        self.open.insert(call, route);
        self.out.push(Ask { call, limit, body });
        call
    }

    /// The route of a call that is answered for the first time.
    pub(crate) fn answered(&mut self, call: u64) -> Option<Route> {
        self.open.remove(&call)
    }

    /// Drops the route of a call, so that its answer is ignored.
    pub(crate) fn forget(&mut self, call: u64) {
        self.open.remove(&call);
    }

    /// Drops all routes of a call that the dashboard has cancelled.
    pub(crate) fn cancel(&mut self, id: u64) {
        let is_it = |route: &Route| match route {
            Route::Store { id: of, .. }
            | Route::Sentinel { id: of, .. }
            | Route::Order { id: of }
            | Route::Dashboard { id: of, .. } => *of == id,
            Route::Lock(_) | Route::Begin(_) | Route::Poll(_) => false,
        };
        self.open.retain(|_, route| !is_it(route));
    }

    /// Drops the routes of all calls that belong to the term.
    pub(crate) fn end_term(&mut self) {
        self.open
            .retain(|_, route| matches!(route, Route::Lock(_) | Route::Begin(_)));
    }

    /// What leaves now.
    pub(super) fn take(&mut self) -> Vec<Ask> {
        std::mem::take(&mut self.out)
    }
}
