//! Who has recently got `CROSSSLOT`, for the status of the product.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::api::CrossSlotErrors;

use super::counters::command_name;

/// How long a pair of a command and a client is kept after its last error.
const KEPT_FOR: Duration = Duration::from_secs(300);
const PAIRS_MAX: usize = 32;

/// The count of each pair, and the time of its last error.
type Counts = BTreeMap<(u16, String), (u64, Instant)>;

#[derive(Debug, Default)]
pub(crate) struct CrossSlotLog(Mutex<Counts>);

impl CrossSlotLog {
    /// Counts an error. `command` is the index of its counters.
    pub(crate) fn add(&self, command: u16, client: String) {
        let (mut counts, pair, now) = (self.current(), (command, client), Instant::now());
        if counts.len() < PAIRS_MAX || counts.contains_key(&pair) {
            counts
                .entry(pair)
                .and_modify(|it| *it = (it.0 + 1, now))
                .or_insert((1, now));
        }
    }

    pub(crate) fn recent(&self) -> Vec<CrossSlotErrors> {
        let describe = |((command, client), (count, _)): (&(u16, String), &(u64, _))| {
            let mut errors = CrossSlotErrors::default();
            command_name(usize::from(*command)).clone_into(&mut errors.command);
            (errors.client, errors.count) = (client.clone(), *count);
            errors
        };
        self.current().iter().map(describe).collect()
    }

    fn current(&self) -> MutexGuard<'_, Counts> {
        let (mut counts, now) = (
            self.0.lock().unwrap_or_else(PoisonError::into_inner),
            Instant::now(),
        );
        counts.retain(|_, (_, last)| now - *last < KEPT_FOR);
        counts
    }
}
