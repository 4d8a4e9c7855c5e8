//! When the master had which offset, over days. It shows since when a replica lacks writes.

use std::time::Duration;

use codis_core::time::Time;

use crate::info::{Data, Info, Role};

/// Beyond so many samples, the older ones are thinned out.
const SAMPLES_MAX: usize = 64;

/// Each write that was acknowledged before `asked` is at or below this position.
#[derive(Debug)]
struct Sample {
    asked: Time,
    history: String,
    offset: u64,
}

/// Samples of all masters of a group, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Timeline(Vec<Sample>);

impl Timeline {
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns true if this sentinel has seen no master of the group serve.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records a master's report that was requested at `asked`. The samples that `replicas` have
    /// just reached are kept.
    pub(crate) fn record<'a>(
        &mut self,
        asked: Time,
        master: &Data,
        replicas: impl Iterator<Item = &'a Info>,
    ) {
        self.0.push(Sample {
            asked,
            history: master.history.clone(),
            offset: master.offset,
        });
        if self.0.len() <= SAMPLES_MAX {
            return;
        }
        let reached = Vec::from_iter(replicas.filter_map(|it| self.last_reached(it)));
        // The gap that a removal would leave, relative to its age.
        let cost = |index: &usize| {
            let before = self.0[index - 1].asked;
            let gap = self.0[index + 1].asked.since(before).as_millis();
            (gap << 20) / asked.since(before).as_millis().max(1)
        };
        let inner = (1..self.0.len() - 1).filter(|index| !reached.contains(index));
        self.0.remove(inner.min_by_key(cost).unwrap_or(0));
    }

    /// Returns the time before which a replica has all acknowledged writes, if that is known.
    pub(crate) fn complete_until(&self, replica: &Info) -> Option<Time> {
        self.last_reached(replica).map(|index| self.0[index].asked)
    }

    /// Returns how long before the last sample a replica has stopped following. `data` is its
    /// position, which a restart removes from its `report`.
    pub(crate) fn lag(&self, report: &Info, data: &Data) -> Option<Duration> {
        let reached = self.0[self.last_reached_at(report, data)?].asked;
        Some(self.0.last()?.asked.since(reached))
    }

    fn last_reached(&self, replica: &Info) -> Option<usize> {
        self.last_reached_at(replica, &replica.data)
    }

    fn last_reached_at(&self, replica: &Info, own: &Data) -> Option<usize> {
        let report = replica.report();
        let is_damaged = report.is_loading || report.is_emptied || report.has_skipped;
        if is_damaged || replica.role == Role::Master || own.history.is_empty() {
            return None;
        }
        self.0.iter().rposition(|it| {
            (it.history == own.history && it.offset <= own.offset)
                || (it.history == own.history_before && it.offset <= own.offset_before)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::from_origin(Duration::from_secs(seconds))
    }

    fn replica(history: &str, offset: u64, more: &str) -> Info {
        Info::parse(&format!(
            "role:slave\nmaster_replid:{history}\nmaster_repl_offset:{offset}\n{more}"
        ))
    }

    #[test]
    fn a_stalled_replica_keeps_its_time_through_a_long_outage() {
        let (mut timeline, stalled) = (Timeline::default(), replica("a", 1005, ""));
        for second in 1..20_000 {
            let master = replica("a", second * 10, "").data;
            timeline.record(at(second), &master, [&stalled].into_iter());
        }
        assert_eq!(timeline.0.len(), SAMPLES_MAX);
        assert_eq!(timeline.complete_until(&stalled), Some(at(100)));
        let until = |offset| timeline.complete_until(&replica("a", offset, ""));
        assert_eq!(until(199_980), Some(at(19_998)));
        let rough = until(190_000).unwrap();
        assert!(at(18_000) <= rough && rough <= at(19_000), "{rough:?}");
        assert_eq!(until(9), None);
        assert_eq!(
            timeline.lag(&stalled, &stalled.data),
            Some(Duration::from_secs(19_899))
        );
    }

    #[test]
    fn only_the_common_part_of_two_streams_counts() {
        let mut timeline = Timeline::default();
        for (second, history, offset) in [(1, "a", 10), (2, "a", 20), (3, "b", 30)] {
            timeline.record(
                at(second),
                &replica(history, offset, "").data,
                [].into_iter(),
            );
        }
        let until = |info| timeline.complete_until(&info);
        assert_eq!(until(replica("a", 99, "")), Some(at(2)));
        let continued = "master_replid2:a\nsecond_repl_offset:16";
        assert_eq!(until(replica("b", 25, continued)), Some(at(1)));
        assert_eq!(until(replica("c", 99, "")), None);
        assert_eq!(until(replica("b", 30, "loading:1")), None);
    }
}
