//! Inputs: the events that the shell reports to the machine.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Announcement;
use codis_core::in_sync::InSyncSet;

use crate::hello::Hello;
use crate::ids::{CommandId, LinkId, PersistId, RequestId, SentinelId};
use crate::info::Info;

/// An I/O event. Its time is passed separately, as `now`.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum Input {
    /// A connection requested by [`Effect::Connect`](crate::Effect::Connect) is open, and its
    /// handshake (AUTH, CLIENT SETNAME; SUBSCRIBE on a pub/sub channel) has been written.
    Connected {
        link: LinkId,
        channel: Channel,
        /// The socket's local IP address, which hellos sent over it announce.
        local_ip: String,
    },
    /// A connection failed to open, or was lost. Its commands in flight get no reply.
    Disconnected {
        link: LinkId,
        channel: Channel,
        /// A refused or reset connection indicates a dead process rather than a slow network.
        reason: DisconnectReason,
    },
    /// The reply to a command sent by [`Effect::Send`](crate::Effect::Send).
    Reply {
        link: LinkId,
        command: CommandId,
        reply: Reply,
    },
    /// Data arrived on the link's pub/sub connection, so that connection is alive.
    PubSubActivity { link: LinkId },
    /// The result of an [`Effect::ProbeHost`](crate::Effect::ProbeHost).
    HostProbed {
        link: LinkId,
        channel: Channel,
        acks: TcpAcks,
    },
    /// A hello, from a pub/sub connection or a peer's `PUBLISH`. The shell parses it with
    /// [`Hello::parse`] and drops malformed ones.
    Hello(Hello),
    /// A checkpoint, from the link's pub/sub connection.
    Checkpoint {
        link: LinkId,
        announced: Announcement,
    },
    /// `SENTINEL IS-MASTER-DOWN-BY-ADDR` from a peer. It is answered by
    /// [`Effect::Answer`](crate::Effect::Answer) with the same `request`. The answer may wait until
    /// the vote is on disk, and is an error if that write fails.
    Asked {
        /// The shell's id for the waiting request.
        request: RequestId,
        /// The address of the master in question.
        master: Addr,
        /// The sender's current epoch.
        epoch: Epoch,
        /// The sentinel that requests the vote; `None` if the sender sent `*`.
        candidate: Option<SentinelId>,
    },
    /// The result of an [`Effect::Resolve`](crate::Effect::Resolve). Every request is answered,
    /// even on failure; one result may answer several requests for the same name.
    Resolved {
        host: String,
        /// The addresses, the preferred one first; empty if the lookup failed or timed out.
        answers: Vec<IpAddr>,
    },
    /// The result of an [`Effect::Persist`](crate::Effect::Persist). Success also covers all
    /// earlier snapshots.
    Persisted {
        id: PersistId,
        /// True if the snapshot is durable; false if the write failed.
        ok: bool,
    },
}

/// One of a link's connections.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Channel {
    /// Commands and their replies.
    Command,
    /// `SUBSCRIBE __sentinel__:hello`; masters and replicas only.
    PubSub,
    /// [`Command::WriteProbe`](crate::Command::WriteProbe) and its replies, so that a hanging write
    /// blocks no other command; only for masters with the write check.
    Probe,
}

/// What the peer's kernel has acknowledged on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TcpAcks {
    /// Segments that were sent, and not acknowledged.
    pub unacked: u32,
    /// Retransmission timeouts since the last progress.
    pub timeouts: u8,
    /// The time since the last acknowledgement of any kind.
    pub since_last: Duration,
}

/// Why a connection closed or failed to open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DisconnectReason {
    /// ECONNREFUSED or ECONNRESET: no process is listening, or the process died.
    Refused,
    /// The peer closed it.
    Closed,
    /// The peer closed or reset it after a reply, as a server at its client limit does.
    Answered,
    /// No answer in time.
    TimedOut,
    /// Anything else: no route, name not found, protocol error.
    Other,
}

