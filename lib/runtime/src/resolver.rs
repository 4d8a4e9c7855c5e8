//! Resolves host names outside the event loop.
//!
//! The system resolver blocks, sometimes for a minute, so each lookup is a separate task. A name
//! has at most one lookup in progress, and at most one per second. A lookup that takes too long is
//! reported as a failure while it continues. A hanging resolver therefore delays only names that
//! have never been resolved.

mod cache;
mod connect;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

pub use cache::{prefetch, resolve};
pub(crate) use connect::connect_to;
pub use connect::{answering, connect};

/// How long a lookup may take before it is reported as failed.
const PATIENCE: Duration = Duration::from_secs(2);

/// The minimum time between two lookups of one name.
const PAUSE: Duration = Duration::from_secs(1);

/// The most concurrent lookups. Each occupies a thread until the system answers.
const LOOKUPS_MAX: usize = 64;

/// The capacity of the answer queue to the event loop.
const ANSWERS_LEN: usize = 256;

/// A source of name resolutions.
pub trait LookUp: std::fmt::Debug + Send + Sync + 'static {
    /// Returns the addresses of a host, the preferred one first. May block.
    ///
    /// # Errors
    ///
    /// Fails if the name cannot be resolved.
    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>>;
}

/// The resolver of the operating system.
#[derive(Debug)]
pub struct System;

impl LookUp for System {
    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let found = (host, 0).to_socket_addrs()?;
        let mut found = Vec::from_iter(found.map(|addr| addr.ip()));
        // `localhost` usually resolves to `::1` first, and servers usually bind `127.0.0.1`.
        if found.iter().all(IpAddr::is_loopback) {
            found.sort_by_key(IpAddr::is_ipv6);
        }
        Ok(found)
    }
}

/// The result of a lookup.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    /// The name, spelled as in the first request.
    pub host: String,
    /// Its addresses; empty if the lookup failed or timed out.
    pub answers: Vec<IpAddr>,
    /// True if the lookup has ended; false for a timeout while it continues.
    is_last: bool,
}

/// Tracks and rate-limits the lookups in progress.
#[derive(Debug)]
pub struct Resolver {
    source: Arc<dyn LookUp>,
    permits: Arc<Semaphore>,
    in_progress: BTreeMap<String, Progress>,
    ended: BTreeMap<String, Instant>,
    answers: mpsc::Sender<Answer>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Progress {
    Awaited,
    /// A timeout was reported, and the lookup continues.
    GivenUp,
}

impl Resolver {
    /// Creates a resolver that queries `source`. Each answer from the receiver must be passed to
    /// [`Self::answered`].
    pub fn new(source: Arc<dyn LookUp>) -> (Self, mpsc::Receiver<Answer>) {
        let (answers, receiver) = mpsc::channel(ANSWERS_LEN);
        let resolver = Self {
            source,
            permits: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            in_progress: BTreeMap::new(),
            ended: BTreeMap::new(),
            answers,
        };
        (resolver, receiver)
    }

    /// Starts a lookup unless one is in progress. Returns true if an answer will follow, and false
    /// if an earlier lookup of this name has timed out and still hangs.
    pub fn resolve(&mut self, host: &str) -> bool {
        let key = host.to_ascii_lowercase();
        if let Some(progress) = self.in_progress.get(&key) {
            return *progress == Progress::Awaited;
        }
        let now = Instant::now();
        self.ended.retain(|_, at| *at + PAUSE > now);
        let begin = self.ended.get(&key).map_or(now, |at| *at + PAUSE);
        self.in_progress.insert(key, Progress::Awaited);
        let job = Job {
            host: host.to_owned(),
            source: Arc::clone(&self.source),
            permits: Arc::clone(&self.permits),
            answers: self.answers.clone(),
        };
        tokio::spawn(job.run(begin));
        true
    }

    /// Updates the state of a lookup from its answer.
    pub fn answered(&mut self, answer: &Answer) {
        let key = answer.host.to_ascii_lowercase();
        if answer.is_last {
            self.in_progress.remove(&key);
            self.ended.insert(key, Instant::now());
        } else {
            self.in_progress.insert(key, Progress::GivenUp);
        }
    }

    /// Resolves names at startup, waiting at most for the lookup timeout. Slower lookups continue
    /// in the background.
    pub async fn resolve_all(
        &mut self,
        hosts: &BTreeSet<String>,
        answers: &mut mpsc::Receiver<Answer>,
    ) -> Vec<(String, IpAddr)> {
        let mut missing: BTreeSet<String> = BTreeSet::new();
        for host in hosts {
            self.resolve(host);
            missing.insert(host.to_ascii_lowercase());
        }
        let (mut known, deadline) = (Vec::new(), Instant::now() + PATIENCE);
        while !missing.is_empty() {
            let Ok(Some(answer)) = timeout_at(deadline, answers.recv()).await else {
                break;
            };
            self.answered(&answer);
            missing.remove(&answer.host.to_ascii_lowercase());
            known.extend(answer.answers.first().map(|ip| (answer.host.clone(), *ip)));
        }
        known
    }
}

struct Job {
    host: String,
    source: Arc<dyn LookUp>,
    permits: Arc<Semaphore>,
    answers: mpsc::Sender<Answer>,
}

impl Job {
    async fn run(self, begin: Instant) {
        sleep_until(begin).await;
        let (source, host) = (Arc::clone(&self.source), self.host.clone());
        let permits = Arc::clone(&self.permits);
        let mut lookup = tokio::spawn(async move {
            // Held until the blocking thread is free again.
            let _permit = permits.acquire_owned().await.ok()?;
            let found = tokio::task::spawn_blocking(move || source.look_up(&host)).await;
            found.ok()?.ok()
        });
        let found = match timeout(PATIENCE, &mut lookup).await {
            Ok(found) => found,
            Err(_) => {
                self.answer(Vec::new(), false).await;
                lookup.await
            }
        };
        let found = found.ok().flatten().unwrap_or_default();
        self.answer(found, true).await;
    }

    /// Sends an answer. It is dropped if the event loop has ended.
    async fn answer(&self, answers: Vec<IpAddr>, is_last: bool) {
        let host = self.host.clone();
        let answer = Answer {
            host,
            answers,
            is_last,
        };
        let _ = self.answers.send(answer).await;
    }
}

#[cfg(test)]
mod tests;
