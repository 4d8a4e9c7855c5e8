//! A client for Redis servers and sentinels.

mod connection;
mod diagnose;
mod first_login;
mod history;
mod info;
mod lease;
mod rights;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::history::Record;
use codis_core::topology::Topology;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, ErrorKind, FromRedisValue, RedisConnectionInfo, RedisError,
};
use tokio_util::task::AbortOnDropHandle;

use crate::tls;

pub use connection::{Connection, ConnectionOptions};
pub use diagnose::diagnose;
pub use first_login::first_login;
#[doc(hidden)]
pub use first_login::first_login as meet;
pub use info::{Info, master_of};
pub use rights::{explain_denial, is_denial};

/// How long a connection may take to open.
pub const CONNECT_MAX: Duration = Duration::from_secs(1);

/// How a TLS port ends a plaintext connection: it closes it, or sends an alert, which is not RESP.
const CLOSED_OR_ALERT: [&str; 6] = [
    "closed",
    "broken pipe",
    "reset by peer",
    "end of file",
    "protocol error",
    "parse error",
];
const TLS_HINT: &str = " (if this port requires TLS, set tls_redis to `on`)";

/// Field names and values, as in `INFO`.
pub type Fields = BTreeMap<String, String>;

/// Why a request to a peer failed.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The request timed out.
    #[error("{addr}: no answer in time")]
    TimedOut { addr: String },
    /// The peer replied with this error.
    #[error("{0}")]
    Refused(String),
    /// The peer rejected our password.
    #[error("{addr}: {reason}")]
    WrongPassword {
        addr: String,
        /// The peer's reply, or why the peer is unsuitable.
        reason: String,
    },
    /// The connection could not be opened or broke.
    #[error("{addr}: {reason}")]
    Broken { addr: String, reason: String },
}

impl Error {
    /// Returns true if the peer replied with an error.
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_))
    }

    /// Returns true if the peer refused because the user lacks a right.
    pub fn is_denial(&self) -> bool {
        matches!(self, Self::Refused(reply) if is_denial(reply))
    }

    /// Returns true if the peer refused because of its present state: see [`is_state`].
    pub fn is_state(&self) -> bool {
        matches!(self, Self::Refused(reply) if is_state(reply))
    }

    /// Adds a hint to the error of the first request on a plaintext connection, if the peer closed
    /// it. A TLS port does that.
    #[must_use]
    pub fn at_first_request(mut self) -> Self {
        if let Self::Broken { addr, reason } = &mut self
            && tls::redis_dialer(addr).mode() == tls::Mode::Off
            && CLOSED_OR_ALERT
                .iter()
                .any(|words| reason.to_lowercase().contains(words))
            && !reason.ends_with(TLS_HINT)
        {
            reason.push_str(TLS_HINT);
        }
        self
    }

    fn from_redis(addr: &str, error: &RedisError) -> Self {
        if error.is_timeout() {
            return Self::TimedOut {
                addr: addr.to_owned(),
            };
        }
        let refused = error.code().unwrap_or_default();
        if error.kind() == ErrorKind::AuthenticationFailed
            || matches!(refused, "NOAUTH" | "WRONGPASS")
        {
            return Self::WrongPassword {
                addr: addr.to_owned(),
                reason: error.to_string(),
            };
        }
        match (error.code(), error.detail()) {
            (Some(code), Some(detail)) => {
                // A server quotes the arguments of an unknown command, passwords included.
                let detail = detail.split(", with args").next().unwrap_or_default();
                Self::Refused(format!("{code} {detail}"))
            }
            (Some(code), None) => Self::Refused(code.to_owned()),
            (None, _) => Self::Broken {
                addr: addr.to_owned(),
                reason: error.to_string(),
            },
        }
    }
}

/// Returns true if an error reply, without its `-`, reports a state of the server. Such a reply
/// says nothing about the command, the connection or the kind of server.
pub fn is_state(reply: &str) -> bool {
    matches!(
        reply.split(' ').next().unwrap_or_default(),
        "BUSY" | "LOADING" | "MASTERDOWN" | "MISCONF" | "NOREPLICAS" | "OOM" | "READONLY"
    )
}

/// The credentials for a peer. If both are empty, no `AUTH` is sent.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    /// The ACL user; empty for the default user.
    pub user: String,
    /// Empty if the peer needs no password.
    pub password: String,
}

