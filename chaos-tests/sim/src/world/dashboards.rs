//! Delivers inputs to the dashboards and the store, and sends the dashboards' calls.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::model::{Group, GroupServer, Sentinel, SlotMapping};
use codis_core::records::Fence;
use codis_topom::Change;
use codis_topom::sentinels::watchlist::Options;

use super::jobs::Task;
use super::letters::Letter;
use super::proxies::Arrival;
use super::{Happening, Sabotage, Undo, World, log};
use crate::check::records;
use crate::dashboard::{Input, Process, Settings, record_of};
use crate::fault::{Fault, Harm, Way};
use crate::moment::{Clock, Moment};
use crate::net::Host;
use crate::plan::{Plan, SLOTS};
use crate::profile::Profile;
use crate::proxy::From;
use crate::store::{Changed, Store};
use crate::wire::{self, Answer, Ask, Body, ProxyCall, Server, StoreAnswer, StoreCall};

/// The host of a dashboard.
#[derive(Debug, Default)]
pub(super) struct Board {
    pub(super) life: u64,
    /// None while it is dead.
    pub(super) process: Option<Process>,
    clock: Clock,
    tick: Option<Moment>,
    /// The inputs that arrived while it is suspended.
    stopped: Option<Vec<Input>>,
    turn: u64,
    /// The number of calls that it sends before it dies, and how long it then stays down.
    doomed: Option<(u64, Duration)>,
    /// When each sentinel that it reaches last sent its list.
    pub(super) listed: BTreeMap<usize, Moment>,
}

/// The store of a plan: its groups, slots spread over them, its proxies and its sentinels.
pub(super) fn store<'a>(
    plan: &Plan,
    sabotage: Sabotage,
    sentinels: impl Iterator<Item = &'a Addr>,
) -> Store {
    let groups = plan.groups.len() as u32;
    let server = |group, number| GroupServer {
        addr: Server { group, number }.addr().to_string(),
        ..GroupServer::default()
    };
    let group = |id: u32| {
        let numbers = 1..=plan.groups[id as usize - 1].nodes as u32;
        let servers = numbers.map(|number| server(id, number)).collect();
        Change::PutGroup(Group {
            id,
            servers,
            ..Group::default()
        })
    };
    let slot = |id: u16| {
        let group_id = 1 + u32::from(id) % groups;
        Change::PutSlot(SlotMapping {
            id,
            group_id,
            ..SlotMapping::default()
        })
    };
    let mut records: Vec<Change> = (1..=groups)
        .map(group)
        .chain((0..SLOTS).map(slot))
        .collect();
    records.extend((0..plan.proxies).map(|at| Change::PutProxy(record_of(at, 1))));
    records.push(Change::PutSentinel(Sentinel {
        servers: sentinels.take(plan.voters()).map(Addr::to_string).collect(),
        ..Sentinel::default()
    }));
    if plan.is_product() {
        let proxies = (0..plan.proxies).map(|at| record_of(at, 1).token).collect();
        records.push(Change::PutFence(Fence {
            leases: true,
            // A dashboard that expects sets and sees none would replace no server.
            sync: plan.has_sets() && sabotage != Sabotage::OwnEyes,
            proxies,
            ..Fence::default()
        }));
    }
    records.extend(super::spares::records(plan));
    records.extend(super::zones::record(plan));
    let rate = 1_000_000 - plan.drift_ppm + plan.seed % 3 * plan.drift_ppm;
    let clock = Clock::new(Moment(0), Duration::ZERO, rate);
    Store::new(clock, records, sabotage == Sabotage::NoGuard)
}

