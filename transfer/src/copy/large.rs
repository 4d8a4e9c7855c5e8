//! Copies large collections piece by piece.

use std::collections::HashSet;
use std::ops::Range;

use bytes::Bytes;
use codis_core::resp::Value;

use super::{Copied, Copy, ends_in};
use crate::list::Run;
use crate::pieces::Pieces;
use crate::read::{Kind, Large, Read};
use crate::target::Target;

/// Changed elements that are read together.
const ELEMENTS: usize = 500;
/// Limits for a piece of a list.
const RANGE_BYTES: usize = 128 * 1024;
const RANGE_ELEMENTS: usize = 2000;
/// The TTL of a key or field that does not exist.
const GONE: Value = Value::Integer(-2);

impl Copy<'_> {
    /// Starts to read a key of this `TYPE` in pieces; `false` if that is not possible.
    pub(super) fn divide(&mut self, db: u32, key: &Bytes, kind: &str) -> bool {
        if !self.ledger.can_divide(db, key) {
            return false;
        }
        let key = key.clone();
        if let Some(kind) = Kind::named(kind, self.has_field_ends) {
            self.ledger.divide(db, &key, Pieces::unchanged());
            let (of, cursor) = (Large { db, key, kind }, "0".to_owned());
            self.todo.push_back(Read::Piece { of, cursor });
        } else if kind == "list" {
            let mut run = Run::default();
            // The size of its elements is still unknown.
            let ranges = run.plan(1);
            self.ledger.divide(db, &key, Pieces::List(run));
            self.todo.push_back(Read::Ranges { db, key, ranges });
        } else {
            return false;
        }
        true
    }

    /// The target of a piece. `None` if its slot stays, or if the key is read from the start: then
    /// it may have another type, and the answer is an error.
    ///
    /// Each answer begins with the TTL. A key that has expired looks empty before the log has its
    /// deletion, and at a late replica it may return.
    fn target_of_piece(&mut self, db: u32, key: &[u8], answer: &[Value]) -> Option<usize> {
        if !self.ledger.is_in_pieces(db, key) || answer.first() == Some(&GONE) {
            self.ledger.restart(db, key);
            return None;
        }
        self.ledger.routes.of(key)
    }

    pub(super) fn piece(&mut self, of: Large, values: Vec<Value>) -> Result<Copied, &'static str> {
        let Some(target) = self.target_of_piece(of.db, &of.key, &values) else {
            return Ok(Copied::default());
        };
        let page = values.into_iter().nth(1).ok_or("a piece has no answer")?;
        let (cursor, elements) = crate::sweep::read_page(page)?;
        let bytes = elements.iter().map(|it| it.len() as u64).sum();
        if !elements.is_empty() {
            let [put, _] = of.kind.changes();
            let mut command: Vec<&[u8]> = vec![put, &of.key];
            match of.kind {
                Kind::Hash | Kind::ExpiringHash | Kind::Set => {
                    command.extend(elements.iter().map(AsRef::as_ref))
                }
                Kind::SortedSet => {
                    for pair in elements.chunks_exact(2) {
                        command.extend([&pair[1][..], &pair[0][..]]);
                    }
                }
            }
            self.targets[target].push(of.db, &command);
        }
        if of.kind == Kind::ExpiringHash && !elements.is_empty() {
            let fields = elements.into_iter().step_by(2).collect();
            self.todo.push_back(Read::FieldTtls { of, fields, cursor });
        } else {
            self.next_piece(of, cursor);
        }
        Ok(Copied { keys: 0, bytes })
    }

    fn next_piece(&mut self, of: Large, cursor: String) {
        self.todo.push_back(if cursor == "0" {
            let elements = Vec::new();
            Read::Elements { of, elements }
        } else {
            Read::Piece { of, cursor }
        });
    }

    pub(super) fn field_ttls(
        &mut self,
        of: Large,
        fields: &[Bytes],
        cursor: String,
        values: &[Value],
    ) -> Result<Copied, &'static str> {
        if let Some(target) = self.target_of_piece(of.db, &of.key, values) {
            expire_fields(&mut self.targets[target], &of, fields, values.get(1))?;
            self.next_piece(of, cursor);
        }
        Ok(Copied::default())
    }

    /// Copies elements that changed while the collection was read. Elements that changed again, and
    /// were not in this read, are read next.
    pub(super) fn elements(
        &mut self,
        of: Large,
        elements: &[Box<[u8]>],
        values: &[Value],
    ) -> Result<Copied, &'static str> {
        let Some(target) = self.target_of_piece(of.db, &of.key, values) else {
            return Ok(Copied::default());
        };
        let states = values.get(1).and_then(Value::as_array).unwrap_or_default();
        if states.len() != elements.len() {
            return Err("elements have too few answers");
        }
        let [put, remove] = of.kind.changes();
        for (element, state) in elements.iter().zip(states) {
            let key = &of.key[..];
            let target = &mut self.targets[target];
            match (of.kind, state) {
                (Kind::Set, Value::Integer(1)) => target.push(of.db, &[put, key, element]),
                (Kind::Hash | Kind::ExpiringHash, Value::Bulk(Some(value))) => {
                    target.push(of.db, &[put, key, element, value]);
                }
                (Kind::SortedSet, Value::Bulk(Some(score))) => {
                    target.push(of.db, &[put, key, score, element]);
                }
                _ => target.push(of.db, &[remove, key, element]),
            }
        }
        if of.kind == Kind::ExpiringHash && !elements.is_empty() {
            expire_fields(&mut self.targets[target], &of, elements, values.get(2))?;
        }
        let read: HashSet<&Box<[u8]>> = elements.iter().collect();
        loop {
            let Some(mut changed) = self.ledger.changed(of.db, &of.key, ELEMENTS) else {
                self.ledger.restart(of.db, &of.key);
                return Ok(Copied::default());
            };
            if changed.is_empty() {
                break;
            }
            changed.retain(|element| !read.contains(element));
            if !changed.is_empty() {
                let elements = changed;
                self.todo.push_back(Read::Elements { of, elements });
                return Ok(Copied::default());
            }
        }
        self.finish(target, of.db, &of.key, values.first());
        Ok(Copied { keys: 1, bytes: 0 })
    }

    pub(super) fn ranges(
        &mut self,
        db: u32,
        key: Bytes,
        ranges: &[Range<usize>; 2],
        values: &[Value],
    ) -> Result<Copied, &'static str> {
        let Some(number) = self.target_of_piece(db, &key, values) else {
            return Ok(Copied::default());
        };
        let [
            ttl,
            Value::Integer(len),
            Value::Array(Some(head)),
            Value::Array(Some(tail)),
        ] = values
        else {
            return Err("LRANGE gave no list");
        };
        let len = usize::try_from(*len).unwrap_or(0);
        let read = [(ranges[0].start, &head[..]), (ranges[1].start, &tail[..])];
        let run = self.ledger.run(db, &key);
        let Some((more, run)) = run.and_then(|run| Some((run.extend(len, read)?, run))) else {
            self.ledger.restart(db, &key);
            return Ok(Copied::default());
        };
        let target = &mut self.targets[number];
        match more.trim {
            None => target.push(db, &[&b"DEL"[..], &key]),
            Some([0, 0]) => {}
            Some([head, tail]) => {
                let (first, last) = (head.to_string(), format!("-{}", tail + 1));
                target.push(
                    db,
                    &[&b"LTRIM"[..], &key, first.as_bytes(), last.as_bytes()],
                );
            }
        }
        let head: Vec<&[u8]> = more.head.iter().rev().filter_map(Value::as_bytes).collect();
        let tail: Vec<&[u8]> = more.tail.iter().filter_map(Value::as_bytes).collect();
        for (name, elements) in [(b"LPUSH", &head), (b"RPUSH", &tail)] {
            if !elements.is_empty() {
                target.push(db, &[&[name, &key[..]], &elements[..]].concat());
            }
        }
        let bytes: usize = head.iter().chain(&tail).map(|it| it.len()).sum();
        let is_whole = run.is_whole();
        if is_whole {
            self.finish(number, db, &key, Some(ttl));
        } else {
            let count = RANGE_BYTES * (head.len() + tail.len()) / bytes.max(1);
            let ranges = run.plan(count.clamp(1, RANGE_ELEMENTS));
            self.todo.push_back(Read::Ranges { db, key, ranges });
        }
        Ok(Copied {
            keys: is_whole.into(),
            bytes: bytes as u64,
        })
    }

    /// Gives a collection its TTL after the last piece.
    fn finish(&mut self, target: usize, db: u32, key: &[u8], ttl: Option<&Value>) {
        let ends_in = ends_in(ttl);
        self.ledger.copied(self.clock, db, key, ends_in);
        if let Some(millis) = ends_in {
            self.targets[target].push(db, &[b"PEXPIRE", key, millis.to_string().as_bytes()]);
        }
    }
}

/// Gives fields the TTLs in an answer to `HPTTL`.
fn expire_fields(
    target: &mut Target,
    of: &Large,
    fields: &[impl AsRef<[u8]>],
    ttls: Option<&Value>,
) -> Result<(), &'static str> {
    let ttls = ttls.and_then(Value::as_array).ok_or("HPTTL gave no list")?;
    for (field, ttl) in fields.iter().zip(ttls) {
        let (key, field) = (&of.key[..], field.as_ref());
        if let Some(millis) = ends_in(Some(ttl)) {
            let millis = millis.to_string();
            target.push(
                of.db,
                &[b"HPEXPIRE", key, millis.as_bytes(), b"FIELDS", b"1", field],
            );
        } else if *ttl == GONE {
            target.push(of.db, &[b"HDEL", key, field]);
        }
    }
    Ok(())
}
