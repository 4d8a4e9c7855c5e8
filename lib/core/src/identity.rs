//! Which server a process is, whatever its address (`docs/design/0029-identities.md`).

mod binding;
mod checkpoint;
mod roster;
mod seal;
mod tail;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use binding::{Binding, NO_PASSWORD, REPLICATION_RIGHTS};
pub use checkpoint::{Announcement, Checkpoint, InvalidCheckpoint, Reached};
pub use roster::Roster;
pub use seal::Seal;
pub use tail::Tail;

/// The start of the name of the directory that holds a server's id.
pub const ID_PREFIX: &str = "server-id-";
/// The start of the name of a directory in it, which names the server that this one has replaced.
pub const REPLACES_PREFIX: &str = "replaces-";
/// The start of the name of a directory in it, which has the time of the last write to the data
/// files before this start. The time is in milliseconds since 1970, by the server's clock.
pub const WRITTEN_PREFIX: &str = "written-";
/// The same for the last rewrite of the append-only files.
pub const REWRITTEN_PREFIX: &str = "rewritten-";
/// The start of the name of a directory in it, which has the epoch by which this start has made the
/// server a replica.
pub const REPLICA_PREFIX: &str = "replica-at-";
/// The name of a directory in it, which shows that the previous run ended without a stop, and had
/// not synced each write to the disk.
pub const CRASHED: &str = "crashed";
/// The name of a directory in it, which shows that this start has found no data files.
pub const NO_FILES: &str = "no-files";
/// The field of `INFO server` whose path has these directories.
pub const INFO_FIELD: &str = "config_file";
/// The start of the text of a [`Mismatch`].
pub const MISMATCH: &str = "another server is at this address";

/// The random id on a server's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ServerId(pub u64);

/// A text that is not 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a server id has 16 hexadecimal digits")]
pub struct InvalidId;

impl FromStr for ServerId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let is_hex = text.len() == 16 && text.bytes().all(|it| it.is_ascii_hexdigit());
        let id = u64::from_str_radix(text, 16).ok().filter(|_| is_hex);
        id.map(Self).ok_or(InvalidId)
    }
}

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl From<ServerId> for String {
    fn from(id: ServerId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for ServerId {
    type Error = InvalidId;

    fn try_from(text: String) -> Result<Self, InvalidId> {
        text.parse()
    }
}

/// Returns what follows `prefix` in the last such directory of the value of [`INFO_FIELD`].
pub fn find_in_path<T: FromStr>(path: &str, prefix: &str) -> Option<T> {
    let mut parts = path.rsplit('/');
    parts.find_map(|part| part.strip_prefix(prefix)?.parse().ok())
}

/// What a process says about its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    /// `None` unless `codis-server-start` has started it.
    pub id: Option<ServerId>,
    /// The server whose lost disk it replaces.
    pub replaces: Option<ServerId>,
}

impl Shown {
    /// Reads the value of [`INFO_FIELD`].
    pub fn of_path(path: &str) -> Self {
        Self {
            id: find_in_path(path, ID_PREFIX),
            replaces: find_in_path(path, REPLACES_PREFIX),
        }
    }

    /// Reads a reply to `INFO`.
    pub fn of_info(text: &str) -> Self {
        let mut lines = text.lines();
        let path = lines.find_map(|line| line.strip_prefix(INFO_FIELD)?.strip_prefix(':'));
        Self::of_path(path.unwrap_or_default())
    }
}

/// A process is not the server that was expected at its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// `None` if the address has no id on record.
    pub expected: Option<ServerId>,
    /// The id of the process, if it has one.
    pub shown: Option<ServerId>,
}

impl Mismatch {
    /// Checks a process against the id on record for its address.
    ///
    /// # Errors
    /// It shows another id, or none.
    pub fn check(expected: ServerId, shown: Option<ServerId>) -> Result<(), Self> {
        let expected = Some(expected);
        (shown == expected)
            .then_some(())
            .ok_or(Self { expected, shown })
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.shown {
            Some(id) => write!(f, "{MISMATCH}: it has the id {id}")?,
            None => write!(f, "{MISMATCH}: it has no id")?,
        }
        self.expected
            .map_or(Ok(()), |id| write!(f, ", and the record has {id}"))
    }
}

impl std::error::Error for Mismatch {}

#[cfg(test)]
mod tests;
