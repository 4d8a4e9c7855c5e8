//! Starts a proxy: stores its record, sends it all slots, lets it accept clients, and sends it the
//! list of sentinels.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::model::Proxy;

use super::calls::Purpose;
use super::context::Context;
use super::effect::{Call, ProxyCall};
use super::input::{Answer, Audit, EditError, Reply, Ticket, View};
use super::proxies::{Over, Waiter};
use super::records::Caller;
use crate::{Cluster, edit};

/// How long a call to the proxy may take.
const CALL_MAX: Duration = Duration::from_secs(3);
/// How long it may take to hold all slots.
const FILL_MAX: Duration = Duration::from_millis(3500);

/// Who wants a proxy to be started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Wisher {
    /// A request.
    Ticket(Ticket),
    /// The health check, which found that the proxy has restarted.
    Health {
        /// The proxy.
        token: String,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Identifying { is_new: bool },
    Storing,
    Filling,
    Starting,
    TellingSentinels,
}

#[derive(Debug)]
struct Start {
    wisher: Wisher,
    audit: Audit,
    /// The admin address, until the token is known.
    addr: String,
    token: String,
    step: Step,
}

/// All proxies that are being started.
#[derive(Debug, Default)]
pub(crate) struct Starts {
    last: u64,
    of: BTreeMap<u64, Start>,
    /// Proxies whose health waits for the end of the start.
    ended: Vec<String>,
    /// Proxies that may accept clients without having the list of sentinels.
    interrupted: Vec<String>,
}

impl Starts {
    /// Registers the proxy at an address, and starts it. One that is known already is refused if it
    /// should be new.
    pub(super) fn register(
        &mut self,
        cx: &mut Context,
        (wisher, audit): (Wisher, Audit),
        addr: String,
        is_new: bool,
    ) {
        self.last += 1;
        let purpose = Purpose::Start(self.last);
        let call = Call::Identify { addr: addr.clone() };
        cx.calls.call(purpose, 2 * CALL_MAX, call);
        let start = Start {
            wisher,
            audit,
            addr,
            token: String::new(),
            step: Step::Identifying { is_new },
        };
        self.of.insert(self.last, start);
    }

    /// Starts a proxy on record.
    pub(super) fn start(&mut self, cx: &mut Context, ticket: Ticket, audit: Audit, token: &str) {
        if let Err(refusal) = cx.records.cluster().proxy(token) {
            let outcome = Err(refusal.to_string());
            return cx.calls.reply(ticket, Reply::Done(outcome));
        }
        self.last += 1;
        let start = Start {
            wisher: Wisher::Ticket(ticket),
            audit,
            addr: String::new(),
            token: token.to_owned(),
            step: Step::Storing,
        };
        self.of.insert(self.last, start);
        let view = cx.records.view().clone();
        self.fill(cx, self.last, &view);
    }

    /// The proxies that were started because they took no clients, or could not be.
    pub(crate) fn take_ended(&mut self) -> Vec<String> {
        std::mem::take(&mut self.ended)
    }

    /// Returns the proxies whose start has failed after they received their slots.
    pub(crate) fn take_interrupted(&mut self) -> Vec<String> {
        std::mem::take(&mut self.interrupted)
    }

    /// A call has ended.
    pub(super) fn handle(&mut self, cx: &mut Context, id: u64, answer: Answer) {
        let Some(start) = self.of.get_mut(&id) else {
            return;
        };
        match start.step {
            Step::Identifying { is_new } => match answer {
                Answer::Identity(Ok(proxy)) => start.store(cx, id, *proxy, is_new),
                Answer::Identity(Err((step, cause))) => self.not_identified(cx, id, &step, &cause),
                Answer::Stored(_)
                | Answer::Records(_)
                | Answer::Proxy(_)
                | Answer::Slot(_)
                | Answer::Server(_)
                | Answer::Role(_)
                | Answer::Done(_)
                | Answer::Way(_)
                | Answer::Read(_)
                | Answer::Fence(_)
                | Answer::Nothing => {
                    self.not_identified(cx, id, "fetch model", "no answer in time");
                }
            },
            Step::Starting => match answer.of_proxy() {
                Ok(_) => {
                    start.step = Step::TellingSentinels;
                    let sentinel = cx.records.cluster().sentinel().clone();
                    let call = ProxyCall::Sentinels(start.audit.clone(), sentinel);
                    self.call(cx, id, call);
                }
                Err(failure) => self.fail(cx, id, "start", &failure.text),
            },
            Step::TellingSentinels => match answer.of_proxy() {
                Ok(_) => self.end(cx, id, Ok(())),
                Err(failure) => self.fail(cx, id, "set sentinels", &failure.text),
            },
            Step::Storing | Step::Filling => {}
        }
    }

