//! Messages between sentinels and the other processes: lists, topologies, leases and fences.
//!
//! The network may lose, duplicate and delay each message, which is stricter than TCP.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::belief::Listed;
use codis_core::epoch::Epoch;
use codis_core::in_sync::{DRAINING_SUFFIX, InSyncSet};
use codis_core::lease::{Answer, Claim, Verdict};
use codis_core::mastership::Mastership;
use codis_core::table::{Floor, Revision};
use codis_core::time::Time;
use codis_core::topology::Topology;
use codis_sentinel_proto::Machine;
use codis_sentinel_proto::settings::MasterSettings;
use codis_topom::dashboard::Said;
use codis_topom::sentinels::watchlist::Fields;

use super::monitors::show_witness;
use super::proxies::Arrival;
use super::{Happening, Message, Sabotage, Tenant, World, log};
use crate::brain::Brain;
use crate::dashboard::{Input, PRODUCT_ID};
use crate::moment::Moment;
use crate::net::Host;
use crate::plan::PRODUCT;
use crate::wire::{self, Fence, SentinelCommand};

/// How often a sentinel is asked for its list.
pub(super) const LIST_EVERY: Duration = Duration::from_secs(1);
/// How long a list may take before the sentinel counts as lost.
const LIST_MAX: Duration = Duration::from_secs(2);

/// The content of a message.
#[derive(Clone, Debug)]
pub(super) enum Letter {
    /// Claims of a proxy, and when it sent them by its clock.
    Claims(Time, Vec<(u32, Claim)>),
    /// The answers to them.
    Answers(Time, Vec<(u32, Claim)>, Vec<(Answer, Option<InSyncSet>)>),
    /// `SENTINEL TOPOLOGY *`.
    List,
    /// The answer to it.
    Listed(Vec<Topology>),
    /// A dashboard reads the monitors, and sets this floor on those that have none.
    Monitors(Option<Revision>),
    /// What the monitors show.
    Leasing(BTreeMap<String, Fields>),
    /// `SENTINEL FENCE`, and the number of the dashboard's call.
    Fence(u64, Fence),
    /// A command about the monitors, and the number of the dashboard's call.
    Command(u64, SentinelCommand),
    /// The answer to one of these calls.
    Answer(u64, wire::Answer),
    /// A sentinel publishes a topology.
    Published(Box<Topology>),
}

/// A letter between a sentinel and one life of another process.
#[derive(Clone, Debug)]
pub(super) struct Envelope {
    who: usize,
    peer: Host,
    life: u64,
    letter: Letter,
}

impl Envelope {
    /// Its sender and its receiver.
    const fn ends(&self) -> (Host, Host) {
        match self.letter {
            Letter::Claims(..)
            | Letter::List
            | Letter::Monitors(_)
            | Letter::Fence(..)
            | Letter::Command(..) => (self.peer, self.who),
            _ => (self.who, self.peer),
        }
    }
}

impl World {
    /// Sends a letter between the sentinel `who` and a life of the process at `peer`.
    pub(super) fn post(&mut self, who: usize, (peer, life): (Host, u64), letter: Letter) {
        let envelope = Box::new(Envelope {
            who,
            peer,
            life,
            letter,
        });
        let (now, rng) = (self.now, &mut self.peer_rng);
        let slow = self.net.slow[who] + self.net.slow[peer];
        let arrives = now + rng.micros(self.plan.delay.clone()) + slow;
        let strikes = |(permille, until): (u32, Moment)| if now < until { permille } else { 0 };
        if rng.chance(strikes(self.net.loss).max(strikes(self.net.raw))) {
            if rng.chance(500) {
                return;
            }
            let late = arrives + rng.millis(0..1_500);
            self.queue.push(late, Happening::Letter(envelope.clone()));
        }
        self.queue.push(arrives, Happening::Letter(envelope));
    }

    /// Sends a letter to every sentinel.
    pub(super) fn ask_sentinels(&mut self, peer: Host, life: u64, letter: &Letter) {
        for who in 0..self.sentinels.len() {
            self.post(who, (peer, life), letter.clone());
        }
    }

    /// Proxies and the leading dashboards receive what a sentinel publishes.
    pub(super) fn publish_topology(&mut self, who: usize, topology: &Topology) {
        let proxies = self.proxies.iter().enumerate();
        let proxies = proxies.map(|(proxy, it)| (self.plan.proxy_host(proxy), it.life));
        let leaders = (0..self.boards.len()).filter(|board| self.leads(*board));
        let leaders = leaders.map(|board| (self.plan.board_host(board), self.boards[board].life));
        for peer in proxies.chain(leaders).collect::<Vec<_>>() {
            self.post(who, peer, Letter::Published(Box::new(topology.clone())));
        }
    }

