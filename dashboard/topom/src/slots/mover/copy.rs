//! Migration by copying whole slots, which works between any two servers.
//!
//! ```text
//! preparing: target emptied --> copied, followed --> held, complete --> finished --> none
//! ```
//!
//! Before `finished` no proxy reads the copy, so a cancel or a crash has no effect on clients. The
//! records list the groups that may have outdated keys of a slot ([`SlotActions::copies`]): the
//! target from the start, and the source from `finished` on. These keys are deleted after all
//! proxies that can serve have confirmed the owner, and before the group gets the slot again.
//!
//! [`SlotActions::copies`]: codis_core::records::SlotActions::copies

use std::collections::BTreeMap;

use codis_core::model::{ActionState, SlotMapping};

use super::gates::Gates;
use super::slot::{Move, Next, State};
use super::{Act, Effect, SlotCopy, plan};
use crate::Cluster;

/// The state of a copy. It is reset by a restart of the dashboard and by a change of either master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Copy {
    /// The target may have old keys.
    Stale,
    /// The target has no outdated keys: none at all, or a copy that its replicas may not have yet.
    Empty,
    /// The target has all keys, and receives their changes.
    Followed,
    /// The target has the last change. The slot is not followed, so a release makes the copy stale.
    Complete,
}

/// After a failed completion, no slot is held for that target until its replicas keep up again.
pub(crate) fn wait_for_replicas(moves: &mut BTreeMap<u16, Move>, failed: u16) {
    let failed = moves
        .get(&failed)
        .filter(|it| it.state == State::Completing);
    let Some(target) = failed.map(|it| it.masters[1].clone()) else {
        return;
    };
    for migration in moves.values_mut() {
        if migration.copy == Copy::Followed && migration.masters[1] == target {
            migration.copy = Copy::Empty;
        }
    }
}

impl Move {
    /// Returns the next step of a slot that is copied.
    pub(super) fn copy(
        &mut self,
        cluster: &Cluster,
        record: &SlotMapping,
        gates: &mut Gates,
    ) -> Next {
        let held = cluster.is_held(record.id);
        self.check_masters(cluster, record);
        if self.copy == Copy::Complete && !held {
            self.copy = Copy::Stale;
        }
        // Without an owner there are no keys to copy.
        let has_no_source = self.copy == Copy::Empty && self.masters[0].is_empty();
        let is_ready = has_no_source || matches!(self.copy, Copy::Followed | Copy::Complete);
        let may_start = plan::may_start(cluster, record);
        if held && !(may_start && is_ready) {
            return self.store(record, Act::Release);
        }
        let may_continue = may_start
            && match self.copy {
                _ if is_ready && !held => gates.take_hold(),
                Copy::Empty if !has_no_source => gates.may_copy(record),
                Copy::Complete => gates.may_flip(record),
                Copy::Stale | Copy::Empty | Copy::Followed => true,
            };
        if !may_continue {
            return Next::Wait;
        }
        let [source, target] = self.masters.clone();
        let slot = record.id;
        match self.copy {
            Copy::Stale => self.sweep(slot, target),
            Copy::Empty if !has_no_source => {
                self.state = State::Copying;
                Next::Do(Effect::Copy(SlotCopy {
                    slot,
                    source,
                    target,
                }))
            }
            Copy::Empty | Copy::Followed | Copy::Complete if !held => self.store(record, Act::Hold),
            Copy::Empty | Copy::Followed | Copy::Complete if !self.confirmed => self.push(record),
            Copy::Followed => {
                self.state = State::Completing;
                Next::Do(Effect::Complete(SlotCopy {
                    slot,
                    source,
                    target,
                }))
            }
            Copy::Empty | Copy::Complete => self.store(record, Act::Flip),
        }
    }

    /// Returns true if the slot is held, or its last record is about to be stored: clients of any
    /// slot held now would have to wait for that commit too. A failed slot delays no other slot.
    pub(crate) fn is_flipping(&self, cluster: &Cluster, slot: u16) -> bool {
        let is_finished = |it: &SlotMapping| it.action.state == ActionState::Finished;
        self.copy != Copy::Stale
            && (cluster.is_held(slot)
                || self.state == State::Storing(Act::Hold)
                || (self.failures == 0 && cluster.slot(slot).is_ok_and(is_finished)))
    }

    /// Marks the copy as stale if either master has changed.
    pub(super) fn check_masters(&mut self, cluster: &Cluster, record: &SlotMapping) {
        let groups = [record.group_id, record.action.target_id];
        let masters = groups.map(|group| cluster.master(group));
        if self.masters != masters {
            self.masters = masters.map(str::to_owned);
            self.copy = Copy::Stale;
        }
    }

    fn sweep(&mut self, slot: u16, server: String) -> Next {
        self.state = State::Sweeping;
        Next::Do(Effect::Sweep { slot, server })
    }

    /// Deletes the outdated keys of a slot that is not migrating.
    pub(super) fn clean(&mut self, cluster: &Cluster, record: &SlotMapping) -> Next {
        let mut groups = cluster.slot_actions().groups_with_copies(record.id);
        let Some(group) = groups.next() else {
            return Next::End;
        };
        let server = cluster.master(group);
        if group == record.group_id || server.is_empty() || self.swept == Some(group) {
            self.swept = None;
            return self.store(record, Act::Forget { group });
        }
        if cluster.slot_actions().disabled || cluster.is_promoting(group) {
            return Next::Wait;
        }
        self.sweeping = Some(group);
        self.sweep(record.id, server.to_owned())
    }

    /// Returns true if a copy is running although the slot's record or one of the masters has
    /// changed.
    pub(crate) fn is_copy_obsolete(&self, cluster: &Cluster, record: &SlotMapping) -> bool {
        let groups = [record.group_id, record.action.target_id];
        let masters = || groups.map(|group| cluster.master(group));
        matches!(self.state, State::Copying | State::Completing)
            && (record.action.state != ActionState::Preparing || self.masters != masters())
    }

    /// Abandons the running copy.
    pub(super) fn abandon(&mut self) {
        self.copy = Copy::Stale;
        self.state = State::Open;
    }
}
