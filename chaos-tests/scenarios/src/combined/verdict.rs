//! Judges a run by the promises of its mode. Pure: facts, history and final lists in.
//!
//! Every lost write needs an excuse. In all modes the faults may have destroyed each copy, or the
//! operator may have accepted the loss. With `proxy_write_ack = 0` the last writes of a lost master
//! may be lost too; a longer loss must be reported, and the old master's files must be kept.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use codis_cluster::layout::Host;
use codis_cluster::plans::Fsync;
use codis_core::addr::Addr;
use codis_core::write_ack::WriteAck;
use codis_peers::load::checker::{self, Gap};
use codis_peers::load::{self, History, Lane, LaneKind, Op, deliveries};
use serde::{Deserialize, Serialize};

use super::objects::{self, Failover, Finding, Record};
use super::older::Excuses;
use super::stage::MOVING;
use super::{Ending, Script};

/// The tail of writes that may be lost: `appendfsync everysec` may be 2 s behind, and sentinels
/// poll each second.
pub(crate) const TAIL: Duration = Duration::from_secs(3);
/// How long writes may fail before status and `/ready` must show it.
const STATUS_DELAY: Duration = Duration::from_secs(8);

/// How a run ended, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// Every acknowledged write is there.
    NoLoss,
    /// The last writes of a lost master are gone, as `proxy_write_ack = 0` allows.
    TailLost,
    /// The faults themselves destroyed every copy of some writes.
    AllCopiesDestroyed,
    /// A master crashed with an empty in-sync set, before it had written its last writes.
    CrashedAlone,
    /// A replica that was behind took over; the loss is reported.
    LossReported,
    /// A promotion with `--force` accepted a loss.
    LossAccepted,
    /// A promise was broken.
    Failed,
}

impl Outcome {
    /// Its name in tables.
    pub const fn text(self) -> &'static str {
        match self {
            Self::NoLoss => "no loss",
            Self::TailLost => "last moments of a lost master",
            Self::AllCopiesDestroyed => "faults destroyed every copy",
            Self::CrashedAlone => "master crashed with an empty set",
            Self::LossReported => "longer loss, reported",
            Self::LossAccepted => "loss accepted with --force",
            Self::Failed => "FAIL",
        }
    }
}

/// The result of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Verdict {
    /// The worst thing that happened.
    pub outcome: Outcome,
    /// The broken promises.
    pub broken: Vec<String>,
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Of these, the ones that are gone.
    pub lost: u64,
    /// The lost writes that have an excuse, by that excuse.
    #[serde(default)]
    pub excused: BTreeMap<Outcome, u64>,
    /// From the end of the faults until writes, slots and replicas were back to normal.
    pub recovery_ms: u64,
    /// What the status showed in the end, if that was checked and allowed.
    pub ending: Option<Ending>,
    /// What happened, with seconds since the first fault.
    pub timeline: Vec<String>,
}

/// A disk that lacks the writes from [`TAIL`] before `from`, or from the start, to `until`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Damage {
    pub host: Host,
    pub from: Option<Instant>,
    pub until: Instant,
}

/// One look at the status while writes failed.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub began: Instant,
    pub ended: Instant,
    pub is_clean: bool,
    /// The proxies whose `/ready` answered 200.
    pub ready: Vec<Addr>,
}

/// What the drill did and saw, besides the history.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    pub write_ack: WriteAck,
    /// The `appendfsync` in the servers' files.
    pub fsync: Option<Fsync>,
    pub began: Instant,
    /// Writes acknowledged before this were on the disks of both servers before the first fault.
    pub durable_before: Instant,
    pub no_loss_from: Option<Instant>,
    /// If set, a subscriber must receive each message or be disconnected within this time.
    pub notice_max: Option<Duration>,
    /// The hosts of each group.
    pub hosts: BTreeMap<u32, Vec<Host>>,
    /// The groups that may have owned the slot of each lane.
    pub owners: BTreeMap<u32, Vec<u32>>,
    pub damages: Vec<Damage>,
    /// If set, nothing else excuses a loss.
    pub excuses: Option<Excuses>,
    /// Groups that had an election, or whose master restarted.
    pub disturbed: BTreeSet<u32>,
    /// Groups whose in-sync set was empty at some time.
    pub single_copy: BTreeSet<u32>,
    /// Groups with a reported loss.
    pub reported: BTreeSet<u32>,
    /// Groups in which the final status has a loss, or says that one is possible.
    pub doubted: BTreeSet<u32>,
    /// Groups in which a server kept its old files.
    pub set_aside: BTreeSet<u32>,
    /// Groups in which the script promoted with `--force`.
    pub forced: BTreeSet<u32>,
    /// The status does not know these.
    pub removed_proxies: Vec<Addr>,
    /// The servers that spares have replaced.
    pub replaced: BTreeSet<String>,
    pub has_followed_advice: bool,
    /// A sentinel that was removed with `--force` was added again.
    pub has_added_sentinel: bool,
    pub failovers: usize,
    pub failovers_max: Option<usize>,
    pub samples: Vec<Sample>,
    pub broken: Vec<String>,
    pub timeline: Vec<String>,
}

