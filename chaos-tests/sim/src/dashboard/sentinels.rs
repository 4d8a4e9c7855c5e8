//! Keeps the monitors of the sentinels in sync with the records, as the real shell does: it reads
//! them, compares them by [`Watchlist`], and sends the orders one at a time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::{Binding, Roster, ServerId};
use codis_core::model::Group;
use codis_core::paths::monitor_name;
use codis_core::records::GroupIdentity;
use codis_core::stamp::Stamp;
use codis_core::time::Time;
use codis_topom::Cluster;
use codis_topom::dashboard::{self, GroupReport, Input, Reading, SentinelCall, SyncStatus, View};
use codis_topom::placement::sites;
use codis_topom::records::aliases::Aliases;
use codis_topom::sentinels::watchlist::{Fields, Options, Order, Wanted, Watchlist, stamps};

use super::Process;
use super::routes::{Kind, Route};
use crate::plan::PRODUCT;
use crate::sabotage::Sabotage;
use crate::wire::{Answer, Body, Monitors, SentinelCommand};

/// How long a sentinel may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The interval between two polls of a sentinel.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Only an existing monitor shows which options it has, so a new one needs a second pass.
const PASSES: u8 = 2;

/// What is remembered of one sentinel.
#[derive(Debug, Default)]
pub(super) struct Known {
    list: Watchlist,
    /// Its monitors; `None` if it did not answer.
    polled: Option<Monitors>,
}

/// A reconciliation in progress.
#[derive(Debug)]
pub(crate) struct Round {
    sentinel: String,
    /// The records at its start.
    view: View,
    orders: VecDeque<Order>,
    passes: u8,
}

impl Process {
    /// Starts a call to a sentinel. Calls of promotions remain unanswered.
    pub(super) fn call_sentinel(&mut self, id: u64, sentinel: String, call: &SentinelCall) {
        let kind = Kind::Order;
        let command = match call {
            SentinelCall::Reconcile { is_first } => return self.reconcile(id, sentinel, *is_first),
            SentinelCall::NextPoll { .. } => {
                let route = Route::Dashboard { id, kind };
                self.routes.ask(route, POLL_EVERY, Body::Pause);
                return;
            }
            SentinelCall::Forget => SentinelCommand::RemoveAll,
            SentinelCall::Reset(group) => SentinelCommand::Reset(monitor_name(PRODUCT, *group)),
            _ => return,
        };
        let body = Body::Sentinel(sentinel, command);
        self.routes
            .ask(Route::Dashboard { id, kind }, ANSWER_MAX, body);
    }

    /// Shows the machine which records a sentinel has seen.
    pub(super) fn testify(&mut self, now: Time, addr: &str, seen: &BTreeMap<String, Fields>) {
        let (stamp, stored) = match self.sabotage {
            Sabotage::NoWitnesses => (Stamp::default(), None),
            _ => stamps::of(seen, None),
        };
        let testimony = dashboard::Testimony {
            witness: dashboard::Witness::Sentinel(addr.to_owned()),
            stamp,
            stored: stored.filter(|_| self.options.is_some()),
        };
        self.machine.handle(now, Input::Testified(testimony));
    }

    fn reconcile(&mut self, id: u64, sentinel: String, is_first: bool) {
        let Some(view) = self.machine.view().cloned() else {
            return;
        };
        if is_first {
            self.sentinels.remove(&sentinel);
        }
        let round = Round {
            sentinel,
            view,
            orders: VecDeque::new(),
            passes: 0,
        };
        self.send_next(id, round.into());
    }

    fn send_next(&mut self, id: u64, round: Box<Round>) {
        let order = round.orders.front().cloned();
        let command = order.map_or(SentinelCommand::Masters, SentinelCommand::Order);
        let body = Body::Sentinel(round.sentinel.clone(), command);
        self.routes
            .ask(Route::Sentinel { id, round }, ANSWER_MAX, body);
    }

