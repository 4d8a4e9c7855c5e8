//! Changes the pins while their databases are held (`docs/design/0022-pinned-databases.md`).
//!
//! ```text
//! check --> hold --> proxies confirm --> fence --> check again --> store --> proxies confirm
//!                          |               |            |
//!                          +---------------+------------+--failure--> release
//! ```

use std::time::Duration;

use codis_core::pins::Pins;
use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::Call;
use super::fences::Fences;
use super::input::{Answer, Audit, EditError, Reply, Ticket, View};
use super::proxies::{Over, Waiter};
use super::records::Caller;
use crate::slots::pins::{PinChange, Place};
use crate::{Change, Cluster, Refusal};

/// How long the masters and proxies may take for a check.
const CHECK_MAX: Duration = Duration::from_secs(2);
/// How long the proxies may take to hold all slots.
const PUSH_MAX: Duration = Duration::from_secs(2);
/// How long the answer waits until they have the new pins. Before that they refuse some requests.
const OPEN_MAX: Duration = Duration::from_millis(1500);
/// How often that wait is repeated for a slow proxy. Two of its fills can then use their timeout.
const OPEN_REPEATS: u8 = 3;
/// The pause before the end of the hold is retried after the store has failed.
const RETRY: Duration = Duration::from_millis(200);
/// A change of more databases holds all of them, because each slot carries the list.
const LISTED_MAX: usize = 64;

/// The change of pins that is in progress, if any.
#[derive(Debug, Default)]
pub(crate) struct Pinning(Option<Attempt>);

#[derive(Debug)]
struct Attempt {
    /// `None` once the request is answered.
    ticket: Option<Ticket>,
    audit: Audit,
    change: PinChange,
    state: State,
}

#[derive(Debug)]
enum State {
    Checking,
    Holding,
    Pushing(Pins),
    Fencing(Pins),
    CheckingHeld(Pins),
    /// The hold is being ended, with new pins unless the attempt has failed.
    Ending {
        pins: Option<Pins>,
        retry_at: Option<Time>,
    },
    Opening {
        repeats: u8,
    },
}

impl Pinning {
    /// Returns true if no change is in progress.
    pub(crate) const fn is_idle(&self) -> bool {
        self.0.is_none()
    }

    /// Begins a change.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        (ticket, audit): (Ticket, Audit),
        change: PinChange,
    ) {
        let cluster = cx.records.cluster();
        let planned = match self.0 {
            Some(_) => Err(Refusal::PinsChanging),
            None => change.plan(cluster),
        };
        match planned.map(|pins| change.changed(cluster.pins(), &pins)) {
            Ok(databases) if !databases.is_empty() => {
                check(cx, &change, databases, false);
                self.0 = Some(Attempt {
                    ticket: Some(ticket),
                    audit,
                    change,
                    state: State::Checking,
                });
            }
            outcome => {
                let outcome = outcome.map(drop).map_err(|it| it.to_string());
                cx.calls.reply(ticket, Reply::Done(outcome));
            }
        }
    }

    /// Handles the result of a check.
    pub(crate) fn handle_checked(&mut self, cx: &mut Context, answer: Answer) {
        self.step(|attempt| match (&attempt.state, answer.of_order()) {
            (State::CheckingHeld(pins), Ok(())) => Some(attempt.end_hold(cx, Some(pins.clone()))),
            (State::CheckingHeld(_), Err(why)) => attempt.release(cx, &why),
            (_, Ok(())) => {
                let change = attempt.change.clone();
                let hold = move |cluster: &Cluster| {
                    let databases = change.changed(cluster.pins(), &change.plan(cluster)?);
                    Ok(vec![match databases.len() {
                        1..=LISTED_MAX => Change::HoldDatabases(databases),
                        _ => Change::HoldAll(true),
                    }])
                };
                let audit = Audit::own("db/hold");
                cx.records.ask(Caller::Pins, audit, Box::new(hold));
                Some(State::Holding)
            }
            (_, Err(why)) => attempt.finish(cx, Err(unchanged(&why))),
        });
    }

    /// Handles the result of the hold, or of its end.
    pub(crate) fn handle_stored(&mut self, cx: &mut Context, outcome: Result<View, EditError>) {
        self.step(|attempt| match (&attempt.state, outcome) {
            (State::Ending { pins: None, .. }, Ok(_)) => None,
            (State::Ending { .. }, Ok(view)) => {
                push(cx, &view, (Waiter::PinsOpen, OPEN_MAX));
                Some(State::Opening { repeats: 0 })
            }
            (State::Ending { .. }, Err(_)) if !cx.records.cluster().is_all_held() => {
                let why = "the coordinator did not respond in time; try again";
                attempt.finish(cx, Err(unchanged(why)))
            }
            // The commit may still take effect, so the old pins must not be served again.
            (State::Ending { pins, .. }, Err(error)) => {
                let (pins, retry_at) = (pins.clone(), Some(cx.now + RETRY));
                tracing::error!(%error, "databases are held for a change of pins; retrying");
                let text = format!(
                    "{error}: in these databases all requests wait until the coordinator accepts \
                     the pins; the dashboard keeps trying"
                );
                attempt.finish(cx, Err(text));
                Some(State::Ending { pins, retry_at })
            }
            (_, Ok(view)) => match attempt.change.plan(&view.cluster) {
                Ok(pins) => {
                    push(cx, &view, (Waiter::Pins, PUSH_MAX));
                    Some(State::Pushing(pins))
                }
                Err(refusal) => attempt.release(cx, &refusal.to_string()),
            },
            (_, Err(error)) => attempt.finish(cx, Err(error.to_string())),
        });
    }

    /// Handles the end of a wait for the proxies.
    pub(crate) fn handle_pushed(&mut self, cx: &mut Context, fences: &mut Fences, over: &Over) {
        self.step(|attempt| match (&attempt.state, over.behind.first()) {
            (State::Pushing(pins), None) if fences.begin_all(cx) => {
                Some(State::Fencing(pins.clone()))
            }
            (State::Pushing(pins), None) => Some(attempt.check_held(cx, pins.clone())),
            (State::Pushing(_), Some(behind)) => {
                let refusal = Refusal::ProxyNotHeld(behind.token.clone());
                attempt.release(cx, &refusal.to_string())
            }
            (&State::Opening { repeats }, _) if repeats < OPEN_REPEATS && is_slow(cx, over) => {
                let view = cx.records.view().clone();
                push(cx, &view, (Waiter::PinsOpen, OPEN_MAX));
                Some(State::Opening {
                    repeats: repeats + 1,
                })
            }
            // A proxy that lacks the new pins serves nothing, and is updated when it answers.
            (_, _) => attempt.finish(cx, Ok(())),
        });
    }

    /// Handles the result of the fences of all groups.
    pub(crate) fn handle_fenced(&mut self, cx: &mut Context, result: Result<(), String>) {
        self.step(|attempt| match (&attempt.state, result) {
            (State::Fencing(pins), Ok(())) => Some(attempt.check_held(cx, pins.clone())),
            (_, result) => attempt.release(cx, &result.err().unwrap_or_default()),
        });
    }

    /// Retries the end of the hold if that is due.
    pub(super) fn run(&mut self, cx: &mut Context) {
        if let Some(attempt) = &mut self.0
            && let State::Ending { pins, retry_at } = &attempt.state
            && retry_at.is_some_and(|at| at <= cx.now)
        {
            attempt.state = attempt.end_hold(cx, pins.clone());
        }
    }

    /// Returns when [`Pinning::run`] must be called next.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let State::Ending { retry_at, .. } = self.0.as_ref()?.state else {
            return None;
        };
        retry_at
    }

    /// Advances the attempt to the state that `next` returns; `None` ends it.
    fn step(&mut self, next: impl FnOnce(&mut Attempt) -> Option<State>) {
        self.0 = self.0.take().and_then(|mut attempt| {
            attempt.state = next(&mut attempt)?;
            Some(attempt)
        });
    }
}

