//! Notification and client-reconfig scripts: queued, run a few at a time, killed on timeout, and
//! retried on request.
//!
//! The queue makes all decisions and the tasks in `run` only execute them, so a change of
//! [`Limits`] also applies to running scripts. Nothing here blocks: a script on a hung disk only
//! occupies its own slot.

use std::collections::VecDeque;
use std::time::Duration;

use codis_sentinel_proto::event::{Event, Level};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

pub(crate) mod record;
mod run;

use run::{Ending, News};
pub(crate) use run::{Report, keep_descriptors};

/// The most jobs in the queue, including running ones.
const QUEUE_LEN: usize = 256;

/// The most scripts that run concurrently.
const RUNNING_MAX: usize = 16;

/// The most attempts per job.
const TRIES_MAX: u32 = 10;

/// The delay before a notification script starts. One failover causes a dozen, and starting that
/// many processes would take CPU time from it.
const MESSAGE_PAUSE: Duration = Duration::from_millis(100);

/// The retry delay after the system could not create a process.
const NO_PROCESS_PAUSE: Duration = Duration::from_millis(100);

/// The script timeouts that `SENTINEL DEBUG` can change. Each is more than 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    /// `script-max-runtime`: a script that runs longer is killed.
    pub runtime_max: Duration,
    /// `script-retry-delay`: the delay before the first retry; it doubles with each further one.
    pub retry_delay: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            runtime_max: Duration::from_secs(60),
            retry_delay: Duration::from_secs(30),
        }
    }
}

/// A script invocation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    /// Path and arguments.
    pub argv: Vec<String>,
    /// The script's standard input, at most [`record::BYTES_MAX`] bytes.
    pub stdin: Option<Vec<u8>>,
}

impl From<Vec<String>> for Order {
    fn from(argv: Vec<String>) -> Self {
        Self { argv, stdin: None }
    }
}

#[derive(Debug)]
struct Job {
    id: u64,
    order: Order,
    tries: u32,
    state: State,
}

#[derive(Debug)]
enum State {
    Due(Instant),
    Running {
        since: Instant,
        /// `None` until the process has been created.
        pid: Option<u32>,
        /// Taken when the process is killed.
        kill: Option<oneshot::Sender<()>>,
    },
}

impl Job {
    fn path(&self) -> &str {
        self.order.argv.first().map_or("", String::as_str)
    }

    const fn runs(&self) -> bool {
        matches!(self.state, State::Running { .. })
    }

    /// Returns when its process times out, unless it is already being killed.
    fn overdue_at(&self, limits: Limits) -> Option<Instant> {
        match &self.state {
            State::Running {
                since,
                pid: Some(_),
                kill: Some(_),
            } => since.checked_add(limits.runtime_max),
            State::Running { .. } | State::Due(_) => None,
        }
    }
}

/// A job, for PENDING-SCRIPTS.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JobView<'a> {
    /// Path and arguments.
    pub argv: &'a [String],
    /// The process id and run time; `None` while the job is queued.
    pub running: Option<(u32, Duration)>,
    /// The time until a queued job is due.
    pub delay: Duration,
    /// The number of attempts so far.
    pub tries: u32,
}

/// The queue of jobs.
#[derive(Debug)]
pub(crate) struct Scripts {
    /// The limits in effect.
    pub limits: Limits,
    jobs: VecDeque<Job>,
    last_id: u64,
    reports: mpsc::Sender<Report>,
}