    /// Continues a reconciliation, and returns its result once it has ended.
    pub(super) fn continue_round(
        &mut self,
        now: Time,
        id: u64,
        mut round: Box<Round>,
        answer: Answer,
    ) -> Option<Input> {
        let mut seen = BTreeMap::new();
        if let Answer::Monitors(_, monitors) = &answer {
            seen.extend(
                monitors
                    .iter()
                    .map(|it| (it.0.clone(), it.1.master.clone())),
            );
            self.testify(now, &round.sentinel, &seen);
        }
        let known = self.sentinels.entry(round.sentinel.clone()).or_default();
        let Answer::Monitors(life, monitors) = answer else {
            known.polled = None;
            let reading = Reading::Unreachable("no answer".to_owned());
            return Some(self.end_round(now, id, &round, (SyncStatus::Unreachable, reading)));
        };
        known.list.handle_connected(&life.to_string());
        if let Some(order) = round.orders.pop_front() {
            known.list.handle_told(&order, true);
        }
        let stamp = round.view.cluster.stamp();
        if stamp.conflict(stamps::of(&seen, None).0).is_some() {
            round.orders.clear();
        } else if round.orders.is_empty() && round.passes < PASSES {
            let cluster = &round.view.cluster;
            let options = Options {
                sentinels: cluster.sentinel().servers.len(),
                ..self.options.clone()?
            };
            let groups = cluster.groups();
            let wanted: Vec<_> = groups.filter_map(|it| wanted(&round.view, it)).collect();
            let plan = known.list.compare(now, &wanted, &options, &seen, false);
            known.list.handle_plan(now, &plan);
            round.orders = stamps::recorded_masters(&wanted, &seen).into();
            if round.orders.iter().all(|it| !is_monitored(it, &seen)) {
                round.orders.extend(plan.orders);
            }
            let stamp = stamps::to_store(stamp, self.machine.is_witnessed());
            round.orders.extend(stamps::orders(stamp, &seen));
            if self.sabotage != Sabotage::NoSites {
                round.orders.extend(site_orders(cluster, &seen));
            }
            round.passes += 1;
        }
        known.polled = Some(monitors);
        if round.orders.is_empty() {
            return Some(self.end_round(now, id, &round, (SyncStatus::InStep, Reading::Done)));
        }
        self.send_next(id, round);
        None
    }

    fn end_round(
        &mut self,
        now: Time,
        id: u64,
        round: &Round,
        (status, reading): (SyncStatus, Reading),
    ) -> Input {
        let compared = Input::Compared {
            sentinel: round.sentinel.clone(),
            revision: round.view.revision,
            status,
        };
        self.machine.handle(now, compared);
        read(id, reading)
    }

    /// Answers a query about groups from the polls. All replicas on record count as attached.
    pub(super) fn report_groups(&self, id: u64, groups: &[u32]) -> Option<Input> {
        let cluster = &self.machine.view()?.cluster;
        let report = |group: &Group| {
            let name = monitor_name(PRODUCT, group.id);
            let shown = |sentinel: &String| {
                let polled = self.sentinels.get(sentinel);
                let monitor = polled.and_then(|it| it.polled.as_ref()?.get(&name));
                (sentinel.clone(), monitor.cloned())
            };
            let servers = || group.servers.iter().filter_map(|it| it.addr.parse().ok());
            let report = GroupReport {
                servers: servers().collect(),
                following: servers().skip(1).collect(),
                shown: cluster.sentinel().servers.iter().map(shown).collect(),
                ..GroupReport::default()
            };
            (group.id, report)
        };
        let asked = cluster.groups().filter(|it| groups.contains(&it.id));
        let reports: BTreeMap<_, _> = asked.map(report).collect();
        Some(read(id, Reading::Groups(reports)))
    }
}

/// Only a product with a standby zone gets these orders. The known seeds of the runbook profiles
/// depend on a run without `removed-sentinels`.
fn site_orders(cluster: &Cluster, seen: &BTreeMap<String, Fields>) -> Vec<Order> {
    let placement = cluster.placement();
    if placement.standby_zones().next().is_none() {
        return Vec::new();
    }
    let removed = Vec::from_iter(placement.removed_sentinels()).join(",");
    sites::orders((PRODUCT, cluster), &Aliases::default(), &removed, seen)
}

fn is_monitored(order: &Order, seen: &BTreeMap<String, Fields>) -> bool {
    matches!(order, Order::Set { name, .. } if seen.contains_key(name))
}

/// Returns the roster of a group whose servers all have ids.
pub(crate) fn roster(identity: &GroupIdentity) -> Roster {
    let entry = |(addr, id): (&String, &ServerId)| Some((addr.parse().ok()?, Some(*id)));
    Roster {
        servers: identity.servers.iter().filter_map(entry).collect(),
        binding: Binding::parse(&identity.user),
    }
}

fn wanted(view: &View, group: &Group) -> Option<Wanted> {
    let (master, replicas) = group.servers.split_first()?;
    let master: Addr = master.addr.parse().ok()?;
    let retired = view.cluster.placement().retired.iter();
    let retired = retired.filter(|it| it.1.group == group.id);
    Some(Wanted {
        name: monitor_name(PRODUCT, group.id),
        ip: master.host().to_owned(),
        port: master.port(),
        also: [].into(),
        replicas: replicas.iter().map(|it| it.addr.clone()).collect(),
        retired: retired.map(|it| (it.0.clone(), it.1.epoch)).collect(),
        roster: view
            .cluster
            .identity(group.id)
            .map_or_else(Roster::default, roster),
        epoch: view.cluster.epoch(group.id),
        table: view.layout.revision,
        paused_until: 0,
        fsync_always: None,
    })
}

pub(super) fn read(id: u64, reading: Reading) -> Input {
    let answer = dashboard::Answer::Read(Ok(Box::new(reading)));
    Input::Answered { id, answer }
}
