//! The marks that one connection has sent to a master, and what each member has shown of them.
//!
//! After each batch of writes, a proxy sends a *mark*: a `PUBLISH`, which the master replicates in
//! order with those writes. The proxy subscribes at each member. A member that delivers the mark
//! has applied all writes before it, so those can be acknowledged.
//!
//! After a failover, marks also show which writes the promoted member lacks, so that the proxy can
//! send them again. That needs more care, because a missing mark proves less than a delivered one.
//! A write that is wrongly taken for missing would run twice.
//!
//! A *link* is one TCP connection to the master, and a connection opens a new link after each loss.
//! A *position* counts the bytes that the connection has sent, over all its links. A mark carries
//! its own position, so a request precedes it if the request ends there or earlier.

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::Time;

/// Older accepted marks are dropped. That can only cost a proof.
const ACCEPTED_MAX: usize = 1024;

/// The command of a mark. An ACL may allow only one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// `PUBLISH`.
    Plain,
    /// `SPUBLISH`.
    Shard,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    position: u64,
    form: Form,
    at: Time,
}

/// The marks of one connection.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    /// The last position of the earlier links.
    base: u64,
    last: u64,
    void_to: u64,
    link: Link,
}

/// What the master has answered on the present link.
#[derive(Clone, Debug, Default)]
struct Link {
    unanswered: VecDeque<Sent>,
    accepted: VecDeque<u64>,
    /// The last mark with a reply, unless that was a refusal.
    last_accepted: Option<Sent>,
    /// The lowest `busy-reply-threshold` that the master has reported.
    threshold: Option<Duration>,
}

impl Marks {
    /// Returns the position after `bytes` of the present link. It is never 0, which stands for no
    /// mark.
    ///
    /// Positions continue across links, so that a late mark of an earlier link confirms no new
    /// write.
    #[inline]
    pub const fn position(&self, bytes: u64) -> u64 {
        self.base + bytes + 1
    }

    /// Returns the position of the last mark.
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// Returns the position up to which requests went to a master that may have lost them.
    pub const fn void_to(&self) -> u64 {
        self.void_to
    }

    /// Records that the master may have lost the first `bytes` of the link.
    ///
    /// A later mark must not confirm them: it would be delivered from a stream that lacks them.
    pub const fn void(&mut self, bytes: u64) {
        self.void_to = self.position(bytes);
    }

    /// Returns the first byte of the link, from `bytes` on, at which a write can be confirmed.
    pub fn past_void(&self, bytes: u64) -> u64 {
        bytes.max(self.void_to.saturating_sub(self.base))
    }

    /// Records a mark after `bytes` of the link, and returns its position.
    #[inline]
    pub fn send(&mut self, at: Time, bytes: u64, form: Form) -> u64 {
        let position = self.position(bytes);
        self.link.unanswered.push_back(Sent { position, form, at });
        self.last = position;
        position
    }

    /// Records the reply to the mark after `bytes` of the link, if there is such a mark.
    #[inline]
    pub fn handle_reply(&mut self, bytes: u64, is_accepted: bool) {
        let (position, link) = (self.position(bytes), &mut self.link);
        if let Some(sent) = link
            .unanswered
            .pop_front_if(|sent| sent.position == position)
        {
            // A refused mark is in no stream, although later writes may be.
            link.last_accepted = is_accepted.then_some(sent);
            if link.accepted.len() == ACCEPTED_MAX {
                link.accepted.pop_front();
            }
            link.accepted.extend(is_accepted.then_some(position));
        }
    }

    /// Records how long a script runs before the master answers `BUSY`.
    ///
    /// The setting can change while a mark is in flight, so the lowest value is the safe one.
    pub fn handle_threshold(&mut self, threshold: Duration) {
        self.link.threshold = Some(
            self.link
                .threshold
                .map_or(threshold, |known| known.min(threshold)),
        );
    }

    /// Ends a link that has taken this many bytes.
    ///
    /// Its answers are dropped. The next link may reach another master, whose stream lacks those
    /// marks.
    pub fn end_link(&mut self, bytes: u64) {
        (self.base, self.link) = (self.position(bytes), Link::default());
    }

