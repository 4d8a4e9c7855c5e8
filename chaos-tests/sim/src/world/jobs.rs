//! The requests of proxies and dashboards to servers. A server executes one job at a time.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::guard::cursor::Process;
use codis_core::model::ActionState;
use codis_core::records::Term;

use super::commands::ELEMENTS;
use super::proxies::Arrival;
use super::{Happening, World, log};
use crate::check::Rule;
use crate::keyspace::Key;
use crate::moment::Moment;
use crate::net::GIVE_UP;
use crate::node::Life;
use crate::proxy::{Found, From, Kind, Leg, Op};
use crate::wire::{Answer, Server, ServerAnswer, ServerCall, ServerInfo};

/// Keys that one migrate command moves.
const MOVES: usize = 2;
/// The pause before TCP sends a request or its reply again.
pub(super) const RESEND: Duration = Duration::from_millis(700);

/// A task on a connection to one process of a server.
#[derive(Debug)]
pub(super) struct Job {
    sent: Moment,
    task: Task,
    /// For an order: see [`World::check_order`].
    pub(super) led: Option<Epoch>,
}

impl Job {
    /// Returns the call, if a dashboard has sent it.
    pub(super) const fn call(&self) -> Option<&ServerCall> {
        match &self.task {
            Task::Order { call, .. } => Some(call),
            Task::Leg { .. } => None,
        }
    }
}

/// What a server is asked.
#[derive(Debug)]
pub(super) enum Task {
    /// By a proxy.
    Leg {
        proxy: usize,
        life: u64,
        op: Op,
        leg: Leg,
        excused: bool,
    },
    /// By a dashboard, which believed that it leads under `term`.
    Order {
        from: From,
        term: Option<Term>,
        call: ServerCall,
    },
}

/// What a server has done for a proxy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Done {
    pub(super) op: Op,
    /// An error if the request was not executed.
    pub(super) result: Result<Found, ()>,
    /// The value of the key afterwards.
    pub(super) version: Option<u64>,
    pub(super) node: usize,
    /// The server was the current master of the slot's owner.
    pub(super) was_writer: bool,
    pub(super) at: Moment,
}

impl World {
    /// A job that is sent now.
    pub(super) fn job(&self, task: Task) -> Box<Job> {
        Box::new(Job {
            sent: self.now,
            task,
            led: None,
        })
    }

    pub(super) fn job_arrives(&mut self, node: usize, job: Job) {
        let host = self.plan.node_host(node);
        match job.task {
            Task::Order { from, .. } if !self.admits(from, host) => {}
            Task::Leg { proxy, .. } if !self.net.passes(self.plan.proxy_host(proxy), host) => {
                if self.now.since(job.sent) < GIVE_UP && self.proxies[proxy].has_sent(job.sent) {
                    self.queue
                        .push(self.now + RESEND, Happening::Job(node, Box::new(job)));
                }
            }
            _ => self.deliver_job(node, job),
        }
    }

    pub(super) fn deliver_job(&mut self, node: usize, job: Job) {
        match self.nodes[node].node.life {
            Life::Frozen => self.nodes[node].jobs.push(job),
            Life::Running | Life::Dead => self.run_job(node, job),
        }
    }

    /// Whether a server runs and has loaded its data.
    pub(super) fn is_ready(&self, node: usize) -> bool {
        let server = &self.nodes[node].node;
        server.life == Life::Running && self.now >= server.loading_until
    }

    /// Whether a server accepts writes.
    pub(super) fn is_writable(&self, node: usize) -> bool {
        self.is_ready(node) && self.nodes[node].node.is_master()
    }

