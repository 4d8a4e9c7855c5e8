//! The feeds of one backup, and the cuts that they have reached.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use codis_backup::history::Reach;
use codis_backup::index::Tail;
use codis_core::api::Cut;

use super::feed::Feed;
use super::product::Product;
use super::report;
use super::spool::Piece;

/// The longest pause between two snapshots of a group that fail.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// The same while no server forks, as when the group is down.
const DOWN_RETRY_MAX: Duration = Duration::from_secs(2);
/// A stream that has not grown for this long no longer delays the cuts of the other groups.
const STALLED_AFTER: Duration = Duration::from_secs(4);
/// A master sends a `PING` into its stream every 10 s.
const SILENT_AFTER: Duration = Duration::from_secs(15);
/// A feed that has lasted this long was no failed attempt.
const STABLE_AFTER: Duration = Duration::from_secs(120);

pub(crate) struct Chain<'a> {
    product: &'a Product,
    pub feeds: BTreeMap<u32, Feed>,
    failures: BTreeMap<u32, Failure>,
}

struct Failure {
    count: usize,
    at: Instant,
    pause: Duration,
    cause: String,
}

impl<'a> Chain<'a> {
    /// Continues these streams. Other groups get snapshots.
    pub(super) fn new(product: &'a Product, tails: BTreeMap<u32, Tail>) -> anyhow::Result<Self> {
        let mut feeds = BTreeMap::new();
        for (group, tail) in tails {
            feeds.insert(group, Feed::start(&product.shared, group, Some(tail), 0)?);
        }
        Ok(Self {
            product,
            feeds,
            failures: BTreeMap::new(),
        })
    }

    /// Starts a feed for each group that lacks one.
    pub(crate) fn start_feeds(&mut self) -> anyhow::Result<()> {
        let shared = &self.product.shared;
        for &group in shared.groups.borrow().keys() {
            let failure = self.failures.get(&group);
            if !self.feeds.contains_key(&group)
                && failure.is_none_or(|it| it.at.elapsed() >= it.pause)
            {
                let attempt = failure.map_or(0, |it| it.count);
                self.feeds
                    .insert(group, Feed::start(shared, group, None, attempt)?);
            }
        }
        Ok(())
    }

    /// Returns the groups whose feeds have ended, and those that are gone. A snapshot that is being
    /// uploaded may be the last copy of its group, so its feed stays.
    pub(super) fn ended(&self) -> Vec<u32> {
        let groups = self.product.shared.groups.borrow();
        let has_ended = |(id, feed): &(&u32, &Feed)| {
            let tape = feed.tape();
            (tape.end.is_some() || !groups.contains_key(id)) && !tape.awaits_upload
        };
        self.feeds
            .iter()
            .filter(has_ended)
            .map(|it| *it.0)
            .collect()
    }

    /// Drops the feeds of these groups.
    pub(super) fn remove(&mut self, groups: &[u32]) {
        for group in groups {
            let feed = self.feeds.remove(group);
            let has_forked = feed.as_ref().is_some_and(|it| it.tape().history.is_some());
            let cause = feed.and_then(|it| it.tape().end.take());
            let before = self
                .failures
                .remove(group)
                .filter(|it| it.at.elapsed() < STABLE_AFTER);
            if let Some(cause) = cause {
                if has_forked || before.as_ref().is_none_or(|it| it.cause != cause) {
                    report(format_args!("group {group} needs a new snapshot: {cause}"));
                }
                let (count, at) = (before.map_or(0, |it| it.count) + 1, Instant::now());
                let limit = if has_forked {
                    RETRY_MAX
                } else {
                    DOWN_RETRY_MAX
                };
                let pause = Duration::from_secs((1 << count.min(8)) / 4).min(limit);
                self.failures.insert(
                    *group,
                    Failure {
                        count,
                        at,
                        pause,
                        cause,
                    },
                );
            }
        }
    }

    /// Returns true if a feed with a snapshot has ended.
    pub(crate) fn has_lost_stream(&self) -> bool {
        self.ended()
            .iter()
            .any(|it| self.feeds[it].tape().has_snapshot)
    }

    /// Returns the number of a group's snapshots that have failed; 0 while one is arriving.
    pub(crate) fn failed_attempts(&self, group: u32) -> usize {
        let is_arriving = self
            .feeds
            .get(&group)
            .is_some_and(|it| it.tape().receiving.is_some());
        self.failures
            .get(&group)
            .filter(|_| !is_arriving)
            .map_or(0, |it| it.count)
    }

    /// Returns the groups whose streams do not grow.
    pub(crate) fn stalled(&self) -> BTreeSet<u32> {
        let is_stalled = |it: &Feed| {
            it.tape()
                .active_at
                .is_none_or(|it| it.elapsed() > STALLED_AFTER)
        };
        self.feeds
            .iter()
            .filter(|it| is_stalled(it.1))
            .map(|it| *it.0)
            .collect()
    }

    /// Returns the groups whose writes do not arrive.
    pub(crate) fn unread(&self) -> Vec<u32> {
        let is_unread = |feed: &Feed| {
            let tape = feed.tape();
            let is_silent = tape.active_at.is_none_or(|at| at.elapsed() > SILENT_AFTER);
            is_silent || tape.end.is_some() || !tape.trouble.is_empty()
        };
        let unread = self.feeds.iter().filter(|(_, feed)| is_unread(feed));
        unread.map(|(group, _)| *group).collect()
    }

    /// Returns the groups with slots that have no snapshot yet.
    pub(crate) fn lacking(&self) -> Vec<u32> {
        let groups = self.product.shared.groups.borrow();
        let owners = groups.iter().filter(|it| it.1.is_owner).map(|it| *it.0);
        owners
            .filter(|id| !self.feeds.get(id).is_some_and(|it| it.tape().has_snapshot))
            .collect()
    }

    /// Returns what keeps the backup from advancing; empty if nothing is known.
    pub(crate) fn trouble(&self) -> String {
        let lacking = self
            .lacking()
            .into_iter()
            .map(|group| match self.failures.get(&group) {
                Some(failure) => format!("group {group}: {}", failure.cause),
                None => format!("group {group}: its snapshot is being taken"),
            });
        let stalled = self.feeds.iter().map(|(group, feed)| match &*feed.tape() {
            tape if tape.awaits_upload => (group, "its snapshot is being stored".to_owned()),
            tape => (group, tape.trouble.clone()),
        });
        let stalled = stalled.filter(|it| !it.1.is_empty());
        let mut all = lacking.chain(stalled.map(|(group, why)| format!("group {group}: {why}")));
        all.next()
            .unwrap_or_else(|| self.product.trouble.borrow().clone())
    }

    /// Returns whether the feeds have reached a cut, apart from those of the `omitted` groups.
    pub(crate) fn reach(&self, cut: &Cut, omitted: &[u32]) -> Reach {
        let groups = cut.groups.iter().filter(|it| !omitted.contains(it.0));
        let all = groups.map(|(id, at)| {
            self.feeds
                .get(id)
                .map_or(Reach::Later, |it| it.reach(&at.history, at.offset))
        });
        all.max().unwrap_or(Reach::Never)
    }

    /// Returns the files since the last call, and where the streams end.
    pub(crate) fn seal(&self) -> std::io::Result<(Vec<Piece>, BTreeMap<u32, Tail>)> {
        let (mut pieces, mut tails) = (Vec::new(), BTreeMap::new());
        for (group, feed) in &self.feeds {
            if let Some((own, tail)) = feed.seal()? {
                pieces.extend(own);
                tails.insert(*group, tail);
            }
        }
        Ok((pieces, tails))
    }
}
