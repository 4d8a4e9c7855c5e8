//! The connection to a server that receives copies.

mod batches;
mod cache;
mod canaries;
mod clients;
mod keys;

use std::collections::BTreeMap;

use bytes::Bytes;
use codis_core::copy::Mark;
use codis_core::resp::Value;
use codis_core::resp::{encode_command, write_array, write_bulk};
use codis_runtime::peer::Login;

use crate::caveats::Caveat;
use crate::error::{Error, Refusal};
use crate::features::Features;
use crate::fence::Name;
use crate::format;
use crate::functions::Library;
use crate::link::{Link, broken, field};
use crate::obstacle::{Obstacle, Unsupported};
use crate::preflight::{Memory, count_databases};
use crate::receipt;
use crate::replicas;
use crate::request::Failure;
use crate::witness::{self, Records, Witness};
use batches::Transactions;
pub(crate) use cache::Write;
use canaries::Canaries;

/// Commands in flight.
const AWAITED_MAX: usize = 4096;
/// Bytes that are collected before they are sent.
const SENT_TOGETHER: usize = 64 * 1024;
/// The memory of a server with a limit is checked after this fraction of its free bytes is written:
/// a value takes several times more memory than it takes bytes in a command.
const CHECKED_FRACTION: u64 = 8;

/// The key of a `RESTORE` that tests a dump format. It is never created.
pub(crate) const PROBE_KEY: &[u8] = b"codis-transfer:format";

/// A part of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Argument<'a> {
    /// One word.
    Word(&'a [u8]),
    /// Words that are bulk strings already.
    Encoded {
        /// Their number.
        words: usize,
        /// All of them.
        bytes: &'a [u8],
    },
}

/// A connection for copies alone.
///
/// After a failure it drops all commands: the copies at this server are lost, and those at other
/// servers continue.
#[derive(Debug)]
pub(crate) struct Target {
    /// The features of the server.
    pub features: Features,
    link: Link,
    failure: Option<Failure>,
    /// The number of its databases.
    databases: u32,
    db: u32,
    /// Commands without an answer, and how many of them are sent.
    awaited: usize,
    sent: usize,
    /// `evicted_keys` of the server when the connection was opened.
    evicted: u64,
    may_evict: bool,
    /// Its policy has allowed the eviction of keys without a TTL.
    evicts_all: bool,
    /// Only a cache has them.
    guards: Option<cache::Guards>,
    canaries: Canaries,
    transactions: Transactions,
    staging: Option<keys::Staging>,
    /// The libraries that the copy may replace or delete.
    libraries: Vec<Library>,
    /// The bytes that may be queued before the memory is checked again.
    unchecked: u64,
    /// Whether the server reads dumps, by the version of their format.
    formats: BTreeMap<u16, bool>,
}

impl Target {
    /// Connects under a name, and closes connections that ended processes left.
    pub(crate) async fn open(
        addr: &str,
        login: &Login,
        name: &Name,
        may_evict: bool,
    ) -> Result<Self, Error> {
        let mut link = Link::open(addr, login).await?;
        name.take(&mut link).await?;
        let info = link.info("default").await?;
        let is_cache = may_evict && Memory::of(&info).is_cache();
        let has_scripts = is_cache
            && match link.call(&["EVAL", "return 0", "0"]).await {
                Err(Error::Refused { .. }) => false,
                outcome => outcome.map(|_| true)?,
            };
        Ok(Self {
            features: Features::of(&info),
            databases: count_databases(&mut link).await?,
            canaries: Canaries::new(&mut link).await?,
            transactions: Transactions::new(&mut link, login, &info).await?,
            staging: None,
            libraries: Vec::new(),
            unchecked: unchecked(&info),
            link,
            failure: None,
            db: 0,
            awaited: 0,
            sent: 0,
            evicted: evicted(addr, &info)?,
            may_evict,
            evicts_all: is_cache && Memory::of(&info).may_evict(false),
            guards: is_cache.then(|| cache::Guards::new(has_scripts)),
            formats: BTreeMap::new(),
        })
    }

    /// The address of the server.
    pub(crate) fn addr(&self) -> &str {
        self.link.addr()
    }

    /// Why its copies are lost, if they are.
    pub(crate) const fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// Finds out whether the server reads dumps of a version, unless that is known.
    pub(crate) async fn test_format(&mut self, version: u16) {
        if self.formats.contains_key(&version) {
            return;
        }
        self.settle().await;
        if self.failure.is_some() {
            return;
        }
        let restore = [b"RESTORE", PROBE_KEY, b"0", &format::probe(version)];
        let outcome = self.link.call(&restore).await.map(drop);
        match outcome.as_ref().err().and_then(Error::refusal) {
            None => self.note(outcome),
            // The server did not look at the dump.
            Some(Refusal::OutOfMemory | Refusal::State | Refusal::Other) => {}
            Some(refusal) => {
                let is_read = refusal != Refusal::DumpVersion;
                if !is_read {
                    let target = self.addr();
                    tracing::info!(target, version, "dump format refused: copying by commands");
                }
                self.formats.insert(version, is_read);
            }
        }
    }

