//! Copies large keys piece by piece.

use std::ops::Range;

use bytes::Bytes;
use codis_core::resp::Value;

use super::{Copied, Copy, GONE, ends_in};
use crate::features::Features;
use crate::obstacle::Unsupported;
use crate::pieces::list::Run;
use crate::pieces::{PIECE_BYTES, Pieces, stream, string};
use crate::read::{Kind, Large, Piece, Read, command};
use crate::target::{Target, Write};

/// Elements in a piece of a list.
const RANGE_ELEMENTS: usize = 2000;
/// Elements in one command. The number is even, so that pairs stay together.
const COMMAND_ELEMENTS: usize = 2000;

impl Copy<'_> {
    /// Starts to read a key of this `TYPE` in pieces; `false` if that is not possible.
    pub(super) fn divide(&mut self, target: usize, (db, key): (u32, &Bytes), kind: &str) -> bool {
        if kind == "stream" && !self.targets[target].features.has_redis_6_2() {
            return false;
        }
        let first = first_piece(kind, self.features);
        let Some((piece, pieces)) = first.filter(|_| self.ledger.can_divide(db, key)) else {
            return false;
        };
        self.ledger.divide(db, key, pieces);
        if kind == "stream" {
            self.ledger.streams.note(db, key);
        }
        let key = key.clone();
        self.todo.push_back(Read::Piece(Large { db, key }, piece));
        true
    }

    pub(super) fn piece(&mut self, of: Large, piece: Piece, mut values: Vec<Value>) -> Copied {
        let (db, key, ttl) = (of.db, &of.key[..], values.pop());
        // A key that has expired looks empty before the replication stream has its deletion, and at
        // a late replica it may return.
        let number = self.ledger.routes.of(db, key).filter(|_| ttl != Some(GONE));
        let Some((number, pieces)) = number.zip(self.ledger.pieces(db, key)) else {
            self.ledger.restart(db, key);
            return Copied::default();
        };
        if self.written.contains(key) {
            self.todo.push_back(Read::Piece(of, piece));
            return Copied::default();
        }
        let (target, ends_in) = (&mut self.targets[number], ends_in(ttl.as_ref()));
        let (next, bytes) = target.guarded((db, key), Write::Extend, |target| {
            let name = target.name_for_pieces(key);
            let mut writer = Writer::new(target, db, &name);
            let next = writer.write(pieces, piece, &values);
            if matches!(next, Some(Next::Done)) {
                writer.target.end_pieces(db, key, ends_in);
            } else if writer.bytes > 0 {
                writer.target.note_piece(db, key);
            }
            (next, writer.bytes)
        });
        let copied = Copied {
            keys: matches!(next, Some(Next::Done)).into(),
            bytes: bytes as u64,
        };
        match next {
            None => self.ledger.restart(db, key),
            // Few keys may be open where they are staged or can be evicted.
            Some(Next::Read(piece)) if target.replacement().is_some() || target.is_cache() => {
                self.todo.push_front(Read::Piece(of, piece))
            }
            Some(Next::Read(piece)) => self.todo.push_back(Read::Piece(of, piece)),
            Some(Next::Done) => self.ledger.copied(self.clock, db, key, ends_in),
        }
        copied
    }
}

/// Lists and streams begin with one element, as the size of their elements is unknown.
fn first_piece(kind: &str, features: Features) -> Option<(Piece, Pieces)> {
    Some(match kind {
        "list" => {
            let mut run = Run::default();
            (Piece::Ranges(run.plan(1)), Pieces::List(run))
        }
        "stream" => {
            let mut cursor = stream::Cursor::default();
            (
                Piece::Entries(cursor.plan(1, false)),
                Pieces::Stream(cursor),
            )
        }
        "string" => {
            let prefix = string::Prefix::default();
            (Piece::Bytes(prefix.plan()), Pieces::String(prefix))
        }
        other => {
            let kind = Kind::named(other, features)?;
            (Piece::Page(kind, "0".to_owned()), Pieces::unchanged())
        }
    })
}

/// What follows a piece.
enum Next {
    Read(Piece),
    Done,
}

impl Next {
    fn after_page(kind: Kind, cursor: String) -> Self {
        match cursor.as_str() {
            "0" => Self::Done,
            _ => Self::Read(Piece::Page(kind, cursor)),
        }
    }
}

/// Writes one piece at a target. Each method returns `None` if the key must be read from the start.
pub(super) struct Writer<'a> {
    pub target: &'a mut Target,
    pub db: u32,
    pub key: &'a [u8],
    /// The length of the values.
    pub bytes: usize,
}

impl<'a> Writer<'a> {
    pub(super) const fn new(target: &'a mut Target, db: u32, key: &'a [u8]) -> Self {
        Self {
            target,
            db,
            key,
            bytes: 0,
        }
    }

    fn write(&mut self, pieces: &mut Pieces, piece: Piece, values: &[Value]) -> Option<Next> {
        match (piece, pieces) {
            (Piece::Page(kind, _), Pieces::Named(_)) => self.page(kind, values.first()?),
            (
                Piece::Ttls {
                    kind,
                    names,
                    cursor,
                },
                Pieces::Named(_),
            ) => {
                self.expire(kind, &names, values.first()?)?;
                Some(Next::after_page(kind, cursor))
            }
            (Piece::Ranges(ranges), Pieces::List(run)) => self.ranges(run, &ranges, values),
            (Piece::Bytes(range), Pieces::String(prefix)) => self.part(prefix, &range, values),
            (Piece::Entries(query), Pieces::Stream(cursor)) => {
                let features = self.target.features;
                let mut push = |command: &[&[u8]]| self.target.push(self.db, command);
                let extended = cursor.extend(self.key, (&query, values), features, &mut push)?;
                self.bytes = extended.bytes;
                Some(
                    extended
                        .next
                        .map(Piece::Entries)
                        .map_or(Next::Done, Next::Read),
                )
            }
            _ => None,
        }
    }

