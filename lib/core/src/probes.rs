//! When a process tries new connections, and which failures it reports
//! (`docs/design/0049-new-connections.md`).

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::rng::SplitMix64;
use crate::time::Time;

/// The `reload_error` of a server whose renewed files are usable.
pub const NOT_RELOADED: &str = "codis-server-start has no login that may run CONFIG SET";

/// The field of a sentinel's `INFO` with its failures, as a JSON array.
pub const FIELD: &str = "codis_failed_probes";
/// The field of a sentinel's `INFO` that says why it has not loaded its changed TLS files. It is
/// percent-encoded.
pub const RELOAD_ERROR_FIELD: &str = "codis_tls_reload_error";
/// How often a schedule is consulted. A failure is retried at the next tick.
pub const TICK: Duration = Duration::from_secs(5);
/// The period grows by one second for each target, within these bounds.
const PERIOD_MIN: Duration = Duration::from_secs(60);
const PERIOD_MAX: Duration = Duration::from_secs(300);
const FAILURES_MAX: usize = 32;
const ERROR_CHARS_MAX: usize = 300;

/// Why a new connection fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum Cause {
    Login,
    Tls,
    Identity,
    /// The peer has too many clients. With TLS, it closes the connection without a word.
    Closed,
    /// Also any cause that only a later version knows.
    #[default]
    #[serde(other)]
    Network,
}

/// The failure of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What an operator must repair.
    pub cause: Cause,
    /// The error as text.
    pub text: String,
}

/// A target at which the last two probes have failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    /// Its address, or the id of a sentinel that another sentinel has probed.
    pub to: String,
    /// The error of the last probe.
    pub error: String,
    /// The time since the earlier of the two began.
    pub age_ms: u64,
    /// What an operator must repair.
    pub cause: Cause,
}

impl Failure {
    /// Returns true if a target that has answered all polls for `steady_for` was running during
    /// both probes. The report itself may be a poll old.
    pub fn was_running(&self, steady_for: Duration) -> bool {
        steady_for >= Duration::from_millis(self.age_ms) + Duration::from_secs(2)
    }
}

/// Returns true if the text of a connection error says that the peer answered, and that a
/// certificate was rejected or only one side uses TLS.
pub fn is_tls_failure(error: &str) -> bool {
    error.contains("TLS: ")
}

pub(crate) fn is_refused_login(error: &str) -> bool {
    let parts = [
        "WRONGPASS",
        "NOAUTH",
        "NOPERM",
        "ERR AUTH",
        "password",
        "Password",
    ];
    parts.iter().any(|part| error.contains(part))
}

#[derive(Debug)]
struct Target {
    due: Time,
    /// When the last probe began, if it has failed.
    failed_at: Option<Time>,
    /// When the probe before it began, if that has failed too.
    failed_before: Option<Time>,
    fault: Option<Fault>,
}

/// The probes of one process.
#[derive(Debug)]
pub struct Schedule {
    targets: BTreeMap<String, Target>,
    rng: SplitMix64,
}

impl Schedule {
    /// Creates a schedule without targets. Each process needs another `seed`.
    pub const fn new(seed: u64) -> Self {
        Self {
            targets: BTreeMap::new(),
            rng: SplitMix64::new(seed),
        }
    }

    /// Replaces the targets. A new one waits for about a period, as it has just had connections.
    pub fn set_targets<T>(&mut self, now: Time, targets: &BTreeMap<String, T>) {
        self.targets.retain(|name, _| targets.contains_key(name));
        let period = period(targets.len());
        for name in targets.keys() {
            if !self.targets.contains_key(name) {
                let target = Target {
                    due: now + period / 2 + self.rng.span_below(period),
                    failed_at: None,
                    failed_before: None,
                    fault: None,
                };
                self.targets.insert(name.clone(), target);
            }
        }
    }

    /// Returns true if this target must be probed now.
    pub fn is_due(&self, now: Time, name: &str) -> bool {
        let target = self.targets.get(name);
        target.is_some_and(|target| target.due <= now || target.failed_at.is_some())
    }

