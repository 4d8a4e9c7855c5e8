//! Copies a key as a single piece, for a target that refuses its dump.

use codis_core::resp::Value;

use super::large::Writer;
use super::{Copied, Copy, GONE, ends_in, warn_if_blocking};
use crate::obstacle::Unsupported;
use crate::pieces::stream;
use crate::read::{Aspect, Keys, Outline, Read};
use crate::target::Write;

impl Copy<'_> {
    /// Queues a read of keys that are copied by commands.
    pub(super) fn read_whole(&mut self, of: &Keys, keys: Vec<(bytes::Bytes, Outline)>) {
        if !keys.is_empty() {
            let (keys, outlines) = keys.into_iter().unzip();
            self.todo.push_back(Read::Whole(of.with(keys), outlines));
        }
    }

    pub(super) fn wholes(
        &mut self,
        keys: &Keys,
        outlines: Vec<Outline>,
        mut rest: &[Value],
    ) -> Result<Copied, &'static str> {
        let (mut copied, mut again, mut gone) = (Copied::default(), Vec::new(), Vec::new());
        for (key, outline) in keys.keys.iter().zip(outlines) {
            let Some([kind, values @ .., ttl]) = rest.split_off(..outline.replies()) else {
                return Err("too few replies to the read of a key");
            };
            let Some(number) = self.target_of(keys, key) else {
                continue;
            };
            if self.written.contains(key) {
                again.push((key.clone(), outline));
                continue;
            }
            let kind = kind.as_str().unwrap_or_default();
            // The read of a dump handles a key that the source lacks.
            if kind == "none" || *ttl == GONE {
                gone.push(key.clone());
                continue;
            }
            let target = &mut self.targets[number];
            match outline.current(kind, values, self.features) {
                None => target.refuse(keys.db, key, Unsupported::Type(kind.to_owned())),
                Some(current) if current != outline => again.push((key.clone(), current)),
                Some(_) => {
                    let ends_in = ends_in(Some(ttl));
                    let bytes = target.guarded((keys.db, key), Write::Replace, |target| {
                        let name = target.name_for_pieces(key);
                        target.begin_pieces(keys.db, key);
                        let mut writer = Writer::new(target, keys.db, &name);
                        writer.whole(&outline, values)?;
                        writer.target.end_pieces(keys.db, key, ends_in);
                        if let Some(age) = keys.ages.as_ref().and_then(|it| it.get(key)) {
                            writer.target.set_age(keys.db, key, *age);
                        }
                        Some(writer.bytes)
                    });
                    let bytes = bytes.ok_or("unexpected reply to the read of a key")?;
                    warn_if_blocking(key, bytes);
                    copied.keys += 1;
                    copied.bytes += bytes as u64;
                    self.ledger.copied(self.clock, keys.db, key, ends_in);
                }
            }
        }
        self.read_whole(keys, again);
        self.read(keys, &gone, Aspect::Dump);
        Ok(copied)
    }
}

impl Writer<'_> {
    /// Creates the key at the target. Returns `None` if the replies do not match the outline.
    fn whole(&mut self, outline: &Outline, values: &[Value]) -> Option<()> {
        let first = values.first()?;
        let elements =
            || -> Option<Vec<&[u8]>> { first.as_array()?.iter().map(Value::as_bytes).collect() };
        match outline {
            Outline::Unknown => return None,
            Outline::String => self.append(b"SET", &[first.as_bytes()?]),
            Outline::List => self.append(b"RPUSH", &elements()?),
            Outline::Named(kind, names) => {
                self.put(*kind, &mut elements()?);
                if let Some(ttls) = values.get(1) {
                    self.expire(*kind, names, ttls)?;
                }
            }
            Outline::Stream(_) if !self.target.features.has_redis_6_2() => {
                self.refuse(Unsupported::Stream);
            }
            Outline::Stream(query) => {
                let features = self.target.features;
                let mut push = |command: &[&[u8]]| self.target.push(self.db, command);
                match stream::put_whole(self.key, (query, values), features, &mut push) {
                    Some(bytes) => self.bytes = bytes,
                    None => self.refuse(Unsupported::StreamState),
                }
            }
        }
        Some(())
    }
}
