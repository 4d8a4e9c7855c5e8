//! The messages between the simulated processes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::{SentinelMonitored, Slot};
use codis_core::copy::Mark;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::FenceVerdict;
use codis_core::orders::Promise;
use codis_core::records::Term;
use codis_core::table::{Layout, Revision};
use codis_topom::Change;
use codis_topom::dashboard::ProxyFigures;
use codis_topom::sentinels::watchlist::{Fields, Order};

use crate::net::ConnId;

/// The port of all sentinels.
pub(crate) const SENTINEL_PORT: u16 = 26379;

/// The leader record. The real one is never written twice with the same bytes, so a dashboard and
/// its life identify it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TermRecord {
    pub term: Term,
    /// The dashboard that wrote it.
    pub board: usize,
    /// The run of that dashboard.
    pub life: u64,
}

/// One write of a commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Write {
    /// A record is written or deleted.
    Record(Box<Change>),
    /// Stores a large edit as one record, before it is applied in several commits.
    Edit(Vec<Change>),
    /// Deletes that record, because the edit has been applied.
    ForgetEdit,
}

/// The records that are read together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Section {
    /// `slots/`.
    Slots,
    /// `group/`.
    Groups,
    /// `proxy/`.
    Proxies,
    /// `ha/`.
    Ha,
}

impl Section {
    /// In the order in which a dashboard reads them.
    pub(crate) const ALL: [Self; 4] = [Self::Slots, Self::Groups, Self::Proxies, Self::Ha];
}

/// A request to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum StoreCall {
    /// Acquire the lock.
    Lock {
        /// The session of the lease.
        session: u64,
        /// The length of the lease.
        span: Duration,
    },
    /// Renew the lease of the lock.
    Renew { session: u64 },
    /// Release the lock.
    Unlock {
        /// The session of the lease.
        session: u64,
    },
    /// Read the record of the leader.
    ReadTerm,
    /// Replace the leader record.
    WriteTerm {
        /// The value that it must still have.
        expected: Option<TermRecord>,
        to: TermRecord,
    },
    /// Read the large edit that may be partly applied.
    ReadEdit,
    /// Read records.
    Read(Section),
    /// Write records atomically.
    Commit {
        /// The leader record that the store must still have.
        guard: TermRecord,
        writes: Vec<Write>,
    },
}

/// A response of the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum StoreAnswer {
    /// The request succeeded.
    Done,
    /// Another dashboard holds the lock.
    Held,
    /// The lease has expired.
    Gone,
    /// The record of the leader.
    Term(Option<TermRecord>),
    /// The stored edit that is not finished, if any.
    Edit(Option<Vec<Change>>),
    /// Records.
    Records(Vec<Change>),
    /// The leader record differs from the expected one.
    Changed,
}

/// A dashboard's request to a proxy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ProxyCall {
    /// Return the statistics.
    Stats,
    /// Test whether its kernel accepts a connection.
    Connect,
    /// Any request, on a separate connection that stays open.
    Probe,
    /// Return a digest of the slots.
    Digest,
    /// Return the slots.
    Slots,
    /// Apply these slots.
    Fill {
        /// The run and term of the dashboard that numbers the fills.
        run: u64,
        /// The sequence number of this fill.
        fill: u64,
        /// The forms.
        slots: Vec<Slot>,
        /// The routes of all slots.
        layout: Arc<Layout>,
    },
    /// Lift the stall fence for this stall count.
    Lift { stalls: u64 },
    /// Go online.
    Start,
    /// Shut down.
    Shutdown,
    /// Follow these sentinels.
    Sentinels(Vec<String>),
    /// Return the proxy's record.
    Model,
}

/// A response of a proxy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ProxyAnswer {
    /// The request succeeded.
    Done,
    /// Its statistics.
    Stats(ProxyFigures),
    /// Its slots.
    Slots(Vec<Slot>),
    /// Its slots, of which the dashboard receives only the digest.
    Digested(Vec<Slot>),
    /// Which life of the proxy this is.
    Model(u64),
    /// It does not support digests.
    Unknown,
    /// The proxy has seen this higher term.
    Stale(Term),
    /// It refuses the request, for this reason.
    Refused(&'static str),
}

/// A server, identified by its group and its initial position in that group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Server {
    /// The address of a spare shows no group: see [`Self::of_group`].
    pub group: u32,
    /// Counted from 1, and for spares from [`FIRST_SPARE`].
    pub number: u32,
}

/// The number of the first spare.
pub(crate) const FIRST_SPARE: u32 = 100;

impl Server {
    /// Its address.
    pub(crate) fn addr(self) -> Addr {
        let net = self.spare().map_or(self.group - 1, |_| 0);
        Addr::new(format!("10.1.{net}.{}", self.number), 6379)
    }

    /// Returns its index among the spares, if it has started as one.
    pub(crate) const fn spare(self) -> Option<u32> {
        self.number.checked_sub(FIRST_SPARE)
    }

    /// The server of an address that the caller knows from `group`.
    pub(crate) fn of_group(addr: &str, group: u32) -> Option<Self> {
        let server = Self::of(addr)?;
        Some(server.spare().map_or(server, |_| Self { group, ..server }))
    }

