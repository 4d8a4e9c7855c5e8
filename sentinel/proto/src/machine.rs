//! The machine: its entry points and its state.
//!
//! Each entry point advances the clock, applies one input, and then sweeps everything that the
//! input affected until no work is left: links first, then instances, then masters. A step requests
//! at most one snapshot, at its end.

mod breaches;
mod fence;
mod hellos;
mod identity;
mod leases;
mod operator;
mod records;
mod rejoin;
mod resolve;
mod snapshots;
pub(crate) mod standing;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::disk::PendingVote;
use crate::effect::{Command, Effect};
use crate::epochs::is_plausible;
use crate::event::Event;
use crate::ids::{CommandId, LinkId, PersistId, RequestId, SentinelId};
use crate::input::{Channel, DisconnectReason, Input, Opinion, PingReply, Reply};
use crate::link::Purpose;
use crate::master::Master;
use crate::persist::Snapshot;
use crate::schedule::{Key, MasterId, User, Who};
use crate::settings::Settings;

/// A step that sweeps this many keys is in an endless loop.
const SWEEPS_MAX: usize = 1_000_000;

/// One sentinel.
#[derive(Debug)]
pub struct Machine {
    pub(crate) core: Core,
    pub(crate) masters: BTreeMap<MasterId, Master>,
    pub(crate) names: BTreeMap<String, MasterId>,
    pub(crate) master_last: u64,
}

/// Why an operator's command is refused. The texts are those of Redis Sentinel.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub enum OrderError {
    /// The name is not monitored.
    #[error("ERR No such master with that name")]
    NoSuchMaster,
    /// The name is monitored already.
    #[error("ERR Duplicate master name.")]
    DuplicateMaster,
    /// Votes may have been forgotten.
    #[error(
        "ERR The state of this sentinel was lost: it cannot vote until more sentinels have answered"
    )]
    Rejoining,
    /// A failover is in progress.
    #[error("INPROG Failover already in progress")]
    FailoverInProgress,
    /// No replica can be promoted.
    #[error("NOGOODSLAVE No suitable replica to promote")]
    NoGoodReplica,
    /// The master's version has no `FAILOVER` command.
    #[error("NOGOODPRIMARY Primary does not support FAILOVER command")]
    NoGoodPrimary,
    /// The named replica cannot be promoted.
    #[error("NOGOODSLAVE {addr} cannot be promoted: {reason}")]
    BadCandidate { addr: Addr, reason: String },
}

impl Machine {
    /// Creates a sentinel from the `snapshot` of its last run, or from an empty one.
    pub fn new(now: Time, settings: Settings, snapshot: Snapshot) -> Self {
        let core = Core::new(now, settings, snapshot.current_epoch);
        Self::start(core, snapshot)
    }

    pub(crate) fn start(core: Core, snapshot: Snapshot) -> Self {
        let mut machine = Self {
            core,
            masters: BTreeMap::new(),
            names: BTreeMap::new(),
            master_last: 0,
        };
        machine.restore(snapshot);
        // Detects an unwritable disk before the first vote.
        machine.core.disk.want();
        machine.settle();
        machine
    }

    /// Handles one input.
    pub fn handle_input(&mut self, now: Time, input: Input) {
        self.enter(now);
        match input {
            Input::Connected {
                link,
                channel,
                local_ip,
            } => self.connected(link, channel, local_ip),
            Input::Disconnected {
                link,
                channel,
                reason,
            } => self.disconnected(link, channel, reason),
            Input::Reply {
                link,
                command,
                reply,
            } => self.replied(link, command, reply),
            Input::PubSubActivity { link } => {
                if let Some(link) = self.core.links.get_mut(&link) {
                    link.note_activity(self.core.now);
                }
            }
            Input::HostProbed {
                link: id,
                channel,
                acks,
            } => {
                if let Some(link) = self.core.links.get_mut(&id) {
                    link.reach.note_acks(self.core.now, channel, acks);
                    self.core.touch(Key::Link(id));
                }
            }
            Input::Hello(hello) => self.hello(&hello),
            Input::Checkpoint { link, announced } => {
                if let Some((id, who)) = self.server_behind(link)
                    && let Some(master) = self.masters.get_mut(&id)
                {
                    master.note_checkpoint(&mut self.core, &who, announced);
                }
            }
            Input::Resolved { host, answers } => self.resolved(&host, &answers),
            Input::Asked {
                request,
                master,
                epoch,
                candidate,
            } => self.handle_question(request, &master, epoch, candidate),
            Input::Persisted { id, ok } => self.persisted(id, ok),
        }
        self.settle();
    }

    /// Sets the wall clock: `now` corresponds to `since_1970` after the Unix epoch.
    pub fn set_wall_clock(&mut self, now: Time, since_1970: Duration) {
        self.core.wall_origin = since_1970.saturating_sub(now.since(Time::default()));
    }

    /// Runs the timers that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        self.enter(now);
        self.core.schedule.touch_due(self.core.now);
        self.settle();
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Time> {
        let next = self.core.schedule.next();
        next.map(|at| at.min(self.core.stall.pulse()))
    }

