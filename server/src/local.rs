//! A connection to the server of a state directory, and what that reports about its disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use codis_core::addr::Addr;
use codis_runtime::peer::{Error, Fields, Login, Peer};
use codis_runtime::probes::Target;
use tokio::time::timeout;

use crate::operator::Operator;
use crate::state::State;

/// The start of the name of an append-only file that is being rewritten.
pub(crate) const REWRITE_PREFIX: &str = "temp-rewriteaof-";
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// A server that may be running on this host.
#[derive(Debug)]
pub(crate) struct Local {
    addrs: Vec<Addr>,
    /// The user for replication, if there is one, and the default user.
    logins: Vec<Login>,
    /// The directory of its data.
    dir: PathBuf,
    first_writes: PathBuf,
}

/// The state of a server's append-only file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Log {
    /// The server keeps none, or is loading its data.
    Off,
    /// The first one is being written, so the disk has old data.
    Writing,
    /// Writing to it has failed.
    Failed,
    /// It has all the data.
    Complete,
}

impl Local {
    /// `operator` has the settings in force, and `file` those of the operator's file alone.
    pub(crate) fn new(
        state_dir: &Path,
        operator: &Operator,
        file: &Operator,
    ) -> anyhow::Result<Self> {
        let default = Login::with_password(operator.value(&["requirepass"]).unwrap_or_default());
        let own = State::open(state_dir)?.login(file);
        let is_other = |it: &Login| !it.user.is_empty() || it.password != default.password;
        // With an `aclfile`, even the default user's password is only in `masterauth`.
        let logins = match Some(own).filter(is_other) {
            Some(own) if own.user.is_empty() => vec![default, own],
            own => own.into_iter().chain([default]).collect(),
        };
        let dir = operator.data_dir(state_dir);
        Ok(Self {
            addrs: operator.endpoint()?.local().to_vec(),
            logins,
            first_writes: first_writes(operator, dir),
            dir: dir.to_owned(),
        })
    }

    /// Returns the directory of its data.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Ends a script that blocks the server, unless it has written something.
    pub(crate) async fn end_script(&self) {
        for (addr, login) in self.ways() {
            let Ok(mut peer) = Peer::connect_as(&addr.to_string(), login, ANSWER_MAX).await else {
                continue;
            };
            let is_busy = |it: Error| it.to_string().starts_with("BUSY");
            if peer.info().await.is_err_and(is_busy) {
                for kind in ["SCRIPT", "FUNCTION"] {
                    if peer.call::<()>(redis::cmd(kind).arg("KILL")).await.is_ok() {
                        return tracing::warn!("a script is ended, so that the server can stop");
                    }
                }
            }
        }
    }

    /// Returns a connection and the server's `INFO`. With `pid`, only that process counts.
    pub(crate) async fn connect(&self, pid: Option<u32>) -> anyhow::Result<(Peer, Fields)> {
        let mut failure = anyhow!("the server has no address");
        for (addr, login) in self.ways() {
            let ask = async {
                let mut peer = Peer::connect_as(&addr.to_string(), login, ANSWER_MAX).await?;
                peer.info().await.map(|info| (peer, info))
            };
            let is_own = |info: &Fields| {
                pid.is_none_or(|it| info.get("process_id") == Some(&it.to_string()))
            };
            match ask.await {
                Ok((peer, info)) if is_own(&info) => return Ok((peer, info)),
                Ok(_) => failure = anyhow!("another process answers at {addr}"),
                Err(error @ Error::TimedOut { .. }) => {
                    return Err(error.into());
                }
                Err(error) => failure = error.into(),
            }
        }
        Err(failure).context("ask the server")
    }

    /// Returns the server's own words for refusing a new connection. [`Self::connect`] reports any
    /// error in reply to `AUTH` as a wrong password.
    pub(crate) async fn refusal(&self) -> Option<String> {
        let (addr, login) = self.ways().next()?;
        let target = Target::server(&addr.to_string(), login, None);
        let connected = timeout(ANSWER_MAX, target.connect()).await.ok()?;
        connected.err().map(|fault| fault.text)
    }

    /// Iterates over its addresses, each with the logins that it may accept.
    pub(crate) fn ways(&self) -> impl Iterator<Item = (&Addr, &Login)> {
        let logins = |addr| self.logins.iter().map(move |it| (addr, it));
        self.addrs.iter().flat_map(logins)
    }

    /// Reads the state of the append-only file in the server's `INFO`.
    pub(crate) fn log(&self, info: &Fields) -> Log {
        let is = |name, value| info.get(name).is_some_and(|it| it == value);
        // Redis 6.2 does not show whether a rewrite is the first.
        let is_first = || !info.contains_key("aof_rewrites") || self.first_writes.exists();
        if !is("aof_enabled", "1") || is("loading", "1") {
            Log::Off
        } else if is("aof_rewrite_in_progress", "1") && is_first() {
            Log::Writing
        } else if is("aof_rewrite_scheduled", "1") {
            match is("aof_last_bgrewrite_status", "ok") {
                true => Log::Writing,
                false => Log::Failed,
            }
        } else if is("aof_last_write_status", "ok") {
            Log::Complete
        } else {
            Log::Failed
        }
    }

    /// Returns the size of the largest file with such a name that was written within `age`.
    pub(crate) fn growing(&self, prefix: &str, age: Duration) -> u64 {
        let size = |entry: fs::DirEntry| {
            let is_named = entry.file_name().to_string_lossy().starts_with(prefix);
            let file = is_named.then(|| entry.metadata())?.ok()?;
            let is_recent = file.modified().ok()?.elapsed().unwrap_or_default() <= age;
            is_recent.then_some(file.len())
        };
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        entries.filter_map(size).max().unwrap_or(0)
    }
}

/// Returns the file that gets the writes during the first rewrite, since Redis 7.
pub(crate) fn first_writes(operator: &Operator, data_dir: &Path) -> PathBuf {
    let value = |name, default| operator.value(&[name]).unwrap_or(default);
    let name = format!("temp-{}.incr", value("appendfilename", "appendonly.aof"));
    data_dir
        .join(value("appenddirname", "appendonlydir"))
        .join(name)
}