impl World {
    pub(super) fn start_board(&mut self, board: usize) {
        if self.boards[board].process.is_some() || !self.power_on(self.plan.board_host(board)) {
            return;
        }
        let settings = Settings {
            lease: self.plan.leader_lease,
            proxy_lease: self.plan.lease,
            limits: self.plan.limits,
            replace_after: self.plan.replace_after(),
            sabotage: self.sabotage,
            is_stock: self.plan.profile == Profile::Whole || self.plan.is_product(),
            options: self.plan.configures_sentinels().then(|| Options {
                quorum: self.plan.groups[0].quorum,
                parallel_syncs: self.plan.parallel_syncs,
                down_after: self.plan.down_after,
                failover_timeout: self.plan.failover_timeout,
                lease: self.plan.lease,
                ..Options::default()
            }),
        };
        let clock = self.new_clock();
        let host = &mut self.boards[board];
        host.life += 1;
        (host.clock, host.tick) = (clock, None);
        let (life, now) = (host.life, clock.local(self.now));
        host.process = Some(Process::new(now, board, life, settings));
        log!(self, "dashboard {board} starts, life {life}");
        self.hand(board, Input::Tick);
    }

    pub(super) fn crash_board(&mut self, board: usize, down: Duration) {
        let host = &mut self.boards[board];
        if host.process.take().is_none() {
            return;
        }
        (host.stopped, host.doomed) = (None, None);
        self.stats.crashes += 1;
        log!(self, "dashboard {board} dies");
        self.queue
            .push(self.now + down, Happening::Undo(Undo::StartBoard(board)));
    }

    pub(super) fn harm_board(&mut self, board: usize, harm: Harm, span: Duration) {
        let host = &mut self.boards[board];
        match harm {
            Harm::Crash(calls) => host.doomed = Some((calls, span)),
            Harm::CutStore => {
                let (a, b, way) = (
                    self.plan.board_host(board),
                    self.plan.store_host(),
                    Way::Both,
                );
                self.strike_peers(&Fault::Pair { a, b, way, span });
            }
            Harm::Stop | Harm::Suspend if host.process.is_none() || host.stopped.is_some() => {}
            Harm::Stop | Harm::Suspend => {
                if matches!(harm, Harm::Suspend) {
                    host.clock.stop(self.now, span);
                }
                host.stopped = Some(Vec::new());
                host.turn += 1;
                let resume = Undo::ResumeBoard {
                    board,
                    turn: host.turn,
                };
                log!(self, "dashboard {board} stops");
                self.queue.push(self.now + span, Happening::Undo(resume));
            }
        }
    }

    /// Makes a dashboard run again, whether it is dead or suspended.
    pub(super) fn revive_board(&mut self, board: usize) {
        self.boards[board].doomed = None;
        self.resume_board(board, self.boards[board].turn);
        self.start_board(board);
    }

    /// Whether a dashboard believes that it leads.
    pub(super) fn leads(&self, board: usize) -> bool {
        let process = self.boards[board].process.as_ref();
        process.is_some_and(|process| process.term().is_some())
    }

    /// The first dashboard that believes that it leads.
    pub(super) fn leader(&self) -> Option<usize> {
        (0..self.boards.len()).find(|board| self.leads(*board))
    }

    pub(super) fn reach_board(&mut self, board: usize, life: u64, input: Input) {
        let host = &mut self.boards[board];
        if host.life != life || host.process.is_none() {
            return;
        }
        match &mut host.stopped {
            Some(waiting) => waiting.push(input),
            None => self.hand(board, input),
        }
    }

    pub(super) fn tick(&mut self, board: usize, life: u64) {
        let host = &mut self.boards[board];
        if host.tick != Some(self.now) || host.life != life {
            return;
        }
        host.tick = None;
        self.reach_board(board, life, Input::Tick);
    }

    pub(super) fn resume_board(&mut self, board: usize, turn: u64) {
        let host = &mut self.boards[board];
        if host.turn != turn {
            return;
        }
        let Some(waiting) = host.stopped.take() else {
            return;
        };
        host.clock.go_on(self.now);
        log!(self, "dashboard {board} resumes");
        for input in self.peer_rng.shuffled(waiting) {
            self.hand(board, input);
        }
        self.hand(board, Input::Tick);
    }

