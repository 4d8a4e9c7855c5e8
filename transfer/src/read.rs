//! Reads at the source.
//!
//! Values are read in transactions that end with `INFO replication`, which gives the offset of the
//! log that the values belong to.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_runtime::peer::Error;

use crate::link::{Link, broken, refused};
use crate::log;

/// `COUNT` of a `SCAN`.
const SCAN_COUNT: &str = "200";
/// The same when most keys belong to other slots.
const SPARSE_COUNT: &str = "1000";
/// `COUNT` for the elements of a collection.
const PIECE: &str = "200";

/// Keys of one database that are read together.
#[derive(Clone, Debug)]
pub struct Keys {
    /// The database.
    pub db: u32,
    /// The keys.
    pub keys: Vec<Bytes>,
    /// A scan found them; the others were written.
    pub is_found: bool,
}

/// A collection that is read in pieces.
#[derive(Clone, Debug)]
pub struct Large {
    /// The database.
    pub db: u32,
    /// The key.
    pub key: Bytes,
    /// What it is.
    pub kind: Kind,
}

/// Collections whose elements have names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Fields with values.
    Hash,
    /// The same at a server where each field may have a TTL, which `HSCAN` does not show.
    ExpiringHash,
    /// Members.
    Set,
    /// Members with scores.
    SortedSet,
}

impl Kind {
    /// The kind with this name in answers to `TYPE`.
    pub fn named(name: &str, has_field_ends: bool) -> Option<Self> {
        match name {
            "hash" if has_field_ends => Some(Self::ExpiringHash),
            "hash" => Some(Self::Hash),
            "set" => Some(Self::Set),
            "zset" => Some(Self::SortedSet),
            _ => None,
        }
    }

    const fn scan(self) -> &'static str {
        match self {
            Self::Hash | Self::ExpiringHash => "HSCAN",
            Self::Set => "SSCAN",
            Self::SortedSet => "ZSCAN",
        }
    }

    /// The commands that add and remove elements.
    pub const fn changes(self) -> [&'static [u8]; 2] {
        match self {
            Self::Hash | Self::ExpiringHash => [b"HSET", b"HDEL"],
            Self::Set => [b"SADD", b"SREM"],
            Self::SortedSet => [b"ZADD", b"ZREM"],
        }
    }
}

/// A read.
#[derive(Clone, Debug)]
pub enum Read {
    /// The next page of a `SCAN`.
    Scan {
        /// The database.
        db: u32,
        /// The cursor.
        cursor: String,
        /// Most keys belong to other slots.
        is_sparse: bool,
    },
    /// The values of keys that are strings.
    Strings {
        /// The keys.
        keys: Keys,
        /// Whether to read their TTLs.
        timed: bool,
    },
    /// The sizes and types of keys.
    Sizes(Keys),
    /// Keys as dumps.
    Dumps(Keys),
    /// A piece of a collection.
    Piece {
        /// The collection.
        of: Large,
        /// The cursor.
        cursor: String,
    },
    /// The TTLs of the fields in a piece of a hash.
    FieldTtls {
        /// The hash.
        of: Large,
        /// The fields.
        fields: Vec<Bytes>,
        /// The cursor after the piece.
        cursor: String,
    },
    /// The TTL and the length of a list, and two ranges of it.
    Ranges {
        /// The database.
        db: u32,
        /// The key.
        key: Bytes,
        /// The indexes. No range is empty.
        ranges: [Range<usize>; 2],
    },
    /// Elements of a collection, and its TTL.
    Elements {
        /// The collection.
        of: Large,
        /// The elements.
        elements: Vec<Box<[u8]>>,
    },
}

impl Read {
    /// Whether a scan can only end after it.
    pub const fn is_of_scan(&self) -> bool {
        match self {
            Self::Strings { keys, .. } | Self::Sizes(keys) | Self::Dumps(keys) => keys.is_found,
            Self::Scan { .. }
            | Self::Piece { .. }
            | Self::FieldTtls { .. }
            | Self::Ranges { .. }
            | Self::Elements { .. } => true,
        }
    }

    /// Whether the copy of these slots is incomplete without it.
    pub fn concerns(&self, slots: &BTreeSet<SlotId>) -> bool {
        match self {
            // The scan for these slots has ended, so none of its reads is left.
            Self::Strings { keys, .. } | Self::Sizes(keys) | Self::Dumps(keys) => {
                let is_held = |key: &Bytes| slots.contains(&SlotId::of_key(key));
                !keys.is_found && keys.keys.iter().any(is_held)
            }
            Self::Piece { of, .. } | Self::FieldTtls { of, .. } | Self::Elements { of, .. } => {
                slots.contains(&SlotId::of_key(&of.key))
            }
            Self::Ranges { key, .. } => slots.contains(&SlotId::of_key(key)),
            Self::Scan { .. } => false,
        }
    }
}

/// The answer to a read.
#[derive(Debug)]
pub struct Answer {
    /// The offset of the log that the values belong to; `None` for keys and sizes.
    pub offset: Option<u64>,
    /// One value for each command.
    pub values: Vec<Value>,
}

/// A read in flight.
#[derive(Debug)]
pub struct PendingRead {
    /// The read.
    pub read: Read,
    /// Replies before the answer, such as `QUEUED`. An error among them is an error of the read.
    before: usize,
    /// Replies that are the answer; 0 for a transaction, whose answer is one array.
    plain: usize,
}

