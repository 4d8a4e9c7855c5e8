//! Measures the memory and CPU cost of idle connections that have been used before.

mod waiters;

use std::io::{Read as _, Write as _};
use std::time::Duration;

use anyhow::Context as _;
use codis_cluster::usage;
use rustix::process::{Resource, getrlimit};
use serde::Serialize;

use super::arena::{Arena, Entrant};
use super::contender::Contender;
use super::load::{self, Endpoint, Reply, Script, Stop, Stream, Work};
use super::shape::{Shape, Waiting};

/// Requests that each connection sends, in one write, before it is idle.
const REQUESTS: u32 = 8;
/// Connections that are opened and closed before memory is first measured.
const WARM_UP: usize = 50;
/// File descriptors reserved for other uses than connections.
const FILES_SPARE: u64 = 200;
/// The timeout of a reply.
const REPLY_MAX: Duration = Duration::from_secs(20);
/// How long a contender may take to release memory.
const SETTLE: Duration = Duration::from_secs(2);
/// The memory limit per connection of our proxy, in KiB.
const MEMORY_MAX: f64 = 2.5;
/// The CPU limit for all idle connections of our proxy, in milliseconds per second: a thousandth of
/// a processor, which is the noise floor.
const CPU_MAX: f64 = 1.0;
/// Connections that are in use at the same time before they are idle.
const CROWD: usize = 100;

/// What idle connections cost one contender.
#[derive(Clone, Debug, Serialize)]
pub struct Idle {
    /// The name of the shape.
    pub shape: &'static str,
    #[serde(skip)]
    waiting: Waiting,
    /// The name of the contender.
    pub contender: String,
    /// The number of connections.
    pub connections: usize,
    /// Memory of each, in KiB: the growth of the process.
    pub memory_each: f64,
    /// Memory of the process without them, in MiB.
    pub memory_before: f64,
    /// CPU milliseconds a second without connections.
    pub cpu_before: f64,
    /// CPU milliseconds a second with them.
    pub cpu_with: f64,
}

/// A target for the idle connections of our proxy, and its result.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Verdict {
    /// The target, as text.
    pub target: String,
    /// What was found, in the unit of the target.
    pub found: f64,
    /// Whether it keeps to the limit.
    pub is_met: bool,
}

impl Idle {
    /// Checks the targets, which apply only to our proxy.
    pub(crate) fn verdicts(&self) -> Vec<Verdict> {
        if self.contender != Contender::Ours(1).name() {
            return Vec::new();
        }
        let count = self.connections;
        let limits = [
            (
                "KiB of a connection".to_owned(),
                self.memory_each,
                MEMORY_MAX,
            ),
            (
                format!("CPU ms a second of {count} connections"),
                self.cpu_with - self.cpu_before,
                CPU_MAX,
            ),
        ];
        // The limit on memory is for connections without state.
        let limits = limits
            .into_iter()
            .skip(usize::from(self.waiting != Waiting::Nothing));
        let verdicts = limits.map(|(what, found, limit)| Verdict {
            target: format!("{what} of ours <= {limit:.2}"),
            found,
            is_met: found <= limit,
        });
        verdicts.collect()
    }
}

/// Returns true if the contender takes part: a single-threaded process that multiplexes its clients
/// onto server connections.
pub(crate) fn is_asked(contender: Contender, waiting: Waiting) -> bool {
    match contender {
        Contender::Ours(1) => true,
        // Neither twemproxy nor an earlier release lets clients block or subscribe.
        Contender::Baseline(1) | Contender::Twemproxy => waiting == Waiting::Nothing,
        Contender::OursTls => waiting == Waiting::Nothing,
        _ => false,
    }
}

/// Opens `wanted` connections, uses each once, and watches for `watch` what they cost. Those
/// that wait for something are then served.
///
/// # Errors
/// A connection breaks, or a reply is wrong or missing.
pub(crate) async fn measure(
    arena: &Arena,
    entrant: &Entrant,
    shape: &Shape,
    waiting: Waiting,
    wanted: usize,
    watch: Duration,
) -> anyhow::Result<Idle> {
    let (endpoint, work) = (&entrant.endpoint, shape.work);
    let pid = entrant.pid().context("a direct server has no proxy")?;
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let wanted = wanted.min(files.saturating_sub(FILES_SPARE) as usize);
    drop(open(arena, endpoint, work, WARM_UP).await?);
    tokio::time::sleep(SETTLE.min(watch)).await;
    let memory_before = usage::memory_kib(pid, "VmRSS")?;
    let cpu_before = cpu_each_second(pid, watch).await?;
    let connections = open(arena, endpoint, work, wanted).await?;
    let connections = waiters::begin(endpoint.addr, connections, waiting).await?;
    tokio::time::sleep(SETTLE.min(watch)).await;
    let cpu_with = cpu_each_second(pid, watch).await?;
    let memory_with = usage::memory_kib(pid, "VmRSS")?;
    let count = connections.len();
    waiters::serve(endpoint.addr, connections, waiting).await?;
    let growth = memory_with as f64 - memory_before as f64;
    Ok(Idle {
        shape: shape.name,
        waiting,
        contender: entrant.contender.name(),
        connections: count,
        memory_each: growth / count as f64,
        memory_before: memory_before as f64 / 1024.0,
        cpu_before,
        cpu_with,
    })
}

/// Returns the CPU milliseconds per second that the process uses during `watch`.
async fn cpu_each_second(pid: u32, watch: Duration) -> anyhow::Result<f64> {
    let before = usage::cpu_nanos(pid)?;
    tokio::time::sleep(watch).await;
    let spent = usage::cpu_nanos(pid)? - before;
    Ok(spent as f64 / 1e6 / watch.as_secs_f64())
}

/// Opens connections and uses all of them, a crowd at a time.
async fn open(
    arena: &Arena,
    endpoint: &Endpoint,
    work: Work,
    count: usize,
) -> anyhow::Result<Vec<Stream>> {
    let (stop, endpoint) = (arena.stop().clone(), endpoint.clone());
    let opened =
        tokio::task::spawn_blocking(move || use_each(&endpoint, work, count, &stop)).await?;
    opened.context("open idle connections")
}

fn use_each(
    endpoint: &Endpoint,
    work: Work,
    count: usize,
    stop: &Stop,
) -> anyhow::Result<Vec<Stream>> {
    let script = Script::new(work);
    let mut open = Vec::with_capacity(count);
    for client in 0..count as u64 {
        let stream = endpoint.connect(load::source(client))?;
        stream.socket().set_read_timeout(Some(REPLY_MAX))?;
        open.push(stream);
    }
    for crowd in open.chunks_mut(CROWD) {
        if stop.is_requested() {
            anyhow::bail!("stopped");
        }
        for stream in crowd.iter_mut() {
            let mut out = Vec::new();
            (0..REQUESTS).for_each(|number| script.write(number, &mut out));
            stream.write_all(&out)?;
        }
        for stream in crowd {
            take_replies(stream, &script)?;
        }
    }
    Ok(open)
}

fn take_replies(stream: &mut Stream, script: &Script) -> anyhow::Result<()> {
    let mut replies = vec![0; script.reply_len() * REQUESTS as usize];
    stream.read_exact(&mut replies)?;
    for (number, reply) in (0..REQUESTS).zip(replies.chunks(script.reply_len())) {
        if script.check(number, reply) != Reply::Whole(reply.len()) {
            anyhow::bail!("wrong reply to request {number}: {}", reply.escape_ascii());
        }
    }
    Ok(())
}
