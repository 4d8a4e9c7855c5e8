//! One measurement: a load on one contender, and what it cost.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use codis_cluster::usage;
use serde::Serialize;

use super::arena::{Arena, Entrant};
use super::contender::Contender;
use super::load::{Command, Endpoint, Failure, Load, Seen, Stop};
use super::shape::{Pace, Shape};

/// The part of the requests that is sent beforehand and not counted.
const WARM_UP_PART: u64 = 20;
/// The pause before CPU times are read, because they are exact only for sleeping threads.
const REST: Duration = Duration::from_millis(3);

/// The figures of one measurement.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Sample {
    /// CPU seconds of the proxy for a million requests; a direct server has no proxy.
    pub cpu: Option<f64>,
    /// CPU seconds of all servers for a million requests.
    pub cpu_servers: f64,
    /// Requests a second.
    pub rate: f64,
    /// The median latency, in microseconds.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    /// Memory of the proxy at the end, in MiB.
    pub memory: Option<f64>,
    /// The part of the time in which the load generator was busy.
    pub load_busy: f64,
}

/// A part of the work that is done on a thread of its own.
struct Task {
    endpoint: Endpoint,
    pids: (Option<u32>, Vec<u32>),
    shape: Shape,
    requests: u64,
    stop: Stop,
}

/// Measures `entrant` once, with `requests` requests.
///
/// # Errors
/// A connection breaks, a reply is wrong, or the contender died.
pub(crate) async fn measure(
    arena: &Arena,
    entrant: &Entrant,
    shape: &Shape,
    requests: u64,
) -> anyhow::Result<Sample> {
    let mut shape = *shape;
    if entrant.contender == Contender::ConfirmedSet {
        shape.work.command = Command::Set;
    }
    let task = Task {
        endpoint: entrant.endpoint.clone(),
        pids: (entrant.pid(), entrant.server_pids.clone()),
        shape,
        requests,
        stop: arena.stop().clone(),
    };
    let done = tokio::task::spawn_blocking(move || task.run()).await?;
    done.with_context(|| {
        let (name, log) = (entrant.contender.name(), entrant.log_tail());
        match log.is_empty() {
            true => format!("{} of {name}", shape.name),
            false => format!("{} of {name}; its log ends:\n{log}", shape.name),
        }
    })
}

/// Keeps all processors busy until the result is dropped.
fn occupy_processors() -> std::io::Result<Arc<()>> {
    let guard = Arc::new(());
    for _ in 0..std::thread::available_parallelism()?.get() {
        let guard = Arc::downgrade(&guard);
        std::thread::Builder::new().spawn(move || while guard.strong_count() > 0 {})?;
    }
    Ok(guard)
}

impl Task {
    fn run(&self) -> anyhow::Result<Sample> {
        let shape = &self.shape;
        let mut load = Load::new(self.endpoint.clone(), shape.work, &self.stop)?;
        match shape.pace {
            Pace::Closed { .. } | Pace::Open { .. } => load.connect(shape.connections)?,
            Pace::Churn | Pace::Wake => {}
            Pace::Idle(_) => anyhow::bail!("no requests are sent over idle connections"),
        }
        self.send(&mut load, (self.requests / WARM_UP_PART).max(1))?;
        let _busy = shape.busy_host.then(occupy_processors).transpose()?;
        let before = self.cpu()?;
        let seen = self.send(&mut load, self.requests)?;
        let after = self.cpu()?;
        let million = seen.requests as f64 / 1e6;
        let cost = |before: u64, after: u64| (after - before) as f64 / 1e9 / million;
        let micros = |part: f64| seen.latency.value_at_quantile(part) as f64 / 1e3;
        let memory = self.pids.0.map(|pid| usage::memory_mib(pid, "VmRSS"));
        Ok(Sample {
            cpu: before
                .0
                .zip(after.0)
                .map(|(before, after)| cost(before, after)),
            cpu_servers: cost(before.1, after.1),
            rate: seen.requests as f64 / seen.span.as_secs_f64(),
            p50: micros(0.5),
            p99: micros(0.99),
            p999: micros(0.999),
            memory: memory.transpose()?,
            load_busy: seen.busy,
        })
    }

    fn send(&self, load: &mut Load, requests: u64) -> Result<Seen, Failure> {
        match self.shape.pace {
            Pace::Closed { pipeline } => load.closed(requests, pipeline),
            Pace::Open { rate } => load.open(requests, rate),
            Pace::Wake => load.wake(requests),
            Pace::Churn | Pace::Idle(_) => load.churn(requests, self.shape.connections),
        }
    }

    /// Nanoseconds of the proxy and of the servers so far.
    fn cpu(&self) -> anyhow::Result<(Option<u64>, u64)> {
        std::thread::sleep(REST);
        let proxy = self.pids.0.map(usage::cpu_nanos).transpose()?;
        let mut servers = 0;
        for pid in &self.pids.1 {
            servers += usage::cpu_nanos(*pid)?;
        }
        Ok((proxy, servers))
    }
}
