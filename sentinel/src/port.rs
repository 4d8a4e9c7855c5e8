//! The command port, used by clients, tools and other sentinels.
//!
//! A session is a task that reads requests and answers those that concern only itself. It sends the
//! others to the event loop one at a time, so that replies stay in request order.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use codis_core::resp::Value;
use tokio::sync::{mpsc, oneshot, watch};

use crate::acl::Users;
use crate::log::Log;
use crate::metrics::SentinelMetrics;
use crate::pubsub::{Count, SessionId};
use access::Access;
use outbox::Outbox;
use pause::Pause;
pub(crate) use stats::Stats;

pub(crate) mod access;
pub(crate) mod clients;
pub(crate) mod commands;
pub(crate) mod listen;
pub(crate) mod outbox;
pub(crate) mod pause;
pub(crate) mod render;
pub(crate) mod requests;
pub(crate) mod server;
pub(crate) mod session;
pub(crate) mod stats;
pub(crate) mod table;

/// The capacity of the request queue to the event loop.
pub(crate) const REQUESTS_LEN: usize = 1024;

/// What a session sends to the event loop.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) enum Call {
    /// A request that waits for its answer.
    Request(Request),
    /// Replace all users with those loaded by `ACL LOAD`.
    Users {
        /// The requesting session.
        session: SessionId,
        users: Users,
        /// Where the answer goes.
        answer: oneshot::Sender<Answer>,
    },
    /// A scrape requests the metrics.
    Metrics(oneshot::Sender<SentinelMetrics>),
    /// The session has ended.
    Gone(SessionId),
}

/// A request that the session cannot answer by itself.
#[derive(Debug)]
pub(crate) struct Request {
    /// The requesting session.
    pub session: SessionId,
    /// Where to send messages if it subscribes.
    pub outbox: Arc<Outbox>,
    /// The command name and its arguments.
    pub args: Vec<Bytes>,
    /// Where the answer goes.
    pub answer: oneshot::Sender<Answer>,
}

/// The answer to a request.
#[derive(Debug)]
pub(crate) struct Answer {
    /// One reply, or one per channel for a subscription command.
    pub values: Vec<Value>,
    /// The session's new subscription counts; `None` if they did not change.
    pub subscriptions: Option<Count>,
    /// The session ends after the reply.
    pub closing: bool,
}

impl Answer {
    /// Returns an answer that closes the session without a reply, used once the event loop has
    /// ended.
    pub(crate) fn closing() -> Self {
        Self {
            values: Vec::new(),
            subscriptions: None,
            closing: true,
        }
    }
}

impl From<Value> for Answer {
    fn from(value: Value) -> Self {
        Self {
            values: vec![value],
            subscriptions: None,
            closing: false,
        }
    }
}

/// The state shared by all sessions.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Shared {
    /// The ACL users and log.
    pub access: Access,
    /// The password for connections to other sentinels, if `sentinel-pass` is not set.
    pub requirepass: Option<String>,
    /// Seconds after which an idle client is closed; 0 is never.
    pub timeout_secs: u64,
    /// Seconds between TCP keepalive probes; 0 is off.
    pub tcp_keepalive_secs: u64,
    /// The most concurrent sessions.
    pub clients_max: usize,
    /// Protected mode: without a `bind`, only loopback may connect while the default user has no
    /// password.
    pub protected: bool,
    /// True if a supervisor was notified of the start.
    pub supervised: bool,
    /// The open sessions.
    pub clients: Mutex<clients::Clients>,
    pub stats: Stats,
    /// The current `CLIENT PAUSE`, if any.
    pub pause: watch::Sender<Option<Pause>>,
    pub log: Log,
    /// The queue to the event loop.
    pub calls: mpsc::Sender<Call>,
}

impl Shared {
    /// Locks the session list. Poisoning is ignored: a panic cannot leave the list inconsistent.
    pub(crate) fn clients(&self) -> std::sync::MutexGuard<'_, clients::Clients> {
        let locked = self.clients.lock();
        locked.unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Returns true if only loopback clients may connect.
    pub(crate) fn is_protected(&self) -> bool {
        let needs_password = || !self.access.state().users.default_user().needs_no_password();
        self.protected && !needs_password()
    }

    /// Returns true if a user of this name exists.
    pub(crate) fn has_user(&self, name: &str) -> bool {
        self.access.state().users.get(name).is_some()
    }
}
