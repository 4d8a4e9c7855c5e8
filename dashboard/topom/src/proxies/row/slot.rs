//! What the dashboard knows about one slot at one proxy.

use std::sync::Arc;

use codis_core::api::Slot;
use codis_core::time::Time;

/// After this many looks that contradict an accepted fill, the slot is no longer filled.
pub(crate) const DISPUTES_MAX: u8 = 2;

/// A form in flight.
#[derive(Debug)]
struct Flying {
    form: Arc<Slot>,
    /// The last revision that wanted this form, once another one is wanted.
    through: Option<u64>,
    /// The slot must be sent again, whatever the result of this fill.
    distrusted: bool,
}

/// The circumstances of a look.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Poll {
    /// It is the first look at this proxy.
    pub first: bool,
    /// The proxy is known to keep epochs.
    pub epochs: bool,
}

/// One slot at one proxy.
#[derive(Debug, Default)]
pub(crate) struct SlotState {
    /// The form that the proxy holds, if that is known.
    seen: Option<Arc<Slot>>,
    /// The form that it was last known to hold.
    last: Option<Arc<Slot>>,
    flying: Option<Flying>,
    /// A fill failed, but the proxy may still apply it. Until the next fill succeeds, what a look
    /// shows may not last.
    loose: bool,
    disputes: u8,
    /// When a fill with this slot last started or ended, by the row's event counter.
    touched: u64,
    /// The newest revision whose form the proxy is known to have held, apart from the wanted one.
    pub through: u64,
    /// When to send it again after a failure.
    pub retry_at: Option<Time>,
}

impl SlotState {
    /// Handles a new wanted form. `revision` is the last one that wanted `before`.
    pub(crate) fn handle_wanted(&mut self, before: Option<&Arc<Slot>>, revision: u64) {
        if let Some(before) = before {
            if self.holds(before) {
                self.through = self.through.max(revision);
            }
            if let Some(flying) = &mut self.flying
                && flying.form == *before
            {
                flying.through.get_or_insert(revision);
            }
        }
        self.disputes = 0;
        self.retry_at = None;
    }

    /// Records that the slot is sent in a fill.
    pub(crate) fn handle_sent(&mut self, id: u64, form: Arc<Slot>) {
        self.touched = id;
        self.retry_at = None;
        self.flying = Some(Flying {
            form,
            through: None,
            distrusted: false,
        });
    }

    /// Records that the proxy accepted the fill. `revision` is the current one.
    pub(crate) fn handle_landed(&mut self, event: u64, revision: u64) {
        self.touched = event;
        let Some(flying) = self.flying.take() else {
            return;
        };
        if flying.distrusted {
            self.seen = None;
            return;
        }
        self.through = self.through.max(flying.through.unwrap_or(revision));
        self.loose = false;
        self.last = Some(flying.form.clone());
        self.seen = Some(flying.form);
    }

    /// Records that the fill failed, so it is unknown whether the proxy applied it.
    pub(crate) fn handle_lost(&mut self, event: u64, retry_at: Time) {
        self.touched = event;
        self.flying = None;
        self.loose = true;
        self.seen = None;
        self.retry_at = Some(retry_at);
    }

    /// Handles a look that returned `slot`.
    pub(crate) fn handle_seen(&mut self, wanted: &Arc<Slot>, mut slot: Slot, poll: Poll) {
        let Poll { first, epochs } = poll;
        // Codis 3.2 drops the fields for SCAN, and another fill would not change that.
        if let Some(sent) = &self.seen
            && (slot.arrival, slot.group_index) == (0, 0)
        {
            (slot.arrival, slot.group_index) = (sent.arrival, sent.group_index);
        }
        // It drops the ids too.
        if let Some(sent) = self.seen.as_ref().filter(|_| slot.server_ids.is_empty()) {
            slot.server_ids.clone_from(&sent.server_ids);
        }
        let behind = epochs && is_behind(wanted, &slot);
        if agrees(wanted, &slot) || !is_same_plan(wanted, &slot) || behind {
            self.disputes = 0;
        } else if !first && self.is_exactly(wanted) {
            self.disputes = self.disputes.saturating_add(1);
        }
        let seen = if **wanted == slot {
            wanted.clone()
        } else {
            Arc::new(slot)
        };
        self.last = Some(seen.clone());
        self.seen = (!self.loose).then_some(seen);
    }