    /// Returns the id of the last requested snapshot. A command is durable once that is persisted.
    pub fn last_persist(&self) -> PersistId {
        self.core.disk.last()
    }

    /// Advances the clock, and enters TILT if this process was stalled.
    pub(crate) fn enter(&mut self, now: Time) {
        self.core.now = self.core.now.max(now);
        let deadline = self.poll_timeout();
        let trigger = self.core.timing.tilt_trigger;
        if !self.core.stall.called(self.core.now, deadline, trigger) {
            return;
        }
        let up = self.core.links.values().filter(|link| link.is_up());
        let silent: BTreeSet<LinkId> = up.map(|link| link.id).collect();
        let down_after = self.masters.values().map(|it| it.settings.down_after).max();
        let span = down_after
            .unwrap_or_default()
            .min(self.core.timing.tilt_period);
        let until = self.core.now + span;
        self.core.stall.enter_tilt(until, silent);
        self.core.touch(Key::Tilt);
        let payload = "#tilt mode entered".to_owned();
        self.core.event(Event::new("+tilt", payload, None));
    }

    /// Sweeps the touched keys until none is left, then requests a snapshot if one is needed.
    pub(crate) fn settle(&mut self) {
        let mut sweeps = 0;
        while let Some(key) = self.core.schedule.pop_touched() {
            sweeps += 1;
            assert!(sweeps < SWEEPS_MAX, "endless sweep at {key:?}");
            let next = self.sweep(&key);
            let now = self.core.now;
            assert!(
                next.is_none_or(|at| at > now),
                "{key:?} is due after its sweep"
            );
            self.core.schedule.set(key, next);
        }
        self.rejoin();
        if let Some(id) = self.core.disk.take(self.core.now) {
            let snapshot = Box::new(self.snapshot());
            self.core.out.push(Effect::Persist { id, snapshot });
        }
    }

    fn sweep(&mut self, key: &Key) -> Option<Time> {
        match key {
            Key::Link(id) => self.core.sweep_link(*id),
            Key::Node(id, who) => self.masters.get_mut(id)?.sweep_node(&mut self.core, who),
            Key::Master(id) => self.masters.get_mut(id)?.sweep(&mut self.core),
            Key::Disk => self.core.disk.sweep(self.core.now),
            Key::Tilt => self.sweep_tilt(),
        }
    }

    fn sweep_tilt(&mut self) -> Option<Time> {
        if self.core.stall.leave_tilt(self.core.now) {
            let payload = "#tilt mode exited".to_owned();
            self.core.event(Event::new("-tilt", payload, None));
            for master in self.masters.values() {
                self.core.touch(Key::Master(master.id));
                for who in master.instances() {
                    self.core.touch(Key::Node(master.id, who));
                }
            }
        }
        self.core.stall.tilt_until()
    }

    fn connected(&mut self, id: LinkId, channel: Channel, local_ip: String) {
        if let Some(link) = self.core.links.get_mut(&id) {
            link.connected(self.core.now, channel, local_ip);
            if channel == Channel::Command {
                self.keep_answering_address(id);
                self.core.check_new_connection(id);
            }
            self.core.touch(Key::Link(id));
            self.core.touch_users(id);
        }
    }

    fn disconnected(&mut self, id: LinkId, channel: Channel, reason: DisconnectReason) {
        let awake = self.core.awake();
        if let Some(link) = self.core.links.get_mut(&id) {
            link.lost(awake, channel, reason);
            self.core.hosts.remove_aliases(&link.addr);
            self.core.stall.note_activity(id);
            self.core.touch(Key::Tilt);
            self.core.touch(Key::Link(id));
            self.core.touch_users(id);
        }
    }

    fn replied(&mut self, id: LinkId, command: CommandId, reply: Reply) {
        let Some(link) = self.core.links.get_mut(&id) else {
            return;
        };
        let Some(purpose) = link.pending.remove(&command) else {
            return;
        };
        match reply {
            Reply::Ping(reply) => self.pinged(id, command, reply),
            Reply::Info(info) => {
                if let Some((user, info)) = self.server_behind(id).zip(info)
                    && let Some(master) = self.masters.get_mut(&user.0)
                {
                    master.handle_checked_info(&mut self.core, &user.1, command, info);
                }
            }
            Reply::Published(accepted) => {
                if let (Purpose::Publish(master), false) = (purpose, accepted) {
                    self.publish_again(id, master);
                }
            }
            Reply::MasterDown(opinion) => {
                if let Purpose::Ask(question) = purpose
                    && let Some(master) = self.masters.get_mut(&question.master)
                {
                    master.handle_answer(&mut self.core, id, command, question, opinion);
                }
            }
            Reply::Reconfigured(result) => {
                // INFO shows the result: some of the commands may fail harmlessly.
                if let Some((id, who)) = self.server_behind(id)
                    && let Some(master) = self.masters.get_mut(&id)
                {
                    master.reconfigured(&mut self.core, &who, (purpose, command), result);
                }
            }
            Reply::OrderProbed(answer) => {
                if let Some((id, who)) = self.server_behind(id)
                    && let Some(master) = self.masters.get_mut(&id)
                    && let Some(server) = master.server_mut(&who)
                    && server.orders.note_probe(answer)
                {
                    self.core.touch(Key::Master(id));
                }
            }
            Reply::ScriptKilled => {}
            Reply::WriteProbed(probe) => {
                link.write_probed();
                self.core.touch(Key::Link(id));
                if let Some((master, Who::Master)) = self.server_behind(id)
                    && let Some(master) = self.masters.get_mut(&master)
                {
                    master.note_probe(&mut self.core, probe);
                }
            }
        }
        // A reply may unblock a command that waited for it, or for room on the link.
        if let Some(user) = self.server_behind(id) {
            self.core.touch(Key::Node(user.0, user.1));
        }
    }

