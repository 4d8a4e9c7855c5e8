//! The keys of a server: in its memory, in its replication backlog and on its disk.
//!
//! The disk is an append-only file. It has all that the process wrote, unless the host loses its
//! power before the last changes are synced.

use std::collections::BTreeMap;

use codis_core::copy::Receipt;
use codis_core::identity::{INFO_FIELD, Tail};

use crate::moment::Moment;

/// A key: its slot, the client that owns it, and its number among that client's keys in the slot.
pub(crate) type Key = (u16, usize, u64);

/// The end of a server's files: the number of their rewrites, and the commands since the last one.
pub(crate) type Position = (u64, usize);

/// One entry of the replication stream.
#[derive(Clone, Copy, Debug)]
struct Change {
    /// When this server applied it.
    at: Moment,
    /// The replication offset after it.
    offset: u64,
    key: Key,
    value: Option<u64>,
    before: Option<u64>,
    /// The id and the attempt of the request that has made it.
    request: Option<(u64, u32)>,
}

/// The keys of one server, with their history.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keyspace {
    keys: BTreeMap<Key, u64>,
    backlog: Vec<Change>,
    /// The checksums of the commands in its file, since the last rewrite or full sync.
    file: Vec<u32>,
    /// The number of those, the time of the last one, and the number of keys then.
    base: (u64, Moment, u64),
    /// The attempt of each request whose write is a part of the keys.
    requests: BTreeMap<u64, u32>,
    /// The offset at which the backlog begins.
    backlog_from: u64,
    /// When its files were last written.
    written: Moment,
    /// The newest version of each key that the server ever had.
    had: BTreeMap<Key, u64>,
    /// The newest version of each key in files that were set aside.
    aside: BTreeMap<Key, u64>,
    /// The newest version of each key that a power cut or an emptied disk has destroyed.
    destroyed: BTreeMap<Key, u64>,
    /// The receipt of the last copy, and when this server stored it.
    receipt: Option<(Receipt, Moment)>,
}

impl Keyspace {
    /// The value of a key.
    pub(crate) fn get(&self, key: Key) -> Option<u64> {
        self.keys.get(&key).copied()
    }

    /// The newest version of a key that the server ever had.
    pub(crate) fn had(&self, key: Key) -> Option<u64> {
        self.had.get(&key).copied()
    }

    /// The newest version of a key on the disk, including the files that were set aside.
    pub(crate) fn on_disk(&self, key: Key) -> Option<u64> {
        self.get(key).max(self.aside(key))
    }

    /// The newest version of a key in the files that were set aside.
    pub(crate) fn aside(&self, key: Key) -> Option<u64> {
        self.aside.get(&key).copied()
    }

    /// The newest version of a key that a fault has destroyed on this server.
    pub(crate) fn destroyed(&self, key: Key) -> Option<u64> {
        self.destroyed.get(&key).copied()
    }

    /// The receipt of the last copy.
    pub(crate) fn receipt(&self) -> Option<Receipt> {
        self.receipt.clone().map(|(receipt, _)| receipt)
    }

    /// Stores a receipt. It is replicated with the change at its offset.
    pub(crate) fn store_receipt(&mut self, at: Moment, receipt: Receipt) {
        self.receipt = Some((receipt, at));
    }

    /// When its files were last written.
    pub(crate) const fn written(&self) -> Moment {
        self.written
    }

    /// When its files were last rewritten.
    pub(crate) const fn rewritten(&self) -> Moment {
        self.base.1
    }

    pub(crate) const fn position(&self) -> Position {
        (self.base.0, self.file.len())
    }

    /// The size of its files. A key takes less space than a command.
    pub(crate) const fn bytes(&self) -> u64 {
        20 * self.base.2 + 100 * self.file.len() as u64
    }

    /// Replaces the commands in its files by the keys.
    pub(crate) fn rewrite(&mut self, now: Moment) {
        self.file.clear();
        (self.base, self.written) = ((self.base.0 + 1, now, self.count()), now);
    }

    /// Replaces the disk by an `old` one, whose files may have been `touched`.
    pub(crate) fn restore(&mut self, old: Self, touched: Option<Moment>) {
        self.erase();
        *self = Self {
            had: std::mem::take(&mut self.had),
            destroyed: std::mem::take(&mut self.destroyed),
            backlog: Vec::new(),
            ..old
        };
        if let Some(now) = touched {
            (self.base.1, self.written) = (now, now);
        }
    }

    /// The line of `INFO` by which a start shows the last commands of the file.
    pub(crate) fn shown_tail(&self) -> String {
        let names = Vec::from_iter(Tail::of(&self.file).names());
        format!("{INFO_FIELD}:/{}", names.join("/"))
    }

    /// The number of keys.
    pub(crate) fn count(&self) -> u64 {
        self.keys.len() as u64
    }

