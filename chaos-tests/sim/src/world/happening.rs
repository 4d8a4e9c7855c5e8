//! The events of a run, and their handlers.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_sentinel_proto::ids::PersistId;

use super::in_sync::Mark;
use super::jobs::Job;
use super::letters::Envelope;
use super::proxies::Arrival;
use super::{Message, World};
use crate::dashboard::Input;
use crate::moment::Moment;
use crate::net::{ConnId, Dir, Host, Packet};
use crate::node;
use crate::plan::Wish;
use crate::proxy::{From, Op, Reply};
use crate::wire::StoreCall;

/// An event in the queue.
#[derive(Debug)]
pub(super) enum Happening {
    /// The first packet of a pipe may have arrived.
    Pipe(ConnId, Dir),
    /// A reordered packet arrives.
    Stray(ConnId, Dir, Box<Packet>),
    /// A relay may deliver what it holds.
    Relay(ConnId),
    /// An attempt to connect times out.
    ConnectTimeout(ConnId),
    /// The task of a connection probes its host.
    ProbeHost(ConnId),
    /// A sentinel asked to be woken.
    Wake { who: usize, wanted: Moment },
    /// A disk ends the write in progress.
    DiskDone { who: usize, life: u64 },
    /// A broken shell says that a snapshot is durable.
    Lie {
        who: usize,
        life: u64,
        id: PersistId,
    },
    /// Replication advances by one step.
    Step,
    /// The stream of a master, up to an offset, reaches its replicas.
    Stream { master: usize, offset: u64 },
    /// The same for one replica over a slow link.
    DistantStream {
        node: usize,
        master: usize,
        stream: u64,
        offset: u64,
    },
    /// A replica runs a slow command of its master.
    Busy(usize, Duration),
    /// A member of an in-sync set may deliver a mark.
    Mark(Box<Mark>),
    /// `codis-server-start` asks the sentinels, or decides from their answers.
    Boot {
        node: usize,
        turn: u64,
        decides: bool,
    },
    /// A message to or from a sentinel arrives.
    Letter(Box<Envelope>),
    /// Something reaches a dashboard.
    Board {
        board: usize,
        life: u64,
        input: Input,
    },
    /// A dashboard asked to be woken.
    Tick { board: usize, life: u64 },
    /// The dashboards ask the sentinels for their lists.
    List,
    /// A call reaches the store.
    Store { from: From, call: Box<StoreCall> },
    /// Something reaches a proxy.
    Proxy(usize, Box<Arrival>),
    /// A job reaches a server.
    Job(usize, Box<Job>),
    /// A reply reaches a client, or the client times out.
    Reply(Op, Reply),
    /// A client begins its next request.
    Next(usize),
    /// The applications act.
    Apps,
    /// An operator acts.
    Wish(Wish),
    /// An operator continues to change the list of sentinels.
    ChangeList,
    /// An operator and the leading dashboard act on the zones.
    Zones,
    /// A loss of data of this group must have been reported by now.
    Report(usize),
    /// A planned fault is injected.
    Strike(usize),
    /// A fault ends.
    Undo(Undo),
    /// The periodic check whether the world has recovered.
    Look,
}

/// How a fault ends. A process that died or stopped again meanwhile has another `turn`.
#[derive(Debug)]
pub(super) enum Undo {
    StartSentinel {
        who: usize,
        turn: u64,
    },
    ResumeSentinel {
        who: usize,
        turn: u64,
    },
    StartNode {
        node: usize,
        turn: u64,
    },
    ThawNode {
        node: usize,
        turn: u64,
    },
    StartBoard(usize),
    ResumeBoard {
        board: usize,
        turn: u64,
    },
    StartProxy(usize),
    ResumeProxy {
        proxy: usize,
        turn: u64,
    },
    Honest(usize),
    PowerOn(usize),
    Heal(u64),
    FastHost(Host),
    Monitor {
        who: usize,
        group: usize,
        addr: Option<Addr>,
    },
}

impl World {
    pub(super) fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Pipe(conn, dir) => self.pump(conn, dir),
            Happening::Stray(conn, dir, packet) => {
                if self.may_pass(conn, dir) {
                    self.arrive(conn, dir, *packet);
                } else if let Some(conn) = self.conns.get_mut(&conn) {
                    conn.holed = true;
                }
            }
            Happening::Relay(conn) => self.look_at_relay(conn),
            Happening::ProbeHost(conn) => self.probe_host(conn),
            Happening::ConnectTimeout(conn) => self.connect_timeout(conn),
            Happening::Wake { who, wanted } => {
                if self.sentinels[who].wake == Some(wanted) {
                    self.sentinels[who].wake = None;
                    self.tell(who, Message::Wake);
                }
            }
            Happening::DiskDone { who, life } => self.disk_done(who, life),
            Happening::Lie { who, life, id } => {
                if self.sentinels[who].life == life {
                    self.tell(who, Message::Persisted(id, true));
                }
            }
            Happening::Step => {
                self.replicate();
                self.queue.push(self.now + node::STEP, Happening::Step);
            }
            Happening::Stream { master, offset } => self.stream(master, offset),
            Happening::DistantStream {
                node,
                master,
                stream,
                offset,
            } => self.receive(node, master, (stream, offset)),
            Happening::Busy(node, span) => self.freeze_node(node, Some(span)),
            Happening::Boot {
                node,
                turn,
                decides,
            } => self.boot(node, turn, decides),
            Happening::Mark(mark) => self.deliver_mark(mark),
            Happening::Letter(envelope) => self.letter_arrives(*envelope),
            Happening::Board { board, life, input } => self.reach_board(board, life, input),
            Happening::Tick { board, life } => self.tick(board, life),
            Happening::List => self.boards_list(),
            Happening::Store { from, call } => self.reach_store(from, *call),
            Happening::Proxy(proxy, arrival) => self.reach_proxy(proxy, *arrival),
            Happening::Job(node, job) => self.job_arrives(node, *job),
            Happening::Reply(op, reply) => self.replied(op, reply),
            Happening::Next(client) => self.next(client),
            Happening::Apps => self.tick_apps(),
            Happening::Wish(wish) => self.wish(wish),
            Happening::ChangeList => self.change_list(),
            Happening::Zones => self.tend_zones(),
            Happening::Report(group) => self.check_report(group),
            Happening::Strike(index) => {
                let fault = self.plan.faults[index].1.clone();
                self.strike(fault);
            }
            Happening::Undo(undo) => self.undo(undo),
            Happening::Look => self.look(),
        }
    }
}
