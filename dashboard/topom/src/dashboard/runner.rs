//! Runs the [`jobs`] of a term: starts their steps, and resumes them with the results.

use std::collections::BTreeMap;
use std::fmt;

use codis_core::time::Time;
use codis_core::write_ack::WriteAck;

use super::calls::Purpose;
use super::context::Context;
use super::input::{Answer, Audit, Behind, Reply, Task, Ticket};
use super::jobs::{self, CALL_MAX, Claim, Job, KeepInSync, Outcome, Results, Scope, Step};
use super::proxies::Waiter;
use super::records::Caller;
use crate::Refusal;
use crate::placement::spares::Policy;

/// Who receives the outcome of a job.
enum Parent {
    None,
    Ticket(Ticket),
    /// A job, and the index among the results of its step.
    Job(u64, usize),
}

enum Wait {
    /// For the results that are still `None`.
    Results(Vec<Option<Answer>>),
    /// For a time, and optionally for newer records or the end of a call.
    Until {
        at: Time,
        revision: Option<u64>,
        call: Option<u64>,
    },
}

struct Running {
    job: Box<dyn Job>,
    claim: Option<Claim>,
    parent: Parent,
    wait: Wait,
}

/// The running jobs.
pub(crate) struct Runner {
    jobs: BTreeMap<u64, Running>,
    last: u64,
    /// The seed of the backoffs.
    seed: u64,
    /// The revision at which each sentinel was known to have a job.
    revision: u64,
}

impl fmt::Debug for Runner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} jobs", self.jobs.len())
    }
}

impl Runner {
    /// Creates a runner with the periodic jobs.
    pub(super) fn new(write_ack: Option<WriteAck>, spares: Policy, seed: u64) -> Self {
        let mut runner = Self {
            jobs: BTreeMap::new(),
            last: 0,
            seed,
            revision: 0,
        };
        for job in jobs::periodic(write_ack, spares, seed) {
            runner.insert(job, Parent::None);
        }
        runner
    }

    /// Starts the job for a request.
    pub(super) fn begin(&mut self, cx: &mut Context, ticket: Ticket, audit: Audit, task: Task) {
        let job = jobs::of_task(cx.now, audit, task);
        self.spawn(cx, job, Parent::Ticket(ticket));
    }

    /// Resumes each job whose step has ended. Returns true if there was one.
    pub(super) fn run(&mut self, cx: &mut Context) -> bool {
        let (now, revision) = (cx.now, cx.records.view().revision);
        if std::mem::replace(&mut self.revision, revision) != revision {
            for addr in &cx.records.cluster().sentinel().servers {
                if !self.is_claimed(&Claim::Sentinel(addr.clone())) {
                    self.insert(Box::new(KeepInSync::new(addr, self.seed)), Parent::None);
                }
            }
        }
        let ready = self.jobs.iter().filter(|(_, it)| match &it.wait {
            Wait::Results(results) => results.iter().all(Option::is_some),
            Wait::Until {
                at, revision: seen, ..
            } => *at <= now || seen.is_some_and(|seen| seen != revision),
        });
        let ready: Vec<u64> = ready.map(|(id, _)| *id).collect();
        for id in &ready {
            self.resume(cx, *id);
        }
        !ready.is_empty()
    }

    /// Returns true if no job works for a request.
    pub(crate) fn are_periodic(&self) -> bool {
        let mut parents = self.jobs.values().map(|it| &it.parent);
        !parents.any(|it| matches!(it, Parent::Ticket(_)))
    }