/// A reply, parsed according to its command.
#[derive(Clone, Debug)]
pub enum Reply {
    /// To PING.
    Ping(PingReply),
    /// To INFO; `None` when it was an error or not text.
    Info(Option<Arc<Info>>),
    /// To PUBLISH: whether it was accepted.
    Published(bool),
    /// To IS-MASTER-DOWN-BY-ADDR; `None` when it was an error or of another shape.
    MasterDown(Option<Opinion>),
    /// To a reconfiguration, a hand-over, a pause or their end: the relevant error, if any.
    Reconfigured(Result<(), String>),
    /// To SCRIPT KILL.
    ScriptKilled,
    /// To the write probe.
    WriteProbed(WriteProbe),
    /// To [`Command::OrderProbe`](crate::Command::OrderProbe).
    OrderProbed(OrderProbe),
}

/// The result of [`Command::OrderProbe`](crate::Command::OrderProbe).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OrderProbe {
    /// Only the arguments were rejected, so a valid command would be accepted.
    Taken,
    /// A valid command would be refused too.
    Refused(OrderRefusal),
    /// `-LOADING`, `-BUSY`, `-NOAUTH`: inconclusive. PING reports the same condition.
    NotNow,
}

/// Why a server refuses the commands of a failover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum OrderRefusal {
    /// The command is unknown.
    Unknown,
    /// `-NOPERM`: our user may not run the command.
    NoPermission,
    /// The server is a member of a Redis cluster.
    Cluster,
}

/// The result of a write probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteProbe {
    /// The server accepts writes: an integer reply, or `-WRONGTYPE`.
    Accepted,
    /// Writes are refused.
    Refused(WriteRefusal),
    /// `-NOPERM`, `-NOAUTH`, `-MOVED` or an unknown command: the probe cannot test writes.
    CannotTell(CannotTell),
    /// `-LOADING`, `-BUSY`, `-MASTERDOWN`: inconclusive for now. PING reports the same condition.
    NotNow,
}

/// Why a server refuses writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WriteRefusal {
    /// `-MISCONF`: the server cannot write to its disk.
    Disk,
    /// `-OOM`.
    Memory,
    /// `-NOREPLICAS`: fewer good replicas than `min-replicas-to-write`.
    Replicas,
    /// `-READONLY`: it is a replica.
    ReadOnly,
    /// No answer, though PING is answered.
    Hang,
}

impl WriteRefusal {
    /// Returns the label used in events.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Disk => "MISCONF",
            Self::Memory => "OOM",
            Self::Replicas => "NOREPLICAS",
            Self::ReadOnly => "READONLY",
            Self::Hang => "no answer",
        }
    }
}

/// Why a write probe cannot test writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CannotTell {
    /// `-NOPERM`: our user may not write.
    NoPermission,
    /// `-NOAUTH` or `-WRONGPASS`: the password is missing or wrong.
    NoAuth,
    /// `-MOVED`, `-ASK`, `-CLUSTERDOWN`, `-CROSSSLOT`: a member of a Redis cluster.
    Cluster,
    /// Any other error, typically an unknown command.
    Other,
}

impl CannotTell {
    /// Returns the label used in events.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoPermission => "NOPERM",
            Self::NoAuth => "NOAUTH",
            Self::Cluster => "cluster",
            Self::Other => "unknown command",
        }
    }
}

/// The reply to a PING.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PingReply {
    /// `+PONG`.
    Pong,
    /// `-LOADING`: alive.
    Loading,
    /// `-MASTERDOWN`: alive.
    MasterDown,
    /// `-BUSY`: a script is running.
    Busy,
    /// `-MISCONF`: the server refuses writes because of a disk error.
    Misconf,
    /// `-NOAUTH`: our password is missing or wrong.
    NoAuth,
    /// Any other reply: the process responds, but not as a working server.
    Other,
}

/// A peer's answer to IS-MASTER-DOWN-BY-ADDR.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Opinion {
    /// True if the peer considers the master S_DOWN.
    pub down: bool,
    /// The sentinel that the peer voted for in `leader_epoch`; `None` for `*`.
    pub leader: Option<SentinelId>,
    /// The epoch of that vote.
    pub leader_epoch: Epoch,
    /// The peer's configuration when it voted; absent if it uses no in-sync set.
    pub configuration: Option<Configuration>,
}

/// A config epoch and its in-sync set.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct Configuration {
    pub epoch: Epoch,
    pub set: Option<InSyncSet>,
}
