//! What a dashboard asks of its shell.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::epoch::Epoch;
use codis_core::model::{Proxy, Sentinel, SlotMapping};
use codis_core::table::{Layout, Revision};

use super::commands::{Query, SentinelCall, ServerCall};
use super::input::{Audit, Reply, StoreFailure, Ticket};
use crate::slots::mover;
use crate::{Change, Cluster, leader};

/// An effect. The shell executes effects in the order in which
/// [`Dashboard::poll_effect`](super::Dashboard::poll_effect) returns them.
#[derive(Clone, Debug)]
pub enum Effect {
    /// A step to the lead or back. Each but `Lead` ends with an input: `Locked`, `Fenced`,
    /// `Loaded`, `SteppedDown` or `Released`. Every task and call of a term ends with it, and its
    /// requests get no more answers.
    Leader(leader::Effect),
    /// Make a call: [`Input::Answered`](super::Input::Answered), with
    /// [`Answer::Nothing`](super::Answer::Nothing) when `limit` is over.
    Call {
        /// Never the same twice.
        id: u64,
        /// How long the dashboard waits.
        limit: Duration,
        /// What to call.
        call: Call,
    },
    /// Drop a call: its answer is not wanted any more.
    Cancel {
        /// As in [`Effect::Call`].
        id: u64,
    },
    /// Answer a request.
    Reply {
        /// As in [`Input::Asked`](super::Input::Asked).
        ticket: Ticket,
        /// The answer.
        reply: Reply,
    },
    /// Write down who changed what, or could not.
    Recorded(Recorded),
    /// Count one.
    Count(Figure),
}

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// A master that the sentinels elected was adopted.
    Adoption,
    /// A slot reached its group.
    SlotMoved,
    /// A promotion that an operator asked for ended well.
    Promotion,
    /// Such a promotion failed.
    PromotionFailed,
}

