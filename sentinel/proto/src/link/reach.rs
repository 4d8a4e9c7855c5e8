//! Distinguishes a lost host from a busy server by the acknowledgements of its kernel
//! (`docs/design/0031-lost-hosts-and-size.md`). Times are real, because TCP keeps running while
//! this process is stalled.

use super::{Channel, Conn, Duration, Effect, Link, Outbox, Time};
use crate::input::TcpAcks;

/// The connections that carry probes.
const PROBED: [Channel; 2] = [Channel::Command, Channel::PubSub];
/// Probes begin when a PING has taken this much longer than usual.
const PING_LATE: Duration = Duration::from_millis(25);
/// TCP sends no new segment after its first timeout, at 200 ms, so the probes must precede that.
const PROBE_PERIOD: Duration = Duration::from_millis(20);
/// The fewest segments without an acknowledgement that packet loss does not explain.
const SEGMENTS_MIN: u32 = 6;

/// What is known about the host of a link.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    /// `unreachable-after-milliseconds`; zero disables the check.
    span: Duration,
    next_probe: Time,
    series: Option<Series>,
    /// When the host was found unreachable, until it answers.
    lost_at: Option<Time>,
}

/// Probes of which none has been acknowledged.
#[derive(Debug)]
struct Series {
    since: Time,
    conns: [Evidence; PROBED.len()],
}

#[derive(Debug, Default)]
struct Evidence {
    /// When the outstanding report was requested.
    asked_at: Option<Time>,
    /// Nothing was acknowledged before this time.
    silent_until: Time,
    /// The highest count, since a retransmission merges segments.
    unacked: u32,
    timeouts: u32,
}

impl Series {
    fn proves_loss(&self, span: Duration) -> bool {
        let is_silent = |it: &Evidence| it.unacked > 0 && it.silent_until >= self.since + span;
        let segments = self.conns.iter().map(|it| it.unacked + it.timeouts);
        self.conns.iter().all(is_silent) && segments.sum::<u32>() >= SEGMENTS_MIN
    }
}

impl Reach {
    /// Sets the time without acknowledgements that makes the host unreachable. Returns true if it
    /// has changed.
    pub(crate) fn set_span(&mut self, span: Duration) -> bool {
        let is_changed = self.span != span;
        if is_changed {
            (self.span, self.series) = (span, None);
        }
        is_changed
    }

    /// Returns when the host was found unreachable, unless it has answered since.
    pub(crate) const fn lost_at(&self) -> Option<Time> {
        self.lost_at
    }

    /// Records a sign of life.
    pub(crate) const fn note_answer(&mut self) {
        (self.series, self.lost_at) = (None, None);
    }

    /// Records that a connection has ended without an answer, and with it its evidence.
    pub(super) fn note_timeout(&mut self, channel: Channel) {
        self.series.take_if(|_| PROBED.contains(&channel));
    }

    /// Records the state of a probed connection.
    pub(crate) fn note_acks(&mut self, now: Time, channel: Channel, acks: TcpAcks) {
        let index = PROBED.iter().position(|it| *it == channel);
        let Some((series, index)) = self.series.as_mut().zip(index) else {
            return;
        };
        if now.before(acks.since_last) >= series.since {
            self.series = None;
            self.next_probe = now + self.span / 4;
        } else if let Some(asked_at) = series.conns[index].asked_at.take() {
            let conn = &mut series.conns[index];
            conn.silent_until = asked_at;
            conn.unacked = conn.unacked.max(acks.unacked);
            conn.timeouts = acks.timeouts.into();
        }
    }

    /// Returns until when the connections must stay open for the current series.
    pub(super) fn needs_connections_until(&self) -> Time {
        let series = self.series.as_ref();
        series.map_or(Time::ZERO, |it| it.since + 2 * self.span)
    }
}

impl Link {
    /// Closes the connections if the host is unreachable. Returns true in that case.
    pub(super) fn close_if_unreachable(
        &mut self,
        now: Time,
        awake: Time,
        out: &mut Outbox,
    ) -> bool {
        let span = self.reach.span + 2 * self.ping.latency.round_trip();
        let series = self.reach.series.as_ref();
        let is_lost = series.is_some_and(|it| it.proves_loss(span));
        if is_lost {
            self.reject(awake, out);
            self.reach.lost_at = Some(now);
        }
        is_lost
    }

    /// Probes the host while a PING is late. Returns when the next probe is due.
    pub(super) fn probe_host_if_due(
        &mut self,
        now: Time,
        stalled: Duration,
        out: &mut Outbox,
    ) -> Option<Time> {
        let is_up = |it| self.conn(it).is_some_and(Conn::is_up);
        if self.reach.span.is_zero() || !PROBED.into_iter().all(is_up) {
            return None;
        }
        let sent = self.ping.in_flight.and(self.ping.sent)?;
        let late_at = sent + stalled + PING_LATE + 2 * self.ping.latency.round_trip();
        let due = late_at.max(self.reach.next_probe);
        if now < due {
            return Some(due);
        }
        let series = self.reach.series.get_or_insert_with(|| Series {
            since: now,
            conns: Default::default(),
        });
        for (conn, channel) in series.conns.iter_mut().zip(PROBED) {
            if conn.asked_at.is_none() {
                conn.asked_at = Some(now);
                let link = self.id;
                out.push(Effect::ProbeHost { link, channel });
            }
        }
        self.reach.next_probe = now + PROBE_PERIOD;
        Some(self.reach.next_probe)
    }
}
