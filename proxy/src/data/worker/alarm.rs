//! Wakes a worker within microseconds of a time. The timers of the runtime round up to
//! milliseconds, which is longer than most syncs.

use std::io;
use std::os::fd::OwnedFd;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use crate::data::net::unsafe_io::watch;

pub(super) struct Alarm {
    timer: AsyncFd<OwnedFd>,
    /// The time for which the timer is set.
    due: Option<u64>,
}

impl Alarm {
    pub(super) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Self {
            timer: watch(timerfd_create(TimerfdClockId::Monotonic, flags)?)?,
            due: None,
        })
    }

    /// Waits until `due`, in microseconds of the worker's clock. It may return early. Cancel-safe.
    pub(super) async fn wait(&mut self, now: u64, due: Option<u64>) -> io::Result<()> {
        let Some(time) = due else {
            return std::future::pending().await;
        };
        if std::mem::replace(&mut self.due, due) != due {
            let span = |micros: u64| Timespec {
                tv_sec: (micros / 1_000_000) as _,
                tv_nsec: (micros % 1_000_000 * 1000) as _,
            };
            let setting = Itimerspec {
                it_interval: span(0),
                // Zero would stop the timer.
                it_value: span(time.saturating_sub(now).max(1)),
            };
            timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::empty(), &setting)?;
        }
        self.timer.readable().await?.clear_ready();
        self.due = None;
        Ok(())
    }
}
