//! The queues of a worker: starts each request in its turn, and executes the actions of its
//! machine.
//!
//! A reply may start a request that fails immediately, and that one the next. To avoid recursion,
//! each such step becomes an event, and events are handled in order.

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;

use super::job::{Job, QueueId, step_error};
use super::machine::{Next, Step};
use crate::data::reply::{self, Reply};
use crate::data::request::wait_queue::WaitQueue;
use crate::data::request::{Outcome, Request};
use crate::data::routing::dispatch::Router;
use crate::data::routing::parking::weight;
use crate::route::BackendId;

/// Something that concerns a queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// The next request of a queue may have its turn.
    Turn(QueueId),
    /// A step was answered.
    Answered {
        /// The job that sent the step.
        job: Rc<Job>,
        /// The step that was answered.
        step: Step,
        /// The answer of a server, or the error of this proxy.
        reply: Bytes,
        /// Whether the server or the proxy produced the reply.
        outcome: Outcome,
    },
    /// A pause is over.
    Resume(Rc<Job>),
    /// An unanswered step may be retried; it has been sent this many times.
    Again(Rc<Job>, u8),
}

/// Returns the memory of a queued request, including the step that repeats its arguments.
fn cost(request: &Request) -> usize {
    weight(2 * request.raw.len())
}

#[derive(Debug, Default)]
struct Queue {
    active: Option<Rc<Job>>,
    /// In the order of their tickets.
    waiting: WaitQueue,
}

/// All queues of a worker.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    by_id: HashMap<QueueId, Queue>,
    events: VecDeque<Event>,
    handling: bool,
    len: usize,
    bytes: usize,
}

impl Queues {
    /// Requests in all queues.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns true if no request is in any queue.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the memory of all queued requests.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn enter(&mut self, id: QueueId, request: Request) {
        self.len += 1;
        self.bytes += cost(&request);
        self.by_id.entry(id).or_default().waiting.insert(request);
    }

    fn leave(&mut self, request: &Request) {
        self.len -= 1;
        self.bytes -= cost(request);
    }
}

impl Router {
    /// Takes a request of a migrating slot into its queue.
    pub(crate) fn migrate(self: &Rc<Self>, request: Request) {
        let mut slot = None;
        request.any_slot(|first| {
            slot = Some(first);
            true
        });
        let (Some(slot), Some(session)) = (slot, request.session()) else {
            return;
        };
        let id = (session.id, slot);
        self.queues.borrow_mut().enter(id, request);
        self.queue_event(Event::Turn(id));
    }

    /// Handles an event after all earlier ones.
    pub(crate) fn queue_event(self: &Rc<Self>, event: Event) {
        {
            let mut queues = self.queues.borrow_mut();
            queues.events.push_back(event);
            if std::mem::replace(&mut queues.handling, true) {
                return;
            }
        }
        loop {
            let event = self.queues.borrow_mut().events.pop_front();
            match event {
                Some(Event::Turn(id)) => self.take_turn(id),
                Some(Event::Answered {
                    job,
                    step,
                    reply,
                    outcome,
                }) => self.step_answered(&job, step, reply, outcome),
                Some(Event::Resume(job)) => self.resume(&job),
                Some(Event::Again(job, attempts)) => self.restart(&job, attempts),
                None => break,
            }
        }
        self.queues.borrow_mut().handling = false;
    }

    fn take_turn(self: &Rc<Self>, id: QueueId) {
        let request = {
            let mut queues = self.queues.borrow_mut();
            let Some(queue) = queues.by_id.get_mut(&id) else {
                return;
            };
            if queue.active.is_some() {
                return;
            }
            let Some(request) = queue.waiting.pop() else {
                queues.by_id.remove(&id);
                return;
            };
            request
        };
        self.begin(id, request);
    }

