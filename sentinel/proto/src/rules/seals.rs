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
pub fn is_whole<Id: Copy + Eq + Default>(
    set: impl Set<Id>,
    seal: Sealed<Id>,
    loaded: Option<Id>,
    server: Report<Id>,
) -> Objections {
    let is_named = set.master() == seal.run_id || set.contains(seal.run_id);
    let has_kept = loaded.is_some_and(|it| has_stream(it, server).is_empty());
    Objections::NONE
        .require(Rule::SealedRun, is_named)
        .require(Rule::MemberStream, seal.histories.contains(&set.history()))
        .require(Rule::SealedData, has_kept)
}
