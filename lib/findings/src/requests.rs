//! Requests that failed in the last seconds, whatever the cause.

use std::collections::{BTreeMap, VecDeque};

use super::observed::Observed;
use super::{Code, Symptom};
use codis_core::api::{Severity, Traffic};

/// How long a failed request counts.
const WINDOW_MS: u64 = 10_000;
/// Fewer failed requests are a warning, however few there were in all.
const CRITICAL_MIN: u64 = 10;
/// Counters that are older than this say nothing about the present.
const AGE_MAX_MS: u64 = 3 * WINDOW_MS;

#[derive(Clone, Copy, Debug)]
struct Sample {
    uptime_ms: u64,
    requests: u64,
    unserved: u64,
}

/// The recent counters of each proxy by its token, oldest first.
#[derive(Debug, Default)]
pub(super) struct Requests(BTreeMap<String, VecDeque<Sample>>);

impl Requests {
    pub(crate) fn note(&mut self, token: &str, traffic: &Traffic) {
        let new = Sample {
            uptime_ms: traffic.uptime_ms,
            requests: traffic.requests,
            unserved: traffic.unserved,
        };
        let samples = self.0.entry(token.to_owned()).or_default();
        match samples.back() {
            Some(last) if last.uptime_ms == new.uptime_ms => return,
            // The proxy has restarted, or its counters were reset.
            Some(last) if last.uptime_ms > new.uptime_ms || last.requests > new.requests => {
                samples.clear();
            }
            Some(_) | None => {}
        }
        samples.push_back(new);
        let age = |sample: &Sample| new.uptime_ms - sample.uptime_ms;
        while age(&samples[0]) > AGE_MAX_MS || samples.get(1).map(age) >= Some(WINDOW_MS) {
            samples.pop_front();
        }
    }

    pub(crate) fn check(&mut self, seen: &Observed<'_>) -> Option<Symptom> {
        let polled = &seen.stats.proxy.stats;
        self.0.retain(|token, _| polled.contains_key(token));
        let (mut total, mut failed, mut worst) = (0, 0, (0, ""));
        for proxy in &seen.stats.proxy.models {
            let Some(figures) = seen.stats.proxy_poll(proxy).up() else {
                continue;
            };
            self.note(
                &proxy.token,
                &figures.traffic(polled[&proxy.token].unixtime),
            );
            let samples = &self.0[&proxy.token];
            let (first, last) = (samples[0], samples[samples.len() - 1]);
            let own = last.unserved.saturating_sub(first.unserved);
            total += last.requests - first.requests;
            failed += own;
            worst = worst.max((own, proxy.proxy_addr.as_str()));
        }
        // Refused connections fail without a request.
        let total = total.max(failed);
        // One in a hundred is the threshold of `CodisRequestsFail` too.
        let severity = match failed >= CRITICAL_MIN && failed.saturating_mul(100) >= total {
            true => Severity::Critical,
            false => Severity::Warning,
        };
        (failed > 0).then(|| {
            Symptom::new(severity, Code::RequestsFail, "")
                .summary(format!(
                    "{failed} of {total} requests have failed in the last seconds."
                ))
                .effect("Clients get errors.")
                .advice("Look at the errors by their code, and at the log of the proxy.")
                .redis_cli(worst.1, "INFO proxy")
        })
    }
}
