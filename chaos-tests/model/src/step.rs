//! The steps of the model. [`crate::story`] has a sentence for each.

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
    /// It makes this server a replica of its master.
    Demote(u8),
    /// The same, for a server that it takes for a former master.
    DemoteFormer(u8),
    /// The same, as the leader that has promoted its master.
    Reconfigure(u8),
    /// The dashboard has its master and its set, and runs `group replicate` for this server.
    Replicate(u8),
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
    /// It re-elects the master with these members, or with the set as it is.
    Confirm(Option<Subset>),
    /// It orders the parked master to take that role.
    Open,
    Choose(u8),
    Force(u8),
    Promote,
    /// It makes this server a replica of the promoted one.
    Redirect(u8),
    /// It publishes the promotion, with these members.
    Publish(Subset),
    /// The same, and it makes the old master a replica.
    PublishAndDemote(Subset),
    /// It abandons the promotion, and points this redirected server at the old master again.
    Revert(u8),
}
