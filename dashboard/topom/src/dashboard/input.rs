//! What reaches a dashboard.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::audit::Origin;
use codis_core::belief::Listed;
use codis_core::lease::FenceVerdict;
use codis_core::model::Proxy;
use codis_core::records::Term;
use codis_core::stamp::Stamp;
use codis_core::table::Revision;
use codis_core::time::Time;
use codis_core::topology::Topology;

use super::commands::Reading;
use super::trust::Testimony;
pub use super::view::View;
use crate::Edit;
use crate::groups::inquiry::{ServerState, Silent};
use crate::leader::LockOutcome;
use crate::proxies::pulse::{CallResult, Liveness};
use crate::sentinels::adopt::Seen;
use crate::sentinels::watchlist::Leasing;
use crate::slots::mover;
use crate::slots::pins::PinChange;
use crate::{Cluster, Records, Refusal};

/// A decision: a function of the records that says what to change, or which rule forbids it.
pub type Decide = Box<dyn FnOnce(&Cluster) -> Edit + Send>;

/// Names a request that waits for an answer. The shell chooses it, and never the same twice.
pub type Ticket = u64;

/// What happened.
#[derive(Debug)]
pub enum Input {
    /// Time has passed.
    Tick,
    /// The date and time of day, as records have them.
    Date(String),
    /// A try to take the lock has ended.
    Locked(LockOutcome),
    /// The term was written, or it is not known that it was.
    Fenced(bool),
    /// The records of the new term, if they could be read.
    Loaded(Option<Box<Records>>),
    /// All tasks of the last term have ended.
    SteppedDown,
    /// The lock is released, or will be by the end of its lease.
    Released,
    /// The lock is held to this point unless it is renewed.
    Renewed(Time),
    /// The lock is lost.
    LockLost(String),
    /// A proxy or the store refused a call because another dashboard leads.
    Refused {
        /// The peer and its error.
        why: String,
        /// The higher term that it named.
        seen: Option<Term>,
    },
    /// The process is to end.
    Close,
    /// A call has ended.
    Answered {
        /// As in [`Effect::Call`](super::Effect::Call).
        id: u64,
        /// How.
        answer: Answer,
    },
    /// A request.
    Asked {
        /// For its answer.
        ticket: Ticket,
        /// What is wanted.
        request: Request,
    },
    /// A report of a sentinel on record. Its addresses are translated to those in the records.
    Said(Said),
    /// A sentinel was compared with the records of a revision, and given what it lacked.
    Compared {
        /// The sentinel, as it is on record.
        sentinel: String,
        /// The records.
        revision: u64,
        /// How that ended.
        status: SyncStatus,
    },
    /// The monitors of a sentinel were read.
    Leasing {
        /// The sentinel, as it is on record.
        sentinel: String,
        /// Whether it can fence slot tables.
        leasing: Leasing,
        /// The highest floor of its monitors.
        floor: Revision,
    },
    /// A sentinel, or a proxy that is not on record, has shown which records it has seen.
    Testified(Testimony),
    /// The addresses that host names stand for.
    Resolved(BTreeMap<String, IpAddr>),
}

/// Whether a peer holds what the records say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncStatus {
    /// It does.
    InStep,
    /// It cannot be reached.
    Unreachable,
    /// It refuses it.
    Refusing,
}

/// A report of a sentinel.
#[derive(Clone, Debug)]
pub enum Said {
    /// The record of a group.
    Record(Box<Topology>),
    /// All groups that it monitors.
    List {
        /// The sentinel, as it is on record.
        sentinel: String,
        /// One entry for each.
        groups: Vec<Listed>,
    },
    /// It cannot be reached.
    Lost {
        /// The sentinel, as it is on record.
        sentinel: String,
    },
}

/// Who asks for a change, and what it is, for the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Who asks.
    pub who: Origin,
    /// The call.
    pub what: String,
}

impl Audit {
    /// A change by a part of the dashboard itself.
    pub fn own(what: impl Into<String>) -> Self {
        Self {
            who: Origin::own(),
            what: what.into(),
        }
    }
}

