//! A long run without faults, under a load that is ordinary but hard on replication.

use std::time::Duration;

use super::Burst::{ExpiringKeys, LargeValue, Rewrite, SlowRead, SlowWrite};
use super::Condition::Replaced;
use super::Step::{Expect, Forbid, Inject, Load, MeasureRedundancy, PauseUntil};
use super::named::secs;
use super::redundancy::{SHIPPED_DOWN_AFTER, without_errors};
use super::{Event, Fault, Script};

/// What `soak` does, in one line.
pub const SOAK_ABOUT: &str =
    "no faults: slow commands, large values, AOF rewrites, expiring keys and switchovers";

/// The script that runs for `duration`. Each minute loads the next group.
pub fn soak(duration: Duration) -> Script {
    let mut steps = vec![MeasureRedundancy, Forbid(Event::Alarm)];
    for minute in 0..duration.as_secs().div_ceil(60) {
        let group = (minute % 3 + 1) as u32;
        let slow = SHIPPED_DOWN_AFTER / 10 * (5 - minute % 5) as u32;
        let load = |burst| Load(group, burst);
        let last = match minute % 2 {
            0 => vec![load(SlowRead(slow))],
            _ => vec![
                Inject(Fault::Switchover(group)),
                Expect(Replaced(group), secs(15)),
            ],
        };
        for (second, actions) in [
            (0, vec![load(ExpiringKeys), load(LargeValue)]),
            (10, vec![load(SlowWrite(slow))]),
            (25, vec![load(Rewrite), load(LargeValue)]),
            (40, last),
        ] {
            let due = secs(minute * 60 + second);
            if due < duration {
                steps.push(PauseUntil(due));
                steps.extend(actions);
            }
        }
    }
    steps.push(PauseUntil(duration));
    Script {
        has_readers: true,
        pause: Some(Duration::from_millis(250)),
        adjust: |it| (it.down_after, it.disk_bytes) = (SHIPPED_DOWN_AFTER, 512 << 20),
        ..without_errors("soak", SOAK_ABOUT, &steps)
    }
}
