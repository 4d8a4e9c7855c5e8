//! Tries new connections before a failover needs them. [`codis_core::probes`] decides when.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::identity::{Mismatch, ServerId, Shown};
use codis_core::probes::{Cause, Failure, Fault, Schedule, TICK};
use codis_core::resp::Value;
use codis_core::time::Time;
use futures_util::stream::{self, StreamExt as _};
use tokio::time::{Instant, timeout};

use crate::peer::{Connection, Error, Login};
use crate::{beat, identity, timers, tls};

const TIMER: &str = "probes";
const PROBE_MAX: Duration = Duration::from_secs(3);
const PARALLEL_MAX: usize = 32;

/// The probes of one process.
#[derive(Debug)]
pub struct Prober {
    schedule: Mutex<Schedule>,
    origin: Instant,
}

impl Default for Prober {
    fn default() -> Self {
        Self {
            schedule: Mutex::new(Schedule::new(RandomState::new().hash_one(TIMER))),
            origin: Instant::now(),
        }
    }
}

impl Prober {
    /// Waits until the next round is due.
    pub async fn tick() {
        beat::next(timers::scaled(TIMER, TICK)).await;
    }

    /// Runs `probe` for the targets that are due, and for those that `is_urgent` selects.
    pub async fn round<T, F: Future<Output = Result<(), Fault>>>(
        &self,
        mut targets: BTreeMap<String, T>,
        is_urgent: impl Fn(&str) -> bool,
        probe: impl Fn(T) -> F,
    ) {
        let now = self.now();
        self.schedule().set_targets(now, &targets);
        targets.retain(|name, _| is_urgent(name) || self.schedule().is_due(now, name));
        let probes = targets
            .into_iter()
            .map(|(name, target)| self.run(name, probe(target)));
        let probes = stream::iter(Vec::from_iter(probes));
        probes.buffer_unordered(PARALLEL_MAX).count().await;
    }

    async fn run(&self, name: String, probe: impl Future<Output = Result<(), Fault>>) {
        let began = self.now();
        let outcome = timeout(PROBE_MAX, probe).await;
        let outcome = outcome.unwrap_or_else(|_| Err(fault(Cause::Network, "no answer in time")));
        self.schedule().record(began, &name, outcome);
    }

    /// Returns the targets whose last two probes have failed.
    pub fn failures(&self) -> Vec<Failure> {
        let mut failures = self.schedule().failures(self.now());
        for failure in &mut failures {
            let age = timers::scaled(TIMER, Duration::from_millis(failure.age_ms));
            failure.age_ms = age.as_millis() as u64;
        }
        failures
    }

    fn now(&self) -> Time {
        Time::from_origin(timers::elapsed(TIMER, self.origin.elapsed()))
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A server or a sentinel, and how this process logs in there.
#[derive(Clone, Debug)]
pub struct Target {
    /// Its address.
    pub addr: String,
    /// A peer that rejects the login but needs none counts as working, as while a password is
    /// rolled out.
    pub is_login_optional: bool,
    /// The names under which it knows `AUTH`, `PING` and `INFO`, if they are renamed.
    pub renames: BTreeMap<String, String>,
    login: Login,
    id: Option<ServerId>,
}

impl Target {
    /// Describes a server that must show `id`, if there is one.
    pub fn server(addr: &str, login: &Login, id: Option<ServerId>) -> Self {
        Self {
            addr: addr.to_owned(),
            is_login_optional: false,
            renames: BTreeMap::new(),
            login: login.clone(),
            id,
        }
    }

    /// Describes a sentinel.
    pub fn sentinel(addr: &str, login: &Login) -> Self {
        Self {
            is_login_optional: true,
            ..Self::server(addr, login, None)
        }
    }

    /// Connects by the TLS policy of the process, and runs [`Self::log_in`].
    pub async fn connect(&self) -> Result<Connection, Fault> {
        let stream = tls::connect(&self.addr).await;
        self.log_in(stream.map_err(|error| dial_fault(&error))?)
            .await
    }

    /// Logs in, and waits for the reply to a command. TLS 1.3 reports a rejected client
    /// certificate only then.
    pub async fn log_in(&self, stream: tls::Stream) -> Result<Connection, Fault> {
        let mut connection = Connection::over(&self.addr, stream);
        let mut refusal = None;
        if let Some(auth) = self.login.command() {
            let reply = self.call(&mut connection, &auth).await?.err();
            refusal = reply.map(|reply| reply_fault(reply, Cause::Login));
        }
        if let Some(refusal) = refusal.clone().filter(|_| !self.is_login_optional) {
            return Err(refusal);
        }
        let command: &[&str] = self.id.map_or(&["PING"], |_| &identity::COMMAND);
        match (self.call(&mut connection, command).await, self.id) {
            (Ok(Ok(info)), Some(id)) => {
                let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
                let checked = Mismatch::check(id, Shown::of_info(&info).id);
                checked.map_err(|mismatch| fault(Cause::Identity, mismatch))?;
            }
            (Ok(Ok(_)), None) => {}
            (Ok(Err(reply)), _) if crate::peer::is_state(&reply) => {}
            // A user may lack the right to PING, but then it has logged in.
            (Ok(Err(reply)), None) if refusal.is_none() && reply.starts_with("NOPERM") => {}
            (Ok(Err(reply)), _) => {
                return Err(refusal.unwrap_or_else(|| reply_fault(reply, Cause::Network)));
            }
            (Err(broken), _) => return Err(refusal.unwrap_or(broken)),
        }
        Ok(connection)
    }

    /// The outer error is that of the connection, and the inner one is a reply.
    async fn call(
        &self,
        connection: &mut Connection,
        words: &[&str],
    ) -> Result<Result<Value, String>, Fault> {
        let mut words = words.to_vec();
        words[0] = self.renames.get(words[0]).map_or(words[0], String::as_str);
        match connection.call(&words).await {
            Ok(value) => Ok(Ok(value)),
            // A server quotes the arguments of an unknown command, passwords included.
            Err(Error::Refused(reply)) => Ok(Err(reply
                .split(", with args")
                .next()
                .unwrap_or_default()
                .to_owned())),
            // The peer has accepted this connection, and has ended it before its first reply.
            Err(Error::Broken { reason, .. }) => Err(transport_fault(reason, Cause::Closed)),
            Err(error @ Error::WrongPassword { .. }) => Err(fault(Cause::Login, error)),
            Err(error @ Error::TimedOut { .. }) => Err(fault(Cause::Network, error)),
        }
    }
}

fn fault(cause: Cause, text: impl std::fmt::Display) -> Fault {
    let text = text.to_string();
    Fault { cause, text }
}

/// Classifies an error before the first request.
pub fn dial_fault(error: &io::Error) -> Fault {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let cause = match error.kind() {
        BrokenPipe | ConnectionReset | UnexpectedEof => Cause::Closed,
        _ => Cause::Network,
    };
    transport_fault(error.to_string(), cause)
}

/// This crate marks each of its errors that TLS has caused.
fn transport_fault(text: String, otherwise: Cause) -> Fault {
    match codis_core::probes::is_tls_failure(&text) {
        true => fault(Cause::Tls, text),
        false => fault(otherwise, text),
    }
}

/// Classifies an error reply by its code. A full server has none of its own.
fn reply_fault(reply: String, otherwise: Cause) -> Fault {
    let cause = match reply.split(' ').next() {
        Some("NOAUTH" | "NOPERM" | "WRONGPASS" | "DENIED") => Cause::Login,
        _ if reply.starts_with("ERR max number of clients") => Cause::Closed,
        Some(_) | None => otherwise,
    };
    fault(cause, reply)
}
