//! Instances: masters, replicas and sentinels, as seen in the context of one master.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::ids::{CommandId, LinkId};
use crate::info::{Data, Info, Role};
use crate::master::aof::Aof;
use crate::master::fsync::Fsync;
use crate::master::joining::Joining;
use crate::master::lag::Lag;
use crate::master::loaded::Loaded;
use crate::master::orders::{Orders, Redirect};

/// The state common to all instances.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) link: LinkId,
    pub(crate) addr: Addr,
    /// The address as displayed to clients.
    pub(crate) shown: Addr,
    /// The awake time from which silence is measured: the node's creation, or the last switch.
    pub(crate) watched_since: Time,
    pub(crate) s_down: Option<Time>,
    /// When it last became S_DOWN; kept after it recovers.
    pub(crate) s_down_last: Option<Time>,
    /// When the next hello is due; `None` means now.
    pub(crate) publish_at: Option<Time>,
    /// The connection on which `published` (and a server's INFO) was sent.
    pub(crate) connection: u64,
}

impl Node {
    pub(crate) fn new(core: &Core, link: LinkId, addr: Addr) -> Self {
        Self {
            link,
            shown: core.hosts.shown(&addr),
            addr,
            watched_since: core.awake(),
            s_down: None,
            s_down_last: None,
            publish_at: None,
            connection: 0,
        }
    }

    /// Returns the awake time since which the instance has sent no valid PING reply.
    pub(crate) fn silent_since(&self, core: &Core) -> Time {
        let proof = core.link(self.link).and_then(|link| link.ping.proof);
        proof.map_or(self.watched_since, |proof| proof.max(self.watched_since))
    }

    /// Returns the usual time of a PING.
    pub(crate) fn round_trip(&self, core: &Core) -> Duration {
        let link = core.link(self.link);
        link.map_or(Duration::ZERO, |link| link.ping.latency.round_trip())
    }

    /// Returns true if the instance is S_DOWN, or refuses connections.
    pub(crate) fn is_lost(&self, core: &Core) -> bool {
        self.s_down.is_some() || core.link(self.link).is_none_or(|it| it.refusals.is_some())
    }

    /// Returns whether the instance accepts the commands of the order fence, if that is known.
    pub(crate) fn supports_fence(&self, core: &Core) -> Option<bool> {
        core.link(self.link)?.fence.is_supported()
    }

    /// Returns true if the instance denies a command of the order fence to this sentinel.
    pub(crate) fn denies_fence(&self, core: &Core) -> bool {
        core.link(self.link).is_some_and(|it| it.fence.is_denied)
    }

    /// Resets failure detection after a switch.
    pub(crate) fn restart_watch(&mut self, core: &Core) {
        self.watched_since = core.awake();
        self.s_down = None;
        self.s_down_last = None;
    }

    /// Reschedules the next hello for `at`, given that hellos are sent every `period`.
    pub(crate) fn publish_no_later(&mut self, at: Time) {
        self.publish_at = self.publish_at.map(|due| due.min(at));
    }

    /// Returns true if the instance has not become S_DOWN within the last `span`.
    pub(crate) fn was_up_for(&self, core: &Core, span: Duration) -> bool {
        self.s_down_last.is_none_or(|at| core.age(at) > span)
    }
}

/// A master or a replica, with the state learned from its INFO.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) node: Node,
    pub(crate) run_id: String,
    /// The last INFO and when it arrived.
    pub(crate) info: Option<(Time, Arc<Info>)>,
    pub(crate) aof: Aof,
    pub(crate) loaded: Loaded,
    pub(crate) fsync: Fsync,
    /// The command that `info` answered.
    pub(crate) info_id: CommandId,
    /// When INFO was last sent on the current connection.
    pub(crate) info_sent: Option<Time>,
    pub(crate) info_command: Option<CommandId>,
    pub(crate) role: Role,
    pub(crate) role_since: Time,
    /// When it changed from replica to master without a restart, and so kept its data.
    pub(crate) raised: Option<Time>,
    /// When its run id changed, until it next replies PONG.
    pub(crate) rebooted: Option<Time>,
    /// True if SCRIPT KILL was sent during the current S_DOWN.
    pub(crate) script_kill_sent: bool,
    /// Whether it would accept a role change.
    pub(crate) orders: Orders,
    /// The last order that was sent to it, and the epoch under which that was decided.
    pub(crate) last_order: Option<(CommandId, Epoch)>,
    /// When it was last a master or had its replication link up, and its data at that time.
    pub(crate) in_sync: Option<(Time, Data)>,
    /// For a master replaced by a failover: until when it was the master, and its last reported
    /// data.
    pub(crate) deposed: Option<(Time, Data)>,
}

