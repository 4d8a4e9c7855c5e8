//! Compares the cost per request of the proxy, twemproxy, haproxy and a direct server, in one run.
//!
//! The main figure is the CPU time that a proxy spends per request. Unlike throughput, it does not
//! depend on how many processors the load and the servers leave free. Each figure is the median of
//! rounds in which all contenders take turns, and each ratio is the median of the per-round ratios,
//! so that a temporary slowdown of the machine has no effect.

mod arena;
mod confirmed;
mod contender;
mod figure;
mod idle;
mod load;
mod measure;
mod report;
mod shape;
mod target;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use codis_cluster::progress::Progress;
use codis_cluster::state;

use arena::{Arena, Entrant};
use idle::Idle;
use measure::Sample;
use shape::{Pace, Waiting};

pub use contender::{Contender, Programs};
use report::Results;
pub use shape::{SHAPES, Shape};

/// Requests of one measurement in the smallest form.
const REQUESTS_SMALLEST: u64 = 300;

/// What is measured.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug)]
pub struct Plan {
    pub programs: Programs,
    /// Where configs and logs are kept; emptied at the start, removed at the end.
    pub state: PathBuf,
    pub shapes: Vec<Shape>,
    /// The contenders. Those with several worker threads run only in shapes that ask for them.
    pub contenders: Vec<Contender>,
    pub size: Size,
}

/// How often each contender is measured, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// A third of the rounds and half of the requests that each shape needs.
    Quick,
    /// Enough to see that everything works; the figures mean nothing.
    Smallest,
    /// The given numbers; each defaults to what the shape needs.
    Fixed {
        /// Measurements of each contender.
        rounds: Option<usize>,
        /// Requests of one measurement.
        requests: Option<u64>,
    },
}

impl Plan {
    fn contenders(&self, shape: &Shape) -> Vec<Contender> {
        let all = self.contenders.iter().copied();
        all.filter(|one| match shape.pace {
            _ if shape.is_confirmed || one.is_confirmed() => {
                shape.is_confirmed && one.is_confirmed()
            }
            Pace::Idle(waiting) => idle::is_asked(*one, waiting),
            Pace::Wake => matches!(
                one,
                Contender::Ours(1) | Contender::Baseline(1) | Contender::Direct
            ),
            _ if one.has_tls() => shape.has_tls(),
            // haproxy opens a server connection for each client, which would exhaust the ports.
            Pace::Churn if *one == Contender::Haproxy => false,
            _ => shape.two_workers || !one.has_many_workers(),
        })
        .collect()
    }

    fn rounds(&self, shape: &Shape) -> usize {
        match self.size {
            _ if matches!(shape.pace, Pace::Idle(_)) => 1,
            Size::Quick => shape.rounds.div_ceil(3),
            Size::Smallest => 1,
            Size::Fixed { rounds, .. } => rounds.unwrap_or(shape.rounds),
        }
    }

    fn requests(&self, shape: &Shape) -> u64 {
        match self.size {
            Size::Quick if matches!(shape.pace, Pace::Idle(_)) => shape.requests,
            Size::Quick => shape.requests / 2,
            Size::Smallest => REQUESTS_SMALLEST.min(shape.requests),
            Size::Fixed { requests, .. } => requests.unwrap_or(shape.requests),
        }
    }

    /// How long idle connections are watched, without and with them.
    const fn idle_watch(&self) -> Duration {
        match self.size {
            Size::Quick => Duration::from_secs(3),
            Size::Smallest => Duration::from_millis(300),
            Size::Fixed { .. } => Duration::from_secs(10),
        }
    }

    /// Measurements of the whole run.
    fn measurements(&self) -> usize {
        let of = |shape: &Shape| self.rounds(shape) * self.contenders(shape).len();
        self.shapes.iter().map(of).sum()
    }
}

