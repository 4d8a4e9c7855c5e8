//! The sentinels' safety rules, which must hold after every step under any faults.
//!
//! The checker observes from outside: it sees every effect that a sentinel's shell executes, every
//! reply that reaches a machine, and what each disk has confirmed. It keeps votes, leaders,
//! promotions and addresses by epoch for the whole run, across all crashes.

mod events;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::topology::Topology;
use codis_sentinel_proto::ids::{CommandId, SentinelId};
use codis_sentinel_proto::persist::Snapshot;
use codis_sentinel_proto::{Command, Effect, Reply};

use super::{Rule, Violation};
use crate::brain::Brain;
use crate::moment::Moment;
use crate::net::Host;
use crate::plan::Plan;

/// A peer's opinion counts for 5 s on the slowest clock; this leaves room for timers.
const OPINION_KEPT: Duration = Duration::from_millis(5_600);

/// A group by index, and an epoch of it.
type Term = (usize, Epoch);

/// The checker of the safety rules.
#[derive(Debug)]
pub(crate) struct Safety {
    /// The first rule that was broken.
    pub violation: Option<Violation>,
    /// Packets sent.
    pub messages: u64,
    /// Commands that made the master of the highest epoch a replica. This is allowed if the sender
    /// could not know that epoch, but it is always harmful.
    pub demoted: u64,
    names: Vec<String>,
    needed: Vec<usize>,
    quorums: Vec<usize>,
    groups: BTreeMap<Addr, usize>,
    ids: BTreeMap<SentinelId, usize>,
    votes: BTreeMap<(usize, Term), usize>,
    leaders: BTreeMap<Term, usize>,
    addresses: BTreeMap<Term, Addr>,
    /// The address that an operator made a sentinel monitor, and the first epoch that the sentinel
    /// reported for it. No election chose that address, and no peer adopts it.
    by_operator: BTreeMap<(usize, usize), (Addr, Option<Epoch>)>,
    promotions: BTreeMap<Term, (usize, Addr)>,
    attempts: BTreeMap<usize, u64>,
    /// Sentinels that behave like stock.
    stock: Vec<bool>,
    /// Epochs that a stock sentinel claimed without enough votes, or assigned to a second address.
    forked: BTreeSet<Term>,
    watched: Vec<Watched>,
}

/// What the checker knows about one process.
#[derive(Debug, Default)]
struct Watched {
    current_epoch: Epoch,
    config_epochs: BTreeMap<usize, Epoch>,
    /// By group: `product-sentinels`.
    counts: BTreeMap<usize, u32>,
    /// The epoch of the failover that it leads or wants to lead.
    attempt: BTreeMap<usize, Epoch>,
    /// The epoch and the master of its last request for a vote.
    candidacy: BTreeMap<usize, (Epoch, Addr)>,
    last_new_epoch: Epoch,
    /// Groups whose next or current failover an operator has forced.
    forced: BTreeSet<usize>,
    down: BTreeMap<usize, String>,
    /// How long its clock was stopped or its output was delayed.
    paused: Duration,
    questions: BTreeMap<CommandId, (Host, Addr)>,
    /// Each peer's opinion about each address.
    opinions: BTreeMap<(Host, Addr), Opinion>,
}

/// Whether a peer considers a master down.
#[derive(Clone, Copy, Debug, Default)]
struct Opinion {
    /// The reply that arrived last.
    last: Option<(Moment, bool)>,
    /// The reply to the newest question.
    newest: Option<(CommandId, Moment, bool)>,
}

impl Opinion {
    fn says_down(&self, now: Moment, paused: Duration) -> bool {
        let newest = self.newest.map(|(_, at, down)| (at, down));
        let counts = |(at, down): (Moment, bool)| down && now.since(at) <= OPINION_KEPT + paused;
        self.last.is_some_and(counts) || newest.is_some_and(counts)
    }
}

impl Safety {
    /// Creates a checker for the groups of a plan.
    pub(crate) fn new(plan: &Plan) -> Self {
        // Forgotten voters shrink the majority, so only single votes and single leaders are
        // checked.
        let majority = if plan.forget_after.is_zero() {
            plan.voters() / 2 + 1
        } else {
            1
        };
        Self {
            violation: None,
            messages: 0,
            demoted: 0,
            names: plan.groups.iter().map(|group| group.name.clone()).collect(),
            needed: plan
                .groups
                .iter()
                .map(|g| majority.max(g.quorum as usize))
                .collect(),
            quorums: plan
                .groups
                .iter()
                .map(|group| group.quorum as usize)
                .collect(),
            groups: BTreeMap::new(),
            ids: BTreeMap::new(),
            votes: BTreeMap::new(),
            leaders: BTreeMap::new(),
            addresses: BTreeMap::new(),
            by_operator: BTreeMap::new(),
            promotions: BTreeMap::new(),
            attempts: BTreeMap::new(),
            stock: plan.stock.clone(),
            forked: BTreeSet::new(),
            watched: (0..plan.sentinels).map(|_| Watched::default()).collect(),
        }
    }

