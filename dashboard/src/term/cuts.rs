//! The recent cuts for backups, and the last report of each follower.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::api::{Cut, DataSize, Follower};
use codis_runtime::peer::Peer;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::failure::Failure;

/// How long a silent follower keeps its target.
const CLAIM_FOR: Duration = Duration::from_secs(3);
/// The most followed targets.
const TARGETS_MAX: usize = 16;
/// The most bytes of a caller's texts.
pub(crate) const TEXT_BYTES_MAX: usize = 4096;

/// The state of one term.
pub(crate) struct Backups {
    state: Mutex<State>,
    /// Wakes the task that takes the cuts.
    pub wanted: Notify,
    pub began: Instant,
}

#[derive(Default)]
pub(crate) struct State {
    pub asked_at: Option<Instant>,
    pub cuts: VecDeque<Cut>,
    pub error: String,
    /// The last known replication id of each group's master.
    pub histories: BTreeMap<u32, String>,
    /// The last report about each target.
    pub followers: BTreeMap<String, Report>,
    /// The data of each group at its last position.
    pub sizes: BTreeMap<u32, DataSize>,
    /// Idle connections, by address.
    pub peers: BTreeMap<String, Peer>,
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backups").finish_non_exhaustive()
    }
}

impl Default for Backups {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            wanted: Notify::new(),
            began: Instant::now(),
        }
    }
}

impl Backups {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The last report of a follower.
pub(crate) struct Report {
    pub follower: Follower,
    pub at: Instant,
    /// What the records have received of this target: its oldest time, and whether it was silent.
    pub stored: Option<(i64, bool)>,
}

impl Report {
    pub(crate) fn is_silent(&self) -> bool {
        self.at.elapsed() >= CLAIM_FOR
    }
}

impl State {
    /// Records a report. Returns false if another process has its target.
    pub(crate) fn report(&mut self, mut follower: Follower) -> Result<bool, Failure> {
        let texts = [
            &follower.target,
            &follower.process,
            &follower.error,
            &follower.failure,
        ];
        let known = self.followers.get(&follower.target);
        if texts.iter().any(|it| it.len() > TEXT_BYTES_MAX)
            || known.is_none() && self.followers.len() >= TARGETS_MAX
        {
            return Err(Failure::new(format!(
                "a product may have {TARGETS_MAX} followed targets, with names of \
                 {TEXT_BYTES_MAX} bytes: run codis-admin backup forget"
            )));
        }
        if let Some(known @ Report { follower: last, .. }) = known {
            if last.process != follower.process && !known.is_silent() {
                return Ok(false);
            } else if follower.newest_ms == 0 {
                (follower.newest_ms, follower.newest) = (last.newest_ms, last.newest);
            }
        }
        let (at, stored) = (Instant::now(), known.and_then(|it| it.stored));
        self.followers.insert(
            follower.target.clone(),
            Report {
                follower,
                at,
                stored,
            },
        );
        Ok(true)
    }
}