impl Scripts {
    /// Creates an empty queue, and the receiver of the scripts' reports.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Report>) {
        let (reports, receiver) = mpsc::channel(RUNNING_MAX);
        let scripts = Self {
            limits: Limits::default(),
            jobs: VecDeque::new(),
            last_id: 0,
            reports,
        };
        (scripts, receiver)
    }

    /// Queues a notification script. It starts after a short delay, so that it does not slow a
    /// failover.
    pub(crate) fn push_message(&mut self, order: Order) {
        self.push_at(Instant::now() + MESSAGE_PAUSE, order);
    }

    /// Queues a script to run now. If the queue is full, the oldest waiting job is dropped.
    pub(crate) fn push(&mut self, order: Order) {
        self.push_at(Instant::now(), order);
    }

    fn push_at(&mut self, due: Instant, order: Order) {
        if self.jobs.len() >= QUEUE_LEN
            && let Some(oldest) = self.jobs.iter().position(|job| !job.runs())
        {
            self.jobs.remove(oldest);
        }
        self.last_id += 1;
        self.jobs.push_back(Job {
            id: self.last_id,
            order,
            tries: 0,
            state: State::Due(due),
        });
    }

    /// Kills the scripts that have timed out, and starts due ones while there are free slots.
    pub(crate) fn advance(&mut self) -> Vec<Event> {
        let now = Instant::now();
        let limits = self.limits;
        let mut events = Vec::new();
        for job in &mut self.jobs {
            if job.overdue_at(limits).is_some_and(|at| at <= now)
                && let State::Running { pid, kill, .. } = &mut job.state
            {
                // The send fails only if the process has already ended.
                let _ = kill.take().map(|kill| kill.send(()));
                let text = format!("{} {}", job.order.argv[0], pid.unwrap_or(0));
                events.push(event("-script-timeout", text, Level::Warning));
            }
        }
        let room = RUNNING_MAX.saturating_sub(self.running());
        let due = |job: &&mut Job| matches!(job.state, State::Due(at) if at <= now);
        for job in self.jobs.iter_mut().filter(due).take(room) {
            job.tries += 1;
            let (kill, killed) = oneshot::channel();
            job.state = State::Running {
                since: now,
                pid: None,
                kill: Some(kill),
            };
            let reports = self.reports.clone();
            tokio::spawn(run::run(job.id, job.order.clone(), killed, reports));
        }
        events
    }

    /// Returns when [`Self::advance`] must be called next.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let has_room = self.running() < RUNNING_MAX;
        let at = |job: &Job| match job.state {
            State::Due(at) => has_room.then_some(at),
            State::Running { .. } => job.overdue_at(self.limits),
        };
        self.jobs.iter().filter_map(at).min()
    }

    /// Handles a script's report. Returns the resulting events.
    pub(crate) fn handle(&mut self, report: Report) -> Vec<Event> {
        let Report { job: id, news } = report;
        let Some(index) = self.jobs.iter().position(|job| job.id == id) else {
            return Vec::new();
        };
        match news {
            News::Started(started) => {
                if let State::Running { since, pid, .. } = &mut self.jobs[index].state {
                    *pid = Some(started);
                    *since = Instant::now();
                }
                vec![event("+script-child", started.to_string(), Level::Debug)]
            }
            News::Ended(ending) => self.ended(index, ending),
        }
    }

    /// Returns the number of running jobs.
    pub(crate) fn running(&self) -> usize {
        self.jobs.iter().filter(|job| job.runs()).count()
    }

    /// Iterates over the running and queued jobs.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = JobView<'_>> {
        let now = Instant::now();
        self.jobs.iter().map(move |job| {
            let (running, delay) = match job.state {
                State::Due(at) => (None, at.saturating_duration_since(now)),
                State::Running { since, pid, .. } => {
                    (Some((pid.unwrap_or(0), now - since)), Duration::ZERO)
                }
            };
            JobView {
                argv: &job.order.argv,
                running,
                delay,
                tries: job.tries,
            }
        })
    }

    fn ended(&mut self, index: usize, ending: Ending) -> Vec<Event> {
        let retry_delay = self.limits.retry_delay;
        let job = &mut self.jobs[index];
        let path = job.path().to_owned();
        let (code, signal) = match ending {
            Ending::Exit(code) => (code, 0),
            Ending::Signal(signal) => (0, signal),
            Ending::NoProcess => {
                // The script did not run, so this attempt does not count.
                job.tries -= 1;
                job.state = State::Due(Instant::now() + NO_PROCESS_PAUSE);
                let text = format!("{path} 99 0");
                return vec![event("-script-error", text, Level::Warning)];
            }
        };
        let pid = match job.state {
            State::Running { pid, .. } => pid.unwrap_or(0),
            State::Due(_) => 0,
        };
        let text = format!("{pid} {code} {signal}");
        let mut events = vec![event("-script-child", text, Level::Debug)];
        if ending.wants_retry() && job.tries < TRIES_MAX {
            let delay = retry_delay.saturating_mul(1 << (job.tries - 1));
            let now = Instant::now();
            job.state = State::Due(now.checked_add(delay).unwrap_or_else(|| now + FAR));
            return events;
        }
        self.jobs.remove(index);
        if ending != Ending::Exit(0) {
            let text = format!("{path} {signal} {code}");
            events.push(event("-script-error", text, Level::Warning));
        }
        events
    }
}

/// Replaces a delay that would overflow the clock.
const FAR: Duration = Duration::from_secs(365 * 24 * 3600);

fn event(name: &'static str, payload: String, level: Level) -> Event {
    Event {
        name,
        payload,
        level,
        script: None,
    }
}

#[cfg(test)]
mod tests;
