//! What a proxy is taken for, by what its kernel and its process do.

use codis_topom::dashboard::ProxyFailure;
use codis_topom::proxies::pulse::{CallResult, LATE, Liveness};

use super::*;

fn is_connect(call: &Call) -> bool {
    let Call::Proxy { call, .. } = call else {
        return false;
    };
    matches!(call, ProxyCall::Connect { .. })
}

fn is_probe(call: &Call) -> bool {
    let Call::Proxy { call, .. } = call else {
        return false;
    };
    matches!(call, ProxyCall::Probe)
}

fn failed(result: CallResult) -> Answer {
    let text = "no".to_owned();
    Answer::Proxy(Err(ProxyFailure { result, text }))
}

impl Driver {
    fn peer(&self) -> Liveness {
        self.machine.proxies()[PROXY].peer
    }

    fn is_silent(&self) -> bool {
        matches!(self.peer(), Liveness::Silent { .. })
    }

    /// Answers all that the proxy is asked, until it holds its slots and its fence is armed.
    fn settle(&mut self, stall_fence: bool) {
        for _ in 0..20 {
            self.pass(Duration::from_millis(100));
            for (id, call) in std::mem::take(&mut self.calls) {
                let Call::Proxy { call, .. } = call else {
                    continue;
                };
                self.answer(
                    id,
                    of_proxy(match call {
                        ProxyCall::Stats => ProxyAnswer::Stats(ProxyFigures {
                            is_idle: false,
                            stall_fence,
                            stalls: 0,
                            ..ProxyFigures::default()
                        }),
                        ProxyCall::Slots => ProxyAnswer::Slots(Vec::new()),
                        _ => ProxyAnswer::Done,
                    }),
                );
            }
        }
    }

    /// The proxy leaves its figures without an answer until that is late.
    fn is_late(&mut self) -> u64 {
        while !self.calls.iter().any(|(_, call)| is_stats(call)) {
            self.pass(Duration::from_millis(50));
        }
        let (stats, _) = self.call(is_stats).unwrap();
        self.pass(LATE);
        stats
    }

    /// Accepts the connection, so that the probe is sent. Returns the id of the probe.
    fn is_tested(&mut self) -> u64 {
        let stats = self.is_late();
        let (id, _) = self.call(is_connect).unwrap();
        self.answer(id, of_proxy(ProxyAnswer::Done));
        let (probe, _) = self.call(is_probe).unwrap();
        self.answer(stats, Answer::Nothing);
        probe
    }
}

#[test]
fn only_a_proxy_with_a_fence_is_silent_and_not_before_its_time() {
    for stall_fence in [true, false] {
        let mut driver = Driver::leading();
        driver.settle(stall_fence);
        driver.is_tested();
        driver.pass(SILENT_MAX - Duration::from_millis(1));
        assert_eq!(driver.peer(), Liveness::Serving, "perhaps the network");
        assert!(driver.call(is_connect).is_none());
        driver.pass(Duration::from_millis(1));
        assert_eq!(
            driver.peer(),
            Liveness::Serving,
            "the network is asked once more"
        );
        let (id, _) = driver.call(is_connect).unwrap();
        driver.answer(id, of_proxy(ProxyAnswer::Done));
        assert_eq!(driver.is_silent(), stall_fence);
    }
}

/// What is lost in a broken network says nothing about the process, however long ago it was sent.
#[test]
fn after_a_broken_network_silence_counts_from_the_first_connection() {
    let mut driver = Driver::leading();
    driver.settle(true);
    for _ in 0..5 {
        let stats = driver.is_late();
        let (id, _) = driver.call(is_connect).unwrap();
        driver.answer(id, Answer::Nothing);
        driver.answer(stats, Answer::Nothing);
        assert!(driver.call(is_probe).is_none());
        driver.pass(Duration::from_secs(1));
        assert_eq!(driver.peer(), Liveness::Serving);
    }
    driver.is_tested();
    driver.pass(SILENT_MAX - Duration::from_millis(1));
    assert_eq!(driver.peer(), Liveness::Serving, "it was asked just now");
}

