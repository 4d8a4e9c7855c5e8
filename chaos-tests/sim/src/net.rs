//! The network: which hosts reach each other, with what delay, and the connections between them.
//!
//! A connection is a pair of ordered pipes, as in TCP: a packet that cannot pass blocks all later
//! ones until it is retransmitted, and the sender aborts after [`GIVE_UP`].

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use codis_sentinel_proto::fence::{Request, Response};
use codis_sentinel_proto::hello::Hello;
use codis_sentinel_proto::ids::{CommandId, LinkId};
use codis_sentinel_proto::{Channel, Command, Reply};

use crate::moment::Moment;

/// A sender aborts a connection on which nothing has passed for this long.
pub(crate) const GIVE_UP: Duration = Duration::from_secs(12);
/// The same while a role change of codis-sentinel is in flight.
pub(crate) const GIVE_UP_ORDER: Duration = Duration::from_secs(1);
/// The first wait before a lost packet is sent again; it doubles up to [`RETRANSMIT_MAX`].
pub(crate) const RETRANSMIT: Duration = Duration::from_millis(200);
/// See [`RETRANSMIT`].
pub(crate) const RETRANSMIT_MAX: Duration = Duration::from_millis(1_600);

/// The most segments that are sent without an acknowledgement.
pub(crate) const WINDOW: u32 = 10;
/// How long the acknowledgement of a probe takes.
pub(crate) const PROBE_ROUND_TRIP: Duration = Duration::from_millis(2);

/// A host's index, in the order of the plan. Each process has its own host.
pub(crate) type Host = usize;

/// The id of a connection; never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ConnId(pub u64);

/// A direction of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dir {
    /// From the client to the server.
    Up,
    /// From the server to the client.
    Down,
}

/// A packet on a connection.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    /// Requests a connection.
    Syn,
    /// Accepts a connection.
    SynAck,
    /// A reset: no process has this connection.
    Rst,
    /// Closed by the sender.
    Fin,
    /// A command.
    Command(CommandId, Command),
    /// Its reply.
    Reply(CommandId, Reply),
    /// A command of the order fence.
    Request(CommandId, Request),
    /// Its reply.
    Response(CommandId, Response),
    /// A message on the pub/sub connection; without a hello it only confirms the subscription.
    PubSub(Option<Hello>),
    /// A checkpoint on that connection.
    Checkpoint(codis_core::identity::Announcement),
}

impl Packet {
    /// Returns true if the raw network may lose, duplicate and reorder it. A reconfiguration is
    /// exempt: it is a transaction on one connection, which no real network repeats later. So are
    /// the commands of the fence, which rely on the order of a connection.
    pub(crate) const fn is_loose(&self) -> bool {
        match self {
            Self::Command(_, command) => !matches!(command, Command::Reconfigure { .. }),
            Self::Reply(_, reply) => !matches!(reply, Reply::Reconfigured(_)),
            Self::PubSub(hello) => hello.is_some(),
            Self::Syn | Self::SynAck | Self::Rst | Self::Fin => false,
            Self::Request(..) | Self::Response(..) | Self::Checkpoint(_) => false,
        }
    }

    /// Returns the id of a command or a request.
    pub(crate) const fn command_id(&self) -> Option<CommandId> {
        match self {
            Self::Command(id, _) | Self::Request(id, _) => Some(*id),
            _ => None,
        }
    }
}

/// The client's end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientEnd {
    /// Waiting to be accepted.
    Opening,
    Open,
    /// Closed, or its process has exited.
    Gone,
}

/// One connection.
#[derive(Debug)]
pub(crate) struct Conn {
    /// The sentinel that opened it.
    pub client: Host,
    /// The host that it connects to.
    pub server: Host,
    /// The host whose address the client has dialled.
    pub dialled: Host,
    /// The client's link that it belongs to.
    pub link: LinkId,
    /// Its channel within that link.
    pub channel: Channel,
    /// The client's end.
    pub client_end: ClientEnd,
    /// Whether the server's end exists.
    pub accepted: bool,
    /// Client to server.
    pub up: Pipe,
    /// Server to client.
    pub down: Pipe,
    /// A message on it was lost without TCP noticing.
    pub holed: bool,
    /// When a probe of the host was last acknowledged, and the number of probes since.
    pub probes: (Moment, u32),
}

