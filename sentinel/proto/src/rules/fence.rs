//! The rules of the order fence (`docs/design/0044-the-order-fence.md`).
//!
//! A server obeys an order however late it arrives. So the sender marks its connection before it
//! asks a majority, and a leader closes the marked connections after a majority has voted. One
//! sentinel is in both majorities: the order has run before the leader's report, or never runs.

use codis_core::epoch::Epoch;
use codis_core::orders::{Promise, is_cleared};

use super::epochs::Voter;
use super::sets::{Report, Set, has_stream, is_previous_master, may_keep_master};
use super::{AnyRule, Objections};

/// Returns a sentinel's answer to `SENTINEL PROMISE`.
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
pub fn may_order(
    is_marked: bool,
    epoch: Epoch,
    answers: impl IntoIterator<Item = Promise>,
    voters: usize,
) -> Objections {
    Objections::NONE
        .require_any(AnyRule::Marked, is_marked)
        .require_any(AnyRule::Promised, is_cleared(epoch, answers, voters))
}

/// Judges whether a leader may name a server as the master or as a member. It must have closed the
/// other marked connections after its votes, and have requested the server's report after that.
pub const fn may_name(has_closed_orders: bool, has_later_report: bool) -> Objections {
    Objections::NONE
        .require_any(AnyRule::OrdersClosed, has_closed_orders)
        .require_any(AnyRule::LaterReport, has_later_report)
}

/// Judges whether a member's role lets it stay in a re-election. One that follows another server
/// can lose its data at any time. [`super::sets::is_member`] judges the data that it has now.
pub fn is_in_place<Id: Copy + Eq + Default, S: Set<Id>>(
    parent: Option<S>,
    member: Report<Id>,
    follows_master: bool,
) -> Objections {
    let stays = match member.is_master {
        true => is_previous_master(parent, member),
        false => follows_master,
    };
    Objections::NONE.require_any(AnyRule::InPlace, stays)
}

/// Judges whether a master that follows another server can be reopened without a loss.
pub fn is_intact<Id: Copy + Eq + Default>(set: impl Set<Id>, master: Report<Id>) -> Objections {
    is_reopened(set, set.history(), master)
}

/// Judges whether a master still has the data of a report that passed [`is_intact`], and that had
/// the replication id `intact`. A full sync can end before the order to reopen it arrives.
pub fn is_reopened<Id: Copy + Eq + Default>(
    set: impl Set<Id>,
    intact: Id,
    master: Report<Id>,
) -> Objections {
    // While a server loads a full sync, it still shows the ids of the data that it has dropped.
    let has_data = !master.is_loading && has_stream(intact, master).is_empty();
    let is_same = master.run_id == set.master();
    Objections::NONE.require_any(AnyRule::MasterIntact, is_same && has_data)
}

/// Returns true if the master that a switchover replaces is a member of the new set. An earlier
/// leader may already have pointed it at the new master.
pub fn may_keep_previous<Id: Copy + Eq + Default>(
    set: impl Set<Id>,
    old: Report<Id>,
    follows_new: bool,
) -> bool {
    may_keep_master(set, old) || (follows_new && is_intact(set, old).is_empty())
}
