//! Describes a change as the records before and after it.

use std::collections::BTreeMap;

use codis_core::model::SlotMapping;
use codis_core::records::SlotActions;
use codis_topom::{Change, Cluster};
use serde::Serialize;
use serde_json::{Value, json};

use super::Changed;

impl Changed {
    /// Describes how `changes` alter the records in `before`. Adjacent slots with the same change
    /// are merged, so an assignment of a thousand slots yields only a few values.
    pub(crate) fn all(before: &Cluster, changes: &[Change]) -> Vec<Self> {
        let mut records = Vec::new();
        let mut run: Option<Run> = None;
        for change in changes {
            if let Change::PutSlotActions(after) = change
                && decided(after) == decided(before.slot_actions())
            {
                continue;
            }
            let Change::PutSlot(slot) = change else {
                records.extend(run.take().map(Run::told));
                records.push(one(before, change));
                continue;
            };
            let next = Run::one(before, slot);
            run = Some(match run.take() {
                Some(held) if held.is_continued_by(&next) => Run {
                    last: next.last,
                    ..held
                },
                held => {
                    records.extend(held.map(Run::told));
                    next
                }
            });
        }
        records.extend(run.map(Run::told));
        records
    }
}

/// Returns the record without its bookkeeping of copies, which only follows from other changes.
fn decided(actions: &SlotActions) -> SlotActions {
    SlotActions {
        copies: BTreeMap::new(),
        flips: Vec::new(),
        cancelled: actions.cancelled.clone(),
        accepted: actions.accepted.clone(),
        ..*actions
    }
}

/// Adjacent slots with the same change. `before` and `after` have the id of the first slot.
struct Run {
    first: u16,
    last: u16,
    epoch: u64,
    before: Option<SlotMapping>,
    after: SlotMapping,
}

impl Run {
    fn one(cluster: &Cluster, after: &SlotMapping) -> Self {
        Self {
            first: after.id,
            last: after.id,
            epoch: cluster.epoch(after.group_id).0,
            before: cluster.slot(after.id).ok().cloned(),
            after: after.clone(),
        }
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        let like_first = |slot: &SlotMapping| SlotMapping {
            id: self.first,
            ..slot.clone()
        };
        next.first == self.last.saturating_add(1)
            && next.epoch == self.epoch
            && like_first(&next.after) == self.after
            && next.before.as_ref().map(like_first) == self.before
    }

    fn told(self) -> Changed {
        let Self {
            first, last, epoch, ..
        } = self;
        let (mut before, mut after) = (value(self.before.as_ref()), value(Some(&self.after)));
        let record = if first == last {
            format!("slot-[{first}]")
        } else {
            for form in [&mut before, &mut after] {
                if let Value::Object(members) = form {
                    members.shift_remove("id");
                }
            }
            format!("slot-[{first}-{last}]")
        };
        Changed {
            record,
            epoch,
            before,
            after,
        }
    }
}

fn one(cluster: &Cluster, change: &Change) -> Changed {
    let of = |group: u32| cluster.epoch(group).0;
    let told = |record, epoch, before, after| Changed {
        record,
        epoch,
        before,
        after,
    };
    match change {
        Change::PutSlot(slot) => Run::one(cluster, slot).told(),
        Change::PutGroup(group) => told(
            format!("group-[{}]", group.id),
            of(group.id),
            value(cluster.group(group.id).ok()),
            value(Some(group)),
        ),
        Change::DeleteGroup(id) => told(
            format!("group-[{id}]"),
            of(*id),
            value(cluster.group(*id).ok()),
            Value::Null,
        ),
        Change::PutProxy(proxy) => told(
            format!("proxy-[{}]", proxy.token),
            0,
            value(cluster.proxy(&proxy.token).ok()),
            value(Some(proxy)),
        ),
        Change::DeleteProxy(token) => told(
            format!("proxy-[{token}]"),
            0,
            value(cluster.proxy(token).ok()),
            Value::Null,
        ),
        Change::PutSentinel(sentinel) => replaced("sentinel", cluster.sentinel(), sentinel),
        Change::PutLeaving(leaving) => replaced("ha sentinel-leaving", cluster.leaving(), leaving),
        Change::PutLeavingProxies(it) => {
            replaced("ha proxy-leaving", cluster.leaving_proxies(), it)
        }
        Change::PutMaintenance(record) => replaced("ha maintenance", cluster.maintenance(), record),
        Change::PutFence(fence) => replaced("ha fence", cluster.fence(), fence),
        Change::PutTopology(topology) => told(
            format!("ha group-[{}]", topology.group_id),
            topology.epoch.0,
            value(cluster.topology(topology.group_id)),
            value(Some(topology)),
        ),
        Change::PutSlotActions(actions) => {
            let before = decided(cluster.slot_actions());
            replaced("ha slot-action", &before, &decided(actions))
        }
        Change::PutPins(pins) => replaced("ha group-pins", cluster.pins(), pins),
        Change::PutIdentities(all) => replaced("ha identities", cluster.identities(), all),
        Change::PutServerSettings(all) => replaced("ha settings", cluster.server_settings(), all),
        Change::PutPlacement(record) => replaced("ha placement", cluster.placement(), record),
        Change::PutProduct(record) => replaced("ha product", &cluster.product(), record),
        Change::PutArrivals(arrivals) => replaced("ha arrivals", cluster.arrivals(), arrivals),
        Change::HoldDatabases(held) => replaced("databases held", &Vec::<u16>::new(), held),
        Change::HoldAll(held) => replaced("slots held", &cluster.is_all_held(), held),
        Change::Hold { slot, held } => {
            let before = json!({ "held": cluster.is_held(*slot) });
            told(format!("slot-[{slot}]"), 0, before, json!({ "held": held }))
        }
        Change::Lock { group, locked } => {
            let shown = |locked: bool| json!({ "locked": locked });
            let (before, after) = (shown(cluster.is_locked(*group)), shown(*locked));
            told(format!("group-[{group}]"), of(*group), before, after)
        }
    }
}

/// Describes the change of a record that always exists and belongs to no group.
fn replaced<T: Serialize>(record: &str, before: &T, after: &T) -> Changed {
    Changed {
        record: record.to_owned(),
        epoch: 0,
        before: value(Some(before)),
        after: value(Some(after)),
    }
}

fn value<T: Serialize>(record: Option<&T>) -> Value {
    record.map_or(Value::Null, |record| {
        serde_json::to_value(record).unwrap_or_default()
    })
}