    /// All keys.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> {
        self.keys.keys().copied()
    }

    /// The keys of a slot.
    pub(crate) fn keys_of(&self, slot: u16) -> impl Iterator<Item = Key> {
        let keys = self.keys.range((slot, 0, 0)..(slot + 1, 0, 0));
        keys.map(|(key, _)| *key)
    }

    /// Sets or deletes a key; `offset` is the replication offset after that.
    pub(crate) fn write(&mut self, at: Moment, offset: u64, key: Key, value: Option<u64>) {
        let before = self.put(key, value);
        self.written = at;
        let words = [key.0.into(), key.1 as u64, key.2, value.unwrap_or(u64::MAX)];
        let mix = |sum: u32, it: u64| (sum ^ it as u32).wrapping_mul(0x9e37_79b1);
        self.file.push(words.into_iter().fold(1, mix));
        self.backlog.push(Change {
            at,
            offset,
            key,
            value,
            before,
            request: None,
        });
    }

    /// Names the request of the last change. Returns true if another attempt of it has run here.
    pub(crate) fn attribute(&mut self, (id, attempt): (u64, u32)) -> bool {
        if let Some(change) = self.backlog.last_mut() {
            change.request = Some((id, attempt));
        }
        self.requests
            .insert(id, attempt)
            .is_some_and(|it| it != attempt)
    }

    /// Returns true if a request has arrived as a command, and so with its marks.
    pub(crate) fn has_streamed(&self, request: (u64, u32)) -> bool {
        self.backlog.iter().any(|it| it.request == Some(request))
    }

    /// The offset at which the backlog begins.
    pub(crate) const fn backlog_from(&self) -> u64 {
        self.backlog_from
    }

    fn put(&mut self, key: Key, value: Option<u64>) -> Option<u64> {
        let Some(value) = value else {
            return self.keys.remove(&key);
        };
        raise(&mut self.had, key, value);
        self.keys.insert(key, value)
    }

    /// Whether a replica at `offset` can continue from the backlog.
    pub(crate) const fn reaches_back_to(&self, offset: u64) -> bool {
        self.backlog_from <= offset
    }

    /// Applies the changes of `master` after the offset `from`, up to the offset `to`.
    pub(crate) fn replay(&mut self, now: Moment, master: &Self, (from, to): (u64, u64)) {
        let first = master
            .backlog
            .partition_point(|change| change.offset <= from);
        for change in master.backlog[first..]
            .iter()
            .take_while(|it| it.offset <= to)
        {
            self.write(now, change.offset, change.key, change.value);
            if let Some(request) = change.request {
                self.attribute(request);
            }
        }
        let receipt = master.receipt().filter(|it| it.offset <= to);
        if let Some(receipt) = receipt.filter(|it| self.receipt().as_ref() != Some(it)) {
            self.store_receipt(now, receipt);
        }
    }

    /// Replaces all keys by those of `master`, which is at `offset`.
    pub(crate) fn load(&mut self, now: Moment, master: &Self, offset: u64) {
        self.receipt = master.receipt().map(|it| (it, now));
        self.keys.clear();
        self.requests.clone_from(&master.requests);
        for (key, value) in &master.keys {
            self.put(*key, Some(*value));
        }
        self.rewrite(now);
        self.restart_backlog(offset);
    }

    /// Drops the backlog; the stream continues at `offset`.
    pub(crate) fn restart_backlog(&mut self, offset: u64) {
        self.backlog.clear();
        self.backlog_from = offset;
    }

    /// Undoes the changes after `synced`, which had not reached the disk when the power failed.
    pub(crate) fn lose_after(&mut self, synced: Moment) {
        self.receipt.take_if(|(_, at)| *at > synced);
        let synced = synced.max(self.rewritten());
        while let Some(change) = self.backlog.pop_if(|change| change.at > synced) {
            self.put(change.key, change.before);
            self.file.pop();
            if let Some((id, _)) = change.request {
                self.requests.remove(&id);
            }
            if let Some(value) = change.value {
                raise(&mut self.destroyed, change.key, value);
            }
        }
    }

    /// Empties the disk.
    pub(crate) fn erase(&mut self) {
        for (key, value) in std::mem::take(&mut self.keys) {
            raise(&mut self.destroyed, key, value);
        }
        self.receipt = None;
        self.aside.clear();
        self.file.clear();
        self.requests.clear();
        self.backlog.clear();
    }

    /// Keeps a copy of the files where no full sync overwrites it.
    pub(crate) fn set_aside(&mut self) {
        for (key, value) in &self.keys {
            raise(&mut self.aside, *key, *value);
        }
    }
}

/// Records a version of a key, if it is the newest.
pub(crate) fn raise(versions: &mut BTreeMap<Key, u64>, key: Key, value: u64) {
    let newest = versions.entry(key).or_default();
    *newest = value.max(*newest);
}
