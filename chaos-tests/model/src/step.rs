//! The steps of the model. [`crate::story`] has a sentence for each.

use crate::orders::{Closing, Order};
use crate::state::View;

/// One bit for each server, or for each sentinel.
pub(crate) type Subset = u8;

/// Returns the indexes in a subset.
pub(crate) fn indexes(subset: Subset) -> impl Iterator<Item = u8> + Clone {
    (0..3).filter(move |index| subset >> index & 1 == 1)
}

/// One step, and the index of the server or sentinel that takes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Write(WriteStep),
    Server(u8, ServerStep),
    Sentinel(usize, SentinelStep),
    Leader(usize, LeaderStep),
    /// A step of its own only without the rule `LaterReport`.
    Close(Closing),
    PowerCut,
}

/// A step of a proxy that follows this epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteStep {
    Execute(u8),
    Acknowledge(u8),
}

/// What a crash leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    Complete,
    WithoutWrite,
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerStep {
    Sync,
    /// It runs an order that was decided under this epoch.
    Obey(Order, u8),
    /// It stops syncing each write, by an order that was decided under this epoch.
    Relax(u8),
    Crash(Disk),
    /// These sentinels answer its query.
    Start(Subset),
    Stop,
    /// It ends, and gets the disk of its first clean stop.
    Revert,
    /// It starts parked with its seal, whatever the sentinels know.
    Park,
    BreakSync,
    CopyForeign,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SentinelStep {
    Hear(View),
    Store,
    /// It becomes a candidate at this epoch.
    Stand(u8),
    /// It votes for this candidate, which receives the reply.
    Vote(usize),
    Restart,
    RestartFromOldDisk,
    LoseState,
    /// The dashboard's record has this epoch.
    Monitor(u8),
    RaiseFloor(u8),
    /// It has hellos from these sentinels.
    Rejoin(Subset),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderStep {
    Win,
    GiveUp,
    /// It re-elects the master with these members. Without the fence, the set may stay unchecked.
    Confirm(Option<Subset>),
    /// It orders a master that is parked, or follows another server, to take that role.
    Open,
    Choose(u8),
    Force(u8),
    /// It publishes the promotion, with these members.
    Publish(Subset),
}
