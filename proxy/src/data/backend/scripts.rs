//! Loads the scripts of clients on servers that lack them.

mod replicas;
mod search;

use std::cell::{RefCell, RefMut};
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use codis_core::resp::{Limits, encode_command};

use super::conn::Conn;
use super::pool::Backends;
use crate::data::request::{Lane, Origin, Outcome, ReplyHandler, Request};
use crate::data::shared::Shared;
use crate::data::shared::scripts::{Name, SEEN_MAX, parse_name};

/// The scripts that a worker has handled, so that a repeated call takes neither a lock nor a SHA-1.
#[derive(Debug, Default)]
pub(super) struct KnownScripts {
    generation: u64,
    /// Texts that the shared cache has.
    texts: Vec<Bytes>,
    /// Names for which nothing has to be sent.
    names: HashSet<Name>,
    /// Names whose text the other proxies have been asked for.
    asked: HashSet<Name>,
}

impl Backends {
    fn known_scripts(&self) -> RefMut<'_, KnownScripts> {
        let mut known = self.known_scripts.borrow_mut();
        let generation = self.shared.scripts.generation();
        let sizes = [known.texts.len(), known.names.len(), known.asked.len()];
        if known.generation != generation || sizes.iter().any(|len| *len > SEEN_MAX) {
            *known = KnownScripts {
                generation,
                ..KnownScripts::default()
            };
        }
        known
    }

    /// Keeps the script of an `EVAL`.
    pub(crate) fn see_script(&self, text: &[u8]) {
        let mut known = self.known_scripts();
        if !known.texts.iter().any(|it| it == text) {
            known.texts.extend(self.shared.scripts.see(text));
            self.shared.pubsub.activate();
        }
    }

    /// Loads a script on all masters if it was only seen in an `EVAL`. Requests that a session
    /// sends afterwards follow on the same connections.
    pub(crate) fn spread_seen_script(self: &Rc<Self>, name: &[u8], db: u16, lane: Lane) {
        let name = parse_name(name).filter(|name| self.known_scripts().names.insert(*name));
        let Some(name) = name.filter(|it| self.shared.scripts.find_loaded(it).is_none()) else {
            return;
        };
        let Some(text) = self.shared.scripts.find_seen(&name) else {
            // Proxies that restart one after the other would lose all texts otherwise.
            return self.learn_script(name);
        };
        let shared = self.shared.clone();
        let request = Request {
            origin: Origin::Internal(Some(Rc::new(SeenScript { name, shared }))),
            is_patient: false,
            ..Request::internal(load(&text).into(), self.local.now())
        };
        for master in self.masters(db, lane).iter().filter(|it| !it.is_down()) {
            master.push(self, request.clone());
        }
    }

    /// Connects to unused masters, which loads the scripts there: clients of another proxy may call
    /// them. The first worker does this for all.
    pub(super) fn spread_scripts(self: &Rc<Self>) {
        let is_first = Arc::ptr_eq(&self.local.port, &self.shared.ports[0]);
        if is_first && !self.shared.scripts.is_empty() {
            for master in self.masters(0, Lane::default()) {
                master.want();
            }
        }
    }

    /// Loads the script that a request calls, once for all requests that call it. Returns false if
    /// the request is not to be retried, because the script was already loaded for it.
    pub(super) fn load_script(self: &Rc<Self>, conn: &Conn, request: &mut Request) -> bool {
        let Some(called) = called_script(&request.raw).filter(|_| request.attempts == 0) else {
            return false;
        };
        let Some((name, text)) = self.shared.scripts.find(called) else {
            let name = Name::try_from(called.to_ascii_lowercase());
            return name.is_ok_and(|name| self.search_script(name));
        };
        request.attempts += 1;
        conn.has_missed_script.set(true);
        if conn.loading_scripts.borrow_mut().insert(name) {
            let all = conn.loading_scripts.clone();
            let load = Request {
                origin: Origin::Internal(Some(Rc::new(PendingLoad { name, all }))),
                ..Request::internal(load(&text).into(), self.local.now())
            };
            conn.push(self, load);
        }
        true
    }

    /// Queues the calls that have missed a script before all others, once it is loaded. The link
    /// has sent no request of a client since the first of them was refused.
    #[inline]
    pub(super) fn repeat_after_load(&self, conn: &Conn) {
        if conn.has_missed_script.get() && conn.loading_scripts.borrow().is_empty() {
            conn.has_missed_script.set(false);
            let calls = self.take_refused_by(conn);
            self.local.counters().retries.add(calls.len() as u64);
            let mut state = conn.state.borrow_mut();
            state.release_backlog();
            state.release_unleased();
            for call in calls.into_iter().rev() {
                state.queue.push_front(call);
            }
        }
    }
}

/// Counts a seen script as loaded once a server has accepted it.
#[derive(Debug)]
struct SeenScript {
    name: Name,
    shared: Arc<Shared>,
}

impl ReplyHandler for SeenScript {
    fn on_reply(&self, reply: &[u8], _: Outcome) {
        if reply.starts_with(b"$") {
            self.shared.scripts.keep_seen(&self.name);
        }
    }
}

/// Marks a script as being loaded for as long as its request exists.
#[derive(Debug)]
struct PendingLoad {
    name: Name,
    all: Rc<RefCell<HashSet<Name>>>,
}

impl ReplyHandler for PendingLoad {
    fn on_reply(&self, _: &[u8], _: Outcome) {}
}

impl Drop for PendingLoad {
    fn drop(&mut self) {
        self.all.borrow_mut().remove(&self.name);
    }
}

/// Returns the request that loads a script.
pub(crate) fn load(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + 64);
    encode_command(&mut out, &[&b"SCRIPT"[..], b"LOAD", text]);
    out
}

/// Returns the name of the script that an `EVALSHA` request calls.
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
