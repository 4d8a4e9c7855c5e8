//! Decides how much a link may have in flight, and whose request goes next
//! (`docs/design/0047-turns-at-a-busy-server.md`).
//!
//! This module has no I/O and reads no clock. Times are microseconds. [`costs`] predicts what a
//! request costs, [`window`] limits the sum of those in flight, and [`turns`] orders the others,
//! within an [`allowance`]. For a master that syncs, [`batches`] decides when a link sends, and
//! [`spread`] how many links there are.

mod allowance;
mod batches;
mod costs;
mod spread;
#[cfg(test)]
mod tests;
mod turns;
mod window;

pub(crate) use self::batches::{Batches, Plan, Writes};
use self::costs::{Cost, Costs, Subject};
pub(crate) use self::costs::{Estimate, next_word};
pub(crate) use self::spread::{Load, Spread, WIDTH_MAX};
pub(crate) use self::turns::Turns;
use self::window::Window;
use super::retry;

/// Asks a server for its clock. Two of them around a request show its execution time.
pub(super) const CLOCK: &[u8] = b"*1\r\n$4\r\nTIME\r\n";

/// The execution time that may be in flight while pinned requests pass the window. It is below any
/// useful down-after.
const RUSH_MICROS: u64 = 500_000;
/// The bytes of requests that may be in flight then. A server reads 16 KB of a connection before it
/// serves the next one, so a write behind more slow requests would be overtaken anyway.
const RUSH_BYTES: u64 = 12 * 1024;

/// What an expected reply means for the window.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Charge {
    /// Nothing: it is a mark, a part of a transaction, or a request of the proxy itself.
    Free,
    /// It answers a client's request, which occupies `cost` of the window.
    Request { estimate: Estimate, cost: Cost },
    /// It answers the [`CLOCK`] before a request.
    Start,
    /// It answers the [`CLOCK`] behind that request.
    Stop,
}

/// The window of one connection, and what it has learnt about its requests.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    pub costs: Costs,
    pub window: Window,
    pub batches: Batches,
    /// The expected execution time of all requests in flight. The window counts less of slow ones.
    work: u64,
    /// The server's clock before the request that is being timed.
    started: Option<u64>,
    /// That request and its session, once it is answered.
    timed: Option<(Subject, u64)>,
}

impl Flow {
    /// Starts a new link, whose round trip is at most `handshake`, and `distance` by the kernel.
    /// The costs stay.
    pub(crate) fn restart(&mut self, handshake: u64, distance: u64, now: u64) {
        self.window = Window::new(handshake, distance, now);
        (self.work, self.started, self.timed) = (0, None, None);
        self.costs.set_has_clock(true);
    }

    /// Returns true if the window has room for a request.
    #[inline]
    pub(crate) const fn admits(&self, estimate: Estimate) -> bool {
        self.window.admits(estimate.cost)
    }

    /// Returns true if a pinned request may be sent although the window is full. `unanswered` is
    /// the size of the requests in flight.
    pub(crate) const fn admits_rush(&self, estimate: Estimate, unanswered: u64) -> bool {
        let has_room = self.work < RUSH_MICROS && unanswered < RUSH_BYTES;
        (estimate.cost.micros == 0 || has_room) && self.window.has_bytes_for_rush()
    }

    /// Returns true if the next request is to be sent between two [`CLOCK`]s.
    #[inline]
    pub(crate) fn start_timing(&mut self, estimate: Estimate, now: u64) -> bool {
        estimate.cost.micros > 0
            && (self.window.is_busy() || estimate.is_slow())
            && self
                .costs
                .start_timing(estimate, self.window.is_late(), now)
    }

    /// Records a client's request that is sent now.
    #[inline]
    pub(crate) fn launch(&mut self, estimate: Estimate) -> Charge {
        self.work += u64::from(estimate.cost.micros);
        let cost = self.window.launch(estimate.cost, estimate.is_steady);
        Charge::Request { estimate, cost }
    }

    /// Describes a link that has just sent `writes`, if its master syncs.
    #[inline]
    pub(crate) fn load(&self, unanswered: usize, writes: Writes) -> Option<Load> {
        Some(Load {
            sync: self.batches.sync()?,
            bytes: unanswered,
            work: self.work,
            has_writes: !writes.is_empty(),
            has_several_writers: self.batches.has_several_writers(),
        })
    }

    /// Handles the next reply. `raw` is its request, or empty if that was abandoned.
    #[inline]
    pub(crate) fn handle_reply(
        &mut self,
        charge: Charge,
        session: impl FnOnce() -> u64,
        raw: &[u8],
        reply: &[u8],
        now: u64,
    ) {
        match charge {
            Charge::Free => {}
            Charge::Request { estimate, cost } => {
                let actual = Cost {
                    bytes: Cost::bytes_of(raw.len(), reply.len()),
                    ..estimate.cost
                };
                self.work -= u64::from(estimate.cost.micros);
                self.window.handle_reply(cost, actual, now);
                self.costs.handle_size(estimate, raw, reply.len(), now);
                if self.started.is_some() {
                    self.timed = Some((Subject::new(estimate, raw), session()));
                }
            }
            Charge::Start => {
                self.started = micros_in(reply);
                self.costs.set_has_clock(!retry::is_unsupported(reply));
            }
            Charge::Stop => {
                let clocks = self.started.take().zip(micros_in(reply));
                // The server's clock may have stepped back.
                let took = clocks.and_then(|(started, stopped)| stopped.checked_sub(started));
                if let Some(((subject, session), took)) = self.timed.take().zip(took) {
                    self.costs.handle_time(subject, session, took, now);
                }
            }
        }
    }
}

/// Returns the time in a reply to [`CLOCK`].
fn micros_in(reply: &[u8]) -> Option<u64> {
    let mut lines = std::str::from_utf8(reply)
        .ok()?
        .strip_prefix("*2\r\n")?
        .lines();
    let mut number = || lines.nth(1)?.parse::<u64>().ok();
    number()?.checked_mul(1_000_000)?.checked_add(number()?)
}
