//! Limits what one link has in flight: execution time, bytes, and requests.
//!
//! The limits of bytes and requests follow *rounds*. A round begins with a write, and ends when all
//! that was in flight then has been answered.

use super::costs::{Cost, REQUEST_NANOS};

/// The execution time that may be in flight to a server nearby.
const WORK_MICROS: u64 = 10_000;
/// A server answers a batch at once, and then idles for a round trip. This many round trips of
/// further work keep that loss small.
const WORK_ROUND_TRIPS: u64 = 8;
/// A request that takes this long is not joined by another slow one.
const ALONE_MICROS: u32 = 100_000;
/// With this much execution time in flight, some requests are timed.
const BUSY_MICROS: u64 = 1_000;
/// How long the bytes in flight may occupy the link, besides two round trips.
const TRANSFER_MICROS: u64 = 20_000;
/// The bytes that may always be in flight, and those for each microsecond of the round trip.
const BYTES_MIN: u64 = 256 * 1024;
const BYTES_PER_MICRO: u64 = 50;
/// The requests that may always be in flight, and the round trip that allows one more.
const REQUESTS_MIN: u64 = 64;
const MICROS_PER_REQUEST: u64 = 4;
/// The most requests of varying cost in flight nearby. A command that was fast may be slow next.
const VARYING_MAX: u64 = 192;
/// Of a steady command, this many times more may be in flight.
const STEADY_FACTOR: u32 = 8;
/// The nanoseconds that a byte is assumed to take on a new link.
const BYTE_NANOS_FIRST: u64 = 4;
/// A limit is at most this multiple of what a recent round has used.
const GROWTH: u64 = 4;
/// Pinned requests may exceed the limit of bytes by this factor.
const RUSH_FACTOR: u64 = 8;
/// A limit that no round has needed for this long ends.
const LIMIT_LASTS: u64 = 1_000_000;
/// The round trip is the least sample of this period and the one before.
const ROUND_TRIP_PERIOD: u64 = 5_000_000;
/// A longer round trip widens the window no further, since it may come from a busy server.
const ROUND_TRIP_MAX: u64 = 50_000;

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    micros: u64,
    bytes: u64,
    requests: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Round {
    began: u64,
    requests: u64,
    /// Those that are not answered yet. Without any, no round is in progress.
    open: u64,
    /// The size of the answered ones and their replies.
    bytes: u64,
    /// Their expected execution time.
    micros: u64,
}

/// The highest recent value.
#[derive(Clone, Copy, Debug, Default)]
struct Peak {
    value: u64,
    at: u64,
}

impl Peak {
    const fn add(&mut self, value: u64, now: u64) {
        if value >= self.value || now > self.at + LIMIT_LASTS / 2 {
            *self = Self { value, at: now };
        }
    }

    const fn get(self, now: u64) -> u64 {
        if now > self.at + LIMIT_LASTS {
            0
        } else {
            self.value
        }
    }
}

/// The least recent delay of a reply.
#[derive(Clone, Copy, Debug, Default)]
struct RoundTrip {
    current: u64,
    previous: u64,
    period_began: u64,
}

impl RoundTrip {
    fn add(&mut self, sample: u64, now: u64) {
        if now > self.period_began + ROUND_TRIP_PERIOD {
            (self.previous, self.current, self.period_began) = (self.current, sample, now);
        }
        self.current = self.current.min(sample);
    }
}

/// The window of one link.
#[derive(Debug, Default)]
pub(crate) struct Window {
    in_flight: Load,
    limit: Load,
    /// The least execution time that a request of varying cost occupies.
    micros_min: u32,
    round: Round,
    bytes: Peak,
    requests: Peak,
    round_trip: RoundTrip,
    /// How long a byte has taken in the rounds that had many.
    byte_nanos: u64,
    /// The round trip to the kernel of the peer. A busy server does not lengthen it.
    distance: u64,
    /// When an idle link has sent, until its first input.
    awaited_since: Option<u64>,
    /// How long the last such input took. That includes the server's work for other links.
    lag: u64,
    /// A recent round took much longer than its estimates.
    is_late: bool,
    late_until: u64,
}

impl Window {
    pub(super) fn new(round_trip: u64, distance: u64, now: u64) -> Self {
        Self {
            round_trip: RoundTrip {
                current: round_trip,
                previous: round_trip,
                period_began: now,
            },
            distance: distance.min(round_trip),
            byte_nanos: BYTE_NANOS_FIRST,
            ..Self::default()
        }
    }

    /// Returns the delay of a reply from an idle server.
    pub(crate) fn round_trip(&self) -> u64 {
        self.round_trip.current.min(self.round_trip.previous)
    }

    /// Returns the nanoseconds that a byte occupies the link.
    #[inline]
    pub(crate) const fn byte_nanos(&self) -> u64 {
        self.byte_nanos
    }

    /// Returns true if no request of a client is in flight.
    pub(crate) const fn is_empty(&self) -> bool {
        self.in_flight.requests == 0
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.is_late
            || self.in_flight.micros >= BUSY_MICROS
            || self.in_flight.requests >= REQUESTS_MIN
    }

