//! Processes that stall or die between two effects, and clocks that jump or stop.

use std::time::Duration;

use codis_sentinel_proto::Effect;

use super::{Happening, World, log};
use crate::brain::Brain;
use crate::fault::CrashPoint;

impl World {
    /// Returns true if a process stalls before this effect. A stall after an effect begins once
    /// that effect has been executed.
    pub(super) fn stops_before(&mut self, who: usize, effect: &Effect) -> bool {
        let Some((mark, after, span)) = self.sentinels[who].stall_at else {
            return false;
        };
        if !mark.matches(effect) {
            return false;
        }
        self.sentinels[who].stall_at = None;
        log!(self, "s{} stops at an effect for {span:?}", who + 1);
        self.safety.on_pause(who, span);
        self.stall(who, span);
        !after
    }

    /// Whether the process dies around this effect: before it (`false`) or after it (`true`).
    pub(super) fn crash_due(&mut self, who: usize, effect: &Effect) -> Option<bool> {
        // A crash at a request is no different from one at the next effect.
        if matches!(effect, Effect::Request { .. }) {
            return None;
        }
        let (point, _, _) = self.sentinels[who].crash.as_mut()?;
        match point {
            CrashPoint::Now => Some(false),
            CrashPoint::Count(left) => {
                *left = left.saturating_sub(1);
                (*left == 0).then_some(true)
            }
            CrashPoint::At { mark, after } => mark.matches(effect).then_some(*after),
        }
    }

    pub(super) fn crash_as_planned(&mut self, who: usize) {
        if let Some((_, blow, down)) = self.sentinels[who].crash.take() {
            self.crash_sentinel(who, blow, down);
        }
    }

    /// Makes a clock jump. The machine under test cannot distinguish that from a stall; for a stock
    /// sentinel the wall clock jumps.
    pub(super) fn jump_clock(&mut self, who: usize, span: Duration) {
        let process = &mut self.sentinels[who];
        match &mut process.brain {
            None => {}
            Some(Brain::Stock(stock)) => stock.jump(span.as_micros() as i64),
            Some(Brain::Ours(_)) => {
                self.judgement.on_stall(who, process.clock.local(self.now));
                process.clock.jump(span);
                self.judgement.on_resume(who, process.clock.local(self.now));
                // Timers read the same clock.
                process.wake = Some(self.now);
                let wanted = self.now;
                self.queue.push(wanted, Happening::Wake { who, wanted });
            }
        }
    }

    /// The clock stands still, or a wall clock is set back.
    pub(super) fn stop_clock(&mut self, who: usize, span: Duration) {
        let process = &mut self.sentinels[who];
        match &mut process.brain {
            None => {}
            Some(Brain::Stock(stock)) => stock.jump(-(span.as_micros() as i64)),
            Some(Brain::Ours(_)) => {
                process.clock.stop(self.now, span);
                self.safety.on_pause(who, span);
            }
        }
    }
}
