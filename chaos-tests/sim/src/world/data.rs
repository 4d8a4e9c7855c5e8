//! The safety of acknowledged data: one writer, the last copy, and the report of a loss.
//!
//! Replication is asynchronous, and a disk is synced once a second. So a new master may lack the
//! writes of the last moments, and faults alone may destroy every copy of a write. Both are
//! accepted. Any larger loss needs a promotion that waited for the old master and is reported.

use std::time::Duration;

use codis_sentinel_proto::event::Event;
use codis_sentinel_proto::{Effect, PingReply, Reply};

use super::spares::POOL;
use super::{Happening, Sabotage, World, log};
use crate::check::Rule;
use crate::check::history::Write;
use crate::keyspace::Key;
use crate::moment::Moment;
use crate::net::ConnId;
use crate::node::{Life, Node};
use crate::plan::SLOTS;

/// The span of writes that a change of the master may lose without a report.
const LAST_MOMENTS: Duration = Duration::from_secs(3);
/// The time between a promotion and its report, in either order.
const REPORT_WITHIN: Duration = Duration::from_secs(5);
/// The time between the order to promote and its result. The order cannot be taken back.
const ORDER_IN_FLIGHT: Duration = Duration::from_millis(50);

/// What the checks know of a group.
#[derive(Debug)]
pub(super) struct Group {
    /// The server that the sentinels have elected last.
    master: usize,
    /// When the last acknowledged write was executed.
    wrote_at: Moment,
    reported_at: Option<Moment>,
    /// When all its servers were last without power.
    dark_at: Option<Moment>,
    /// The last large loss.
    lost: Option<Lost>,
}

/// A promotion that lost more than the last moments.
#[derive(Debug)]
struct Lost {
    at: Moment,
    text: String,
    /// The old master and the start of its process, if it took the writes while no sentinel could
    /// reach it. Only its return can reveal such a loss.
    hidden_at: Option<(usize, Moment)>,
}

impl Group {
    pub(super) const fn new(master: usize) -> Self {
        Self {
            master,
            wrote_at: Moment(0),
            reported_at: None,
            dark_at: None,
            lost: None,
        }
    }
}

impl World {
    /// The current master of a group: by the sentinels' election, or else by the records.
    pub(super) fn master_of(&self, group: usize) -> usize {
        let recorded = || self.store.master(group as u32 + 1);
        let recorded = self.sentinels.is_empty().then(recorded).flatten();
        recorded.map_or(self.groups[group].master, |server| self.index(server))
    }

    /// The value of a key at the master of a group.
    pub(super) fn value_at(&self, group: usize, key: Key) -> Option<u64> {
        self.nodes[self.master_of(group)].node.keys.get(key)
    }

    /// The index of the group that owns a slot.
    pub(super) fn owner_of(&self, slot: u16) -> usize {
        self.store.owner(slot) as usize - 1
    }

    /// Whether a server is the current master of a slot's current owner.
    pub(super) fn is_writer(&self, node: usize, slot: u16) -> bool {
        self.master_of(self.owner_of(slot)) == node
    }

    /// A proxy acknowledges a write. `was_writer` is what held when `node` executed it.
    pub(super) fn check_ack(&mut self, proxy: usize, key: Key, (node, was_writer): (usize, bool)) {
        let group = self.nodes[node].node.group;
        self.groups[group].wrote_at = self.now;
        if self.plan.is_product() && !was_writer && !self.is_writer(node, key.0) {
            let (writer, record) = (self.master_of(self.owner_of(key.0)), self.store.slot(key.0));
            let text = format!(
                "proxy {proxy} acknowledges a write of {key:?} by n{}, not n{}; {record:?}",
                node + 1,
                writer + 1
            );
            self.fail(Rule::OneWriter, text);
        }
    }

    /// Notes that a sentinel has received an answer to PING.
    pub(super) fn note_pong(&mut self, who: usize, conn: ConnId, reply: &Reply) {
        if self.plan.is_product()
            && let Reply::Ping(answer) = reply
            && let Some(node) = self.conns.get(&conn).and_then(|it| self.node_of(it.server))
        {
            let before = self.nodes[node].last_pong.insert(who, self.now);
            if before.is_some_and(|at| self.now.since(at) >= self.plan.down_after) {
                self.nodes[node].heard_again.insert(who, self.now);
            }
            if *answer != PingReply::Loading {
                self.nodes[node].last_pong_loaded.insert(who, self.now);
            }
        }
    }