impl PendingRead {
    /// Queues a read; `selected` is the database of the connection.
    pub fn push(link: &mut Link, selected: &mut u32, read: Read) -> Self {
        let db = match &read {
            Read::Scan { db, .. } | Read::Ranges { db, .. } => *db,
            Read::Strings { keys, .. } | Read::Sizes(keys) | Read::Dumps(keys) => keys.db,
            Read::Piece { of, .. } | Read::FieldTtls { of, .. } | Read::Elements { of, .. } => {
                of.db
            }
        };
        let mut before = 0;
        if *selected != db {
            *selected = db;
            link.push(&["SELECT", &db.to_string()]);
            before = 1;
        }
        let plain = match &read {
            Read::Scan {
                cursor, is_sparse, ..
            } => {
                let count = if *is_sparse { SPARSE_COUNT } else { SCAN_COUNT };
                link.push(&["SCAN", cursor, "COUNT", count]);
                1
            }
            Read::Sizes(keys) => {
                for key in &keys.keys {
                    // One sample is too few: the first node of a list may be almost empty.
                    link.push(&[&b"MEMORY"[..], b"USAGE", key, b"SAMPLES", b"5"]);
                    link.push(&[&b"TYPE"[..], key]);
                }
                2 * keys.keys.len()
            }
            Read::Strings { .. }
            | Read::Dumps(_)
            | Read::Piece { .. }
            | Read::FieldTtls { .. }
            | Read::Ranges { .. }
            | Read::Elements { .. } => {
                link.push(&["MULTI"]);
                before += 2 + values(link, &read);
                link.push(&["INFO", "replication"]);
                link.push(&["EXEC"]);
                0
            }
        };
        Self {
            read,
            before,
            plain,
        }
    }

    /// Reads the answer.
    pub async fn answer(&self, link: &mut Link) -> Result<Answer, Error> {
        link.expect(self.before).await?;
        if self.plain > 0 {
            let mut values = Vec::with_capacity(self.plain);
            for _ in 0..self.plain {
                values.push(link.receive().await?);
            }
            if let Read::Scan { .. } = self.read {
                values = values.into_iter().map(refused).collect::<Result<_, _>>()?;
            }
            return Ok(Answer {
                offset: None,
                values,
            });
        }
        let odd = |link: &Link| broken(link.addr(), &"a transaction has no answer");
        let Value::Array(Some(mut values)) = refused(link.receive().await?)? else {
            return Err(odd(link));
        };
        let info = values.pop().ok_or_else(|| odd(link))?;
        let offset = info.as_str().and_then(log::offset);
        Ok(Answer {
            offset: Some(offset.ok_or_else(|| odd(link))?),
            values,
        })
    }
}

/// Queues the commands of a transaction, and returns their number.
fn values(link: &mut Link, read: &Read) -> usize {
    match read {
        Read::Strings { keys, timed } => {
            let command: Vec<&[u8]> = std::iter::once(&b"MGET"[..])
                .chain(keys.keys.iter().map(AsRef::as_ref))
                .collect();
            link.push(&command);
            if !timed {
                return 1;
            }
            keys.keys.iter().for_each(|key| push_ttl(link, key));
            1 + keys.keys.len()
        }
        Read::Dumps(keys) => {
            for key in &keys.keys {
                link.push(&[&b"DUMP"[..], key]);
                push_ttl(link, key);
            }
            2 * keys.keys.len()
        }
        Read::Piece { of, cursor } => {
            push_ttl(link, &of.key);
            let scan = of.kind.scan().as_bytes();
            link.push(&[scan, &of.key, cursor.as_bytes(), b"COUNT", PIECE.as_bytes()]);
            2
        }
        Read::Elements { of, elements } => {
            push_ttl(link, &of.key);
            if elements.is_empty() {
                return 1;
            }
            let name: &[u8] = match of.kind {
                Kind::Hash | Kind::ExpiringHash => b"HMGET",
                Kind::Set => b"SMISMEMBER",
                Kind::SortedSet => b"ZMSCORE",
            };
            let command: Vec<&[u8]> = [name, &of.key]
                .into_iter()
                .chain(elements.iter().map(AsRef::as_ref))
                .collect();
            link.push(&command);
            if of.kind != Kind::ExpiringHash {
                return 2;
            }
            push_field_ttls(link, &of.key, elements);
            3
        }
        Read::FieldTtls { of, fields, .. } => {
            push_ttl(link, &of.key);
            push_field_ttls(link, &of.key, fields);
            2
        }
        Read::Ranges { key, ranges, .. } => {
            push_ttl(link, key);
            link.push(&[&b"LLEN"[..], key]);
            for range in ranges {
                let (first, last) = (range.start.to_string(), (range.end - 1).to_string());
                link.push(&[&b"LRANGE"[..], key, first.as_bytes(), last.as_bytes()]);
            }
            4
        }
        Read::Scan { .. } | Read::Sizes(_) => 0,
    }
}

fn push_ttl(link: &mut Link, key: &[u8]) {
    link.push(&[&b"PTTL"[..], key]);
}

fn push_field_ttls(link: &mut Link, key: &[u8], fields: &[impl AsRef<[u8]>]) {
    let count = fields.len().to_string();
    let mut command = vec![b"HPTTL", key, b"FIELDS", count.as_bytes()];
    command.extend(fields.iter().map(AsRef::as_ref));
    link.push(&command);
}