impl Facts {
    pub(super) fn new(script: &Script) -> Self {
        Self {
            write_ack: script.write_ack,
            fsync: script.fsync,
            began: Instant::now(),
            durable_before: Instant::now(),
            no_loss_from: None,
            notice_max: None,
            hosts: BTreeMap::new(),
            owners: BTreeMap::new(),
            damages: Vec::new(),
            excuses: script.needs_report.then(Excuses::default),
            disturbed: BTreeSet::new(),
            single_copy: BTreeSet::new(),
            reported: BTreeSet::new(),
            doubted: BTreeSet::new(),
            set_aside: BTreeSet::new(),
            forced: BTreeSet::new(),
            removed_proxies: Vec::new(),
            replaced: BTreeSet::new(),
            has_followed_advice: false,
            has_added_sentinel: false,
            failovers: 0,
            failovers_max: None,
            samples: Vec::new(),
            broken: Vec::new(),
            timeline: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, text: String) {
        let line = format!(
            "{:5.1} s  {}",
            self.seconds(Instant::now()),
            text.trim_end()
        );
        self.timeline.push(line);
    }

    pub(crate) fn note_findings(&mut self, findings: &[codis_core::api::Finding]) {
        for it in findings {
            self.note(format!("finding {}: {} {}", it.id, it.summary, it.detail));
        }
    }

    fn seconds(&self, at: Instant) -> f64 {
        let before = self.began.saturating_duration_since(at);
        at.saturating_duration_since(self.began).as_secs_f64() - before.as_secs_f64()
    }

    /// Whether a crash or a power cut can cost `group` its last writes. By default only the master
    /// syncs each write, so that takes the loss of a disk too.
    pub(crate) fn may_lose_tail(&self, group: u32) -> bool {
        let hosts = self.hosts.get(&group).map_or(&[][..], Vec::as_slice);
        let is_emptied = |it: &Damage| it.from.is_none() && hosts.contains(&it.host);
        match self.fsync {
            Some(fsync) => fsync == Fsync::Everysec,
            None => self.damages.iter().any(is_emptied),
        }
    }

    /// On how many hosts of `group` the faults destroyed all writes of `gap`.
    fn destroyed(&self, group: u32, gap: &Gap) -> usize {
        let covers = |it: &&Damage| {
            let is_unsynced = |from| self.may_lose_tail(group) && gap.first + TAIL >= from;
            it.from.is_none_or(is_unsynced) && gap.last_sent <= it.until
        };
        let hosts: BTreeSet<_> = self
            .damages
            .iter()
            .filter(covers)
            .map(|it| it.host)
            .collect();
        let own = self.hosts.get(&group).into_iter().flatten();
        own.filter(|host| hosts.contains(host)).count()
    }

    /// The excuse for `gap`, or the promise that it breaks.
    fn excuse(&self, gap: &Gap) -> Result<Outcome, &'static str> {
        let owners = self.owners.get(&gap.lane).map_or(&[][..], Vec::as_slice);
        let any = |groups: &BTreeSet<u32>| owners.iter().any(|it| groups.contains(it));
        let destroyed = owners.iter().map(|group| self.destroyed(*group, gap));
        let destroyed = destroyed.max().unwrap_or(0);
        if gap.has_second_writer {
            return Err("P1: two masters acknowledged writes");
        }
        if let Some(excuses) = &self.excuses {
            return excuses.excuse(gap, owners, &self.reported);
        }
        if self.no_loss_from.is_some_and(|from| gap.last_sent >= from) {
            return Err("P3: writes were lost although a server had them");
        }
        if gap.first < self.durable_before {
            return Err("P3: writes that were on both disks before the faults were lost");
        }
        if destroyed >= 2 || (destroyed == 1 && any(&self.single_copy)) {
            return match any(&self.doubted) || any(&self.forced) || self.has_followed_advice {
                true => Ok(Outcome::AllCopiesDestroyed),
                false => Err("P5: the loss of every copy was not reported"),
            };
        }
        if any(&self.forced) || self.has_followed_advice {
            return Ok(Outcome::LossAccepted);
        }
        if self.write_ack != WriteAck::Replicas(0) {
            return Err("P3: writes that a replica had acknowledged were lost");
        }
        if !any(&self.disturbed) {
            return Err("P3: writes were lost although no master was");
        }
        if is_tail(gap) {
            return Ok(Outcome::TailLost);
        }
        if !any(&self.reported) {
            return Err("P5: a loss beyond the last moments was not reported");
        }
        if destroyed == 0 && !any(&self.set_aside) {
            return Err("P3: the files of the replaced master were not set aside");
        }
        Ok(Outcome::LossReported)
    }

