//! Judges the clients of a drill on two sites. Pure: the history and the final lists in.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codis_core::addr::Addr;
use codis_peers::load::{self, History, LaneKind, Op, checker};

use crate::combined::{Outcome, Verdict};

/// The final content of each list, by its key.
pub(crate) type Lists = BTreeMap<String, Vec<u64>>;

/// The writes that a takeover may lose.
#[derive(Debug)]
pub(crate) struct Window {
    /// By lane, the time that the takeover has reported.
    pub since: BTreeMap<u32, Instant>,
    /// When its command began.
    pub until: Instant,
}

pub(crate) const fn verdict(acknowledged: u64, lost: u64) -> Verdict {
    Verdict {
        outcome: match lost {
            0 => Outcome::NoLoss,
            _ => Outcome::LossReported,
        },
        broken: Vec::new(),
        acknowledged,
        lost,
        excused: BTreeMap::new(),
        recovery_ms: 0,
        ending: None,
        timeline: Vec::new(),
    }
}

/// Adds the broken promises to `broken`. Without a window, no write may be lost.
pub(crate) fn check(
    (history, lists): &(History, Lists),
    window: Option<&Window>,
    broken: &mut Vec<String>,
) -> Verdict {
    let found = checker::check(history, lists);
    if found.doubled + found.foreign > 0 {
        broken.push(format!("P3: {}", found.examples.join("; ")));
    }
    let stale = checker::stale_reads_of_kept_writes(history, lists);
    if stale > 0 {
        broken.push(format!("P7: {stale} reads have missed a write"));
    }
    for gap in checker::gaps(history, lists) {
        let why = match window {
            _ if gap.has_second_writer => "P1: two masters acknowledged writes",
            None => "P3: a switch has lost writes",
            Some(window) if window.since.get(&gap.lane).is_none_or(|it| gap.first < *it) => {
                "P5: writes from before the reported time are missing"
            }
            Some(window) if gap.last_sent >= window.until => {
                "P3: writes after the takeover were lost"
            }
            Some(_) => continue,
        };
        broken.push(format!("{why}: {} in slot {}", gap.writes, gap.lane));
    }
    verdict(found.acknowledged, found.lost)
}

/// Returns how long after `from` each writer through `proxy` had a new write acknowledged.
pub(crate) fn served_after(history: &History, proxy: &Addr, from: Instant) -> Option<Duration> {
    let is_served = |op: &&Op| matches!(op.outcome, load::Outcome::Written(_)) && op.done >= from;
    let lanes = history.lanes.iter();
    let mut writers = lanes.filter(|(it, _)| it.proxy == *proxy && it.kind != LaneKind::Reader);
    writers.try_fold(Duration::ZERO, |longest, (_, ops)| {
        Some(longest.max(ops.iter().find(is_served)?.done - from))
    })
}

#[cfg(test)]
mod tests {
    use codis_peers::load::Lane;

    use super::*;

    #[test]
    fn only_writes_between_the_reported_time_and_the_takeover_may_be_lost() {
        let (began, proxy, group) = (Instant::now(), Addr::new("p", 1), 7);
        let at = |seconds| began + Duration::from_secs(seconds);
        let write = |number| Op {
            sent: at(number),
            done: at(number),
            outcome: load::Outcome::Written(number),
            length: None,
        };
        let kind = LaneKind::Writer { key: "k".into() };
        let mut history = History::default();
        history.add(Lane { proxy, group, kind }, (1..=4).map(write).collect());
        let window = Window {
            since: [(7, at(2))].into(),
            until: at(4),
        };
        let first_broken = |kept: &[u64], window| {
            let (lists, mut broken) = ([("k".to_owned(), kept.to_vec())].into(), Vec::new());
            check(&(history.clone(), lists), window, &mut broken);
            broken.first().map(|it| it[..2].to_owned())
        };
        assert_eq!(first_broken(&[1, 2, 3, 4], None), None);
        assert_eq!(first_broken(&[1, 4], Some(&window)), None);
        assert_eq!(first_broken(&[1, 4], None).unwrap(), "P3");
        assert_eq!(first_broken(&[4], Some(&window)).unwrap(), "P5");
        assert_eq!(first_broken(&[1, 2], Some(&window)).unwrap(), "P3");
        let served = |from| served_after(&history, &Addr::new("p", 1), at(from));
        assert_eq!((served(0), served(5)), (Some(Duration::from_secs(1)), None));
    }
}