/// What is wanted of a dashboard that leads.
pub enum Request {
    /// A change of records: [`Reply::Edited`].
    Edit(Audit, Decide),
    /// A change that repairs outdated records: [`Reply::Edited`].
    Recover(Audit, Decide),
    /// Like [`Request::Recover`], and an operator declares the result current.
    Confirm(Audit, Decide),
    /// Reload all records: [`Reply::Edited`].
    Reload,
    /// To wait until proxies hold slots: [`Reply::Pushed`].
    Push(Push),
    /// Slots are to be sent again, whatever was seen at the proxies: [`Reply::Done`], at once.
    Refill(Vec<u16>),
    /// A server is to become the master of its group: [`Reply::Done`].
    Promote {
        /// Who asks.
        audit: Audit,
        /// The group.
        group: u32,
        /// The server.
        server: String,
        /// What a master is that does not answer.
        silent: Silent,
    },
    /// A proxy is to be registered, filled and started: [`Reply::Done`].
    Register {
        /// Who asks.
        audit: Audit,
        /// Its admin address.
        addr: String,
        /// One that is on record already is refused.
        is_new: bool,
    },
    /// A proxy on record is to be filled and started: [`Reply::Done`].
    Start {
        /// Who asks.
        audit: Audit,
        /// The proxy.
        token: String,
    },
    /// A proxy is to end, and to go from the records: [`Reply::Done`].
    Remove {
        /// Who asks.
        audit: Audit,
        /// The proxy.
        token: String,
        /// Even if it does not answer.
        force: bool,
    },
    /// Resolve the conflicts between the sentinels' reports and the records now: [`Reply::Done`].
    Settle,
    /// A change of pins: [`Reply::Done`].
    Pins(Audit, PinChange),
    /// A procedure of several steps: [`Reply::Done`].
    Run(Audit, Task),
}

/// A procedure of several steps. It continues if its caller disconnects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Promotes a server through the sentinels.
    HandOver {
        /// The group.
        group: u32,
        /// The new master.
        server: String,
        /// How to treat a master that does not answer.
        silent: Silent,
    },
    /// Fails if the master is dead and another replica has more of its data than this one.
    CheckCandidate {
        /// The group.
        group: u32,
        /// The replica to promote.
        server: String,
    },
    /// Waits until all sentinels report the end of a pause of automatic failover.
    ConfirmPause {
        /// The group.
        group: u32,
        /// The end in seconds since 1970, or 0 for no pause.
        until: i64,
    },
    /// Removes a sentinel and its monitors.
    RemoveSentinel {
        /// Its address.
        sentinel: String,
        /// Remove it from the records even if it cannot be reached.
        force: bool,
    },
    /// Adopts each master that a proxy holds at a higher epoch than the records.
    AdoptFromProxies,
}

/// Which slots proxies are to hold, and how long that is waited for.
#[derive(Clone, Debug)]
pub struct Push {
    /// The slots.
    pub slots: Vec<u16>,
    /// As these records want them.
    pub revision: u64,
    /// For how long.
    pub limit: Duration,
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Edit(audit, _) | Self::Recover(audit, _) | Self::Confirm(audit, _) => {
                write!(f, "edit {}", audit.what)
            }
            Self::Reload => f.write_str("reload"),
            Self::Push(push) => write!(f, "{push:?}"),
            Self::Refill(slots) => write!(f, "refill {} slots", slots.len()),
            Self::Promote { group, server, .. } => write!(f, "promote {server} in {group}"),
            Self::Register { addr, .. } => write!(f, "register {addr}"),
            Self::Start { token, .. } => write!(f, "start {token}"),
            Self::Remove { token, .. } => write!(f, "remove {token}"),
            Self::Settle => f.write_str("settle"),
            Self::Pins(_, change) => write!(f, "{change:?}"),
            Self::Run(_, task) => write!(f, "{task:?}"),
        }
    }
}

/// Why a change was not made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    /// A rule forbids it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The store did not take it, or did not say so.
    #[error("{0}")]
    Store(String),
}

