//! Delivers inputs to the proxies, and executes their effects.
//!
//! The rule: while a proxy's lease is valid by its own clock, it writes at the epoch of the last
//! promoted master.

use std::time::Duration;

use codis_core::api::Slot;
use codis_core::epoch::Epoch;
use codis_core::in_sync::Member;
use codis_core::records::Term;

use super::in_sync::Mark;
use super::jobs::{Done, RESEND, Task};
use super::letters::{LIST_EVERY, Letter, listed};
use super::{Happening, Sabotage, Undo, World, log};
use crate::check::Rule;
use crate::dashboard::Input;
use crate::moment::{Clock, Moment};
use crate::net::GIVE_UP;
use crate::plan::SLOTS;
use crate::proxy::{Cache, Do, From, Op, Proxy, Push, Reply};
use crate::wire::{Answer, ProxyAnswer, ProxyCall, Server};

/// The host of a proxy.
#[derive(Debug, Default)]
pub(super) struct Stand {
    pub(super) life: u64,
    /// None while it is dead.
    pub(super) process: Option<Proxy>,
    started: Moment,
    /// When its last process ended.
    pub(super) ended: Moment,
    pub(super) clock: Clock,
    wake: Option<Moment>,
    /// Since when it is suspended, and the inputs that have arrived meanwhile.
    stopped: Option<(Moment, Vec<Arrival>)>,
    turn: u64,
    /// `ha_cache`.
    cache: Option<Cache>,
}

impl Stand {
    /// Returns true if a request that was sent at `sent` came from the running process.
    pub(super) fn has_sent(&self, sent: Moment) -> bool {
        self.process.is_some() && self.started <= sent
    }
}

/// An input of a proxy. Most are addressed to one of its runs.
#[derive(Debug)]
pub(super) enum Arrival {
    /// A call of a dashboard.
    Call {
        from: From,
        term: Term,
        call: ProxyCall,
    },
    /// A request of a client.
    Request(Op),
    /// The reply of a server.
    Done(u64, Done),
    /// A member has delivered the mark behind a request (true), or refuses the subscription.
    Marked(u64, Op, Member, bool),
    /// What a server has sent on a link.
    Pushed(u64, Server, Vec<Push>),
    /// A letter of a sentinel.
    Letter(u64, usize, Letter),
    /// A timer that it has requested.
    Wake(u64),
    /// It is time to ask the sentinels for their lists.
    List(u64),
}

impl World {
    pub(super) fn start_proxy(&mut self, proxy: usize) {
        if self.proxies[proxy].process.is_some() || !self.power_on(self.plan.proxy_host(proxy)) {
            return;
        }
        let clock = self.new_clock();
        let stand = &mut self.proxies[proxy];
        stand.life += 1;
        (stand.clock, stand.wake, stand.started) = (clock, None, self.now);
        let (life, now) = (stand.life, clock.local(self.now));
        let mut process = Proxy::new(life, self.plan.is_original(proxy), self.sabotage);
        process.has_sentinels = !self.sentinels.is_empty();
        (process.reads, process.has_links) = (self.plan.reads, self.plan.has_apps());
        if self.boards.is_empty() {
            let sentinels = self.sentinels.iter().map(|it| it.addr.to_string());
            process.serve_fixed(self.plan.groups.len() as u32, sentinels.collect());
        } else if let Some(cache) = stand.cache.clone() {
            process.load(now, cache);
        }
        stand.process = Some(process);
        log!(self, "proxy {proxy} starts, life {life}");
        if !self.sentinels.is_empty() {
            self.reach_proxy(proxy, Arrival::List(life));
        }
    }

    /// A process dies, and is started again after a while.
    pub(super) fn crash_proxy(&mut self, proxy: usize, down: Duration) {
        if self.end_proxy(proxy) {
            self.queue
                .push(self.now + down, Happening::Undo(Undo::StartProxy(proxy)));
        }
    }

    /// Ends the process. Its clients lose their connections, and the outcome of their requests is
    /// unknown.
    fn end_proxy(&mut self, proxy: usize) -> bool {
        let stand = &mut self.proxies[proxy];
        if stand.process.take().is_none() {
            return false;
        }
        (stand.stopped, stand.ended) = (None, self.now);
        self.stats.crashes += 1;
        log!(self, "proxy {proxy} ends");
        for client in 0..self.clients.len() {
            if let Some((_, op)) = self.clients[client].asking.filter(|(at, _)| *at == proxy) {
                self.reply(op, Reply::Unknown);
            }
        }
        true
    }