    /// Returns the instance that uses a link, if it is a master or a replica.
    fn server_behind(&self, id: LinkId) -> Option<User> {
        let user = self.core.link(id)?.users.first()?;
        match user.1 {
            Who::Master | Who::Replica(_) => Some(user.clone()),
            Who::Peer(_) => None,
        }
    }

    fn pinged(&mut self, id: LinkId, command: CommandId, reply: PingReply) {
        let awake = self.core.awake();
        let Some(link) = self.core.links.get_mut(&id) else {
            return;
        };
        let down = link.down.clone();
        if link.pinged(awake, command, reply) {
            for (master, who) in down {
                self.core.touch(Key::Node(master, who));
            }
        }
        self.core.stall.note_activity(id);
        if self.core.stall.is_tilt() {
            self.core.touch(Key::Tilt);
        }
        self.core.touch(Key::Link(id));
        let Some(user) = self.server_behind(id) else {
            return;
        };
        let Some(master) = self.masters.get_mut(&user.0) else {
            return;
        };
        if user.1 == Who::Master {
            master.writes.note_ping(awake, reply);
        }
        let Some(server) = master.server_mut(&user.1) else {
            return;
        };
        if reply == PingReply::Pong {
            server.rebooted = None;
        }
        let down = server.node.s_down.is_some();
        if reply == PingReply::Busy && down && !server.script_kill_sent {
            let sent = self.core.send(id, Purpose::ScriptKill, Command::ScriptKill);
            server.script_kill_sent = sent.is_some();
        }
    }

    /// Schedules a retry of a hello that was refused.
    fn publish_again(&mut self, link: LinkId, id: MasterId) {
        let users = self.core.link(link).map(|link| link.users.clone());
        let timing = &self.core.timing;
        let user = users
            .into_iter()
            .flatten()
            .find(|(master, _)| *master == id);
        if let Some((_, who)) = user
            && let Some(master) = self.masters.get_mut(&id)
            && let Some(node) = master.node_mut(&who)
        {
            node.publish_no_later(self.core.now + timing.publish_retry());
            self.core.touch(Key::Node(id, who));
        }
    }

    fn handle_question(
        &mut self,
        request: RequestId,
        addr: &Addr,
        epoch: Epoch,
        candidate: Option<SentinelId>,
    ) {
        let same = |master: &&Master| self.core.hosts.same(master.addr(), addr);
        let known = self.masters.values().find(same);
        let Some(id) = known.map(|master| master.id) else {
            // The name may be resolved by the next question.
            self.core.resolve(addr.host());
            let opinion = Opinion {
                down: false,
                leader: None,
                leader_epoch: Epoch::ZERO,
                configuration: None,
            };
            return self.core.answer(request, Some(opinion));
        };
        // An implausible epoch gets no vote, but the down state is still reported.
        let candidate = candidate.filter(|_| is_plausible(epoch, self.core.current_epoch));
        // The answer must reflect the current time, not the last deadline.
        self.core.touch(Key::Node(id, Who::Master));
        self.settle();
        if let Some(master) = self.masters.get_mut(&id) {
            master.handle_question(&mut self.core, request, epoch, candidate);
        }
    }

    fn persisted(&mut self, id: PersistId, ok: bool) {
        let refused = self.core.disk.refuses();
        for PendingVote {
            master,
            request,
            mut opinion,
            ..
        } in self.core.disk.persisted(self.core.now, id, ok)
        {
            // The master may have recovered during the disk write.
            let master = self.masters.get(&master);
            opinion.down = master.is_some_and(|it| it.reports_down(&self.core));
            self.core.answer(request, ok.then_some(opinion));
        }
        self.core.touch(Key::Disk);
        let refuses = self.core.disk.refuses();
        let changed = refused != refuses;
        if changed {
            let (name, payload) = match refuses {
                true => ("+disk-refused", "#no votes until the state can be saved"),
                false => ("-disk-refused", "#the state is saved again"),
            };
            self.core.event(Event::new(name, payload.to_owned(), None));
        }
        for master in self.masters.values_mut() {
            if ok && master.votes.durable_with() == id {
                master.prolong_vote(&self.core);
            }
            if changed || master.votes.durable_with() == id || master.failover().is_some() {
                self.core.touch(Key::Master(master.id));
            }
        }
    }
}
