//! The records of failovers that are being built. [`crate::reports`] fills them.

use std::collections::BTreeMap;

use codis_core::addr::Addr;
use codis_core::history::{Record, Stage, Vote};
use codis_core::time::Time;

use crate::schedule::MasterId;

/// The most stages in a record. Each reconfigured replica adds one.
const STAGES_MAX: usize = 64;

/// For each master: the failover in progress, the last failed one, and the last successful one.
#[derive(Default, Debug)]
pub(crate) struct History {
    pub(crate) open: BTreeMap<MasterId, Open>,
    pub(crate) failed: BTreeMap<MasterId, Open>,
    pub(crate) done: BTreeMap<MasterId, Open>,
}

/// A record that is being built.
#[derive(Clone, Debug)]
pub(crate) struct Open {
    /// The time to which its stages are relative.
    pub(crate) zero: Time,
    /// When the master became O_DOWN, if it did.
    pub(crate) o_down: Option<Time>,
    pub(crate) record: Record,
}

impl Open {
    pub(crate) fn mark(&mut self, name: &str, at: Time, addr: Option<Addr>) {
        if self.record.stages.len() < STAGES_MAX {
            let ms = u64::try_from(at.since(self.zero).as_millis()).unwrap_or(u64::MAX);
            let name = name.to_owned();
            self.record.stages.push(Stage { name, ms, addr });
        }
    }

    pub(crate) fn has_done(&self, addr: &Addr) -> bool {
        let done = |stage: &Stage| stage.addr.as_ref() == Some(addr);
        self.record.stages.iter().any(done)
    }

    pub(crate) fn add_votes(&mut self, votes: Vec<Vote>) {
        for vote in votes {
            let known = |it: &Vote| it.voter == vote.voter;
            if !self.record.votes.iter().any(known) {
                self.record.votes.push(vote);
            }
        }
    }
}
