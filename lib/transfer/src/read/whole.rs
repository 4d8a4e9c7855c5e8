//! The commands that read a key as a single piece, for a target that refuses its dump.
//!
//! These commands depend on the key: on its type, on the elements whose TTLs are read, on the
//! groups of a stream. Each answer shows the current outline of the key, and the read is repeated
//! until that is the outline that it used. So the whole value belongs to one offset, as a dump
//! does.

use bytes::Bytes;
use codis_core::resp::Value;

use super::Kind;
use crate::features::Features;
use crate::pieces::stream::Query;

/// What must be known of a key to read all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outline {
    /// The type has not been read.
    Unknown,
    /// A string.
    String,
    /// A list.
    List,
    /// A collection. If its elements may have TTLs, these are their names, in sorted order.
    Named(Kind, Vec<Bytes>),
    /// A stream with the groups of this query.
    Stream(Query),
}

impl Outline {
    /// Queues the commands that read the key: `TYPE`, those for the value, and `PTTL`.
    pub(crate) fn commands(&self, key: &[u8], push: &mut impl FnMut(&[&[u8]])) {
        push(&[b"TYPE", key]);
        match self {
            Self::Unknown => {}
            Self::String => push(&[b"GET", key]),
            Self::List => push(&[b"LRANGE", key, b"0", b"-1"]),
            Self::Named(kind, names) => {
                match kind {
                    Kind::Set | Kind::ExpiringSet => push(&[b"SMEMBERS", key]),
                    Kind::SortedSet => push(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]),
                    Kind::Hash | Kind::ExpiringHash => push(&[b"HGETALL", key]),
                }
                kind.read_ttls(key, names, push);
            }
            Self::Stream(query) => query.commands(key, push),
        }
        push(&[b"PTTL", key]);
    }

    /// Returns the number of these commands.
    pub(crate) fn replies(&self) -> usize {
        let mut replies = 0;
        self.commands(b"", &mut |_| replies += 1);
        replies
    }

    /// Returns the outline that an answer shows, or `None` for a type that no commands rebuild.
    /// `values` are the replies between those to `TYPE` and `PTTL`.
    pub(crate) fn current(&self, kind: &str, values: &[Value], source: Features) -> Option<Self> {
        Some(match (kind, self) {
            ("string", _) => Self::String,
            ("list", _) => Self::List,
            ("stream", Self::Stream(_)) => Self::Stream(Query::whole(values)),
            ("stream", _) => Self::Stream(Query::whole(&[])),
            (other, _) => {
                let (kind, mut names) = (Kind::named(other, source)?, Vec::new());
                if let (Some(expiry), Self::Named(read, _)) = (kind.expiry(), self)
                    && *read == kind
                {
                    let elements = values.first()?.as_array()?.iter().step_by(expiry.words);
                    names.extend(
                        elements
                            .filter_map(Value::as_bytes)
                            .map(Bytes::copy_from_slice),
                    );
                    names.sort_unstable();
                }
                Self::Named(kind, names)
            }
        })
    }
}
