//! A dashboard's lock: acquires it, reads and writes the term, and renews the lease three times per
//! lease period, like the real coordinator client.

use std::time::Duration;

use codis_core::records::Term;
use codis_core::time::Time;
use codis_topom::dashboard::Input;
use codis_topom::leader::LockOutcome;

use super::STORE_MAX;
use super::routes::{Route, Routes};
use crate::wire::{Body, StoreAnswer, StoreCall, TermRecord};

/// A lock that is held.
#[derive(Debug)]
struct Lease {
    session: u64,
    until: Time,
    renew_at: Time,
    is_renewing: bool,
}

/// The purpose of a call to the store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Acquire the lock.
    Take {
        /// The session of the lease.
        session: u64,
        /// When the call was sent.
        sent: Time,
    },
    /// Read the last term, after acquiring the lock.
    ReadTerm,
    /// Write the next term.
    WriteTerm,
    /// Release the lock.
    Release,
    /// Renew the lease.
    Renew {
        /// The session of the lease.
        session: u64,
        /// When the call was sent.
        sent: Time,
    },
}

/// The lock of one dashboard process.
#[derive(Debug)]
pub(crate) struct Lock {
    /// The part of a session number that belongs to this process.
    prefix: u64,
    sessions: u64,
    span: Duration,
    taken: Option<Lease>,
    held: Option<Lease>,
    /// The record of the last leader, as it was when the lock was taken.
    pub last: Option<TermRecord>,
    /// The call in flight, apart from a renewal.
    step: Option<u64>,
}

impl Lock {
    /// A lock that is not held; its lease lasts for `span`.
    pub(super) const fn new(prefix: u64, span: Duration) -> Self {
        Self {
            prefix,
            sessions: 0,
            span,
            taken: None,
            held: None,
            last: None,
            step: None,
        }
    }

    /// Returns when the lock expires unless it is renewed.
    pub(crate) fn until(&self) -> Option<Time> {
        self.held.as_ref().map(|held| held.until)
    }

    /// When to call [`Lock::keep`] at the latest.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let held = self.held.as_ref()?;
        let renew = (!held.is_renewing).then_some(held.renew_at);
        renew.into_iter().chain([held.until]).min()
    }

    /// Tries to acquire the lock.
    pub(super) fn take(&mut self, now: Time, routes: &mut Routes) {
        self.sessions += 1;
        let (session, span, sent) = (self.prefix | self.sessions, self.span, now);
        let step = Step::Take { session, sent };
        self.ask(step, StoreCall::Lock { session, span }, routes);
    }

    /// Writes the term.
    pub(crate) fn fence(&mut self, to: TermRecord, routes: &mut Routes) {
        let expected = self.last.take();
        let call = StoreCall::WriteTerm { expected, to };
        self.ask(Step::WriteTerm, call, routes);
    }

    /// Releases the lock, if it is held.
    pub(crate) fn release(&mut self, routes: &mut Routes) -> Option<Input> {
        let Some(Lease { session, .. }) = self.held.take() else {
            return Some(Input::Released);
        };
        self.ask(Step::Release, StoreCall::Unlock { session }, routes);
        None
    }

    /// Renews the lease when that is due, or reports that it has expired.
    pub(crate) fn keep(&mut self, now: Time, routes: &mut Routes) -> Option<Input> {
        let held = self.held.as_mut()?;
        if held.until <= now {
            self.held = None;
            return Some(Input::LockLost("its lock expired locally".to_owned()));
        }
        if held.renew_at <= now && !held.is_renewing {
            held.is_renewing = true;
            let (session, sent) = (held.session, now);
            let route = Route::Lock(Step::Renew { session, sent });
            let call = Body::Store(StoreCall::Renew { session });
            routes.ask(route, STORE_MAX, call);
        }
        None
    }

    /// A call for the lock has ended.
    pub(crate) fn handle(
        &mut self,
        (call, step): (u64, Step),
        answer: Option<StoreAnswer>,
        routes: &mut Routes,
    ) -> Option<Input> {
        if let Step::Renew { session, sent } = step {
            return self.renewed(session, sent, answer);
        }
        self.step.take_if(|step| *step == call)?;
        match (step, answer) {
            (Step::Take { session, sent }, Some(StoreAnswer::Done)) => {
                self.taken = Some(Lease {
                    session,
                    until: sent + self.span,
                    renew_at: sent + self.span / 3,
                    is_renewing: false,
                });
                self.ask(Step::ReadTerm, StoreCall::ReadTerm, routes);
                None
            }
            (Step::Take { .. }, Some(StoreAnswer::Held)) => Some(Input::Locked(LockOutcome::Held)),
            (Step::ReadTerm, Some(StoreAnswer::Term(last))) => {
                let held = self.taken.take()?;
                let until = held.until;
                (self.held, self.last) = (Some(held), last);
                let term: Option<Term> = last.map(|last| last.term);
                Some(Input::Locked(LockOutcome::Taken { until, term }))
            }
            (Step::Take { .. } | Step::ReadTerm, _) => {
                self.taken = None;
                Some(Input::Locked(LockOutcome::Failed))
            }
            (Step::WriteTerm, answer) => Some(Input::Fenced(answer == Some(StoreAnswer::Done))),
            (Step::Release | Step::Renew { .. }, _) => Some(Input::Released),
        }
    }

    fn renewed(&mut self, session: u64, sent: Time, answer: Option<StoreAnswer>) -> Option<Input> {
        let span = self.span;
        let held = self.held.as_mut().filter(|held| held.session == session)?;
        held.is_renewing = false;
        held.renew_at = sent + span / 3;
        match answer? {
            StoreAnswer::Done => {
                held.until = sent + span;
                None
            }
            _ => {
                self.held = None;
                Some(Input::LockLost("its lease expired".to_owned()))
            }
        }
    }

    /// Starts a step, and abandons the one in flight.
    fn ask(&mut self, step: Step, call: StoreCall, routes: &mut Routes) {
        if let Some(before) = self.step.take() {
            routes.forget(before);
        }
        self.step = Some(routes.ask(Route::Lock(step), STORE_MAX, Body::Store(call)));
    }
}
