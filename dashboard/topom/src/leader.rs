//! Leader election: acquires the lock, raises the term, leads while the lock's lease is renewed,
//! steps down, and starts over.
//!
//! ```text
//! waiting -> locking -> fencing -> loading -> leading
//!    ^          |          |          |          | lost, expired or refused
//!    |          | held     | failed   | lost     v
//!    +----------+          |          |  stepping down
//!    +------ releasing <---+----------+----------+
//! ```
//!
//! The lock decides which dashboard may try to lead; the *term* decides whose writes are accepted.
//! A leader never acts after its lease has expired by its own clock, and each write requires that
//! the stored term is still its own. So a leader that is suspended and resumes later does no harm:
//! it finds its lease expired or its write refused, and ends all work of its term before it
//! releases the lock.

use std::collections::VecDeque;
use std::time::Duration;

use codis_core::records::Term;
use codis_core::time::Time;

/// The interval between attempts to acquire a lock that another dashboard holds.
pub(crate) const TRY_EVERY: Duration = Duration::from_millis(500);
/// The delay after a store error, and between attempts to read the records.
pub(crate) const RETRY: Duration = Duration::from_secs(1);
/// How long a dashboard that has yielded leaves the lock to the others.
const YIELD_PAUSE: Duration = Duration::from_secs(3);

/// An action for the shell. Except for `Lead`, the shell reports the result to the method named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Try to acquire the lock, and read the term: [`Leader::handle_lock`].
    TryLock,
    /// Change the term, if it is still `from`: [`Leader::handle_fenced`].
    Fence {
        /// The term that was stored when the lock was acquired.
        from: Option<Term>,
        /// The new term.
        to: Term,
    },
    /// Read the records: [`Leader::handle_loaded`].
    Load(Term),
    /// Go online.
    Lead(Term),
    /// End all work of the term: [`Leader::handle_stepped_down`].
    StepDown(String),
    /// Release the lock: [`Leader::handle_released`].
    Release,
}

/// The result of an attempt to acquire the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockOutcome {
    /// The lock was acquired.
    Taken {
        /// When the lock expires unless it is renewed.
        until: Time,
        /// The previous term.
        term: Option<Term>,
    },
    /// Another dashboard holds the lock.
    Held,
    /// The store failed; the lock is not held.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting { until: Time },
    Locking,
    Fencing { to: Term, until: Time },
    Loading { term: Term, until: Time },
    Pausing { term: Term, until: Time, at: Time },
    Leading { term: Term, until: Time },
    SteppingDown,
    Releasing,
    Closed,
}

/// The leadership state machine of one dashboard.
#[derive(Debug)]
pub struct Leader {
    state: State,
    effects: VecDeque<Effect>,
    pause: Duration,
    /// The highest term that any peer has reported.
    seen: Term,
    closing: bool,
}

impl Leader {
    /// Creates a machine that tries to acquire the lock immediately.
    pub fn new(now: Time) -> Self {
        Self {
            state: State::Waiting { until: now },
            effects: VecDeque::new(),
            pause: TRY_EVERY,
            seen: Term::default(),
            closing: false,
        }
    }

