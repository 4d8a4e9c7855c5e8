//! The write probe: a no-op write, sent on a separate connection.
//!
//! A blocked write delays all later commands on its connection. On the PING connection, even a
//! check that is configured only to report would make the master look dead.

use super::{Channel, Command, CommandId, Conn, Duration, Effect, Link, Outbox, Purpose, Time};

/// Write probes per down-after.
const PROBES_IN_DOWN_AFTER: u32 = 4;
/// The longest time between two write probes.
const PROBE_PERIOD_MAX: Duration = Duration::from_secs(1);
/// A write counts as hanging if a PING reply arrives this long after the write was sent.
const HANG_MIN: Duration = Duration::from_secs(1);

/// The write probe of a link, in awake time.
#[derive(Debug)]
pub(super) struct Probe {
    pub(super) conn: Conn,
    /// The probe in flight, and when it was sent.
    in_flight: Option<(CommandId, Time)>,
    sent: Option<Time>,
    /// When the first unanswered probe was sent, possibly on an earlier connection.
    silent_since: Option<Time>,
    /// A hang that has lasted for down-after counts until then, while the next connection tests it.
    proven_until: Time,
}

impl Link {
    /// Enables or disables the write probe.
    pub(crate) fn watch_writes(&mut self, on: bool, awake: Time, out: &mut Outbox) {
        match (on, &self.probe) {
            (true, None) => {
                self.probe = Some(Probe {
                    conn: Conn::new(),
                    in_flight: None,
                    sent: None,
                    silent_since: None,
                    proven_until: Time::ZERO,
                });
            }
            (false, Some(_)) => {
                self.drop_conn(awake, Channel::Probe, out);
                self.probe = None;
            }
            (true, Some(_)) | (false, None) => {}
        }
    }

    /// Records that the probe connection has closed. If it timed out, `silent_since` is kept.
    pub(super) fn lost_probe(&mut self, awake: Time, for_silence: bool) {
        let has_lasted = |since| awake.since(since) >= self.pace.patience;
        let is_proven = self.writes_hang_since().is_some_and(has_lasted);
        self.pending
            .retain(|_, purpose| *purpose != Purpose::WriteProbe);
        if let Some(probe) = &mut self.probe {
            if probe.in_flight.take().is_some() && is_proven {
                probe.proven_until = awake + self.pace.patience / 2;
            }
            probe.sent = None;
            probe.silent_since = probe.silent_since.filter(|_| for_silence);
        }
    }

    /// Clears the hang when PING fails too: the whole server is unresponsive, not only its writes.
    pub(super) fn forget_hang(&mut self) {
        if let Some(probe) = &mut self.probe {
            probe.silent_since = None;
        }
    }

    pub(crate) fn write_probed(&mut self) {
        if let Some(probe) = &mut self.probe {
            (probe.in_flight, probe.silent_since) = (None, None);
        }
    }

    /// Returns when the probe in flight times out.
    pub(super) fn probe_silent_at(&self, stalled: Duration) -> Option<Time> {
        let (_, sent) = self.probe.as_ref()?.in_flight?;
        Some(sent + self.pace.patience / 2 + stalled)
    }

    /// Returns since when writes hang although PING is answered. A hang that lasts for down-after
    /// has been seen on two connections.
    pub(crate) fn writes_hang_since(&self) -> Option<Time> {
        let probe = self.probe.as_ref()?;
        let since = probe.silent_since?;
        if since + self.pace.patience < probe.proven_until && self.ping.proof? < probe.proven_until
        {
            return Some(since);
        }
        let (_, sent) = probe.in_flight?;
        // The current connection may be new, so its own probe must be overdue too.
        let margin = HANG_MIN.min(self.pace.patience / PROBES_IN_DOWN_AFTER);
        let answers = self.ping.proof.is_some_and(|at| at >= sent + margin);
        answers.then_some(since)
    }

    /// Sends a write probe if one is due. Returns when the next one is due, in awake time.
    pub(super) fn probe_if_due(
        &mut self,
        awake: Time,
        stalled: Duration,
        out: &mut Outbox,
    ) -> Option<Time> {
        let period = (self.pace.patience / PROBES_IN_DOWN_AFTER).min(PROBE_PERIOD_MAX);
        let due = self
            .probe
            .as_ref()?
            .sent
            .map(|sent| self.next_beat(sent, stalled, period));
        let probe = self.probe.as_mut()?;
        if !probe.conn.is_up() || probe.in_flight.is_some() {
            return None;
        }
        if due.is_some_and(|at| awake < at) {
            return due;
        }
        out.commands += 1;
        let id = CommandId(out.commands);
        probe.sent = Some(awake);
        probe.in_flight = Some((id, awake));
        probe.silent_since.get_or_insert(awake);
        self.pending.insert(id, Purpose::WriteProbe);
        out.push(Effect::Send {
            link: self.id,
            id,
            command: Command::WriteProbe,
        });
        None
    }
}
