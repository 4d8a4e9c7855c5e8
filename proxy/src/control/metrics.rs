//! The counters of all workers, summed on demand.
//!
//! Readers never block workers: the counters are read as they are. Per-second values (request rate,
//! CPU use) are sampled by [`Metrics::sample`].

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::api::{
    CommandStats, Ops, OpsRedis, ProxyStats, Runtime, RuntimeGeneral, RuntimeHeap, Rusage,
    Sessions, Traffic,
};
use codis_runtime::{host, process};

use crate::data::shared::Shared;
use crate::data::stats::counters::{Counter, Counters, ERROR_CODES, command_name};
use crate::data::stats::latency::{self, CLASSES, Class, Sums};

/// How often [`Metrics::sample`] is to be called.
pub(crate) const SAMPLE_PERIOD: Duration = Duration::from_secs(1);

/// Bit of the statistics' flags that asks for the list of commands. Bit 2 would ask for slots,
/// which only the overview has.
pub(crate) const FLAG_COMMANDS: i64 = 1;
/// Bit of the statistics' flags that asks for metrics of the runtime.
pub(crate) const FLAG_RUNTIME: i64 = 4;
/// All parts of the statistics.
pub(crate) const FLAG_ALL: i64 = FLAG_COMMANDS | FLAG_RUNTIME;

/// The codes of errors from servers that the client has not caused.
const UNSERVED: [&str; 8] = [
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "NOREPLICAS",
    "OOM",
    "READONLY",
];

/// By address: connections, those that are up, queued and in-flight requests, replies, losses.
pub(crate) type Backends = BTreeMap<Arc<str>, [u64; 6]>;

/// Sums since start or reset.
#[derive(Debug)]
pub struct Metrics {
    shared: Arc<Shared>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    base: Base,
    last_total: u64,
    qps: u64,
    cpu: f64,
    sample: Option<process::Sample>,
}

/// The values of the counters at the last reset.
#[derive(Debug, Default)]
struct Base {
    total: u64,
    fails: u64,
    errors: u64,
    sessions: u64,
    commands: Vec<[u64; 4]>,
}

impl Metrics {
    /// Metrics of the workers behind `shared`.
    pub fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A counter, summed over the workers since the start.
    pub fn sum(&self, of: impl Fn(&Counters) -> &Counter) -> u64 {
        let ports = self.shared.ports.iter();
        ports.map(|port| of(&port.counters).get()).sum()
    }

    /// Requests decoded in the last second.
    pub fn qps(&self) -> u64 {
        self.state().qps
    }

    /// Cores in use in the last second.
    pub(crate) fn cores(&self) -> f64 {
        self.state().cpu
    }

    /// Tasks of all workers.
    pub(crate) fn tasks(&self) -> u64 {
        let ports = self.shared.ports.iter();
        let metrics = ports.filter_map(|port| port.runtime.get());
        metrics.map(|m| m.num_alive_tasks() as u64).sum()
    }

    /// Requests added to the slow log.
    pub(crate) fn slow_total(&self) -> u64 {
        self.shared.slow().next().map_or(0, |ring| ring.taken())
    }

    /// The latencies of a class of commands since the start.
    pub(crate) fn latency(&self, class: Class) -> Sums {
        let mut sums = latency::EMPTY;
        for port in &self.shared.ports {
            port.counters.latency.add_to(class, &mut sums);
        }
        sums
    }

    /// Returns the counters from which the dashboard computes charts and findings.
    pub(crate) fn traffic(&self, uptime: Duration) -> Traffic {
        let mut sums = latency::EMPTY;
        for port in &self.shared.ports {
            for (class, _) in CLASSES {
                port.counters.latency.add_to(class, &mut sums);
            }
        }
        let buckets = sums.into_iter().enumerate();
        let buckets = buckets.map(|(bucket, count)| (latency::bound_micros(bucket), count));
        let codes = ERROR_CODES.iter().enumerate();
        let refused = codes.filter(|(_, code)| UNSERVED.contains(code));
        let refused: u64 = refused.map(|(at, _)| self.sum(|c| &c.codes[at])).sum();
        let (requests, errors) = (self.sum(|c| &c.total), self.sum(|c| &c.errors));
        Traffic {
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
            requests,
            errors,
            unserved: self.sum(|c| &c.fails) + refused,
            held: self.sum(|c| &c.waiting),
            latency: Traffic::encode_latency(buckets),
        }
    }

    /// Seconds that requests of each class took, summed.
    pub(crate) fn seconds_by_class(&self) -> [f64; CLASSES.len()] {
        let mut out = [0.0; CLASSES.len()];
        let counters = &self.shared.ports[0].counters;
        for (index, [_, micros, ..]) in self.commands().into_iter().enumerate() {
            out[counters.class(index)] += micros as f64 / 1e6;
        }
        out
    }