    /// The server of an address.
    pub(crate) fn of(addr: &str) -> Option<Self> {
        let host = addr.strip_prefix("10.1.")?.strip_suffix(":6379")?;
        let (group, number) = host.split_once('.')?;
        let (group, number) = (group.parse::<u32>().ok()? + 1, number.parse().ok()?);
        Some(Self { group, number })
    }
}

/// A dashboard's request to a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ServerCall {
    /// Send some keys of a slot to the master of the other group.
    Migrate {
        slot: u16,
        /// The server that receives the keys.
        target: Server,
    },
    /// Count the keys of a slot.
    Count { slot: u16 },
    /// Delete all keys of a slot.
    Sweep { slot: u16 },
    /// Copy a slot to another server. Later writes are included when the copy is completed.
    Copy {
        slot: u16,
        /// The server that receives the copy.
        target: Server,
        /// No client writes to the slot any more.
        is_complete: bool,
    },
    /// Check again whether the servers of its group have a copy.
    Confirm {
        /// Its position after the copy.
        mark: Mark,
        /// As in [`ServerCall::Copy`].
        is_complete: bool,
        /// The checks so far.
        polls: u32,
    },
    /// Return its replication state.
    Info,
    /// Replicate that server, or become a master.
    Follow(Option<Server>),
    /// Reply after all earlier commands have been executed.
    Ping,
    /// Return the fields of `INFO` that replacements use.
    Describe,
    /// Replicate the server at this address, as a step of a replacement.
    Replicate(Addr),
    /// Become a master without keys.
    Empty,
    /// Sync once a second.
    Relax,
    /// Sync each write.
    Restore,
    /// Open a connection with the mark of the order fence.
    Mark,
    /// Return the fields of `INFO` by which an order is judged.
    Report,
    /// An order on a marked connection, which then closes.
    Fenced(ConnId, Box<Self>),
    /// Close a marked connection.
    Close(ConnId),
}

/// A response of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ServerAnswer {
    /// It is alive.
    Pong,
    /// The number of keys that are left.
    Left(u64),
    /// The server executed the command.
    Done,
    /// Its replication state.
    Info(ServerInfo),
    /// Fields of `INFO`, and its master.
    Described(Fields, Option<Addr>),
    /// The connection that it has marked.
    Marked(ConnId),
    /// The copy is complete at this mark.
    Complete(Mark),
    /// The copy is no longer usable.
    Lost,
    /// It could not reach the other server, or one of the two is a replica.
    Failed,
}

/// The replication state that a server reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ServerInfo {
    /// Its master, if it is a replica.
    pub master: Option<Addr>,
    /// Whether the link to its master is up.
    pub linked: bool,
    /// Its replication offset.
    pub offset: u64,
}

/// `SENTINEL FENCE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Fence {
    pub group: u32,
    /// The epoch that its master must have.
    pub epoch: Epoch,
    /// The lowest revision that may get a lease.
    pub floor: Revision,
}

/// A dashboard's command about the monitors of a sentinel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SentinelCommand {
    /// `SENTINEL MASTERS`.
    Masters,
    /// A change of one monitor.
    Order(Order),
    /// `SENTINEL RESET` of the monitor with this name.
    Reset(String),
    /// `SENTINEL REMOVE` of each monitor.
    RemoveAll,
    /// `SENTINEL MASTER` and `SENTINEL PROMISE` for the monitor with this name.
    Promise(String),
}

/// The monitors of a sentinel, by name.
pub(crate) type Monitors = BTreeMap<String, SentinelMonitored>;

/// The recipient and content of a dashboard's call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Body {
    /// To the store.
    Store(StoreCall),
    /// To a proxy.
    Proxy {
        proxy: usize,
        /// The dashboard's term, sent in a header.
        term: Term,
        call: ProxyCall,
    },
    /// To the sentinel at an address.
    Fence(String, Fence),
    /// To the sentinel at an address, about its monitors.
    Sentinel(String, SentinelCommand),
    /// To no process: the call ends with its timeout.
    Pause,
    /// To a server, for its position in the replication stream.
    Position(Server),
    /// To a server.
    Server { to: Server, call: ServerCall },
}

/// The result of a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    /// Of the store.
    Store(StoreAnswer),
    /// Of a proxy.
    Proxy(ProxyAnswer),
    /// Of a server.
    Server(ServerAnswer),
    /// Of a sentinel.
    Fence(FenceVerdict),
    /// The run of a sentinel, and its monitors after a command.
    Monitors(u64, Monitors),
    /// The fields of `INFO` with the position of a server.
    Position(Fields),
    /// The promise of a sentinel, and its configuration.
    Promised {
        promise: Promise,
        epoch: Epoch,
        master: Addr,
        set: Option<InSyncSet>,
    },
    /// The connection was refused.
    Refused,
    /// The connection broke or the call timed out, so it may or may not have been executed.
    Nothing,
}

/// A call that a dashboard sends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Ask {
    /// The id that the response must carry.
    pub call: u64,
    /// The timeout.
    pub limit: Duration,
    pub body: Body,
}

/// Returns the address of the sentinel with an index.
pub(crate) fn sentinel_addr(who: usize) -> Addr {
    Addr::new(format!("10.0.0.{}", who + 1), SENTINEL_PORT)
}

/// Returns the index of the sentinel at an address.
pub(crate) fn sentinel_at(addr: &str) -> Option<usize> {
    let (number, _) = addr.strip_prefix("10.0.0.")?.split_once(':')?;
    number.parse::<usize>().ok()?.checked_sub(1)
}
