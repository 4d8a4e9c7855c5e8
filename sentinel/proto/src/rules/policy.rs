//! The three promotion policies, and the evidence that each one uses.

/// How a successor is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// As Redis Sentinel does.
    Stock,
    /// By measured lag (`docs/design/0018-the-last-copy.md`).
    MeasuredLag,
    /// Among the members of the in-sync set. Measured lag applies once a loss is accepted.
    InSyncSet,
}

/// What shows how much data a replica outside the in-sync set has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The state of its link to the master.
    Link,
    /// Its offset, against the last one of a master that is down.
    Offsets,
    /// Its surplus over a master that has restarted with less data. Its replicas are about to copy
    /// that master, so no promotion waits.
    Surplus,
}

impl Policy {
    /// Returns the policy of a master. A set stays in force until an election has ended it.
    ///
    /// Proxies promise their clients what the set of their lease says. If a changed setting alone
    /// ended the policy, a sentinel could promote a replica that lacks those writes. A wanted set
    /// counts too, because this sentinel may only have missed or lost it.
    pub const fn choose(has_set: bool, wants_set: bool, waits_for_master: bool) -> Self {
        if has_set || wants_set {
            Self::InSyncSet
        } else if waits_for_master {
            Self::MeasuredLag
        } else {
            Self::Stock
        }
    }

    /// Returns true if there is an in-sync set, or there should be one.
    pub const fn uses_set(self) -> bool {
        matches!(self, Self::InSyncSet)
    }

    /// Returns true if lag is measured and affects promotions.
    pub const fn measures_lag(self) -> bool {
        !matches!(self, Self::Stock)
    }

    /// Returns the evidence that applies now.
    ///
    /// A master that has lost data is S_DOWN too, so that case comes first: its last offset is of
    /// the new run, and says nothing about the replicas. While the master is up, its offset keeps
    /// moving, so only the link can be judged.
    pub const fn evidence(self, is_master_down: bool, has_master_lost_data: bool) -> Evidence {
        match self {
            Self::Stock => Evidence::Link,
            Self::MeasuredLag | Self::InSyncSet if has_master_lost_data => Evidence::Surplus,
            Self::MeasuredLag | Self::InSyncSet if is_master_down => Evidence::Offsets,
            Self::MeasuredLag | Self::InSyncSet => Evidence::Link,
        }
    }
}
