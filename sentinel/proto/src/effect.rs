//! Effects: the I/O that the machine requests from the shell.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::history::Record;
use codis_core::time::Time;
use codis_core::topology::Topology;

use crate::event::Event;

use crate::hello::Hello;
use crate::ids::{CommandId, LinkId, PersistId, RequestId, SentinelId};
use crate::input::{Channel, Opinion};
use crate::persist::Snapshot;
pub use crate::scripts::ScriptFacts;

/// A request to the shell, which executes effects in the order in which
/// [`Machine::poll_effect`](crate::Machine::poll_effect) returns them.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum Effect {
    /// Make one attempt to open a connection of a link, and report `Connected` or `Disconnected`.
    /// The machine schedules retries.
    Connect {
        link: LinkId,
        channel: Channel,
        /// The target; [`Machine::reachable`](crate::Machine::reachable) turns it into an IP
        /// address.
        addr: Addr,
        /// The credentials to use.
        auth: Auth,
    },
    /// Send this on the link's command connection, in order with its other commands, and pass the
    /// result to [`Machine::handle_response`](crate::Machine::handle_response).
    Request {
        link: LinkId,
        id: CommandId,
        request: crate::fence::Request,
    },
    /// Close one connection of a link. No `Disconnected` follows.
    Disconnect { link: LinkId, channel: Channel },
    /// Send a command on the connection that [`Command::channel`] selects. Commands for one
    /// connection from one `poll_effect` drain are sent in a single write.
    Send {
        link: LinkId,
        /// Identifies the command in its reply; never reused.
        id: CommandId,
        command: Command,
    },
    /// Report the connection's acknowledgements as `HostProbed`, and then write an empty line to
    /// it, which the server ignores. A system without that information reports nothing.
    ProbeHost { link: LinkId, channel: Channel },
    /// Write the snapshot to disk (write, sync, rename, sync the directory), and report
    /// `Persisted`. If several are queued, writing only the newest is enough.
    Persist {
        /// Increases with each snapshot.
        id: PersistId,
        /// The state that must survive a crash.
        snapshot: Box<Snapshot>,
    },
    /// Resolve a host name asynchronously, and report `Resolved`. The shell serializes and
    /// rate-limits the lookups of each name.
    Resolve { host: String },
    /// Answer a peer's `SENTINEL IS-MASTER-DOWN-BY-ADDR`.
    Answer {
        /// The id from [`Input::Asked`](crate::Input::Asked).
        request: RequestId,
        /// The reply, or `None` to answer with an error because the vote could not be persisted.
        opinion: Option<Opinion>,
    },
    /// Log the event, publish it on the channel of its name, and run its notification script, if
    /// any.
    Event(Event),
    /// Publish on [`codis_core::topology::CHANNEL`].
    Topology(Box<Topology>),
    /// Store the record of a finished failover. A record that continues an earlier one
    /// ([`Record::is_continued_by`]) replaces it.
    Failover {
        /// The time to which the stages are relative. The shell converts it to wall time.
        zero: Time,
        /// The stages and outcome of the failover.
        record: Box<Record>,
    },
    /// Queue the client-reconfig script of a master.
    ReconfigScript(ReconfigScript),
}

/// Arguments of a client-reconfig script.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct ReconfigScript {
    pub path: String,
    /// The monitored name.
    pub master: String,
    /// `leader` when this sentinel led the failover, else `observer`.
    pub leader: bool,
    /// The old master.
    pub from: Addr,
    /// The new master.
    pub to: Addr,
    /// The script's standard input, if `script-stdin-json` is enabled for the master.
    pub stdin: Option<ScriptFacts>,
}

impl ReconfigScript {
    /// Returns this sentinel's role, as passed to the script.
    pub const fn role(&self) -> &'static str {
        if self.leader { "leader" } else { "observer" }
    }
}

/// The credentials with which a connection authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum Auth {
    /// The master's `auth-user` and `auth-pass`.
    Data {
        user: Option<String>,
        pass: Option<String>,
    },
    /// `sentinel-user` and `sentinel-pass`, or this sentinel's own `requirepass`. The shell has
    /// them.
    Sentinel,
}

/// A command for a link.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum Command {
    /// `PING`.
    Ping,
    /// `INFO`.
    Info,
    /// `PUBLISH __sentinel__:hello <payload>`.
    Publish(Hello),
    /// `SENTINEL is-master-down-by-addr <ip> <port> <epoch> <id or *>`.
    IsMasterDown {
        master: Addr,
        /// Our current epoch.
        epoch: Epoch,
        /// Our id, if we request the vote.
        candidate: Option<SentinelId>,
    },
    /// `MULTI`, `SLAVEOF host port` or `SLAVEOF NO ONE`, `CONFIG REWRITE`,
    /// `CLIENT KILL TYPE normal`, `CLIENT KILL TYPE pubsub`, `EXEC` in one write; one reply.
    Reconfigure {
        /// The master to replicate from; `None` to become a master.
        follow: Option<Addr>,
    },
    /// The same commands without a transaction, with `REPLICAOF` in addition to `SLAVEOF`. Only the
    /// role change must succeed; other errors are ignored. Produces one reply.
    ReconfigureSingly {
        /// The master to replicate from; `None` to become a master.
        follow: Option<Addr>,
    },
    /// A deliberately invalid `SLAVEOF` or `REPLICAOF`. Every server rejects it, and the error
    /// shows whether the server would accept a valid one.
    OrderProbe {
        /// Use `REPLICAOF`, the command's name since Redis 5.
        new_name: bool,
        /// Send a non-numeric port instead of no arguments, so that a server with ACLs (Redis 6)
        /// checks our user's permission. All such versions validate the port before they act.
        with_port: bool,
    },
    /// `FAILOVER TO host port TIMEOUT ms`: the master hands over to one of its replicas.
    HandOver {
        to: Addr,
        /// How long the master may pause writes. Whole milliseconds, more than 0.
        timeout: Duration,
    },
    /// `FAILOVER ABORT`.
    AbortHandOver,
    /// `CLIENT PAUSE ms WRITE`, which servers before Redis 6.2 reject.
    PauseWrites { timeout: Duration },
    /// `CLIENT UNPAUSE`.
    ResumeWrites,
    /// `CONFIG RESETSTAT`.
    ResetStats,
    /// `SCRIPT KILL`.
    ScriptKill,
    /// `SETRANGE` [`WRITE_PROBE_KEY`] `0 ""`: changes nothing, creates nothing, is not propagated,
    /// and is refused whenever writes are.
    WriteProbe,
}

/// The key of the write probe, which no application is expected to use.
pub const WRITE_PROBE_KEY: &str = "__codis_sentinel__:write-check";

impl Command {
    /// Returns the connection on which the command is sent.
    pub const fn channel(&self) -> Channel {
        match self {
            Self::WriteProbe => Channel::Probe,
            Self::Ping
            | Self::Info
            | Self::Publish(_)
            | Self::IsMasterDown { .. }
            | Self::Reconfigure { .. }
            | Self::HandOver { .. }
            | Self::AbortHandOver
            | Self::PauseWrites { .. }
            | Self::ResumeWrites
            | Self::ResetStats
            | Self::ReconfigureSingly { .. }
            | Self::OrderProbe { .. }
            | Self::ScriptKill => Channel::Command,
        }
    }
}
