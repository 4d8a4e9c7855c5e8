//! Keeps each sentinel in sync with the records, and removes sentinels.
//!
//! Each sentinel has its own job and backoff, so a dead one delays no other. It is reconciled after
//! each of its polls and each change of the records. So a sentinel that lost its file, or whose
//! monitor was changed manually, is corrected after the next poll.

use std::time::Duration;

use codis_core::backoff::Backoff;

use super::{Audit, Claim, Job, Reading, Results, Scope, SentinelCall, Step, sentinel_call};
use crate::edit;

/// The range of the pauses after a failed attempt.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// How often a sentinel that is in sync is reconciled if no poll arrives.
const CHECK_EVERY: Duration = Duration::from_secs(3);

enum State {
    New,
    Waiting,
    /// It is reconciled with this revision of the records.
    Reconciling(u64),
    /// It left the records, and monitors that it received meanwhile are removed.
    Leaving,
}

/// Keeps one sentinel in sync while it is on record.
pub(crate) struct KeepInSync {
    addr: String,
    state: State,
    backoff: Backoff,
    /// The last logged error.
    logged: Option<String>,
}

impl KeepInSync {
    pub(crate) fn new(addr: &str, seed: u64) -> Self {
        Self {
            addr: addr.to_owned(),
            state: State::New,
            backoff: Backoff::new(RETRY_MIN, RETRY_MAX, seed),
            logged: None,
        }
    }

    fn reconcile(&mut self, cx: &Scope<'_>, is_first: bool) -> Step {
        let (what, call) = if cx.cluster.sentinel().servers.contains(&self.addr) {
            self.state = State::Reconciling(cx.revision);
            ("sentinels/keep", SentinelCall::Reconcile { is_first })
        } else {
            self.state = State::Leaving;
            ("sentinels/leave", SentinelCall::Forget)
        };
        Step::call(sentinel_call(&Audit::own(what), &self.addr, call))
    }

    /// Any poll wakes a sentinel that is in sync, a successful poll wakes an unreachable one, and
    /// none wakes one that refuses commands.
    fn wait(&mut self, cx: &Scope<'_>, revision: u64, results: Results) -> Step {
        let (error, needs_answer) = match results.reading() {
            Ok(Reading::Unreachable(error)) => (Some(error), Some(true)),
            Ok(_) => (None, Some(false)),
            Err(error) => (Some(error), None),
        };
        let pause = if error.is_some() {
            self.backoff.next_delay()
        } else {
            self.backoff.reset();
            CHECK_EVERY
        };
        if error != self.logged {
            match &error {
                None => tracing::info!(sentinel = self.addr, "sentinel is in sync"),
                Some(error) => {
                    tracing::warn!(sentinel = self.addr, error, "sentinel is not in sync");
                }
            }
            self.logged = error;
        }
        self.state = State::Waiting;
        let poll = needs_answer.map(|needs_answer| {
            let call = SentinelCall::NextPoll { needs_answer };
            sentinel_call(&Audit::own("sentinels/keep"), &self.addr, call)
        });
        Step::Watch(cx.now + pause, revision, poll)
    }
}

impl Job for KeepInSync {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match self.state {
            State::New => self.reconcile(cx, true),
            State::Waiting => self.reconcile(cx, false),
            State::Reconciling(revision) if revision != cx.revision => {
                // Only the backoff and the log matter: the wait would end at once.
                self.wait(cx, revision, results);
                self.reconcile(cx, false)
            }
            State::Reconciling(revision) => self.wait(cx, revision, results),
            State::Leaving => {
                if let Err(error) = results.outcome() {
                    tracing::info!(
                        sentinel = self.addr,
                        %error,
                        "cannot make the removed sentinel stop monitoring this cluster"
                    );
                }
                Step::End(Ok(()))
            }
        }
    }

    fn claim(&self) -> Option<Claim> {
        Some(Claim::Sentinel(self.addr.clone()))
    }
}

enum Stage {
    Start,
    Dropping,
    Forgetting,
    Returning,
    Ending,
}

/// Removes a sentinel and its monitors. It leaves the records first, so that its monitors are not
/// added again. If it cannot be reached it returns to the records, unless the removal is forced. If
/// the term ends midway, the next leader removes the monitors.
pub(super) struct Remove {
    audit: Audit,
    addr: String,
    force: bool,
    stage: Stage,
}

impl Remove {
    pub(super) const fn new(audit: Audit, addr: String, force: bool) -> Self {
        Self {
            audit,
            addr,
            force,
            stage: Stage::Start,
        }
    }

    fn store(&mut self, stage: Stage, change: fn(&crate::Cluster, &str) -> crate::Edit) -> Step {
        self.stage = stage;
        let addr = self.addr.clone();
        Step::store(&self.audit, move |it| change(it, &addr))
    }
}

impl Job for Remove {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let is_leaving = cx.cluster.leaving().servers.contains(&self.addr);
        match (&self.stage, results.outcome()) {
            // An earlier removal could not reach it, and the operator accepts that.
            (Stage::Start, _) if self.force && is_leaving => {
                self.store(Stage::Ending, edit::abandon_sentinel)
            }
            (Stage::Start, _) => self.store(Stage::Dropping, edit::remove_sentinel),
            (Stage::Dropping, Ok(())) => {
                self.stage = Stage::Forgetting;
                Step::call(sentinel_call(&self.audit, &self.addr, SentinelCall::Forget))
            }
            (Stage::Forgetting, Ok(())) => self.store(Stage::Ending, edit::sentinel_left),
            (Stage::Forgetting, Err(cause)) => {
                tracing::warn!(
                    sentinel = self.addr,
                    %cause,
                    force = self.force,
                    "cannot make the sentinel stop monitoring this cluster"
                );
                if self.force {
                    return self.store(Stage::Ending, edit::abandon_sentinel);
                }
                self.store(Stage::Returning, edit::add_sentinel)
            }
            (Stage::Returning, Ok(())) => Step::End(Err(format!(
                "remove sentinel {} failed: it has not confirmed that it stopped monitoring; \
                 repeat the command when it answers, or add --force if it has been shut down",
                self.addr
            ))),
            (Stage::Dropping | Stage::Returning | Stage::Ending, outcome) => Step::End(outcome),
        }
    }
}