    /// Passes an input to a running dashboard, and sends its calls.
    pub(super) fn hand(&mut self, board: usize, input: Input) {
        let host = &mut self.boards[board];
        let Some(machine) = &mut host.process else {
            return;
        };
        let before = machine.term();
        let now = host.clock.local(self.now);
        log!(self, "dashboard {board} <- {input:?}");
        let asks = machine.handle(now, input);
        let after = machine.term();
        let waited = machine.machine().waited_max();
        if before != after {
            let text = format!("dashboard {board} leads under {after:?}");
            self.stats.terms += u64::from(after.is_some());
            log!(self, "{text}");
        }
        self.stats.undo_max = self.stats.undo_max.max(waited);
        for ask in asks {
            let doomed = &mut self.boards[board].doomed;
            if let Some((left, down)) = doomed {
                if *left == 0 {
                    let down = *down;
                    return self.crash_board(board, down);
                }
                *left -= 1;
            }
            self.send_call(board, ask);
        }
        self.plan_tick(board);
    }

    fn plan_tick(&mut self, board: usize) {
        let host = &mut self.boards[board];
        let Some(at) = host.process.as_ref().and_then(Process::poll_timeout) else {
            return;
        };
        let soon = self.now + Duration::from_micros(1);
        let at = host.clock.global(at).max(soon);
        if host.tick != Some(at) {
            host.tick = Some(at);
            let life = host.life;
            self.queue.push(at, Happening::Tick { board, life });
        }
    }

    fn send_call(&mut self, board: usize, ask: Ask) {
        let Ask { call, limit, body } = ask;
        self.stats.calls += 1;
        log!(self, "dashboard {board} -> call {call}: {body:?}");
        let host = &self.boards[board];
        let life = host.life;
        let from = (board, life, call);
        let end = host.clock.global(host.clock.local(self.now) + limit);
        let input = Input::Answer {
            call,
            answer: Answer::Nothing,
        };
        self.queue
            .push(end, Happening::Board { board, life, input });
        let at = match body {
            Body::Position(_) => self.now + Duration::from_millis(1),
            _ => self.now + self.delay(),
        };
        match body {
            Body::Position(server) => {
                if let Some(answer) = self.position(from, self.index(server)) {
                    let input = Input::Answer { call, answer };
                    self.queue.push(at, Happening::Board { board, life, input });
                }
            }
            Body::Store(call) => self.send_to_store(from, call),
            Body::Proxy { proxy, term, call } => {
                let (at, twice) = self.lateness(proxy, &call, at);
                for at in twice.into_iter().chain([at]) {
                    let call = call.clone();
                    let arrival = Box::new(Arrival::Call { from, term, call });
                    self.queue.push(at, Happening::Proxy(proxy, arrival));
                }
            }
            Body::Fence(to, fence) => self.send_letter(from, &to, Letter::Fence(call, fence)),
            Body::Sentinel(to, it) => self.send_letter(from, &to, Letter::Command(call, it)),
            Body::Pause => {}
            Body::Server { to, call } => {
                let at = self.lateness_of_orders(at);
                let term = self.boards[board].process.as_ref().and_then(Process::term);
                let node = self.checked(self.index(to), Sabotage::BoardsSkipIds);
                let job = self.job(Task::Order { from, term, call });
                if let Some(job) = self.delay_job(board, node, job) {
                    self.queue.push(at, Happening::Job(node, job));
                }
            }
        }
    }

    fn send_letter(&mut self, (board, life, _): From, sentinel: &str, letter: Letter) {
        if let Some(who) = wire::sentinel_at(sentinel) {
            self.post(who, (self.plan.board_host(board), life), letter);
        }
    }

