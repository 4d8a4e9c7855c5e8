//! Raises the floor (the oldest slot table that may write) of groups at a majority of the
//! sentinels.
//!
//! Once the fence of a held slot is complete, no covered proxy can write to the slot, and the
//! masters on record were still the elected ones (`docs/design/0017-slot-fence.md`). Slots that are
//! held together share their fences.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::lease::FenceVerdict;
use codis_core::model::ActionState;
use codis_core::table::{Layout, Revision};
use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::Call;
use super::input::Answer;
use crate::proxies::form::vouched_epoch;

/// How long a sentinel may take to answer.
const CALL_MAX: Duration = Duration::from_millis(500);
/// How long a fence may take beyond one lease. It covers a slow disk of a sentinel.
const DISK_MAX: Duration = Duration::from_secs(3);
/// Limits of the pause before a sentinel whose fence is pending is asked again.
const POLL_MIN: Duration = Duration::from_micros(200);
const POLL_MAX: Duration = Duration::from_millis(20);
/// The pause before the fence of a group whose slots were reassigned is retried.
const RETRY: Duration = Duration::from_secs(1);

/// The fence request that is sent to the sentinels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FenceRequest {
    group: u32,
    epoch: Epoch,
    floor: Revision,
}

#[derive(Debug, PartialEq, Eq)]
enum Reply {
    Due(Time),
    InFlight,
    Done,
    Failed(String),
}

/// What waits for fences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Held {
    /// A migrating slot.
    Slot(u16),
    /// All slots, for a change of pins.
    All,
}

#[derive(Debug)]
struct Fence {
    request: FenceRequest,
    began: Time,
    replies: BTreeMap<String, Reply>,
    /// The slots that wait for this fence; empty if slots were reassigned without a migration.
    slots: BTreeSet<Held>,
}

/// All fences in progress.
#[derive(Debug)]
pub(crate) struct Fences {
    limit: Duration,
    last: u64,
    open: BTreeMap<u64, Fence>,
    /// The layout that was last compared with its predecessor.
    layout: Arc<Layout>,
    /// Groups that lost slots without a migration: their floor, and when to raise it.
    reassigned: BTreeMap<u32, (Revision, Time)>,
}

impl Fences {
    pub(super) fn new(lease: Duration, layout: Arc<Layout>) -> Self {
        Self {
            limit: lease + DISK_MAX,
            last: 0,
            open: BTreeMap::new(),
            layout,
            reassigned: BTreeMap::new(),
        }
    }

    /// Fences a held slot. Returns false if the slot needs no fence; otherwise [`Fences::run`]
    /// returns the result later.
    pub(super) fn begin(&mut self, cx: &Context, slot: u16) -> bool {
        let view = cx.records.view();
        let needs_fence = view.layout.leases && view.cluster.is_held(slot);
        let Some(record) = view.cluster.slot(slot).ok().filter(|_| needs_fence) else {
            return false;
        };
        let floor = view.layout.revision;
        // A target that has never served the slot only has its epoch checked.
        let is_unused = record.action.state == ActionState::Preparing;
        let target_floor = if is_unused { Revision::ZERO } else { floor };
        let groups = [
            (record.group_id, floor),
            (record.action.target_id, target_floor),
        ];
        let mut has_begun = false;
        for (group, floor) in groups {
            if !view.cluster.master(group).is_empty() {
                self.fence(cx, group, floor).slots.insert(Held::Slot(slot));
                has_begun = true;
            }
        }
        has_begun
    }

    /// Fences all groups while all slots are held. Returns false if no fence is needed.
    pub(crate) fn begin_all(&mut self, cx: &Context) -> bool {
        let view = cx.records.view();
        let mut has_begun = false;
        for group in view.cluster.groups() {
            if view.layout.leases && !group.servers.is_empty() {
                let fence = self.fence(cx, group.id, view.layout.revision);
                fence.slots.insert(Held::All);
                has_begun = true;
            }
        }
        has_begun
    }

    /// Returns a fence for which no call was sent yet, because an earlier response may be outdated.
    fn fence(&mut self, cx: &Context, group: u32, floor: Revision) -> &mut Fence {
        let cluster = cx.records.cluster();
        let request = FenceRequest {
            group,
            epoch: vouched_epoch(cluster, group),
            floor,
        };
        let is_new = |fence: &Fence| fence.replies.values().all(|it| *it == Reply::Due(cx.now));
        let mut open = self.open.iter();
        let same = open.find(|(_, it)| it.request == request && it.began == cx.now && is_new(it));
        let number = same.map_or(self.last + 1, |(number, _)| *number);
        self.last = self.last.max(number);
        self.open.entry(number).or_insert_with(|| {
            let sentinels = cluster.sentinel().servers.iter().cloned();
            Fence {
                request,
                began: cx.now,
                replies: sentinels.map(|it| (it, Reply::Due(cx.now))).collect(),
                slots: BTreeSet::new(),
            }
        })
    }

