//! Compares the history of writers and readers with the final content of their lists.
//!
//! Pure: a history and the final lists in, findings out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use serde::Serialize;

use super::{History, Lane, LaneKind, Op, Outcome};

/// What is wrong with the data, added up over all lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Of these, the ones that are gone.
    pub lost: u64,
    /// Writes that received an error or no reply; they may have been executed.
    pub unknown: u64,
    /// Of these, the ones that were executed.
    pub unknown_present: u64,
    /// Elements that appear in their list more than once.
    pub doubled: u64,
    /// Elements that no client wrote.
    pub foreign: u64,
    /// Lists whose elements are out of order.
    pub disordered: u64,
    /// Reads that did not see what was acknowledged before they were sent.
    pub reads_stale: u64,
    /// The first example of each kind.
    pub examples: Vec<String>,
}

/// Checks `history` against `lists`, the final content of every list by key.
pub fn check(history: &History, lists: &BTreeMap<String, Vec<u64>>) -> Findings {
    let mut findings = Findings::default();
    for (lane, ops) in &history.lanes {
        if let Some(&key) = lane.kind.lists().first() {
            let held = lists.get(key).map_or(&[][..], Vec::as_slice);
            findings.check_list(key, ops, held);
        }
        findings.check_reads(ops);
    }
    findings
}

/// Acknowledged writes of one writer that are lost, with no surviving one between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The name of the writer's range.
    pub lane: u32,
    /// How many writes.
    pub writes: u64,
    /// When the first was acknowledged.
    pub first: Instant,
    /// When the last was sent.
    pub last_sent: Instant,
    /// Whether their server acknowledged one of them after another server had taken over.
    pub has_second_writer: bool,
}

/// Finds the gaps in the lists that `lists` has. Each range must be a single slot.
///
/// Replication keeps a prefix of a master's writes. So a write that survives, although it was sent
/// after a lost one was acknowledged, went to another master. If a still later write continued the
/// lost list, which its reply shows by the length, then two masters were writing.
pub fn gaps(history: &History, lists: &BTreeMap<String, Vec<u64>>) -> Vec<Gap> {
    let mut writers = Vec::new();
    for (lane, ops) in &history.lanes {
        if let Some(&key) = lane.kind.lists().first()
            && let Some(list) = lists.get(key)
        {
            let kept: BTreeSet<_> = list.iter().collect();
            let writes = ops.iter().filter_map(|op| match op.outcome {
                Outcome::Written(number) => Some((op, number, kept.contains(&number))),
                _ => None,
            });
            writers.push((lane.group, writes.collect::<Vec<_>>()));
        }
    }
    let mut gaps = Vec::new();
    for (lane, writes) in &writers {
        let survives_between = |after: &Op, before: &Op| {
            let same_slot = writers.iter().filter(|(other, _)| other == lane);
            let mut writes = same_slot.flat_map(|(_, writes)| writes);
            writes.any(|(op, _, kept)| *kept && op.sent > after.done && op.done < before.sent)
        };
        for run in writes.chunk_by(|a, b| a.2 == b.2).filter(|run| !run[0].2) {
            // Writes are in the same list while number and length grow alike.
            let skew = |(op, number, _): &(&Op, u64, bool)| op.length.map(|it| *number as i64 - it);
            let branches = run.chunk_by(|a, b| skew(a) == skew(b));
            let mut branches = branches.filter(|it| it[0].0.length.is_some());
            gaps.push(Gap {
                lane: *lane,
                writes: run.len() as u64,
                first: run[0].0.done,
                last_sent: run[run.len() - 1].0.sent,
                has_second_writer: branches.any(|it| survives_between(it[0].0, it[it.len() - 1].0)),
            });
        }
    }
    gaps
}

/// Counts the reads that missed an acknowledged write which was not lost. Each range must have one
/// writer for each of two proxies.
pub fn stale_reads_of_kept_writes(history: &History, lists: &BTreeMap<String, Vec<u64>>) -> usize {
    let is_stale = |(reader, op): &(&Lane, &Op)| {
        let Outcome::ReadStale { seen, acked } = op.outcome else {
            return false;
        };
        // A write that timed out may be executed after a later one, and end the list.
        let is_missed = |list: &Vec<u64>| {
            let position = |number| list.iter().position(|it| *it == number);
            position(seen) < position(acked)
        };
        history.lanes.iter().any(|(writer, _)| match &writer.kind {
            LaneKind::Writer { key } if writer.group == reader.group => {
                writer.proxy != reader.proxy && lists.get(key).is_some_and(is_missed)
            }
            _ => false,
        })
    };
    history.ops().filter(is_stale).count()
}

