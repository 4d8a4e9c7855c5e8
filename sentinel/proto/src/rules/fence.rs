//! The rules of the order fence (`docs/design/0044-the-order-fence.md`).
//!
//! An order such as `REPLICAOF` has no epoch, and a server obeys it however late it arrives. A late
//! one could make the new master copy the old one, which erases acknowledged writes.
//!
//! Why a late order does no harm. Sentinel A decides in epoch 5 that server S must become a
//! replica, and is then paused.
//! 1. Before the pause, A has *marked* its connection to S with a client name. A majority has then
//!    *promised* that it knows no later election.
//! 2. B wins epoch 6. One of its voters was in A's majority, and promised before it voted. So A's
//!    connection was marked before B was elected.
//! 3. B closes all marked connections at S, and only then reads S's report.
//!
//! So A's order either ran before step 3, and B sees its effect, or its connection is gone.

use codis_core::epoch::Epoch;
use codis_core::orders::{Promise, is_cleared};

use super::epochs::Voter;
use super::sets::{Report, Set, has_stream, is_previous_master, may_keep_master};
use super::{Condition, Objections};

/// Returns a sentinel's answer to `SENTINEL PROMISE`.
///
/// It includes a binding vote, because that may have elected a leader whose configuration has not
/// arrived yet. A sentinel that abstains may have forgotten such a vote, so it promises nothing.
pub fn promise(voter: Voter) -> Promise {
    match voter.is_abstaining {
        true => Promise::Unknown,
        false => Promise::Epoch(voter.config.max(voter.binding)),
    }
}

/// Judges whether a connection may carry an order that was decided under `epoch`.
///
/// `is_marked` is true if the server has confirmed the mark of this connection. The `answers`
/// include the sender's own, and their questions were sent after that confirmation.
///
/// A leader would not close an unmarked connection. And with an answer from before the mark, a
/// leader could be elected and close the connections in between, and so miss this one.
pub fn may_order(
    is_marked: bool,
    epoch: Epoch,
    answers: impl IntoIterator<Item = Promise>,
    voters: usize,
) -> Objections {
    Objections::NONE
        .require(Condition::Marked, is_marked)
        .require(Condition::Promised, is_cleared(epoch, answers, voters))
}

/// Judges whether a leader may name a server as the master or as a member. It must have closed the
/// other marked connections after its votes, and have requested the server's report after that.
///
/// Without the first, an order could still run after the server is named. Without the second, one
/// could have run between the report and the closing. Either way, the set would name a server that
/// is about to lose its data.
pub const fn may_name(has_closed_orders: bool, has_later_report: bool) -> Objections {
    Objections::NONE
        .require(Condition::OrdersClosed, has_closed_orders)
        .require(Condition::LaterReport, has_later_report)
}

/// Judges whether a leader may name a server as the master. After it has closed the other orders,
/// it must have seen that the server syncs each write, and has no sync in progress.
///
/// A relaxed replica has the last acknowledged writes only in memory. The old master may never
/// return, and a power cut can follow at once. An order to relax that ran later would expose each
/// new write in the same way.
pub const fn may_serve(has_synced: bool) -> Objections {
    Objections::NONE.require(Condition::MasterSyncs, has_synced)
}

/// Judges whether a member's role lets it stay in a re-election. One that follows another server
/// can lose its data at any time. [`super::sets::is_member`] judges the data that it has now.
///
/// A member that has the master role receives no further writes, and was detached by an unknown
/// party that may change its data. The exception is the previous master after a switchover, whose
/// own set is the `parent`. A leader has left it in that role, and its leases have ended, so no
/// proxy writes to it.
pub fn is_in_place<Id: Copy + Eq + Default, S: Set<Id>>(
    parent: Option<S>,
    member: Report<Id>,
    follows_master: bool,
) -> Objections {
    let stays = match member.is_master {
        true => is_previous_master(parent, member),
        false => follows_master,
    };
    Objections::NONE.require(Condition::InPlace, stays)
}

/// Judges whether a master that follows another server can be reopened without a loss.
///
/// An order that ran before the fence can leave the master following its own replica. It has lost
/// nothing if it is the same process, and has not copied another stream.
pub fn is_intact<Id: Copy + Eq + Default>(set: impl Set<Id>, master: Report<Id>) -> Objections {
    is_reopened(set, set.history(), master)
}

/// Judges whether a master still has the data of a report that passed [`is_intact`], and that had
/// the replication id `intact`. A full sync can end before the order to reopen it arrives.
///
/// The leader would then name a master with another server's data as one without a loss.
pub fn is_reopened<Id: Copy + Eq + Default>(
    set: impl Set<Id>,
    intact: Id,
    master: Report<Id>,
) -> Objections {
    // While a server loads a full sync, it still shows the ids of the data that it has dropped.
    let has_data = !master.is_loading && has_stream(intact, master).is_empty();
    let is_same = master.run_id == set.master();
    Objections::NONE.require(Condition::MasterIntact, is_same && has_data)
}

/// Returns true if the master that a switchover replaces is a member of the new set. An earlier
/// leader may already have pointed it at the new master.
///
/// If it is still a master, it must be the process of the set with its stream, since a restart may
/// have lost writes. If it already follows the new master, it must be intact. If it follows any
/// other server, a full sync could replace its data after it was named.
pub fn may_keep_previous<Id: Copy + Eq + Default>(
    set: impl Set<Id>,
    old: Report<Id>,
    follows_new: bool,
) -> bool {
    may_keep_master(set, old) || (follows_new && is_intact(set, old).is_empty())
}
