//! `SCRIPT`: commands that every master runs, with one reply for all of them.
//!
//! A server that cannot be reached is no reason to keep a lock or a job queue from working with the
//! others: it gets the scripts when it is back. Only `FLUSH` has to reach every master.

use std::cell::RefCell;
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use codis_core::command::{Args, Command, Script};
use codis_core::resp::{Limits, Value, encode_command};

use crate::data::backend::conn::Conn;
use crate::data::backend::lane::Lane;
use crate::data::client::io::Io;
use crate::data::commands::Head;
use crate::data::reply::{self, Reply};
use crate::data::request::{Origin, Outcome, Request};
use crate::data::session::Session;
use crate::data::shared::scripts::{Name, SCRIPTS_BYTES_MAX};
use crate::data::worker::{Shared, Worker};
use crate::route::BackendId;

/// A command that several servers run, and the place in its session that waits for one reply.
#[derive(Debug)]
pub struct Everywhere {
    /// Whose it is.
    pub session: Rc<Session>,
    place: u64,
    script: Script,
    /// It waits for servers that are down.
    pub(crate) waits: bool,
    /// What `LOAD` loads.
    text: Bytes,
    shared: Arc<Shared>,
    merged: RefCell<MergedReply>,
}

/// What the servers have said so far.
#[derive(Debug)]
struct MergedReply {
    /// Replies that lack.
    open: usize,
    reply: Option<Bytes>,
    /// The error of a server, or that of a connection if no server gave one.
    error: Option<(Bytes, Outcome)>,
}

impl Everywhere {
    /// Takes the reply of one server. Gives how long the command took when it was the last one.
    pub(crate) fn answer(&self, reply: Reply<'_>, outcome: Outcome) -> Option<u64> {
        let mut merged = self.merged.borrow_mut();
        let reply = reply.into_bytes();
        merged.open -= 1;
        if outcome == Outcome::Answered && !reply.starts_with(b"-") {
            let before = merged.reply.take();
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
        drop(merged);
        let (reply, outcome) = match (reply, error) {
            (Some(reply), error) if error.is_none() || self.script != Script::Flush => {
                (reply, Outcome::Answered)
            }
            (_, Some(error)) => error,
            (_, None) => return None,
        };
        self.session
            .complete(self.place, Reply::Shared(reply), outcome)
    }

    fn join(&self, before: Option<Bytes>, reply: Bytes) -> Bytes {
        match (self.script, before) {
            (Script::Load, None) => {
                let name = reply
                    .strip_prefix(b"$40\r\n")
                    .and_then(|name| name.get(..40));
                if let Some(name) = name {
                    self.shared.scripts.keep(name, self.text.clone());
                }
                reply
            }
            (Script::Exists, Some(before)) => both(&before, &reply).unwrap_or(before),
            (Script::Exists | Script::Flush, None) => reply,
            (Script::Load | Script::Flush, Some(before)) => before,
        }
    }
}

/// Which scripts two servers have, by the replies of each to `SCRIPT EXISTS`.
fn both(one: &[u8], other: &[u8]) -> Option<Bytes> {
    let read = |reply| Value::parse(reply, &Limits::default()).ok()?;
    let ((one, _), (other, _)) = (read(one)?, read(other)?);
    let pairs = one.as_array()?.iter().zip(other.as_array()?);
    let least = |(one, other): (&Value, &Value)| Some(one.as_int()?.min(other.as_int()?));
    let both: Vec<i64> = pairs.map(least).collect::<Option<_>>()?;
    Some(Value::array(both.into_iter().map(Value::Integer)).to_bytes())
}

impl Io {
    /// Has every master run a sub-command of `SCRIPT`. Gives `false`, and takes nothing, when there
    /// is no room for it.
    pub(crate) fn run_everywhere(&mut self, head: Head, script: Script, command: Command) -> bool {
        if !command.takes(self.count()) {
            let part = self.arg_text(1).to_ascii_lowercase();
            let reply = reply::wrong_arguments(&format!("script|{part}"));
            self.answer(head, reply, Outcome::Answered);
            return true;
        }
        if script == Script::Load && self.get(2).len() > SCRIPTS_BYTES_MAX {
            self.answer(head, reply::SCRIPT_TOO_LARGE, Outcome::Refused);
            return true;
        }
        let mut asked = self.worker.masters(self.db, self.lane());
        let waits = script == Script::Flush || asked.iter().all(|conn| conn.is_down());
        asked.retain(|conn| waits || !conn.is_down());
        if asked.is_empty() {
            self.answer(head, reply::SLOT_NOT_READY, Outcome::Failed);
            return true;
        }
        if asked.iter().any(|conn| conn.is_full(&self.session)) {
            return false;
        }
        let text = match script {
            Script::Load => Bytes::copy_from_slice(self.get(2)),
            Script::Exists | Script::Flush => Bytes::new(),
        };
        if script == Script::Flush {
            self.worker.shared.scripts.clear();
        }
        let raw = self.take_raw(head.len);
        let request = self.request(head, raw, None);
        let Origin::Session(session, place) = request.origin.clone() else {
            return true;
        };
        let merged = MergedReply {
            open: asked.len(),
            reply: None,
            error: None,
        };
        let whole = Rc::new(Everywhere {
            session,
            place,
            script,
            waits,
            text,
            shared: self.worker.shared.clone(),
            merged: merged.into(),
        });
        let of = |origin| Request {
            origin,
            ..request.clone()
        };
        if script != Script::Exists {
            // One of them may be master next. Nobody waits for it.
            for replica in self.worker.live_replicas() {
                replica.push(&self.worker, of(Origin::Probe));
            }
        }
        for conn in asked {
            conn.push(&self.worker, of(Origin::Everywhere(whole.clone())));
        }
        true
    }
}

impl Worker {
    /// The connections to all masters, for a database and a lane.
    fn masters(self: &Rc<Self>, db: u16, lane: Lane) -> Vec<Rc<Conn>> {
        let table = self.table.borrow().clone();
        let all = (0..table.addresses.len() as u32).map(BackendId);
        let masters = all.filter(|backend| table.is_master(*backend));
        masters
            .map(|backend| self.conn(backend, db, lane))
            .collect()
    }