    /// Starts the request at the head of a queue, by its slot's current route.
    fn begin(self: &Rc<Self>, id: QueueId, request: Request) {
        let route = {
            let table = self.backends.table.borrow();
            let route = table.route(id.1);
            let migration = route.migration.filter(|_| !route.hold.is_held());
            route
                .master
                .zip(migration)
                .map(|(target, migration)| (migration.source, target, migration.method))
        };
        let late = self.is_late(request.since);
        let attempt = (route.is_some() && !late).then(|| request.begin_attempt());
        match (request.session().cloned(), route, attempt) {
            (_, _, Some(Err(error))) => {
                self.queues.borrow_mut().leave(&request);
                request.finish(Reply::Shared(error), Outcome::Refused);
            }
            (Some(session), Some(route), Some(Ok(()))) if !session.is_closed() => {
                let job = Job::new(self.clone(), id, session, request, route);
                let mut queues = self.queues.borrow_mut();
                queues.by_id.entry(id).or_default().active = Some(job.clone());
                drop(queues);
                let next = job.machine.borrow_mut().begin();
                return self.proceed(&job, next);
            }
            (session, _, _) => {
                self.queues.borrow_mut().leave(&request);
                if late {
                    self.fail_late(request, None);
                } else if session.is_some_and(|session| !session.is_closed()) {
                    self.dispatch(request);
                }
            }
        }
        self.queue_event(Event::Turn(id));
    }

    /// Returns true if the job's route is still the current one.
    fn is_current(&self, job: &Job) -> bool {
        let table = self.backends.table.borrow();
        let route = table.route(job.queue.1);
        let source = route.migration.map(|migration| migration.source);
        !route.hold.is_held() && route.master == Some(job.target) && source == Some(job.source)
    }

    fn proceed(self: &Rc<Self>, job: &Rc<Job>, next: Next) {
        match next {
            Next::Wait => {}
            Next::Answer(reply) => self.end_at(job, job.source, reply),
            Next::Fail(_) if !job.running.get() && !self.is_current(job) => self.restart(job, 0),
            Next::Fail(text) => {
                let reply = reply::error(&format!("ERR handle request, {text}"));
                self.end(job, reply, Outcome::Failed);
            }
            Next::Send(_) | Next::Pause(_) if !self.is_current(job) => self.restart(job, 0),
            Next::Send(steps) => {
                let runs = |step: &Step| matches!(step, Step::Wrap | Step::Run);
                job.running.set(steps.iter().any(runs));
                for step in steps {
                    self.push_step(job, step);
                }
            }
            Next::Pause(pause) => {
                self.local.counters().migrate_waits.add(1);
                job.paused.set(true);
                job.running.set(false);
                let (router, job) = (self.clone(), job.clone());
                tokio::task::spawn_local(async move {
                    tokio::time::sleep(pause).await;
                    router.local.tick();
                    router.queue_event(Event::Resume(job));
                });
            }
        }
    }

    fn push_step(self: &Rc<Self>, job: &Rc<Job>, step: Step) {
        let target = self.backends.table.borrow().address(job.target).clone();
        let Some(request) = job.request_of(step, &target) else {
            return;
        };
        let counters = self.local.counters();
        let to = match step {
            Step::Run => job.target,
            Step::Move(_) | Step::MoveWrapped(_) => {
                counters.migrate_moves.add(1);
                job.source
            }
            Step::Wrap | Step::Plain | Step::Exists => job.source,
        };
        let conn = self.backends.conn(to, request.db, request.lane);
        conn.push(&self.backends, request);
    }

    fn step_answered(self: &Rc<Self>, job: &Rc<Job>, step: Step, reply: Bytes, outcome: Outcome) {
        if job.is_retired() {
            return;
        }
        match (step, outcome) {
            (Step::Run, Outcome::Answered) => self.end_at(job, job.target, reply),
            (Step::Run, _) => self.end(job, reply, outcome),
            (_, Outcome::Answered) => {
                let next = job.machine.borrow_mut().handle_reply(step, reply);
                self.proceed(job, next);
            }
            (_, Outcome::Refused | Outcome::Failed) => self.end(job, step_error(&reply), outcome),
        }
    }

    fn resume(self: &Rc<Self>, job: &Rc<Job>) {
        if job.is_retired() {
            return;
        }
        job.paused.set(false);
        if job.session.is_closed() {
            return self.drop_queue(job.queue);
        }
        let next = job.machine.borrow_mut().resume();
        self.proceed(job, next);
    }

