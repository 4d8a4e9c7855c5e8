//! Links: the connections to one process, and the PING that checks its liveness.
//!
//! A lost connection is retried immediately, then with a growing backoff, and once per PING period
//! after down-after has passed. All times used to judge the server are *awake time* (see
//! [`crate::stall`]): silence counts only while this process was able to receive
//! replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::effect::{Auth, Command, Effect};
use crate::ids::{CommandId, LinkId};
use crate::input::{Channel, DisconnectReason};
use crate::schedule::{MasterId, User, sooner};

mod dial;
mod fence;
mod identity;
mod latency;
mod outbox;
mod pace;
mod ping;
mod probe;
mod reach;
mod recheck;
mod refusals;

pub(crate) use dial::Dial;
pub(crate) use fence::{RETRY_PERIOD, Step};
pub(crate) use outbox::Outbox;
pub(crate) use pace::Pace;
pub(crate) use refusals::Refusals;

/// A connection that stayed open for longer than this does not count as refused.
const LONG_OPEN: Duration = pace::CONNECT_TIMEOUT_MIN;
/// The most commands in flight per user of a link.
const PENDING_MAX: usize = 100;

/// The reason why a command in flight was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    Ping,
    Info,
    Publish(MasterId),
    Ask(Question),
    Reconfigure,
    ReconfigureSingly,
    HandOver,
    Pause,
    ResetStats,
    OrderProbe,
    ScriptKill,
    WriteProbe,
    Fence(Step),
}

/// The context of an IS-MASTER-DOWN-BY-ADDR request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Question {
    pub(crate) master: MasterId,
    /// Identifies the master address that the request was about.
    pub(crate) era: u64,
    /// The epoch in which a vote was requested.
    pub(crate) vote: Option<Epoch>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Idle,
    Connecting,
    /// Open since `since`; `heard` is the time of the last activity.
    Up {
        since: Time,
        heard: Time,
    },
}

#[derive(Debug)]
struct Conn {
    state: State,
    attempted: Option<Time>,
}

impl Conn {
    const fn new() -> Self {
        Self {
            state: State::Idle,
            attempted: None,
        }
    }

    const fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }
}

/// The connections to one server process.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) addr: Addr,
    pub(crate) dial: Dial,
    pub(crate) auth: Auth,
    pub(crate) pace: Pace,
    /// The instances that use the link. Several masters share the link to a sentinel.
    pub(crate) users: BTreeSet<User>,
    /// The users that are S_DOWN.
    pub(crate) down: BTreeSet<User>,
    pub(crate) pending: BTreeMap<CommandId, Purpose>,
    pub(crate) ping: ping::Ping,
    pub(crate) identity: identity::Identity,
    pub(crate) fence: fence::Fence,
    /// The local address of the command connection.
    pub(crate) local_ip: String,
    /// The number of command connections opened so far.
    pub(crate) opened: u64,
    /// The number of connection attempts.
    pub(crate) attempts: u64,
    /// Connections refused since the last valid PING reply.
    pub(crate) refusals: Option<Refusals>,
    pub(crate) reach: reach::Reach,
    /// Awake time since which the command connection is down.
    down_since: Option<Time>,
    command: Conn,
    pubsub: Option<Conn>,
    /// Present while the write check is enabled for this server.
    probe: Option<probe::Probe>,
}

/// All connections that a link may have.
const CHANNELS: [Channel; 3] = [Channel::Command, Channel::PubSub, Channel::Probe];

impl Link {
    pub(crate) fn new(id: LinkId, addr: Addr, auth: Auth, pace: Pace) -> Self {
        let pubsub = match auth {
            Auth::Data { .. } => Some(Conn::new()),
            Auth::Sentinel => None,
        };
        Self {
            id,
            addr,
            dial: Dial::default(),
            auth,
            pace,
            users: BTreeSet::new(),
            down: BTreeSet::new(),
            pending: BTreeMap::new(),
            ping: ping::Ping::default(),
            identity: identity::Identity::default(),
            fence: fence::Fence::default(),
            local_ip: String::new(),
            opened: 0,
            attempts: 0,
            refusals: None,
            reach: reach::Reach::default(),
            down_since: None,
            command: Conn::new(),
            pubsub,
            probe: None,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.command.is_up()
    }

    /// Returns true unless an attempt to connect has failed, or is overdue.
    pub(crate) fn is_up_or_reopening(&self, awake: Time) -> bool {
        let is_recent = |since| awake.since(since) < pace::CONNECT_TIMEOUT_MIN;
        self.refusals.is_none() && self.down_since.is_none_or(is_recent)
    }

    /// Returns true if the command connection and the pub/sub connection, if any, are open.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_up() && self.pubsub.as_ref().is_none_or(Conn::is_up)
    }

    /// Returns true if the server rejects our credentials.
    pub(crate) fn is_denied(&self) -> bool {
        self.ping.denied
    }