    pub(super) fn push(&mut self, name: &[u8], args: &[impl AsRef<[u8]>]) {
        self.target.push(self.db, &command(&[name, self.key], args));
    }

    /// Adds elements by as many commands as their number requires.
    pub(super) fn append(&mut self, name: &[u8], elements: &[&[u8]]) {
        self.bytes += elements.iter().map(|it| it.len()).sum::<usize>();
        for chunk in elements.chunks(COMMAND_ELEMENTS) {
            self.push(name, chunk);
        }
    }

    /// Adds the elements of a collection, given in the order in which a server returns them.
    pub(super) fn put(&mut self, kind: Kind, elements: &mut [&[u8]]) {
        if kind == Kind::SortedSet {
            // `ZADD` takes the score first.
            elements.chunks_mut(2).for_each(<[_]>::reverse);
        }
        self.append(kind.put(), elements);
    }

    /// Ends the copies at the target, which cannot store the key.
    pub(super) fn refuse(&mut self, what: Unsupported) {
        self.target.refuse(self.db, self.key, what);
    }

    fn page(&mut self, kind: Kind, page: &Value) -> Option<Next> {
        let [cursor, Value::Array(Some(elements))] = page.as_array()? else {
            return None;
        };
        let cursor = cursor.as_str()?.to_owned();
        let mut elements: Vec<&[u8]> = elements
            .iter()
            .map(Value::as_bytes)
            .collect::<Option<_>>()?;
        if elements.is_empty() {
            return Some(Next::after_page(kind, cursor));
        }
        self.put(kind, &mut elements);
        let Some(expiry) = kind.expiry() else {
            return Some(Next::after_page(kind, cursor));
        };
        let names = elements.into_iter().step_by(expiry.words);
        let names = names.map(Bytes::copy_from_slice).collect();
        Some(Next::Read(Piece::Ttls {
            kind,
            names,
            cursor,
        }))
    }

    /// Sets the TTLs of elements from the reply to [`Kind::read_ttls`].
    pub(super) fn expire(&mut self, kind: Kind, names: &[Bytes], ttls: &Value) -> Option<()> {
        let (expiry, features) = (kind.expiry()?, self.target.features);
        for (name, ttl) in names.iter().zip(ttls.as_array()?) {
            if *ttl == GONE {
                self.push(expiry.delete, &[name]);
            } else if let Some(millis) = ends_in(Some(ttl)) {
                if let Some(what) = features.lacks_ttls_of(kind) {
                    self.refuse(what);
                }
                let millis = millis.to_string();
                self.push(expiry.set, &[millis.as_bytes(), expiry.list, b"1", name]);
            }
        }
        Some(())
    }

    fn ranges(
        &mut self,
        run: &mut Run,
        ranges: &[Range<usize>; 2],
        values: &[Value],
    ) -> Option<Next> {
        let [Value::Integer(len), head, tail] = values else {
            return None;
        };
        let read = [
            (ranges[0].start, head.as_array()?),
            (ranges[1].start, tail.as_array()?),
        ];
        let more = run.extend(usize::try_from(*len).ok()?, read)?;
        match more.trim {
            None => self.target.push(self.db, &[b"DEL", self.key]),
            Some([0, 0]) => {}
            Some([head, tail]) => {
                self.push(b"LTRIM", &[head.to_string(), format!("-{}", tail + 1)])
            }
        }
        let head: Vec<&[u8]> = more.head.iter().rev().filter_map(Value::as_bytes).collect();
        let tail: Vec<&[u8]> = more.tail.iter().filter_map(Value::as_bytes).collect();
        for (name, elements) in [(b"LPUSH", &head), (b"RPUSH", &tail)] {
            if !elements.is_empty() {
                self.push(name, elements);
            }
        }
        self.bytes = head.iter().chain(&tail).map(|it| it.len()).sum();
        if run.is_whole() {
            return Some(Next::Done);
        }
        let count = PIECE_BYTES * (head.len() + tail.len()) / self.bytes.max(1);
        let ranges = run.plan(count.clamp(1, RANGE_ELEMENTS));
        Some(Next::Read(Piece::Ranges(ranges)))
    }

    fn part(
        &mut self,
        prefix: &mut string::Prefix,
        range: &Range<u64>,
        values: &[Value],
    ) -> Option<Next> {
        let [Value::Integer(len @ 1..), Value::Bulk(Some(part))] = values else {
            return None;
        };
        self.bytes = part.len();
        if range.start == 0 {
            // The server would copy a growing string again and again.
            self.push(b"SETRANGE", &[(len - 1).to_string().as_str(), "\0"]);
        }
        self.push(b"SETRANGE", &[range.start.to_string().as_bytes(), part]);
        if prefix.extend(range, part.len()) {
            return Some(Next::Done);
        }
        Some(Next::Read(Piece::Bytes(prefix.plan())))
    }
}
