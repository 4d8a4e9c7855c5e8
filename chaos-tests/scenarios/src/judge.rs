//! The limits that a run must meet.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use codis_core::addr::Addr;
use codis_peers::load::checker::Findings;
use codis_peers::load::{History, Lane, Op, Outcome};
use serde::Serialize;

/// How much later than down-after writes may resume.
pub(crate) const RESUME_MARGIN: Duration = Duration::from_secs(1);
/// How long the returned master may take to follow the new one, all parts agreeing.
pub(crate) const REJOIN_MAX: Duration = Duration::from_secs(15);
/// The name of the promise about errors.
pub(crate) const ERRORS: &str = "client errors on requests not in flight";
/// The name of the check that the fault occurred during a migration.
pub(crate) const UNDER_WAY: &str = "slots on their way at the fault";
/// In a series of runs, the part of them that may lose acknowledged writes: one in ten.
const LOSSY_RUNS_ONE_IN: usize = 10;

/// One promise and whether it was kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Limit {
    /// The promise.
    pub name: String,
    /// What is allowed.
    pub limit: String,
    /// What was seen.
    pub measured: String,
    /// Whether it was kept.
    pub pass: bool,
    /// Whether a series may miss it once in ten runs, which only `proxy_write_ack = 0` allows.
    pub once_in_ten: bool,
}

impl Limit {
    /// A promise that every run must keep.
    pub fn new(name: &str, limit: impl ToString, measured: impl ToString, pass: bool) -> Self {
        Self {
            name: name.to_owned(),
            limit: limit.to_string(),
            measured: measured.to_string(),
            pass,
            once_in_ten: false,
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            limit,
            measured,
            ..
        } = self;
        write!(f, "{name}: {measured}, allowed {limit}")
    }
}

/// In a series of `runs`, how many must lose nothing.
pub(crate) const fn zero_loss_runs_min(runs: usize) -> usize {
    runs - runs / LOSSY_RUNS_ONE_IN
}

/// Client errors of one text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ErrorLine {
    /// The message that the client received.
    pub text: String,
    /// The number of occurrences.
    pub count: usize,
    /// How many of them answered requests that were in flight to the lost master.
    pub in_flight: usize,
}

/// Until when a request may count as in flight to the lost master.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exposure {
    /// The lanes whose requests may have been there.
    pub groups: Vec<u32>,
    /// Just before the fault.
    pub from: Option<Instant>,
    /// By proxy, the time from which no request can have been in flight to the lost master.
    pub until: BTreeMap<Addr, Instant>,
}

impl Exposure {
    /// Returns true if `op` failed because it was in flight: sent before the end of the exposure
    /// and not yet answered at the fault. The error of a write must say that its outcome is
    /// unknown.
    pub(crate) fn excuses(&self, lane: &Lane, op: &Op) -> bool {
        let until = self.until.get(&lane.proxy);
        let caught = until.is_some_and(|until| op.sent <= *until)
            && self.from.is_some_and(|from| op.done >= from);
        self.groups.contains(&lane.group) && caught && says_unknown(op)
    }
}

fn says_unknown(op: &Op) -> bool {
    match &op.outcome {
        Outcome::WriteFailed(_, text) => text.contains("unknown"),
        Outcome::ReadFailed(_) => true,
        Outcome::Written(_)
        | Outcome::Read
        | Outcome::ReadStale { .. }
        | Outcome::Aborted
        | Outcome::Subscribed
        | Outcome::Received(_) => false,
    }
}

/// All client errors, by text.
pub(crate) fn errors(history: &History, exposure: &Exposure) -> Vec<ErrorLine> {
    errors_by(history, |lane, op| exposure.excuses(lane, op))
}

/// Like [`errors`], with another rule for excuses.
pub(crate) fn errors_by(history: &History, excuses: impl Fn(&Lane, &Op) -> bool) -> Vec<ErrorLine> {
    let mut lines: BTreeMap<&str, ErrorLine> = BTreeMap::new();
    for (lane, op) in history.ops() {
        if let Some(text) = op.error() {
            let line = lines.entry(text).or_default();
            line.text = text.to_owned();
            line.count += 1;
            line.in_flight += usize::from(excuses(lane, op));
        }
    }
    lines.into_values().collect()
}

