//! Commands that take several steps, written as async functions.
//!
//! A [`Job`] is a barrier: it starts when the earlier requests of its client are answered, and
//! later ones wait for it. So it may use any connection without changing the order of the client's
//! commands. It sends its requests through a [`Task`].

pub(crate) mod across;
mod awaited;
mod binding;
pub(crate) mod blocking;
pub(crate) mod keyspace;
pub(crate) mod messages;
pub(crate) mod others;
mod streams;
mod task;
pub(crate) mod tracking;
pub(crate) mod transaction;

use std::cell::Cell;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::resp::ReplyScanner;

pub(crate) use self::awaited::{Order, To};
use self::binding::{Binding, rebinding};
pub(crate) use self::task::Task;
use crate::data::backend::link::REPLY_LIMITS;
use crate::data::reply::{Failure, Outcome, Reply};
pub(crate) use crate::data::request::raw::encode;
use crate::data::request::{Caller, Lane};
use crate::data::routing::dispatch::Router;

/// A reply, which may be an error of a server, or an error of the proxy.
pub(crate) type Answer = Result<Bytes, Failure>;

type Steps = Pin<Box<dyn Future<Output = Answer>>>;

/// A command that has not started yet.
pub(crate) struct Job(Box<dyn FnOnce(Task) -> Steps>);

/// What a job changes in the state of its client. The client applies it after the job.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub db: Cell<Option<u16>>,
    /// A `WAIT` has confirmed the earlier writes, or has reported that they may be lost.
    pub forgets_writes: Cell<bool>,
    /// `CLIENT NO-TOUCH ON` has succeeded.
    pub stops_touching: Cell<bool>,
    /// Its writes that may have run. After one, the job finishes even if its client has left.
    pub writes_sent: Cell<u32>,
    /// The session closes after the reply.
    pub closes: Cell<bool>,
}

impl Job {
    pub(crate) fn new<F>(steps: impl FnOnce(Task) -> F + 'static) -> Self
    where
        F: Future<Output = Answer> + 'static,
    {
        Self(Box::new(|task| Box::pin(steps(task))))
    }

    /// Returns the same job, which keeps `value` until it ends.
    pub(crate) fn holding<T: 'static>(self, value: T) -> Self {
        Self::new(move |task| {
            let steps = (self.0)(task);
            async move {
                let answer = steps.await;
                drop(value);
                answer
            }
        })
    }

    /// Runs the job to its end, even if the client disconnects. `raw` is for the slow log.
    pub(crate) fn start(
        self,
        router: Rc<Router>,
        caller: Caller,
        (db, lane): (u16, Lane),
        raw: Bytes,
    ) -> Rc<Changes> {
        let mut task = Task::new(router.clone(), caller.session.clone(), db, lane);
        task.place = Some(caller.place);
        let changes = task.changes.clone();
        let (steps, own) = ((self.0)(task), changes.clone());
        router.jobs.set(router.jobs.get() + 1);
        tokio::task::spawn_local(async move {
            let (reply, outcome) = match steps.await {
                Ok(reply) => (reply, Outcome::Answered),
                Err(Failure(reply, outcome)) => (reply, outcome),
            };
            router.jobs.set(router.jobs.get() - 1);
            router.local.tick();
            let session = &caller.session;
            if own.closes.get() {
                return session.complete_last(caller.place, Reply::Shared(reply));
            }
            let took = session.complete(caller.place, Reply::Shared(reply), outcome);
            session.note_time(took, router.local.now(), &raw, "");
        });
        changes
    }
}

/// Returns the elements of an array reply without decoding them; `None` for any other reply.
pub(crate) fn elements(reply: &Bytes) -> Option<Vec<Bytes>> {
    let header = reply
        .strip_prefix(b"*")
        .filter(|it| !it.starts_with(b"-"))?;
    let mut rest = reply.slice(header.iter().position(|byte| *byte == b'\n')? + 2..);
    let mut scanner = ReplyScanner::new(REPLY_LIMITS);
    let mut all = Vec::new();
    while !rest.is_empty() {
        all.push(rest.split_to(scanner.scan(&rest).ok()??));
        scanner.reset();
    }
    Some(all)
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Job")
    }
}

#[cfg(test)]
impl PartialEq for Job {
    fn eq(&self, _: &Self) -> bool {
        false
    }
}
