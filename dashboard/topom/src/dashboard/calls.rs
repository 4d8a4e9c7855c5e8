//! The calls in flight with their purposes, and the outgoing effects.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::time::Time;

use super::effect::{Call, Effect};
use super::input::{Reply, Ticket};
use crate::proxies::form_cache::Wanted;

/// What a call is for.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// The store: a commit, or all records.
    Records,
    /// The row of a proxy.
    Row(RowCall),
    /// The health of a proxy.
    Health {
        /// The proxy.
        token: String,
        /// Which sign of it.
        sign: Sign,
    },
    /// The slots of a proxy that has no stamp.
    Routes(String),
    /// A layout without slots. The proxy's next statistics show whether it has arrived.
    Layout,
    /// The fence of a group at one sentinel.
    Fence {
        /// The number of the fence.
        fence: u64,
        /// The sentinel.
        sentinel: String,
    },
    /// A proxy that is being started.
    Start(u64),
    /// A proxy that is being removed.
    Removal(String),
    /// A proxy that is given these sentinels to watch.
    Watcher(String, Vec<String>),
    /// A sentinel that is to forget the product.
    Leaving(String),
    /// A migrating slot.
    Slot(u16),
    /// Whether a slot can set out, and how.
    CanMove(u16),
    /// Whether the target of a slot has keys of it.
    Search(u16),
    /// Whether a sweep of this server would delete the only keys of a slot.
    CheckSweep(u16, String),
    /// The end of the connections that these proxies have to a server.
    Disconnect(String, Vec<String>),
    /// Whether pins may change.
    Pins,
    /// A server of a promotion.
    Promotion {
        /// The group.
        group: u32,
        /// The server.
        server: String,
    },
    /// An order to follow, for this server.
    Sync(String),
    /// A job, and the index among the calls of its step.
    Job(u64, usize),
    /// One of two servers that are both reported as the master.
    Conflict {
        /// The group.
        group: u32,
        /// The one that the sentinels name; else the one on record.
        is_claimed: bool,
    },
}

/// A call of a row.
#[derive(Clone, Debug)]
pub(super) struct RowCall {
    /// The proxy.
    pub token: String,
    /// Which process of that proxy; see `proxies`.
    pub number: u64,
    /// The row's own name for the call.
    pub id: u64,
    /// What a digest is compared with.
    pub expected: Option<Wanted>,
}

/// What shows whether a proxy is well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    /// Its statistics.
    Stats,
    /// Whether its kernel takes connections, before the probe.
    Connect,
    /// The call that shows whether it is stopped.
    Probe {
        /// When it was sent.
        sent: Time,
    },
    /// Whether its kernel still does, when the probe has waited for long enough.
    ConnectAgain,
    /// Whether it serves on.
    Fence {
        /// The number of stalls.
        stalls: u64,
    },
}

/// The open calls.
#[derive(Debug)]
pub(super) struct Calls {
    last: u64,
    open: BTreeMap<u64, Purpose>,
    effects: VecDeque<Effect>,
}

impl Calls {
    /// No calls; the next ones are numbered from `last` on.
    pub(super) const fn after(last: u64) -> Self {
        Self {
            last,
            open: BTreeMap::new(),
            effects: VecDeque::new(),
        }
    }

    /// The number of the last call.
    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    /// Makes a call and returns its id.
    pub(super) fn call(&mut self, purpose: Purpose, limit: Duration, call: Call) -> u64 {
        self.last += 1;
        let id = self.last;
        self.open.insert(id, purpose);
        self.effects.push_back(Effect::Call { id, limit, call });
        id
    }

    /// What a call was for that is answered for the first time.
    pub(super) fn answered(&mut self, id: u64) -> Option<Purpose> {
        self.open.remove(&id)
    }

    /// Whether the order of a sync action to a server is unanswered.
    pub(crate) fn is_syncing(&self, server: &str) -> bool {
        let mut open = self.open.values();
        open.any(|purpose| matches!(purpose, Purpose::Sync(to) if to == server))
    }

    /// Cancels a call.
    pub(super) fn cancel(&mut self, id: u64) {
        if self.open.remove(&id).is_some() {
            self.effects.push_back(Effect::Cancel { id });
        }
    }

    /// Answers a request.
    pub(super) fn reply(&mut self, ticket: Ticket, reply: Reply) {
        self.effects.push_back(Effect::Reply { ticket, reply });
    }

    /// Queues another effect.
    pub(super) fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    /// Takes what leaves now.
    pub(super) fn take(&mut self) -> VecDeque<Effect> {
        std::mem::take(&mut self.effects)
    }
}
