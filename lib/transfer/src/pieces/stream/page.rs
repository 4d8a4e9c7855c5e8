//! One piece of a stream: the commands that read it, and their answers.

use std::collections::BTreeMap;

use bytes::Bytes;
use codis_core::resp::Value;

/// Fields of `XINFO` that newer servers have, and the options that set them.
const COUNTERS: [[&str; 2]; 2] = [
    ["entries-added", "ENTRIESADDED"],
    ["max-deleted-entry-id", "MAXDELETEDID"],
];
const GROUP_COUNTERS: [[&str; 2]; 1] = [["entries-read", "ENTRIESREAD"]];
const SETTINGS: [[&str; 2]; 2] = [
    ["idmp-duration", "IDMP-DURATION"],
    ["idmp-maxsize", "IDMP-MAXSIZE"],
];

/// The id of an entry: milliseconds, and a sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(u64, u64);

impl Id {
    /// From `1700000000000-5`.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (millis, sequence) = str::from_utf8(text).ok()?.split_once('-')?;
        Some(Self(millis.parse().ok()?, sequence.parse().ok()?))
    }

    fn of(value: &Value) -> Option<Self> {
        Self::parse(value.as_bytes()?)
    }

    /// The id after it.
    pub(crate) fn next(self) -> Option<Self> {
        let (sequence, carry) = self.1.overflowing_add(1);
        Some(Self(self.0.checked_add(carry.into())?, sequence))
    }

    /// As an argument of a command.
    pub(crate) fn text(self) -> Vec<u8> {
        format!("{}-{}", self.0, self.1).into_bytes()
    }
}

/// A piece to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Query {
    /// Its first id.
    pub from: Id,
    /// The limit for its entries, and for the deliveries of each group.
    pub count: usize,
    /// The groups.
    pub groups: Vec<Bytes>,
    /// It may be the last piece.
    pub with_consumers: bool,
}

impl Query {
    /// Returns the query for a whole stream, with the groups that a previous answer lists.
    pub(crate) fn whole(previous: &[Value]) -> Self {
        let name = |it| field(it, "name")?.as_bytes().map(Bytes::copy_from_slice);
        let groups = previous.get(1).and_then(|list| each(list, name));
        Self {
            from: Id::default(),
            count: isize::MAX.unsigned_abs(),
            groups: groups.unwrap_or_default(),
            with_consumers: true,
        }
    }

    /// Queues the commands that read it.
    pub(crate) fn commands(&self, key: &[u8], push: &mut impl FnMut(&[&[u8]])) {
        let (from, count) = (self.from.text(), self.count.to_string().into_bytes());
        push(&[b"XINFO", b"STREAM", key]);
        push(&[b"XINFO", b"GROUPS", key]);
        push(&[b"XRANGE", key, &from, b"+", b"COUNT", &count]);
        for group in &self.groups {
            push(&[b"XPENDING", key, group, &from, b"+", &count]);
        }
        for group in self.groups.iter().filter(|_| self.with_consumers) {
            push(&[b"XINFO", b"CONSUMERS", key, group]);
        }
    }
}

/// A piece that was read.
#[derive(Debug)]
pub(super) struct Page<'a> {
    /// The first entry of the whole stream; without entries, the id after `last`.
    pub first: Id,
    /// The last id that the stream has generated.
    pub last: Id,
    /// The last id of this piece, if the stream may have more.
    pub cut: Option<Id>,
    /// The fields and values of each entry.
    pub entries: BTreeMap<Id, Vec<&'a [u8]>>,
    /// The mean length of an entry.
    pub entry_bytes: usize,
    pub deliveries: Vec<Delivery<'a>>,
    pub groups: Vec<Group<'a>>,
    /// Each with its group before it.
    pub consumers: Vec<(&'a [u8], &'a [u8])>,
    /// Options of `XSETID`.
    pub counters: Vec<String>,
    /// Options of `XCFGSET`.
    pub settings: Vec<String>,
}

/// A group of consumers.
#[derive(Debug)]
pub(crate) struct Group<'a> {
    pub name: &'a [u8],
    /// The last id that was delivered.
    pub last: Id,
    /// Options of `XGROUP SETID`.
    pub counters: Vec<String>,
}

/// An entry that a consumer has not acknowledged.
#[derive(Debug)]
pub(super) struct Delivery<'a> {
    pub id: Id,
    pub group: &'a [u8],
    pub consumer: &'a [u8],
    /// Milliseconds since it was delivered.
    pub idle: u64,
    /// How often it was delivered.
    pub count: i64,
}

