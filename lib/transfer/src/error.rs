//! The errors of this crate. The text of a server's error reply is interpreted only here.

use codis_runtime::peer;

use crate::obstacle::Obstacle;
use crate::progress::OVERTAKEN;

/// Why a copy or a sweep ends that began with other pins than the current ones.
pub(crate) const PINS_CHANGED: &str = "a database was pinned or unpinned; restarting";

/// Why a copy, a check or a comparison failed.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A server did not answer in time.
    #[error("{addr}: no answer in time")]
    TimedOut { addr: String },
    /// A connection could not be opened, broke, or carried an unexpected reply.
    #[error("{addr}: {reason}")]
    Broken { addr: String, reason: String },
    /// A server refused the login.
    #[error("{addr}: {reason}")]
    WrongPassword {
        addr: String,
        /// Its error reply.
        reason: String,
    },
    /// A server answered a command with an error.
    #[error("{addr}: {reply}")]
    Refused {
        addr: String,
        /// Its error reply.
        reply: String,
    },
    /// A source did not continue its replication stream at the requested offset.
    #[error("{addr}: its replication stream can't be followed: {reply}")]
    NotFollowed {
        /// The source.
        addr: String,
        /// Its reply to `PSYNC`.
        reply: String,
    },
    /// A command may have changed more keys than can be read again.
    #[error("{addr}: {cause}, so the copy restarts")]
    Invalidated {
        /// The source.
        addr: String,
        /// What the command did.
        cause: &'static str,
    },
    /// Clients of this source write keys faster than they are copied.
    #[error("{0}: {OVERTAKEN}")]
    Overtaken(String),
    /// Replicas of a server have not confirmed its last writes.
    #[error("{addr}: {have} of its {replicas} replicas have all changes; the others are late")]
    LateReplicas {
        /// The master.
        addr: String,
        /// The replicas that have confirmed.
        have: usize,
        /// The replicas that are online.
        replicas: usize,
    },
    /// A setting of the source rules out a snapshot.
    #[error("{name} is not {wanted}")]
    Setting {
        /// The name of the setting.
        name: &'static str,
        /// The value that a snapshot needs.
        wanted: &'static str,
    },
    /// This process may no longer write, for the reason that its guard returned.
    #[error("{0}")]
    Fenced(String),
    /// A retry would fail in the same way.
    #[error(transparent)]
    Stopped(#[from] Obstacle),
}

impl Error {
    /// Returns the kind of the error reply, if a server refused a command.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        match self {
            Self::Refused { reply, .. } => Some(Refusal::of(reply)),
            _ => None,
        }
    }

    /// Returns true if a server lacks or forbids a command, or one of its options.
    pub fn is_unsupported(&self) -> bool {
        let refusal = self.refusal();
        refusal.is_some_and(|it| it.is_denial() || it == Refusal::Invalid)
    }

    /// Returns the obstacle behind the error, or `None` if a retry may succeed.
    pub fn obstacle(&self) -> Option<Obstacle> {
        let (server, reason) = match self {
            Self::Stopped(obstacle) => return Some(obstacle.clone()),
            Self::WrongPassword { addr, reason }
                if Refusal::of(reason) != Refusal::TooManyClients =>
            {
                (addr.clone(), reason.clone())
            }
            Self::Refused { addr, reply } if Refusal::of(reply).is_denial() => {
                (addr.clone(), reply.clone())
            }
            _ => return None,
        };
        Some(Obstacle::Denied { server, reason })
    }

    /// Converts an error of a [`peer::Peer`] that is connected to `server`.
    pub fn of_peer(server: &str, error: peer::Error) -> Self {
        match error {
            peer::Error::TimedOut { addr } => Self::TimedOut { addr },
            peer::Error::Broken { addr, reason } => Self::Broken { addr, reason },
            peer::Error::WrongPassword { addr, reason } => Self::WrongPassword { addr, reason },
            peer::Error::Refused(reply) => Self::Refused {
                addr: server.to_owned(),
                reply,
            },
        }
    }
}

/// For callers that return the error of the runtime's connections.
impl From<Error> for peer::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::TimedOut { addr } => Self::TimedOut { addr },
            Error::Broken { addr, reason } => Self::Broken { addr, reason },
            Error::WrongPassword { addr, reason } => Self::WrongPassword { addr, reason },
            Error::Refused { reply, .. } => Self::Refused(reply),
            other => Self::Refused(other.to_string()),
        }
    }
}

/// The kind of an error reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The server lacks the command, or has renamed it.
    UnknownCommand,
    /// The user may not run the command.
    Forbidden,
    /// The user may not access the key.
    ForbiddenKey,
    /// The server has reached `maxclients`.
    TooManyClients,
    /// The server has reached `maxmemory`.
    OutOfMemory,
    /// A value exceeds the server's `proto-max-bulk-len`.
    TooLong,
    /// The server does not read dumps of this version.
    DumpVersion,
    /// The server cannot decode the value in a dump.
    DumpValue,
    /// Another node of a Redis Cluster has the key.
    Redirect,
    /// The key, or a group of the stream, was deleted or replaced.
    Replaced,
    /// Any other `ERR`.
    Invalid,
    /// The server is in another state that the code names, such as `LOADING` or `BUSY`.
    State,
    /// Any other code.
    Other,
}

impl Refusal {
    /// Classifies the text of an error reply.
    pub(crate) fn of(reply: &str) -> Self {
        let cause = reply.strip_prefix("EXECABORT Transaction discarded because of: ");
        let reply = cause.unwrap_or(reply);
        let has = |text| reply.contains(text);
        match reply.split(' ').next().unwrap_or_default() {
            "NOPERM" if has("to access") && has("key") => Self::ForbiddenKey,
            "NOPERM" | "NOAUTH" => Self::Forbidden,
            "OOM" => Self::OutOfMemory,
            "MOVED" => Self::Redirect,
            "WRONGTYPE" | "NOGROUP" => Self::Replaced,
            "ERR" if has("unknown command") => Self::UnknownCommand,
            "ERR" if has("max number of clients") => Self::TooManyClients,
            "ERR" if has("exceeds maximum allowed size") || has("invalid bulk length") => {
                Self::TooLong
            }
            "ERR" if has("DUMP payload version") => Self::DumpVersion,
            "ERR" if has("Bad data format") => Self::DumpValue,
            "ERR" if has("no such key") => Self::Replaced,
            "ERR" => Self::Invalid,
            _ if peer::is_state(reply) => Self::State,
            _ => Self::Other,
        }
    }

    /// Returns true if the command is disabled or forbidden.
    pub(crate) const fn is_denial(self) -> bool {
        matches!(
            self,
            Self::UnknownCommand | Self::Forbidden | Self::ForbiddenKey
        )
    }
}
