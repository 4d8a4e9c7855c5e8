//! The status of the copies, for the statistics and the API.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use codis_core::api::CopyProgress;

use super::lock;
use crate::progress::Progress;

/// The progress of all running copies, for the statistics.
#[derive(Debug, Default)]
pub struct Copying {
    sources: Mutex<BTreeMap<String, Weak<Progress>>>,
    /// Why copies wait for the replicas of a target, by target; empty before the first check.
    waits: Mutex<BTreeMap<String, Weak<Mutex<String>>>>,
    doubted: Mutex<BTreeSet<u16>>,
}

impl Copying {
    pub(super) fn add(&self, source: &str, progress: &Arc<Progress>) {
        lock(&self.sources).insert(source.to_owned(), Arc::downgrade(progress));
    }

    /// Returns a source whose copy waits for written keys, and their number.
    pub fn backlog(&self) -> Option<(String, u64)> {
        lock(&self.sources).iter().find_map(|(source, progress)| {
            let keys = progress.upgrade()?.figures().backlog;
            (keys > 0).then(|| (source.clone(), keys))
        })
    }

    /// Starts the wait for a target, unless one exists. It lasts while the returned text is held.
    pub(super) fn begin_wait(&self, target: &str) -> Option<Arc<Mutex<String>>> {
        let mut waits = lock(&self.waits);
        let wait = waits.entry(target.to_owned()).or_default();
        (wait.strong_count() == 0).then(|| {
            let shown = Arc::default();
            *wait = Arc::downgrade(&shown);
            shown
        })
    }

    /// Returns the targets whose replicas copies wait for, each with the reason and the advice.
    pub fn waits(&self) -> BTreeMap<String, String> {
        let waits = lock(&self.waits);
        let waits = waits.iter().filter_map(|(target, why)| {
            let why = lock(&*why.upgrade()?).clone();
            (!why.is_empty()).then(|| (target.clone(), why))
        });
        waits.collect()
    }

    /// Returns the slots whose old keys are kept because the new owner's master may lack the copy.
    pub fn doubted(&self) -> BTreeSet<u16> {
        lock(&self.doubted).clone()
    }

    /// Adds slots to [`Self::doubted`], or removes them. Returns true if one of them was in it.
    pub fn set_doubted(&self, slots: &[u16], is_doubted: bool) -> bool {
        let mut doubted = lock(&self.doubted);
        let removed = slots.iter().filter(|slot| doubted.remove(slot)).count();
        if is_doubted {
            doubted.extend(slots);
        }
        removed > 0
    }

    /// Returns the progress of each copy.
    pub fn shown(&self) -> Vec<CopyProgress> {
        let mut copies = lock(&self.sources);
        copies.retain(|_, progress| progress.strong_count() > 0);
        let shown = copies.iter().filter_map(|(source, progress)| {
            let figures = progress.upgrade()?.figures();
            Some(CopyProgress {
                source: source.clone(),
                keys: figures.keys,
                bytes: figures.bytes,
                keys_left: figures.keys_left,
                keys_per_second: figures.rate,
            })
        });
        shown.collect()
    }
}