    pub(super) const fn is_late(&self) -> bool {
        self.is_late
    }

    /// Sets the limits for the write that is collected now.
    #[inline]
    pub(crate) fn begin_write(&mut self, now: u64) {
        let round_trip = self.round_trip().min(ROUND_TRIP_MAX);
        self.limit = Load {
            micros: WORK_MICROS + round_trip + WORK_ROUND_TRIPS * self.distance.min(round_trip),
            bytes: self
                .bytes
                .get(now)
                .max(BYTES_MIN + BYTES_PER_MICRO * round_trip),
            requests: self
                .requests
                .get(now)
                .max(REQUESTS_MIN + round_trip / MICROS_PER_REQUEST),
        };
        self.micros_min =
            (self.limit.micros / (VARYING_MAX + round_trip / MICROS_PER_REQUEST)) as u32;
    }

    /// An empty window admits any request, so none waits permanently.
    #[inline]
    pub(super) const fn admits(&self, cost: Cost) -> bool {
        self.in_flight.requests < self.limit.requests
            && self.in_flight.bytes < self.limit.bytes
            && (cost.micros == 0 || self.in_flight.micros < self.limit.micros)
    }

    pub(super) const fn has_bytes_for_rush(&self) -> bool {
        self.in_flight.bytes < RUSH_FACTOR * self.limit.bytes
    }

    /// Adds a request, and returns what it occupies. That is at most half of a limit, so that the
    /// link does not idle between large requests, and small ones fit beside one.
    #[inline]
    pub(super) fn launch(&mut self, mut cost: Cost, is_steady: bool) -> Cost {
        let at_most_half = |value: u32, limit: u64| u64::from(value).min(limit / 2 + 1) as u32;
        cost.bytes = at_most_half(cost.bytes, self.limit.bytes);
        if (1..ALONE_MICROS).contains(&cost.micros) {
            let least = self.micros_min / if is_steady { STEADY_FACTOR } else { 1 };
            cost.micros = at_most_half(cost.micros.max(least), self.limit.micros);
        }
        self.in_flight.micros += u64::from(cost.micros);
        self.in_flight.bytes += u64::from(cost.bytes);
        self.in_flight.requests += 1;
        cost
    }

    /// Records a write that was not empty. `was_idle` is true if no reply was expected before.
    #[inline]
    pub(crate) fn end_write(&mut self, was_idle: bool, now: u64) {
        if was_idle {
            self.awaited_since = Some(now);
        }
        if self.round.open == 0 {
            self.round = Round {
                began: now,
                requests: self.in_flight.requests,
                open: self.in_flight.requests,
                ..Round::default()
            };
        }
    }

    /// Records that bytes have arrived, before their replies are handled.
    #[inline]
    pub(crate) fn handle_input(&mut self, now: u64) {
        let Some(since) = self.awaited_since.take() else {
            return;
        };
        self.lag = now - since;
        // Our own load must not pass for distance, which would allow yet more of it.
        let is_light = self.in_flight.micros == 0 && self.in_flight.bytes < BYTES_MIN / 16;
        if is_light || self.lag < self.round_trip() {
            self.round_trip.add(self.lag, now);
        }
    }

    /// Removes the oldest request, which has occupied `cost`, and has needed `actual`.
    #[inline]
    pub(super) fn handle_reply(&mut self, cost: Cost, actual: Cost, now: u64) {
        self.in_flight.micros -= u64::from(cost.micros);
        self.in_flight.bytes -= u64::from(cost.bytes);
        self.in_flight.requests -= 1;
        if self.round.open > 0 {
            self.round.open -= 1;
            self.round.bytes += u64::from(actual.bytes);
            self.round.micros += u64::from(actual.micros);
            if self.round.open == 0 {
                self.end_round(now);
            }
        }
    }

    fn end_round(&mut self, now: u64) {
        let (round, round_trip) = (self.round, self.round_trip());
        let took = now - round.began;
        let lag = self.lag.min(ROUND_TRIP_MAX).max(round_trip);
        let (transfer, goal) = (took.saturating_sub(lag), TRANSFER_MICROS + 2 * lag);
        if transfer > goal {
            self.bytes = Peak::default();
        }
        let bytes = round.bytes.saturating_mul(goal) / transfer.max(goal / GROWTH);
        self.bytes.add(bytes, now);
        self.requests.add(round.requests * GROWTH, now);
        if round.bytes >= BYTES_MIN / 2 {
            // The other work of a round is only an estimate, so the round shows a range for the
            // price. A stall of the server at most doubles it.
            let other = round.micros * 1000 + round.requests * REQUEST_NANOS;
            let price = |micros: u64, other| (micros * 1000).saturating_sub(other) / round.bytes;
            let least = price(transfer, 2 * other).min(2 * self.byte_nanos);
            let most = price(took.saturating_sub(round_trip), other);
            self.byte_nanos = self.byte_nanos.max(least).min(most).max(1);
        }
        if took > round_trip + GROWTH * self.limit.micros {
            self.late_until = now + GROWTH * self.limit.micros;
        }
        self.is_late = now < self.late_until;
    }
}
