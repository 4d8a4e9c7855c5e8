//! The request at the head of a queue, while it runs.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::machine::{Machine, Step};
use super::queues::Event;
use super::words::Words;
use crate::data::reply::Reply;
use crate::data::request::raw::Raw;
use crate::data::request::{Composite, Origin, Outcome, Request};
use crate::data::routing::dispatch::Router;
use crate::data::session::Session;
use crate::route::{BackendId, Route};

/// Identifies a queue by its session and its slot.
pub(crate) type QueueId = (u64, SlotId);

/// A request with its state machine, for one route.
pub(crate) struct Job {
    /// The queue that it heads.
    pub queue: QueueId,
    /// The session that waits for the reply.
    pub session: Rc<Session>,
    /// The source of the migration.
    pub source: BackendId,
    /// The target of the migration.
    pub target: BackendId,
    pub(super) machine: RefCell<Machine>,
    pub(super) words: Words,
    /// Nothing of it is in progress; it waits to be resumed.
    pub(super) paused: Cell<bool>,
    /// The request itself is in progress, so its deadline is that of its connection.
    pub(super) running: Cell<bool>,
    router: Rc<Router>,
    /// `None` once the request has been answered or rerouted.
    request: RefCell<Option<Request>>,
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Job");
        out.field("queue", &self.queue)
            .field("source", &self.source)
            .field("target", &self.target);
        out.finish_non_exhaustive()
    }
}

impl Job {
    pub(super) fn new(
        router: Rc<Router>,
        queue: QueueId,
        session: Rc<Session>,
        request: Request,
        (source, target, method): (BackendId, BackendId, crate::route::Method),
    ) -> Rc<Self> {
        let words = Words::new(&request.raw.to_bytes());
        let reads = request.access != Access::Write;
        Rc::new(Self {
            queue,
            session,
            source,
            target,
            machine: Machine::new(method, reads, words.keys()).into(),
            words,
            paused: Cell::new(false),
            running: Cell::new(false),
            router,
            request: Some(request).into(),
        })
    }

    /// Removes the request. Later replies to its steps are ignored.
    pub(super) fn retire(&self) -> Option<Request> {
        self.request.borrow_mut().take()
    }

    pub(super) fn is_retired(&self) -> bool {
        self.request.borrow().is_none()
    }

    /// When the request began to wait, in microseconds of the worker's clock.
    pub(super) fn since(&self) -> Option<u64> {
        self.request.borrow().as_ref().map(|request| request.since)
    }

    /// Builds the request that a step sends.
    pub(super) fn request_of(self: &Rc<Self>, step: Step, target: &str) -> Option<Request> {
        let request = self.request.borrow();
        let request = request.as_ref()?;
        let access = match step {
            Step::Wrap | Step::Run => request.access,
            // These steps may be retried, but must not go to a replica.
            Step::Move(_) | Step::MoveWrapped(_) | Step::Plain | Step::Exists => Access::ReadMaster,
        };
        let access = if access == Access::Read {
            Access::ReadMaster
        } else {
            access
        };
        Some(Request {
            raw: Raw::from(self.words.encode(step, target)),
            origin: Origin::Composite(Rc::new(JobStep(self.clone(), step)), 0),
            since: self.router.local.now(),
            slot: Some(self.queue.1),
            access,
            ..request.clone()
        })
    }
}

/// One step of a job, while it is on a connection.
#[derive(Debug)]
struct JobStep(Rc<Job>, Step);

impl Composite for JobStep {
    fn session(&self) -> &Rc<Session> {
        &self.0.session
    }

    fn on_reply(&self, _: u32, _: &Request, _: &str, reply: Reply<'_>, outcome: Outcome) {
        let Self(job, step) = self;
        job.router.queue_event(Event::Answered {
            job: job.clone(),
            step: *step,
            reply: reply.into_bytes(),
            outcome,
        });
    }

    fn dispatch(self: Rc<Self>, _: u32, request: Request) {
        let job = &self.0;
        job.router
            .queue_event(Event::Again(job.clone(), request.attempts));
    }

    /// A step is valid only while source and target are those for which it was made.
    fn belongs_on(&self, route: &Route, backend: BackendId) -> bool {
        let Self(job, step) = self;
        let source = route.migration.map(|migration| migration.source);
        let is_current = route.master == Some(job.target) && source == Some(job.source);
        let runs_on = if *step == Step::Run {
            job.target
        } else {
            job.source
        };
        is_current && runs_on == backend
    }

    /// The job itself has its final reply confirmed.
    fn acknowledges(&self) -> bool {
        false
    }
}

/// Converts the error of a step into the error of the client's request.
pub(super) fn step_error(reply: &Bytes) -> Bytes {
    match reply.strip_prefix(b"-ERR handle response, backend") {
        Some(rest) if !rest.starts_with(b" conn failure, outcome") => {
            Bytes::from([b"-ERR handle request, backend", rest].concat())
        }
        _ => reply.clone(),
    }
}
