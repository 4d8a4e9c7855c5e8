//! The rules for in-sync sets and promotions. They keep every acknowledged write.
//!
//! A proxy acknowledges a write only when the master and all members of the set have it. So any
//! member can replace the master without a loss, for as long as it keeps its data. These rules
//! decide whether it has, from two ids in its `INFO`:
//!
//! - The *run id* names one process. It changes at a restart, which may lose the end of the files.
//! - The *replication id*, here `history`, names one stream of writes. A replica has that of its
//!   master. A promotion starts a new id, and keeps the old one as `history_before`. A full sync
//!   replaces both, and all data.
//!
//! The functions are generic over those ids. The default id is the empty one.

use codis_core::in_sync::InSyncSet;

use super::policy::Policy;
use super::{Condition, Objections};
use crate::info::{Info, Role};

/// An in-sync set.
pub trait Set<Id: Eq>: Copy {
    /// Returns the run id of the master.
    fn master(self) -> Id;
    /// Returns the replication id of the master.
    fn history(self) -> Id;
    /// Returns true if the process with this run id is a member.
    fn contains(self, run_id: Id) -> bool;
}

impl<'a> Set<&'a str> for &'a InSyncSet {
    fn master(self) -> &'a str {
        &self.master
    }

    fn history(self) -> &'a str {
        &self.history
    }

    fn contains(self, run_id: &'a str) -> bool {
        self.has(run_id)
    }
}

/// What the rules read of a server's `INFO`.
#[derive(Clone, Copy, Debug)]
pub struct Report<Id> {
    /// The id of its process.
    pub run_id: Id,
    /// Its replication id.
    pub history: Id,
    /// The replication id that this one continues.
    pub history_before: Id,
    /// Its replication offset.
    pub offset: u64,
    /// It has the master role.
    pub is_master: bool,
    /// Its link to a master is up.
    pub is_linked: bool,
    /// It is loading its data.
    pub is_loading: bool,
    /// It has skipped a replicated command.
    pub has_skipped: bool,
    /// A full sync has broken off after it had dropped its data. That changes no id.
    pub is_emptied: bool,
}

impl Info {
    /// Returns what the safety rules read.
    pub(crate) fn report(&self) -> Report<&str> {
        Report {
            run_id: &self.run_id,
            history: &self.data.history,
            history_before: &self.data.history_before,
            offset: self.offset,
            is_master: self.role == Role::Master,
            is_linked: self.master_link_up,
            is_loading: self.loading,
            has_skipped: self.abilities.skipped > 0,
            // `is_flushed` is a replica that was made a master by hand, and then lost all keys. And
            // a replica of an empty group has a backlog of its stream, which only a full sync
            // drops.
            is_emptied: self.is_flushed
                || self.lacks_backlog && self.data.keys == Some(0) && !self.loading,
        }
    }
}

/// Judges whether a server has the stream `history`: it follows it, or its own continues it.
///
/// A server with other ids has copied another master in full, and has dropped the writes of this
/// stream. The right ids do not suffice either. A replica can skip a command that fails there, and
/// a full sync that breaks off leaves it empty. Neither changes an id.
pub fn has_stream<Id: Copy + Eq + Default>(history: Id, server: Report<Id>) -> Objections {
    let continues = server.history == history || server.history_before == history;
    // Before Redis 4, replicas have neither ids nor a backlog.
    let is_emptied = server.is_emptied && history != Id::default();
    Objections::NONE
        .require(Condition::MemberStream, continues)
        .require(Condition::MemberIntact, !server.has_skipped && !is_emptied)
}

/// Returns true if the master of `set` is the process of `earlier`, with the same stream.
///
/// That master then still has all writes of the earlier set, so it and the members can carry over.
pub fn continues<Id: Eq, S: Set<Id>>(set: S, earlier: S) -> bool {
    set.master() == earlier.master() && set.history() == earlier.history()
}

/// Returns the parent of `next`: the last set of the previous master, while that process is a
/// member. `parent` is that of `last`.
///
/// After a switchover, the previous master is a member at once, but has its own replication id
/// until it has connected. The parent is what shows that id to be valid. Without it, that server
/// would not count if the new master died in that moment, although it has every write.
pub fn next_parent<Id: Eq, S: Set<Id>>(next: S, last: S, parent: Option<S>) -> Option<S> {
    let parent = if continues(next, last) { parent? } else { last };
    next.contains(parent.master()).then_some(parent)
}

/// Returns true if a server is the previous master, and still has its own stream. No later write is
/// acknowledged before it follows the new master.
pub(crate) fn is_previous_master<Id: Copy + Eq + Default>(
    parent: Option<impl Set<Id>>,
    server: Report<Id>,
) -> bool {
    parent.is_some_and(|parent| {
        parent.master() == server.run_id && has_stream(parent.history(), server).is_empty()
    })
}

/// Judges whether a report shows that a server has all acknowledged writes.
///
/// The run id matters because a restarted server can have the same address and replication id, but
/// a shorter file. The stream matters because a running process can have copied another master.
pub fn is_member<Id: Copy + Eq + Default, S: Set<Id>>(
    set: S,
    parent: Option<S>,
    server: Report<Id>,
) -> Objections {
    let stream = match is_previous_master(parent, server) {
        true => Objections::NONE,
        false => has_stream(set.history(), server),
    };
    stream.require(Condition::MemberProcess, set.contains(server.run_id))
}

