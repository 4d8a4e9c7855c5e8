//! Checks every deadline of a worker.
//!
//! One periodic pass over what waits costs less than a timer for each request, and no deadline
//! needs more precision.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use codis_runtime::process;

use super::unsafe_memory;
use crate::data::backend::conn::Conn;
use crate::data::client::registry::Clients;
use crate::settings::Settings;

/// The period of sweeps while anything is in progress.
const BUSY_PERIOD: Duration = Duration::from_millis(50);
/// The period while nothing is.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// Sessions are checked this often within the shortest of their timeouts.
const CHECKS_PER_TIMEOUT: u32 = 10;
/// The longest time between two checks of all sessions.
const SESSIONS_PERIOD_MAX: Duration = Duration::from_secs(5);
/// Freeing memory is worth it again once the process has grown, or clients have released, this
/// much.
const GROWTH_BYTES_MIN: u64 = 32 * 1024 * 1024;

/// The periodic task of one worker.
pub(super) struct Sweeper {
    clients: Rc<Clients>,
    /// When the sessions are checked next.
    sessions_at: u64,
    /// The lowest resident memory of the process since memory was last freed.
    resident: u64,
    /// The memory of all clients at that time. It could not be freed then.
    buffered: u64,
}

impl Sweeper {
    pub(super) const fn new(clients: Rc<Clients>) -> Self {
        Self {
            clients,
            sessions_at: 0,
            resident: 0,
            buffered: 0,
        }
    }

    /// Sweeps for as long as the worker lives.
    pub(super) async fn run(mut self) {
        let local = self.clients.local.clone();
        loop {
            if local.is_idle.get() {
                let _ = tokio::time::timeout(IDLE_PERIOD, local.became_busy.notified()).await;
            } else {
                tokio::time::sleep(BUSY_PERIOD).await;
            }
            local.tick();
            let is_idle = self.sweep();
            if is_idle && local.is_idle.get() {
                self.free_memory();
            }
            local.is_idle.set(is_idle);
        }
    }

    /// Returns true if nothing is in progress.
    fn sweep(&mut self) -> bool {
        let (local, router) = (&self.clients.local, &self.clients.router);
        let backends = &router.backends;
        backends.check_fence();
        backends.sweep_refused();
        backends.sweep_exclusive();
        router.sweep();
        local.samplers.adjust(local.now());
        self.clients.close_resp3();
        self.clients.wake_departed();
        if local.shared.is_memory_full() {
            self.clients.wake_largest();
        }
        if local.now() >= self.sessions_at {
            self.sessions_at = local.now() + sessions_period(&local.settings);
            self.clients.close_expired();
        }
        let conns = backends.conns();
        let (mut links, mut unconfirmed) = (0, backends.sweep_write_acks());
        for conn in &conns {
            conn.sweep(backends);
            conn.sweep_marked(backends);
            unconfirmed += conn.marks.len();
            links += u64::from(conn.is_up());
        }
        self.sweep_held(&conns);
        backends.sweep_companions(&conns);
        let counters = local.counters();
        counters.links.set(links);
        counters.ack_waiting.set(unconfirmed as u64);
        let (slot_waiting, slot_waiting_bytes) = router.slot_waiting();
        counters.slot_waiting.set(slot_waiting as u64);
        counters.slot_waiting_bytes.set(slot_waiting_bytes as u64);
        let waiting = slot_waiting + backends.refused_len() + backends.sweep_undecided();
        let down = conns.iter().filter(|conn| !conn.is_up());
        let queued: usize = down.map(|conn| conn.queued()).sum();
        counters.waiting.set((waiting + queued) as u64);
        backends.check_drained();
        let is_busy = waiting > 0
            || local.shared.is_memory_full()
            || local.worker_fence.is_up()
            || backends.is_draining();
        !is_busy && conns.iter().all(|conn| conn.is_quiet())
    }

    /// Drops what no client wants any more. Counts the bytes that wait for a server, and how long
    /// the oldest request has waited.
    fn sweep_held(&self, conns: &[Rc<Conn>]) {
        let local = &self.clients.local;
        let (mut bytes, mut oldest) = (0, self.clients.router.parked_since());
        let share = local.held.share_of(local.settings.ha_hold_bytes.as_usize());
        for conn in conns {
            let kept =
                conn.sweep_departed(&self.clients.router.backends, share.saturating_sub(bytes));
            let state = conn.state.borrow();
            bytes += if state.waits_for_server() {
                state.queued_bytes()
            } else {
                kept
            };
            let held = state.queue.front().filter(|_| state.waits_for_server());
            let first = state.unleased.front().or(held);
            oldest = oldest.into_iter().chain(first.map(|it| it.since)).min();
        }
        local.held.set(bytes);
        let waited = oldest.map_or(0, |since| local.now().saturating_sub(since));
        local.counters().held_bytes.set(bytes as u64);
        local.counters().held_micros.set(waited);
    }

    /// Returns the memory of a past flood to the system. The allocator does that only while it is
    /// used, so an idle process would keep gigabytes.
    fn free_memory(&mut self) {
        let resident = || process::Memory::now().resident;
        let now = resident();
        let buffered = self.clients.local.shared.buffered.load(Ordering::Relaxed) as u64;
        let released = self.buffered.saturating_sub(buffered);
        if now < self.resident + GROWTH_BYTES_MIN && released < GROWTH_BYTES_MIN {
            self.resident = now.min(self.resident);
            return;
        }
        for conn in self.clients.router.backends.conns() {
            conn.trim();
        }
        unsafe_memory::give_back();
        (self.resident, self.buffered) = (resident(), buffered);
    }
}

/// Returns the microseconds between two checks of all sessions.
fn sessions_period(settings: &Settings) -> u64 {
    let timeouts = [
        &settings.session_auth_timeout,
        &settings.session_recv_timeout,
        &settings.session_send_timeout,
    ];
    let timeouts = timeouts.into_iter().map(|timeout| timeout.duration());
    let shortest = timeouts.filter(|timeout| !timeout.is_zero()).min();
    let period = shortest.map_or(SESSIONS_PERIOD_MAX, |it| it / CHECKS_PER_TIMEOUT);
    period.clamp(BUSY_PERIOD, SESSIONS_PERIOD_MAX).as_micros() as u64
}