impl Conn {
    /// Returns the pipe of one direction.
    pub(crate) const fn pipe(&mut self, dir: Dir) -> &mut Pipe {
        match dir {
            Dir::Up => &mut self.up,
            Dir::Down => &mut self.down,
        }
    }

    /// Sender and receiver of a direction.
    pub(crate) const fn ends(&self, dir: Dir) -> (Host, Host) {
        match dir {
            Dir::Up => (self.client, self.server),
            Dir::Down => (self.server, self.client),
        }
    }
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub(crate) struct Pipe {
    /// The packets in flight, each with its earliest time of arrival.
    pub packets: VecDeque<(Moment, Packet)>,
    /// The delivery of the first packet is scheduled.
    pub scheduled: bool,
    /// Since when the first packet cannot pass.
    pub stalled: Option<Moment>,
    /// The delay before the next retransmission.
    pub backoff: Duration,
}

/// Reachability and speed.
#[derive(Debug)]
pub(crate) struct Net {
    hosts: usize,
    blocked: Vec<u32>,
    rejected: Vec<u32>,
    partitions: BTreeMap<u64, (Vec<(Host, Host)>, bool)>,
    next_partition: u64,
    /// Extra delay of each host.
    pub slow: Vec<Duration>,
    /// Hosts without power.
    pub off: Vec<bool>,
    /// The packets per thousand that are lost and retransmitted, and until when.
    pub loss: (u32, Moment),
    /// The messages per thousand that are lost, duplicated or reordered, and until when.
    pub raw: (u32, Moment),
    /// Until when calls and answers of the store are lost.
    pub lossy_store: Moment,
    /// Until when the store is slow, and by how much at most.
    pub slow_store: (Moment, Duration),
    /// Until when calls of dashboards reach a proxy late, and by how much at most.
    pub late_calls: BTreeMap<usize, (Moment, Duration)>,
    /// The same for their orders to servers.
    pub late_orders: (Moment, Duration),
}

impl Net {
    /// Creates a network without faults.
    pub(crate) fn new(hosts: usize) -> Self {
        Self {
            hosts,
            blocked: vec![0; hosts * hosts],
            rejected: vec![0; hosts * hosts],
            partitions: BTreeMap::new(),
            next_partition: 0,
            slow: vec![Duration::ZERO; hosts],
            off: vec![false; hosts],
            loss: (0, Moment::default()),
            raw: (0, Moment::default()),
            lossy_store: Moment::default(),
            slow_store: Default::default(),
            late_calls: BTreeMap::new(),
            late_orders: Default::default(),
        }
    }

    /// Whether packets from `from` reach `to`.
    pub(crate) fn passes(&self, from: Host, to: Host) -> bool {
        self.blocked[from * self.hosts + to] == 0 && !self.off[from] && !self.off[to]
    }

    /// Whether packets pass in both directions.
    pub(crate) fn connects(&self, a: Host, b: Host) -> bool {
        self.passes(a, b) && self.passes(b, a)
    }

    /// Whether a firewall answers packets from `from` to `to` with a reset.
    pub(crate) fn rejects(&self, from: Host, to: Host) -> bool {
        self.rejected[from * self.hosts + to] > 0
    }

    /// Blocks the pairs, and returns an id for [`Net::heal`].
    pub(crate) fn cut(&mut self, pairs: Vec<(Host, Host)>, rejects: bool) -> u64 {
        for (from, to) in &pairs {
            self.blocked[from * self.hosts + to] += 1;
            self.rejected[from * self.hosts + to] += u32::from(rejects);
        }
        self.next_partition += 1;
        self.partitions
            .insert(self.next_partition, (pairs, rejects));
        self.next_partition
    }

    /// Undoes one partition.
    pub(crate) fn heal(&mut self, partition: u64) {
        let (pairs, rejects) = self.partitions.remove(&partition).unwrap_or_default();
        for (from, to) in pairs {
            self.blocked[from * self.hosts + to] -= 1;
            self.rejected[from * self.hosts + to] -= u32::from(rejects);
        }
    }

    /// Removes all partitions, delays and losses.
    pub(crate) fn heal_all(&mut self) {
        *self = Self {
            off: std::mem::take(&mut self.off),
            next_partition: self.next_partition,
            ..Self::new(self.hosts)
        };
    }
}
