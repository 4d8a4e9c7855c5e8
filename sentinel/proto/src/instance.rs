//! Instances: masters, replicas and sentinels, as seen in the context of one master.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::failover::orders::Orders;
use crate::ids::{CommandId, LinkId};
use crate::info::{Data, Info, Role};
use crate::master::in_sync::Joining;
use crate::master::lag::Lag;
use crate::safety::restart::Aof;

/// What all instances have.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) link: LinkId,
    pub(crate) addr: Addr,
    /// The address as it is shown.
    pub(crate) shown: Addr,
    /// Awake time from which silence counts: its creation, or the last switch.
    pub(crate) watched_since: Time,
    pub(crate) s_down: Option<Time>,
    /// When it last became S_DOWN, also after it recovered.
    pub(crate) s_down_last: Option<Time>,
    /// When our last hello went out on the present connection.
    pub(crate) published: Option<Time>,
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
            published: None,
            connection: 0,
        }
    }

    /// Since when there has been no proof of life, in awake time.
    pub(crate) fn silent_since(&self, core: &Core) -> Time {
        let proof = core.link(self.link).and_then(|link| link.ping.proof);
        proof.map_or(self.watched_since, |proof| proof.max(self.watched_since))
    }

    /// Forgets what was concluded about it in its former role.
    pub(crate) fn restart_watch(&mut self, core: &Core) {
        self.watched_since = core.awake();
        self.s_down = None;
        self.s_down_last = None;
    }

    /// Makes the next hello due at `at`, where one is due each `period`.
    pub(crate) fn publish_no_later(&mut self, at: Time, period: Duration) {
        self.published = self.published.map(|_| at.before(period));
    }

    /// Whether it was not seen S_DOWN for `span`.
    pub(crate) fn was_up_for(&self, core: &Core, span: Duration) -> bool {
        self.s_down_last.is_none_or(|at| core.age(at) > span)
    }
}

/// A master or a replica: what INFO tells about it.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) node: Node,
    pub(crate) run_id: String,
    /// The last INFO and when it came.
    pub(crate) info: Option<(Time, Arc<Info>)>,
    pub(crate) aof: Aof,
    /// The command that `info` answered.
    pub(crate) info_id: CommandId,
    /// When INFO was last sent on the present connection.
    pub(crate) info_sent: Option<Time>,
    pub(crate) info_command: Option<CommandId>,
    pub(crate) role: Role,
    pub(crate) role_since: Time,
    /// When it became a master from a replica, without a restart between: it has what it had then.
    pub(crate) raised: Option<Time>,
    /// Its run id changed then, and it has not said PONG since.
    pub(crate) rebooted: Option<Time>,
    /// SCRIPT KILL was sent in the present S_DOWN.
    pub(crate) script_kill_sent: bool,
    /// Whether it would take orders.
    pub(crate) orders: Orders,
    /// When it last was master, or its link to the master up, and what it said of its data then.
    pub(crate) in_sync: Option<(Time, Data)>,
    /// Until when it was the master that a failover replaced, and what it last said of its data.
    pub(crate) deposed: Option<(Time, Data)>,
}

impl Server {
    pub(crate) fn new(node: Node, role: Role, now: Time) -> Self {
        Self {
            node,
            run_id: String::new(),
            info: None,
            aof: Aof::default(),
            info_id: CommandId::default(),
            info_sent: None,
            info_command: None,
            role,
            role_since: now,
            raised: None,
            rebooted: None,
            script_kill_sent: false,
            orders: Orders::default(),
            in_sync: None,
            deposed: None,
        }
    }

    /// Takes up another role at a switch.
    pub(crate) fn change_role(&mut self, core: &Core, role: Role) {
        self.node.restart_watch(core);
        self.role = role;
        self.role_since = core.now;
        self.rebooted = None;
        self.script_kill_sent = false;
        self.info_sent = None;
        self.info_command = None;
        // A master writes each hello to its replication log. If a replaced one got a hello before
        // its order to follow the new master, it would have to copy all data again.
        self.node.published = (role == Role::Replica).then_some(core.now);
    }

    /// Returns the last INFO if it was requested after the command `after`.
    pub(crate) fn info_after(&self, after: CommandId) -> Option<&Info> {
        let info = self.info.as_ref().filter(|_| self.info_id > after);
        info.map(|(_, info)| info.as_ref())
    }

    /// The age of the last INFO.
    pub(crate) fn info_age(&self, core: &Core) -> Option<Duration> {
        self.info.as_ref().map(|(at, _)| core.age(*at))
    }
}

/// How far the reconfiguration of a replica has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reconf {
    /// Not told yet.
    Waiting,
    /// Told to follow the new master.
    Sent(Time),
    /// It says that it follows the new master; the link is not up yet.
    InProgress(Time),
    /// In step with the new master.
    Done,
    /// Not part of it: a replaced master, which is converted when its INFO arrives.
    Exempt,
}

/// A replica.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) server: Server,
    /// Whom it says it follows, and since when it says so.
    pub(crate) follows: Option<Addr>,
    pub(crate) follows_since: Time,
    pub(crate) reconf: Reconf,
    /// It got no second try of a reconfiguration that timed out.
    pub(crate) reconf_retried: bool,
    /// An order to follow the master is on its way; no other before this moment.
    pub(crate) ordered_until: Option<Time>,
    /// It did not become master when told to: passed over until this moment.
    pub(crate) failed_until: Option<Time>,
    /// What it said to that order, when it refused it.
    pub(crate) failed_with: Option<String>,
    /// What it last said of its data before it took up another history, and when its link to the
    /// master was up last then.
    pub(crate) data_before: Option<(Time, Data)>,
    /// Of a replaced master: the data of its successor at the first INFO after the switch.
    pub(crate) successor: Option<Data>,
    pub(crate) lag: Lag,
    pub(crate) joining: Joining,
}

impl Replica {
    pub(crate) fn new(server: Server, now: Time) -> Self {
        Self {
            server,
            follows: None,
            follows_since: now,
            reconf: Reconf::Waiting,
            reconf_retried: false,
            ordered_until: None,
            failed_until: None,
            failed_with: None,
            data_before: None,
            successor: None,
            lag: Lag::default(),
            joining: Joining::default(),
        }
    }

    /// What its last INFO said.
    pub(crate) fn info(&self) -> Option<&Info> {
        self.server.info.as_ref().map(|(_, info)| info.as_ref())
    }
}
