//! What PINGs show about a server's distance and its stalls.

use std::time::Duration;

use codis_core::time::Time;

/// A reply that takes this much longer than a round trip was delayed by a stall.
const STALL_MIN: Duration = Duration::from_millis(50);
/// Longer round trips are not allowed for.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// A replica may need this many times as long for a command as its master.
const REPLICA_SLOWDOWN: u32 = 2;

/// All times are awake time.
#[derive(Debug, Default)]
pub(crate) struct Latency {
    recent: [Option<Duration>; 4],
    replicas_busy_until: Time,
}

impl Latency {
    /// Records a reply that took `waited`, and arrived `silence` after the previous one.
    pub(super) fn record(&mut self, now: Time, waited: Duration, silence: Duration) {
        if self.recent[0].is_some() && waited > self.round_trip() + STALL_MIN {
            // The stall may have begun before the PING was sent.
            let until = now + silence * REPLICA_SLOWDOWN;
            self.replicas_busy_until = self.replicas_busy_until.max(until);
        }
        self.recent.rotate_right(1);
        self.recent[0] = Some(waited);
    }

    /// Returns the shortest of the last round trips.
    pub(crate) fn round_trip(&self) -> Duration {
        let shortest = self.recent.iter().flatten().min();
        shortest.map_or(Duration::ZERO, |it| ROUND_TRIP_MAX.min(*it))
    }

    /// Returns until when its replicas may be running the command that last stalled it.
    pub(crate) const fn replicas_busy_until(&self) -> Time {
        self.replicas_busy_until
    }
}
