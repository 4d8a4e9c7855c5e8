//! What the processes say to each other.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::Slot;
use codis_core::copy::Mark;
use codis_core::epoch::Epoch;
use codis_core::lease::FenceVerdict;
use codis_core::records::Term;
use codis_core::table::{Layout, Revision};
use codis_topom::Change;
use codis_topom::dashboard::ProxyFigures;

/// The record of the leader. Its bytes are never the same twice, so a board and its life name it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TermRecord {
    /// The term.
    pub term: Term,
    /// Whose it is.
    pub board: usize,
    /// Which life of that one.
    pub life: u64,
}

/// One write of a commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Write {
    /// A record is written or deleted.
    Record(Box<Change>),
    /// A whole edit is put on record, before it is carried out commit by commit.
    Edit(Vec<Change>),
    /// It is carried out.
    ForgetEdit,
}

/// The records that are read together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Section {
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
    pub const ALL: [Self; 4] = [Self::Slots, Self::Groups, Self::Proxies, Self::Ha];
}

/// What the store is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreCall {
    /// Take the lock.
    Lock {
        /// By which lease.
        session: u64,
        /// How long it lasts.
        span: Duration,
    },
    /// Renew the lease of the lock.
    Renew {
        /// Which.
        session: u64,
    },
    /// Let go of the lock.
    Unlock {
        /// By which lease.
        session: u64,
    },
    /// Read the record of the leader.
    ReadTerm,
    /// Change it.
    WriteTerm {
        /// If it still is this.
        expected: Option<TermRecord>,
        /// To this.
        to: TermRecord,
    },
    /// Read the edit that may be half carried out.
    ReadEdit,
    /// Read records.
    Read(Section),
    /// Write them, all or none.
    Commit {
        /// If this leads.
        guard: TermRecord,
        /// What.
        writes: Vec<Write>,
    },
}

/// What it answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreAnswer {
    /// It is done.
    Done,
    /// Another one holds the lock.
    Held,
    /// The lease is over.
    Gone,
    /// The record of the leader.
    Term(Option<TermRecord>),
    /// The stored edit that is not finished, if any.
    Edit(Option<Vec<Change>>),
    /// Records.
    Records(Vec<Change>),
    /// The record of the leader is another one.
    Changed,
}

/// What a proxy is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProxyCall {
    /// Its figures.
    Stats,
    /// Whether its kernel accepts a connection.
    Connect,
    /// Anything, on a connection of its own that stays open.
    Probe,
    /// Its slots, to be compared.
    Digest,
    /// Its slots.
    Slots,
    /// To hold these.
    Fill {
        /// Which run of a dashboard numbers it.
        run: u64,
        /// The number.
        fill: u64,
        /// The forms.
        slots: Vec<Slot>,
        /// The routes of all slots.
        layout: Arc<Layout>,
    },
    /// To serve on after so many stalls.
    Lift {
        /// How many.
        stalls: u64,
    },
    /// To take clients.
    Start,
    /// To end.
    Shutdown,
    /// To watch these sentinels.
    Sentinels(Vec<String>),
    /// Who it is.
    Model,
}

/// What it answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProxyAnswer {
    /// It is done.
    Done,
    /// Its figures.
    Stats(ProxyFigures),
    /// Its slots.
    Slots(Vec<Slot>),
    /// The same, of which the dashboard is given one word.
    Digested(Vec<Slot>),
    /// Which life of the proxy this is.
    Model(u64),
    /// It knows no digests.
    Unknown,
    /// The proxy has seen this higher term.
    Stale(Term),
    /// It will not, for this reason.
    Refused(&'static str),
}

/// A server: its group, and which of the group's it was at first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Server {
    /// The group.
    pub group: u32,
    /// Counted from 1.
    pub number: u32,
}

impl Server {
    /// Its address.
    pub fn addr(self) -> Addr {
        Addr::new(format!("10.1.{}.{}", self.group - 1, self.number), 6379)
    }

    /// The server of an address.
    pub fn of(addr: &str) -> Option<Self> {
        let host = addr.strip_prefix("10.1.")?.strip_suffix(":6379")?;
        let (group, number) = host.split_once('.')?;
        let (group, number) = (group.parse::<u32>().ok()? + 1, number.parse().ok()?);
        Some(Self { group, number })
    }
}

/// What a server is asked by a board.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerCall {
    /// Send some keys of a slot to the master of the other group.
    Migrate {
        /// The slot.
        slot: u16,
        /// To whom.
        target: Server,
    },
    /// Say how many keys of a slot it has.
    Count {
        /// The slot.
        slot: u16,
    },
    /// Delete all keys of a slot.
    Sweep {
        /// The slot.
        slot: u16,
    },
    /// Have another server take a copy of a slot. What is written later is in it when it is made
    /// complete.
    Copy {
        /// The slot.
        slot: u16,
        /// Which server.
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
    /// What it is.
    Info,
    /// Replicate that server, or become a master.
    Follow(Option<Server>),
    /// Answer, after all that came before.
    Ping,
}

/// What it answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerAnswer {
    /// It is alive.
    Pong,
    /// So many keys are left.
    Left(u64),
    /// The server executed the command.
    Done,
    /// What it is.
    Info(ServerInfo),
    /// The copy is complete at this mark.
    Complete(Mark),
    /// The copy is of no use any more.
    Lost,
    /// It could not reach the other one, or one of the two is a replica.
    Failed,
}

/// What a server says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerInfo {
    /// Whom it follows.
    pub master: Option<Server>,
    /// Whether the link to its master is up.
    pub linked: bool,
    /// How many changes of its data it has.
    pub offset: u64,
}

/// `SENTINEL FENCE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fence {
    /// The group.
    pub group: u32,
    /// The epoch that its master must have.
    pub epoch: Epoch,
    /// The lowest revision that may get a lease.
    pub floor: Revision,
}

/// A call of a board.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// To the store.
    Store(StoreCall),
    /// To a proxy.
    Proxy {
        /// Which.
        proxy: usize,
        /// In the header.
        term: Term,
        /// What.
        call: ProxyCall,
    },
    /// To the sentinel at an address.
    Fence(String, Fence),
    /// To a server.
    Server {
        /// Which.
        to: Server,
        /// What.
        call: ServerCall,
    },
}

/// What came of a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// Of the store.
    Store(StoreAnswer),
    /// Of a proxy.
    Proxy(ProxyAnswer),
    /// Of a server.
    Server(ServerAnswer),
    /// Of a sentinel.
    Fence(FenceVerdict),
    /// The connection was refused.
    Refused,
    /// The connection broke, or the time is over: it may have been done or not.
    Nothing,
}

/// A call that leaves a board.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ask {
    /// To be handed back.
    pub call: u64,
    /// How long the board waits.
    pub limit: Duration,
    /// What.
    pub body: Body,
}
