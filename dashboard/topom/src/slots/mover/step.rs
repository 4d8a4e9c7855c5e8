//! The steps that the mover stores, each validated against the current records.

use codis_core::copy::Mark;
use codis_core::model::{ActionState, SlotAction, SlotMapping};
use codis_core::records::SlotActions;

use crate::Edit;
use crate::edit::without_cancel;
use crate::{Change, Cluster, Refusal};

/// One write of a slot's migration. It is refused if the slot's record has changed since the step
/// was created, because an operator cancelled the migration or another dashboard advanced it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The record that the step starts from.
    pub seen: SlotMapping,
    /// The transition to store.
    pub act: Act,
    /// For a flip, the mark of the copy.
    pub mark: Option<Mark>,
}

/// The transition that a step makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// `pending` to `preparing`.
    Prepare,
    /// Like `Prepare`, for a slot that is copied: from now on its target may have keys of it.
    Copy,
    /// Holds the slot at the proxies. Not stored.
    Hold,
    /// Ends the hold; the slot is served according to its record.
    Release,
    /// `preparing` to `prepared`: all proxies that can serve are locked.
    Prepared,
    /// `preparing` to `finished`: all proxies that can serve are locked, and the copy is complete.
    /// From now on the source's keys are outdated.
    Flip,
    /// Records that a group no longer has outdated keys of the slot.
    Forget {
        /// The group that was swept.
        group: u32,
    },
    /// `prepared` to `migrating`.
    Migrate,
    /// Swaps source and target, in state `prepared`: all proxies that can serve are locked, and no
    /// migrate command is running.
    TurnRound,
    /// Ends a migration whose keys cannot be migrated, and assigns the slot to one of its groups.
    Settle {
        /// The group that has the keys.
        group: u32,
    },
    /// `migrating` to `finished`: the source has no keys left.
    Finish,
    /// Ends the migration, and assigns the slot to its target.
    Clear,
}

impl Step {
    /// Returns the id of the slot.
    pub const fn slot(&self) -> u16 {
        self.seen.id
    }

    /// Returns the changes of the records that make this step.
    pub fn edit(&self, cluster: &Cluster) -> Edit {
        let slot = self.seen.id;
        let held = cluster.is_held(slot);
        if *cluster.slot(slot)? != self.seen {
            // The write that changed the record has already ended the hold.
            return if matches!(self.act, Act::Release) {
                Ok(Vec::new())
            } else {
                Err(Refusal::ActionState(slot))
            };
        }
        let wished = cluster.is_cancelled(&self.seen);
        match (self.act, self.seen.action.state) {
            (Act::Prepare, ActionState::Pending) => {
                self.quiet(cluster)?;
                Ok(vec![self.to(ActionState::Preparing)])
            }
            (Act::Copy, ActionState::Pending) => {
                self.quiet(cluster)?;
                Ok(self.copied(cluster))
            }
            (Act::Flip, ActionState::Preparing) if held => Ok(self.flipped(cluster)),
            (Act::Forget { group }, _) => {
                Ok(vec![self.copies(cluster, |it| it.forget_copy(group, slot))])
            }
            (Act::Hold, _) => Ok(vec![Change::Hold { slot, held: true }]),
            (Act::Release, _) if !held => Ok(Vec::new()),
            (Act::Release, _) => Ok(vec![Change::Hold { slot, held: false }]),
            (Act::Prepared, ActionState::Preparing) if held => {
                Ok(vec![self.to(ActionState::Prepared)])
            }
            (Act::Migrate, ActionState::Prepared) if !wished => {
                Ok(vec![self.to(ActionState::Migrating)])
            }
            (Act::TurnRound, ActionState::Prepared) if wished => Ok(self.turned(cluster)),
            (Act::TurnRound, ActionState::Migrating | ActionState::Finished) if wished && held => {
                Ok(self.turned(cluster))
            }
            (Act::Settle { group }, ActionState::Migrating | ActionState::Finished)
                if wished && [self.seen.group_id, self.seen.action.target_id].contains(&group) =>
            {
                Ok(self.cleared(cluster, group))
            }
            (Act::Finish, ActionState::Migrating) if !wished => {
                Ok(vec![self.to(ActionState::Finished)])
            }
            (Act::Clear, ActionState::Finished) if !wished => {
                Ok(self.cleared(cluster, self.seen.action.target_id))
            }
            (
                Act::Prepare
                | Act::Copy
                | Act::Flip
                | Act::Prepared
                | Act::Migrate
                | Act::TurnRound
                | Act::Settle { .. }
                | Act::Finish
                | Act::Clear,
                _,
            ) => Err(Refusal::ActionState(slot)),
        }
    }

    /// A migration does not start during a promotion in one of its groups, or while pins change.
    fn quiet(&self, cluster: &Cluster) -> Result<(), Refusal> {
        if cluster.is_all_held() {
            return Err(Refusal::PinsChanging);
        }
        let groups = [self.seen.group_id, self.seen.action.target_id];
        match groups.into_iter().find(|id| cluster.is_promoting(*id)) {
            Some(group) => Err(Refusal::GroupPromoting(group)),
            None => Ok(()),
        }
    }

    /// Records that the target may have keys of the slot from now on.
    fn copied(&self, cluster: &Cluster) -> Vec<Change> {
        let (slot, target) = (self.seen.id, self.seen.action.target_id);
        let copies = self.copies(cluster, |it| it.note_copy(target, slot));
        vec![self.to(ActionState::Preparing), copies]
    }

    /// Records that the target's keys are now the valid ones, and the source's are outdated.
    fn flipped(&self, cluster: &Cluster) -> Vec<Change> {
        let (slot, target) = (self.seen.id, self.seen.action.target_id);
        let copies = self.copies(cluster, |it| {
            it.forget_copy(target, slot);
            it.note_copy(self.seen.group_id, slot);
            if let Some(mark) = self.mark.as_ref().filter(|_| self.seen.group_id != 0) {
                it.note_flip(slot, mark);
            }
        });
        // This order ensures that the new owner's keys never count as outdated.
        vec![copies, self.to(ActionState::Finished)]
    }

    /// Changes the record of which groups have keys that they do not serve.
    fn copies(&self, cluster: &Cluster, change: impl FnOnce(&mut SlotActions)) -> Change {
        let mut actions = cluster.slot_actions().clone();
        change(&mut actions);
        Change::PutSlotActions(actions)
    }

    fn to(&self, state: ActionState) -> Change {
        let mut slot = self.seen.clone();
        slot.action.state = state;
        Change::PutSlot(slot)
    }

    /// Swaps the two groups. The cancellation is removed last; if it remains, it does not match the
    /// new target.
    fn turned(&self, cluster: &Cluster) -> Vec<Change> {
        let seen = &self.seen;
        let back = Change::PutSlot(SlotMapping {
            id: seen.id,
            group_id: seen.action.target_id,
            action: SlotAction {
                index: seen.action.index,
                state: ActionState::Prepared,
                target_id: seen.group_id,
            },
        });
        std::iter::once(back)
            .chain(without_cancel(cluster, seen.id))
            .collect()
    }

    /// Ends the migration. A cancellation left by a crash is removed first, so that it cannot apply
    /// to the slot's next migration.
    fn cleared(&self, cluster: &Cluster, group_id: u32) -> Vec<Change> {
        let cleared = Change::PutSlot(SlotMapping {
            id: self.seen.id,
            group_id,
            action: SlotAction::default(),
        });
        let wish = without_cancel(cluster, self.seen.id);
        wish.into_iter().chain([cleared]).collect()
    }
}
