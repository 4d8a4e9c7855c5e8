//! `SCRIPT` commands, which every master runs, with one reply for all of them.
//!
//! One unreachable server must not keep a lock or a job queue from working with the others: it gets
//! the scripts when it is back. Only `FLUSH` has to reach every master.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use codis_core::command::Script;
use codis_core::resp::{Limits, Value};

use super::dispatch::{Head, Rejection, Router, fail_removed};
use crate::data::backend::conn::Conn;
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::{Caller, Composite, Origin, Request};
use crate::data::session::Session;
use crate::data::shared::Shared;
use crate::data::shared::pubsub::Question;
use crate::data::shared::scripts::loaded_name;

/// An admitted broadcast that has not been sent yet.
#[derive(Debug)]
pub(crate) struct Recipients {
    script: Script,
    masters: Vec<Rc<Conn>>,
    /// The requests wait for servers that are down.
    is_patient: bool,
}

impl Recipients {
    /// Admits a broadcast if every master that must run it has room.
    pub(crate) fn admit(
        router: &Router,
        session: &Rc<Session>,
        head: Head,
        script: Script,
    ) -> Result<Self, Rejection> {
        let mut masters = router.backends.masters(head.db, head.lane);
        let is_patient = script == Script::Flush || masters.iter().all(|conn| conn.is_down());
        masters.retain(|conn| is_patient || !conn.is_down());
        if masters.is_empty() {
            return Err(Rejection::failed(reply::SLOT_NOT_READY));
        }
        if masters.iter().any(|conn| conn.is_full(session)) {
            return Err(Rejection::NoRoom);
        }
        Ok(Self {
            script,
            masters,
            is_patient,
        })
    }

    /// Sends copies of an internal `request`. `text` is the script of a `LOAD`.
    pub(crate) fn send(self, router: &Router, caller: Caller, request: &Request, text: Bytes) {
        let backends = &router.backends;
        if self.script == Script::Flush {
            backends.shared.scripts.clear();
            (backends.shared.scripts.wanted).send_modify(|it| it.flushes += 1);
        }
        if self.script != Script::Exists {
            // The later reads of the client follow on these connections. The reply is dropped.
            for replica in backends.live_replicas() {
                replica.push(backends, request.clone());
            }
        }
        let whole = Rc::new(Broadcast {
            caller,
            script: self.script,
            text,
            began: request.since,
            shared: backends.shared.clone(),
            merged: RefCell::new(MergedReply {
                open: self.masters.len() + usize::from(self.script == Script::Flush),
                reply: None,
                error: None,
                has_changed: self.script == Script::Flush,
            }),
        });
        if self.script == Script::Flush {
            tokio::task::spawn_local(whole.clone().flush_other_proxies());
        }
        for master in self.masters {
            let copy = Request {
                origin: Origin::Composite(whole.clone(), 0),
                is_patient: self.is_patient,
                ..request.clone()
            };
            master.push(backends, copy);
        }
    }
}

/// A broadcast in progress.
#[derive(Debug)]
struct Broadcast {
    caller: Caller,
    script: Script,
    text: Bytes,
    began: u64,
    shared: Arc<Shared>,
    merged: RefCell<MergedReply>,
}

/// The replies so far.
#[derive(Debug)]
struct MergedReply {
    /// The number of outstanding replies.
    open: usize,
    reply: Option<Bytes>,
    /// The error of a server, or else that of a connection.
    error: Option<(Bytes, Outcome)>,
    /// The replicas must follow a change before the client gets its reply.
    has_changed: bool,
}

impl Composite for Broadcast {
    fn session(&self) -> &Rc<Session> {
        &self.caller.session
    }

    fn on_reply(
        &self,
        _: u32,
        request: &Request,
        backend: &str,
        reply: Reply<'_>,
        outcome: Outcome,
    ) {
        if let Some(took) = self.merge(reply, outcome) {
            self.session()
                .note_time(Some(took), request.since, &request.raw, backend);
        }
    }

    fn dispatch(self: Rc<Self>, _: u32, request: Request) {
        fail_removed(request);
    }

