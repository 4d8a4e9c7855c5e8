//! Lets periodic tasks share their wake-ups (`docs/design/0043-idle-cost.md`).
//!
//! Waking a process costs more than most periodic checks. So they run at multiples of their
//! periods, which also coincide among hosts with synchronised clocks. The wall clock is read only
//! to choose the origin, so a wrong or changed clock delays nothing.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use codis_core::time::Time;
use tokio::time::{Instant, Sleep, sleep_until};

/// A multiple of all periods that processes have in common.
const CYCLE: Duration = Duration::from_secs(2);

/// Returns a recent instant from which a clock must count for [`Time::next_beat`] to agree with
/// other processes.
pub fn origin() -> Instant {
    let wall = Time::from_origin(UNIX_EPOCH.elapsed().unwrap_or_default());
    let (now, past) = (Instant::now(), CYCLE - wall.next_beat(CYCLE).since(wall));
    now.checked_sub(past).unwrap_or(now)
}

/// Returns the first beat after `at`, which is at most `period` later.
pub fn after(at: Instant, period: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(origin);
    let time = Time::from_origin(at.duration_since(*ORIGIN));
    at + time.next_beat(period).since(time)
}

/// Waits for the next beat. That may be immediate, so do not use it to let time pass.
pub fn next(period: Duration) -> Sleep {
    sleep_until(after(Instant::now(), period))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_begin_at_different_times_share_their_beats() {
        let (second, millis) = (Duration::from_secs(1), Duration::from_millis);
        let beat = after(origin() + CYCLE * 2, second);
        assert_eq!(after(beat, second), beat + second);
        assert_eq!(after(beat + millis(333), second), beat + second);
        assert_eq!(after(beat + millis(800), millis(250)), beat + second);
    }
}
