//! Reads at the source.
//!
//! Values are read between two `INFO replication`, which report offsets of the replication stream.
//! A value belongs to the second offset if its key was not written between the two. A transaction
//! would need one offset only, but a full server refuses it, and so does a Redis Cluster for keys
//! of two slots.

mod piece;
mod whole;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use codis_core::resp::Value;

use crate::ages::Age;
use crate::error::{Error, Refusal};
use crate::link::{Link, broken};
use crate::replication;
use crate::scan::Page;
use crate::slots::Slots;
pub(crate) use piece::{Kind, Large, Piece};
pub(crate) use whole::Outline;

/// `COUNT` of a `SCAN`.
const SCAN_COUNT: &str = "200";
/// `COUNT` of a `SCAN` when most keys belong to other slots.
const SPARSE_COUNT: &str = "1000";

/// Keys of one database that are read together.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub db: u32,
    pub keys: Vec<Bytes>,
    /// A scan found them; the others were written.
    pub is_found: bool,
    /// They may have TTLs.
    pub is_timed: bool,
    /// For a cache, their ages before the values were read.
    pub ages: Option<Arc<HashMap<Bytes, Age>>>,
}

impl Keys {
    /// Returns a batch with other keys and the same database and flags.
    pub(crate) fn with(&self, keys: Vec<Bytes>) -> Self {
        let ages = self.ages.clone();
        Self {
            keys,
            ages,
            ..*self
        }
    }

    /// Returns the keys that the source has, according to the reply to a read. A size proves
    /// nothing, because old servers report none for any key.
    pub(crate) fn present(&self, aspect: Aspect, answer: &[Value]) -> Vec<&Bytes> {
        let (values, step) = match (aspect, answer) {
            (Aspect::String, [Value::Array(Some(strings)), ..]) => (&strings[..], 1),
            (Aspect::Dump, _) => (answer, 2),
            // The type is read only of keys that were large a moment ago.
            (Aspect::Type, _) => return self.keys.iter().collect(),
            (Aspect::Size | Aspect::String, _) => return Vec::new(),
        };
        let pairs = self.keys.iter().zip(values.iter().step_by(step));
        let present = pairs.filter(|(_, value)| matches!(value, Value::Bulk(Some(_))));
        present.map(|(key, _)| key).collect()
    }
}

/// What is read of each of several keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aspect {
    /// The size, which comes first: a large value in one reply would block the source.
    Size,
    /// The type of a large key.
    Type,
    /// The value, if it is a string.
    String,
    /// The value as a dump.
    Dump,
}

/// A read at the source.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug)]
pub(crate) enum Read {
    /// The next page of a `SCAN`.
    Scan {
        db: u32,
        cursor: String,
        /// Most keys belong to other slots.
        is_sparse: bool,
    },
    /// One aspect of several keys.
    Keys(Keys, Aspect),
    /// A piece of a large key, and then its TTL.
    Piece(Large, Piece),
    /// Several keys as one piece each, by the outline of each.
    Whole(Keys, Vec<Outline>),
}

impl Read {
    /// Whether a scan can only end after it. The limits of a copy apply to these reads alone: small
    /// keys are read as fast as clients write them.
    pub(crate) const fn is_of_scan(&self) -> bool {
        match self {
            // Clients of a held slot would wait for all pieces of a large key.
            Self::Scan { .. } | Self::Piece(..) | Self::Keys(_, Aspect::Type) => true,
            Self::Keys(keys, _) | Self::Whole(keys, _) => keys.is_found,
        }
    }

    /// Whether the copy of these slots is incomplete without it.
    pub(crate) fn concerns(&self, slots: &Slots) -> bool {
        match self {
            // The scan for these slots has ended, so none of its reads is left.
            Self::Scan { .. } => false,
            Self::Keys(keys, _) | Self::Whole(keys, _) => {
                !keys.is_found && keys.keys.iter().any(|key| slots.has_key(keys.db, key))
            }
            Self::Piece(of, _) => slots.has_key(of.db, &of.key),
        }
    }

    const fn has_values(&self) -> bool {
        matches!(
            self,
            Self::Keys(_, Aspect::String | Aspect::Dump) | Self::Piece(..) | Self::Whole(..)
        )
    }

