//! What a server's path shows of the files that it has loaded, and whether it still has their data.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::identity::{
    Announcement, Checkpoint, INFO_FIELD, REPLICA_PREFIX, Reached, Seal, Tail, find_in_path,
};
use codis_core::in_sync::InSyncSet;
use codis_core::topology::{PARKED_MASTER, parking};

use crate::info::{Data, Info};
use crate::rules::seals::{self, Sealed};

/// The files from which one run has started.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    run_id: String,
    seals: Vec<Seal>,
    pub(crate) tail: Tail,
    /// How far those files reach; `None` if it keeps no checkpoints.
    pub(crate) reached: Option<Reached>,
    /// The last checkpoint that this run has loaded or received.
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The process at which that was published, if it was received.
    pub(crate) publisher: String,
    /// By how much an earlier run of this master was beyond their reach.
    pub(crate) lost: Option<Duration>,
    /// That loss has had the chance to start a restart check.
    pub(crate) is_checked: bool,
    is_of_parked_master: bool,
    /// The epoch by which its start has made it a replica.
    replica_at: Option<Epoch>,
    /// Its replication id in the last report from before any sync.
    history: Option<String>,
    /// Whether it then had any keys, and keys without an expiry.
    had_keys: (bool, bool),
}

impl Info {
    /// Returns true if it has followed no server since its start.
    pub(crate) fn is_parked_since_start(&self) -> bool {
        self.is_unlinked_since_start() && self.master == Some(parking())
    }

    /// Returns true if it has been a replica without a link since its start.
    pub(crate) const fn is_unlinked_since_start(&self) -> bool {
        self.master_link_down_ms < 0 && self.data.history_before.is_empty()
    }

    /// Returns a master's data for a comparison. A parked one still has the replication id of its
    /// snapshot, so a replica that is ahead would seem to have synced with it.
    pub(crate) fn data_once_open(&self) -> Data {
        let mut data = self.data.clone();
        if self.is_parked_since_start() {
            data.history_before = std::mem::take(&mut data.history);
            data.offset_before = data.offset;
        }
        data
    }
}

impl Loaded {
    /// Returns true if its last checkpoint is the loaded one, and a rewrite had followed that.
    pub(crate) fn may_be_beyond(&self) -> bool {
        (self.reached).is_some_and(|it| it.is_rewritten && it.last == self.checkpoint)
    }

    /// Records an INFO reply of the server. For a master, `published` is the last checkpoint of
    /// its group.
    pub(crate) fn note(&mut self, info: &Info, published: Option<Announcement>) {
        let field = |name: &str| {
            let mut lines = info.text.lines();
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        };
        if self.run_id != info.run_id {
            let path = field(INFO_FIELD).unwrap_or_default();
            let reached = Reached::of_path(path);
            // A promoted server may have replaced the files that it has loaded.
            let has_own_data = !info.master_link_up
                && (info.data.history_before.is_empty() || info.data.offset_before == 0);
            let earlier = published.filter(|it| has_own_data && it.run_id != info.run_id);
            let both = earlier.zip(reached);
            *self = Self {
                reached,
                checkpoint: reached.and_then(|it| it.last),
                lost: both.and_then(|(it, own)| it.checkpoint.lead_over(info.id, own.reach)),
                run_id: info.run_id.clone(),
                seals: Seal::all_in(path),
                tail: Tail::of_path(path),
                is_of_parked_master: path.split('/').any(|name| name == PARKED_MASTER),
                replica_at: find_in_path(path, REPLICA_PREFIX).map(Epoch),
                ..Self::default()
            };
        }
        if self.is_sealed() && !info.master_link_up && Seal::is_pristine(field) {
            let keys = info.data.keys.unwrap_or(0);
            self.history = Some(info.data.history.clone());
            self.had_keys = (info.loading || keys > 0, keys > info.data.expires);
        }
    }

    /// Returns true if its start has parked it as a master.
    pub(crate) const fn is_of_parked_master(&self) -> bool {
        self.is_of_parked_master
    }

    /// Returns true if its start has made it a replica by an epoch before `epoch`.
    pub(crate) fn has_started_before(&self, epoch: Epoch) -> bool {
        self.replica_at.is_some_and(|it| it < epoch)
    }

    pub(crate) const fn is_sealed(&self) -> bool {
        !self.seals.is_empty()
    }

    /// Returns true if these are a master's files from another stop than its last one.
    pub(crate) fn is_outdated(&self, set: &InSyncSet) -> bool {
        self.is_sealed()
            && set.master != self.run_id
            && self.seals.iter().all(|seal| seal.run_id != set.master)
    }

    /// Returns true if a replica still has the files of a run that is not in the set.
    pub(crate) fn is_of_former_member(&self, set: &InSyncSet, info: &Info) -> bool {
        self.is_sealed()
            && info.is_parked_since_start()
            && !self.seals.iter().any(|seal| set.has(&seal.run_id))
    }

    /// Returns true if the process has all writes that were acknowledged under `set`.
    pub(crate) fn is_whole(
        &self,
        set: &InSyncSet,
        parent: Option<&InSyncSet>,
        info: &Info,
    ) -> bool {
        let mut report = info.report();
        // Only a master expires keys.
        report.is_emptied &= if report.is_master {
            self.had_keys.1
        } else {
            self.had_keys.0
        };
        self.seals.iter().any(|seal| {
            let sealed = Sealed::new(&*seal.run_id, [&*seal.history, &*seal.history_before]);
            seals::is_whole(set, parent, sealed, self.history.as_deref(), report).is_empty()
        })
    }
}