    /// The leading dashboards ask for the lists, and notice the sentinels that sent none.
    pub(super) fn boards_list(&mut self) {
        self.queue.push(self.now + LIST_EVERY, Happening::List);
        for board in 0..self.boards.len() {
            if !self.leads(board) {
                continue;
            }
            let (now, host) = (self.now, &mut self.boards[board]);
            let lost = host
                .listed
                .extract_if(.., |_, at| now.since(*at) > LIST_MAX);
            let (lost, life) = (lost.collect::<Vec<_>>(), host.life);
            for (who, _) in lost {
                let sentinel = self.sentinels[who].addr.to_string();
                self.reach_board(board, life, Input::Said(Said::Lost { sentinel }));
            }
            let host = self.plan.board_host(board);
            self.ask_sentinels(host, life, &Letter::List);
            self.ask_sentinels(host, life, &Letter::Monitors(None));
        }
    }

    pub(super) fn letter_arrives(&mut self, envelope: Envelope) {
        let (from, to) = envelope.ends();
        if !self.net.passes(from, to) {
            return;
        }
        let (who, life) = (envelope.who, envelope.life);
        match self.tenant(to) {
            Tenant::Sentinel(_) => self.tell(who, Message::Letter(envelope)),
            Tenant::Proxy(proxy) => {
                self.reach_proxy(proxy, Arrival::Letter(life, who, envelope.letter))
            }
            Tenant::Board(board) => self.board_reads(board, envelope),
            Tenant::Node(node) => {
                if let (Letter::Listed(records), true) =
                    (envelope.letter, self.nodes[node].turn == life)
                    && self.voters.contains(&who)
                {
                    self.nodes[node].boot.listed(who, records);
                }
            }
        }
    }

    fn board_reads(&mut self, board: usize, envelope: Envelope) {
        let Envelope {
            who, life, letter, ..
        } = envelope;
        let process = self.boards[board].process.as_ref();
        let is_unlisted = process
            .and_then(|it| it.machine().view())
            .is_some_and(|view| {
                let mut listed = view.cluster.sentinel().servers.iter();
                !listed.any(|it| wire::sentinel_at(it) == Some(who))
            });
        let said: Vec<Said> = match letter {
            Letter::Answer(call, answer) => {
                return self.reach_board(board, life, Input::Answer { call, answer });
            }
            _ if is_unlisted => return,
            Letter::Published(record) => vec![Said::Record(record)],
            Letter::Listed(records) => {
                self.boards[board].listed.insert(who, self.now);
                let (sentinel, groups) = (self.sentinels[who].addr.to_string(), listed(&records));
                let records = records.into_iter().map(Box::new).map(Said::Record);
                records.chain([Said::List { sentinel, groups }]).collect()
            }
            Letter::Leasing(seen) => {
                // A dashboard sets a floor only after it has read what the sentinel knows.
                let lacks_floor = seen.values().any(|it| {
                    it["lease-floor"]
                        .parse()
                        .ok()
                        .and_then(Floor::revision)
                        .is_none()
                });
                let view = process.and_then(|it| it.machine().view());
                let table = view.map(|it| it.layout.revision);
                if lacks_floor && table.is_some() && self.boards[board].life == life {
                    self.post(
                        who,
                        (self.plan.board_host(board), life),
                        Letter::Monitors(table),
                    );
                }
                let sentinel = self.sentinels[who].addr.to_string();
                return self.reach_board(board, life, Input::Leasing(sentinel, seen));
            }
            _ => Vec::new(),
        };
        for said in said {
            self.reach_board(board, life, Input::Said(said));
        }
    }

