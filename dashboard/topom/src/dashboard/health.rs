//! The health of the proxies.
//!
//! Each proxy is polled once a second. If the answer is late, a call on a separate connection, the
//! *probe*, shows whether the process is stopped or the network is broken ([`pulse`]). A proxy that
//! has stalled holds its clients' requests until it has the current routes, so it is sent what it
//! lacks at once, and its fence is lifted. A proxy that accepts no clients has restarted, and must
//! be brought online.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::time::Time;

use super::calls::{Purpose, Sign};
use super::context::Context;
use super::effect::{Call, ProxyCall};
use super::input::{Answer, ProxyAnswer, ProxyFailure, ProxyFigures};
use super::proxies::Waiter;
use crate::proxies::pulse::{ACCEPT_MAX, CallResult, LATE};

/// How often each is asked.
const EVERY: Duration = Duration::from_secs(1);
/// Proxies have their turns within the second, so that not all are asked at once. The turns are
/// few: those of one turn wake the process up together.
const TURNS: u64 = 4;
/// The time limit of a poll.
const STATS_MAX: Duration = Duration::from_secs(1);
/// How long a probe may stay out; then another one is sent.
const PROBE_MAX: Duration = Duration::from_secs(600);
/// How long a proxy may take to catch up before its fence is lifted.
const CATCH_UP_MAX: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting { until: Time },
    Asking,
    LiftingFence,
    Starting,
}

/// What is being found out about one proxy.
#[derive(Debug)]
struct Patient {
    turn: u64,
    state: State,
    /// When the current poll becomes late.
    late_at: Option<Time>,
    /// A probe is sought, or is out.
    is_tested: bool,
    /// When the probe has been out for long enough.
    silent_at: Option<Time>,
    /// The probe that is out: when it was sent, and the call.
    probe: Option<(Time, u64)>,
    /// Its last poll shows that it accepts no clients.
    is_idle: bool,
}

/// All proxies.
#[derive(Debug)]
pub(super) struct Health {
    silent_max: Duration,
    of: BTreeMap<String, Patient>,
    turns: u64,
    idle: Vec<String>,
    /// The revision of the records that was last checked.
    revision: u64,
}

impl Health {
    /// No proxies yet. One that leaves a probe without an answer for `silent_max` is stopped.
    pub(super) const fn new(silent_max: Duration) -> Self {
        Self {
            silent_max,
            of: BTreeMap::new(),
            turns: 0,
            idle: Vec::new(),
            revision: 0,
        }
    }

    /// Makes the calls that are due, to each proxy on record.
    pub(super) fn run(&mut self, cx: &mut Context) {
        if cx.records.view().revision != self.revision {
            self.update(cx);
        }
        for (token, patient) in &mut self.of {
            patient.run(token, cx);
        }
    }

    /// Takes over which proxies there are.
    fn update(&mut self, cx: &mut Context) {
        self.revision = cx.records.view().revision;
        let cluster = cx.records.cluster().clone();
        let (gone, calls) = (|token: &str| cluster.proxy(token).is_err(), &mut cx.calls);
        self.of.retain(|token, patient| {
            if gone(token)
                && let Some((_, call)) = patient.probe
            {
                calls.cancel(call);
            }
            !gone(token)
        });
        for proxy in cluster.proxies() {
            if !self.of.contains_key(&proxy.token) {
                self.turns += 1;
                let patient = Patient::new(cx.now, self.turns);
                self.of.insert(proxy.token.clone(), patient);
            }
        }
    }

