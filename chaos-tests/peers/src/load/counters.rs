//! Checks for the lanes that increment counters.

use std::collections::BTreeMap;

use super::{History, LaneKind, Op, Outcome};

/// The increments of each counter, by database and key.
pub type Ledger = BTreeMap<(u32, String), Counted>;

/// The increments of one counter.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counted {
    acknowledged: u64,
    unknown: u64,
}

impl Counted {
    /// Returns true if the counter can have this value: no increment was lost or ran twice.
    pub const fn contains(&self, value: u64) -> bool {
        self.acknowledged <= value && value <= self.acknowledged + self.unknown
    }
}

/// Adds up the increments of all lanes. `is_unknown` selects the errors after which an increment
/// may have been executed; after any other error it must not have been.
pub fn ledger(history: &History, is_unknown: impl Fn(&str) -> bool) -> Ledger {
    let mut ledger = Ledger::new();
    for ((db, key), op) in increments(history) {
        let counted = ledger.entry((db, key.to_owned())).or_default();
        match op.error() {
            None => counted.acknowledged += 1,
            Some(text) => counted.unknown += u64::from(is_unknown(text)),
        }
    }
    ledger
}

/// Describes each reply that is not above the counter's previous reply, or is above the number of
/// increments sent. Each counter must belong to one lane.
pub fn wrong_replies(history: &History) -> Vec<String> {
    let (mut bounds, mut wrong) = (BTreeMap::new(), Vec::new());
    for ((db, key), op) in increments(history) {
        let (previous, sent) = bounds.entry((db, key)).or_insert((0, 0));
        *sent += 1;
        if let Some(value) = op.length {
            if value <= *previous || value > *sent {
                wrong.push(format!("{key}: {value} after {previous}, {sent} sent"));
            }
            *previous = value;
        }
    }
    wrong
}

/// Returns the key of a lane's write with this number.
pub(super) fn key(keys: &[String], number: u64) -> &str {
    &keys[(number - 1) as usize % keys.len()]
}

fn increments(history: &History) -> impl Iterator<Item = ((u32, &str), &Op)> {
    history
        .ops()
        .filter_map(|(lane, op)| match (&lane.kind, &op.outcome) {
            (
                LaneKind::Counters { db, keys },
                Outcome::Written(number) | Outcome::WriteFailed(number, _),
            ) => Some(((*db, key(keys, *number)), op)),
            _ => None,
        })
}
