//! Removing a proxy: it is ordered to end, then its record goes.
//!
//! In that order, because a proxy that is on no record and serves would get no change of a route.
//! So that one that has ended does not stay on record when the dashboard dies in between, the wish
//! is stored first, and goes with the record in one commit. Who leads next carries out what it
//! finds there: the proxy goes when it ends, or has ended, or the wish says that it need not
//! answer; one that refuses, or hangs, stays, as in a request without `force`.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::backoff::Backoff;
use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::{Call, ProxyCall};
use super::input::{Answer, Audit, EditError, Reply, Ticket, View};
use super::records::Caller;
use crate::Edit;
use crate::edit::{self};
use crate::proxies::pulse::CallResult;
use crate::{Cluster, Refusal};

/// How long the proxy may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// Pauses after an attempt whose end could not be stored.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest of them.
const RETRY_MAX: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
enum Step {
    /// The wish is being stored.
    Wishing,
    /// The proxy is ordered to end.
    Ending,
    /// Its record is being removed.
    Removing,
    /// It stays, and the wish is being removed.
    Keeping,
    /// The store refused.
    Waiting { until: Time },
}

#[derive(Debug)]
struct Removal {
    /// None when it was found on record.
    ticket: Option<Ticket>,
    audit: Audit,
    force: bool,
    step: Step,
    backoff: Backoff,
}

/// All proxies that are being removed, by token.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    of: BTreeMap<String, Removal>,
}

impl Removals {
    /// Removes a proxy; with `force` also one that does not answer.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        (ticket, audit): (Ticket, Audit),
        token: String,
        force: bool,
    ) {
        let refused = match cx.records.cluster().proxy(&token) {
            Err(refusal) => Some(refusal.to_string()),
            Ok(_) if self.of.contains_key(&token) => {
                Some(format!("proxy-[{token}] is being removed by another call"))
            }
            Ok(_) => None,
        };
        if let Some(why) = refused {
            return cx.calls.reply(ticket, Reply::Done(Err(why)));
        }
        let removal = Removal::new(Some(ticket), audit, force, Step::Wishing);
        let wish = move |cluster: &Cluster, token: &str| edit::leave_proxy(cluster, token, force);
        removal.store(cx, &token, wish);
        self.of.insert(token, removal);
    }

    /// Resumes stored removals that a previous leader left unfinished.
    pub(super) fn run(&mut self, cx: &mut Context) {
        let cluster = cx.records.cluster().clone();
        for (token, force) in &cluster.leaving_proxies().proxies {
            let now = cx.now;
            let is_idle = match self.of.get(token) {
                Some(removal) => matches!(removal.step, Step::Waiting { until } if until <= now),
                None => true,
            };
            if is_idle {
                let audit = Audit::own(format!("proxy/remove/{token}"));
                let new = || Removal::new(None, audit, *force, Step::Ending);
                let removal = self.of.entry(token.clone()).or_insert_with(new);
                removal.end_proxy(cx, token);
            }
        }
    }

    /// When to call [`Removals::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let until = |removal: &Removal| match removal.step {
            Step::Waiting { until } => Some(until),
            Step::Wishing | Step::Ending | Step::Removing | Step::Keeping => None,
        };
        self.of.values().filter_map(until).min()
    }

    /// The proxy has answered, or has not.
    pub(super) fn handle(&mut self, cx: &mut Context, token: &str, answer: Answer) {
        let Some(removal) = self.of.get_mut(token) else {
            return;
        };
        match answer.of_proxy() {
            Ok(_) => removal.remove(cx, token),
            Err(failure) => {
                let (cause, force) = (failure.text, removal.force);
                tracing::warn!(proxy = token, cause, force, "proxy not shut down");
                // Of one that was found on record it is known that it was to end.
                let has_ended = removal.ticket.is_none() && failure.result == CallResult::Refused;
                if force || has_ended {
                    removal.remove(cx, token);
                } else {
                    removal.step = Step::Keeping;
                    removal.store(cx, token, edit::keep_proxy);
                }
            }
        }
    }

    /// A record is stored, or is not.
    pub(crate) fn handle_stored(
        &mut self,
        cx: &mut Context,
        token: &str,
        outcome: Result<View, EditError>,
    ) {
        let Some(removal) = self.of.get_mut(token) else {
            return;
        };
        let outcome = outcome.map_err(|error| error.to_string());
        match (removal.step.clone(), outcome) {
            (Step::Wishing, Ok(_)) => return removal.end_proxy(cx, token),
            (_, Err(error)) if removal.ticket.is_none() => {
                tracing::warn!(
                    proxy = token,
                    error,
                    "cannot finish the removal of the proxy; retrying"
                );
                let until = cx.now + removal.backoff.next_delay();
                removal.step = Step::Waiting { until };
                return;
            }
            (Step::Keeping, Ok(_)) if removal.ticket.is_none() => tracing::warn!(
                proxy = token,
                "undid an interrupted removal: the proxy did not shut down; remove it again, with \
                 --force if it is dead"
            ),
            (Step::Keeping, Ok(_)) => {
                let why = format!("proxy-[{token}] shutdown failed");
                removal.reply(cx, Err(why));
            }
            (_, outcome) => removal.reply(cx, outcome.map(drop)),
        }
        self.of.remove(token);
    }
}

impl Removal {
    fn new(ticket: Option<Ticket>, audit: Audit, force: bool, step: Step) -> Self {
        Self {
            ticket,
            audit,
            force,
            step,
            backoff: Backoff::new(RETRY_MIN, RETRY_MAX, 0),
        }
    }

    fn end_proxy(&mut self, cx: &mut Context, token: &str) {
        let Some(proxy) = cx.proxies.record(token).cloned() else {
            // There is nothing left but the wish.
            self.step = Step::Removing;
            return self.store(cx, token, edit::keep_proxy);
        };
        self.step = Step::Ending;
        let call = ProxyCall::Shutdown(self.audit.clone());
        let purpose = Purpose::Removal(token.to_owned());
        let call = Call::Proxy { proxy, call };
        cx.calls.call(purpose, ANSWER_MAX, call);
    }

    fn remove(&mut self, cx: &mut Context, token: &str) {
        self.step = Step::Removing;
        self.store(cx, token, |cluster, token| {
            match edit::remove_proxy(cluster, token) {
                Err(Refusal::ProxyMissing(_)) => edit::keep_proxy(cluster, token),
                edit => edit,
            }
        });
    }

    fn store(
        &self,
        cx: &mut Context,
        token: &str,
        decide: impl FnOnce(&Cluster, &str) -> Edit + Send + 'static,
    ) {
        let caller = Caller::Removal(token.to_owned());
        let token = token.to_owned();
        let decide = Box::new(move |cluster: &Cluster| decide(cluster, &token));
        cx.records.ask(caller, self.audit.clone(), decide);
    }

    fn reply(&mut self, cx: &mut Context, outcome: Result<(), String>) {
        if let Some(ticket) = self.ticket.take() {
            cx.calls.reply(ticket, Reply::Done(outcome));
        }
    }
}
