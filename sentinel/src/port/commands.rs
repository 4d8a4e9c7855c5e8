//! The commands of a sentinel.
//!
//! [`local`] answers commands that concern only a session. The others run here, in the event loop,
//! with access to the machine. A handler changes the machine and returns what the reply waits for
//! ([`Outcome`]); the loop does the waiting.

use std::collections::BTreeMap;

use bytes::Bytes;
use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::resp::Value;
use codis_core::time::Time;
use codis_sentinel_proto::Machine;
use codis_sentinel_proto::hello::{CHANNEL, Hello};
use codis_sentinel_proto::ids::SentinelId;

use super::render::bulk;
use super::{Answer, Request, Shared, table};
use crate::conf::{Globals, Server};
use crate::history::History;
use crate::infos::Infos;
use crate::links::pubsub::foreign_hello;
use crate::process::Process;
use crate::pubsub::{Hub, Kind, SessionId};
use crate::scripts::Scripts;
use crate::simulate::Simulated;

mod about;
pub(crate) mod acl;
mod auth;
mod candidates;
mod client;
mod config;
mod debug;
mod hello;
mod history;
mod info;
mod lease;
pub(crate) mod local;
mod masters;
mod monitor;
mod queries;
mod sentinel;
mod set;

pub(crate) use lease::Standing;
pub(crate) use queries::quorum_verdict;

/// The state that handlers use.
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Context<'a> {
    /// The time of the request.
    pub now: Time,
    pub machine: &'a mut Machine,
    /// The settings that apply to no particular master.
    pub globals: &'a mut Globals,
    /// The server directives, as they are written to the operator's file.
    pub server: &'a mut Server,
    /// The subscribers.
    pub hub: &'a mut Hub,
    /// The lease claims that are repeated for each session.
    pub standing: &'a mut BTreeMap<SessionId, Standing>,
    pub scripts: &'a mut Scripts,
    /// The last INFO of each server.
    pub infos: &'a Infos,
    /// The last failovers.
    pub history: &'a History,
    /// The failures to simulate.
    pub simulated: &'a mut Simulated,
    /// The state that sessions share.
    pub shared: &'a Shared,
    /// Facts about the process.
    pub process: &'a Process,
    /// Since when the machine is in TILT.
    pub tilt_since: Option<Time>,
    /// How often it has entered TILT.
    pub tilts: u64,
    /// The request was already deferred once, for fresh INFO.
    pub is_retry: bool,
}

impl Context<'_> {
    /// Passes the announced address from the settings to the machine.
    fn announce(&mut self) {
        let port = match self.globals.announce_port {
            0 => self.process.port_of_links,
            port => port,
        };
        let ip = self.globals.announce_ip.clone();
        self.machine.announce(self.now, ip, port);
        self.machine.set_names(self.now, self.globals.names());
    }

    /// Returns the seconds spent in TILT, or -1 outside TILT.
    fn tilt_seconds(&self) -> i64 {
        self.tilt_since.map_or(-1, |since| {
            i64::try_from(self.now.since(since).as_secs()).unwrap_or(i64::MAX)
        })
    }
}

/// The error for a host that cannot be resolved.
pub(crate) const NO_SUCH_HOST: &str = "ERR Invalid IP address or hostname specified";

/// The result of a handler.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) enum Outcome {
    /// Reply immediately.
    Answer(Answer),
    /// Reply once the machine's last snapshot is on disk.
    Durable(Value),
    /// Reply with the machine's opinion of a master.
    Asked {
        /// The master's address.
        master: Addr,
        /// The peer's epoch.
        epoch: Epoch,
        /// The candidate that requests the vote.
        candidate: Option<SentinelId>,
    },
    /// Pass the hello to the machine, and reply 1.
    Hello(Option<Hello>),
    /// Retry once this name is resolved, or reply [`NO_SUCH_HOST`] if that fails.
    Resolve { host: String },
    /// Retry once the master's servers have sent fresh INFO: the refusal may be based on stale
    /// data.
    RefreshInfo {
        master: String,
        /// The replica to wait for; all of them if `None`.
        to: Option<Addr>,
    },
    /// Shut down.
    Shutdown,
}