/// The promise about errors.
pub(crate) fn errors_limit(errors: &[ErrorLine]) -> Limit {
    let unexcused: usize = errors.iter().map(|line| line.count - line.in_flight).sum();
    Limit::new(ERRORS, 0, unexcused, unexcused == 0)
}

/// The promise about the time without writes; `resumed` is that of the slower proxy.
pub(crate) fn resume_limit(down_after: Duration, resumed: Option<Duration>) -> Limit {
    let limit = down_after + RESUME_MARGIN;
    let measured = resumed.map_or_else(|| "never".to_owned(), millis);
    let pass = resumed.is_some_and(|resumed| resumed <= limit);
    let name = "writes resume through every proxy";
    Limit::new(
        name,
        format!("{} (down-after + 1 s)", millis(limit)),
        measured,
        pass,
    )
}

/// The promises about data.
pub(crate) fn data_limits(findings: &Findings) -> Vec<Limit> {
    let gone = findings.lost + findings.reads_stale;
    let mut lost = Limit::new(
        "acknowledged writes lost",
        0,
        format!(
            "{} (and {} stale reads)",
            findings.lost, findings.reads_stale
        ),
        gone == 0,
    );
    lost.once_in_ten = true;
    let odd = findings.doubled + findings.foreign + findings.disordered;
    vec![
        lost,
        Limit::new("writes doubled, foreign or out of order", 0, odd, odd == 0),
    ]
}

/// The promise about the old master.
pub(crate) fn rejoin_limit(rejoined: Result<Duration, String>) -> Limit {
    let name = "old master follows, all parts agree";
    let (measured, pass) = match rejoined {
        Ok(after) => (millis(after), after <= REJOIN_MAX),
        Err(text) => (text, false),
    };
    Limit::new(name, millis(REJOIN_MAX), measured, pass)
}

/// A time in whole milliseconds.
pub(crate) fn millis(span: Duration) -> String {
    format!("{} ms", span.as_millis())
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_peers::load::LaneKind;

    fn lane(group: u32) -> Lane {
        Lane {
            proxy: Addr::new("p", 1),
            group,
            kind: LaneKind::Writer {
                key: "k".to_owned(),
            },
        }
    }

    fn failed(sent: Instant, done: Instant, text: &str) -> Op {
        Op {
            sent,
            done,
            length: None,
            outcome: Outcome::WriteFailed(1, text.to_owned()),
        }
    }

    #[test]
    fn only_what_the_fault_caught_is_excused() {
        let fault = Instant::now();
        let at = |ms: u64| fault + Duration::from_millis(ms);
        let exposure = Exposure {
            groups: vec![1],
            from: Some(at(10)),
            until: BTreeMap::from([(Addr::new("p", 1), at(20))]),
        };
        let unknown = "ERR the outcome is unknown";
        let excused = |group, sent, done, text: &str| {
            exposure.excuses(&lane(group), &failed(at(sent), at(done), text))
        };
        assert!(excused(1, 5, 11, unknown));
        assert!(!excused(2, 5, 11, unknown), "another group lost nothing");
        assert!(!excused(1, 5, 9, unknown), "answered before the fault");
        assert!(
            !excused(1, 21, 30, unknown),
            "sent when the fault was known"
        );
        assert!(!excused(1, 5, 11, "ERR no"), "must say that nobody knows");
        let locked = "ERR handle request, slot is locked for too long";
        assert!(!excused(1, 5, 50, locked));
    }

    #[test]
    fn one_run_in_ten_may_lose() {
        assert_eq!(zero_loss_runs_min(1), 1);
        assert_eq!(zero_loss_runs_min(9), 9);
        assert_eq!(zero_loss_runs_min(10), 9);
        assert_eq!(zero_loss_runs_min(20), 18);
    }

    #[test]
    fn errors_are_counted_by_text() {
        let now = Instant::now();
        let mut history = History::default();
        let ops = vec![
            failed(now, now, "a"),
            failed(now, now, "b"),
            failed(now, now, "a"),
        ];
        history.add(lane(1), ops);
        let exposure = Exposure::default();
        let lines = errors(&history, &exposure);
        let counts: Vec<_> = lines
            .iter()
            .map(|line| (line.text.as_str(), line.count))
            .collect();
        assert_eq!(counts, [("a", 2), ("b", 1)]);
        assert!(!errors_limit(&lines).pass);
    }
}
