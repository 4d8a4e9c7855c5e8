//! The commands that read one piece of a large key.

use std::ops::Range;

use bytes::Bytes;

use super::command;
use crate::features::Features;
use crate::pieces::stream;

/// `COUNT` for the elements of a collection.
const PAGE: &[u8] = b"200";

/// A key that is read in pieces.
#[derive(Clone, Debug)]
pub(crate) struct Large {
    /// The database.
    pub db: u32,
    /// The key.
    pub key: Bytes,
}

/// Collections whose elements have names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Fields with values.
    Hash,
    /// Fields with values, at a server where each field may have a TTL, which `HSCAN` does not
    /// show.
    ExpiringHash,
    /// Members.
    Set,
    /// Members, at a server where each may have a TTL.
    ExpiringSet,
    /// Members with scores.
    SortedSet,
}

/// The commands for the TTLs of the elements of a collection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiry {
    read: &'static [u8],
    pub set: &'static [u8],
    pub delete: &'static [u8],
    /// The word before the number of the elements.
    pub list: &'static [u8],
    /// The words of one element in a reply.
    pub words: usize,
}

impl Kind {
    /// The kind with this name in answers to `TYPE`.
    pub(crate) fn named(name: &str, features: Features) -> Option<Self> {
        match name {
            "hash" if features.has_field_ttls => Some(Self::ExpiringHash),
            "hash" => Some(Self::Hash),
            "set" if features.has_member_ttls() => Some(Self::ExpiringSet),
            "set" => Some(Self::Set),
            "zset" => Some(Self::SortedSet),
            _ => None,
        }
    }

    pub(crate) const fn scan(self) -> &'static str {
        match self {
            Self::Hash | Self::ExpiringHash => "HSCAN",
            Self::Set | Self::ExpiringSet => "SSCAN",
            Self::SortedSet => "ZSCAN",
        }
    }

    /// The command that adds elements. `HSET` takes only one field before Redis 4.
    pub(crate) const fn put(self) -> &'static [u8] {
        match self {
            Self::Hash | Self::ExpiringHash => b"HMSET",
            Self::Set | Self::ExpiringSet => b"SADD",
            Self::SortedSet => b"ZADD",
        }
    }

    /// Returns the commands for the TTLs of its elements, if they may have any.
    pub(crate) const fn expiry(self) -> Option<Expiry> {
        match self {
            Self::ExpiringHash => Some(Expiry {
                read: b"HPTTL",
                set: b"HPEXPIRE",
                delete: b"HDEL",
                list: b"FIELDS",
                words: 2,
            }),
            Self::ExpiringSet => Some(Expiry {
                read: b"SPTTL",
                set: b"SPEXPIRE",
                delete: b"SREM",
                list: b"MEMBERS",
                words: 1,
            }),
            Self::Hash | Self::Set | Self::SortedSet => None,
        }
    }

    /// Queues the read of the TTLs of elements, if they may have any.
    pub(crate) fn read_ttls(self, key: &[u8], names: &[Bytes], push: &mut impl FnMut(&[&[u8]])) {
        if let Some(Expiry { read, list, .. }) = self.expiry().filter(|_| !names.is_empty()) {
            let count = names.len().to_string();
            push(&command(&[read, key, list, count.as_bytes()], names));
        }
    }
}

/// A piece of a large key.
#[derive(Clone, Debug)]
pub(crate) enum Piece {
    /// The page of a collection at this cursor.
    Page(Kind, String),
    /// The TTLs of the elements in a page.
    Ttls {
        kind: Kind,
        names: Vec<Bytes>,
        /// The cursor after the page.
        cursor: String,
    },
    /// The length of a list, and the elements at these indexes. No range is empty.
    Ranges([Range<usize>; 2]),
    /// The length of a string, and these bytes.
    Bytes(Range<u64>),
    /// Entries of a stream.
    Entries(stream::Query),
}

impl Piece {
    /// Returns the commands that read it.
    pub(crate) fn commands(&self, key: &[u8], push: &mut impl FnMut(&[&[u8]])) {
        match self {
            Self::Page(kind, cursor) => {
                push(&[
                    kind.scan().as_bytes(),
                    key,
                    cursor.as_bytes(),
                    b"COUNT",
                    PAGE,
                ]);
            }
            Self::Ttls { kind, names, .. } => kind.read_ttls(key, names, push),
            Self::Ranges(ranges) => {
                push(&[b"LLEN", key]);
                for range in ranges {
                    let ends = [range.start, range.end - 1].map(|it| it.to_string());
                    push(&command(&[b"LRANGE", key], &ends));
                }
            }
            Self::Bytes(range) => {
                push(&[b"STRLEN", key]);
                let ends = [range.start, range.end - 1].map(|it| it.to_string());
                push(&command(&[b"GETRANGE", key], &ends));
            }
            Self::Entries(query) => query.commands(key, push),
        }
    }
}