    /// Records the outcome of a probe that `began` then.
    pub fn record(&mut self, began: Time, name: &str, outcome: Result<(), Fault>) {
        let period = period(self.targets.len());
        let Some(target) = self.targets.get_mut(name) else {
            return;
        };
        // Each target keeps its instant in the period, also after a pause or a common outage.
        while target.due <= began {
            target.due += period;
        }
        target.failed_before = target.failed_at.filter(|_| outcome.is_err());
        target.failed_at = outcome.is_err().then_some(began);
        target.fault = outcome.err();
    }

    /// Returns the targets that have failed twice in a row. If there are too many, it omits those
    /// that may only be down.
    pub fn failures(&self, now: Time) -> Vec<Failure> {
        let failure = |(name, target): (&String, &Target)| {
            let fault = target.fault.as_ref()?;
            Some(Failure {
                age_ms: now.since(target.failed_before?).as_millis() as u64,
                to: name.clone(),
                error: fault.text.chars().take(ERROR_CHARS_MAX).collect(),
                cause: fault.cause,
            })
        };
        let mut failures = Vec::from_iter(self.targets.iter().filter_map(failure));
        failures.sort_by_key(|it| it.cause);
        failures.truncate(FAILURES_MAX);
        failures
    }
}

fn period(targets: usize) -> Duration {
    Duration::from_secs(targets as u64).clamp(PERIOD_MIN, PERIOD_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the schedule after ten minutes, and the seconds at which each target was probed.
    fn run(count: usize, fails: impl Fn(u64) -> bool) -> (Schedule, BTreeMap<String, Vec<u64>>) {
        let mut probed = BTreeMap::from_iter((0..count).map(|n| (format!("h:{n}"), Vec::new())));
        let mut schedule = Schedule::new(7);
        for second in (0..=600).step_by(5) {
            let now = Time::from_millis(second * 1000);
            schedule.set_targets(now, &probed);
            for (name, seconds) in &mut probed {
                if schedule.is_due(now, name) {
                    seconds.push(second);
                    let outcome = fails(second).then(|| Fault {
                        cause: Cause::Login,
                        text: "WRONGPASS".to_owned(),
                    });
                    schedule.record(now, name, outcome.map_or(Ok(()), Err));
                }
            }
        }
        (schedule, probed)
    }

    #[test]
    fn probes_are_staggered_and_less_frequent_in_a_large_cluster() {
        for (count, period) in [(9, 60), (120, 120), (900, 300)] {
            let (_, probed) = run(count, |_| false);
            let mut pairs = probed.values().flat_map(|seconds| seconds.windows(2));
            assert!(pairs.all(|pair| pair[1] - pair[0] == period));
            let at_once = |second| probed.values().filter(|it| it.contains(&second)).count();
            assert!((0..600).map(at_once).max() <= Some(4 + count * 10 / period as usize));
        }
    }

    #[test]
    fn only_two_failures_in_a_row_are_reported() {
        let end = Time::from_millis(600_000);
        assert_eq!(run(60, |second| second % 10 == 0).0.failures(end), []);
        assert_eq!(run(60, |second| second < 600).0.failures(end), []);
        let failures = run(60, |second| second > 500).0.failures(end);
        assert_eq!((failures.len(), failures[0].age_ms), (FAILURES_MAX, 5000));
        assert!(failures[0].was_running(Duration::from_secs(9)));
        assert!(!failures[0].was_running(Duration::from_secs(4)));
    }

    #[test]
    fn a_reported_cause_outweighs_the_text() {
        for (cause, expected) in [("login", Cause::Login), ("later", Cause::Network)] {
            let text = format!(r#"{{"error":"reset","cause":"{cause}"}}"#);
            let failure: Failure = serde_json::from_str(&text).unwrap();
            assert_eq!(failure.cause, expected);
        }
    }
}