/// A call to another process.
#[derive(Clone, Debug)]
pub enum Call {
    /// Store all of these changes or none: [`Answer::Stored`](super::Answer::Stored).
    Commit(Arc<[Change]>),
    /// Read all records: [`Answer::Records`](super::Answer::Records).
    Load,
    /// Call a proxy: [`Answer::Proxy`](super::Answer::Proxy).
    Proxy {
        /// Its record.
        proxy: Arc<Proxy>,
        /// What to call.
        call: ProxyCall,
    },
    /// Ask the proxy at an address for its record, and whether it takes our secret:
    /// [`Answer::Identity`](super::Answer::Identity).
    Identify {
        /// Its admin address.
        addr: String,
    },
    /// Ask the masters of both groups of a slot how its keys can move:
    /// [`Answer::Way`](super::Answer::Way).
    CanMove(SlotMapping),
    /// Make sure that a server has no key of a slot: [`Answer::Done`](super::Answer::Done).
    Search {
        /// The slot.
        slot: u16,
        /// The server.
        server: String,
    },
    /// Check that databases are empty on all masters, and that nothing else forbids a change of
    /// their pins: [`Answer::Done`](super::Answer::Done).
    CheckPins {
        /// The databases.
        databases: Vec<u16>,
        /// They are pinned afterwards.
        is_pinning: bool,
        /// All slots are held, so the proxies need no check.
        is_held: bool,
    },
    /// Fail if a server has keys of a slot, and the master of its owner has none:
    /// [`Answer::Done`](super::Answer::Done).
    CheckSweep {
        /// The slot.
        slot: u16,
        /// The server.
        server: String,
    },
    /// Delete all keys of a slot at a server: [`Answer::Slot`](super::Answer::Slot).
    Sweep {
        /// The slot.
        slot: u16,
        /// The server.
        server: String,
    },
    /// Copy a slot, and follow it from then on: [`Answer::Slot`](super::Answer::Slot).
    Copy(mover::SlotCopy),
    /// Complete the copy of a slot whose writes are held, and stop following it:
    /// [`Answer::Slot`](super::Answer::Slot).
    Complete(mover::SlotCopy),
    /// Send `SENTINEL FENCE`: [`Answer::Fence`](super::Answer::Fence).
    Fence {
        /// The sentinel.
        sentinel: String,
        /// The group.
        group: u32,
        /// The epoch that its master must have.
        epoch: Epoch,
        /// The lowest revision of the slot table that may get a lease from now on.
        floor: Revision,
    },
    /// Move some keys: [`Answer::Slot`](super::Answer::Slot).
    Migrate(mover::Command),
    /// Make sure that no migrate command given before is alive at the source:
    /// [`Answer::Slot`](super::Answer::Slot).
    Quiesce {
        /// The slot.
        slot: u16,
        /// The master of the source.
        source: String,
    },
    /// Check whether a process listens at the address of a server:
    /// [`Answer::Server`](super::Answer::Server).
    Knock {
        /// The server.
        server: String,
    },
    /// Ask a server about itself: [`Answer::Server`](super::Answer::Server).
    Inspect {
        /// The server.
        server: String,
        /// The master of its group.
        master: String,
    },
    /// Ask a server whether it is a master: [`Answer::Role`](super::Answer::Role).
    Role {
        /// The server.
        server: String,
    },
    /// Make a sentinel that was removed forget the product:
    /// [`Answer::Done`](super::Answer::Done).
    Forget {
        /// The sentinel.
        sentinel: String,
    },
    /// Make a server a replica of `master`, or a master: [`Answer::Done`](super::Answer::Done).
    Follow {
        /// On whose behalf.
        audit: Audit,
        /// The server.
        server: String,
        /// The master to replicate.
        master: Option<String>,
    },
    /// Call a server: [`Answer::Read`](super::Answer::Read).
    Server {
        /// The audit entry of a command that changes something.
        audit: Audit,
        /// The server.
        server: String,
        /// What to call.
        call: ServerCall,
    },
    /// Call a sentinel: [`Answer::Read`](super::Answer::Read).
    Sentinel {
        /// The audit entry of a command that changes something.
        audit: Audit,
        /// The sentinel.
        sentinel: String,
        /// What to call.
        call: SentinelCall,
    },
    /// Query the state of the product: [`Answer::Read`](super::Answer::Read).
    Query(Query),
}

/// A call to a proxy.
#[derive(Clone, Debug)]
pub enum ProxyCall {
    /// Read its statistics.
    Stats,
    /// Open a connection of its own.
    Connect {
        /// It is kept for the probe.
        is_kept: bool,
    },
    /// Ask anything on the connection that was kept, and wait for the first byte.
    Probe,
    /// One word for all slots that it holds.
    Digest,
    /// The slots that it holds.
    Slots,
    /// Hold these.
    Fill {
        /// Says which of two fills is the newer one.
        number: u64,
        /// The newest form of each; none if only the layout is sent.
        slots: Vec<Arc<Slot>>,
        /// The routes of all slots at the revision of these forms.
        layout: Arc<Layout>,
    },
    /// Confirm that it has the current routes after this number of stalls.
    LiftFence {
        /// How often.
        stalls: u64,
    },
    /// Accept clients.
    Start(Audit),
    /// End.
    Shutdown(Audit),
    /// Watch these sentinels.
    Sentinels(Audit, Sentinel),
}

/// A commit that has ended.
#[derive(Clone, Debug)]
pub struct Recorded {
    /// The records before it.
    pub before: Arc<Cluster>,
    /// All changes in order.
    pub changes: Arc<[Change]>,
    /// Who asked for which of them.
    pub edits: Vec<Edited>,
    /// From the decision to the answer of the store.
    pub took: Duration,
    /// Why nothing is known to be stored, if that is so.
    pub failure: Option<StoreFailure>,
}

/// A part of a commit.
#[derive(Clone, Debug)]
pub struct Edited {
    /// Who asked for it.
    pub audit: Audit,
    /// Its changes.
    pub changes: Range<usize>,
    /// What the caller was answered, if it was not stored.
    pub error: Option<String>,
}