    /// The promises to transactions, queues and subscribers that were broken, besides lost writes.
    fn broken_deliveries(
        &mut self,
        is_planned: bool,
        history: &History,
        lists: &BTreeMap<String, Vec<u64>>,
    ) -> Vec<String> {
        let mut broken = deliveries::half_applied(history, lists);
        broken.extend(deliveries::early_timeouts(history));
        if let Some(limit) = self.notice_max {
            broken.extend(deliveries::overdue(history, limit));
        }
        let mut messages = deliveries::messages(history);
        broken.append(&mut messages.unexpected);
        if is_planned {
            broken.extend(deliveries::undelivered(history, lists));
            broken.append(&mut messages.closed);
        }
        for gap in messages.gaps {
            let (from, to) = (self.seconds(gap.first), self.seconds(gap.last_sent));
            let Gap { writes, lane, .. } = gap;
            let text = format!(
                "a subscriber of lane {lane} missed {writes} messages from {from:.1} s to \
                 {to:.1} s and stayed connected"
            );
            let mut owners = self.owners.get(&lane).into_iter().flatten();
            let has_lost_master = owners.any(|it| self.disturbed.contains(it));
            if !is_planned && has_lost_master && is_tail(&gap) {
                self.timeline.push(text);
            } else {
                broken.push(text);
            }
        }
        broken.iter().map(|text| format!("P6: {text}")).collect()
    }

    /// Checks that the history of each object is linearizable.
    pub(crate) fn judge_objects(&mut self, records: &[Record], failovers: &[Failover]) {
        for Record {
            lane, key, events, ..
        } in records
        {
            let owners = self.owners.get(lane).map_or(&[][..], Vec::as_slice);
            let own = failovers.iter().filter(|it| owners.contains(&it.group));
            let reached = match objects::check(events, &own.copied().collect::<Vec<_>>()) {
                Finding::Linearizable => continue,
                Finding::Unknown => {
                    let text = format!("P7: the checker reached its limit on {key}: unknown");
                    self.broken.push(text);
                    continue;
                }
                Finding::Violation { reached } => reached,
            };
            self.broken.push(format!("P7: {key} is not linearizable"));
            let mut text = format!("no order fits these operations on {key}:");
            for event in objects::excerpt(events, reached) {
                let (sent, done) = (self.seconds(event.sent), self.seconds(event.done));
                text += &format!("\n    {sent:.3} to {done:.3} s  {event}");
            }
            self.timeline.push(text);
        }
        let unread = records.iter().filter(|it| !it.has_final_read);
        self.broken
            .extend(unread.map(|it| format!("P4: {} could not be read", it.key)));
        if !records.is_empty() {
            let events = records.iter().flat_map(|it| &it.events);
            let unknown = events.clone().filter(|it| it.reply.is_none()).count();
            let (all, keys) = (events.count(), records.len());
            self.note(format!(
                "checked {all} operations on {keys} keys, {unknown} without a reply"
            ));
        }
    }

    /// What status and `/ready` concealed.
    fn concealed(&self, history: &History) -> Option<String> {
        let is_writer = |it: &&(Lane, _)| matches!(it.0.kind, LaneKind::Writer { .. });
        let writers: Vec<_> = history.lanes.iter().filter(is_writer).collect();
        for sample in &self.samples {
            let from = sample.began.checked_sub(STATUS_DELAY)?;
            let until = sample.ended + Duration::from_secs(1);
            let acks = |ops: &[Op], from: Instant, until: Instant| {
                let mut within = ops.iter().filter(|op| (from..=until).contains(&op.done));
                within.any(|op| matches!(op.outcome, load::Outcome::Written(_)))
            };
            // The other proxy served the slot from before the delay until the sample.
            let is_served = |lane: &Lane| {
                writers.iter().any(|(other, ops)| {
                    other.group == lane.group
                        && acks(ops, from, from + TAIL)
                        && acks(ops, sample.began - TAIL, sample.began)
                        && acks(ops, sample.began, until)
                })
            };
            for (lane, ops) in writers.iter().filter(|(_, ops)| !acks(ops, from, until)) {
                let what = if sample.is_clean && !self.removed_proxies.contains(&lane.proxy) {
                    "the status was clean"
                } else if sample.ready.contains(&lane.proxy) && is_served(lane) {
                    "/ready answered 200"
                } else {
                    continue;
                };
                let (at, Lane { proxy, group, .. }) = (self.seconds(sample.began), lane);
                let next = self.next_writes(ops, sample.began);
                return Some(format!(
                    "P5: {what} at {at:.1} s while writes of lane {group} through {proxy} failed; \
                     then: {next}"
                ));
            }
        }
        None
    }