    /// Registers a server.
    pub(crate) fn learn_server(&mut self, addr: &Addr, group: usize) {
        self.groups.insert(addr.clone(), group);
    }

    /// Registers a sentinel.
    pub(crate) fn learn_sentinel(&mut self, id: &SentinelId, who: usize) {
        self.ids.insert(id.clone(), who);
    }

    /// Keeps the first violation.
    pub(crate) fn fail(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    /// Promotions that were seen.
    pub(crate) fn failovers(&self) -> u64 {
        self.promotions.len() as u64
    }

    /// The highest epoch at which a sentinel sent SLAVEOF NO ONE to a server of a group.
    pub(crate) fn opened(&self, group: usize) -> Option<Epoch> {
        let terms = self.promotions.keys().filter(|term| term.0 == group);
        terms.map(|term| term.1).max()
    }

    /// The server to which SLAVEOF NO ONE was sent for a group at an epoch.
    pub(crate) fn promoted(&self, group: usize, epoch: Epoch) -> Option<&Addr> {
        self.promotions.get(&(group, epoch)).map(|(_, addr)| addr)
    }

    /// Promotions of one group that were seen.
    pub(crate) fn promotions_of(&self, group: usize) -> u64 {
        let of_group = self.promotions.keys().filter(|term| term.0 == group);
        of_group.count() as u64
    }

    /// Failovers that were tried.
    pub(crate) fn elections(&self) -> u64 {
        self.attempts.values().sum()
    }

    /// Failovers of one group that were tried.
    pub(crate) fn elections_of(&self, group: usize) -> u64 {
        self.attempts.get(&group).copied().unwrap_or(0)
    }

    fn broken(&mut self, at: Moment, rule: Rule, text: String) {
        self.fail(Violation { at, rule, text });
    }

    fn group_named(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    /// A sentinel starts from what its disk confirmed.
    pub(crate) fn on_start(&mut self, _at: Moment, who: usize, snapshot: &Snapshot) {
        let mut watched = Watched {
            current_epoch: snapshot.current_epoch,
            ..Watched::default()
        };
        for (name, master) in &snapshot.masters {
            if let Some(group) = self.group_named(name) {
                watched.config_epochs.insert(group, master.config_epoch);
                watched
                    .counts
                    .insert(group, master.settings.product_sentinels);
            }
        }
        self.watched[who] = watched;
    }

    /// A process's clock is stopped, or it stalls between a decision and its message.
    pub(crate) fn on_pause(&mut self, who: usize, span: Duration) {
        self.watched[who].paused += span;
    }

    /// An operator forces a failover.
    pub(crate) fn on_forced(&mut self, who: usize, group: usize) {
        self.watched[who].forced.insert(group);
    }

    /// Returns true if a forced failover is in progress at a sentinel.
    pub(crate) fn is_forced(&self, who: usize) -> bool {
        !self.watched[who].forced.is_empty()
    }

    /// An operator makes a sentinel monitor an address. A new address starts without an epoch; this
    /// is the only way in which a config epoch may decrease.
    pub(crate) fn on_monitor(&mut self, who: usize, group: usize, addr: &Addr) {
        let held = self.watched[who].config_epochs.get(&group).copied();
        if held.is_some_and(|epoch| self.addresses.get(&(group, epoch)) != Some(addr)) {
            self.watched[who].config_epochs.remove(&group);
        }
        self.watched[who].counts.remove(&group);
        self.by_operator.insert((who, group), (addr.clone(), None));
    }

    /// Checks a machine after it has handled an input and its effects were executed.
    pub(crate) fn after_step(&mut self, at: Moment, who: usize, brain: &Brain) {
        let (held, now) = (self.watched[who].current_epoch, brain.current_epoch());
        if now < held {
            self.broken(
                at,
                Rule::EpochFell,
                format!("s{}: {held} then {now}", who + 1),
            );
        }
        self.watched[who].current_epoch = now;
    }

    /// A sentinel asks a peer about a master.
    pub(crate) fn on_question(
        &mut self,
        who: usize,
        peer: Host,
        command: CommandId,
        master: &Addr,
    ) {
        self.watched[who]
            .questions
            .insert(command, (peer, master.clone()));
    }

    /// A reply reaches a machine.
    pub(crate) fn on_reply(&mut self, who: usize, command: CommandId, reply: &Reply, at: Moment) {
        if let Reply::MasterDown(opinion) = reply {
            let watched = &mut self.watched[who];
            // Ignore a duplicated reply.
            let Some(key) = watched.questions.remove(&command) else {
                return;
            };
            let Some(opinion) = opinion else {
                return;
            };
            let heard = watched.opinions.entry(key).or_default();
            heard.last = Some((at, opinion.down));
            // If the network reorders replies, either one may count as the peer's latest.
            if heard
                .newest
                .is_none_or(|(question, _, _)| question < command)
            {
                heard.newest = Some((command, at, opinion.down));
            }
        }
    }

    /// Checks an effect before it is executed.
    pub(crate) fn on_effect(&mut self, at: Moment, who: usize, effect: &Effect) {
        match effect {
            Effect::Send {
                command: Command::Publish(hello),
                ..
            } => {
                let epoch = hello.config_epoch;
                let held = self.group_named(&hello.master_name);
                let held = held.and_then(|group| self.watched[who].config_epochs.get(&group));
                if self.stock[who] && held.is_some_and(|held| epoch < *held) {
                    // A stock sentinel writes before its connection is open, so its hello may be
                    // old.
                    return;
                }
                self.on_address(at, who, &hello.master_name, epoch, &hello.master);
            }
            Effect::Send {
                command:
                    Command::IsMasterDown {
                        master,
                        epoch,
                        candidate: Some(_),
                    },
                ..
            } => self.on_candidacy(who, master, *epoch),
            Effect::Persist { snapshot, .. } => {
                for (name, master) in &snapshot.masters {
                    self.on_address(at, who, name, master.config_epoch, &master.addr);
                }
            }
            Effect::Topology(topology) => self.on_topology(at, who, topology),
            Effect::Send { .. }
            | Effect::Request { .. }
            | Effect::Connect { .. }
            | Effect::Disconnect { .. }
            | Effect::ProbeHost { .. }
            | Effect::Resolve { .. }
            | Effect::Answer { .. }
            | Effect::Event(_)
            | Effect::Failover { .. }
            | Effect::ReconfigScript(_) => {}
        }
    }

    fn on_topology(&mut self, at: Moment, who: usize, topology: &Topology) {
        self.on_address(at, who, &topology.name, topology.epoch, &topology.master);
    }

    /// A sentinel says or stores that a master has an address at an epoch.
    fn on_address(&mut self, at: Moment, who: usize, name: &str, epoch: Epoch, addr: &Addr) {
        let Some(group) = self.group_named(name) else {
            return;
        };
        // Epoch zero is not the result of an election.
        if epoch > Epoch::ZERO && !self.is_by_operator(who, group, epoch, addr) {
            let known = self.addresses.entry((group, epoch));
            let known = known.or_insert_with(|| addr.clone());
            if known != addr && self.stock[who] {
                self.forked.insert((group, epoch));
            }
            if known != addr && !self.forked.contains(&(group, epoch)) {
                let text = format!("s{}: {name} epoch {epoch} is {addr}, was {known}", who + 1);
                return self.broken(at, Rule::OneAddress, text);
            }
        }
        let held = self.watched[who].config_epochs.entry(group).or_default();
        if epoch < *held {
            let text = format!("s{}: {name} config epoch {held} then {epoch}", who + 1);
            return self.broken(at, Rule::EpochFell, text);
        }
        *held = epoch;
    }

    fn is_by_operator(&mut self, who: usize, group: usize, epoch: Epoch, addr: &Addr) -> bool {
        let Some((given, at)) = self.by_operator.get_mut(&(who, group)) else {
            return false;
        };
        let holds = given == addr && *at.get_or_insert(epoch) == epoch;
        if !holds {
            self.by_operator.remove(&(who, group));
        }
        holds
    }

    /// A sentinel makes a server a replica of `follow`, or a master.
    pub(crate) fn on_order(
        &mut self,
        at: Moment,
        who: usize,
        target: &Addr,
        follow: Option<&Addr>,
    ) {
        let Some(group) = self.groups.get(target).copied() else {
            let text = format!("s{} reconfigures {target}, which is not a server", who + 1);
            return self.broken(at, Rule::Order, text);
        };
        if let Some(master) = follow {
            if self.present_master(group) == Some(target) {
                self.demoted += 1;
            }
            if master == target || self.groups.get(master) != Some(&group) {
                let text = format!("s{} makes {target} follow {master}", who + 1);
                self.broken(at, Rule::Order, text);
            }
            return;
        }
        if self.may_open(who, group, target) {
            return;
        }
        let Some(epoch) = self.watched[who].attempt.get(&group).copied() else {
            let text = format!("s{} promotes {target} outside of a failover", who + 1);
            return self.broken(at, Rule::OnePromotion, text);
        };
        let term = (group, epoch);
        if self.stock[who] && self.forked.contains(&term) {
            return;
        }
        if self.leaders.get(&term) != Some(&who) {
            let text = format!(
                "s{} promotes {target} at {epoch} without being elected",
                who + 1
            );
            return self.broken(at, Rule::OnePromotion, text);
        }
        let first = self
            .promotions
            .entry(term)
            .or_insert_with(|| (who, target.clone()));
        if *first != (who, target.clone()) {
            let text = format!("s{} promotes {target} at {epoch}, after {first:?}", who + 1);
            self.broken(at, Rule::OnePromotion, text);
        }
    }

    /// The address of the highest epoch that any sentinel has stored or published.
    pub(crate) fn present_master(&self, group: usize) -> Option<&Addr> {
        let terms = (group, Epoch::ZERO)..(group + 1, Epoch::ZERO);
        self.addresses
            .range(terms)
            .next_back()
            .map(|(_, addr)| addr)
    }
}