impl From<Value> for Outcome {
    fn from(value: Value) -> Self {
        Self::Answer(value.into())
    }
}

impl Outcome {
    /// Returns an error reply; `text` starts with the error code.
    fn error(text: impl Into<String>) -> Self {
        Value::error(text.into().into_bytes()).into()
    }
}

/// Executes a request.
pub(crate) fn run(context: &mut Context<'_>, request: &Request) -> Outcome {
    let args = &request.args;
    let Some(name) = args.first() else {
        return Outcome::error("ERR empty command");
    };
    match name.to_ascii_lowercase().as_slice() {
        b"acl" => acl::change::run(context, request),
        b"sentinel" => sentinel::run(context, request),
        b"info" => Value::bulk(info::text(context, &args[1..]).into_bytes()).into(),
        b"role" => {
            let names = context.machine.master_names().into_iter().map(bulk);
            Value::array([Value::bulk("sentinel"), Value::array(names)]).into()
        }
        b"publish" => publish(context, args),
        b"subscribe" => subscribe(context, request, Kind::Channels),
        b"psubscribe" => subscribe(context, request, Kind::Patterns),
        b"unsubscribe" => unsubscribe(context, request, Kind::Channels),
        b"punsubscribe" => unsubscribe(context, request, Kind::Patterns),
        b"shutdown" => shutdown(&args[1..]),
        _ => Value::error(table::unknown(args).into_bytes()).into(),
    }
}

/// `SHUTDOWN`. Nothing is saved or waited for, so its options are only validated.
fn shutdown(options: &[Bytes]) -> Outcome {
    let words: Vec<String> = options
        .iter()
        .map(|o| text(o).to_ascii_lowercase())
        .collect();
    let has = |word: &str| words.iter().any(|w| w == word);
    let known = |w: &String| matches!(w.as_str(), "save" | "nosave" | "now" | "force" | "abort");
    let contradicts =
        has("save") && has("nosave") || has("abort") && words.iter().any(|w| w != "abort");
    if contradicts || !words.iter().all(known) {
        return Outcome::error("ERR syntax error");
    }
    if has("abort") {
        return Outcome::error("ERR No shutdown in progress.");
    }
    Outcome::Shutdown
}

fn publish(context: &Context<'_>, args: &[Bytes]) -> Outcome {
    let [_, channel, payload] = args else {
        return Outcome::error("ERR wrong number of arguments for 'publish' command");
    };
    if channel != CHANNEL.as_bytes() {
        return Outcome::error("ERR Only HELLO messages are accepted by Sentinel instances.");
    }
    let hello = std::str::from_utf8(payload).ok().and_then(|payload| {
        let names = context.globals.resolve_hostnames;
        foreign_hello(payload, &context.process.myid, names)
    });
    Outcome::Hello(hello)
}

fn subscribe(context: &mut Context<'_>, request: &Request, kind: Kind) -> Outcome {
    let names = &request.args[1..];
    let values = context
        .hub
        .subscribe(request.session, &request.outbox, kind, names);
    subscribed(context, request, values)
}

fn unsubscribe(context: &mut Context<'_>, request: &Request, kind: Kind) -> Outcome {
    let names = &request.args[1..];
    let values = context.hub.unsubscribe(request.session, kind, names);
    subscribed(context, request, values)
}

fn subscribed(context: &Context<'_>, request: &Request, values: Vec<Value>) -> Outcome {
    Outcome::Answer(Answer {
        values,
        subscriptions: Some(context.hub.count(request.session)),
        closing: false,
    })
}

/// Converts an argument to text, replacing invalid UTF-8.
fn text(arg: &Bytes) -> String {
    String::from_utf8_lossy(arg).into_owned()
}
