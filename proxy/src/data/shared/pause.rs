//! The state of `CLIENT PAUSE` in one proxy, and of the pause for the cut of a backup.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The longest pause.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

/// `CLIENT PAUSE` or `CLIENT UNPAUSE`, as it travels between proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PauseOrder {
    /// Pauses all requests for so many milliseconds.
    All(u64),
    /// Pauses the requests that may write.
    Writes(u64),
    Resume,
}

/// When the pauses end. A later order never shortens one.
#[derive(Clone, Copy, Debug, Default)]
struct Ends {
    reads: Option<Instant>,
    writes: Option<Instant>,
    /// The name and the end of the pause for a cut. Neither pause ends the other.
    cut: Option<(u64, Instant)>,
}

impl Ends {
    fn of(self, may_write: bool) -> Option<Instant> {
        let end = if may_write {
            self.writes.max(self.cut.map(|it| it.1))
        } else {
            self.reads
        };
        end.filter(|end| *end > Instant::now())
    }
}

/// Which requests must wait, and until when.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// False if there is no pause, so that a request needs no clock. Changes only with `ends`.
    may_last: AtomicBool,
    ends: watch::Sender<Ends>,
}

impl Pause {
    #[inline]
    pub(crate) fn may_last(&self) -> bool {
        self.may_last.load(Ordering::Relaxed)
    }

    pub(crate) fn apply(&self, order: PauseOrder) {
        let after = |millis| Some(Instant::now() + Duration::from_millis(millis).min(PAUSE_MAX));
        self.ends.send_modify(|ends| {
            match order {
                PauseOrder::All(millis) => {
                    ends.reads = ends.reads.max(after(millis));
                    ends.writes = ends.writes.max(ends.reads);
                }
                PauseOrder::Writes(millis) => ends.writes = ends.writes.max(after(millis)),
                PauseOrder::Resume => (ends.reads, ends.writes) = (None, None),
            }
            self.may_last.store(true, Ordering::Relaxed);
        });
    }

    /// Pauses writes for a cut. It replaces an earlier such pause.
    pub(crate) fn begin_cut(&self, id: u64, end: Instant) {
        self.ends.send_modify(|ends| {
            ends.cut = Some((id, end));
            self.may_last.store(true, Ordering::Relaxed);
        });
    }

    /// Ends the pause for the cut with this name, or for any. Returns true if it has lasted.
    pub(crate) fn end_cut(&self, id: Option<u64>) -> bool {
        let mut ended = None;
        self.ends.send_if_modified(|ends| {
            ended = ends.cut.take_if(|it| id.is_none_or(|id| id == it.0));
            ended.is_some()
        });
        ended.is_some_and(|(_, end)| end > Instant::now())
    }

    /// Returns how much longer a request must wait.
    pub(crate) fn left(&self, may_write: bool) -> Option<Duration> {
        let ends = self.ends.borrow();
        if ends.of(true).is_none() {
            self.may_last.store(false, Ordering::Relaxed);
        }
        let end = ends.of(may_write)?;
        Some(end.saturating_duration_since(Instant::now()))
    }

    /// Waits until a request may run.
    pub(crate) async fn over(&self, may_write: bool) {
        let mut ends = self.ends.subscribe();
        loop {
            let Some(end) = ends.borrow_and_update().of(may_write) else {
                return;
            };
            let _ = timeout_at(end, ends.changed()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resume_shortens_a_pause() {
        let pause = Pause::default();
        let holds = || [false, true].map(|may_write| pause.left(may_write).is_some());
        pause.apply(PauseOrder::Writes(u64::MAX));
        assert_eq!(holds(), [false, true]);
        pause.apply(PauseOrder::All(600_000));
        pause.apply(PauseOrder::All(0));
        assert_eq!(holds(), [true, true]);
        assert!(pause.left(true) > Some(PAUSE_MAX / 2) && pause.may_last());
        pause.apply(PauseOrder::Resume);
        assert_eq!((holds(), pause.may_last()), ([false, false], false));
    }

    #[test]
    fn a_cut_and_an_operator_end_only_their_own_pauses() {
        let (pause, end) = (Pause::default(), Instant::now() + PAUSE_MAX);
        pause.begin_cut(1, end);
        pause.apply(PauseOrder::Resume);
        assert!(!pause.end_cut(Some(2)) && pause.left(true).is_some());
        pause.apply(PauseOrder::Writes(600_000));
        assert!(pause.end_cut(Some(1)) && pause.left(true).is_some());
        pause.begin_cut(3, Instant::now());
        assert!(!pause.end_cut(Some(3)));
    }
}
