//! Keeps the proof of a copy valid across promotions, until the old keys are swept
//! (`docs/design/0028-migrations-and-holds.md`).

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::copy::Report;
use codis_core::model::ActionState;
use codis_core::time::Time;

use super::{Audit, CALL_MAX, Job, Results, Scope, ServerCall, Step, server_call};
use crate::{Change, Cluster};

/// A master also changes its replication id when it restarts, which no record shows.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// Stores the replication ids that continue the marks of flips.
#[derive(Default)]
pub(super) struct Follow {
    /// The masters that were last asked, and when to ask them again.
    asked: Option<(BTreeSet<String>, Time)>,
}

impl Job for Follow {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let audit = Audit::own("slots/follow");
        let servers = results.servers().flatten();
        let reports: Vec<Report> = servers
            .filter_map(|it| Report::read(|name| it.info.get(name).map(String::as_str)))
            .collect();
        if !reports.is_empty() && followed(cx.cluster, &reports).is_some() {
            return Step::store(&audit, move |it| Ok(Vec::from_iter(followed(it, &reports))));
        }
        let masters = new_owners(cx.cluster);
        match &self.asked {
            _ if masters.is_empty() => Step::Watch(cx.now + CALL_MAX, cx.revision, None),
            Some((asked, due)) if *asked == masters && cx.now < *due => {
                Step::Watch(*due, cx.revision, None)
            }
            Some(_) | None => {
                let ask = |master: &String| server_call(&audit, master, ServerCall::Position);
                let calls = masters.iter().map(ask).collect();
                self.asked = Some((masters, cx.now + ASK_EVERY));
                Step::Call(CALL_MAX, calls)
            }
        }
    }
}

/// Returns the masters of the slots that have flipped and are not swept yet.
fn new_owners(cluster: &Cluster) -> BTreeSet<String> {
    let ids = cluster.slot_actions().flips.iter().flat_map(|it| &it.slots);
    let groups: BTreeSet<u32> = ids
        .filter_map(|id| cluster.slot(*id).ok())
        .map(|slot| match slot.action.state == ActionState::Finished {
            true => slot.action.target_id,
            false => slot.group_id,
        })
        .collect();
    let masters = groups.into_iter().map(|id| cluster.master(id).to_owned());
    masters.filter(|master| !master.is_empty()).collect()
}

/// Returns the change of the record, if a mark has a new successor.
fn followed(cluster: &Cluster, masters: &[Report]) -> Option<Change> {
    let (mut actions, mut is_changed) = (cluster.slot_actions().clone(), false);
    for flip in &mut actions.flips {
        for master in masters {
            is_changed |= flip.mark.follow(master);
        }
    }
    is_changed.then_some(Change::PutSlotActions(actions))
}
