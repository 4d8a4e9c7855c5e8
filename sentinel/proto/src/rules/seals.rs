//! The rules for servers that have restarted after a clean stop.

use super::sets::{Report, Set, has_stream};
use super::{Objections, Rule};

/// The run whose data a server's files had at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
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
    let is_named = set.master() == seal.run_id || set.contains(seal.run_id);
    let had_stream = |set: S| seal.histories.contains(&set.history());
    let was_master = parent.is_some_and(|it| it.master() == seal.run_id && had_stream(it));
    let has_kept = loaded.is_some_and(|it| has_stream(it, server).is_empty());
    Objections::NONE
        .require(Rule::SealedRun, is_named)
        .require(Rule::MemberStream, had_stream(set) || was_master)
        .require(Rule::SealedData, has_kept)
}