/// The network broke again after it took the call, so the answer may be lost.
#[test]
fn a_network_that_is_broken_at_the_end_shows_nothing() {
    let mut driver = Driver::leading();
    driver.settle(true);
    let probe = driver.is_tested();
    driver.pass(SILENT_MAX);
    let (id, _) = driver.call(is_connect).unwrap();
    driver.answer(id, failed(CallResult::Timeout));
    assert_eq!(driver.peer(), Liveness::Serving);
    assert_eq!(driver.cancelled, [probe]);
}

#[test]
fn the_first_word_ends_the_silence_and_the_figures_are_asked_for_at_once() {
    let mut driver = Driver::leading();
    driver.settle(true);
    let probe = driver.is_tested();
    driver.pass(SILENT_MAX);
    let (id, _) = driver.call(is_connect).unwrap();
    driver.answer(id, of_proxy(ProxyAnswer::Done));
    assert!(driver.is_silent());
    while let Some((id, _)) = driver.call(is_stats) {
        driver.answer(id, Answer::Nothing);
    }
    driver.answer(probe, of_proxy(ProxyAnswer::Done));
    assert_eq!(driver.peer(), Liveness::Serving);
    assert!(driver.call(is_stats).is_some());
}

/// Its connection may be permanently dead, so the next probe uses a new one.
#[test]
fn a_probe_is_given_up_when_the_proxy_answered_elsewhere() {
    let mut driver = Driver::leading();
    driver.settle(true);
    let probe = driver.is_tested();
    driver.pass(SILENT_MAX);
    let (id, _) = driver.call(is_connect).unwrap();
    driver.answer(id, of_proxy(ProxyAnswer::Done));
    assert!(driver.is_silent());
    let (stats, _) = driver.call(is_stats).unwrap();
    driver.answer(stats, failed(CallResult::Answer));
    assert_eq!(driver.peer(), Liveness::Serving, "an error is an answer");
    assert_eq!(driver.cancelled, [probe]);
}

#[test]
fn a_proxy_that_nobody_listens_for_is_gone() {
    let mut driver = Driver::leading();
    driver.settle(true);
    for (result, peer) in [
        (CallResult::Refused, Liveness::Gone),
        (CallResult::Timeout, Liveness::Serving),
    ] {
        let stats = driver.is_late();
        driver.answer(stats, failed(result));
        assert_eq!(driver.peer(), peer);
    }
}

/// The proxy accepts clients, but would never get a lease.
#[test]
fn a_proxy_whose_start_was_cut_off_gets_the_sentinels_again() {
    fn of_kind(is_it: fn(&ProxyCall) -> bool) -> impl Fn(&Call) -> bool + Copy {
        move |call| matches!(call, Call::Proxy { call, .. } if is_it(call))
    }
    let is_fill = of_kind(|it| matches!(it, ProxyCall::Fill { .. }));
    let is_start = of_kind(|it| matches!(it, ProxyCall::Start(_)));
    let is_list = of_kind(|it| matches!(it, ProxyCall::Sentinels(..)));
    let mut driver = Driver::leading();
    driver.settle(true);
    assert!(driver.call(is_list).is_none());
    let (audit, token) = (Audit::own("a test"), PROXY.to_owned());
    driver.ask(Request::Start { audit, token });
    while let Some((id, _)) = driver.call(is_fill) {
        driver.answer(id, of_proxy(ProxyAnswer::Done));
    }
    let (id, _) = driver.call(is_start).unwrap();
    driver.answer(id, of_proxy(ProxyAnswer::Done));
    let (id, _) = driver.call(is_list).unwrap();
    driver.answer(id, failed(CallResult::Timeout));
    assert!(driver.call(is_list).is_some());
}
