//! Large streams, which are read in the order of their ids while clients add, read and trim.
//!
//! Each piece has the entries of a range of ids, and the deliveries that are pending in that range.
//! Deliveries, acknowledgements and deletions in the replication stream are forwarded: they do
//! nothing at ids that the target does not have yet. The last piece has the consumers and the last
//! ids.

mod page;

use std::collections::BTreeSet;

use bytes::Bytes;
use codis_core::command::Args;
use codis_core::resp::Value;

use super::{Followed, PIECE_BYTES};
use crate::features::Features;
use crate::read::command;
use page::{Id, Page};
pub(crate) use page::{Query, groups};

/// Entries of a piece, and how many more for those that clients have added since the last one.
const ENTRIES_MAX: usize = 500;
const ADDED_MAX: usize = 5000;
/// The field and the value of an entry that stands for a deleted one.
const PLACEHOLDER: &[&[u8]] = &[b"", b""];

/// The part of a stream that the target has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cursor {
    /// The groups; `None` before the first piece.
    groups: Option<Vec<Bytes>>,
    /// The target has the entries from `first` up to `next`.
    first: Id,
    next: Id,
    /// The oldest of them that was delivered since the last piece.
    claimed: Option<Id>,
    added: usize,
}

/// The result of adding a piece.
#[derive(Debug)]
pub(crate) struct Extended {
    /// The length of its fields and values.
    pub bytes: usize,
    /// The next piece; `None` if the target has the whole stream.
    pub next: Option<Query>,
}

impl Cursor {
    /// Follows a command. `None` if the stream must be read from the start.
    pub(crate) fn follow<A: Args + ?Sized>(&mut self, args: &A) -> Option<Followed> {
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

    /// Returns the commands that add a piece at the target. `None` if the stream must be read from
    /// the start.
    pub(crate) fn extend(
        &mut self,
        key: &[u8],
        (query, values): (&Query, &[Value]),
        target: Features,
        push: &mut impl FnMut(&[&[u8]]),
    ) -> Option<Extended> {
        let page = Page::of(query, values)?;
        // The claim of a trimmed entry ends its delivery, but the target was not trimmed yet.
        if self.claimed.take().is_some_and(|id| id < page.first) {
            return None;
        }
        if self.groups.is_none() {
            let names = page.groups.iter().map(|it| Bytes::copy_from_slice(it.name));
            self.groups = Some(names.collect());
            create(key, &page, push);
            let next = Some(self.plan(1, false));
            return Some(Extended { bytes: 0, next });
        }
        put_entries(key, &page, push);
        (self.first, self.next) = (page.first, page.cut.unwrap_or(page.last).next()?);
        let bytes = page.bytes();
        if page.cut.is_none() && query.with_consumers {
            put_state(key, &page, target, push);
            return Some(Extended { bytes, next: None });
        }
        let count = (PIECE_BYTES / page.entry_bytes.max(1)).clamp(1, ENTRIES_MAX);
        let next = Some(self.plan(count, page.cut.is_none()));
        Some(Extended { bytes, next })
    }

    /// The next piece.
    pub(crate) fn plan(&mut self, count: usize, with_consumers: bool) -> Query {
        Query {
            from: self.next,
            count: count + (2 * std::mem::take(&mut self.added)).min(ADDED_MAX),
            groups: self.groups.clone().unwrap_or_default(),
            with_consumers,
        }
    }
}

/// Queues the commands that build a stream from the answer to [`Query::whole`], and returns the
/// length of its entries. Returns `None` if the stream has state that only a dump carries.
pub(crate) fn put_whole(
    key: &[u8],
    (query, values): (&Query, &[Value]),
    target: Features,
    push: &mut impl FnMut(&[&[u8]]),
) -> Option<usize> {
    let page = Page::of(query, values)?;
    create(key, &page, push);
    put_entries(key, &page, push);
    put_state(key, &page, target, push);
    Some(page.bytes())
}

/// Creates an empty stream with its groups.
fn create(key: &[u8], page: &Page<'_>, push: &mut impl FnMut(&[&[u8]])) {
    for group in &page.groups {
        push(&[b"XGROUP", b"CREATE", key, group.name, b"0", b"MKSTREAM"]);
    }
    if page.groups.is_empty() {
        // No other command creates a stream without adding an entry.
        push(&[b"XGROUP", b"CREATE", key, b"empty", b"0", b"MKSTREAM"]);
        push(&[b"XGROUP", b"DESTROY", key, b"empty"]);
    }
}

/// A delivery stays pending when its entry is deleted, but `XCLAIM` creates it only for an entry
/// that exists. So a placeholder entry is created, and deleted again.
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

/// Counters and settings are set only if the target has them.
fn put_state(key: &[u8], page: &Page<'_>, target: Features, push: &mut impl FnMut(&[&[u8]])) {
    let mut set = |head: &[&[u8]], counters: &[String]| {
        let known = if target.has_stream_counters() {
            counters
        } else {
            &[]
        };
        push(&command(head, known));
    };
    set(&[b"XSETID", key, &page.last.text()], &page.counters);
    for group in &page.groups {
        let head: [&[u8]; 5] = [b"XGROUP", b"SETID", key, group.name, &group.last.text()];
        set(&head, &group.counters);
    }
    if !page.settings.is_empty() && target.has_stream_settings() {
        push(&command(&[b"XCFGSET", key], &page.settings));
    }
    for (group, consumer) in &page.consumers {
        push(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
    }
}
