//! Tracks the newest fill of each slot, so that a delayed fill does no harm.
//!
//! A dashboard times out on an unanswered fill and sends newer ones. The old request may still be
//! in a socket buffer on this machine: a process that resumes after a pause receives all of them at
//! once, in any order. So the dashboard numbers its fills, and a slot accepts no number below its
//! current one. A Codis 3.2 dashboard sends no numbers, and its fills are always accepted.

use std::sync::{Mutex, PoisonError};

use codis_core::api::Slot;
use codis_core::slot::SLOTS;
use serde::Deserialize;

/// The sequence number of a fill within one run of a dashboard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct FillNumber {
    /// The id of the run.
    pub run: u64,
    /// Increases with each fill of the run.
    pub fill: u64,
}

/// The newest number of each slot.
#[derive(Debug, Default)]
pub(crate) struct FillOrder(Mutex<Newest>);

#[derive(Debug)]
struct Newest {
    run: u64,
    fills: Box<[u64; SLOTS]>,
}

impl Default for Newest {
    fn default() -> Self {
        Self {
            run: 0,
            fills: Box::new([0; SLOTS]),
        }
    }
}

impl FillOrder {
    /// Records a fill that is about to be applied. Returns false if any of its slots has a newer
    /// one.
    pub(crate) fn take(&self, number: FillNumber, slots: &[Slot]) -> bool {
        let mut newest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if newest.run != number.run {
            *newest = Newest {
                run: number.run,
                ..Newest::default()
            };
        }
        let at = |slot: &Slot| usize::from(slot.id).min(SLOTS - 1);
        if slots
            .iter()
            .any(|slot| newest.fills[at(slot)] > number.fill)
        {
            return false;
        }
        for slot in slots {
            newest.fills[at(slot)] = number.fill;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overtaken_fill_is_refused_as_a_whole() {
        let order = FillOrder::default();
        let slots = |ids: &[u16]| -> Vec<Slot> {
            let slot = |id: &u16| Slot {
                id: *id,
                ..Slot::default()
            };
            ids.iter().map(slot).collect()
        };
        let number = |run, fill| FillNumber { run, fill };
        assert!(order.take(number(7, 2), &slots(&[1, 2])));
        assert!(!order.take(number(7, 1), &slots(&[2, 3])));
        assert!(order.take(number(7, 1), &slots(&[3])), "nothing newer");
        assert!(order.take(number(7, 2), &slots(&[1])), "sent twice");
        assert!(order.take(number(8, 1), &slots(&[1])), "another run");
    }
}
