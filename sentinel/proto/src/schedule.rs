//! Deadlines, and the work queue of the current step.
//!
//! Everything that may act has a [`Key`] with at most one deadline. An input *touches* the keys
//! that it may affect. Touched and expired keys are swept, and each sweep returns the key's next
//! deadline. The cost of a wake-up therefore depends on what is due, not on how much is monitored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::ids::{LinkId, SentinelId};

/// The replies to two periodic requests may be this much closer together than their beats.
pub(crate) const JITTER: Duration = Duration::from_millis(50);
/// The number of masters whose periodic requests are due together.
const BATCH_LEN: u64 = 32;
/// The time between two batches. It spreads them evenly over each of the usual periods.
const BATCH_SHIFT_MS: u64 = 285;

/// The machine's id for a master; stable while its name is monitored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct MasterId(pub u64);

impl MasterId {
    /// Returns when a periodic request for this master is due again, at most `period` after `sent`.
    ///
    /// The requests of a batch of masters are due together, so they share wake-ups and packets.
    /// The batches take turns, so that no election waits behind the replies of all servers.
    pub(crate) fn next_beat(self, sent: Time, period: Duration) -> Time {
        let shift = Duration::from_millis(self.0 / BATCH_LEN * BATCH_SHIFT_MS);
        (sent + shift).next_beat(period).before(shift)
    }
}

/// Identifies an instance within one master.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Who {
    /// The master itself.
    Master,
    /// One of its replicas.
    Replica(Addr),
    /// Another sentinel that watches it.
    Peer(SentinelId),
}

/// Identifies an instance across all masters.
pub(crate) type User = (MasterId, Who);

/// A unit of scheduled work. Keys are swept in this order: evidence, then verdicts, then decisions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    /// Connections and PING of one link.
    Link(LinkId),
    /// S_DOWN, INFO and hello of one instance.
    Node(MasterId, Who),
    /// O_DOWN, questions, election and failover of one master.
    Master(MasterId),
    /// The retry of a failed snapshot.
    Disk,
    /// The end of TILT.
    Tilt,
}

/// The deadline of each key, and the keys touched in this step.
#[derive(Default, Debug)]
pub(crate) struct Schedule {
    by_time: BTreeSet<(Time, Key)>,
    by_key: BTreeMap<Key, Time>,
    touched: BTreeSet<Key>,
}

impl Schedule {
    /// Marks a key for a sweep in this step.
    pub(crate) fn touch(&mut self, key: Key) {
        self.touched.insert(key);
    }

    /// Removes and returns the next key to sweep.
    pub(crate) fn pop_touched(&mut self) -> Option<Key> {
        self.touched.pop_first()
    }

    /// Touches every key whose deadline has passed.
    pub(crate) fn touch_due(&mut self, now: Time) {
        let due = self.by_time.iter().take_while(|(at, _)| *at <= now);
        self.touched.extend(due.map(|(_, key)| key.clone()));
    }

    /// Sets or clears the deadline of a key.
    pub(crate) fn set(&mut self, key: Key, at: Option<Time>) {
        match (self.by_key.get_mut(&key), at) {
            (None, None) => {}
            (None, Some(at)) => {
                self.by_time.insert((at, key.clone()));
                self.by_key.insert(key, at);
            }
            (Some(held), Some(at)) if *held == at => {}
            (Some(held), Some(at)) => {
                let old = std::mem::replace(held, at);
                let mut due = (old, key);
                self.by_time.remove(&due);
                due.0 = at;
                self.by_time.insert(due);
            }
            (Some(held), None) => {
                let old = *held;
                self.by_key.remove(&key);
                self.by_time.remove(&(old, key));
            }
        }
    }

    /// Removes a key and its deadline.
    pub(crate) fn forget(&mut self, key: Key) {
        self.touched.remove(&key);
        self.set(key, None);
    }

    /// Returns the earliest deadline.
    pub(crate) fn next(&self) -> Option<Time> {
        self.by_time.first().map(|(at, _)| *at)
    }
}

/// Returns the earlier of two optional deadlines.
pub(crate) fn sooner(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, None) | (None, one) => one,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_deadline_and_is_due_at_it() {
        let mut schedule = Schedule::default();
        schedule.set(Key::Disk, Some(Time::from_millis(5)));
        schedule.set(Key::Disk, Some(Time::from_millis(3)));
        schedule.set(Key::Tilt, Some(Time::from_millis(4)));
        assert_eq!(schedule.next(), Some(Time::from_millis(3)));
        schedule.touch_due(Time::from_millis(3));
        assert_eq!(schedule.pop_touched(), Some(Key::Disk));
        assert_eq!(schedule.pop_touched(), None);
        schedule.forget(Key::Disk);
        assert_eq!(schedule.next(), Some(Time::from_millis(4)));
    }
}