    pub(super) fn stop_proxy(&mut self, proxy: usize, span: Duration) {
        let stand = &mut self.proxies[proxy];
        if stand.process.is_none() || stand.stopped.is_some() {
            return;
        }
        stand.stopped = Some((self.now, Vec::new()));
        stand.turn += 1;
        let resume = Undo::ResumeProxy {
            proxy,
            turn: stand.turn,
        };
        log!(self, "proxy {proxy} stops");
        self.queue.push(self.now + span, Happening::Undo(resume));
    }

    pub(super) fn resume_proxy(&mut self, proxy: usize, turn: u64) {
        let stand = &mut self.proxies[proxy];
        let stopped = stand.stopped.take_if(|_| stand.turn == turn);
        let Some(((since, waiting), process)) = stopped.zip(stand.process.as_mut()) else {
            return;
        };
        let (now, then) = (stand.clock.local(self.now), stand.clock.local(since));
        // A worker that was idle had read its clock up to a second before.
        let idle = self.peer_rng.millis(0..1_000);
        let done = process.wake(now, now.since(then) + idle);
        // A Codis 3.2 proxy reads its calls in order.
        let waiting = if process.original {
            waiting
        } else {
            self.peer_rng.shuffled(waiting)
        };
        log!(self, "proxy {proxy} resumes");
        self.dirty = true;
        self.obey_proxy(proxy, done);
        for arrival in waiting {
            self.deliver(proxy, arrival);
        }
    }

    pub(super) fn set_lying(&mut self, proxy: usize, lies: bool) {
        if let Some(process) = &mut self.proxies[proxy].process {
            process.lies = lies;
        }
    }

    /// Makes a proxy run again, whether it is dead, suspended or lying.
    pub(super) fn revive_proxy(&mut self, proxy: usize) {
        self.set_lying(proxy, false);
        self.resume_proxy(proxy, self.proxies[proxy].turn);
        self.start_proxy(proxy);
    }

    pub(super) fn reach_proxy(&mut self, proxy: usize, arrival: Arrival) {
        let host = self.plan.proxy_host(proxy);
        if let Arrival::Done(_, done) = &arrival
            && !self.net.passes(self.plan.node_host(done.node), host)
        {
            if self.now.since(done.at) < GIVE_UP {
                self.queue.push(
                    self.now + RESEND,
                    Happening::Proxy(proxy, Box::new(arrival)),
                );
            }
            return;
        }
        if self.is_kept_off(proxy, &arrival) {
            return;
        }
        match &mut self.proxies[proxy].stopped {
            Some((_, waiting)) => waiting.push(arrival),
            None => self.deliver(proxy, arrival),
        }
    }

    /// Returns true if an input does not reach the process: it is dead or has restarted, or its
    /// kernel answers for it.
    fn is_kept_off(&mut self, proxy: usize, arrival: &Arrival) -> bool {
        let (host, now) = (self.plan.proxy_host(proxy), self.now);
        let stand = &mut self.proxies[proxy];
        match arrival {
            Arrival::Call { from, call, .. } => {
                let kernel = match stand.process {
                    None => Some(Answer::Refused),
                    Some(_) => {
                        (*call == ProxyCall::Connect).then_some(Answer::Proxy(ProxyAnswer::Done))
                    }
                };
                !self.admits(*from, host)
                    || kernel
                        .map(|it| self.answer_board(host, *from, it))
                        .is_some()
            }
            Arrival::Request(op) => {
                let is_online = stand.process.as_ref().is_some_and(Proxy::is_online);
                if !is_online {
                    self.reply(*op, Reply::Failed);
                }
                !is_online
            }
            Arrival::Wake(life) => {
                stand.life != *life || stand.wake.take_if(|at| *at == now).is_none()
            }
            Arrival::Done(life, _)
            | Arrival::Marked(life, ..)
            | Arrival::Pushed(life, ..)
            | Arrival::Letter(life, ..)
            | Arrival::List(life) => stand.life != *life,
        }
    }

