//! Follows the checkpoints of a group (`docs/design/0065-checkpoints.md`).

use std::time::Duration;

use codis_core::identity::{Announcement, Checkpoint};

use crate::core::Core;
use crate::info::Role;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::rules::copies::BEHIND_MIN;
use crate::rules::files::Files;
use crate::schedule::{Key, Who};

impl Master {
    /// Handles a checkpoint that a server has delivered.
    pub(crate) fn note_checkpoint(&mut self, core: &mut Core, who: &Who, announced: Announcement) {
        if *who != Who::Master {
            if let Some(server) = self.server_mut(who) {
                server.loaded.checkpoint = Some(announced.checkpoint);
                server.loaded.publisher = announced.run_id;
            }
            if self.restarts.open().is_some() {
                core.touch(Key::Master(self.id));
            }
            return;
        }
        // A new run must first be compared with the last checkpoint of the previous one.
        let is_known = self.server.info.as_ref().is_some_and(|(_, info)| {
            (info.role, info.id) == (Role::Master, Some(announced.checkpoint.master))
                && info.run_id == announced.run_id
        });
        if is_known {
            self.checkpoint = Some(announced);
        }
    }

    /// Returns true if the master has synced each write, and still lacks a checkpoint.
    pub(super) fn has_lost_synced_writes(&self) -> bool {
        self.server.loaded.lost.is_some() && self.was_synced()
    }

    /// Returns what the restart has done to the master's files.
    pub(super) fn master_files(&self) -> Files {
        let (files, loaded) = (self.server.aof.files(), &self.server.loaded);
        let is_checked = self.checkpoint.is_some() && loaded.reached.is_some();
        files.by_checkpoints(loaded.lost, is_checked && self.was_synced())
    }

    /// Returns the last checkpoint that a replica has.
    pub(super) fn checkpoint_of(replica: &Replica) -> Option<Checkpoint> {
        // A full sync that broke off has left it empty.
        let has_data = replica.info().is_some_and(|it| !it.report().is_emptied);
        replica.server.loaded.checkpoint.filter(|_| has_data)
    }

    /// Returns a replica's checkpoint, and whether this master has published it.
    pub(super) fn checkpoint_beside_master(&self, replica: &Replica) -> Option<(Checkpoint, bool)> {
        let (checkpoint, loaded) = (Self::checkpoint_of(replica)?, &self.server.loaded);
        let id = self.server.info.as_ref().and_then(|(_, info)| info.id);
        let reach = loaded.reached.map_or(checkpoint.number, |it| it.reach);
        // Once the master serves, it publishes higher numbers than its files had.
        let is_of_this_run = checkpoint.lead_over(id, reach).is_some_and(|lead| {
            replica.server.loaded.publisher == self.server.run_id
                || !(self.awaits_opening() || Some(lead) <= loaded.lost)
        });
        let number = if is_of_this_run {
            reach
        } else {
            checkpoint.number
        };
        let master = checkpoint.master;
        Some((Checkpoint { master, number }, id == Some(master)))
    }

    /// Returns the number of its last checkpoint of this master: 0 if it has only one of another
    /// master, and `None` if it has none.
    pub(super) fn number_of(&self, replica: &Replica) -> Option<u64> {
        let (own, (_, master)) = Self::checkpoint_of(replica).zip(self.server.info.as_ref())?;
        // A master with a new disk has a new id.
        let last = self.checkpoint.as_ref().map(|it| it.checkpoint.master);
        let is_masters = [master.id, last].contains(&Some(own.master));
        Some(if is_masters { own.number } else { 0 })
    }

    /// Returns true if a replica lacks checkpoints that this sentinel has seen.
    pub(super) fn lacks_checkpoints(&self, replica: &Replica) -> bool {
        let both = self.checkpoint.as_ref().zip(replica.server.loaded.reached);
        let both = both.filter(|_| !replica.server.loaded.may_be_beyond());
        both.is_some_and(|(last, _)| {
            let own = self.number_of(replica).unwrap_or(0);
            Duration::from_millis(last.checkpoint.number.saturating_sub(own)) > BEHIND_MIN
        })
    }
}