    pub(super) fn run_job(&mut self, node: usize, job: Job) {
        let is_served = self.is_ready(node) && self.nodes[node].node.started <= job.sent;
        match job.task {
            Task::Leg { op, .. } if is_served && self.waits_at_server(node, op) => {
                self.apps.blocked.push((node, job));
            }
            Task::Leg {
                proxy,
                life,
                mut op,
                leg,
                excused,
            } => {
                // With leases, no key is exempt from the checks.
                if !self.plan.is_product()
                    && (excused || self.comes_too_late(node, (proxy, life), op))
                {
                    self.history.taint(op.key);
                }
                let offset = self.nodes[node].node.offset;
                let result = match is_served && self.nodes[node].promoted_at <= job.sent {
                    true => self.run_leg((proxy, node), &mut op, leg),
                    false => Err(()),
                };
                if leg == Leg::Run && op.write.is_some() && self.nodes[node].node.offset > offset {
                    self.check_once(node, op);
                }
                let was_writer = self.is_writer(node, op.key.0);
                let done = Done {
                    op,
                    result,
                    version: self.nodes[node].node.keys.get(op.key),
                    node,
                    was_writer,
                    at: self.now,
                };
                let at = self.now + self.delay();
                self.queue.push(
                    at,
                    Happening::Proxy(proxy, Box::new(Arrival::Done(life, done))),
                );
            }
            Task::Order { from, term, call } => {
                log!(self, "n{} <- {call:?}", node + 1);
                self.dirty = true;
                if let (ServerCall::Fenced(conn, _), Some(led)) = (&call, job.led)
                    && self.marks.contains_key(conn)
                {
                    self.check_order(node, led);
                }
                let answer = match is_served {
                    true => self.run_order(node, (from, term), call).map(Answer::Server),
                    false => Some(Answer::Refused),
                };
                if let Some(answer) = answer {
                    self.answer_board(self.plan.node_host(node), from, answer);
                }
            }
        }
    }

    /// Executes what a proxy has sent.
    fn run_leg(
        &mut self,
        (proxy, node): (usize, usize),
        op: &mut Op,
        leg: Leg,
    ) -> Result<Found, ()> {
        let process = Process::of_run_id(self.nodes[node].node.run_id.as_bytes());
        let value = match leg {
            _ if self.nodes[node].node.is_parked_master() => Err(()),
            Leg::Bound(to) if to != process => Err(()),
            Leg::Tag { to } => self.move_key(node, self.index(to), op.key).map(|()| None),
            _ if op.kind == Kind::Own => self.run_request(node, *op),
            _ => self.run_command((proxy, node), op, leg),
        }?;
        let cursor = match op.kind {
            Kind::Scan(cursor) => (cursor + 1) % ELEMENTS,
            _ => 0,
        };
        Ok(Found {
            value,
            cursor,
            process,
        })
    }

    /// Returns the answer, unless the order waits.
    fn run_order(
        &mut self,
        node: usize,
        (from, term): (From, Option<Term>),
        call: ServerCall,
    ) -> Option<ServerAnswer> {
        let server = &self.nodes[node].node;
        Some(match call {
            ServerCall::Ping => ServerAnswer::Pong,
            ServerCall::Info => ServerAnswer::Info(ServerInfo {
                master: server.follows.clone(),
                linked: server.link_up(),
                offset: server.offset,
            }),
            ServerCall::Migrate { slot, target } => {
                self.excuse_late(term, server.keys.keys_of(slot).collect());
                self.migrate(node, slot, self.index(target))
            }
            ServerCall::Follow(master) => {
                let servers = self.servers_of(server.group);
                self.excuse_late(term, servers.flat_map(|it| it.node.keys.keys()).collect());
                let server = &mut self.nodes[node].node;
                self.stats.promoted += u64::from(master.is_none() && !server.is_master());
                let master = master.map(Server::addr);
                let done = server.reconfigure(self.now, master.as_ref(), &mut self.node_rng);
                done.map_or(ServerAnswer::Failed, |()| ServerAnswer::Done)
            }
            // Keys that a dead process wrote late are left out: an operator deletes these.
            ServerCall::Count { slot } => {
                let keys = server
                    .keys
                    .keys_of(slot)
                    .filter(|key| self.history.counts(*key));
                ServerAnswer::Left(keys.count() as u64)
            }
            ServerCall::Mark => {
                let conn = self.new_conn_id();
                self.marks.insert(conn, node);
                ServerAnswer::Marked(conn)
            }
            ServerCall::Report => self.report_for_order(node),
            ServerCall::Fenced(conn, order) => {
                self.marks.remove(&conn)?;
                if *order != ServerCall::Relax {
                    self.kill_others(node, conn);
                }
                return self.run_order(node, (from, term), *order);
            }
            ServerCall::Close(conn) => {
                self.marks.remove(&conn);
                return None;
            }
            ServerCall::Describe => self.describe(node),
            ServerCall::Replicate(master) => self.redirect(node, &master),
            ServerCall::Relax | ServerCall::Restore => {
                self.set_fsync(node, call == ServerCall::Relax);
                ServerAnswer::Done
            }
            ServerCall::Empty => self.empty(node),
            ServerCall::Sweep { .. } | ServerCall::Copy { .. } | ServerCall::Confirm { .. } => {
                return self.run_copy_order(node, (from, term), call);
            }
        })
    }