    /// Passes an input to a running proxy.
    fn deliver(&mut self, proxy: usize, arrival: Arrival) {
        let stand = &mut self.proxies[proxy];
        let now = stand.clock.local(self.now);
        let Some(process) = &mut stand.process else {
            return;
        };
        let (mut executed, mut is_leased) = (None, false);
        match arrival {
            Arrival::Call { from, term, call } => {
                log!(self, "proxy {proxy} <- {from:?} {call:?}");
                process.call(now, from, term, call);
                self.dirty = true;
            }
            Arrival::Request(op) => process.request(now, op),
            Arrival::Done(_, done) => {
                let is_acked = process.answered(now, done.op, done.result);
                executed = Some(done).filter(|done| is_acked && done.op.write.is_some());
                if process.kept_reply(done.op).is_some() {
                    self.sets.kept.insert(done.op.id, done);
                }
            }
            Arrival::Marked(_, op, member, has_it) => process.marked(op, member, has_it),
            Arrival::Pushed(_, from, all) => {
                all.into_iter().for_each(|it| process.pushed(from, it))
            }
            Arrival::Letter(_, who, Letter::Answers(sent, claims, answers)) => {
                let is_late = self.sabotage == Sabotage::LateCount;
                let sent = if is_late { now } else { sent };
                process.granted(who, sent, claims.into_iter().zip(answers));
                is_leased = true;
            }
            Arrival::Letter(_, who, Letter::Published(record)) => process.hear(who, &record),
            Arrival::Letter(_, who, Letter::Listed(records)) => {
                records.iter().for_each(|record| process.hear(who, record));
                process.listed(who, listed(&records));
            }
            Arrival::List(life) => {
                stand.cache = process.cache().or(stand.cache.take());
                let again = Happening::Proxy(proxy, Box::new(Arrival::List(life)));
                self.queue.push(self.now + LIST_EVERY, again);
                process.list(now);
            }
            Arrival::Wake(_) => self.dirty = true,
            Arrival::Letter(..) => {}
        }
        let (wants, has_ended) = (process.run(now), process.has_ended);
        if process.has_sentinels
            && wants
                .iter()
                .any(|it| matches!(it, Do::Answer(_, ProxyAnswer::Done)))
        {
            stand.cache = process.cache().or(stand.cache.take());
        }
        if let Some(done) = executed {
            self.check_ack(proxy, done.op.key, (done.node, done.was_writer));
        }
        self.obey_proxy(proxy, wants);
        if is_leased {
            (0..self.groups.len()).for_each(|group| self.check_writes(group));
        }
        if has_ended {
            self.end_proxy(proxy);
        }
    }

    /// Executes the effects of a proxy.
    fn obey_proxy(&mut self, proxy: usize, wants: Vec<Do>) {
        let (host, life) = (self.plan.proxy_host(proxy), self.proxies[proxy].life);
        for want in wants {
            match want {
                Do::Answer(from, answer) => self.answer_board(host, from, Answer::Proxy(answer)),
                Do::Send {
                    op,
                    leg,
                    to,
                    excused,
                } => {
                    let node = self.checked(self.index(to), Sabotage::ProxiesSkipIds);
                    log!(self, "proxy {proxy} -> n{}: {leg:?} {op:?}", node + 1);
                    let job = self.job(Task::Leg {
                        proxy,
                        life,
                        op,
                        leg,
                        excused,
                    });
                    let at = self.now + self.delay();
                    self.queue.push(at, Happening::Job(node, job));
                }
                Do::Tell(op, reply) => self.tell_client(proxy, op, reply),
                Do::Await(op, member) => {
                    let pause = Duration::from_millis(1);
                    self.deliver_mark(Box::new(Mark {
                        proxy,
                        life,
                        op,
                        member,
                        pause,
                    }));
                }
                Do::Sample(op, member) => self.sample(proxy, op, member),
                Do::Subscribe(server) => self.subscribe(proxy, self.index(server)),
                Do::Probe(server, number) => self.probe_link(proxy, self.index(server), number),
                Do::Message(id) => self.notify_subscribers(proxy, Some(id)),
                Do::CloseSubscribers => self.notify_subscribers(proxy, None),
                Do::Claim(who, sent, claims) => {
                    self.post(who, (host, life), Letter::Claims(sent, claims))
                }
                Do::Register => {
                    let reaches =
                        |board: &usize| self.net.connects(host, self.plan.board_host(*board));
                    if let Some(board) = self.leader().filter(reaches) {
                        self.reach_board(board, self.boards[board].life, Input::Register(proxy));
                    }
                }
                Do::List => self.ask_sentinels(host, life, &Letter::List),
                Do::Wake(at) => {
                    let stand = &mut self.proxies[proxy];
                    let at = stand
                        .clock
                        .global(at)
                        .max(self.now + Duration::from_micros(1));
                    if stand.wake.is_none_or(|wake| at < wake || wake <= self.now) {
                        stand.wake = Some(at);
                        self.queue
                            .push(at, Happening::Proxy(proxy, Box::new(Arrival::Wake(life))));
                    }
                }
            }
        }
    }