    /// Returns when [`Runner::run`] must be called next.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let times = self.jobs.values().filter_map(|it| match it.wait {
            Wait::Until { at, .. } => Some(at),
            Wait::Results(_) => None,
        });
        times.min()
    }

    /// Stores one result of a job's step.
    pub(super) fn handle(&mut self, job: u64, index: usize, answer: Answer) {
        match self.jobs.get_mut(&job).map(|it| &mut it.wait) {
            Some(Wait::Results(results)) => results[index] = Some(answer),
            Some(Wait::Until { at, .. }) => *at = Time::ZERO,
            None => {}
        }
    }

    /// Ends a job's wait for the proxies.
    pub(crate) fn handle_pushed(&mut self, job: u64, behind: &[Behind]) {
        let outcome = match behind.iter().find(|behind| behind.peer.blocks()) {
            None => Ok(()),
            Some(Behind { token, .. }) => Err(format!("proxy-[{token}] resync slots failed")),
        };
        self.handle(job, 0, Answer::Done(outcome));
    }

    fn is_claimed(&self, claim: &Claim) -> bool {
        let mut claims = self.jobs.values().flat_map(|it| &it.claim);
        claims.any(|held| held == claim)
    }

    fn spawn(&mut self, cx: &mut Context, job: Box<dyn Job>, parent: Parent) {
        if let Some(claim @ Claim::Group(group)) = &job.claim()
            && self.is_claimed(claim)
        {
            let refusal = Refusal::GroupPromoting(*group).to_string();
            return self.end(cx, &parent, Err(refusal));
        }
        self.insert(job, parent);
    }

    fn insert(&mut self, job: Box<dyn Job>, parent: Parent) {
        self.last += 1;
        let running = Running {
            claim: job.claim(),
            job,
            parent,
            wait: Wait::Results(Vec::new()),
        };
        self.jobs.insert(self.last, running);
    }

    fn end(&mut self, cx: &mut Context, parent: &Parent, outcome: Outcome) {
        match *parent {
            // Its sentinel may be on record again.
            Parent::None => self.revision = 0,
            Parent::Ticket(ticket) => cx.calls.reply(ticket, Reply::Done(outcome)),
            Parent::Job(job, index) => self.handle(job, index, Answer::Done(outcome)),
        }
    }

    fn resume(&mut self, cx: &mut Context, id: u64) {
        let Some(running) = self.jobs.get_mut(&id) else {
            return;
        };
        let results = match &mut running.wait {
            Wait::Results(results) => Results(results.drain(..).flatten().collect()),
            Wait::Until { call, .. } => {
                if let Some(call) = call {
                    cx.calls.cancel(*call);
                }
                Results::default()
            }
        };
        let scope = Scope {
            now: cx.now,
            date: &cx.date,
            cluster: cx.records.cluster(),
            revision: cx.records.view().revision,
        };
        let step = running.job.resume(&scope, results);
        self.start(cx, id, step);
    }

    fn start(&mut self, cx: &mut Context, job: u64, step: Step) {
        let expect = |count| Wait::Results(vec![None; count]);
        let mut children = Vec::new();
        let wait = match step {
            Step::Call(limit, calls) => {
                let wait = expect(calls.len());
                for (index, call) in calls.into_iter().enumerate() {
                    cx.calls.call(Purpose::Job(job, index), limit, call);
                }
                wait
            }
            Step::Run(jobs) => {
                children = jobs;
                expect(children.len())
            }
            Step::Store(audit, decide) => {
                cx.records.ask(Caller::Job(job), audit, decide);
                expect(1)
            }
            Step::Push(slots, limit) => {
                let view = cx.records.view();
                cx.proxies.update(cx.now, view);
                let who = Waiter::Job(job);
                cx.proxies.wait(cx.now, who, slots, view.revision, limit);
                expect(1)
            }
            Step::Sleep(at) => Wait::Until {
                at,
                revision: None,
                call: None,
            },
            Step::Watch(at, revision, call) => Wait::Until {
                at,
                revision: Some(revision),
                call: call.map(|call| cx.calls.call(Purpose::Job(job, 0), CALL_MAX, call)),
            },
            Step::End(outcome) => {
                if let Some(ended) = self.jobs.remove(&job) {
                    self.end(cx, &ended.parent, outcome);
                }
                return;
            }
        };
        if let Some(running) = self.jobs.get_mut(&job) {
            running.wait = wait;
        }
        for (index, child) in children.into_iter().enumerate() {
            self.spawn(cx, child, Parent::Job(job, index));
        }
    }
}
