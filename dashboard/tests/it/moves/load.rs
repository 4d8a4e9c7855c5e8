//! Clients that increment counters while slots migrate.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use codis_bed::load::counters::{self, Ledger};
use codis_bed::load::{Lane, Options, Workload};
use codis_bed::plain::wait_for;
use codis_bed::session::CONNECTION_FAILED;
use codis_core::slot::SlotId;

/// The proxy's error for a write whose server disconnected before it replied.
const UNKNOWN: &str = "outcome of the write is unknown";
/// The number of increments that counts as progress.
const SOME: u64 = 300;
const OPTIONS: Options = Options {
    pause: Duration::from_micros(500),
    // A proxy may be stopped for a while.
    patience: Duration::from_secs(60),
    reconnects: false,
};

/// One client of each proxy in each database.
pub(super) struct Load(Workload);

impl Load {
    pub(super) fn start(proxies: Vec<String>, keys: Vec<String>, databases: u32) -> Self {
        // Successive requests go to different slots.
        let order = (1..=keys.len()).map(|n| keys[n * 7 % keys.len()].clone());
        let keys: Vec<String> = order.collect();
        let lanes = (0..databases).flat_map(|db| proxies.iter().map(move |proxy| (db, proxy)));
        let lanes = lanes.map(|(db, it)| Lane::counters(it.parse().unwrap(), db, keys.clone()));
        Self(Workload::start(lanes, OPTIONS).unwrap())
    }

    /// Waits until the clients have written for a while.
    pub(super) fn warm_up(&self) {
        self.go_on();
    }

    /// Waits for some more acknowledged increments.
    pub(super) fn go_on(&self) {
        let acknowledged = || self.0.counts().iter().sum::<u64>();
        let goal = acknowledged() + SOME;
        wait_for("clients are answered", || acknowledged() >= goal);
    }

    /// Stops the clients. `may_fail` allows error replies, but never a lost connection.
    pub(super) fn stop(self, may_fail: bool) -> Ledger {
        let history = self.0.stop().unwrap();
        let errors = history.ops().filter_map(|(_, op)| op.error());
        let errors = errors.filter(|text| !may_fail || text.starts_with(CONNECTION_FAILED));
        let errors: Vec<_> = errors.take(10).collect();
        assert!(errors.is_empty(), "{errors:?}");
        counters::ledger(&history, |text| text.contains(UNKNOWN))
    }
}

/// Keys of each slot of a range.
pub(super) fn keys_of(slots: Range<u16>, count: usize) -> Vec<String> {
    let mut found: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for n in 0.. {
        let key = format!("counter:{n}");
        let slot = SlotId::of_key(key.as_bytes()).get();
        if slots.contains(&slot) {
            let keys = found.entry(slot).or_default();
            if keys.len() < count {
                keys.push(key);
            }
        }
        let full = found.values().filter(|keys| keys.len() == count).count();
        if full == slots.len() {
            break;
        }
    }
    found.into_values().flatten().collect()
}