    fn send_to_store(&mut self, from: From, call: StoreCall) {
        if !self.reaches(from, self.plan.store_host()) {
            return;
        }
        let mut at = self.now + self.delay();
        if self.now < self.net.slow_store.0 {
            at = at
                + self
                    .peer_rng
                    .micros(0..self.net.slow_store.1.as_micros() as u64);
        }
        if self.now < self.net.lossy_store && self.peer_rng.chance(150) {
            log!(self, "call {} does not reach the store", from.2);
            return self.answer_at(at, from, Answer::Nothing);
        }
        self.queue.push(
            at,
            Happening::Store {
                from,
                call: Box::new(call),
            },
        );
    }

    pub(super) fn reach_store(&mut self, from: From, call: StoreCall) {
        let (answer, changed) = self.store.handle(self.now, call);
        if let Some(changed) = changed {
            log!(self, "store: {changed:?}");
            if let Err((rule, text)) = records::judge(&changed) {
                self.fail(rule, text);
            }
            if let Changed::Records { slots, .. } = &changed {
                let flips = slots
                    .iter()
                    .filter(|(before, after)| before.group_id != after.group_id);
                self.stats.flips += flips.count() as u64;
            }
            if answer == StoreAnswer::Done {
                self.stats.commits += 1;
                self.follow_placement();
                self.follow_zones();
            }
        }
        if !self.reaches(from, self.plan.store_host()) {
            return;
        }
        let mut at = self.now + self.delay();
        if self.now < self.net.slow_store.0 {
            at = at
                + self
                    .peer_rng
                    .micros(0..self.net.slow_store.1.as_micros() as u64);
        }
        if self.now < self.net.lossy_store && self.peer_rng.chance(200) {
            log!(self, "the answer to call {} is lost", from.2);
            return self.answer_at(at, from, Answer::Nothing);
        }
        self.answer_at(at, from, Answer::Store(answer));
    }

    /// Returns when a call reaches a proxy, and when its duplicate does, if there is one.
    fn lateness(&mut self, proxy: usize, call: &ProxyCall, at: Moment) -> (Moment, Option<Moment>) {
        let late = self.net.late_calls.get(&proxy).copied();
        match late.filter(|(until, _)| self.now < *until) {
            // Probes are not delayed: their connection worked a moment ago.
            Some((_, by)) if !matches!(call, ProxyCall::Connect | ProxyCall::Probe) => {
                let by = by.as_micros() as u64;
                let late = at + self.peer_rng.micros(0..by);
                let again = self.peer_rng.chance(300);
                let twice = again.then(|| at + self.peer_rng.micros(0..2 * by));
                (late, twice)
            }
            Some(_) | None => (at, None),
        }
    }

    /// When an order reaches a server: perhaps long after its sender has timed out or died.
    fn lateness_of_orders(&mut self, at: Moment) -> Moment {
        let (until, by) = self.net.late_orders;
        if self.now < until && self.peer_rng.chance(300) {
            at + self.peer_rng.micros(0..by.as_micros() as u64)
        } else {
            at
        }
    }

    /// Whether the dashboard of a call has a connection to a host. What a dashboard has sent
    /// arrives even if it has died since.
    pub(super) fn reaches(&self, (board, ..): From, host: Host) -> bool {
        self.net.connects(self.plan.board_host(board), host)
    }

    /// Returns true if a dashboard's call reaches a host. A rejecting firewall refuses it at once.
    pub(super) fn admits(&mut self, from: From, host: Host) -> bool {
        let board = self.plan.board_host(from.0);
        if self.net.rejects(board, host) {
            self.answer_at(self.now, from, Answer::Refused);
        }
        self.reaches(from, host)
    }

    /// A host answers the call of a dashboard.
    pub(super) fn answer_board(&mut self, host: Host, from: From, answer: Answer) {
        if self.reaches(from, host) {
            let at = self.now + self.delay();
            self.answer_at(at, from, answer);
        }
    }

    fn answer_at(&mut self, at: Moment, from: From, answer: Answer) {
        let (board, life, call) = from;
        let input = Input::Answer { call, answer };
        self.queue.push(at, Happening::Board { board, life, input });
    }
}
