//! The mark of groups that some proxy may hold in an older form. It is cleared when every proxy
//! that answers holds the newest one.

use std::time::Duration;

use codis_core::time::Time;

use super::context::Context;
use super::sentinels::Sentinels;
use crate::{Cluster, edit};

/// How often marked groups are checked if nothing changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a burst of changes may last. Each mark is a write to the store.
const SETTLE: Duration = Duration::from_millis(100);

/// The schedule for checking marks.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    look_at: Option<Time>,
    /// The revision of the records that was last checked.
    revision: u64,
}

impl Marks {
    /// Clears the marks that can go.
    pub(super) fn run(&mut self, cx: &mut Context, sentinels: &Sentinels) {
        let view = cx.records.view().clone();
        if view.revision != self.revision {
            self.revision = view.revision;
            self.schedule_check(cx.now);
        }
        if self.look_at.is_none_or(|at| at > cx.now) {
            return;
        }
        let marked = view.cluster.groups().filter(|group| group.out_of_sync);
        let marked: Vec<u32> = marked.map(|group| group.id).collect();
        self.look_at = (!marked.is_empty()).then(|| cx.now + POLL_INTERVAL);
        for group in marked {
            let slots = view.cluster.slot_ids(group);
            let is_settled = !sentinels.contradict(group) && !view.cluster.drifted(group);
            if is_settled && cx.proxies.agree(&slots, view.revision) {
                // Another edit may change the group before this one is stored. The mark then stays
                // until the next check.
                let checked = view.cluster.group(group).ok().cloned();
                let mark = move |cluster: &Cluster| {
                    if cluster.group(group).ok() != checked.as_ref()
                        || cluster.slot_ids(group) != slots
                    {
                        return Ok(Vec::new());
                    }
                    edit::mark_synced(cluster, group)
                };
                let audit = format!("group/in-sync {group}");
                cx.records.note("group not marked as in sync", audit, mark);
            }
        }
    }

    /// Proxies hold more than before.
    pub(crate) fn handle_progress(&mut self, now: Time) {
        if self.look_at.is_some() {
            self.schedule_check(now);
        }
    }

    fn schedule_check(&mut self, now: Time) {
        let soon = now + SETTLE;
        self.look_at = Some(self.look_at.map_or(soon, |at| at.min(soon)));
    }

    /// When to call [`Marks::run`] at the latest.
    pub(super) const fn poll_timeout(&self) -> Option<Time> {
        self.look_at
    }
}