    /// A server knows no term: an order that arrives after another dashboard leads is executed
    /// once. That is accepted (docs/design/0005), and the keys that it touches are not checked.
    /// A group with an in-sync set has no such excuse.
    fn excuse_late(&mut self, term: Option<Term>, keys: Vec<Key>) {
        if term != self.store.term() && !self.plan.has_sets() {
            self.stats.late += 1;
            keys.into_iter().for_each(|key| self.history.taint(key));
        }
    }

    /// Returns true if a write of a proxy that has since died reaches a server that the slot has
    /// left. The dashboard does not wait for the writes of a dead process, and a lying proxy does
    /// not wait for its own.
    fn comes_too_late(&self, node: usize, (proxy, life): (usize, u64), op: Op) -> bool {
        let stand = &self.proxies[proxy];
        let process = stand.process.as_ref();
        let is_dead = stand.life != life || process.is_none();
        let stays = || {
            self.is_writer(node, op.key.0)
                && self.store.slot(op.key.0).action.state == ActionState::Nothing
        };
        let lies = process.is_some_and(|proxy| proxy.is_excused(op.key.0));
        lies || (is_dead && !stays())
    }

    fn migrate(&mut self, node: usize, slot: u16, target: usize) -> ServerAnswer {
        let some: Vec<Key> = self.nodes[node]
            .node
            .keys
            .keys_of(slot)
            .take(MOVES)
            .collect();
        let mut moves = some.into_iter();
        if !self.is_writable(node) || moves.any(|key| self.move_key(node, target, key).is_err()) {
            return ServerAnswer::Failed;
        }
        ServerAnswer::Left(self.nodes[node].node.keys.keys_of(slot).count() as u64)
    }

    /// Moves a key, if it is here. Fails if one of the two servers accepts no writes.
    fn move_key(&mut self, node: usize, target: usize, key: Key) -> Result<(), ()> {
        if !self.is_writable(node) || !self.is_writable(target) {
            return Err(());
        }
        let Some(value) = self.nodes[node].node.keys.get(key) else {
            return Ok(());
        };
        self.stats.moved += 1;
        self.dirty = true;
        let (from, to) = (node + 1, target + 1);
        log!(self, "key {key:?} migrates from n{from} to n{to}");
        let buried = self.nodes[target].node.keys.get(key);
        self.change(node, key, None);
        self.change(target, key, Some(value));
        if let Some(buried) = buried.filter(|_| self.history.counts(key)) {
            let text = format!("key {key:?} of n{from} overwrites {buried} at n{to}");
            self.fail(Rule::TwoOwners, text);
        }
        Ok(())
    }

    /// Executes a request, and returns the value of its key. A replica accepts no writes.
    fn run_request(&mut self, node: usize, op: Op) -> Result<Option<u64>, ()> {
        let key = op.key;
        if op.write.is_some() && !self.is_writable(node) {
            return Err(());
        }
        if self.sentinels.is_empty() && self.history.counts(key) {
            self.check_whereabouts(node, op);
        }
        log!(self, "n{} runs {op:?}", node + 1);
        if let Some(value) = op.write {
            self.dirty |= self.nodes[node].node.keys.get(key).is_none();
            self.change(node, key, op.write);
            self.history.executed(self.now, key, value);
        }
        Ok(self.nodes[node].node.keys.get(key))
    }

    /// A request must not run while another group has its key.
    fn check_whereabouts(&mut self, node: usize, op: Op) {
        let (own, outdated) = (self.nodes[node].node.group, self.store.outdated(op.key.0));
        let has = |group: &usize| {
            *group != own
                && !outdated.contains(&(*group as u32 + 1))
                && self.value_at(*group, op.key).is_some()
        };
        if let Some(other) = (0..self.groups.len()).find(has) {
            let (node, other, record) = (node + 1, other + 1, self.store.slot(op.key.0));
            let text = format!("{op:?} runs on n{node}, the key is on group {other}; {record:?}");
            self.fail(Rule::Stranded, text);
        }
    }
}
