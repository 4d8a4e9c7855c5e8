//! The requests of clients, what servers answer, and what the clients get.

use codis_core::guard::cursor::Process;
use codis_core::guard::{Answer, Effect};

use crate::keyspace::Key;
use crate::wire::Server;

/// A request of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Op {
    /// Unique among all requests.
    pub id: u64,
    /// How often the proxy has sent a part of it.
    pub sent: u32,
    pub client: usize,
    pub kind: Kind,
    pub key: Key,
    /// The value to write.
    pub write: Option<u64>,
}

/// The command of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Reads or writes a key that only this client uses.
    Own,
    /// Reads a shared key, and caches it.
    Get,
    /// Raises the value of a shared key.
    Set,
    /// `GET k; SET k`. The write has the next id.
    Pipeline,
    /// Adds a job to a queue.
    Push,
    /// `BLPOP`.
    Pop,
    /// `BLMOVE`.
    Claim,
    /// Publishes its id.
    Publish,
    /// A transaction that writes, and calls a script with its text.
    Eval(usize),
    /// The same with the script's hash only.
    EvalSha(usize),
    /// `SSCAN` from a cursor.
    Scan(u64),
}

impl Op {
    /// What it does at a server.
    pub(crate) const fn effect(self) -> Effect {
        match (self.kind, self.write) {
            (Kind::Pop, _) => Effect::Pop,
            (Kind::Claim, _) => Effect::Claim,
            (Kind::Publish, _) => Effect::Relay,
            (_, Some(_)) => Effect::Write,
            (_, None) => Effect::Read,
        }
    }

    /// Returns true if its client waits for an element.
    pub(crate) const fn blocks(self) -> bool {
        matches!(self.kind, Kind::Pop | Kind::Claim)
    }
}

/// What a proxy sends to a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Leg {
    /// Move the key from here to that group.
    Tag { to: Server },
    /// Ask whether the queue has a job or the server has the script, and for the run id.
    Inspect,
    /// Run the request.
    Run,
    /// Run it on a connection to this process only.
    Bound(Process),
}

/// The reply of a server that has executed a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Found {
    /// The value of the key afterwards, a job, or an element.
    pub value: Option<u64>,
    /// The cursor with which a scan continues.
    pub cursor: u64,
    pub process: Process,
}

impl Found {
    /// Its class for the product's rules.
    pub(crate) const fn answer(self) -> Answer {
        match self.value {
            Some(_) => Answer::Value,
            None => Answer::Null,
        }
    }
}

/// What a client gets for its request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    /// The value now.
    Done(Option<u64>),
    /// A value that was read without a lease, or popped without a confirmation.
    Unconfirmed(Option<u64>),
    /// An element, and the next cursor.
    Scanned(Option<u64>, u64),
    /// The request has changed nothing.
    Failed,
    /// The request may have been executed, or may still be.
    Unknown,
}