    fn tell_client(&mut self, proxy: usize, op: Op, reply: Reply) {
        let done = self.sets.kept.remove(&op.id);
        if let (Some(done), Reply::Done(_)) = (done.filter(|it| it.op.write.is_some()), reply) {
            self.check_ack(proxy, op.key, (done.node, done.was_writer));
            self.promise(done);
        }
        self.reply(op, reply);
    }

    fn reply(&mut self, op: Op, reply: Reply) {
        let at = self.now + self.delay();
        self.queue.push(at, Happening::Reply(op, reply));
    }

    /// A proxy that is neither dead nor stopped.
    pub(super) fn running(&self, proxy: usize) -> Option<&Proxy> {
        let stand = &self.proxies[proxy];
        stand.process.as_ref().filter(|_| stand.stopped.is_none())
    }

    /// Returns true if a proxy runs without a lease for some slot.
    pub(super) fn lacks_lease(&self, proxy: usize) -> bool {
        let now = self.proxies[proxy].clock.local(self.now);
        self.running(proxy).is_some_and(|it| it.lacks_lease(now))
    }

    /// The form by which a proxy sends requests for a slot now, if it does.
    pub(super) fn served_form(&self, proxy: usize, slot: u16) -> Option<&Slot> {
        let process = self.running(proxy).filter(|it| it.serves(slot))?;
        Some(&process.table()[usize::from(slot)]).filter(|form| !form.backend_addr.is_empty())
    }

    /// The server to which a proxy may send a write for a slot now.
    pub(super) fn route_of(&self, proxy: usize, slot: u16) -> Option<usize> {
        let form = self.served_form(proxy, slot)?;
        let server = Server::of_group(&form.backend_addr, form.backend_addr_group_id)?;
        self.writes_at(proxy, server.group as usize - 1)?;
        Some(self.index(server))
    }

    /// The epoch at which a proxy writes to the master of a group now, if it has a lease.
    pub(super) fn writes_at(&self, proxy: usize, group: usize) -> Option<Epoch> {
        let now = self.proxies[proxy].clock.local(self.now);
        self.running(proxy)?.leased_epoch(now, group as u32 + 1)
    }

    /// Checks that no proxy writes below the epoch of the last promoted master.
    pub(super) fn check_writes(&mut self, group: usize) {
        let Some(opened) = self.safety.opened(group) else {
            return;
        };
        for index in 0..self.proxies.len() {
            if let Some(epoch) = self.writes_at(index, group).filter(|epoch| *epoch < opened) {
                let name = &self.plan.groups[group].name;
                let text = format!(
                    "proxy {index} writes to {name} at {epoch}, but the master of {opened} is open"
                );
                return self.fail(Rule::StaleWrite, text);
            }
        }
    }

    /// Whether every registered proxy has the leases that it needs; if not, which one has not.
    pub(super) fn judge_proxies(&self) -> Result<(), String> {
        let owns = |group: &usize| (0..SLOTS).any(|slot| self.owner_of(slot) == *group);
        for proxy in self.registered().filter(|_| !self.sentinels.is_empty()) {
            let mut groups = (0..self.groups.len()).filter(owns);
            if let Some(group) = groups.find(|group| self.writes_at(proxy, *group).is_none()) {
                return Err(format!(
                    "proxy {proxy} may not write to group {}",
                    group + 1
                ));
            }
        }
        Ok(())
    }
}