    /// Describes the first writes that ended after `since`.
    fn next_writes(&self, ops: &[Op], since: Instant) -> String {
        let describe = |op: &Op| {
            let (sent, done) = (self.seconds(op.sent), self.seconds(op.done));
            format!("{sent:.1} to {done:.1} s {:?}", op.outcome)
        };
        let later = ops.iter().filter(|op| op.done >= since).take(3);
        later.map(describe).collect::<Vec<_>>().join(", ")
    }
}

/// Returns true if `gap` is short enough to be the last writes of a master.
pub(crate) fn is_tail(gap: &Gap) -> bool {
    gap.last_sent.saturating_duration_since(gap.first) <= TAIL
}

/// Returns a client error that is not on the one write that was in flight to `group`.
fn avoidable_error(history: &History, group: u32) -> Option<String> {
    history.lanes.iter().find_map(|(lane, ops)| {
        let mut errors = ops.iter().filter_map(Op::error).peekable();
        errors
            .next_if(|text| lane.group % MOVING == group && text.contains("the write is unknown"));
        errors
            .next()
            .map(|text| format!("P4: lane {} got: {text}", lane.group))
    })
}

fn summary(history: &History) -> String {
    let ops = || history.ops().map(|(_, op)| op);
    let (all, errors) = (ops().count(), ops().filter_map(Op::error).count());
    let slowest = ops().map(|op| op.done - op.sent).max().unwrap_or_default();
    format!("{all} operations, {errors} errors; the slowest took {slowest:.1?}")
}

/// `lists` lacks the keys that could not be read; that is already among the broken promises.
pub(crate) fn judge(
    script: &Script,
    mut facts: Facts,
    history: &History,
    lists: &BTreeMap<String, Vec<u64>>,
) -> Verdict {
    let findings = checker::check(history, lists);
    let (mut excused, mut lost) = (BTreeMap::<Outcome, u64>::new(), 0);
    let mut unexcused: BTreeMap<&str, u64> = BTreeMap::new();
    for gap in checker::gaps(history, lists) {
        lost += gap.writes;
        let (from, to) = (facts.seconds(gap.first), facts.seconds(gap.last_sent));
        let Gap { writes, lane, .. } = gap;
        let line = format!("lane {lane}: {writes} writes from {from:.1} s to {to:.1} s are lost");
        facts.timeline.push(line);
        match facts.excuse(&gap) {
            Ok(excuse) => *excused.entry(excuse).or_default() += writes,
            Err(promise) => *unexcused.entry(promise).or_default() += writes,
        }
    }
    let unexcused = unexcused.into_iter();
    let mut broken: Vec<_> = unexcused.map(|(text, n)| format!("{text} ({n})")).collect();
    let odd = findings.doubled + findings.foreign;
    if odd > 0 {
        broken.push(format!("P1: {odd} writes are duplicated or foreign"));
    }
    let stale = checker::stale_reads_of_kept_writes(history, lists);
    if script.has_readers && stale > 0 {
        broken.push(format!(
            "P1: {stale} stale reads although reads need a lease"
        ));
    }
    if facts.failovers_max.is_some_and(|max| facts.failovers > max) {
        broken.push(format!("P4: {} failovers in a row", facts.failovers));
    }
    if facts.has_followed_advice && (facts.damages.is_empty() || !facts.replaced.is_empty()) {
        broken.push("P4: recovery needed --force although no data was destroyed".to_owned());
    }
    broken.extend(
        script
            .errors_only_in
            .and_then(|group| avoidable_error(history, group)),
    );
    broken.extend(facts.broken_deliveries(script.is_planned(), history, lists));
    broken.extend(facts.concealed(history));
    broken.append(&mut facts.broken);
    let failure = (!broken.is_empty()).then_some(Outcome::Failed);
    let worst = excused.keys().copied().chain(failure).max();
    facts.note(summary(history));
    let errors = history.ops().filter_map(|(_, op)| op.error());
    let errors: BTreeSet<_> = errors.map(|text| format!("client error: {text}")).collect();
    facts.timeline.extend(errors.into_iter().take(12));
    Verdict {
        outcome: worst.unwrap_or(Outcome::NoLoss),
        broken,
        acknowledged: findings.acknowledged,
        lost,
        excused,
        recovery_ms: 0,
        ending: None,
        timeline: facts.timeline,
    }
}

#[cfg(test)]
mod tests;
