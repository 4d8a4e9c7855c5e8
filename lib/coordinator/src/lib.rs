//! The coordinator: where the records of a product are kept.
//!
//! Codis keeps a small tree of records in a store of the operator's choice. Every store implements
//! [`Coordinator`], and one contract test suite defines its semantics, so a daemon never needs to
//! know which store it uses.
//!
//! Paths are absolute (`/codis3/demo/topom`); a value is any sequence of bytes up to
//! [`VALUE_BYTES_MAX`]. Parents are created on demand and are not records. `update` and `delete`
//! are unconditional, as in Codis 3.2. Use [`Coordinator::commit`] if there may be concurrent
//! writers, or to change several records atomically.
//!
//! Network stores connect lazily: on the first call, and on each call after a failure. No round
//! trip to a server takes longer than [`CALL_MAX`]; an operation needs one or a few.

mod backend;
mod credentials;
mod error;
mod etcd;
#[cfg(debug_assertions)]
mod faulty;
mod filesystem;
mod flags;
mod hold;
mod lock;
mod memory;
mod path;
mod tls;
mod watch;
mod zookeeper;

use backend::Backend;
pub use backend::{BACKENDS, backend};
pub use credentials::Credentials;
use credentials::InvalidAuth;
use error::At;
pub use error::{Error, OpenError};
pub use etcd::{Etcd, Peer};
pub use filesystem::FileSystem;
pub use flags::{AddrFlags, FlagError, Flags, Named, flag_names, usage};
pub use hold::Ephemeral;
pub use lock::{Lock, LockError, Takeover};
pub use memory::Memory;
pub use watch::Watch;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codis_runtime::usage::Usage;

/// The maximum size of a value, and of all values of a commit together. ZooKeeper limits requests
/// to 1 MiB by default, including paths and ACLs.
pub const VALUE_BYTES_MAX: usize = (1024 - 64) * 1024;
/// The timeout of a round trip to a network store, including connecting. The filesystem store has
/// its own limits.
pub const CALL_MAX: Duration = Duration::from_secs(5);
/// The default for how long locks and ephemeral records outlive a dead process.
pub const SESSION: Duration = Duration::from_secs(10);

/// The maximum number of records that one [`Coordinator::commit`] changes. By default etcd limits a
/// transaction to 128 comparisons and 128 operations.
pub const COMMIT_WRITES_MAX: usize = 32;
/// The maximum number of records that one [`Coordinator::commit`] checks without changing them.
pub const COMMIT_GUARDS_MAX: usize = 8;

/// A coordinator shared between tasks.
pub type Shared = Arc<dyn Coordinator>;

/// The precondition on a record that [`Coordinator::commit`] changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected<'a> {
    /// Any value, or no record.
    Anything,
    /// The record must not exist.
    Missing,
    /// The record must have this value.
    Value(&'a [u8]),
}

/// One change of a [`Coordinator::commit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write<'a> {
    /// The path of the record.
    pub path: &'a str,
    /// The precondition.
    pub expected: Expected<'a>,
    /// The new value; `None` deletes the record.
    pub value: Option<&'a [u8]>,
}

/// Another record that must have a certain value for [`Coordinator::commit`] to succeed.
///
/// A record used as a fence must never be deleted. ZooKeeper counts a record's versions from its
/// creation, so one that is deleted and recreated during a commit can appear unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard<'a> {
    /// The path of the record, such as the one that names the leader.
    pub path: &'a str,
    /// The required value.
    pub value: &'a [u8],
}

/// A store of records.
#[async_trait]
pub trait Coordinator: fmt::Debug + Send + Sync {
    /// Stores a record that does not exist yet; its parents are created on demand.
    async fn create(&self, path: &str, value: &[u8]) -> Result<(), Error>;

    /// Stores a record, whether it exists or not.
    async fn update(&self, path: &str, value: &[u8]) -> Result<(), Error>;

    /// Removes a record; a missing one is not an error. A directory is removed only if empty.
    async fn delete(&self, path: &str) -> Result<(), Error>;

    /// Returns the value of a record, or `None` if it does not exist.
    async fn read(&self, path: &str) -> Result<Option<Vec<u8>>, Error>;

    /// Returns the sorted full paths of a directory's children; empty if the directory is missing.
    async fn list(&self, path: &str) -> Result<Vec<String>, Error>;

    /// Acquires the lock at `path` and stores `value` there, or fails immediately and reports the
    /// holder.
    ///
    /// The lock is released when the process exits, by [`Lock::release`], or when the [`Lock`] is
    /// dropped.
    async fn lock(&self, path: &str, value: &[u8], takeover: Takeover) -> Result<Lock, LockError>;

    /// Returns the records directly below a directory with their values, sorted by full path; empty
    /// if the directory is missing.
    ///
    /// The etcd, filesystem and memory stores return a consistent snapshot. ZooKeeper is read
    /// record by record: each value is complete, and a record that is deleted meanwhile is omitted.
    async fn read_dir(&self, path: &str) -> Result<Vec<(String, Vec<u8>)>, Error>;