    /// Returns true if `command` is still in flight.
    pub(crate) fn waits_for(&self, command: Option<CommandId>) -> bool {
        command.is_some_and(|id| self.pending.contains_key(&id))
    }

    fn has_room(&self) -> bool {
        self.is_up() && self.pending.len() < PENDING_MAX * self.users.len().max(1)
    }

    /// Sends a command, unless the link is down, full, or not yet trusted with it.
    pub(crate) fn send(
        &mut self,
        out: &mut Outbox,
        purpose: Purpose,
        command: Command,
    ) -> Option<CommandId> {
        if !self.has_room() || !self.identity.allows(&command) {
            return None;
        }
        out.commands += 1;
        let id = CommandId(out.commands);
        self.pending.insert(id, purpose);
        out.push(Effect::Send {
            link: self.id,
            id,
            command,
        });
        Some(id)
    }

    /// Records that a connection has opened.
    pub(crate) fn connected(&mut self, now: Time, channel: Channel, local_ip: String) {
        let up = State::Up {
            since: now,
            heard: now,
        };
        if self
            .conn(channel)
            .is_none_or(|it| it.state != State::Connecting)
        {
            // The attempt was abandoned before this report arrived.
            return;
        }
        self.reach.note_answer();
        if channel == Channel::Command {
            self.local_ip = local_ip;
            self.opened += 1;
            self.dial.has_answered = true;
            self.down_since = None;
            self.ping.in_flight = None;
            self.ping.sent = None;
        }
        if let Some(conn) = self.conn_mut(channel) {
            conn.state = up;
        }
    }

    /// Records that a connection has closed, and drops its commands in flight.
    pub(crate) fn lost(&mut self, awake: Time, channel: Channel, reason: DisconnectReason) {
        if self.conn(channel).is_none_or(|it| it.state == State::Idle) {
            return;
        }
        match reason {
            DisconnectReason::TimedOut | DisconnectReason::Other => {
                self.reach.note_timeout(channel)
            }
            DisconnectReason::Refused | DisconnectReason::Closed | DisconnectReason::Answered => {
                self.reach.note_answer();
            }
        }
        match channel {
            Channel::Command => {
                self.note_refusal(awake, reason);
                self.forget_hang();
                self.identity.reset();
                self.fence.reset();
                self.down_since.get_or_insert(awake);
                self.pending
                    .retain(|_, purpose| *purpose == Purpose::WriteProbe);
                self.ping.in_flight = None;
                self.ping.waiting_since.get_or_insert(awake);
            }
            Channel::PubSub => {}
            Channel::Probe => self.lost_probe(awake, reason == DisconnectReason::TimedOut),
        }
        if let Some(conn) = self.conn_mut(channel) {
            conn.state = State::Idle;
        }
    }

    fn note_refusal(&mut self, awake: Time, reason: DisconnectReason) {
        self.refusals = match reason {
            DisconnectReason::Refused => {
                let long_open = match self.command.state {
                    State::Up { since, .. } => awake.since(since) > LONG_OPEN,
                    State::Idle | State::Connecting => false,
                };
                Some(Refusals::more(self.refusals, awake, long_open))
            }
            DisconnectReason::Closed => self.refusals,
            DisconnectReason::Answered => None,
            // A process that was found dead stays dead when its host stops responding too.
            DisconnectReason::TimedOut | DisconnectReason::Other => {
                let span = self.pace.refused_after;
                let is_dead = |it: &Refusals| !span.is_zero() && it.lasted(span).is_some();
                self.refusals.filter(is_dead)
            }
        };
    }

    /// Records activity on the pub/sub connection.
    pub(crate) fn note_activity(&mut self, now: Time) {
        if let Some(Conn {
            state: State::Up { heard, .. },
            ..
        }) = &mut self.pubsub
        {
            *heard = now;
        }
    }

    /// Closes all connections, for example after a password change. The next sweep reopens them.
    pub(crate) fn close(&mut self, awake: Time, out: &mut Outbox) {
        for channel in CHANNELS {
            self.drop_conn(awake, channel, out);
            if let Some(conn) = self.conn_mut(channel) {
                conn.attempted = None;
            }
        }
    }

    /// Closes all connections to a wrong process or a lost host. They reopen at the usual pace.
    pub(crate) fn reject(&mut self, awake: Time, out: &mut Outbox) {
        for channel in CHANNELS {
            self.drop_conn(awake, channel, out);
        }
    }

    fn drop_conn(&mut self, awake: Time, channel: Channel, out: &mut Outbox) {
        if self.conn(channel).is_some_and(|it| it.state != State::Idle) {
            let link = self.id;
            out.push(Effect::Disconnect { link, channel });
            self.lost(awake, channel, DisconnectReason::TimedOut);
        }
    }