    /// Notes the report of a loss.
    pub(super) fn note_report(&mut self, event: &Event) {
        let is_hidden = matches!(self.sabotage, Sabotage::HideLosses | Sabotage::AnyMember);
        if event.name == "+failover-loss" && !is_hidden {
            let group = event
                .payload
                .split(' ')
                .find_map(|word| self.group_named(word));
            if let Some(group) = group {
                self.groups[group].reported_at = Some(self.now);
                self.follow_second_promotion(group, &event.payload);
            }
        }
    }

    /// Judges the reported promotion of the server that already counts as the master. A power cut
    /// can undo its first promotion before any disk has stored that.
    fn follow_second_promotion(&mut self, group: usize, report: &str) {
        let words = Vec::from_iter(report.split(' '));
        let ["master", _, host, port, promoted, "lacks", ..] = words[..] else {
            return;
        };
        let node_at = |addr: &str| self.node_at(&addr.parse().ok()?);
        let old = node_at(&format!("{host}:{port}"));
        if let Some((old, new)) = old.zip(node_at(promoted.trim_start_matches('#')))
            && old != new
            && new == self.groups[group].master
        {
            self.check_promotion(group, (old, new));
        }
    }

    /// Whether a sentinel has just reported a loss of a group.
    pub(super) fn has_reported(&self, group: usize) -> bool {
        let reported_at = self.groups[group].reported_at;
        reported_at.is_some_and(|at| self.now.since(at) <= REPORT_WITHIN)
    }

    /// Judges each new master when a sentinel first stores or publishes it.
    pub(super) fn follow_masters(&mut self, effect: &Effect) {
        if !matches!(effect, Effect::Topology(_) | Effect::Persist { .. }) {
            return;
        }
        for group in 0..self.groups.len() {
            let elected = self.safety.present_master(group);
            let old = self.groups[group].master;
            if let Some(new) = elected
                .and_then(|it| self.node_at(it))
                .filter(|it| *it != old)
            {
                self.groups[group].master = new;
                self.check_member(group, new);
                self.check_promotion(group, (old, new));
                self.provoke_power_cut();
            }
        }
    }

    fn check_promotion(&mut self, group: usize, (old, new): (usize, usize)) {
        // It has lost its disk since its promotion. Its successor or its restart is judged instead.
        if self.nodes[new].node.life == Life::Dead && self.nodes[new].boot.was_erased {
            log!(self, "n{} has lost its disk since its promotion", new + 1);
            return;
        }
        let Some((oldest, text)) = self.accept_loss(new) else {
            return;
        };
        self.stats.large_losses += 1;
        let patience = self.plan.down_after.mul_f32(0.9);
        // A master that died while it was loading has not returned: it may do so forever.
        let heard = match &self.nodes[old] {
            member if member.node.life == Life::Dead => &member.last_pong_loaded,
            member => &member.last_pong,
        };
        let is_too_late = |who: &usize| {
            let again = self.nodes[old].heard_again.get(who);
            again.is_some_and(|at| self.now.since(*at) < ORDER_IN_FLIGHT)
        };
        if heard.keys().any(is_too_late) {
            log!(self, "n{} has answered during the promotion", old + 1);
        }
        let is_recent =
            |(who, at): &(&usize, &Moment)| self.now.since(**at) < patience && !is_too_late(who);
        let heard = heard.iter().filter(|(who, _)| self.voters.contains(who));
        let heard = heard.filter(is_recent).count();
        let is_ordered = (0..self.sentinels.len()).any(|who| self.safety.is_forced(who));
        let has_it = self.nodes[old].node.keys.get(oldest.key) >= Some(oldest.value);
        if has_it && heard > self.voters.len() / 2 && !is_ordered {
            let text = format!(
                "{text}, and n{} answered less than {patience:?} ago",
                old + 1
            );
            return self.fail(Rule::EarlyPromotion, text);
        }
        let pongs = self
            .voters
            .iter()
            .filter_map(|who| self.nodes[old].last_pong.get(who));
        let last_heard = pongs.min().copied().unwrap_or_default();
        let is_hidden = last_heard.since(oldest.at) <= LAST_MOMENTS;
        let hidden_at = is_hidden.then_some((old, self.nodes[old].node.started));
        let at = self.now;
        self.groups[group].lost = Some(Lost {
            at,
            text,
            hidden_at,
        });
        self.queue
            .push(at + REPORT_WITHIN, Happening::Report(group));
    }

