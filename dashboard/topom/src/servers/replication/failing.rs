//! Replicas that answer, and never get a copy.

use std::time::Duration;

use codis_core::sickness::Sickness;
use codis_core::time::Time;

use super::progress::Scene;

/// A replica in a crash loop answers at least this often.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A replica without a usable copy.
#[derive(Debug, Default)]
pub(super) struct Failing {
    /// When it has last got further than in its earlier attempts.
    pub(super) since: Time,
    /// The load of its files, the master's snapshot, the transfer, and the load of that.
    stages: [Stage; 4],
}

#[derive(Debug, Default)]
struct Stage {
    done: u64,
    /// The most that an earlier attempt has done.
    record: u64,
}

impl Stage {
    /// Returns true if this is progress. Growing data alone makes each attempt a little longer.
    fn advance(&mut self, done: u64) -> bool {
        let before = std::mem::replace(&mut self.done, done);
        if done < before {
            self.record = self.record.max(before);
        }
        done > before && done / 5 * 4 >= self.record
    }
}

impl Failing {
    /// Returns the state after these polls; `None` if the replica has a copy, or is silent.
    pub(super) fn next(last: Option<Self>, scene: &Scene<'_>) -> Option<Self> {
        let (replica, master) = (&scene.replica.reading, &scene.master.reading);
        let answer =
            [scene.replica, scene.master].map(|it| scene.now.since(it.read_at) < SILENCE_MAX);
        let cannot_save =
            replica.has_append_failed || scene.replica.sickness().is_some_and(Sickness::disables);
        let fails = replica.is_replica && (!replica.is_linked || cannot_save);
        if !fails || answer.contains(&false) || master.is_replica || master.is_loading {
            return None;
        }
        let mut failing = last.unwrap_or_else(|| Self {
            since: scene.now,
            ..Self::default()
        });
        let (is_syncing, is_waiting) = (replica.received.is_some(), !master.waiting.is_empty());
        let done = [
            replica.loaded * u64::from(!is_syncing),
            master.forked * u64::from(is_waiting),
            replica.received.unwrap_or(0),
            replica.loaded * u64::from(is_syncing),
        ];
        for (stage, done) in failing.stages.iter_mut().zip(done) {
            if stage.advance(done) {
                failing.since = scene.now;
            }
        }
        Some(failing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_attempt_that_gets_much_further_than_earlier_ones_advances() {
        let mut stage = Stage::default();
        let polls = [0, 50, 50, 100, 0, 60, 105, 10, 110, 200, 201].into_iter();
        assert_eq!(
            Vec::from_iter(polls.filter(|it| stage.advance(*it))),
            [50, 100, 200, 201]
        );
    }
}
