//! The errors of a store. Their messages name the operation, the record and the store.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use super::{COMMIT_GUARDS_MAX, COMMIT_WRITES_MAX, InvalidAuth, VALUE_BYTES_MAX};

/// Why an operation on a store failed.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The record to create already exists.
    #[error("create {path}: it already exists")]
    Exists { path: String },
    /// A record does not have the value that a conditional write expects.
    #[error("{path} has an unexpected value: another process changed it")]
    Changed { path: String },
    /// The string is not a valid record path.
    #[error("invalid path `{path}`: {reason}")]
    Path {
        path: String,
        /// The rule that the path violates.
        reason: &'static str,
    },
    /// The path names a directory where a record is needed, or vice versa.
    #[error("{operation} {path}: {reason}")]
    Kind {
        operation: &'static str,
        path: String,
        reason: &'static str,
    },
    /// The value, or the sum of a commit's values, is larger than [`VALUE_BYTES_MAX`].
    #[error("{path}: a value of {len} bytes is over the limit of {VALUE_BYTES_MAX}")]
    TooLarge { path: String, len: usize },
    /// The commit exceeds the limits that all stores support.
    #[error(
        "a commit of {writes} writes and {guards} guards is over the limit of \
         {COMMIT_WRITES_MAX} and {COMMIT_GUARDS_MAX}"
    )]
    TooMany { writes: usize, guards: usize },
    /// Another process held the store's lock for too long.
    #[error(
        "{} has been locked for {waited:?} by {holder}: try again, or stop that process",
        .file.display()
    )]
    Busy {
        /// The lock file of the store.
        file: PathBuf,
        waited: Duration,
        /// The holder's description of itself, from the lock file.
        holder: String,
    },
    /// This process stalled while holding the store's lock, and another process took the lock over.
    /// Nothing was changed.
    #[error(
        "another process took over the lock of {}, because this process had stalled: nothing was \
         changed, try again",
        .store.display()
    )]
    Taken { store: PathBuf },
    /// A file system call failed.
    #[error("{operation} {}: {source}", .file.display())]
    Io {
        operation: &'static str,
        file: PathBuf,
        source: io::Error,
    },
    /// No server was reachable, so nothing was changed.
    #[error("{at}: cannot reach it: {reason}")]
    Unreachable {
        at: At,
        /// The error of the last attempt.
        reason: String,
    },
    /// The request was sent but no reply arrived, so its outcome is unknown.
    #[error("{at}: no answer: {reason}; a change may or may not have been made")]
    Unanswered {
        at: At,
        /// A timeout or a connection error.
        reason: String,
    },
    /// The server rejected the request, for example because of permissions, quotas or its version.
    #[error("{at}: it refused: {reason}")]
    Refused {
        at: At,
        /// The server's message.
        reason: String,
    },
    /// This kind of store does not support the operation.
    #[error("{operation} {path}: not supported in a directory, use `etcd` or `zookeeper`")]
    Unsupported {
        operation: &'static str,
        path: String,
    },
}

/// The operation, record and store that an error refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct At {
    /// A verb for the message, such as `read`.
    pub operation: &'static str,
    /// The path of the record.
    pub path: String,
    /// The kind of store and its addresses.
    pub store: String,
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} at {}", self.operation, self.path, self.store)
    }
}

/// Why a coordinator could not be opened.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// No store has this name.
    #[error("invalid coordinator name = {0}")]
    Name(String),
    /// The address is not valid for that kind of store.
    #[error("invalid address `{addr}` of coordinator `{name}`: {reason}")]
    Address {
        name: String,
        addr: String,
        reason: String,
    },
    /// The credentials are not `user:password`.
    #[error(transparent)]
    Auth(#[from] InvalidAuth),
    /// The address is valid, but the store cannot be used.
    #[error("open coordinator: {0}")]
    Store(#[from] Error),
}

impl OpenError {
    pub(super) fn address(name: &str, addr: &str, reason: impl Into<String>) -> Self {
        Self::Address {
            name: name.to_owned(),
            addr: addr.to_owned(),
            reason: reason.into(),
        }
    }
}

pub(super) fn kind(operation: &'static str, path: &str, reason: &'static str) -> Error {
    let path = path.to_owned();
    Error::Kind {
        operation,
        path,
        reason,
    }
}

pub(super) fn changed(path: &str) -> Error {
    let path = path.to_owned();
    Error::Changed { path }
}

/// Reasons of [`Error::Kind`], the same for every store.
pub(super) const DIRECTORY: &str = "it is a directory";
pub(super) const DIRECTORY_NOT_EMPTY: &str = "it is a directory that is not empty";
pub(super) const PARENT_IS_RECORD: &str = "a parent is a record, not a directory";
pub(super) const RECORD: &str = "it is a record, not a directory";
