//! The rules for servers that have restarted after a clean stop.
//!
//! A restart normally ends a server's place in the in-sync set, because its files may lack the last
//! writes. At a clean stop, it syncs its files and leaves a *seal* with its run id and its
//! replication ids. The seal shows that the next process has loaded exactly what that run had. So a
//! group whose servers have all stopped cleanly continues without an operator, and without a
//! reported loss.

use super::sets::{Report, Set, has_stream};
use super::{Condition, Objections};

/// The run whose data a server's files had at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Sealed<Id> {
    /// The id of that run.
    pub run_id: Id,
    /// Its last replication id, and the one that this continues.
    pub histories: [Id; 2],
}

impl<Id> Sealed<Id> {
    /// Creates it.
    pub const fn new(run_id: Id, histories: [Id; 2]) -> Self {
        Self { run_id, histories }
    }
}

/// Judges whether a process has all acknowledged writes, although the set does not name it.
/// `loaded` is the replication id that it had before any sync, if that was seen.
pub fn is_whole<Id: Copy + Eq + Default, S: Set<Id>>(
    set: S,
    parent: Option<S>,
    seal: Sealed<Id>,
    loaded: Option<Id>,
    server: Report<Id>,
) -> Objections {
    // Each write since a run left the set was acknowledged without it. So the seal of such a run,
    // as on an old copy of a disk, shows data that lacks writes.
    let is_named = set.master() == seal.run_id || set.contains(seal.run_id);
    // A member can copy another master before the set drops it. Its seal then has other ids. After
    // a switchover, the previous master may still have had the id of its own set, the `parent`.
    let had_stream = |set: S| seal.histories.contains(&set.history());
    let was_master =
        parent.is_some_and(|parent| parent.master() == seal.run_id && had_stream(parent));
    // A seal describes only the files at the start. A full sync since then has replaced that data,
    // and shows as another replication id. If the first id was never seen, nothing rules that out.
    let has_kept = loaded.is_some_and(|history| has_stream(history, server).is_empty());
    Objections::NONE
        .require(Condition::SealedRun, is_named)
        .require(Condition::MemberStream, had_stream(set) || was_master)
        .require(Condition::SealedData, has_kept)
}