    /// When to call [`Health::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.of.values().filter_map(Patient::poll_timeout).min()
    }

    /// The proxies that are to be started; each ends in [`Health::handle_started`].
    pub(crate) fn take_idle(&mut self) -> Vec<String> {
        std::mem::take(&mut self.idle)
    }

    /// A proxy was started, or was not.
    pub(crate) fn handle_started(&mut self, now: Time, token: &str) {
        if let Some(patient) = self.of.get_mut(token) {
            patient.rest(now);
        }
    }

    /// A call has ended.
    pub(super) fn handle(&mut self, cx: &mut Context, token: String, sign: Sign, answer: Answer) {
        let silent_max = self.silent_max;
        let Some(patient) = self.of.get_mut(&token) else {
            return;
        };
        match sign {
            Sign::Stats => {
                if patient.asked(&token, answer.of_proxy(), cx) {
                    return;
                }
            }
            Sign::Connect => {
                let accepts = answer.of_proxy().is_ok();
                return patient.connected(&token, accepts.then_some(silent_max), cx);
            }
            Sign::ConnectAgain => {
                let accepts = answer.of_proxy().is_ok();
                return patient.connected_again(&token, accepts, cx);
            }
            Sign::Probe { sent } => return patient.probed(&token, sent, answer, cx),
            Sign::Fence { stalls } => match answer.of_proxy() {
                Ok(_) => {
                    if let Some(pulse) = cx.proxies.pulse(&token) {
                        pulse.handle_lifted(stalls);
                    }
                }
                Err(failure) => {
                    tracing::warn!(
                        proxy = token,
                        error = failure.text,
                        "cannot lift the stall fence of the proxy"
                    );
                }
            },
        }
        self.after_fence(cx.now, token);
    }

    /// A proxy holds what it should before its fence is lifted, or does not.
    pub(crate) fn handle_caught_up(
        &mut self,
        cx: &mut Context,
        token: String,
        stalls: u64,
        held: bool,
    ) {
        match cx.proxies.record(&token).cloned().filter(|_| held) {
            Some(proxy) => {
                let purpose = health_of(&token, Sign::Fence { stalls });
                let call = ProxyCall::LiftFence { stalls };
                let call = Call::Proxy { proxy, call };
                cx.calls.call(purpose, STATS_MAX, call);
            }
            None => self.after_fence(cx.now, token),
        }
    }

    /// A proxy that takes no clients is started.
    fn after_fence(&mut self, now: Time, token: String) {
        let Some(patient) = self.of.get_mut(&token) else {
            return;
        };
        if std::mem::take(&mut patient.is_idle) {
            patient.state = State::Starting;
            self.idle.push(token);
        } else {
            patient.rest(now);
        }
    }
}

impl Patient {
    const fn new(now: Time, turn: u64) -> Self {
        Self {
            turn,
            state: State::Waiting { until: now },
            late_at: None,
            is_tested: false,
            silent_at: None,
            probe: None,
            is_idle: false,
        }
    }

    fn poll_timeout(&self) -> Option<Time> {
        let due = match self.state {
            State::Waiting { until } => Some(until),
            State::Asking | State::LiftingFence | State::Starting => None,
        };
        let all = [due, self.late_at, self.silent_at];
        all.into_iter().flatten().min()
    }

    fn run(&mut self, token: &str, cx: &mut Context) {
        let now = cx.now;
        if matches!(self.state, State::Waiting { until } if until <= now) {
            self.state = State::Asking;
            self.late_at = Some(now + LATE);
            call(token, Sign::Stats, STATS_MAX, ProxyCall::Stats, cx);
        }
        if self.late_at.take_if(|at| *at <= now).is_some() && !self.is_tested {
            self.is_tested = true;
            let connect = ProxyCall::Connect { is_kept: true };
            call(token, Sign::Connect, ACCEPT_MAX, connect, cx);
        }
        let counts = |cx: &mut Context| cx.proxies.pulse(token).is_some_and(|it| it.has_probe());
        if self.silent_at.take_if(|at| *at <= now).is_some() {
            if counts(cx) {
                let sign = Sign::ConnectAgain;
                let connect = ProxyCall::Connect { is_kept: false };
                call(token, sign, ACCEPT_MAX, connect, cx);
            } else {
                self.end_test(cx);
            }
        }
        // It answered elsewhere: the next silence takes a probe of its own.
        let answers = |cx: &mut Context| cx.proxies.pulse(token).is_some_and(|it| !it.is_quiet());
        let is_out = self.is_tested && self.silent_at.is_none() && self.late_at.is_none();
        if is_out && self.probe.is_some() && answers(cx) {
            self.end_test(cx);
        }
    }

    fn end_test(&mut self, cx: &mut Context) {
        self.is_tested = false;
        self.silent_at = None;
        if let Some((_, call)) = self.probe.take() {
            cx.calls.cancel(call);
        }
    }