    /// Returns true if the server is known to refuse dumps of a version.
    pub(crate) fn refuses_format(&self, version: u16) -> bool {
        self.formats.get(&version) == Some(&false)
    }

    /// Ends the copies at this server because it cannot store a key.
    pub(crate) fn refuse(&mut self, db: u32, key: &[u8], what: Unsupported) {
        if self.failure.is_none() {
            let (target, key) = (self.addr().to_owned(), key.escape_ascii().to_string());
            self.fail(Failure::Stopped(Obstacle::Key {
                target,
                db,
                key,
                what,
            }));
        }
    }

    /// Ends the copies at this server because the operator has not accepted a caveat.
    pub(crate) fn stop_for(&mut self, caveat: Caveat) {
        if self.failure.is_none() {
            self.fail(Failure::Stopped(Obstacle::Caveat(caveat)));
        }
    }

    /// Queues a command for a database.
    pub(crate) fn push<A: AsRef<[u8]>>(&mut self, db: u32, args: &[A]) {
        self.queue(db, |out| encode_command(out, args));
    }

    /// Like [`Self::push`], for a command whose arguments may be encoded already.
    pub(crate) fn push_arguments(&mut self, db: u32, arguments: &[Argument<'_>]) {
        let words = |argument: &Argument<'_>| match argument {
            Argument::Word(_) => 1,
            Argument::Encoded { words, .. } => *words,
        };
        self.queue(db, |out| {
            write_array(out, arguments.iter().map(words).sum());
            for argument in arguments {
                match argument {
                    Argument::Word(word) => write_bulk(out, word),
                    Argument::Encoded { bytes, .. } => out.extend_from_slice(bytes),
                }
            }
        });
    }

    /// Queues an encoded command for a database.
    pub(crate) fn forward(&mut self, db: u32, command: &[u8]) {
        self.queue(db, |out| out.extend_from_slice(command));
    }

    fn queue(&mut self, db: u32, write: impl FnOnce(&mut Vec<u8>)) {
        if self.failure.is_some() {
            return;
        }
        if db >= self.databases {
            // The commands behind a refused `SELECT` would run in the previous database.
            let target = self.addr().to_owned();
            return self.fail(Failure::Stopped(Obstacle::NoDatabase { target, db }));
        }
        self.select(db);
        if let Some(canary) = self.canaries.before_write(db) {
            self.link.push(&["SET", &canary, ""]);
            self.awaited += 1;
        }
        let before = self.link.output().len();
        write(self.link.output());
        let written = self.link.output().len() - before;
        self.unchecked = self.unchecked.saturating_sub(written as u64);
        self.awaited += 1;
        if let Some(guards) = &mut self.guards {
            guards.note_command(db, &self.link.output()[before..], self.awaited);
        }
    }

    fn select(&mut self, db: u32) {
        if self.db != db {
            self.db = db;
            self.link.push(&["SELECT", &db.to_string()]);
            self.awaited += 1;
        }
    }

    /// Selects a database, and waits for all answers. Returns false if the target has failed.
    async fn enter(&mut self, db: u32) -> bool {
        self.select(db);
        self.settle().await;
        self.failure.is_none()
    }

    /// Returns the replies to `XINFO GROUPS`, after all queued commands; none after a failure.
    pub(crate) async fn stream_groups(&mut self, db: u32, keys: &[Bytes]) -> Vec<Value> {
        if !self.enter(db).await {
            return Vec::new();
        }
        let outcome = self.link.stream_groups(keys).await;
        let replies = outcome.map_err(|error| self.note(Err(error)));
        replies.unwrap_or_default()
    }

    /// Sends what is queued if there is enough of it, or if `all` is set. Limits the commands in
    /// flight.
    pub(crate) async fn send(&mut self, all: bool) {
        self.rename_finished().await;
        if self.unchecked == 0 {
            return self.check_memory().await;
        }
        let is_ahead = self.awaited > AWAITED_MAX;
        if is_ahead || all || self.link.output().len() >= SENT_TOGETHER {
            let left = if is_ahead {
                AWAITED_MAX / 2
            } else {
                usize::MAX
            };
            self.exchange(left).await;
        }
    }

    /// Sends what is queued when the server has executed what was sent before.
    pub(crate) async fn send_when_idle(&mut self) {
        if self.failure.is_none() {
            self.expect(self.sent).await;
        }
        self.send(true).await;
    }

    /// Waits until the server has executed all commands.
    pub(crate) async fn settle(&mut self) {
        self.exchange(0).await;
        // A reply may have caused the deletion of a staged key.
        if self.awaited > 0 {
            self.exchange(0).await;
        }
        self.wait_for_room().await;
    }