/// Returns true if the member `run_id` may still have the acknowledged writes. `report` is from its
/// address, and not older than the set. A missing report proves nothing.
///
/// This is the cautious counterpart of [`is_member`]. While it holds for any member, no server with
/// less may become the master. A silent member may only be cut off, and one that loads shows no
/// valid ids yet. Giving up either would let it copy a master that lacks writes.
pub fn may_have_writes<Id: Copy + Eq + Default, S: Set<Id>>(
    set: S,
    parent: Option<S>,
    run_id: Id,
    report: Option<Report<Id>>,
) -> bool {
    report.is_none_or(|report| {
        report.run_id == run_id && (report.is_loading || is_member(set, parent, report).is_empty())
    })
}

/// Returns true if the master is another process than the set names, or has another stream.
///
/// It may then lack acknowledged writes: it has restarted, or was a replica of another server in
/// between. While it still is one, it shows that server's id, and takes no write. It gets the
/// master role back only if it still has the stream of the set ([`super::fence::is_intact`]).
pub fn has_master_changed<Id: Copy + Eq>(set: impl Set<Id>, master: Report<Id>) -> bool {
    master.run_id != set.master() || (master.is_master && master.history != set.history())
}

/// Returns true if a server's stream continues the master's, as after its promotion.
pub fn has_succeeded<Id: Copy + Eq + Default>(server: Report<Id>, master: Report<Id>) -> bool {
    master.history != Id::default() && server.history_before == master.history
}

/// Judges whether the master may get a new set. `has_holder` is true if a member may still have the
/// acknowledged writes; a new set would disqualify it.
///
/// Why a restarted master must yield.
/// 1. Master M and member R have write W. M loses its power, and restarts without W.
/// 2. A leader confirms M with a new set. R has another replication id, so it is left out.
/// 3. R copies M. No server has W, although R had it all the time.
pub const fn may_replace_set(has_master_changed: bool, has_holder: bool) -> Objections {
    Objections::NONE.require(Condition::MasterYields, !(has_master_changed && has_holder))
}

/// Returns true if a replica receives the master's stream.
pub(crate) fn replicates<Id: Copy + Eq>(replica: Report<Id>, master: Report<Id>) -> bool {
    !replica.is_master
        && replica.is_linked
        && !replica.is_loading
        && replica.history == master.history
}

/// Judges whether a replica has all that the master had at `offset`. It may join the set if that
/// offset was read after the votes.
///
/// Why after the votes. They have ended all leases, so no further write is acknowledged before the
/// new set applies. With an earlier offset, writes after it could be acknowledged without this
/// replica, which would then be a member that lacks them. Offsets of two streams are unrelated, so
/// the replica must also have the master's id.
pub fn has_caught_up<Id: Copy + Eq>(
    replica: Report<Id>,
    master: Report<Id>,
    offset: u64,
) -> Objections {
    let has_all = replicates(replica, master) && replica.offset >= offset;
    Objections::NONE.require(Condition::CaughtUp, has_all)
}

/// Why a replica outside the set may be promoted without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// No loss is accepted.
    None,
    /// `unclean-after-milliseconds` has passed, or the master has lost data. That counts only when
    /// no member may have the acknowledged writes.
    LastResort {
        /// A member may have them.
        has_holder: bool,
    },
}

/// Judges the choice of a replica without an operator.
///
/// A replica outside the set may lack any number of acknowledged writes. So it is chosen only if
/// that loss is accepted, and never while a member may return with those writes. A group without a
/// set replicates asynchronously, and has no such promise to keep.
pub const fn may_promote(policy: Policy, is_member: bool, consent: Consent) -> Objections {
    let accepts_loss = matches!(consent, Consent::LastResort { has_holder: false });
    let is_allowed = !policy.uses_set() || is_member || accepts_loss;
    Objections::NONE.require(Condition::MembersOnly, is_allowed)
}

/// Returns true if an operator's order overrides the objections to a loss.
///
/// While the master is up, it has the writes, and the operator can simply wait for the replica.
pub const fn may_force(is_forced: bool, is_master_down: bool) -> bool {
    is_forced && is_master_down
}

/// Judges whether the chosen replica's latest report is still that of a member. `chosen` has the
/// members' replication ids at the choice.
///
/// Time passes between the choice and the promotion. A replica that restarts or copies another
/// server meanwhile has lost what it was chosen for. An earlier leader may also have promoted a
/// member and stopped before it published that. The other members then have a newer id than the
/// set, with the same writes, so those ids count too. Each id in `chosen` is that of a server which
/// had passed [`is_member`], so none is of a foreign stream.
pub fn is_still_member<Id: Copy + Eq + Default>(
    set: impl Set<Id>,
    chosen: impl IntoIterator<Item = Id>,
    promoted: Report<Id>,
) -> Objections {
    let mut streams = chosen
        .into_iter()
        .map(|history| has_stream(history, promoted));
    let stream = streams.find(|objections| objections.is_empty());
    stream
        .unwrap_or(has_stream(set.history(), promoted))
        .require(Condition::MemberProcess, set.contains(promoted.run_id))
}

/// Judges the order to promote the chosen replica, and the publication of that promotion.
///
/// A loss may be accepted, but never be silent.
pub const fn may_proceed(is_still_member: bool, reports_loss: bool) -> Objections {
    Objections::NONE.require(Condition::StillMember, is_still_member || reports_loss)
}

/// Returns true if the master that a switchover replaces is a member of the new set. It has every
/// acknowledged write, so its offset need not be checked.
///
/// That holds only for the process and the stream of the old set. A restarted master may lack
/// writes, and could be promoted as a member later.
pub fn may_keep_master<Id: Copy + Eq>(set: impl Set<Id>, old: Report<Id>) -> bool {
    old.is_master && !has_master_changed(set, old)
}