    /// Returns true if no fill with this slot has succeeded since one failed.
    pub(crate) const fn has_failed_fill(&self) -> bool {
        self.loose
    }

    /// Forgets what the proxy holds, so that the slot is sent again.
    pub(crate) fn distrust(&mut self) {
        self.seen = None;
        self.disputes = 0;
        self.through = 0;
        if let Some(flying) = &mut self.flying {
            flying.distrusted = true;
        }
    }

    /// Returns true if the proxy is known to hold the wanted form, or further fills are futile.
    /// Returns false while another form is in flight, because the proxy may have applied that one.
    pub(super) fn holds(&self, wanted: &Arc<Slot>) -> bool {
        let flying = self.flying.as_ref();
        let overtaken = flying.is_some_and(|flying| *flying.form != **wanted);
        let seen = self.seen.as_ref();
        let agreed = seen.is_some_and(|seen| Arc::ptr_eq(seen, wanted) || agrees(wanted, seen));
        !overtaken && (self.disputes >= DISPUTES_MAX || agreed)
    }

    /// Returns true if the proxy holds exactly the wanted form.
    pub(crate) fn is_exactly(&self, wanted: &Arc<Slot>) -> bool {
        let same = |seen: &Arc<Slot>| Arc::ptr_eq(seen, wanted) || **seen == **wanted;
        self.seen.as_ref().is_some_and(same)
    }

    /// Returns true if a fill with this slot is in flight.
    pub(crate) const fn is_flying(&self) -> bool {
        self.flying.is_some()
    }

    /// Returns true if a fill overlapped with the look `id`, which is then outdated for this slot.
    pub(crate) const fn is_newer_than(&self, id: u64) -> bool {
        self.flying.is_some() || self.touched > id
    }

    /// Returns the form that the proxy was last known to hold.
    pub(super) fn last(&self) -> Option<&Slot> {
        self.last.as_deref()
    }
}

/// Returns true if both have the same groups, lock and pins. Only the dashboard decides these; a
/// proxy may have newer masters, and Codis 3.2 omits some fields.
fn is_same_plan(wanted: &Slot, seen: &Slot) -> bool {
    wanted.backend_addr_group_id == seen.backend_addr_group_id
        && wanted.migrate_from_group_id == seen.migrate_from_group_id
        && wanted.locked == seen.locked
        && (seen.locked_databases.is_empty() || wanted.locked_databases == seen.locked_databases)
        && wanted.pinned == seen.pinned
}

/// Returns true if `seen` names a master of an older epoch. At a proxy that keeps epochs, that
/// master is certainly outdated.
fn is_behind(wanted: &Slot, seen: &Slot) -> bool {
    seen.backend_addr_epoch < wanted.backend_addr_epoch
        || seen.migrate_from_epoch < wanted.migrate_from_epoch
}

/// Returns true if `seen` is the wanted form. An address of the same group with a higher epoch is
/// accepted too.
fn agrees(wanted: &Slot, seen: &Slot) -> bool {
    if wanted == seen {
        return true;
    }
    let mut as_seen = wanted.clone();
    if seen.backend_addr_group_id == wanted.backend_addr_group_id
        && seen.backend_addr_epoch > wanted.backend_addr_epoch
    {
        as_seen.backend_addr.clone_from(&seen.backend_addr);
        as_seen.backend_addr_epoch = seen.backend_addr_epoch;
    }
    if seen.migrate_from_group_id == wanted.migrate_from_group_id
        && seen.migrate_from_epoch > wanted.migrate_from_epoch
    {
        as_seen.migrate_from.clone_from(&seen.migrate_from);
        as_seen.migrate_from_epoch = seen.migrate_from_epoch;
    }
    as_seen == *seen
}