impl Server {
    pub(crate) fn new(node: Node, role: Role, now: Time) -> Self {
        Self {
            node,
            run_id: String::new(),
            info: None,
            aof: Aof::default(),
            loaded: Loaded::default(),
            fsync: Fsync::default(),
            info_id: CommandId::default(),
            info_sent: None,
            info_command: None,
            role,
            role_since: now,
            raised: None,
            rebooted: None,
            script_kill_sent: false,
            orders: Orders::default(),
            last_order: None,
            in_sync: None,
            deposed: None,
        }
    }

    /// Resets the state that depends on the role, at a switch.
    pub(crate) fn change_role(&mut self, core: &Core, role: Role) {
        self.node.restart_watch(core);
        self.role = role;
        self.role_since = core.now;
        // Its own promotion must not make a replaced master seem detached by hand.
        self.raised.take_if(|_| role == Role::Replica);
        self.rebooted = None;
        self.script_kill_sent = false;
        self.info_sent = None;
        self.info_command = None;
        // Delay the next hello: it would extend a replaced master's replication stream. If it
        // arrived before `SLAVEOF`, that server would need a full resync.
        self.node.publish_at =
            (role == Role::Replica).then(|| core.now + core.timing.publish_period);
    }

    /// Returns the last INFO if it was requested after the command `after`.
    pub(crate) fn info_after(&self, after: CommandId) -> Option<&Info> {
        let info = self.info.as_ref().filter(|_| self.info_id > after);
        info.map(|(_, info)| info.as_ref())
    }

    /// Returns true if both addresses have last shown the same process.
    pub(crate) fn is_same_process(&self, other: &Self) -> bool {
        !self.run_id.is_empty() && self.run_id == other.run_id
    }

    /// Returns the age of the last INFO.
    pub(crate) fn info_age(&self, core: &Core) -> Option<Duration> {
        self.info.as_ref().map(|(at, _)| core.age(*at))
    }
}

/// The progress of a replica's reconfiguration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reconf {
    /// `SLAVEOF` has not been sent yet.
    Waiting,
    /// `SLAVEOF` was sent at this time.
    Sent(Time),
    /// It reports the new master, but its link is not up yet.
    InProgress(Time),
    /// It is in sync with the new master.
    Done,
    /// Skipped: a replaced master, which is converted when its INFO arrives, or a second address
    /// of the new one.
    Exempt,
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) server: Server,
    /// The master that it reports, and since when.
    pub(crate) follows: Option<Addr>,
    pub(crate) follows_since: Time,
    pub(crate) reconf: Reconf,
    /// True once a reconfiguration that timed out has been retried; there is only one retry.
    pub(crate) reconf_retried: bool,
    /// No `SLAVEOF` is decided before this time, usually because one was sent recently.
    pub(crate) ordered_until: Option<Time>,
    /// The order that waits for the fence.
    pub(crate) redirect: Option<Redirect>,
    /// Its promotion failed, so it is skipped until this time.
    pub(crate) failed_until: Option<Time>,
    /// The error with which it rejected the promotion.
    pub(crate) failed_with: Option<String>,
    /// When its link was last up before its replication id changed, and its data at that time.
    pub(crate) data_before: Option<(Time, Data)>,
    /// For a replaced master: its successor's data at the first INFO after the switch.
    pub(crate) successor: Option<Data>,
    pub(crate) lag: Lag,
    /// When its INFO last showed that it had received or applied more.
    pub(crate) advanced_at: Time,
    pub(crate) joining: Joining,
}

impl Replica {
    /// Returns true if it follows no server until it has been compared with its master.
    pub(crate) fn is_parked(&self) -> bool {
        self.follows == Some(codis_core::topology::parking())
    }

    /// Records that its order was not sent, so that it can be decided again at once.
    pub(crate) const fn cancel_order(&mut self) {
        self.ordered_until = None;
        if let Reconf::Sent(_) = self.reconf {
            self.reconf = Reconf::Waiting;
        }
    }

    pub(crate) fn new(server: Server, now: Time) -> Self {
        Self {
            server,
            follows: None,
            follows_since: now,
            reconf: Reconf::Waiting,
            reconf_retried: false,
            ordered_until: None,
            redirect: None,
            failed_until: None,
            failed_with: None,
            data_before: None,
            successor: None,
            lag: Lag::default(),
            advanced_at: Time::ZERO,
            joining: Joining::default(),
        }
    }

    /// Returns its last INFO.
    pub(crate) fn info(&self) -> Option<&Info> {
        self.server.info.as_ref().map(|(_, info)| info.as_ref())
    }
}

/// Returns true if the server `old` can follow the `new` master without a full sync.
pub(crate) fn can_follow(old: &Info, new: &Info) -> bool {
    let (history, new) = (&old.data.history, &new.data);
    let ends_at_fork = *history == new.history_before && old.offset <= new.offset_before;
    !history.is_empty() && (ends_at_fork || *history == new.history)
}