    /// Applies all `writes` atomically if every precondition and all `guards` hold, and otherwise
    /// none. This holds even if this process or the store is killed midway.
    ///
    /// [`Error::Changed`] names a record with an unexpected value; a record that exists but must
    /// not causes [`Error::Exists`]. After [`Error::Unanswered`] either all writes or none were
    /// applied; read the records to find out. A commit has at most [`COMMIT_WRITES_MAX`] writes,
    /// each to a different record and none below another, with at most [`VALUE_BYTES_MAX`] of
    /// values in total. A commit without writes only checks its guards.
    async fn commit(&self, writes: &[Write<'_>], guards: &[Guard<'_>]) -> Result<(), Error>;

    /// Commits a single write.
    async fn write_if(
        &self,
        path: &str,
        expected: Expected<'_>,
        value: Option<&[u8]>,
        guards: &[Guard<'_>],
    ) -> Result<(), Error> {
        let write = Write {
            path,
            expected,
            value,
        };
        self.commit(&[write], guards).await
    }

    /// Stores a record that is tied to this process. It is deleted immediately when the
    /// [`Ephemeral`] is removed or dropped, and within the store's session timeout when the process
    /// dies.
    ///
    /// The record must not exist or, if `replacing` is given, must have that value. In that case it
    /// is replaced, regardless of which process created it.
    async fn create_ephemeral(
        &self,
        path: &str,
        value: &[u8],
        replacing: Option<&[u8]>,
    ) -> Result<Ephemeral, Error>;

    /// Watches a record for changes, or a directory for added and removed children.
    async fn watch(&self, path: &str) -> Result<Watch, Error>;

    /// Returns how full the store is, if it can tell.
    async fn usage(&self) -> Option<Usage> {
        None
    }

    /// Asks each listed server for something that needs the quorum. A directory has none.
    async fn members(&self) -> Vec<Member> {
        Vec::new()
    }
}

/// One server of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its address for clients, with a port.
    pub addr: String,
    /// It has served the request.
    pub is_working: bool,
    /// False for a learner or an observer; `None` if that is unknown.
    pub is_voter: Option<bool>,
}

/// Opens the store that the settings `coordinator_name`, `_addr` and `_auth` name, with sessions
/// of [`SESSION`].
///
/// The credentials are for stores with users; the filesystem store ignores them.
///
/// # Errors
/// See [`open_with`].
pub async fn open(name: &str, addr: &str, auth: &str) -> Result<Shared, OpenError> {
    open_with(name, addr, auth, SESSION).await
}

/// Opens a store whose locks and ephemeral records outlive a dead process by `session`. The server
/// limits that value: ZooKeeper to between 2 and 20 ticks, etcd to whole seconds, at least 2.
///
/// # Errors
/// The name is unknown, the address or the credentials are invalid, or a directory cannot be
/// opened. An unreachable server is not an error here.
pub async fn open_with(
    name: &str,
    addr: &str,
    auth: &str,
    session: Duration,
) -> Result<Shared, OpenError> {
    let kind = backend(name).ok_or_else(|| OpenError::Name(name.to_owned()))?;
    let store = (kind.open)(addr, auth, session).await?;
    #[cfg(debug_assertions)]
    if codis_runtime::fault::is_armed() {
        return Ok(Arc::new(faulty::Faulty(store)));
    }
    Ok(store)
}

/// Rejects a value that is too large for some store.
fn check_value(path: &str, value: &[u8]) -> Result<(), Error> {
    if value.len() > VALUE_BYTES_MAX {
        let (path, len) = (path.to_owned(), value.len());
        return Err(Error::TooLarge { path, len });
    }
    Ok(())
}

/// Validates the arguments of [`Coordinator::commit`].
fn check_commit(writes: &[Write<'_>], guards: &[Guard<'_>]) -> Result<(), Error> {
    if writes.len() > COMMIT_WRITES_MAX || guards.len() > COMMIT_GUARDS_MAX {
        let (writes, guards) = (writes.len(), guards.len());
        return Err(Error::TooMany { writes, guards });
    }
    for path in writes.iter().map(|write| write.path) {
        path::check(path)?;
    }
    for guard in guards {
        path::check(guard.path)?;
    }
    let mut bytes = 0;
    for write in writes {
        bytes += write.value.map_or(0, <[u8]>::len);
        if bytes > VALUE_BYTES_MAX {
            let (path, len) = (write.path.to_owned(), bytes);
            return Err(Error::TooLarge { path, len });
        }
    }
    check_apart(writes)
}

/// Rejects two writes to one record, and a write below another: stores would order them
/// differently.
fn check_apart(writes: &[Write<'_>]) -> Result<(), Error> {
    let refuse = |path: &str, reason| {
        let path = path.to_owned();
        Err(Error::Path { path, reason })
    };
    let mut paths = BTreeSet::new();
    for write in writes {
        if !paths.insert(write.path) {
            return refuse(write.path, "the same commit writes it twice");
        }
    }
    for write in writes {
        if path::ancestors(write.path).any(|above| paths.contains(above)) {
            return refuse(write.path, "the same commit writes a record above it");
        }
    }
    Ok(())
}