    /// Sends the calls that are due. Returns the slots whose fences have finished.
    pub(super) fn run(&mut self, cx: &mut Context) -> Vec<(Held, Result<(), String>)> {
        self.fence_reassigned(cx);
        let mut ended = Vec::new();
        let results = self.open.iter().filter_map(|(number, fence)| {
            Some((*number, fence.result(cx.now >= fence.began + self.limit)?))
        });
        for (number, result) in results.collect::<Vec<_>>() {
            let Some(Fence { request, slots, .. }) = self.open.remove(&number) else {
                continue;
            };
            if result.is_err() && request.floor > Revision::ZERO && slots.is_empty() {
                let retry = (request.floor, cx.now + RETRY);
                self.reassigned.entry(request.group).or_insert(retry);
            }
            for slot in slots {
                if result.is_err() {
                    self.forget(slot);
                }
                if !self.open.values().any(|it| it.slots.contains(&slot)) {
                    ended.push((slot, result.clone()));
                }
            }
        }
        for (number, fence) in &mut self.open {
            fence.call(cx, *number);
        }
        ended
    }

    /// Drops the other fences of a slot after one has failed.
    fn forget(&mut self, slot: Held) {
        self.open
            .retain(|_, fence| !(fence.slots.remove(&slot) && fence.slots.is_empty()));
    }

    /// Fences the groups that `slots-assign` has taken slots from.
    fn fence_reassigned(&mut self, cx: &Context) {
        let view = cx.records.view();
        if !Arc::ptr_eq(&self.layout, &view.layout) {
            let before = std::mem::replace(&mut self.layout, view.layout.clone());
            for (old, slot) in before.routes.iter().zip(view.cluster.slots()) {
                if slot.action.state == ActionState::Nothing {
                    let due = (view.layout.revision, cx.now);
                    let losers = old.groups().filter(|group| *group != slot.group_id);
                    self.reassigned.extend(losers.map(|group| (group, due)));
                }
            }
        }
        let due = self.reassigned.extract_if(.., |_, (_, at)| *at <= cx.now);
        for (group, (floor, _)) in due.collect::<Vec<_>>() {
            if view.layout.leases && !view.cluster.master(group).is_empty() {
                self.fence(cx, group, floor);
            }
        }
    }

    /// Handles a sentinel's response, or its timeout.
    pub(super) fn handle(&mut self, now: Time, number: u64, sentinel: String, answer: Answer) {
        let Some(fence) = self.open.get_mut(&number) else {
            return;
        };
        let failed = |why: &str| Reply::Failed(why.to_owned());
        let reply = match answer {
            Answer::Fence(Ok(FenceVerdict::Done)) => Reply::Done,
            Answer::Fence(Ok(FenceVerdict::Pending)) => {
                Reply::Due(now + (now.since(fence.began) / 4).clamp(POLL_MIN, POLL_MAX))
            }
            Answer::Fence(Ok(FenceVerdict::Epoch)) => failed("has or is electing another master"),
            Answer::Fence(Ok(FenceVerdict::Disk)) => failed("cannot write its state file"),
            Answer::Fence(Ok(FenceVerdict::Off)) => failed("grants no leases yet"),
            Answer::Fence(Err(why)) => Reply::Failed(format!("failed ({why})")),
            Answer::Stored(_)
            | Answer::Records(_)
            | Answer::Proxy(_)
            | Answer::Identity(_)
            | Answer::Slot(_)
            | Answer::Server(_)
            | Answer::Role(_)
            | Answer::Done(_)
            | Answer::Way(_)
            | Answer::Read(_)
            | Answer::Nothing => failed("does not answer"),
        };
        fence.replies.insert(sentinel, reply);
    }

    /// Returns when [`Fences::run`] must be called next.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let replies = self.open.values().flat_map(|fence| fence.replies.values());
        let polls = replies.filter_map(|reply| match reply {
            Reply::Due(at) => Some(*at),
            Reply::InFlight | Reply::Done | Reply::Failed(_) => None,
        });
        let ends = self.open.values().map(|fence| fence.began + self.limit);
        let retries = self.reassigned.values().map(|(_, at)| *at);
        polls.chain(ends).chain(retries).min()
    }
}

impl Fence {
    fn call(&mut self, cx: &mut Context, fence: u64) {
        for (sentinel, reply) in &mut self.replies {
            if matches!(reply, Reply::Due(at) if *at <= cx.now) {
                *reply = Reply::InFlight;
                let call = Call::Fence {
                    sentinel: sentinel.clone(),
                    group: self.request.group,
                    epoch: self.request.epoch,
                    floor: self.request.floor,
                };
                let sentinel = sentinel.clone();
                cx.calls
                    .call(Purpose::Fence { fence, sentinel }, CALL_MAX, call);
            }
        }
    }

    /// Returns the result once a majority has confirmed the fence, or no longer can.
    fn result(&self, is_late: bool) -> Option<Result<(), String>> {
        let (replies, majority) = (self.replies.values(), self.replies.len() / 2 + 1);
        if replies.clone().filter(|it| **it == Reply::Done).count() >= majority {
            return Some(Ok(()));
        }
        let possible = replies.filter(|it| !matches!(it, Reply::Failed(_))).count();
        if possible >= majority && !is_late {
            return None;
        }
        let reason = |(sentinel, reply): (&String, &Reply)| match reply {
            Reply::Failed(why) => Some(format!("sentinel-[{sentinel}] {why}")),
            Reply::Due(_) | Reply::InFlight if is_late => {
                Some(format!("sentinel-[{sentinel}] has not stored it in time"))
            }
            Reply::Due(_) | Reply::InFlight | Reply::Done => None,
        };
        let reasons: Vec<String> = self.replies.iter().filter_map(reason).collect();
        Some(Err(format!(
            "no majority of the sentinels confirms the slot fence of group-[{}]: {}",
            self.request.group,
            reasons.join(", ")
        )))
    }
}
