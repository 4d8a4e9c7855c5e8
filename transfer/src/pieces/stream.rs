//! Large streams, which are read in the order of their ids while clients add, read and trim.
//!
//! Each piece has the entries of a range of ids, and the deliveries that are pending in that range.
//! Deliveries, acknowledgements and deletions in the log are forwarded: they do nothing at ids that
//! the target does not have yet. The last piece brings the consumers and the last ids.

mod page;

use std::collections::BTreeSet;

use bytes::Bytes;
use codis_core::command::Args;
use codis_core::resp::Value;

use super::{Followed, PIECE_BYTES};
use crate::read::command;
pub use page::Query;
use page::{Id, Page};

/// Entries of a piece, and how many more for those that clients have added since the last one.
const ENTRIES_MAX: usize = 500;
const ADDED_MAX: usize = 5000;
/// The field and the value of an entry that stands for a deleted one.
const PLACEHOLDER: &[&[u8]] = &[b"", b""];

/// The part of a stream that the target has.
#[derive(Clone, Debug, Default)]
pub struct Cursor {
    /// The groups; `None` before the first piece.
    groups: Option<Vec<Bytes>>,
    /// The target has the entries from `first` up to `next`.
    first: Id,
    next: Id,
    /// The oldest of them that was delivered since the last piece.
    claimed: Option<Id>,
    added: usize,
}

/// What came of a piece.
#[derive(Debug)]
pub struct Extended {
    /// The length of its fields and values.
    pub bytes: usize,
    /// The next piece; `None` if the target has the whole stream.
    pub next: Option<Query>,
}

impl Cursor {
    /// Follows a command. `None` if the stream must be read from the start.
    pub fn follow<A: Args + ?Sized>(&mut self, args: &A) -> Option<Followed> {
        let word = |at| args.get(at).to_ascii_uppercase();
        let followed = match (&word(0)[..], &word(1)[..]) {
            (b"XADD", _) => {
                self.added += 1;
                Followed::Noted
            }
            (b"XTRIM", _) | (b"XGROUP", b"SETID" | b"CREATECONSUMER") => Followed::Noted,
            (b"XACK" | b"XDEL", _) | (b"XGROUP", b"DELCONSUMER") => Followed::Forward,
            (b"XCLAIM", _) => {
                let ids = (5..args.count()).map_while(|at| Id::parse(args.get(at)));
                let copied = ids.filter(|id| (self.first..self.next).contains(id));
                self.claimed = copied.chain(self.claimed).min();
                Followed::Forward
            }
            _ => return None,
        };
        Some(self.groups.as_ref().map_or(Followed::Noted, |_| followed))
    }

    /// Gives the commands that add a piece at the target. `None` if the stream must be read from
    /// the start.
    pub fn extend(
        &mut self,
        key: &[u8],
        (query, values): (&Query, &[Value]),
        push: &mut impl FnMut(&[&[u8]]),
    ) -> Option<Extended> {
        let page = Page::of(query, values)?;
        // The claim of a trimmed entry ends its delivery, but the target was not trimmed yet.
        if self.claimed.take().is_some_and(|id| id < page.first) {
            return None;
        }
        if self.groups.is_none() {
            let names = page.groups.iter().map(|it| Bytes::copy_from_slice(it.name));
            for name in self.groups.insert(names.collect()) {
                push(&[b"XGROUP", b"CREATE", key, name, b"0", b"MKSTREAM"]);
            }
            let next = Some(self.plan(1, false));
            return Some(Extended { bytes: 0, next });
        }
        put_entries(key, &page, push);
        (self.first, self.next) = (page.first, page.cut.unwrap_or(page.last).next()?);
        let bytes = page.entries.values().flatten().map(|it| it.len()).sum();
        if page.cut.is_none() && query.with_consumers {
            put_state(key, &page, push);
            return Some(Extended { bytes, next: None });
        }
        let count = (PIECE_BYTES / page.entry_bytes.max(1)).clamp(1, ENTRIES_MAX);
        let next = Some(self.plan(count, page.cut.is_none()));
        Some(Extended { bytes, next })
    }

    /// The next piece.
    pub fn plan(&mut self, count: usize, with_consumers: bool) -> Query {
        Query {
            from: self.next,
            count: count + (2 * std::mem::take(&mut self.added)).min(ADDED_MAX),
            groups: self.groups.clone().unwrap_or_default(),
            with_consumers,
        }
    }
}

/// A delivery stays pending when its entry is deleted, but `XCLAIM` creates it only for an entry
/// that exists. So such an entry is there for a moment.
fn put_entries(key: &[u8], page: &Page<'_>, push: &mut impl FnMut(&[&[u8]])) {
    let pending = page.deliveries.iter().map(|it| &it.id);
    let ids: BTreeSet<&Id> = page.entries.keys().chain(pending).collect();
    for id in &ids {
        let fields = page.entries.get(id).map_or(PLACEHOLDER, |it| it);
        push(&command(&[b"XADD", key, &id.text()], fields));
    }
    for it in &page.deliveries {
        let (idle, count) = (it.idle.to_string(), it.count.to_string());
        let options = ["IDLE", &idle, "RETRYCOUNT", &count, "FORCE", "JUSTID"];
        let claim: [&[u8]; 6] = [b"XCLAIM", key, it.group, it.consumer, b"0", &it.id.text()];
        push(&command(&claim, &options));
    }
    push(&[b"XTRIM", key, b"MINID", &page.first.text()]);
    for id in ids.iter().filter(|id| !page.entries.contains_key(id)) {
        push(&[b"XDEL", key, &id.text()]);
    }
}

fn put_state(key: &[u8], page: &Page<'_>, push: &mut impl FnMut(&[&[u8]])) {
    push(&command(
        &[b"XSETID", key, &page.last.text()],
        &page.counters,
    ));
    if !page.settings.is_empty() {
        push(&command(&[b"XCFGSET", key], &page.settings));
    }
    for group in &page.groups {
        let set: [&[u8]; 5] = [b"XGROUP", b"SETID", key, group.name, &group.last.text()];
        push(&command(&set, &group.counters));
    }
    for (group, consumer) in &page.consumers {
        push(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
    }
}
