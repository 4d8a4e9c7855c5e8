//! The last answers of peers, and of those that do not answer the last good one.
//!
//! A peer that hangs is shown with its last state and its age, because an operator needs to know
//! what it was doing. The fields of Codis 3.2 keep their meaning; the age and the last good answer
//! are additional fields, present only while a peer is stale.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codis_core::api::{ProxyReport, ProxyStats, RemoteError, SentinelStats, ServerStats};
use codis_runtime::http::ClientError;
use codis_runtime::peer::{self, Info};

/// An older answer is stale even if it was good: without readers a server is polled again after at
/// most 4.5 s, and a poll takes at most a second.
pub(super) const FRESH_MAX: Duration = Duration::from_secs(6);

/// The statistics of one kind of peer. They are stored as received, and converted when read.
pub(crate) trait PeerStats {
    /// How it is shown.
    type Report: Report;

    /// As it is shown, before the time is set.
    fn report(&self) -> Self::Report;
}

/// An entry of `/topom/stats`.
pub(crate) trait Report {
    /// Returns the report of a failed poll: an error, or a timeout.
    fn failed(error: Option<RemoteError>, timeout: bool) -> Self;

    /// Sets when it was asked, in seconds since 1970.
    fn set_time(&mut self, unixtime: i64);

    /// Marks it as `age` old, with the last good answer when this is none.
    fn mark(&mut self, age: Duration, last: Option<Self>)
    where
        Self: Sized;
}

/// Why a poll failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// It did not answer in time.
    TimedOut,
    /// What went wrong.
    Error(String),
}

/// The outcome of one poll.
pub(crate) type Outcome<F> = Result<F, Failure>;

/// The answers of one kind of peer, by address or token.
#[derive(Debug)]
pub(crate) struct Answers<F> {
    peers: BTreeMap<String, Aged<F>>,
}

#[derive(Debug)]
struct Aged<F> {
    /// The last good answer, and when it came in seconds since 1970.
    good: Option<(Arc<F>, i64)>,
    /// What went wrong since.
    failed: Option<(Failure, i64)>,
    /// When it last answered, or was first asked.
    heard: Instant,
    /// When it was asked for what is newest here.
    asked: Instant,
    /// Its first answer after the last failure.
    steady_since: Option<Instant>,
}

impl<F> Default for Answers<F> {
    fn default() -> Self {
        Self {
            peers: BTreeMap::new(),
        }
    }
}

impl<F: PeerStats> Answers<F> {
    /// Stores the outcome of a poll. `unixtime` is the current time, for display.
    pub(crate) fn insert(&mut self, key: &str, outcome: Outcome<F>, unixtime: i64) {
        self.insert_at(key, outcome, unixtime, Instant::now());
    }

    /// Like [`Self::insert`], for concurrent polls: one that began before the stored one is
    /// dropped.
    pub(crate) fn insert_asked(
        &mut self,
        key: &str,
        outcome: Outcome<F>,
        unixtime: i64,
        asked: Instant,
    ) {
        if self.peers.get(key).is_none_or(|held| held.asked <= asked) {
            self.insert(key, outcome, unixtime);
            if let Some(aged) = self.peers.get_mut(key) {
                aged.asked = asked;
            }
        }
    }

    fn insert_at(&mut self, key: &str, outcome: Outcome<F>, unixtime: i64, now: Instant) {
        if !self.peers.contains_key(key) {
            let asked = Aged {
                good: None,
                failed: None,
                heard: now,
                asked: now,
                steady_since: None,
            };
            self.peers.insert(key.to_owned(), asked);
        }
        let Some(aged) = self.peers.get_mut(key) else {
            return;
        };
        match outcome {
            Ok(figures) => {
                aged.good = Some((Arc::new(figures), unixtime));
                aged.failed = None;
                aged.heard = now;
                aged.steady_since.get_or_insert(now);
            }
            Err(failure) => (aged.failed, aged.steady_since) = (Some((failure, unixtime)), None),
        }
    }