    /// Connects, disconnects and pings as due. Returns the next deadline, and whether the command
    /// connection was closed.
    pub(crate) fn sweep(
        &mut self,
        now: Time,
        stalled: Duration,
        out: &mut Outbox,
    ) -> (Option<Time>, bool) {
        if self.addr.port() == 0 {
            return (None, false);
        }
        let awake = now.before(stalled);
        let silent_at = self.silent_at(stalled, Channel::Command);
        let closed =
            self.close_if_unreachable(now, awake, out) || silent_at.is_some_and(|at| at <= now);
        for channel in CHANNELS {
            if self.silent_at(stalled, channel).is_some_and(|at| at <= now) {
                self.drop_conn(awake, channel, out);
            }
            self.open(now, stalled, channel, out);
        }
        let ping = self.ping_if_due(awake, stalled, out).map(|at| at + stalled);
        let probe = self
            .probe_if_due(awake, stalled, out)
            .map(|at| at + stalled);
        let mut next = sooner(
            sooner(ping, probe),
            self.probe_host_if_due(now, stalled, out),
        );
        for channel in CHANNELS {
            next = sooner(next, self.silent_at(stalled, channel));
            next = sooner(next, self.retry_at(stalled, channel));
        }
        (next, closed)
    }

    /// Like [`MasterId::next_beat`], in awake time.
    fn next_beat(&self, sent: Time, stalled: Duration, period: Duration) -> Time {
        let master = self.users.first().map_or(MasterId(0), |it| it.0);
        master.next_beat(sent + stalled, period).before(stalled)
    }

    fn conn(&self, channel: Channel) -> Option<&Conn> {
        match channel {
            Channel::Command => Some(&self.command),
            Channel::PubSub => self.pubsub.as_ref(),
            Channel::Probe => self.probe.as_ref().map(|it| &it.conn),
        }
    }

    fn conn_mut(&mut self, channel: Channel) -> Option<&mut Conn> {
        match channel {
            Channel::Command => Some(&mut self.command),
            Channel::PubSub => self.pubsub.as_mut(),
            Channel::Probe => self.probe.as_mut().map(|it| &mut it.conn),
        }
    }

    /// Returns when the connection times out, either while opening or for lack of replies.
    fn silent_at(&self, stalled: Duration, channel: Channel) -> Option<Time> {
        let conn = self.conn(channel)?;
        let at = match (conn.state, channel) {
            (State::Idle, _) => None,
            (State::Connecting, _) => Some(conn.attempted? + self.pace.connect_timeout()),
            (State::Up { since, .. }, Channel::Command) => {
                self.ping.in_flight?;
                let sent = self.ping.sent? + self.pace.patience / 2 + stalled;
                Some(sent.max(since + self.pace.command_age_min()))
            }
            (State::Up { since, heard }, Channel::PubSub) => {
                Some((heard + self.pace.pubsub_silence_max).max(since + self.pace.age_min))
            }
            (State::Up { .. }, Channel::Probe) => self.probe_silent_at(stalled),
        };
        at.map(|at| at.max(self.reach.needs_connections_until()))
    }

    /// Returns when a closed connection may be retried.
    fn retry_at(&self, stalled: Duration, channel: Channel) -> Option<Time> {
        let conn = self.conn(channel)?;
        let useless = channel == Channel::Probe && !self.is_up();
        let is_early = channel != Channel::Command && !self.identity.is_trusted();
        if conn.state != State::Idle || useless || is_early {
            return None;
        }
        let attempted = conn.attempted.unwrap_or(Time::ZERO);
        let gap = match (channel, self.down_since) {
            (Channel::Command, Some(since)) => {
                self.pace.retry_gap(attempted.before(stalled).since(since))
            }
            _ => self.pace.ping_period,
        };
        let decisive = self.decisive_at(stalled, channel);
        let decisive = decisive.filter(|at| *at > attempted);
        Some(decisive.map_or(attempted + gap, |at| at.min(attempted + gap)))
    }

    /// Returns the time from which one more refusal proves that the process is dead.
    fn decisive_at(&self, stalled: Duration, channel: Channel) -> Option<Time> {
        let span = self.pace.refused_after;
        let refusals = self.refusals.filter(|_| channel == Channel::Command)?;
        (!span.is_zero()).then(|| refusals.decisive_at(span) + stalled)
    }

    fn open(&mut self, now: Time, stalled: Duration, channel: Channel, out: &mut Outbox) {
        let Some(retry_at) = self.retry_at(stalled, channel) else {
            return;
        };
        let Some(conn) = self.conn_mut(channel) else {
            return;
        };
        if conn.attempted.is_some() && now < retry_at {
            return;
        }
        conn.state = State::Connecting;
        conn.attempted = Some(now);
        self.attempts += 1;
        self.dial.is_due |= channel == Channel::Command;
        out.push(Effect::Connect {
            link: self.id,
            channel,
            addr: self.addr.clone(),
            auth: self.auth.clone(),
        });
    }
}

#[cfg(test)]
mod tests;