    /// A large loss that the sentinels could measure must have been reported by now.
    pub(super) fn check_report(&mut self, group: usize) {
        let is_due =
            |lost: &Lost| lost.hidden_at.is_none() && self.now.since(lost.at) >= REPORT_WITHIN;
        if self.groups[group].lost.as_ref().is_some_and(is_due) {
            self.demand_report(group);
        }
    }

    fn demand_report(&mut self, group: usize) {
        let reported_at = self.groups[group].reported_at;
        if let Some(Lost { at, text, .. }) = self.groups[group].lost.take()
            && reported_at.is_none_or(|reported| at.since(reported) > REPORT_WITHIN)
        {
            self.fail(
                Rule::SilentLoss,
                format!("at {at} {text}, and no sentinel reports it"),
            );
        }
    }

    /// A server has started or was opened: as the current master it must have what the others have.
    /// With `is_forced`, an operator has accepted the loss.
    pub(super) fn check_start(&mut self, node: usize, is_forced: bool) {
        let server = &self.nodes[node].node;
        if !server.is_master() || server.group == POOL || self.master_of(server.group) != node {
            return;
        }
        self.excuse_apps();
        if let Some((_, text)) = self.accept_loss(node).filter(|_| !is_forced) {
            self.fail(Rule::LastCopy, format!("after its start, {text}"));
        }
    }

    /// Removes from the history what a new master lacks. If that is more than the last moments,
    /// returns the oldest write and the loss in words. Writes lost with a disk are left out.
    fn accept_loss(&mut self, master: usize) -> Option<(Write, String)> {
        let group = self.nodes[master].node.group;
        let owned: Vec<bool> = (0..SLOTS)
            .map(|slot| self.plan.clients > 0 && self.owner_of(slot) == group)
            .collect();
        let mut lost = Vec::new();
        for key in self.history.keys() {
            if owned[usize::from(key.0)] {
                let kept = self.nodes[master].node.keys.get(key);
                lost.extend(self.history.roll_back(key, kept));
            }
        }
        self.check_zone(master, &lost);
        if let Some(write) = lost.first().filter(|_| self.is_durable(group)) {
            self.fail(Rule::LostWrite, format!("n{} lacks {write:?}", master + 1));
        }
        self.stats.small_losses += u64::from(!lost.is_empty());
        let servers = Vec::from_iter(self.nodes.iter().filter(|it| it.node.group == group));
        let is_erased = servers.iter().any(|it| it.boot.was_erased);
        // The old owner of a slot keeps its keys until the status has named the choice.
        lost.retain(|write| !self.is_kept_back(group, write));
        let survives = |it: &&Write| {
            !is_erased
                || servers
                    .iter()
                    .any(|one| one.node.keys.get(it.key) >= Some(it.value))
        };
        let counted = lost.iter().filter(survives);
        let counted = counted.filter(|write| !self.was_unsynced(master, write));
        let oldest = *counted.min_by_key(|write| write.at)?;
        let span = self.groups[group].wrote_at.since(oldest.at);
        let text = format!(
            "the master n{} is missing {} acknowledged writes of {span:?}, first {oldest:?}",
            master + 1,
            lost.len()
        );
        log!(self, "{text}");
        self.stats.small_losses -= u64::from(span > LAST_MOMENTS);
        (span > LAST_MOMENTS).then_some((oldest, text))
    }

    /// Notes the groups whose servers are all without power.
    pub(super) fn note_power_cut(&mut self) {
        for group in 0..self.groups.len() {
            let nodes = self.nodes_of(group).into_iter();
            let mut nodes = nodes.filter(|it| self.nodes[*it].is_on_record);
            if nodes.all(|node| self.net.off[self.plan.node_host(node)]) {
                self.groups[group].dark_at = Some(self.now);
            }
        }
    }