/// A proxy that does not hold what was asked about. It is sent it as soon as it answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Behind {
    /// Its token.
    pub token: String,
    /// What it is to clients.
    pub peer: Liveness,
}

/// The answer to a request.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The records that have the change.
    Edited(Result<View, EditError>),
    /// The proxies that are behind.
    Pushed(Vec<Behind>),
    /// How it ended.
    Done(Result<(), String>),
}

/// Why a call to the store failed. The text is that of Codis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFailure {
    /// For the caller.
    pub text: String,
    /// For the log.
    pub cause: String,
    /// Whether that is because another dashboard leads.
    pub is_fenced: bool,
}

/// What a call brought back.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Whether changes were stored.
    Stored(Result<(), StoreFailure>),
    /// All records.
    Records(Result<Box<Records>, StoreFailure>),
    /// What a proxy answered.
    Proxy(Result<ProxyAnswer, ProxyFailure>),
    /// The record of the proxy at an address, or the step that failed and why.
    Identity(Result<Box<Proxy>, (String, String)>),
    /// The outcome of a step of a migration.
    Slot(mover::Outcome),
    /// What a server showed.
    Server(ServerState),
    /// Whether a server is a master.
    Role(Seen),
    /// It is done, or why not.
    Done(Result<(), String>),
    /// How a slot can move.
    Way(Way),
    /// What a sentinel answered to a fence, or why it did not.
    Fence(Result<FenceVerdict, String>),
    /// The result of a job's call to a server, a sentinel or the pollers.
    Read(Result<Box<Reading>, String>),
    /// No answer in time.
    Nothing,
}

/// How the keys of a slot can go from its group to another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// By the commands for slots that both servers have.
    Commands,
    /// As a whole copy, which any server can give and take.
    Copy,
    /// Not at all, for this reason.
    Blocked(String),
}

/// What a proxy answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyAnswer {
    /// It is done.
    Done,
    /// Its statistics.
    Stats(ProxyFigures),
    /// One word for its slots.
    Digest(String),
    /// Its slots.
    Slots(Vec<Slot>),
}

/// The statistics of a proxy that the machine needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProxyFigures {
    /// It runs and takes no clients: it was just started.
    pub is_idle: bool,
    /// After a stop it holds its clients' requests until a dashboard has spoken.
    pub stall_fence: bool,
    /// How often its workers have stalled.
    pub stalls: u64,
    /// The revision of its newest layout; `None` for a proxy that does not support layouts.
    pub table: Option<Revision>,
    /// It cannot write with an outdated slot table, also after a restart.
    pub is_fenced: bool,
    /// The newest records that it has seen; `None` for a proxy of Codis 3.2.
    pub stamp: Option<Stamp>,
}

/// Why a call to a proxy failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyFailure {
    /// What that shows of the process.
    pub result: CallResult,
    /// For people.
    pub text: String,
}

impl Answer {
    /// What a proxy answered; no answer in time is a failure like any other.
    pub(super) fn of_proxy(self) -> Result<ProxyAnswer, ProxyFailure> {
        match self {
            Self::Proxy(answer) => answer,
            Self::Stored(_)
            | Self::Records(_)
            | Self::Identity(_)
            | Self::Slot(_)
            | Self::Server(_)
            | Self::Role(_)
            | Self::Done(_)
            | Self::Way(_)
            | Self::Read(_)
            | Self::Fence(_)
            | Self::Nothing => Err(ProxyFailure {
                result: CallResult::Timeout,
                text: "no answer in time".to_owned(),
            }),
        }
    }

    /// Whether it is done.
    pub(super) fn of_order(self) -> Result<(), String> {
        match self {
            Self::Done(outcome) => outcome,
            Self::Stored(_)
            | Self::Records(_)
            | Self::Proxy(_)
            | Self::Identity(_)
            | Self::Slot(_)
            | Self::Server(_)
            | Self::Role(_)
            | Self::Way(_)
            | Self::Read(_)
            | Self::Fence(_)
            | Self::Nothing => Err("no answer in time".to_owned()),
        }
    }
}