/// Measures everything that `plan` says.
///
/// # Errors
/// A program is missing or does not start, a connection breaks, or a reply is wrong.
pub async fn run(plan: &Plan, progress: &Progress) -> anyhow::Result<Results> {
    state::clear(&plan.state)?;
    let _lock = state::lock(&plan.state).map_err(anyhow::Error::msg)?;
    let state = std::path::absolute(&plan.state)?;
    raise_file_limit();
    progress.step("starting the servers and loading their keys");
    let mut works: Vec<_> = plan.shapes.iter().map(|shape| shape.work).collect();
    works.sort_by_key(|work| (work.value_bytes, std::cmp::Reverse(work.keyspace)));
    works.dedup_by_key(|work| work.value_bytes);
    let arena = Arena::up(plan.programs.clone(), &state, &works).await?;
    progress.rest();
    let bar = progress.bar(plan.measurements() as u64);
    let mut results = Results::new(&plan.programs)?;
    for shape in &plan.shapes {
        progress.note(&bar, shape.about);
        if let Pace::Idle(waiting) = shape.pace {
            let measured = measure_idle(&arena, plan, shape, waiting, &bar).await?;
            results.idle.extend(measured);
        } else {
            let samples = measure_shape(&arena, plan, shape, &bar).await?;
            results.add(shape, plan.requests(shape), &samples);
        }
    }
    bar.finish_and_clear();
    drop(arena);
    std::fs::remove_dir_all(&plan.state)?;
    Ok(results)
}

/// All rounds of one shape, with processes of their own.
async fn measure_shape(
    arena: &Arena,
    plan: &Plan,
    shape: &Shape,
    bar: &indicatif::ProgressBar,
) -> anyhow::Result<BTreeMap<Contender, Vec<Sample>>> {
    let requests = plan.requests(shape);
    let (contenders, mut entrants, mut cluster) = (plan.contenders(shape), Vec::new(), None);
    if shape.is_confirmed && !contenders.is_empty() {
        let (proxy, dir) = (&plan.programs.proxy, arena.dir().join(shape.name));
        let entered = confirmed::enter(proxy, &dir, &shape.work, &contenders).await?;
        (cluster, entrants) = (Some(entered.0), entered.1);
    } else {
        for contender in contenders {
            entrants.push(arena.enter(contender, &shape.work).await?);
        }
    }
    let mut samples = BTreeMap::<_, Vec<_>>::new();
    for round in 0..plan.rounds(shape) {
        for entrant in in_turn(&entrants, round) {
            let sample = measure::measure(arena, entrant, shape, requests).await?;
            samples.entry(entrant.contender).or_default().push(sample);
            bar.inc(1);
        }
    }
    if let Some(mut cluster) = cluster {
        cluster.kill();
    }
    Ok(samples)
}

/// Idle connections, one contender after the other.
async fn measure_idle(
    arena: &Arena,
    plan: &Plan,
    shape: &Shape,
    waiting: Waiting,
    bar: &indicatif::ProgressBar,
) -> anyhow::Result<Vec<Idle>> {
    let (wanted, watch) = (plan.requests(shape) as usize, plan.idle_watch());
    let mut found = Vec::new();
    for contender in plan.contenders(shape) {
        let entrant = arena.enter(contender, &shape.work).await?;
        let measured = idle::measure(arena, &entrant, shape, waiting, wanted, watch).await;
        let named = || format!("{} of {}", shape.name, contender.name());
        found.push(measured.with_context(named)?);
        bar.inc(1);
    }
    Ok(found)
}

/// A different order in each round, so that no contender always follows the same one.
fn in_turn(entrants: &[Entrant], round: usize) -> Vec<&Entrant> {
    let mut order: Vec<_> = entrants.iter().collect();
    if !order.is_empty() {
        let places = order.len();
        order.rotate_left(round % places);
    }
    if round % 2 == 1 {
        order.reverse();
    }
    order
}

/// Lets this process and those that it starts open as many files as the system allows.
fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    // Where it cannot be raised, a connection fails with a clear error.
    let _refused = setrlimit(Resource::Nofile, raised);
}