impl Login {
    /// The default user with a password.
    pub fn with_password(password: &str) -> Self {
        Self {
            user: String::new(),
            password: password.to_owned(),
        }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// A connection to a Redis server or a sentinel.
#[derive(Clone)]
pub struct Peer {
    addr: String,
    user: String,
    connection: MultiplexedConnection,
    /// The task that does the I/O. It ends with the last clone, even if a reply is outstanding.
    _driver: Arc<AbortOnDropHandle<()>>,
}

/// Returns the login as settings of the client library.
fn settings(login: &Login) -> RedisConnectionInfo {
    let mut settings = RedisConnectionInfo::default().set_skip_set_lib_name();
    if !login.user.is_empty() {
        settings = settings.set_username(login.user.as_str());
    }
    if !login.password.is_empty() {
        settings = settings.set_password(login.password.as_str());
    }
    settings
}

/// Connects and runs `setup` on the stream, within `limit`.
async fn open<T, F: Future<Output = Result<T, RedisError>>>(
    addr: &str,
    limit: Duration,
    setup: impl FnOnce(tls::Stream) -> F,
) -> Result<T, Error> {
    let opening = Box::pin(async { setup(tls::connect(addr).await?).await });
    match tokio::time::timeout(limit, opening).await {
        Ok(outcome) => outcome.map_err(|error| Error::from_redis(addr, &error).at_first_request()),
        Err(_) => Err(Error::TimedOut {
            addr: addr.to_owned(),
        }),
    }
}

/// Subscribes to channels of a sentinel.
pub async fn subscribe(
    addr: &str,
    login: &Login,
    channels: &[&str],
) -> Result<redis::aio::PubSub, Error> {
    let subscribe = |stream| async move {
        let mut subscription = redis::aio::PubSub::new(&settings(login), stream).await?;
        for channel in channels {
            subscription.subscribe(*channel).await?;
        }
        Ok(subscription)
    };
    let opened = open(addr, CONNECT_MAX, subscribe).await;
    opened.map_err(|error| error.explained(addr, &login.user, "SUBSCRIBE"))
}

impl Peer {
    /// Connects; an empty `auth` sends no password. Each later command may take `limit`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn connect(addr: &str, auth: &str, limit: Duration) -> Result<Self, Error> {
        Self::connect_as(addr, &Login::with_password(auth), limit).await
    }

    /// Like [`Self::connect`], with a user.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn connect_as(addr: &str, login: &Login, limit: Duration) -> Result<Self, Error> {
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(limit));
        let settings = settings(login);
        let setup = |stream| MultiplexedConnection::new_with_config(&settings, stream, config);
        let (connection, driver) = open(addr, limit.min(CONNECT_MAX), setup).await?;
        Ok(Self {
            addr: addr.to_owned(),
            user: login.user.clone(),
            connection,
            _driver: Arc::new(AbortOnDropHandle::new(tokio::spawn(driver))),
        })
    }

    /// Returns the address as the caller passed it.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// Sends a command and reads its reply.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn call<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T, Error> {
        let outcome = command.query_async(&mut self.connection).await;
        outcome.map_err(|error| self.explain(command, &error))
    }

    /// Waits for the reply to a `PING`. A server that reports its state has answered too.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ping(&mut self) -> Result<(), Error> {
        match self.call(&redis::cmd("PING")).await {
            Err(error) if error.is_state() => Ok(()),
            outcome => outcome,
        }
    }

    /// `INFO`, as fields.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn info(&mut self) -> Result<Fields, Error> {
        self.info_text().await.map(|text| info::fields(&text))
    }

    /// `INFO`, as raw text.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn info_text(&mut self) -> Result<String, Error> {
        self.call(&redis::cmd("INFO")).await
    }

    /// `CONFIG GET maxmemory`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn maxmemory(&mut self) -> Result<Option<String>, Error> {
        let mut command = redis::cmd("CONFIG");
        command.arg("GET").arg("maxmemory");
        let config: Vec<String> = self.call(&command).await?;
        Ok(config.into_iter().nth(1))
    }

    /// `INFO`, `maxmemory` and `master_addr`: the data in a server's statistics.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn full_info(&mut self) -> Result<Info, Error> {
        let info = Info::new(self.info_text().await?);
        // Since Redis 3.2, `INFO` includes it. A second request would double the cost.
        if info.field("maxmemory").is_some() {
            return Ok(info);
        }
        Ok(info.with_maxmemory(self.maxmemory().await?))
    }

    /// Makes the server a replica of `master`, or a master for `None`, and rewrites its config
    /// file.
    ///
    /// The commands run as one transaction. Each reply is checked, because a Redis transaction
    /// continues after a failed command.
    ///
    /// # Errors
    /// The server rejected one of the commands. Running without a config file is not an error: the
    /// change applies, but is not persisted.
    pub async fn follow(&mut self, master: Option<&str>, masterauth: &str) -> Result<(), Error> {
        self.follow_as(master, &Login::with_password(masterauth))
            .await
    }

    /// Like [`Self::follow`], for a caller with this login; see [`Login::masterauth`].
    ///
    /// # Errors
    /// See [`Self::follow`].
    pub async fn follow_as(&mut self, master: Option<&str>, login: &Login) -> Result<(), Error> {
        let (host, port) = match master.map(str::parse::<Addr>) {
            None => ("NO".to_owned(), "ONE".to_owned()),
            Some(Ok(addr)) => (addr.host().to_owned(), addr.port().to_string()),
            Some(Err(error)) => return Err(Error::Refused(error.to_string())),
        };
        let mut pipe = redis::pipe();
        pipe.atomic().ignore_errors();
        if let Some(password) = login.masterauth() {
            let command = pipe.cmd("CONFIG").arg("SET");
            command.arg("masterauth").arg(password);
        }
        let skipped = usize::from(login.masterauth().is_none());
        pipe.cmd("SLAVEOF").arg(host).arg(port);
        pipe.cmd("CONFIG").arg("REWRITE");
        pipe.cmd("CLIENT").arg("KILL").arg("TYPE").arg("normal");
        let replies: Result<Vec<Result<redis::Value, RedisError>>, _> =
            pipe.query_async(&mut self.connection).await;
        let replies = replies.map_err(|it| self.explain_abort(&FOLLOW_PARTS[skipped..], it))?;
        let mut refused = vec![None; skipped];
        refused.extend(replies.iter().map(|it| it.as_ref().err().map(refusal_text)));
        match judge_follow(&self.addr, &refused)? {
            Kept::InFile => {}
            Kept::InMemory => tracing::warn!(
                server = self.addr,
                "change applied, but not saved: the server has no config file"
            ),
        }
        Ok(())
    }

    /// `SENTINEL TOPOLOGY`; records that do not parse are left out.
    ///
    /// # Errors
    /// See [`Error`]; a stock sentinel refuses.
    pub async fn topology(&mut self, pattern: &str) -> Result<Vec<Topology>, Error> {
        let records: Vec<String> = self
            .call(redis::cmd("SENTINEL").arg("TOPOLOGY").arg(pattern))
            .await?;
        Ok(records
            .iter()
            .filter_map(|record| parse_topology(record))
            .collect())
    }

    /// `SENTINEL HISTORY`; incomplete records are omitted.
    ///
    /// # Errors
    /// See [`Error`]; a stock sentinel refuses.
    pub async fn history(&mut self) -> Result<Vec<Record>, Error> {
        let records: Vec<redis::Value> = self.call(redis::cmd("SENTINEL").arg("HISTORY")).await?;
        Ok(records.iter().filter_map(history::record).collect())
    }

    /// `SENTINEL MASTERS`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn masters(&mut self) -> Result<Vec<Fields>, Error> {
        self.call(redis::cmd("SENTINEL").arg("MASTERS")).await
    }

    /// `SENTINEL SLAVES name`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn slaves(&mut self, name: &str) -> Result<Vec<Fields>, Error> {
        self.call(redis::cmd("SENTINEL").arg("SLAVES").arg(name))
            .await
    }
}