impl Attempt {
    fn check_held(&self, cx: &mut Context, pins: Pins) -> State {
        let databases = self.change.changed(cx.records.cluster().pins(), &pins);
        check(cx, &self.change, databases, true);
        State::CheckingHeld(pins)
    }

    fn end_hold(&self, cx: &mut Context, pins: Option<Pins>) -> State {
        let audit = match pins {
            Some(_) => self.audit.clone(),
            None => Audit::own("db/release"),
        };
        let stored = pins.clone().map(Change::PutPins);
        let changes = stored.into_iter().chain([Change::HoldAll(false)]).collect();
        // Clients may have written since a hold that ended early.
        let decide = Box::new(move |cluster: &Cluster| match cluster.is_all_held() {
            true => Ok(changes),
            false => Err(Refusal::PinsChanging),
        });
        cx.records.ask(Caller::Pins, audit, decide);
        let retry_at = None;
        State::Ending { pins, retry_at }
    }

    /// Ends the hold without a change.
    fn release(&mut self, cx: &mut Context, why: &str) -> Option<State> {
        self.finish(cx, Err(unchanged(why)));
        Some(self.end_hold(cx, None))
    }

    /// Answers the request, unless it is answered already.
    fn finish(&mut self, cx: &mut Context, outcome: Result<(), String>) -> Option<State> {
        cx.calls.reply(self.ticket.take()?, Reply::Done(outcome));
        None
    }
}

fn check(cx: &mut Context, change: &PinChange, databases: Vec<u16>, is_held: bool) {
    let call = Call::CheckPins {
        databases,
        is_pinning: change.place != Place::Sharded,
        is_held,
    };
    cx.calls.call(Purpose::Pins, CHECK_MAX, call);
}

fn push(cx: &mut Context, view: &View, (who, max): (Waiter, Duration)) {
    cx.proxies.update(cx.now, cx.records.view());
    let slots = cx.proxies.all_slots();
    cx.proxies.wait(cx.now, who, slots, view.revision, max);
}

/// Returns true if a proxy that may serve clients is behind, although its last call has not failed.
fn is_slow(cx: &Context, over: &Over) -> bool {
    let blocking = over.blocking();
    let mut states = blocking.iter().filter_map(|token| cx.proxies.status(token));
    states.any(|it| it.failing.is_none())
}

fn unchanged(why: &str) -> String {
    format!("no pin was changed: {why}")
}