    /// Returns the next effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns when [`Leader::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Time> {
        match self.state {
            State::Waiting { until }
            | State::Fencing { until, .. }
            | State::Loading { until, .. }
            | State::Leading { until, .. } => Some(until),
            State::Pausing { until, at, .. } => Some(until.min(at)),
            State::Locking | State::SteppingDown | State::Releasing | State::Closed => None,
        }
    }

    /// Returns true if this dashboard is the leader and its lease has not expired.
    pub(crate) fn may_act(&self, now: Time) -> bool {
        matches!(self.state, State::Leading { until, .. } if now < until)
    }

    /// Returns the current term, if this dashboard is the leader.
    pub fn term(&self) -> Option<Term> {
        match self.state {
            State::Leading { term, .. } => Some(term),
            State::Waiting { .. }
            | State::Locking
            | State::Fencing { .. }
            | State::Loading { .. }
            | State::Pausing { .. }
            | State::SteppingDown
            | State::Releasing
            | State::Closed => None,
        }
    }

    /// Returns true once the machine has shut down and released the lock.
    pub fn is_closed(&self) -> bool {
        self.state == State::Closed
    }

    /// Handles an expired lease, and starts retries that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        if self.until().is_some_and(|until| now >= until) {
            self.step_down("the lease expired: the coordinator did not renew it in time");
            return;
        }
        match self.state {
            State::Waiting { until } if now >= until => {
                self.state = State::Locking;
                self.effects.push_back(Effect::TryLock);
            }
            State::Pausing { term, until, at } if now >= at => {
                self.state = State::Loading { term, until };
                self.effects.push_back(Effect::Load(term));
            }
            State::Waiting { .. }
            | State::Pausing { .. }
            | State::Locking
            | State::Fencing { .. }
            | State::Loading { .. }
            | State::Leading { .. }
            | State::SteppingDown
            | State::Releasing
            | State::Closed => {}
        }
    }

    /// Handles the result of an attempt to acquire the lock.
    pub(crate) fn handle_lock(&mut self, now: Time, outcome: LockOutcome) {
        if self.state != State::Locking {
            return;
        }
        match outcome {
            LockOutcome::Taken { .. } if self.closing => self.release(),
            LockOutcome::Taken { until, term } => {
                let to = term.unwrap_or_default().max(self.seen).next();
                self.state = State::Fencing { to, until };
                self.effects.push_back(Effect::Fence { from: term, to });
            }
            LockOutcome::Held => self.wait(now, TRY_EVERY),
            LockOutcome::Failed => self.wait(now, RETRY),
        }
    }

    /// Handles the result of storing the new term. `fenced` is false if that failed or the outcome
    /// is unknown.
    pub(crate) fn handle_fenced(&mut self, fenced: bool) {
        let State::Fencing { to, until } = self.state else {
            return;
        };
        if fenced {
            self.state = State::Loading { term: to, until };
            self.effects.push_back(Effect::Load(to));
        } else {
            self.pause = RETRY;
            self.release();
        }
    }

    /// Handles the result of reading the records.
    pub(crate) fn handle_loaded(&mut self, now: Time, loaded: bool) {
        let State::Loading { term, until } = self.state else {
            return;
        };
        if loaded {
            self.state = State::Leading { term, until };
            self.effects.push_back(Effect::Lead(term));
        } else {
            let at = now + RETRY;
            self.state = State::Pausing { term, until, at };
        }
    }

    /// Sets the lock's expiry time to `renewed`.
    pub(crate) fn handle_renewed(&mut self, renewed: Time) {
        match &mut self.state {
            State::Fencing { until, .. }
            | State::Loading { until, .. }
            | State::Pausing { until, .. }
            | State::Leading { until, .. } => *until = renewed,
            State::Waiting { .. }
            | State::Locking
            | State::SteppingDown
            | State::Releasing
            | State::Closed => {}
        }
    }

    /// Handles the loss of the lock: the store revoked it or granted it to another dashboard.
    pub(crate) fn handle_lost(&mut self, why: &str) {
        self.step_down(&format!("the lock is lost: {why}"));
    }

    /// Handles a refused write, or a proxy that has seen a higher term. Another dashboard is the
    /// leader, or was before the records were replaced by older ones. The next term will be above
    /// `seen`.
    pub(crate) fn handle_refused(&mut self, why: &str, seen: Option<Term>) {
        self.seen = self.seen.max(seen.unwrap_or_default());
        self.step_down(&format!("another dashboard is the leader: {why}"));
    }

    /// Releases the lock, now that all work of the term has ended.
    pub(crate) fn handle_stepped_down(&mut self) {
        if self.state == State::SteppingDown {
            self.release();
        }
    }

    /// Handles the release of the lock. If the release failed, the lock expires with its lease.
    pub(crate) fn handle_released(&mut self, now: Time) {
        if self.state == State::Releasing {
            let pause = std::mem::replace(&mut self.pause, TRY_EVERY);
            self.wait(now, pause);
        }
    }

    /// Shuts down. [`Leader::is_closed`] returns true once the lock is released.
    pub(crate) fn handle_close(&mut self) {
        self.closing = true;
        match self.state {
            State::Waiting { .. } => self.state = State::Closed,
            State::Fencing { .. }
            | State::Loading { .. }
            | State::Pausing { .. }
            | State::Leading { .. } => self.step_down("the dashboard is shutting down"),
            State::Locking | State::SteppingDown | State::Releasing | State::Closed => {}
        }
    }

    fn until(&self) -> Option<Time> {
        match self.state {
            State::Fencing { until, .. }
            | State::Loading { until, .. }
            | State::Pausing { until, .. }
            | State::Leading { until, .. } => Some(until),
            State::Waiting { .. }
            | State::Locking
            | State::SteppingDown
            | State::Releasing
            | State::Closed => None,
        }
    }

    /// Ends the term, so that another dashboard can take the lock.
    pub(crate) fn step_aside(&mut self, why: &str) {
        self.pause = YIELD_PAUSE;
        self.step_down(why);
    }

    /// Ends the term. A dashboard that is not online yet only releases the lock.
    pub(crate) fn step_down(&mut self, why: &str) {
        match self.state {
            State::Leading { .. } => {
                // A `Lead` effect that the shell has not polled yet is obsolete.
                self.effects.clear();
                self.state = State::SteppingDown;
                self.effects.push_back(Effect::StepDown(why.to_owned()));
            }
            State::Fencing { .. } | State::Loading { .. } | State::Pausing { .. } => {
                self.pause = RETRY;
                self.release();
            }
            State::Waiting { .. }
            | State::Locking
            | State::SteppingDown
            | State::Releasing
            | State::Closed => {}
        }
    }

    fn release(&mut self) {
        self.effects.clear();
        self.state = State::Releasing;
        self.effects.push_back(Effect::Release);
    }

    fn wait(&mut self, now: Time, pause: Duration) {
        self.state = if self.closing {
            State::Closed
        } else {
            State::Waiting { until: now + pause }
        };
    }
}

#[cfg(test)]
mod tests;