/// Parses a topology record. A malformed one is logged and dropped.
pub fn parse_topology(record: &str) -> Option<Topology> {
    let parsed = serde_json::from_str(record);
    parsed
        .inspect_err(|error| tracing::warn!(%error, "malformed topology record dropped"))
        .ok()
}

/// The commands of [`Peer::follow`], in the order in which they are sent.
const FOLLOW_PARTS: [&str; 4] = [
    "CONFIG SET masterauth",
    "SLAVEOF",
    "CONFIG REWRITE",
    "CLIENT KILL TYPE normal",
];
/// Part of the error that `CONFIG REWRITE` returns on a server without a config file.
const WITHOUT_FILE: &str = "running without a config file";

/// Where a server has stored its new role.
#[derive(Debug, PartialEq, Eq)]
enum Kept {
    InFile,
    InMemory,
}

/// Returns the server's error reply to one command.
fn refusal_text(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        (Some(code), None) => code.to_owned(),
        (None, _) => error.to_string(),
    }
}

/// Checks the replies to [`FOLLOW_PARTS`]. `refused` has the error of each failed command.
fn judge_follow(addr: &str, refused: &[Option<String>]) -> Result<Kept, Error> {
    if refused.len() != FOLLOW_PARTS.len() {
        return Err(Error::Broken {
            addr: addr.to_owned(),
            reason: format!(
                "{} replies to {} commands",
                refused.len(),
                FOLLOW_PARTS.len()
            ),
        });
    }
    let mut kept = Kept::InFile;
    let mut failed = Vec::new();
    for (part, text) in FOLLOW_PARTS.iter().zip(refused) {
        match text {
            None => {}
            Some(text) if *part == "CONFIG REWRITE" && text.contains(WITHOUT_FILE) => {
                kept = Kept::InMemory;
            }
            Some(text) => failed.push(format!("{part}: {text}")),
        }
    }
    if failed.is_empty() {
        Ok(kept)
    } else {
        Err(Error::Refused(format!("{addr}: {}", failed.join("; "))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_an_order_is_judged() {
        let text = |text: &str| Some(text.to_owned());
        let no_file = "ERR The server is running without a config file";
        assert_eq!(
            judge_follow("s", &[None, None, None, None]).unwrap(),
            Kept::InFile
        );
        assert_eq!(
            judge_follow("s", &[None, None, text(no_file), None]).unwrap(),
            Kept::InMemory
        );
        let both = judge_follow("s", &[None, text("ERR no"), text(no_file), None]);
        assert_eq!(both.unwrap_err().to_string(), "s: SLAVEOF: ERR no");
        let full = judge_follow("s", &[None, None, text("ERR Rewriting: No space"), None]);
        assert!(full.unwrap_err().is_refusal());
        assert!(judge_follow("s", &[None]).is_err());
    }
}
