//! The PING that checks whether a server is alive.

use super::{Command, CommandId, Duration, Link, Outbox, Purpose, Time, latency};
use crate::input::PingReply;
use crate::schedule::Who;

/// PING state. All times are awake time.
#[derive(Default, Debug)]
pub(crate) struct Ping {
    pub(super) in_flight: Option<CommandId>,
    pub(super) sent: Option<Time>,
    /// When the oldest PING without an acceptable reply was sent.
    pub(crate) waiting_since: Option<Time>,
    /// When the last acceptable reply arrived.
    pub(crate) proof: Option<Time>,
    /// When the last reply of any kind arrived.
    pub(crate) replied: Option<Time>,
    /// True if the last reply was an authentication error.
    pub(super) denied: bool,
    pub(crate) latency: latency::Latency,
}

impl Link {
    /// Records a PING reply. Returns true if the reply proves that the server is alive.
    pub(crate) fn pinged(&mut self, awake: Time, command: CommandId, reply: PingReply) -> bool {
        if self.ping.in_flight == Some(command) {
            self.ping.in_flight = None;
        }
        self.ping.replied = Some(awake);
        self.reach.note_answer();
        self.ping.denied = reply == PingReply::NoAuth;
        let alive = match reply {
            PingReply::Pong | PingReply::Loading | PingReply::MasterDown => {
                self.identity.is_trusted()
            }
            PingReply::Busy | PingReply::Misconf | PingReply::NoAuth | PingReply::Other => false,
        };
        if alive {
            let silence = self.ping.proof.replace(awake).map(|at| awake.since(at));
            let waited = self.ping.waiting_since.map(|at| awake.since(at));
            // A longer silence was an outage.
            if let Some(waited) = waited.filter(|it| *it < self.pace.patience) {
                self.ping
                    .latency
                    .record(awake, waited, silence.unwrap_or(waited));
            }
            self.ping.waiting_since = None;
            self.refusals = None;
        }
        alive
    }

    /// Sends a PING if one is due. Returns when the next one is due, in awake time.
    pub(super) fn ping_if_due(
        &mut self,
        awake: Time,
        stalled: Duration,
        out: &mut Outbox,
    ) -> Option<Time> {
        if !self.is_up() || self.ping.in_flight.is_some() {
            return None;
        }
        let period = match self.users.first() {
            Some((_, Who::Replica(_))) => self.pace.replica_ping_period,
            _ => self.pace.ping_period,
        };
        let due = self
            .ping
            .sent
            .map(|sent| self.next_beat(sent, stalled, period));
        if due.is_some_and(|at| awake < at) {
            return due;
        }
        self.ping.sent = Some(awake);
        self.ping.in_flight = self.send(out, Purpose::Ping, Command::Ping);
        if self.ping.in_flight.is_some() {
            self.ping.waiting_since.get_or_insert(awake);
            return None;
        }
        Some(awake + self.pace.ping_period)
    }
}