    /// Whether `node` had a write, and lost it with the last second before a power cut of its whole
    /// group.
    fn was_unsynced(&self, node: usize, write: &Write) -> bool {
        let member = &self.nodes[node];
        self.groups[member.node.group].dark_at >= Some(write.at)
            && !member.boot.was_erased
            && member.node.keys.destroyed(write.key) >= Some(write.value)
    }

    /// Whether another group than `owner` still has a write of a slot that has flipped.
    fn is_kept_back(&self, owner: usize, write: &Write) -> bool {
        let mut others = self.nodes.iter().filter(|it| it.node.group != owner);
        self.store.mark(write.key.0).is_some()
            && others.any(|it| it.node.keys.get(write.key) >= Some(write.value))
    }

    /// A full sync is about to replace the keys of `node` by those of `master`.
    pub(super) fn check_overwrite(&mut self, node: usize, master: usize) {
        let Node { group, started, .. } = self.nodes[node].node;
        let lost = self.groups.get(group).and_then(|it| it.lost.as_ref());
        if lost.is_some_and(|lost| lost.hidden_at == Some((node, started))) {
            self.demand_report(group);
        }
        let keys = self.nodes[node].node.keys.keys();
        let is_unfinished = |key: Key| group != self.owner_of(key.0) && self.is_lost_at_source(key);
        let is_doomed = |key: &Key| {
            self.is_last_copy(node, *key) && !self.is_saved(node, *key) && !is_unfinished(*key)
        };
        let doomed = keys.filter(is_doomed).min();
        if let Some(key) = doomed.filter(|_| self.plan.is_product()) {
            let (node, master) = (node + 1, master + 1);
            let text =
                format!("n{node} has the last copy of {key:?}, and loads the data of n{master}");
            self.fail(Rule::LastCopy, text);
        }
    }

    /// Whether `node` has a key that a move left behind in files that no full sync overwrites.
    fn is_saved(&self, node: usize, key: Key) -> bool {
        let server = &self.nodes[node].node;
        server.group != self.owner_of(key.0) && server.keys.aside(key) >= server.keys.get(key)
    }

    /// Whether a fault has destroyed the acknowledged version of a key at its owner, and the slot
    /// has not flipped. An unfinished copy has never served the key, and cannot restore it.
    fn is_lost_at_source(&self, key: Key) -> bool {
        let acked = self.history.last_acked(key).map(|write| write.value);
        let mut servers = self.servers_of(self.owner_of(key.0));
        self.store.mark(key.0).is_none() && servers.any(|it| it.node.keys.destroyed(key) >= acked)
    }

    /// Whether no other server has the acknowledged version of a key that `node` has.
    pub(super) fn is_last_copy(&self, node: usize, key: Key) -> bool {
        let acked = self.history.last_acked(key).map(|write| write.value);
        let has = |other: usize| self.nodes[other].node.keys.on_disk(key) >= acked;
        let mut others = (0..self.nodes.len()).filter(|other| *other != node);
        acked.is_some() && self.history.counts(key) && has(node) && !others.any(has)
    }

    /// A sweep is about to delete a key from `node`, whose group does not own it: the owner must
    /// have it, and after a flip a replica of the owner must have received it too.
    pub(super) fn check_sweep(&mut self, node: usize, key: Key) {
        let (owner, keys) = (self.owner_of(key.0), &self.nodes[node].node.keys);
        let acked = self.history.last_acked(key).map(|write| write.value);
        // A later version is from an unfinished copy back to `node`, which has never served it.
        let flipped = self.copies.completed.get(&key).copied().flatten();
        let version = (keys.get(key).min(acked).min(flipped)).filter(|_| self.history.counts(key));
        let received = self
            .servers_of(owner)
            .filter(|it| it.node.keys.had(key) >= version)
            .count();
        let is_early = received < 2 && self.store.mark(key.0).is_some();
        let is_last = self.is_last_copy(node, key) && !self.is_lost_at_source(key);
        if self.plan.is_product() && (is_early || is_last) {
            let text = format!(
                "{key:?} is swept from n{}; {received} servers of its owner have received it",
                node + 1
            );
            self.fail(Rule::LastCopy, text);
        }
    }
}