    /// A sentinel answers a letter.
    pub(super) fn serve_letter(&mut self, who: usize, envelope: Envelope) {
        let Envelope {
            peer, life, letter, ..
        } = envelope;
        let process = &mut self.sentinels[who];
        let local = process.clock.local(self.now);
        let Some(machine) = process.brain.as_mut().and_then(Brain::ours_mut) else {
            return;
        };
        let groups = &self.plan.groups;
        let answer = match letter {
            Letter::Claims(sent, claims) => {
                let name = |(group, claim): &(u32, Claim)| {
                    (groups[*group as usize - 1].name.clone(), *claim)
                };
                let request = (
                    &*format!("{peer}.{life}{DRAINING_SUFFIX}"),
                    sent.since_origin().as_nanos() as u64,
                );
                let answers = lease(
                    machine,
                    local,
                    request,
                    claims.iter().map(name).collect(),
                    self.sabotage,
                );
                log!(
                    self,
                    "s{} answers {claims:?} of host {peer}: {answers:?}",
                    who + 1
                );
                Letter::Answers(sent, claims, answers)
            }
            Letter::List => {
                let records = groups
                    .iter()
                    .filter_map(|group| machine.topology(local, &group.name));
                Letter::Listed(records.collect())
            }
            Letter::Monitors(table) => {
                // Otherwise the dashboard's own orders set the id.
                let sets_id = !self.plan.configures_sentinels();
                monitors(machine, local, table, sets_id)
            }
            Letter::Fence(
                call,
                Fence {
                    group,
                    epoch,
                    floor,
                },
            ) => {
                let name = &groups[group as usize - 1].name;
                let verdict = machine.fence(local, name, epoch, floor);
                Letter::Answer(call, wire::Answer::Fence(verdict))
            }
            Letter::Command(call, it) => return self.answer_command(who, (peer, life), call, it),
            _ => return,
        };
        self.post(who, (peer, life), answer);
        self.after_step(who);
    }
}

/// The masters in the list of a sentinel.
pub(super) fn listed(records: &[Topology]) -> Vec<Listed> {
    let masters = records
        .iter()
        .filter_map(|it| Mastership::of_record(PRODUCT, it));
    masters.map(Listed::from).collect()
}

/// Sets any missing floor and id of the monitors, and reports them as `SENTINEL MASTERS` does.
fn monitors(machine: &mut Machine, now: Time, table: Option<Revision>, sets_id: bool) -> Letter {
    let mut seen = BTreeMap::new();
    for name in machine.master_names() {
        let Some((settings, quorum)) = machine.settings_of(&name) else {
            continue;
        };
        let (mut floor, lease) = (settings.lease_floor, settings.lease.as_millis());
        if let (None, Some(table)) = (floor.revision(), table) {
            floor.raise(table);
        }
        let needs_id = sets_id && floor.revision().is_some_and(|it| it.version() > 0);
        let product_id = settings.product_id.or(needs_id.then_some(PRODUCT_ID));
        if (floor, product_id) != (settings.lease_floor, settings.product_id) {
            let settings = MasterSettings {
                lease_floor: floor,
                product_id,
                ..settings.clone()
            };
            machine
                .set(now, &name, settings, quorum, &[])
                .expect("it is monitored");
        }
        let fields = [
            ("lease-floor", floor.to_string()),
            ("lease-milliseconds", lease.to_string()),
        ];
        let witness = machine
            .master(now, &name)
            .map(|it| show_witness(&it.witness));
        let fields = fields.into_iter().chain(witness.into_iter().flatten());
        seen.insert(name, fields.map(|(key, it)| (key.to_owned(), it)).collect());
    }
    Letter::Leasing(seen)
}

/// `SENTINEL LEASE`, through a shell that may be broken.
fn lease(
    machine: &mut Machine,
    now: Time,
    (holder, number): (&str, u64),
    mut claims: Vec<(String, Claim)>,
    sabotage: Sabotage,
) -> Vec<(Answer, Option<InSyncSet>)> {
    for (name, claim) in &mut claims {
        match (sabotage, *claim, machine.current(name)) {
            (Sabotage::AnyEpoch, Claim::Applied(_), Some((own, _))) => *claim = Claim::Applied(own),
            (Sabotage::AnyRevision, Claim::Table(epoch, ..), _) => *claim = Claim::Applied(epoch),
            _ => {}
        }
    }
    let mut answers = machine.lease(now, (holder, number), &claims);
    for ((name, claim), answer) in claims.iter().zip(&mut answers) {
        if sabotage == Sabotage::HastyVote && answer.verdict == Verdict::Granted {
            let returned = (name.clone(), Claim::Fenced(Epoch(u64::MAX)));
            machine.lease(now, (holder, number + 1), &[returned]);
        }
        let is_probing = matches!(claim, Claim::Vouch(..)) && answer.verdict == Verdict::Refused;
        if sabotage == Sabotage::NoExcuses && is_probing {
            *answer = Answer::OFF;
        }
        if sabotage == Sabotage::EagerLease || (sabotage == Sabotage::BlindVouch && is_probing) {
            answer.verdict = Verdict::Granted;
        }
    }
    let sets = claims
        .iter()
        .map(|(name, _)| machine.in_sync_set(name).cloned());
    answers.into_iter().zip(sets).collect()
}