    /// A connection that is up to each replica that has one.
    fn live_replicas(&self) -> Vec<Rc<Conn>> {
        let mut live = self.conns();
        live.retain(|conn| conn.is_up() && !self.is_master(conn.backend));
        live.dedup_by_key(|conn| conn.backend);
        live
    }

    /// Connects to masters that were not used yet when there are scripts to bring them: another
    /// proxy may have clients that call these. The first worker does it for all.
    pub(crate) fn bring_scripts(self: &Rc<Self>) {
        let is_first = std::ptr::eq(self.port(), &*self.shared.ports[0]);
        if is_first && !self.shared.scripts.is_empty() {
            for master in self.masters(0, Lane::default()) {
                master.want();
            }
        }
    }

    /// Loads the script that a request calls on the server that lacks it, once for all that call
    /// it. Gives `false` when it is not known, or was loaded there for this request already.
    pub(crate) fn bring_script(&self, conn: &Conn, request: &mut Request) -> bool {
        let called = called_script(&request.raw);
        let script = called.and_then(|name| self.shared.scripts.find(name));
        let Some((name, text)) = script.filter(|_| request.attempts == 0) else {
            return false;
        };
        request.attempts += 1;
        if conn.bringing.borrow_mut().insert(name) {
            let bringing = Bringing {
                name,
                all: conn.bringing.clone(),
            };
            let load = Request {
                origin: Origin::Script(bringing.into()),
                ..Request::unasked(load(&text).into(), self.local.now())
            };
            conn.push(self, load);
        }
        true
    }
}

/// A script on its way to a server, until that has answered or is lost.
#[derive(Debug)]
pub struct Bringing {
    name: Name,
    all: Rc<RefCell<HashSet<Name>>>,
}

impl Drop for Bringing {
    fn drop(&mut self) {
        self.all.borrow_mut().remove(&self.name);
    }
}

/// The request that loads a script.
pub(crate) fn load(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + 64);
    encode_command(&mut out, &[&b"SCRIPT"[..], b"LOAD", text]);
    out
}

/// The name that `EVALSHA` gives, in a request of the proxy's own writing or a client's.
fn called_script(raw: &[u8]) -> Option<&[u8]> {
    let mut scanner = codis_core::resp::RequestScanner::new(Limits::default());
    scanner.scan(raw).ok()??;
    let [command, name, ..] = scanner.args() else {
        return None;
    };
    let command = &raw[command.clone()];
    let calls = |name: &&[u8]| command.eq_ignore_ascii_case(name);
    let calls = [&b"EVALSHA"[..], b"EVALSHA_RO"].iter().any(calls);
    calls.then(|| &raw[name.clone()])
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

    #[test]
    fn the_name_of_a_script_is_found_in_a_call() {
        let called = |words: &[&str]| {
            let mut raw = Vec::new();
            encode_command(&mut raw, words);
            called_script(&raw).map(<[u8]>::to_vec)
        };
        assert_eq!(called(&["evalsha", "ab", "0"]).unwrap(), b"ab");
        assert_eq!(called(&["EVALSHA_RO", "ab", "0"]).unwrap(), b"ab");
        assert_eq!(called(&["EVAL", "ab", "0"]), None);
        assert_eq!(called(&["EVALSHA"]), None);
    }
}
