//! Jobs: procedures of several steps, with their retries and deadlines.
//!
//! A job is a state machine that waits for one [`Step`] at a time. The runner ([`super::runner`])
//! starts the step, and resumes the job with its results. Some jobs serve a [`Task`]; the
//! [`periodic`] ones last for the whole term.

mod candidate;
mod forget;
mod handover;
mod inquire;
mod maintenance;
mod min_replicas;
mod priorities;
mod reattach;
mod replace;
mod sentinels;
mod stock;
mod successors;
mod unlisted;
mod witnesses;

use std::sync::Arc;
use std::time::Duration;

use codis_core::time::Time;
use codis_core::write_ack::WriteAck;

use super::commands::{Query, Reading, SentinelCall, ServerCall, ServerReport};
use super::effect::Call;
use super::input::{Answer, Audit, Decide, Task};
use crate::Cluster;
use crate::Edit;
use crate::placement::spares::Policy;

pub use handover::PUSH_MAX;
pub(crate) use sentinels::KeepInSync;

/// The limit of a call whose commands have their own, shorter limits.
pub(crate) const CALL_MAX: Duration = Duration::from_secs(600);

/// The error for a result of the wrong kind.
const UNEXPECTED: &str = "unexpected result of a call";

/// How a job or a step ended.
pub(super) type Outcome = Result<(), String>;

/// A procedure of several steps.
pub(super) trait Job: Send {
    /// Takes the results of the last step, none at the start, and returns the next step.
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step;

    /// Returns what the job needs exclusively. It fails at once if another job has that.
    fn claim(&self) -> Option<Claim> {
        None
    }
}

/// What only one job at a time may work on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// The master and the replica priorities of a group.
    Group(u32),
    /// The monitors of a sentinel.
    Sentinel(String),
}

/// What a job may read.
pub(super) struct Scope<'a> {
    pub now: Time,
    /// The wall-clock time, in the format of the records.
    pub date: &'a str,
    /// The newest records.
    pub cluster: &'a Arc<Cluster>,
    /// Their revision.
    pub revision: u64,
}

/// What a job waits for next.
pub(super) enum Step {
    /// Concurrent calls with a time limit. Each has one result.
    Call(Duration, Vec<Call>),
    /// Concurrent jobs. Each has one result.
    Run(Vec<Box<dyn Job>>),
    /// A change of the records.
    Store(Audit, Decide),
    /// Until the proxies hold these slots, with a time limit.
    Push(Vec<u16>, Duration),
    /// Until this time.
    Sleep(Time),
    /// Until this time, until the records are newer than this revision, or until the call ends.
    Watch(Time, u64, Option<Call>),
    /// The job has ended.
    End(Outcome),
}

impl Step {
    fn call(call: Call) -> Self {
        Self::Call(CALL_MAX, vec![call])
    }

    fn query(query: Query) -> Self {
        Self::call(Call::Query(query))
    }

    fn run(job: impl Job + 'static) -> Self {
        Self::Run(vec![Box::new(job)])
    }

    fn store(audit: &Audit, decide: impl FnOnce(&Cluster) -> Edit + Send + 'static) -> Self {
        Self::Store(audit.clone(), Box::new(decide))
    }
}

fn server_call(audit: &Audit, server: &str, call: ServerCall) -> Call {
    Call::Server {
        audit: audit.clone(),
        server: server.to_owned(),
        call,
    }
}

fn sentinel_call(audit: &Audit, sentinel: &str, call: SentinelCall) -> Call {
    Call::Sentinel {
        audit: audit.clone(),
        sentinel: sentinel.to_owned(),
        call,
    }
}

/// The results of a step, in the order of its calls or jobs.
#[derive(Default)]
pub(super) struct Results(pub Vec<Answer>);

impl Results {
    fn readings(self) -> impl Iterator<Item = Result<Reading, String>> {
        self.0.into_iter().map(|answer| {
            if let Answer::Read(reading) = answer {
                return reading.map(|reading| *reading);
            }
            answer.of_order().map(|()| Reading::Done)
        })
    }

    fn reading(self) -> Result<Reading, String> {
        self.readings().next().unwrap_or(Ok(Reading::Done))
    }

    fn outcomes(self) -> impl Iterator<Item = Outcome> {
        self.readings().map(|reading| reading.map(drop))
    }

    fn outcome(self) -> Outcome {
        self.reading().map(drop)
    }

    fn servers(self) -> impl Iterator<Item = Result<ServerReport, String>> {
        self.readings().map(|reading| {
            let Reading::Server(report) = reading? else {
                return Err(UNEXPECTED.to_owned());
            };
            Ok(report)
        })
    }

    fn server(self) -> Result<ServerReport, String> {
        let first = self.servers().next();
        first.unwrap_or_else(|| Err(UNEXPECTED.to_owned()))
    }
}

/// Returns the jobs that run for a whole term. `write_ack` is the mode in the settings.
pub(crate) fn periodic(
    write_ack: Option<WriteAck>,
    spares: Policy,
    seed: u64,
) -> Vec<Box<dyn Job>> {
    vec![
        Box::new(reattach::Reattach::new(seed)),
        Box::new(min_replicas::MinReplicas::new(write_ack)),
        Box::new(forget::Forget::default()),
        Box::new(maintenance::Expire::default()),
        Box::new(priorities::RestoreAll::default()),
        Box::new(successors::Follow::default()),
        Box::new(replace::Replace::new(spares)),
    ]
}

/// Returns the job that carries out a task.
pub(crate) fn of_task(now: Time, audit: Audit, task: Task) -> Box<dyn Job> {
    match task {
        Task::HandOver {
            group,
            server,
            silent,
        } => Box::new(handover::HandOver::new(now, audit, group, server, silent)),
        Task::CheckCandidate { group, server } => {
            Box::new(candidate::Check::new(audit, group, server))
        }
        Task::ConfirmPause { group, until } => {
            Box::new(maintenance::Confirm::new(audit, group, until))
        }
        Task::RemoveSentinel { sentinel, force } => {
            Box::new(sentinels::Remove::new(audit, sentinel, force))
        }
        Task::AdoptFromProxies => Box::new(witnesses::Adopt::new(now)),
    }
}
