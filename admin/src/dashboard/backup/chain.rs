//! The feeds of one backup, and the cuts that they have reached.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codis_core::api::Cut;

use super::feed::Feed;
use super::history::Reach;
use super::index::{Place, Point, Tail};
use super::product::Product;
use super::report;
use super::spool::Piece;

/// The longest pause between two snapshots of a group that fail.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// A feed that has lasted this long was no failed attempt.
const STABLE_AFTER: Duration = Duration::from_secs(120);

pub struct Chain<'a> {
    product: &'a Product,
    pub feeds: BTreeMap<u32, Feed>,
    failures: BTreeMap<u32, Failure>,
}

struct Failure {
    count: usize,
    at: Instant,
    cause: String,
}

impl<'a> Chain<'a> {
    /// Continues these streams. Other groups get snapshots.
    pub fn new(product: &'a Product, tails: BTreeMap<u32, Tail>) -> anyhow::Result<Self> {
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
    pub fn start_feeds(&mut self) -> anyhow::Result<()> {
        let shared = &self.product.shared;
        for &group in shared.groups.borrow().keys() {
            let failure = self.failures.get(&group);
            let pause =
                |it: &Failure| Duration::from_secs((1 << it.count.min(8)) / 4).min(RETRY_MAX);
            if !self.feeds.contains_key(&group)
                && failure.is_none_or(|it| it.at.elapsed() >= pause(it))
            {
                let attempt = failure.map_or(0, |it| it.count);
                self.feeds
                    .insert(group, Feed::start(shared, group, None, attempt)?);
            }
        }
        Ok(())
    }

    /// Returns the groups whose feeds have ended, and those that are gone.
    pub fn ended(&self) -> Vec<u32> {
        let groups = self.product.shared.groups.borrow();
        let has_ended =
            |(id, feed): &(&u32, &Feed)| feed.tape().end.is_some() || !groups.contains_key(id);
        self.feeds
            .iter()
            .filter(has_ended)
            .map(|it| *it.0)
            .collect()
    }

    /// Drops the feeds of these groups.
    pub fn remove(&mut self, groups: &[u32]) {
        for group in groups {
            let cause = self.feeds.remove(group).and_then(|it| it.tape().end.take());
            let before = self
                .failures
                .remove(group)
                .filter(|it| it.at.elapsed() < STABLE_AFTER);
            if let Some(cause) = cause {
                report(format_args!("group {group} needs a new snapshot: {cause}"));
                let (count, at) = (before.map_or(0, |it| it.count) + 1, Instant::now());
                self.failures.insert(*group, Failure { count, at, cause });
            }
        }
    }

    /// Returns the most attempts that have failed for a group with slots.
    pub fn failed_attempts(&self) -> usize {
        let groups = self.product.shared.groups.borrow();
        let needed = self
            .failures
            .iter()
            .filter(|it| groups.get(it.0).is_some_and(|it| it.is_owner));
        needed.map(|it| it.1.count).max().unwrap_or(0)
    }

    /// Returns the groups with slots that have no snapshot yet.
    pub fn lacking(&self) -> Vec<u32> {
        let groups = self.product.shared.groups.borrow();
        let owners = groups.iter().filter(|it| it.1.is_owner).map(|it| *it.0);
        owners
            .filter(|id| !self.feeds.get(id).is_some_and(|it| it.tape().has_snapshot))
            .collect()
    }

    /// Returns what keeps the backup from advancing; empty if nothing is known.
    pub fn trouble(&self) -> String {
        let lacking = self
            .lacking()
            .into_iter()
            .map(|group| match self.failures.get(&group) {
                Some(failure) => format!("group {group}: {}", failure.cause),
                None => format!("group {group}: its snapshot is being taken"),
            });
        let stalled = self
            .feeds
            .iter()
            .map(|(group, it)| (group, it.tape().trouble.clone()));
        let stalled = stalled.filter(|it| !it.1.is_empty());
        let mut all = lacking.chain(stalled.map(|(group, why)| format!("group {group}: {why}")));
        all.next()
            .unwrap_or_else(|| self.product.trouble.borrow().clone())
    }

    /// Returns the cut as the backup stores it, or whether the feeds can still reach it.
    pub fn point(&self, cut: &Cut) -> Result<Point, Reach> {
        let (mut worst, mut groups) = (Reach::Now, BTreeMap::new());
        for (id, at) in &cut.groups {
            let feed = self.feeds.get(id);
            worst = worst.max(feed.map_or(Reach::Later, |it| it.reach(&at.history, at.offset)));
            let base = feed.map(Feed::base).unwrap_or_default().to_owned();
            groups.insert(
                *id,
                Place {
                    slots: at.slots.clone(),
                    base,
                    offset: at.offset,
                },
            );
        }
        match worst {
            Reach::Now => Ok(Point {
                time_ms: cut.time_ms,
                pins: cut.pins.clone(),
                groups,
            }),
            other => Err(other),
        }
    }

    /// Returns the files since the last call, and where the streams end. They have each cut that
    /// [`Self::point`] has returned.
    pub fn seal(&self) -> std::io::Result<(Vec<Piece>, BTreeMap<u32, Tail>)> {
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
