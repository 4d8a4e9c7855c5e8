//! The watchdog of systemd, which restarts a process that hangs (`WatchdogSec` of its unit).

use sd_notify::NotifyState;

/// Notifies systemd twice per watchdog interval, provided that `is_alive` returns `true`. Returns
/// immediately if the unit has no watchdog.
pub async fn notify(mut is_alive: impl AsyncFnMut() -> bool) {
    let Some(limit) = sd_notify::watchdog_enabled() else {
        return;
    };
    let mut ticks = tokio::time::interval(limit / 2);
    loop {
        ticks.tick().await;
        if is_alive().await
            && let Err(error) = sd_notify::notify(&[NotifyState::Watchdog])
        {
            tracing::warn!(%error, "cannot notify the watchdog of systemd");
        }
    }
}
