//! The link of a replica to its master.

use std::time::Duration;

use crate::moment::Moment;
use crate::rng::Rng;

/// `repl-timeout`: silence that ends a link.
const REPL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a replica without a link tries again.
const RETRY: Duration = Duration::from_secs(1);

/// The state of a replica's link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Link {
    /// There is no link.
    Down {
        /// When the link was lost; `None` if there never was one.
        since: Option<Moment>,
        /// The time of the next attempt to connect.
        retry: Moment,
    },
    /// It receives the data set.
    Syncing {
        /// When it lost its last link.
        since: Option<Moment>,
        /// The stream of the master.
        stream: u64,
        /// When the full sync ends.
        done: Moment,
    },
    /// It receives writes.
    Up {
        /// The stream of the master.
        stream: u64,
        /// When it last received data from the master.
        heard: Moment,
    },
}

/// What a replica can see of its master.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Upstream {
    /// Packets pass both ways, and the process runs.
    pub talks: bool,
    /// Its kernel closed the connection: the process is gone, and packets pass.
    pub hung_up: bool,
    /// It would accept a new replica.
    pub serves: bool,
    /// The id of its current stream.
    pub stream: u64,
    /// It can continue the stream where the replica is: no full sync is needed.
    pub can_continue: bool,
    /// How long a replica needs for the data, in milliseconds.
    pub sync: (u64, u64),
}

/// What a replica receives from its master in a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Transfer {
    /// A snapshot, which replaces its data.
    Snapshot,
    /// The stream from its own offset on.
    Stream,
}

impl Link {
    /// The link one step later, and what the replica receives over it.
    pub(super) fn step(
        self,
        now: Moment,
        upstream: Upstream,
        rng: &mut Rng,
    ) -> (Self, Option<Transfer>) {
        let up = Self::Up {
            stream: upstream.stream,
            heard: now,
        };
        let retry_later = |since| {
            (
                Self::Down {
                    since,
                    retry: now + RETRY,
                },
                None,
            )
        };
        match self {
            Self::Down { retry, .. } if now < retry => (self, None),
            Self::Down { since, .. } if !upstream.talks || !upstream.serves => retry_later(since),
            Self::Down { .. } if upstream.can_continue => (up, Some(Transfer::Stream)),
            Self::Down { since, .. } => {
                let done = now + rng.millis(upstream.sync.0..upstream.sync.1);
                let stream = upstream.stream;
                (
                    Self::Syncing {
                        since,
                        stream,
                        done,
                    },
                    None,
                )
            }
            Self::Syncing { since, stream, .. } if !upstream.talks || stream != upstream.stream => {
                retry_later(since)
            }
            Self::Syncing { done, .. } if now < done => (self, None),
            Self::Syncing { .. } => (up, Some(Transfer::Snapshot)),
            Self::Up { stream, heard } => {
                let ended = upstream.hung_up || (upstream.talks && stream != upstream.stream);
                if ended || now.since(heard) > REPL_TIMEOUT {
                    let (since, retry) = (Some(now), now);
                    (Self::Down { since, retry }, None)
                } else if upstream.talks {
                    (up, Some(Transfer::Stream))
                } else {
                    (self, None)
                }
            }
        }
    }
}
