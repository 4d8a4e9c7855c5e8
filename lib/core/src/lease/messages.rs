//! The requests of proxies and dashboards about leases, and the sentinels' replies.

use std::time::Duration;

use crate::epoch::Epoch;
use crate::table::Revision;

/// A lease request, release or report that a proxy sends to a sentinel for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Requests a lease to write at this epoch.
    Applied(Epoch),
    /// Like `Applied`, with the revision of the proxy's slot table and the number of sentinels that
    /// it knows.
    Table(Epoch, Revision, usize),
    /// The proxy has stopped writing below this epoch and releases its leases.
    Fenced(Epoch),
    /// A client has written for the first time at this epoch. Informational only.
    Wrote(Epoch),
    /// The proxy lost a connection to the master of this epoch. This triggers a check of the
    /// master, and never counts as a vote against it.
    Lost(Epoch),
    /// The proxy's writes are waiting for the member at this index of the epoch's in-sync set.
    Late(Epoch, u8),
    /// Asks whether the member at this index has all that the master had when this ticket first
    /// arrived. A refusal says for how long the member is excused.
    Vouch(Epoch, u8, u64),
}

impl Claim {
    /// Returns true if the claim neither requests nor releases a lease.
    pub const fn is_report(self) -> bool {
        matches!(
            self,
            Self::Wrote(_) | Self::Lost(_) | Self::Late(..) | Self::Vouch(..)
        )
    }
}

/// A sentinel's decision on a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Leases are disabled for this group.
    Off,
    /// The lease is granted.
    Granted,
    /// The lease is refused.
    Refused,
    /// The lease is refused because the proxy's slot table or list of sentinels is too old.
    Stale,
    /// A planned switchover waits for the requests in flight. A requested lease is granted.
    Drain,
}

impl Verdict {
    /// Returns the wire representation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Granted => "granted",
            Self::Refused => "refused",
            Self::Stale => "stale",
            Self::Drain => "drain",
        }
    }

    /// Parses the wire representation.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [
            Self::Off,
            Self::Granted,
            Self::Refused,
            Self::Stale,
            Self::Drain,
        ];
        all.into_iter().find(|verdict| verdict.as_str() == word)
    }
}

/// A sentinel's reply to `SENTINEL FENCE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceVerdict {
    /// The floor is on disk, and all leases for lower revisions have expired.
    Done,
    /// The sentinel is waiting for a disk write or for a lease to expire; the caller retries.
    Pending,
    /// The master has a different epoch, or an election is in progress.
    Epoch,
    /// The sentinel cannot persist its state.
    Disk,
    /// Leases are disabled for this group, or the sentinel is rejoining.
    Off,
}

impl FenceVerdict {
    /// Returns the wire representation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Pending => "pending",
            Self::Epoch => "epoch",
            Self::Disk => "disk",
            Self::Off => "off",
        }
    }

    /// Parses the wire representation.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [
            Self::Done,
            Self::Pending,
            Self::Epoch,
            Self::Disk,
            Self::Off,
        ];
        all.into_iter().find(|verdict| verdict.as_str() == word)
    }
}

/// A sentinel's reply to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The decision.
    pub verdict: Verdict,
    /// The duration of a lease.
    pub lasts: Duration,
    /// The epoch of the master that the sentinel knows.
    pub config_epoch: Epoch,
    /// The epoch of the sentinel's last vote.
    pub fence_epoch: Epoch,
}

impl Answer {
    /// The reply of a sentinel that does not know the group or does not support leases.
    pub const OFF: Self = Self {
        verdict: Verdict::Off,
        lasts: Duration::ZERO,
        config_epoch: Epoch::ZERO,
        fence_epoch: Epoch::ZERO,
    };
}