    /// Keeps the peers that `keep` names.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&str) -> bool) {
        self.peers.retain(|key, _| keep(key));
    }

    /// The last good answer of each peer that ever gave one.
    pub(crate) fn good(&self) -> impl Iterator<Item = (&String, &F)> {
        self.peers
            .iter()
            .filter_map(|(key, aged)| Some((key, aged.good()?)))
    }

    /// Whether a peer was ever asked.
    pub(crate) fn knows(&self, key: &str) -> bool {
        self.peers.contains_key(key)
    }

    /// The last good answer of a peer.
    pub(crate) fn get(&self, key: &str) -> Option<&F> {
        self.peers.get(key)?.good()
    }

    /// The last answer of a peer, unless it failed to give one.
    pub(crate) fn newest(&self, key: &str) -> Option<&F> {
        let aged = self.peers.get(key)?;
        aged.good().filter(|_| aged.failed.is_none())
    }

    /// Like [`Self::newest`], for use after the answers are unlocked.
    pub(super) fn shared(&self, key: &str) -> Option<Arc<F>> {
        let aged = self.peers.get(key).filter(|it| it.failed.is_none())?;
        aged.good.as_ref().map(|it| it.0.clone())
    }

    /// Returns the last answer of each peer that answers, with the time of its arrival.
    pub(crate) fn answering(&self) -> impl Iterator<Item = (&String, &F, Instant)> {
        let answering = self.peers.iter().filter(|(_, aged)| aged.failed.is_none());
        answering.filter_map(|(key, aged)| Some((key, aged.good()?, aged.heard)))
    }

    /// Returns why the last poll has failed, for each peer that does not answer.
    pub(crate) fn failing(&self) -> impl Iterator<Item = (&String, &Failure)> {
        let peers = self.peers.iter();
        peers.filter_map(|(key, aged)| Some((key, &aged.failed.as_ref()?.0)))
    }

    /// Returns when a peer last answered, or was first asked.
    pub(super) fn heard(&self, key: &str) -> Option<Instant> {
        Some(self.peers.get(key)?.heard)
    }

    /// Returns for how long a peer has answered all its polls.
    pub(super) fn steady_for(&self, key: &str) -> Option<Duration> {
        Some(self.peers.get(key)?.steady_since?.elapsed())
    }

    /// All answers, those that are stale marked.
    pub(crate) fn shown(&self) -> BTreeMap<String, F::Report> {
        self.shown_at(Instant::now())
    }

    fn shown_at(&self, now: Instant) -> BTreeMap<String, F::Report> {
        let shown = |(key, aged): (&String, &Aged<F>)| (key.clone(), aged.shown(now));
        self.peers.iter().map(shown).collect()
    }

    /// How long ago the peer that answered longest ago did.
    pub(crate) fn oldest(&self) -> Option<Duration> {
        let heard = self.peers.values().map(|aged| aged.heard).min()?;
        Some(heard.elapsed())
    }

    /// How many are stale.
    pub(crate) fn stale(&self) -> usize {
        let now = Instant::now();
        self.peers
            .values()
            .filter(|aged| aged.is_stale(now))
            .count()
    }
}

impl<F: PeerStats> Aged<F> {
    fn good(&self) -> Option<&F> {
        self.good.as_ref().map(|(figures, _)| &**figures)
    }

    fn is_stale(&self, now: Instant) -> bool {
        self.failed.is_some() || now.saturating_duration_since(self.heard) > FRESH_MAX
    }

    fn shown(&self, now: Instant) -> F::Report {
        let good = self.good.as_ref().map(|(figures, unixtime)| {
            let mut report = figures.report();
            report.set_time(*unixtime);
            report
        });
        let (mut report, last) = match (&self.failed, good) {
            (Some((failure, unixtime)), last) => {
                let mut report: F::Report = failure.shown();
                report.set_time(*unixtime);
                (report, last)
            }
            (None, Some(good)) => (good, None),
            (None, None) => (F::Report::failed(None, false), None),
        };
        if self.is_stale(now) {
            report.mark(now.saturating_duration_since(self.heard), last);
        }
        report
    }
}

/// A cheap copy for a slow reader: the statistics themselves are shared.
impl<F> Clone for Answers<F> {
    fn clone(&self) -> Self {
        let aged = |(key, aged): (&String, &Aged<F>)| {
            let aged = Aged {
                good: aged.good.clone(),
                failed: aged.failed.clone(),
                heard: aged.heard,
                asked: aged.asked,
                steady_since: aged.steady_since,
            };
            (key.clone(), aged)
        };
        Self {
            peers: self.peers.iter().map(aged).collect(),
        }
    }
}

impl From<peer::Error> for Failure {
    fn from(error: peer::Error) -> Self {
        match error {
            peer::Error::TimedOut { .. } => Self::TimedOut,
            error => Self::Error(error.to_string()),
        }
    }
}

impl From<&ClientError> for Failure {
    fn from(error: &ClientError) -> Self {
        if error.is_timeout() {
            Self::TimedOut
        } else {
            Self::Error(error.to_string())
        }
    }
}

impl Failure {
    fn shown<R: Report>(&self) -> R {
        match self {
            Self::TimedOut => R::failed(None, true),
            Self::Error(cause) => R::failed(Some(RemoteError::new(cause.clone())), false),
        }
    }
}

