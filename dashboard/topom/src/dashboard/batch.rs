//! Decisions that are stored together.
//!
//! A store takes about as long for a few dozen records as for one, and while it works further
//! decisions arrive: those of a hundred slots that move, for instance. So whatever waits when the
//! store is free goes there as one commit. Each decision sees what those before it come to. It is
//! answered after the commit, as what it saw may not be stored; only one that saw nothing but
//! stored records, and changes none, is answered at once.

use std::ops::Range;
use std::sync::Arc;

use codis_core::stamp::ProductId;
use codis_core::time::Time;

use super::effect::{Edited, Recorded};
use super::input::{Audit, Decide, EditError, StoreFailure, View};
use super::records::{Caller, Ended};
use crate::records::arrivals;
use crate::records::stamp;
use crate::{Change, Cluster, Refusal, edit};

/// A change that is asked for.
pub(super) struct Asked {
    pub caller: Caller,
    pub audit: Audit,
    pub decide: Decide,
}

/// What was decided, and what the records become by it.
#[derive(Debug)]
pub(crate) struct Batch {
    before: View,
    cluster: Arc<Cluster>,
    changes: Vec<Change>,
    members: Vec<Member>,
    begun: Time,
}

/// One decision of the commit.
#[derive(Debug)]
struct Member {
    caller: Caller,
    audit: Audit,
    decided: Result<Decided, Refusal>,
}

/// A decision: which changes, and whether there was a record of the first one before.
#[derive(Debug)]
struct Decided {
    changes: Range<usize>,
    is_known: bool,
}

impl Batch {
    /// No decision yet, over the records as they are stored.
    pub(super) fn over(now: Time, before: View) -> Self {
        Self {
            cluster: before.cluster.clone(),
            before,
            changes: Vec::new(),
            members: Vec::new(),
            begun: now,
        }
    }

    /// How many changes there are. Those of the slot actions are one write, and count once.
    pub(super) fn len(&self) -> usize {
        let is_of_actions = |it: &&Change| matches!(it, Change::PutSlotActions(_));
        self.changes.len() - self.changes.iter().filter(is_of_actions).skip(1).count()
    }

    /// Returns true if no caller waits for a commit.
    pub(super) const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns true if a decision repairs the records. It chooses their version itself.
    fn has_recovery(&self) -> bool {
        let mut members = self.members.iter();
        members.any(|it| it.caller.repairs() && it.decided.is_ok())
    }

    /// What is to be stored.
    pub(super) fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Adds a decision, which sees the changes of the earlier ones. Returns its result if it need
    /// not wait for the commit.
    pub(super) fn add(&mut self, asked: Asked) -> Option<Ended> {
        let Asked {
            caller,
            audit,
            decide,
        } = asked;
        let begin = self.changes.len();
        let decided = decide(&self.cluster).map(|changes| {
            let is_known = changes.first().is_none_or(|it| is_known(&self.cluster, it));
            if !changes.is_empty() {
                let cluster = Arc::make_mut(&mut self.cluster);
                changes.iter().for_each(|change| cluster.apply(change));
            }
            self.changes.extend(changes);
            let changes = begin..self.changes.len();
            Decided { changes, is_known }
        });
        if self.changes.is_empty() {
            let view = self.before.clone();
            let outcome = decided.map(|_| view).map_err(EditError::from);
            return Some(Ended { caller, outcome });
        }
        self.members.push(Member {
            caller,
            audit,
            decided,
        });
        None
    }

    /// Adds the records that are derived from the decisions. No decision may follow.
    pub(super) fn close(&mut self, new_id: Option<ProductId>) {
        let mut changes = self.changes.iter();
        if !changes.any(|it| matches!(it, Change::PutArrivals(_))) {
            self.derive(arrivals::follow(&self.before.cluster, &self.cluster));
        }
        if self.changes.iter().any(Change::is_stored) {
            self.derive(edit::tidy_placement(&self.cluster));
            let is_waiting = new_id.is_none() && !self.has_recovery();
            self.derive(stamp::follow_doubts(
                &self.before.cluster,
                &self.cluster,
                is_waiting,
            ));
            let new_id = new_id.filter(|_| !self.has_recovery());
            self.derive(new_id.and_then(|id| stamp::follow(&self.cluster, id)));
        }
    }

