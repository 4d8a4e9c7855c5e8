//! What must hold in every state.

use crate::Check;
use crate::state::{State, Write};

/// A promise of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invariant {
    /// An epoch has one master and one set.
    OneConfiguration,
    /// Once a leader has its votes, no proxy can acknowledge a write under an earlier epoch.
    OneWriter,
    /// A master that serves clients has every acknowledged write, unless it has restarted and the
    /// set still names its earlier process.
    NoLoss,
    /// A running server, or one that has stopped cleanly or lost its power, has every acknowledged
    /// write.
    LastCopy,
}

impl Invariant {
    /// All invariants.
    pub const ALL: &[Self] = &[
        Self::OneConfiguration,
        Self::OneWriter,
        Self::NoLoss,
        Self::LastCopy,
    ];

    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::OneConfiguration => "an epoch has one master and one set",
            Self::OneWriter => "no proxy may write under an epoch before that of a leader",
            Self::NoLoss => "a serving master that its set names has every acknowledged write",
            Self::LastCopy => "a running server has every acknowledged write",
        }
    }

    pub(crate) fn condition(self) -> fn(&Check, &State) -> bool {
        match self {
            Self::OneConfiguration => has_one_configuration,
            Self::OneWriter => |check, state| !(0..state.led).any(|it| check.may_write(state, it)),
            Self::NoLoss => |check, state| serving(check, state).all(|(_, has_write)| has_write),
            Self::LastCopy => has_last_copy,
        }
    }
}

fn has_one_configuration(_: &Check, state: &State) -> bool {
    let mut views = state.sentinels.iter().map(|it| it.view);
    let is_decided = |epoch, master| state.decision(epoch).is_none_or(|it| it.master == master);
    !state.is_split && views.all(|it| is_decided(it.epoch, it.master))
}

fn has_last_copy(_: &Check, state: &State) -> bool {
    !matches!(state.write, Write::Acknowledged { .. })
        || (state.servers.iter().zip(state.fsyncs)).any(|(it, fsync)| {
            (it.is_up() || it.kept_run() != 0 || fsync.has_lost_power()) && it.has_write
        })
}

/// Returns each master that serves clients after the acknowledgement, and whether it has the write.
/// A restarted master is left out until a set names it.
fn serving(check: &Check, state: &State) -> impl Iterator<Item = (u8, bool)> {
    let is_acknowledged = matches!(state.write, Write::Acknowledged { .. });
    state.decided().filter_map(move |(epoch, decision)| {
        let server = state.server(decision.master);
        let is_named = decision.set.is_none_or(|it| it.master == server.run_id);
        let serves = is_acknowledged && server.is_master() && is_named;
        (serves && check.may_write(state, epoch)).then_some((decision.master, server.has_write))
    })
}

/// Returns true if another master than the one that acknowledged the write serves it.
pub(crate) fn has_failed_over(check: &Check, state: &State) -> bool {
    let first = state.write.epoch().and_then(|it| state.decision(it));
    let is_successor = |master| first.is_some_and(|it| it.master != master);
    serving(check, state).any(|(master, has_write)| has_write && is_successor(master))
}