    fn is_routed(&self) -> bool {
        false
    }
}

impl Broadcast {
    /// Clears the caches of the other proxies, which would load the scripts again. A paused one
    /// does that when it resumes.
    async fn flush_other_proxies(self: Rc<Self>) {
        if let Err(error) = self.shared.pubsub.ask(Question::FlushScripts).await {
            // Servers that forbid pub/sub must not make the command fail.
            let error = String::from_utf8_lossy(&error);
            tracing::warn!(
                error = error.trim(),
                "cannot flush the scripts of other proxies"
            );
        }
        self.merge(Reply::Shared(reply::OK), Outcome::Answered);
    }

    /// Adds the reply of one server. After the last one, returns how long the command took.
    fn merge(&self, reply: Reply<'_>, outcome: Outcome) -> Option<u64> {
        let mut merged = self.merged.borrow_mut();
        let reply = reply.into_bytes();
        merged.open -= 1;
        if outcome == Outcome::Answered && !reply.starts_with(b"-") {
            let before = merged.reply.take();
            let is_first_load = self.script == Script::Load && before.is_none();
            merged.has_changed |= is_first_load && self.keep(&reply);
            merged.reply = Some(self.join(before, reply));
        } else if merged
            .error
            .as_ref()
            .is_none_or(|(_, worst)| outcome < *worst)
        {
            merged.error = Some((reply, outcome));
        }
        if merged.open > 0 {
            return None;
        }
        let (reply, error) = (merged.reply.take(), merged.error.take());
        let has_changed = merged.has_changed;
        drop(merged);
        let (reply, outcome) = match (reply, error) {
            (Some(reply), error) if error.is_none() || self.script != Script::Flush => {
                (reply, Outcome::Answered)
            }
            (_, Some(error)) => error,
            (_, None) => return None,
        };
        let (session, place) = (self.session().clone(), self.caller.place);
        if !has_changed {
            return session.complete(place, Reply::Shared(reply), outcome);
        }
        tokio::task::spawn_local(async move {
            session.local.shared.scripts.until_copied().await;
            session.local.tick();
            session.complete(place, Reply::Shared(reply), outcome);
        });
        Some(self.session().local.now().saturating_sub(self.began))
    }

    /// Keeps the script that a server has accepted with `reply`. Returns true if it is new.
    fn keep(&self, reply: &[u8]) -> bool {
        let Some(name) = loaded_name(reply) else {
            return false;
        };
        let is_new = self.shared.scripts.find_loaded(&name).is_none();
        self.shared.scripts.keep(&name, self.text.clone());
        self.shared.pubsub.activate();
        is_new
    }

    fn join(&self, before: Option<Bytes>, reply: Bytes) -> Bytes {
        match (self.script, before) {
            (Script::Exists, Some(before)) => both(&before, &reply).unwrap_or(before),
            (_, None) => reply,
            (Script::Load | Script::Flush, Some(before)) => before,
        }
    }
}

/// Merges two replies to `SCRIPT EXISTS`: a script exists only if both servers have it.
fn both(one: &[u8], other: &[u8]) -> Option<Bytes> {
    let read = |reply| Value::parse(reply, &Limits::default()).ok()?;
    let ((one, _), (other, _)) = (read(one)?, read(other)?);
    let pairs = one.as_array()?.iter().zip(other.as_array()?);
    let least = |(one, other): (&Value, &Value)| Some(one.as_int()?.min(other.as_int()?));
    let both: Vec<i64> = pairs.map(least).collect::<Option<_>>()?;
    Some(Value::array(both.into_iter().map(Value::Integer)).to_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_exists_where_both_have_it() {
        let joined = both(b"*3\r\n:1\r\n:0\r\n:1\r\n", b"*3\r\n:1\r\n:1\r\n:0\r\n");
        assert_eq!(joined.unwrap(), "*3\r\n:1\r\n:0\r\n:0\r\n");
        assert_eq!(both(b"*1\r\n:1\r\n", b"+OK\r\n"), None);
    }
}