    fn derive(&mut self, change: Option<Change>) {
        if let Some(change) = change {
            Arc::make_mut(&mut self.cluster).apply(&change);
            self.changes.push(change);
        }
    }

    /// Continues from `view`, in which `releases` have overtaken this commit.
    pub(crate) fn rebase(&mut self, view: View, releases: &[Change]) {
        self.before = view;
        let cluster = Arc::make_mut(&mut self.cluster);
        releases.iter().for_each(|change| cluster.apply(change));
    }

    /// Handles a successful commit. Returns the records to publish, the audit entry, and the
    /// results.
    pub(super) fn stored(self, now: Time) -> (View, Recorded, Vec<Ended>) {
        let view = self.before.next(self.cluster);
        let mut recorded = Recorded {
            before: self.before.cluster,
            changes: self.changes.into(),
            edits: Vec::new(),
            took: now.since(self.begun),
            failure: None,
        };
        let mut ended = Vec::new();
        for member in self.members {
            let outcome = member.decided.map_err(EditError::from).map(|decided| {
                let (audit, changes) = (member.audit, decided.changes);
                let error = None;
                recorded.edits.push(Edited {
                    audit,
                    changes,
                    error,
                });
                view.clone()
            });
            let caller = member.caller;
            ended.push(Ended { caller, outcome });
        }
        recorded.edits.retain(|edit| !edit.changes.is_empty());
        (view, recorded, ended)
    }

    /// Handles a commit that failed, or whose outcome is unknown.
    pub(super) fn failed(self, now: Time, failure: StoreFailure) -> (Recorded, Vec<Ended>) {
        let mut edits = Vec::new();
        let mut ended = Vec::new();
        for member in self.members {
            let mut text = failure.text.clone();
            if let Ok(Decided { changes, is_known }) = member.decided
                && let Some(first) = self.changes.get(changes.clone()).and_then(<[_]>::first)
            {
                text = first.failure(is_known);
                edits.push(Edited {
                    audit: member.audit,
                    changes,
                    error: Some(text.clone()),
                });
            }
            let caller = member.caller;
            let outcome = Err(EditError::Store(format!("{text}: {}", failure.cause)));
            ended.push(Ended { caller, outcome });
        }
        let recorded = Recorded {
            before: self.before.cluster,
            changes: self.changes.into(),
            edits,
            took: now.since(self.begun),
            failure: Some(failure),
        };
        (recorded, ended)
    }
}

fn is_known(cluster: &Cluster, change: &Change) -> bool {
    match change {
        Change::PutGroup(group) => cluster.group(group.id).is_ok(),
        Change::PutProxy(proxy) => cluster.proxy(&proxy.token).is_ok(),
        Change::PutSlot(_)
        | Change::DeleteGroup(_)
        | Change::DeleteProxy(_)
        | Change::PutSentinel(_)
        | Change::PutLeaving(_)
        | Change::PutLeavingProxies(_)
        | Change::PutFence(_)
        | Change::PutMaintenance(_)
        | Change::PutTopology(_)
        | Change::PutSlotActions(_)
        | Change::PutPins(_)
        | Change::PutArrivals(_)
        | Change::PutIdentities(_)
        | Change::PutServerSettings(_)
        | Change::PutPlacement(_)
        | Change::PutProduct(_)
        | Change::HoldAll(_)
        | Change::HoldDatabases(_)
        | Change::Hold { .. }
        | Change::Lock { .. } => true,
    }
}

#[cfg(test)]
mod tests;