    /// Sends what is queued, and reads answers until at most `left` are outstanding.
    async fn exchange(&mut self, left: usize) {
        if self.failure.is_some() {
            return;
        }
        self.end_batch();
        match self.link.flush().await {
            Ok(()) => self.expect(self.sent.saturating_sub(left)).await,
            Err(error) => self.note(Err(error)),
        }
    }

    fn note(&mut self, outcome: Result<(), Error>) {
        if let Err(error) = outcome {
            self.fail(Failure::Lost(error.to_string()));
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.failure = Some(failure);
        self.link.output().clear();
    }

    async fn expect(&mut self, replies: usize) {
        let taken = self.read_replies(replies).await;
        self.sent -= replies;
        // The copy has a gap, and the remaining answers are unread: the connection is unusable.
        let Err(error @ Error::Refused { reply, .. }) = &taken else {
            return self.note(taken);
        };
        self.fail(match Obstacle::of_write(self.addr(), error) {
            Some(obstacle) => Failure::Stopped(obstacle),
            None => Failure::Lost(format!("{}: it refused a key: {reply}", self.addr())),
        });
    }

    /// Whether a replica lacks the replication stream up to `goal`; see [`replicas::have_reached`].
    pub(crate) async fn has_late_replica(&mut self, goal: &mut Option<u64>) -> bool {
        self.settle().await;
        if self.failure.is_some() {
            return false;
        }
        let reached = replicas::have_reached(&mut self.link, goal).await;
        let is_late = matches!(reached, Ok(false));
        self.note(reached.map(drop));
        is_late
    }

    /// Waits until the server and its replicas on record have executed all commands, and returns
    /// the mark. It is read on this connection, so it belongs to the process that has the copies.
    pub(crate) async fn confirm(
        &mut self,
        witness: &mut Witness,
        records: &dyn Records,
    ) -> Result<Mark, Failure> {
        self.settle().await;
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let marked = async {
            let report = witness::report(&mut self.link).await?;
            receipt::store(&mut self.link, &report).await?;
            Ok::<_, Error>(report)
        };
        let confirmed = match marked.await {
            Ok(report) => witness.complete((self.addr(), report), records).await,
            Err(error) => Err(Failure::Lost(error.to_string())),
        };
        if let Err(failure @ Failure::Lost(_)) = &confirmed {
            self.failure = Some(failure.clone());
        }
        confirmed
    }

    /// Waits until the server and its replicas have executed all commands.
    pub(crate) async fn replicate(&mut self) -> Result<(), Failure> {
        self.settle().await;
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        match replicas::replicate(&mut self.link).await {
            Err(error @ (Error::LateReplicas { .. } | Error::Refused { .. })) => {
                Err(Failure::Late(error.to_string()))
            }
            outcome => {
                let outcome = outcome.map_err(|error| Failure::Lost(error.to_string()));
                self.failure = outcome.clone().err();
                outcome
            }
        }
    }

    /// Waits until the server has executed all commands, and checks that it has dropped no keys.
    pub(crate) async fn check_memory(&mut self) {
        self.inspect(false).await;
    }

    /// Like [`Self::check_memory`], but skips a server that is busy. The next check covers that
    /// time too.
    pub(crate) async fn poll_memory(&mut self) {
        if self.evicts_all {
            self.renew_canaries().await;
        }
        self.inspect(true).await;
        self.renew_staged().await;
    }

    async fn inspect(&mut self, may_skip: bool) {
        self.settle().await;
        if self.failure.is_some() {
            return;
        }
        let checked = match self.link.info("default").await {
            Ok(info) => self.compare_evicted(&info).await,
            Err(error) if may_skip && error.refusal() == Some(Refusal::State) => Ok(()),
            Err(error) => Err(error),
        };
        self.note(checked);
    }

    async fn compare_evicted(&mut self, info: &str) -> Result<(), Error> {
        self.unchecked = unchecked(info);
        let now = evicted(self.addr(), info)?;
        let evicts_all = self.is_cache() && Memory::of(info).may_evict(false);
        if std::mem::replace(&mut self.evicts_all, evicts_all) && !evicts_all {
            return Err(broken(
                self.addr(),
                &"its eviction policy has changed during the copy",
            ));
        }
        if now > self.evicted && !self.is_cache() {
            if self.may_evict {
                return Err(broken(
                    self.addr(),
                    &"it has become a cache during the copy",
                ));
            }
            let obstacle = Obstacle::Evicted(self.addr().to_owned());
            self.fail(Failure::Stopped(obstacle));
            return Ok(());
        }
        self.check_canaries().await
    }
}

fn evicted(addr: &str, info: &str) -> Result<u64, Error> {
    let evicted = field(info, "evicted_keys").and_then(|keys| keys.parse().ok());
    evicted.ok_or_else(|| broken(addr, &"INFO has no evicted_keys"))
}

/// Returns the bytes that may be written to a server before its memory is checked again.
fn unchecked(info: &str) -> u64 {
    let free = Memory::of(info).free().unwrap_or(u64::MAX);
    (free / CHECKED_FRACTION).max(SENT_TOGETHER as u64)
}