    /// Connection statistics of all workers, by backend.
    pub(crate) fn backends(&self) -> Backends {
        let mut out = Backends::new();
        let links = self.shared.ports.iter().flat_map(|port| port.links());
        for link in links {
            let sums = out.entry(link.address.clone()).or_default();
            let shown = [
                1,
                link.up.get(),
                link.queued.get(),
                link.in_flight.get(),
                link.replies.get(),
                link.losses.get(),
            ];
            for (sum, value) in sums.iter_mut().zip(shown) {
                *sum += value;
            }
        }
        out
    }

    /// The number of open sessions.
    pub fn alive(&self) -> u64 {
        self.shared.alive.load(Ordering::Relaxed) as u64
    }

    /// Samples the per-second metrics.
    pub(crate) fn sample(&self) {
        let total = self.sum(|c| &c.total);
        let now = process::Sample::take().ok();
        let mut state = self.state();
        state.qps = total.saturating_sub(state.last_total);
        state.last_total = total;
        if let (Some(now), Some(before)) = (&now, &state.sample) {
            state.cpu = now.cores_since(before);
        }
        state.sample = now;
    }

    /// Resets the statistics of the API to zero.
    pub fn reset(&self) {
        let base = Base {
            total: self.sum(|c| &c.total),
            fails: self.sum(|c| &c.fails),
            errors: self.sum(|c| &c.errors),
            sessions: self.sum(|c| &c.sessions).saturating_sub(self.alive()),
            commands: self.commands(),
        };
        self.state().base = base;
    }

    /// Calls, microseconds, fails and errors by command, since the start.
    pub(crate) fn commands(&self) -> Vec<[u64; 4]> {
        let mut out = vec![[0; 4]; self.shared.ports[0].counters.commands.len()];
        for port in &self.shared.ports {
            for (sums, command) in out.iter_mut().zip(&port.counters.commands) {
                let counters = [
                    &command.calls,
                    &command.usecs,
                    &command.fails,
                    &command.errors,
                ];
                for (sum, counter) in sums.iter_mut().zip(counters) {
                    *sum += counter.get();
                }
            }
        }
        out
    }

    fn command_stats(&self, base: &Base) -> Vec<CommandStats> {
        let mut out = Vec::new();
        for (index, mut sums) in self.commands().into_iter().enumerate() {
            if let Some(before) = base.commands.get(index) {
                for (sum, before) in sums.iter_mut().zip(before) {
                    *sum = sum.saturating_sub(*before);
                }
            }
            let [calls, usecs, fails, redis_errtype] = sums;
            if calls > 0 || fails > 0 {
                let opstr = command_name(index).to_owned();
                let usecs_percall = usecs.checked_div(calls).unwrap_or(0);
                out.push(CommandStats {
                    opstr,
                    calls,
                    usecs,
                    usecs_percall,
                    fails,
                    redis_errtype,
                });
            }
        }
        out.sort_by(|a, b| a.opstr.cmp(&b.opstr));
        out
    }

    fn runtime(&self) -> Runtime {
        let memory = process::Memory::now();
        Runtime {
            general: RuntimeGeneral {
                alloc: memory.resident,
                sys: memory.reserved,
                ..RuntimeGeneral::default()
            },
            heap: RuntimeHeap {
                alloc: memory.resident,
                sys: memory.reserved,
                idle: memory.reserved.saturating_sub(memory.resident),
                inuse: memory.resident,
                objects: 0,
            },
            num_procs: self.shared.started().count() as u64,
            num_goroutines: self.tasks() + self.alive(),
            ..Runtime::default()
        }
    }

    /// The metrics of the API, with the parts that `flags` names.
    pub fn stats(&self, flags: i64) -> ProxyStats {
        let state = self.state();
        let base = &state.base;
        let mut raw = state
            .sample
            .as_ref()
            .map(|s| s.raw.clone())
            .unwrap_or_default();
        if let Ok(now) = process::Sample::take() {
            raw = now.raw;
        }
        ProxyStats {
            ops: Ops {
                total: self.sum(|c| &c.total).saturating_sub(base.total),
                fails: self.sum(|c| &c.fails).saturating_sub(base.fails),
                redis: OpsRedis {
                    errors: self.sum(|c| &c.errors).saturating_sub(base.errors),
                },
                qps: state.qps,
                cmd: if flags & FLAG_COMMANDS != 0 {
                    self.command_stats(base)
                } else {
                    Vec::new()
                },
            },
            sessions: Sessions {
                total: self.sum(|c| &c.sessions).saturating_sub(base.sessions),
                alive: self.alive(),
            },
            rusage: Rusage {
                now: host::now_text(),
                cpu: state.cpu,
                mem: raw.vm_rss,
                raw,
            },
            cross_slot: self.shared.cross_slot.recent(),
            runtime: (flags & FLAG_RUNTIME != 0).then(|| self.runtime()),
            ..ProxyStats::default()
        }
    }
}