    /// Whether an error reply is part of the answer, and no failure of the source.
    fn allows(&self, refusal: Refusal) -> bool {
        match self {
            // `MEMORY` is unknown before Redis 4.
            Self::Keys(_, Aspect::Size) => true,
            // An argument of an unknown command counts as a key, and may belong to another node.
            Self::Keys(keys, Aspect::Dump) => !keys.is_found && refusal == Refusal::Redirect,
            // The key may have been deleted or replaced since the previous read.
            Self::Piece(..) | Self::Whole(..) => refusal == Refusal::Replaced,
            Self::Scan { .. } | Self::Keys(..) => false,
        }
    }

    fn commands(&self, push: &mut impl FnMut(&[&[u8]])) {
        match self {
            Self::Scan {
                cursor, is_sparse, ..
            } => {
                let count = if *is_sparse { SPARSE_COUNT } else { SCAN_COUNT };
                push(&[b"SCAN", cursor.as_bytes(), b"COUNT", count.as_bytes()]);
            }
            Self::Keys(Keys { keys, is_timed, .. }, aspect) => {
                if *aspect == Aspect::String {
                    push(&command(&[b"MGET"], keys));
                }
                for key in keys {
                    match aspect {
                        Aspect::Size => push(&[b"MEMORY", b"USAGE", key]),
                        Aspect::Type => push(&[b"TYPE", key]),
                        Aspect::String if *is_timed => push(&[b"PTTL", key]),
                        Aspect::String => {}
                        Aspect::Dump => {
                            push(&[b"DUMP", key]);
                            push(&[b"PTTL", key]);
                        }
                    }
                }
            }
            Self::Piece(of, piece) => {
                piece.commands(&of.key, push);
                push(&[b"PTTL", &of.key]);
            }
            Self::Whole(keys, outlines) => {
                for (key, outline) in keys.keys.iter().zip(outlines) {
                    outline.commands(key, push);
                }
            }
        }
    }
}

/// The words of a command that ends with a list.
pub(crate) fn command<'a>(head: &[&'a [u8]], list: &'a [impl AsRef<[u8]>]) -> Vec<&'a [u8]> {
    let list = list.iter().map(AsRef::as_ref);
    head.iter().copied().chain(list).collect()
}

/// The answer to a read.
#[derive(Debug)]
pub(crate) struct Answer {
    /// The part of the replication stream that was written during the read; `None` for sizes and
    /// types.
    pub offsets: Option<Range<u64>>,
    /// One value for each command.
    pub values: Vec<Value>,
}

/// A read in flight.
#[derive(Debug)]
pub(crate) struct PendingRead {
    /// The read.
    pub read: Read,
    has_selected: bool,
    commands: usize,
}

impl PendingRead {
    /// Queues a read; `selected` is the database of the connection.
    pub(crate) fn push(link: &mut Link, selected: &mut u32, read: Read) -> Self {
        let (Read::Scan { db, .. }
        | Read::Keys(Keys { db, .. }, _)
        | Read::Whole(Keys { db, .. }, _)
        | Read::Piece(Large { db, .. }, _)) = read;
        let has_selected = std::mem::replace(selected, db) != db;
        if has_selected {
            link.push(&["SELECT", &db.to_string()]);
        }
        let push_offset = |link: &mut Link| {
            if read.has_values() {
                link.push(&["INFO", "replication"]);
            }
        };
        let mut commands = 0;
        push_offset(link);
        read.commands(&mut |command| {
            link.push(command);
            commands += 1;
        });
        push_offset(link);
        Self {
            read,
            has_selected,
            commands,
        }
    }

    /// Reads the answer to a scan.
    pub(crate) async fn page(
        &self,
        link: &mut Link,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Page, Error> {
        link.expect(self.has_selected.into()).await?;
        Page::receive(link, is_wanted).await
    }

    /// Reads the answer to any other read.
    pub(crate) async fn answer(&self, link: &mut Link) -> Result<Answer, Error> {
        link.expect(self.has_selected.into()).await?;
        let start = self.offset(link).await?;
        let mut values = Vec::with_capacity(self.commands);
        for _ in 0..self.commands {
            let value = link.receive().await?;
            if let Some(error) = value
                .as_error()
                .filter(|it| !self.read.allows(Refusal::of(it)))
            {
                return Err(link.refused("", &error));
            }
            values.push(value);
        }
        let end = self.offset(link).await?;
        let offsets = start.zip(end).map(|(start, end)| start..end);
        Ok(Answer { offsets, values })
    }

    async fn offset(&self, link: &mut Link) -> Result<Option<u64>, Error> {
        if !self.read.has_values() {
            return Ok(None);
        }
        let info = link.reply().await?;
        match info.as_str().and_then(replication::offset) {
            None => Err(broken(link.addr(), &"no replication offset")),
            offset => Ok(offset),
        }
    }
}