    /// Takes a job off its queue.
    fn detach(&self, job: &Job) -> Option<Request> {
        let request = job.retire()?;
        let mut queues = self.queues.borrow_mut();
        if let Some(queue) = queues.by_id.get_mut(&job.queue) {
            queue.active = None;
        }
        Some(request)
    }

    /// Restarts a request by the current route, ahead of the rest of its queue.
    fn restart(self: &Rc<Self>, job: &Rc<Job>, attempts: u8) {
        if let Some(mut request) = self.detach(job) {
            request.attempts = request.attempts.max(attempts);
            self.begin(job.queue, request);
        }
    }

    /// A server has run the request. Its reply may have to wait for replicas.
    fn end_at(self: &Rc<Self>, job: &Rc<Job>, server: BackendId, reply: Bytes) {
        if let Some(request) = self.detach(job) {
            self.queues.borrow_mut().leave(&request);
            self.backends.confirm(server, request, reply);
            self.queue_event(Event::Turn(job.queue));
        }
    }

    fn end(self: &Rc<Self>, job: &Rc<Job>, reply: Bytes, outcome: Outcome) {
        if let Some(request) = self.detach(job) {
            self.queues.borrow_mut().leave(&request);
            request.finish(Reply::Shared(reply), outcome);
            self.queue_event(Event::Turn(job.queue));
        }
    }

    /// Forgets a queue whose client is gone.
    fn drop_queue(&self, id: QueueId) {
        let mut queues = self.queues.borrow_mut();
        let Some(queue) = queues.by_id.remove(&id) else {
            return;
        };
        let active = queue.active.and_then(|job| job.retire());
        for request in active.iter().chain(queue.waiting.iter()) {
            queues.leave(request);
        }
    }

    /// Removes the requests without a step in progress, so that a new table can route them.
    pub(in crate::data) fn take_queues(&self) -> Vec<Request> {
        let mut queues = self.queues.borrow_mut();
        let queues = &mut *queues;
        let mut out = Vec::new();
        for queue in queues.by_id.values_mut() {
            if queue.active.as_ref().is_some_and(|job| job.paused.get()) {
                out.extend(queue.active.take().and_then(|job| job.retire()));
            }
            out.extend(queue.waiting.take_if(|_| true));
        }
        queues.by_id.retain(|_, queue| queue.active.is_some());
        for request in &out {
            queues.leave(request);
        }
        out
    }

    /// Fails the requests that have waited too long, and drops the queues of closed sessions.
    pub(in crate::data) fn sweep_queues(self: &Rc<Self>) {
        if self.queues.borrow().is_empty() {
            return;
        }
        let mut gone = Vec::new();
        let mut late = Vec::new();
        let mut late_jobs = Vec::new();
        for (id, queue) in &mut self.queues.borrow_mut().by_id {
            let closed = |request: &Request| request.session().is_none_or(|s| s.is_closed());
            let job = queue.active.as_ref();
            if job.map_or_else(
                || queue.waiting.front().is_none_or(closed),
                |job| job.session.is_closed(),
            ) {
                gone.push(*id);
                continue;
            }
            let is_late = |job: &&Rc<Job>| {
                !job.running.get() && job.since().is_some_and(|since| self.is_late(since))
            };
            late_jobs.extend(job.filter(is_late).cloned());
            late.extend(
                queue
                    .waiting
                    .take_expired(self.local.now(), self.wait_limit()),
            );
        }
        for id in gone {
            self.drop_queue(id);
        }
        for request in late {
            self.queues.borrow_mut().leave(&request);
            self.fail_late(request, None);
        }
        for job in late_jobs {
            let hindrance = job.machine.borrow().hindrance().map(str::to_owned);
            if let Some(request) = self.detach(&job) {
                self.queues.borrow_mut().leave(&request);
                self.fail_late(request, hindrance);
                self.queue_event(Event::Turn(job.queue));
            }
        }
    }

    fn fail_late(&self, request: Request, hindrance: Option<String>) {
        self.local.counters().slot_timeouts.add(1);
        let reply = hindrance.map_or(reply::KEY_MOVING, |why| {
            reply::error(&format!("ERR handle request, {why}"))
        });
        request.finish(Reply::Shared(reply), Outcome::Failed);
    }
}
