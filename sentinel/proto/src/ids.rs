//! Identifiers shared by the machine and its shell.

use std::fmt;
use std::sync::Arc;

/// A sentinel's id. Our own is 40 lower-case hex characters; a peer's may be any text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SentinelId(Arc<str>);

impl SentinelId {
    /// Creates an id without validating the text.
    pub fn new(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// Returns the full id. `Debug` prints only its first 8 bytes.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SentinelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for SentinelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0[..self.0.len().min(8)])
    }
}

macro_rules! number {
    ($(#[$doc:meta] $name:ident),+ $(,)?) => {$(
        #[$doc]
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        pub struct $name(pub u64);
    )+};
}

number! {
    /// Identifies a link to one process; never reused.
    LinkId,
    /// Identifies a command in flight.
    CommandId,
    /// Identifies a peer's request until it is answered.
    RequestId,
    /// Identifies a snapshot; increases with each one.
    PersistId,
}