    /// Returns the first mark after `position` that precedes all later writes in a replication
    /// stream that had ended by `ended`.
    ///
    /// If a member lacks such a mark, it lacks all later writes. That is false for a mark that
    /// the master has refused: later writes may have run without it. An accepted mark is certain.
    /// One without a reply is certain only if the master had no reason to refuse it:
    /// - An ACL may deny one form of marks, so it must have the form of the last accepted one.
    /// - A master answers `BUSY` once a script has run for the threshold. So the stream must have
    ///   ended sooner than that after the last accepted mark.
    pub(super) fn first_certain(&self, position: u64, ended: Time) -> Option<u64> {
        let link = &self.link;
        let accepted = link.accepted.iter().copied().find(|mark| *mark > position);
        accepted.or_else(|| {
            let (last, threshold) = link.last_accepted.zip(link.threshold)?;
            // The master's clock may run faster.
            let excludes_busy = ended.since(last.at) < threshold - threshold / 20;
            let mut later = link
                .unanswered
                .iter()
                .filter(|sent| sent.position > position);
            let mark = later.find(|sent| sent.form == last.form && excludes_busy)?;
            Some(mark.position)
        })
    }
}

/// The replication state of a member at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// It has been promoted.
    pub is_master: bool,
    /// Its replication id.
    pub history: String,
    /// Its replication offset.
    pub offset: u64,
    /// Its previous replication id, and the last offset under that.
    pub previous: Option<(String, u64)>,
    /// The offset after which its backlog begins, if it has one.
    pub backlog_from: Option<u64>,
}

impl Sample {
    /// Parses the text of `INFO replication`.
    pub fn parse(info: &str) -> Option<Self> {
        let field = |name: &str| {
            info.lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        };
        let before = |name| field(name)?.parse::<u64>().ok()?.checked_sub(1);
        let has_backlog = field("repl_backlog_active") == Some("1");
        Some(Self {
            is_master: field("role")? == "master",
            history: field("master_replid")?.to_owned(),
            offset: field("master_repl_offset")?.parse().ok()?,
            previous: field("master_replid2")
                .map(str::to_owned)
                .zip(before("second_repl_offset")),
            backlog_from: before("repl_backlog_first_byte_offset").filter(|_| has_backlog),
        })
    }

    /// Returns true if all writes since `earlier` have arrived as commands, not in a snapshot.
    ///
    /// A snapshot has the writes but not the marks, so they would seem to be missing. A full sync
    /// restarts the backlog, which then begins after the earlier offset.
    fn continues(&self, earlier: &Self) -> bool {
        let reached = match &self.previous {
            _ if self.history == earlier.history => self.offset,
            Some((history, end)) if *history == earlier.history => *end,
            _ => return false,
        };
        self.backlog_from
            .is_some_and(|from| (from..=reached).contains(&earlier.offset))
    }

    /// Returns the last offset that it has received from another server.
    ///
    /// A promoted member's own writes raise its offset too, but are not from the old master.
    /// Counting them would make its stream seem to end later, and [`Marks::first_certain`] would
    /// find no proof.
    fn received(&self) -> u64 {
        self.previous
            .as_ref()
            .filter(|_| self.is_master)
            .map_or(self.offset, |(_, end)| *end)
    }
}

/// What the subscription at one member has delivered.
#[derive(Clone, Debug, Default)]
pub struct Witness {
    pub(super) seen: u64,
    /// It has missed no mark after this position, up to its sample.
    pub(super) whole_after: u64,
    pub(super) sample: Option<Sample>,
    /// When a sample first showed all that the process has received. The old master's stream had
    /// ended by then, so this is `ended` in [`Marks::first_certain`]. An earlier time would hide a
    /// `BUSY`, so that a write that has run could be sent again. A later one only costs a proof.
    pub(super) grown_at: Time,
}

impl Witness {
    /// Returns true if the process has the request that ends at this position.
    #[inline]
    pub const fn has(&self, end: u64) -> bool {
        end <= self.seen
    }

    /// Records a mark.
    #[inline]
    pub fn handle_mark(&mut self, position: u64) {
        self.seen = self.seen.max(position);
    }

    /// Records that marks may have been missed, as between two subscriptions.
    ///
    /// The next sample then starts over, so no mark before it counts as missing.
    pub fn handle_gap(&mut self) {
        self.sample = None;
    }

    /// Records a sample that has arrived in order with the marks. `now` is read after its arrival.
    pub fn handle_sample(&mut self, now: Time, sample: Sample, marks: &Marks) {
        match self
            .sample
            .as_ref()
            .filter(|earlier| sample.continues(earlier))
        {
            Some(earlier) if earlier.received() == sample.received() => {}
            Some(_) => self.grown_at = now,
            // Any mark that was sent so far may have passed unseen. Only later ones can prove an
            // absence.
            None => (self.whole_after, self.grown_at) = (marks.last, now),
        }
        self.sample = Some(sample);
    }

    /// Returns true if its last sample shows a master.
    pub fn is_promoted(&self) -> bool {
        self.sample.as_ref().is_some_and(|sample| sample.is_master)
    }
}