impl<'a> Page<'a> {
    /// Returns the length of the fields and values of its entries.
    pub(super) fn bytes(&self) -> usize {
        self.entries.values().flatten().map(|it| it.len()).sum()
    }

    /// Returns `None` if the stream was replaced, or has state that only a dump carries: the ids of
    /// idempotent producers, and deliveries without a consumer.
    pub(super) fn of(query: &'a Query, values: &'a [Value]) -> Option<Self> {
        let ([stream, groups], rest) = values.split_first_chunk()?;
        if field(stream, "pids-tracked").and_then(Value::as_int) > Some(0) {
            return None;
        }
        let (ranges, consumers) = rest.split_at_checked(1 + query.groups.len())?;
        let last_if_full = |range: &Value| id_of(range.as_array()?.get(query.count - 1)?);
        let entries: BTreeMap<_, _> = each(&ranges[0], entry)?;
        let bytes: usize = entries.values().flatten().map(|it| it.len()).sum();
        let last = Id::of(field(stream, "last-generated-id")?)?;
        let first = id_of(field(stream, "first-entry")?);
        let mut page = Self {
            first: first.or(last.next()).unwrap_or(last),
            last,
            cut: ranges.iter().filter_map(last_if_full).min(),
            entry_bytes: bytes / entries.len().max(1),
            entries,
            deliveries: Vec::new(),
            groups: each(groups, group)?,
            consumers: Vec::new(),
            counters: options(stream, &COUNTERS),
            settings: options(stream, &SETTINGS),
        };
        for (group, pending) in query.groups.iter().zip(&ranges[1..]) {
            page.deliveries
                .append(&mut each(pending, |it| delivery(group, it))?);
        }
        for (group, consumers) in query.groups.iter().zip(consumers) {
            let consumer = |it| Some((&group[..], field(it, "name")?.as_bytes()?));
            page.consumers.append(&mut each(consumers, consumer)?);
        }
        if let Some(cut) = page.cut {
            page.entries.retain(|id, _| *id <= cut);
            page.deliveries.retain(|it| it.id <= cut);
        }
        Some(page)
    }
}

fn each<'a, T, C: FromIterator<T>>(
    list: &'a Value,
    read: impl Fn(&'a Value) -> Option<T>,
) -> Option<C> {
    list.as_array()?.iter().map(read).collect()
}

/// The id that an entry or a delivery begins with.
fn id_of(row: &Value) -> Option<Id> {
    Id::of(row.as_array()?.first()?)
}

fn entry(row: &Value) -> Option<(Id, Vec<&[u8]>)> {
    Some((id_of(row)?, each(row.as_array()?.get(1)?, Value::as_bytes)?))
}

fn delivery<'a>(group: &'a [u8], row: &'a Value) -> Option<Delivery<'a>> {
    let [id, consumer, Value::Integer(idle), Value::Integer(count)] = row.as_array()? else {
        return None;
    };
    Some(Delivery {
        id: Id::of(id)?,
        group,
        consumer: consumer.as_bytes()?,
        // It is -1 after `XNACK`.
        idle: u64::try_from(*idle).ok()?,
        count: *count,
    })
}

fn group(info: &Value) -> Option<Group<'_>> {
    Some(Group {
        name: field(info, "name")?.as_bytes()?,
        last: Id::of(field(info, "last-delivered-id")?)?,
        counters: options(info, &GROUP_COUNTERS),
    })
}

/// Parses the reply to `XINFO GROUPS`.
pub(crate) fn groups(reply: &Value) -> Option<Vec<Group<'_>>> {
    each(reply, group)
}

fn field<'a>(info: &'a Value, name: &str) -> Option<&'a Value> {
    let mut pairs = info.as_array()?.chunks_exact(2);
    pairs.find(|pair| pair[0].as_str() == Some(name))?.last()
}

/// An option with its value for each of these fields that `info` has.
fn options(info: &Value, fields: &[[&str; 2]]) -> Vec<String> {
    let option = |[name, option]: &[&str; 2]| {
        let value = match field(info, name)? {
            Value::Integer(number) => number.to_string(),
            other => other.as_str()?.to_owned(),
        };
        Some([(*option).to_owned(), value])
    };
    fields.iter().filter_map(option).flatten().collect()
}