    /// The next turn of a proxy that has just answered. One that is slow misses its turn.
    fn rest(&mut self, now: Time) {
        let place = EVERY / TURNS as u32 * (self.turn % TURNS) as u32;
        let earliest = (now + EVERY / 2).since_origin().saturating_sub(place);
        let rounds = earliest.as_nanos().div_ceil(EVERY.as_nanos());
        let until = Time::from_origin(place + EVERY * u32::try_from(rounds).unwrap_or(u32::MAX));
        self.state = State::Waiting { until };
    }

    /// Handles the statistics of the proxy. Returns true if it must catch up first.
    fn asked(
        &mut self,
        token: &str,
        answer: Result<ProxyAnswer, ProxyFailure>,
        cx: &mut Context,
    ) -> bool {
        self.late_at = None;
        self.is_idle = false;
        let Some(pulse) = cx.proxies.pulse(token) else {
            return false;
        };
        let was_quiet = pulse.is_quiet();
        let figures = match answer {
            Ok(ProxyAnswer::Stats(figures)) => figures,
            Ok(ProxyAnswer::Done | ProxyAnswer::Digest(_) | ProxyAnswer::Slots(_)) => return false,
            Err(failure) => {
                pulse.handle(failure.result);
                return false;
            }
        };
        let ProxyFigures {
            is_idle,
            stall_fence,
            stalls,
            ..
        } = figures;
        self.is_idle = is_idle;
        let to_lift = pulse.handle_stats(stall_fence, stalls);
        cx.proxies.handle_figures(cx.now, token, &figures);
        if was_quiet {
            cx.proxies.nudge(cx.now, token);
        }
        // No proxy of Codis announces it.
        if stall_fence {
            cx.proxies.is_ours(cx.now, token);
        }
        let Some(stalls) = to_lift else {
            return false;
        };
        self.state = State::LiftingFence;
        let who = Waiter::Fence {
            token: token.to_owned(),
            stalls,
        };
        let revision = cx.records.view().revision;
        cx.proxies
            .wait_for(cx.now, who, token, revision, CATCH_UP_MAX);
        true
    }

    /// Handles the connection attempt to a late proxy. If its kernel accepted the connection, the
    /// probe is sent and its deadline starts.
    fn connected(&mut self, token: &str, silent_max: Option<Duration>, cx: &mut Context) {
        let sent = cx.now;
        let (Some(silent_max), Some(pulse)) = (silent_max, cx.proxies.pulse(token)) else {
            return self.end_test(cx);
        };
        pulse.handle_probe(sent);
        let sign = Sign::Probe { sent };
        let probe = call(token, sign, PROBE_MAX, ProxyCall::Probe, cx);
        self.probe = probe.map(|id| (sent, id));
        self.silent_at = Some(sent + silent_max);
    }

    /// The probe has waited for long enough, and the kernel takes connections still, or does not.
    fn connected_again(&mut self, token: &str, accepts: bool, cx: &mut Context) {
        let (Some((sent, _)), Some(pulse)) = (self.probe, cx.proxies.pulse(token)) else {
            return;
        };
        if !accepts {
            pulse.handle_probe_lost(sent);
            self.end_test(cx);
        } else if pulse.handle_silence(sent) {
            cx.proxies.handle_changed();
        }
    }

    /// The probe has an answer, or never will have one.
    fn probed(&mut self, token: &str, sent: Time, answer: Answer, cx: &mut Context) {
        if self.probe.is_none_or(|(at, _)| at != sent) {
            return;
        }
        self.probe = None;
        self.end_test(cx);
        let Some(pulse) = cx.proxies.pulse(token) else {
            return;
        };
        if answer.of_proxy().is_err() {
            return pulse.handle_probe_lost(sent);
        }
        pulse.handle(CallResult::Answer);
        // It may have stalled, and holds its clients' requests until it is in sync.
        cx.proxies.nudge(cx.now, token);
        if matches!(self.state, State::Waiting { .. }) {
            self.state = State::Waiting { until: cx.now };
        }
    }
}

fn health_of(token: &str, sign: Sign) -> Purpose {
    let token = token.to_owned();
    Purpose::Health { token, sign }
}

/// Calls a proxy on record, and returns the id of the call.
fn call(
    token: &str,
    sign: Sign,
    limit: Duration,
    call: ProxyCall,
    cx: &mut Context,
) -> Option<u64> {
    let proxy = cx.proxies.record(token)?.clone();
    let purpose = health_of(token, sign);
    let call = Call::Proxy { proxy, call };
    Some(cx.calls.call(purpose, limit, call))
}