    /// The record is stored, or is not.
    pub(crate) fn handle_stored(
        &mut self,
        cx: &mut Context,
        id: u64,
        outcome: Result<View, EditError>,
    ) {
        match outcome {
            Ok(view) => self.fill(cx, id, &view),
            Err(error) => self.end(cx, id, Err(error.to_string())),
        }
    }

    /// The proxy holds all slots, or does not.
    pub(crate) fn handle_filled(&mut self, cx: &mut Context, id: u64, over: &Over) {
        let Some(start) = self.of.get_mut(&id) else {
            return;
        };
        if over.behind.is_empty() {
            start.step = Step::Starting;
            let call = ProxyCall::Start(start.audit.clone());
            self.call(cx, id, call);
        } else {
            let text = format!("proxy-[{}] fillslots failed", start.token);
            self.end(cx, id, Err(text));
        }
    }

    fn fill(&mut self, cx: &mut Context, id: u64, view: &View) {
        let Some(start) = self.of.get_mut(&id) else {
            return;
        };
        start.step = Step::Filling;
        cx.proxies.update(cx.now, cx.records.view());
        cx.proxies.refill(cx.now, Some(&start.token), None);
        let who = Waiter::Start(id);
        cx.proxies
            .wait_for(cx.now, who, &start.token, view.revision, FILL_MAX);
    }

    fn call(&mut self, cx: &mut Context, id: u64, call: ProxyCall) {
        let token = self.of.get(&id).map(|start| start.token.clone());
        match token.and_then(|token| cx.proxies.record(&token).cloned()) {
            Some(proxy) => {
                let call = Call::Proxy { proxy, call };
                cx.calls.call(Purpose::Start(id), CALL_MAX, call);
            }
            None => self.fail(cx, id, "start", "it was removed"),
        }
    }

    fn not_identified(&mut self, cx: &mut Context, id: u64, step: &str, cause: &str) {
        let Some(start) = self.of.get(&id) else {
            return;
        };
        let addr = &start.addr;
        tracing::warn!(addr, step, cause, "cannot reach the proxy");
        let mut text = format!("proxy@{addr} {step} failed");
        // These two errors of `online` have no cause in Codis 3.2.
        let is_original = ["fetch model", "check xauth"].contains(&step);
        if !is_original || start.step == (Step::Identifying { is_new: true }) {
            text = format!("{text}, {cause}");
        }
        self.end(cx, id, Err(text));
    }

    fn fail(&mut self, cx: &mut Context, id: u64, step: &str, cause: &str) {
        let Some(start) = self.of.get(&id) else {
            return;
        };
        let token = &start.token;
        tracing::warn!(proxy = token, step, cause, "proxy not started");
        self.interrupted.push(token.clone());
        let text = format!("proxy-[{token}] {step} failed");
        self.end(cx, id, Err(text));
    }

    /// Ends a start with this result.
    pub(super) fn end(&mut self, cx: &mut Context, id: u64, outcome: Result<(), String>) {
        let Some(start) = self.of.remove(&id) else {
            return;
        };
        match start.wisher {
            Wisher::Ticket(ticket) => cx.calls.reply(ticket, Reply::Done(outcome)),
            Wisher::Health { token } => {
                match outcome {
                    Ok(()) => tracing::info!(proxy = token, "proxy put online again"),
                    Err(error) => tracing::warn!(proxy = token, error, "proxy not put online"),
                }
                self.ended.push(token);
            }
        }
    }
}

impl Start {
    fn store(&mut self, cx: &mut Context, id: u64, proxy: Proxy, is_new: bool) {
        self.step = Step::Storing;
        self.token.clone_from(&proxy.token);
        let register = match is_new {
            true => edit::create_proxy,
            false => edit::online_proxy,
        };
        let decide = Box::new(move |cluster: &Cluster| register(cluster, proxy));
        cx.records
            .ask(Caller::Start(id), self.audit.clone(), decide);
    }
}
