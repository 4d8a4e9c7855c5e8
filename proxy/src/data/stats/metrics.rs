//! The metrics of backend connections, the source of `INFO proxy`, and recent refusals of writes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use codis_core::time::Time;

use super::counters::Counter;

/// Metrics of one connection to a backend. The worker writes them about twenty times a second, when
/// it looks at its deadlines; readers never stop it.
#[derive(Debug)]
pub struct LinkMetrics {
    /// The address of the backend.
    pub address: Arc<str>,
    /// 1 while the link is up.
    pub up: Counter,
    /// Requests that have not been sent.
    pub queued: Counter,
    /// Requests that have been sent and have no reply.
    pub in_flight: Counter,
    /// Replies received.
    pub replies: Counter,
    /// How often the link was lost.
    pub losses: Counter,
    failure: Mutex<Option<String>>,
}

impl LinkMetrics {
    /// Metrics of a new connection to `address`.
    pub fn new(address: Arc<str>) -> Self {
        Self {
            address,
            up: Counter::default(),
            queued: Counter::default(),
            in_flight: Counter::default(),
            replies: Counter::default(),
            losses: Counter::default(),
            failure: Mutex::default(),
        }
    }

    /// Returns why the connection serves no requests, if so.
    pub fn failure(&self) -> Option<String> {
        locked(&self.failure).clone()
    }

    /// Sets or clears that reason.
    pub(crate) fn set_failure(&self, why: Option<&str>) {
        *locked(&self.failure) = why.map(str::to_owned);
    }
}

type Tell = Box<dyn Fn() -> String + Send + Sync>;

/// Provides the text of `INFO proxy`, which the control side computes.
#[derive(Default)]
pub struct Info(OnceLock<Tell>);

impl Info {
    /// Sets the function that returns the text.
    pub fn set(&self, tell: impl Fn() -> String + Send + Sync + 'static) {
        // It is set only once.
        let _ = self.0.set(Box::new(tell));
    }

    /// The text; empty before there is a control side.
    pub fn text(&self) -> String {
        self.0.get().map_or_else(String::new, |tell| tell())
    }
}

impl fmt::Debug for Info {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Info").finish_non_exhaustive()
    }
}

/// Why a write failed although its master is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refusal {
    /// `OOM`.
    Memory,
    /// `MISCONF`.
    Disk,
    /// `NOREPLICAS`, from the server or from the proxy.
    Replicas,
    /// `BUSY`.
    Busy,
    /// Its slot stayed locked.
    SlotLocked,
}

impl Refusal {
    /// Returns the refusal in an error reply, unless the client caused the error.
    pub(crate) fn of(reply: &[u8]) -> Option<Self> {
        let codes = [
            (&b"-OOM "[..], Self::Memory),
            (b"-MISCONF ", Self::Disk),
            (b"-NOREPLICAS ", Self::Replicas),
            (b"-BUSY ", Self::Busy),
        ];
        let found = codes.iter().find(|(code, _)| reply.starts_with(code));
        found.map(|(_, refusal)| *refusal)
    }

    /// Returns the machine-readable code.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Memory => "maxmemory",
            Self::Disk => "misconf",
            Self::Replicas => "noreplicas",
            Self::Busy => "busy",
            Self::SlotLocked => "slots-locked",
        }
    }

    /// Returns the message, which follows the name of the master if it concerns one.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Memory => "is at maxmemory (OOM): raise the limit, or move slots away",
            Self::Disk => "cannot write to its disk (MISCONF): check its log and free space",
            Self::Replicas => {
                "has too few replicas in sync (NOREPLICAS): start or add replicas, or free its disk"
            }
            Self::Busy => "is blocked by a script (BUSY)",
            Self::SlotLocked => "slots stay locked or migrating for longer than requests may wait",
        }
    }
}

/// When each server last refused a write, by cause. Only failed requests touch it.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<BTreeMap<(String, Refusal), Time>>);

impl Refusals {
    /// Records a refusal.
    pub(crate) fn note(&self, address: &str, refusal: Refusal, now: Time) {
        locked(&self.0).insert((address.to_owned(), refusal), now);
    }

    /// Returns the refusals since `oldest`, and forgets the others.
    pub(crate) fn since(&self, oldest: Time) -> Vec<(String, Refusal)> {
        let mut all = locked(&self.0);
        all.retain(|_, at| *at >= oldest);
        all.keys().cloned().collect()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
