//! What a session reports of its requests: slow ones, errors, and those that need one group.

use super::Session;
use crate::data::reply::{self, ABORTED, Reply};
use crate::data::stats::census::Client;
use crate::data::stats::slow::{Sample, SlowRequest};

impl Session {
    /// Adds a request to the slow log if it took long enough. If its place in the ring was gone,
    /// the time since it began to wait is used.
    pub(crate) fn note_time(&self, took: Option<u64>, since: u64, raw: &[u8], backend: &str) {
        let micros = took.unwrap_or_else(|| self.local.now().saturating_sub(since));
        if self.local.is_slow(micros) {
            self.note_slow(micros, raw, backend);
        }
    }

    #[cold]
    fn note_slow(&self, micros: u64, raw: &[u8], backend: &str) {
        let sample = Sample {
            ended: self.local.now(),
            micros,
            bytes: raw.len() + self.mean_reply_bytes(),
        };
        // With a threshold of 0, the operator wants to see every request.
        if !self.local.is_slow(0) && !self.local.shared.stalls.admit(backend, raw, sample) {
            return self.local.slow().skip();
        }
        let name = self.name.borrow();
        let request = SlowRequest {
            micros,
            client: self.peer_text.get_or_init(|| self.peer().into()),
            name: name.as_deref().unwrap_or_default(),
            backend,
        };
        self.local.slow().add(raw, request);
    }

    /// Counts an error of the proxy. If it advises a pinned database, it gets the number of one.
    #[cold]
    pub(super) fn own_error<'a>(&self, error: Reply<'a>) -> Reply<'a> {
        let shared = &self.local.shared;
        shared.own_counts.note_reply(error.bytes());
        let named = reply::name_database(error.bytes(), &shared.table.load().pins);
        named.map_or(error, Reply::Shared)
    }

    #[cold]
    pub(super) fn note_error(&self, command: u16, error: &[u8]) {
        let cause = error.strip_prefix(ABORTED.as_bytes());
        if cause.unwrap_or(&error[1..]).starts_with(b"CROSSSLOT") {
            let client = self.client(&[]).to_string();
            self.local.shared.cross_slot.add(command, client);
        }
    }

    /// Returns the client's host and its name, or else the name of its `library`.
    pub(crate) fn client(&self, library: &[u8]) -> Client {
        let name = self.name.borrow();
        Client::new(
            self.peer.map(|it| it.ip()),
            name.as_deref().unwrap_or(library),
        )
    }
}
