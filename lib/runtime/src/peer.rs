//! A client for Redis servers and sentinels.

mod connection;
mod diagnose;
mod first_login;
mod follow;
mod history;
mod info;
mod lease;
mod rights;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use codis_core::history::Record;
use codis_core::topology::Topology;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, ErrorKind, FromRedisValue, RedisConnectionInfo, RedisError,
};
use rustix::net::sockopt::set_tcp_user_timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::{identity, tls};

pub use connection::{Connection, ConnectionOptions};
pub use diagnose::diagnose;
pub use first_login::first_login;
pub use info::{Info, master_of};
pub use rights::explain_denial;
pub(crate) use rights::is_denial;

/// How long a connection may take to open.
pub const CONNECT_MAX: Duration = Duration::from_secs(1);

/// What `codis-server-start` answers, after `-NOAUTH`, while it listens on the port of its server.
pub const NOT_OPEN: &str = "this server is not open yet";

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
    pub(crate) fn at_first_request(mut self) -> Self {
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

    /// Returns the error for a reply that asks for a login, or rejects one.
    fn login_refused(addr: &str, reason: String) -> Self {
        let addr = addr.to_owned();
        if let Some(start) = reason.find(NOT_OPEN) {
            let reason = reason[start..].to_owned();
            return Self::Broken { addr, reason };
        }
        Self::WrongPassword { addr, reason }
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
            return Self::login_refused(addr, error.to_string());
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

    /// Like [`Self::connect`], with a user. A server must show its [expected id](crate::identity).
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn connect_as(addr: &str, login: &Login, limit: Duration) -> Result<Self, Error> {
        let mut peer = Self::connect_unchecked(addr, login, limit).await?;
        if identity::expected(addr).is_some() {
            let info: String = peer.call(Cmd::new().arg(&identity::COMMAND)).await?;
            identity::check_peer(addr, &info)?;
        }
        Ok(peer)
    }

    /// Connects to whatever process is at `addr`, to find out which one that is.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn connect_unchecked(
        addr: &str,
        login: &Login,
        limit: Duration,
    ) -> Result<Self, Error> {
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(limit));
        let settings = &settings(login);
        let setup = |stream: tls::Stream| async move {
            // The kernel would otherwise deliver an abandoned order when a partition heals.
            let millis = i32::try_from(limit.as_millis())
                .unwrap_or(i32::MAX)
                .unsigned_abs();
            set_tcp_user_timeout(stream.tcp(), millis).map_err(std::io::Error::from)?;
            MultiplexedConnection::new_with_config(settings, stream, config).await
        };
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

    /// Sends commands together. An error reply is a value.
    ///
    /// # Errors
    /// The connection broke, or the replies did not arrive in time.
    pub async fn call_all(
        &mut self,
        commands: &redis::Pipeline,
    ) -> Result<Vec<redis::Value>, Error> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let replies = self
            .connection
            .send_packed_commands(commands, 0, commands.len());
        replies
            .await
            .map_err(|error| Error::from_redis(&self.addr, &error))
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

    /// `SENTINEL SLAVES` for each name, in one round trip.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn slaves_of_each(
        &mut self,
        names: impl IntoIterator<Item = &String>,
    ) -> Result<Vec<Vec<Fields>>, Error> {
        let mut commands = redis::pipe();
        for name in names {
            commands.cmd("SENTINEL").arg("SLAVES").arg(name);
        }
        let replies = self.call_all(&commands).await?;
        let parse = |reply: redis::Value| Ok(redis::from_redis_value(reply.extract_error()?)?);
        let all: Result<_, RedisError> = replies.into_iter().map(parse).collect();
        all.map_err(|error| self.explain(redis::cmd("SENTINEL").arg("SLAVES"), &error))
    }
}

/// Parses a topology record. A malformed one is logged and dropped.
pub(crate) fn parse_topology(record: &str) -> Option<Topology> {
    let parsed = serde_json::from_str(record);
    parsed
        .inspect_err(|error| tracing::warn!(%error, "malformed topology record dropped"))
        .ok()
}