/// The three kinds have the same members for this.
macro_rules! report {
    ($kind:ty) => {
        impl Report for $kind {
            fn failed(error: Option<RemoteError>, timeout: bool) -> Self {
                Self {
                    error,
                    timeout,
                    ..Self::default()
                }
            }

            fn set_time(&mut self, unixtime: i64) {
                self.unixtime = unixtime;
            }

            fn mark(&mut self, age: Duration, last: Option<Self>) {
                self.age_ms = Some(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
                self.last = last.map(Box::new);
            }
        }
    };
}

report!(ServerStats);
report!(ProxyReport);
report!(SentinelStats);

impl PeerStats for Info {
    type Report = ServerStats;

    fn report(&self) -> ServerStats {
        ServerStats {
            stats: self.fields(),
            ..ServerStats::default()
        }
    }
}

impl PeerStats for ProxyStats {
    type Report = ProxyReport;

    fn report(&self) -> ProxyReport {
        ProxyReport {
            stats: Some(self.clone()),
            ..ProxyReport::default()
        }
    }
}

/// The time is set for all kinds alike.
impl PeerStats for SentinelStats {
    type Report = Self;

    fn report(&self) -> Self {
        self.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_id(id: &str) -> Outcome<Info> {
        Ok(Info::new(format!("run_id:{id}\r\n")))
    }

    const HUNG: Outcome<Info> = Err(Failure::TimedOut);

    fn good(id: &str, unixtime: i64) -> ServerStats {
        ServerStats {
            stats: BTreeMap::from([("run_id".to_owned(), id.to_owned())]),
            unixtime,
            ..ServerStats::default()
        }
    }

    #[test]
    fn a_peer_that_hangs_is_shown_as_it_was_with_its_age() {
        let begun = Instant::now();
        let after = |seconds| begun + Duration::from_secs(seconds);
        let mut answers = Answers::default();
        answers.insert_at("s:1", run_id("one"), 7, begun);
        assert_eq!(answers.shown_at(after(1))["s:1"], good("one", 7));
        for at in 2..10 {
            answers.insert_at("s:1", HUNG, 8, after(at));
        }
        let shown = answers.shown_at(after(10)).remove("s:1").unwrap();
        assert!(shown.timeout && shown.stats.is_empty(), "as the original");
        assert_eq!((shown.unixtime, shown.age_ms), (8, Some(10_000)));
        assert_eq!(shown.last.as_deref(), Some(&good("one", 7)));
        let last = |answers: &Answers<Info>| {
            let field = |info: &Info| info.field("run_id").unwrap().to_owned();
            (
                answers.get("s:1").map(field),
                answers.newest("s:1").map(field),
            )
        };
        assert_eq!(last(&answers), (Some("one".to_owned()), None));
        assert_eq!(answers.good().count(), 1);
        answers.insert_at("s:1", run_id("two"), 9, after(11));
        assert_eq!(answers.shown_at(after(11))["s:1"], good("two", 9));
        let two = Some("two".to_owned());
        assert_eq!(last(&answers), (two.clone(), two));
    }

    #[test]
    fn one_that_never_answered_has_an_age_and_nothing_else() {
        let begun = Instant::now();
        let mut answers = Answers::default();
        answers.insert_at("s:1", HUNG, 8, begun);
        let shown = answers.shown_at(begun + Duration::from_millis(1500));
        assert_eq!(shown["s:1"].age_ms, Some(1500));
        assert_eq!(shown["s:1"].last, None);
        assert_eq!(answers.get("s:1"), None);
        assert_eq!((answers.good().count(), answers.stale()), (0, 1));
        assert!(answers.oldest().is_some());
        answers.retain(|key| key != "s:1");
        assert_eq!((answers.stale(), answers.oldest()), (0, None));
    }

    #[test]
    fn what_was_asked_earlier_does_not_replace_what_was_asked_later() {
        let begun = Instant::now();
        let mut answers = Answers::default();
        let field = |answers: &Answers<Info>| {
            let newest = answers.newest("s:1").unwrap();
            newest.field("run_id").unwrap().to_owned()
        };
        let later = begun + Duration::from_millis(1);
        answers.insert_asked("s:1", run_id("one"), 7, begun);
        answers.insert_asked("s:1", run_id("two"), 7, later);
        answers.insert_asked("s:1", run_id("old"), 8, begun);
        assert_eq!(field(&answers), "two");
        answers.insert_asked("s:1", run_id("new"), 8, later);
        assert_eq!(field(&answers), "new");
    }

    #[test]
    fn one_that_refuses_is_shown_with_its_words() {
        let begun = Instant::now();
        let mut answers = Answers::<Info>::default();
        let refused = Failure::Error("ERR no".to_owned());
        answers.insert_at("s:1", Err(refused), 8, begun);
        let shown = answers.shown_at(begun).remove("s:1").unwrap();
        assert_eq!(shown.error, Some(RemoteError::new("ERR no")));
        assert!(!shown.timeout && shown.unixtime == 8 && shown.age_ms == Some(0));
    }

    /// A poller that is stuck itself leaves an answer that only looks good.
    #[test]
    fn a_good_answer_gets_old() {
        let begun = Instant::now();
        let mut answers = Answers::default();
        answers.insert_at("s:1", run_id("one"), 7, begun);
        let later = begun + FRESH_MAX + Duration::from_secs(1);
        let shown = answers.shown_at(later).remove("s:1").unwrap();
        assert_eq!((shown.age_ms, shown.last), (Some(7000), None));
        assert_eq!(shown.stats["run_id"], "one");
    }
}