impl Findings {
    fn check_list(&mut self, key: &str, ops: &[Op], held: &[u64]) {
        let present: BTreeSet<_> = held.iter().copied().collect();
        let mut known = BTreeSet::new();
        for op in ops {
            match &op.outcome {
                Outcome::Written(number) => {
                    known.insert(*number);
                    self.acknowledged += 1;
                    if !present.contains(number) {
                        self.lost += 1;
                        self.example(self.lost, || {
                            format!("{key}: acknowledged write {number} is lost")
                        });
                    }
                }
                Outcome::WriteFailed(number, _) => {
                    known.insert(*number);
                    self.unknown += 1;
                    self.unknown_present += u64::from(present.contains(number));
                }
                Outcome::Read
                | Outcome::ReadStale { .. }
                | Outcome::ReadFailed(_)
                | Outcome::Aborted
                | Outcome::Subscribed
                | Outcome::Received(_) => {}
            }
        }
        let doubled = held.len() - present.len();
        if doubled > 0 {
            self.doubled += doubled as u64;
            self.example(1, || format!("{key}: {doubled} elements are duplicated"));
        }
        for number in present.difference(&known) {
            self.foreign += 1;
            self.example(self.foreign, || {
                format!("{key}: {number} was never written")
            });
        }
        if !held.is_sorted() {
            self.disordered += 1;
            self.example(self.disordered, || format!("{key}: out of order"));
        }
    }

    fn check_reads(&mut self, ops: &[Op]) {
        for op in ops {
            if let Outcome::ReadStale { seen, acked } = op.outcome {
                self.reads_stale += 1;
                let text = || format!("a read returned {seen} after {acked} was acknowledged");
                self.example(self.reads_stale, text);
            }
        }
    }

    fn example(&mut self, count: u64, text: impl FnOnce() -> String) {
        if count == 1 {
            self.examples.push(text());
        }
    }
}

#[cfg(test)]
mod tests {
    use codis_core::addr::Addr;

    use super::*;

    fn history(outcomes: Vec<Outcome>) -> History {
        let now = Instant::now();
        let lane = Lane {
            proxy: Addr::new("p", 1),
            group: 1,
            kind: LaneKind::Writer {
                key: "k".to_owned(),
            },
        };
        let op = |outcome| Op {
            sent: now,
            done: now,
            outcome,
            length: None,
        };
        let mut history = History::default();
        history.add(lane, outcomes.into_iter().map(op).collect());
        history
    }

    fn written(numbers: std::ops::RangeInclusive<u64>) -> Vec<Outcome> {
        numbers.map(Outcome::Written).collect()
    }

    fn judge(history: &History, held: &[u64]) -> Findings {
        check(history, &BTreeMap::from([("k".to_owned(), held.to_vec())]))
    }

    #[test]
    fn nothing_wrong_is_nothing_found() {
        let findings = judge(&history(written(1..=4)), &[1, 2, 3, 4]);
        assert_eq!(
            findings,
            Findings {
                acknowledged: 4,
                ..Findings::default()
            }
        );
    }

    #[test]
    fn a_planted_loss_is_found_although_later_writes_are_there() {
        let findings = judge(&history(written(1..=6)), &[1, 2, 5, 6]);
        assert_eq!((findings.lost, findings.acknowledged), (2, 6));
        assert_eq!(findings.examples, ["k: acknowledged write 3 is lost"]);
    }

    #[test]
    fn a_list_that_is_gone_is_all_lost() {
        assert_eq!(check(&history(written(1..=3)), &BTreeMap::new()).lost, 3);
    }

    #[test]
    fn an_unanswered_write_may_be_there_or_not() {
        let mut outcomes = written(1..=2);
        outcomes.push(Outcome::WriteFailed(3, "unknown".to_owned()));
        outcomes.push(Outcome::WriteFailed(4, "unknown".to_owned()));
        outcomes.extend(written(5..=5));
        let findings = judge(&history(outcomes), &[1, 2, 4, 5]);
        assert_eq!(
            (findings.lost, findings.unknown, findings.unknown_present),
            (0, 2, 1)
        );
    }

    #[test]
    fn doubled_foreign_and_disordered_elements_are_found() {
        let findings = judge(&history(written(1..=3)), &[1, 3, 2, 2, 9]);
        assert_eq!(
            (findings.doubled, findings.foreign, findings.disordered),
            (1, 1, 1)
        );
        assert_eq!(findings.lost, 0);
    }
}
