//! When this sentinel may start its next election, and how long it waits for the votes.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;

/// How long a voter waits for the sentinel that it voted for. Our leaders finish within
/// [`crate::failover::steps::LEAD_TIME_MAX`], which is less; a stock leader needs about 1.3 s. So a
/// working leader is not disturbed, and a dead one costs this long instead of twice the
/// failover-timeout as in Redis Sentinel.
pub(crate) const PASSIVE_AFTER_VOTE: Duration = Duration::from_secs(4);
/// The range of the random timeout of a first attempt, in milliseconds. Each consecutive lost
/// attempt adds half, for slow disks and networks.
const TIMEOUT_MS_MIN: u64 = 300;
const TIMEOUT_MS_MAX: u64 = 500;
/// The timeout of an attempt that an operator requested. Such an attempt is seldom contested, and
/// is not retried if the voters' disks are slow.
const TIMEOUT_FORCED: Duration = Duration::from_secs(3);
/// The random backoff after a split vote, in milliseconds. A first split is usually bad luck; later
/// ones indicate that votes take longer than the backoffs differ.
const RETRY_MS_MIN: u64 = 10;
const RETRY_MS_STEP: u64 = 100;
const RETRY_MS_MAX: u64 = 450;
/// The most consecutive lost attempts that are counted.
const LOST_MAX: u32 = 16;
/// The range of the backoff after a failover that found no replica to promote.
const NO_REPLICA_BACKOFF_MIN: Duration = Duration::from_secs(1);
const NO_REPLICA_BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The head start that other sentinels get from one that may be unable to finish as a leader.
pub(crate) const YIELD_TIME: Duration = Duration::from_millis(250);

/// The backoff of this sentinel as a candidate.
#[derive(Debug)]
pub(crate) struct Candidacy {
    /// No election starts before this time.
    passive_until: Time,
    /// Consecutive lost elections.
    lost: u32,
    /// Consecutive failovers that found no replica to promote.
    without_replica: u32,
    /// The end of the backoff after our own last failover, which no peer's resignation shortens.
    retry_at: Time,
    /// No re-election of the master starts before this time.
    yields_until: Time,
    /// A failover of this outage was left to another sentinel.
    has_yielded_failover: bool,
}

impl Candidacy {
    pub(crate) const fn new(now: Time) -> Self {
        Self {
            passive_until: now,
            lost: 0,
            without_replica: 0,
            retry_at: now,
            yields_until: now,
            has_yielded_failover: false,
        }
    }

    pub(crate) const fn passive_until(&self) -> Time {
        self.passive_until
    }

    /// Draws the time that an attempt waits for its votes.
    pub(crate) fn timeout(
        &self,
        core: &mut Core,
        forced: bool,
        leased_until: Option<Time>,
    ) -> Duration {
        let longest = core.timing.election_timeout;
        let mut timeout = core.random_ms(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX).min(longest);
        for _ in 0..self.lost {
            timeout = (timeout + timeout / 2).min(longest);
        }
        if forced {
            timeout = timeout.max(TIMEOUT_FORCED);
        }
        // No sentinel sends its vote while a lease lasts.
        if let Some(until) = leased_until {
            timeout = timeout.max(until.since(core.now) + Duration::from_millis(TIMEOUT_MS_MIN));
        }
        timeout.min(longest)
    }

    /// Returns how long an attempt may wait for votes that are being written.
    pub(crate) fn disks_max(&self, core: &Core) -> Duration {
        core.timing.election_timeout.saturating_mul(self.lost + 1)
    }

    /// Ends the backoff.
    pub(crate) const fn resume(&mut self, now: Time) {
        self.passive_until = now;
    }

    /// Leaves another sentinel the time to complete its failover. Its other voters may share our
    /// slow storage, and have to finish one write before that of their vote.
    pub(crate) fn defer_to_peer(&mut self, core: &Core) {
        self.passive_until = core.now + PASSIVE_AFTER_VOTE + core.disk.slowness() * 2;
    }

    pub(crate) const fn note_won(&mut self, now: Time) {
        self.lost = 0;
        self.resume(now);
    }

    /// Backs off after an election that a peer may have won, or that was split.
    pub(crate) fn note_lost(&mut self, core: &mut Core, to_peer: bool) {
        self.lost = (self.lost + 1).min(LOST_MAX);
        if to_peer {
            return self.defer_to_peer(core);
        }
        let longest = (RETRY_MS_STEP * u64::from(self.lost)).min(RETRY_MS_MAX);
        self.passive_until = core.now + core.random_ms(RETRY_MS_MIN, longest);
    }

    /// Backs off after a failover that found no replica to promote.
    pub(crate) fn note_no_replica(&mut self, now: Time) {
        let backoff = NO_REPLICA_BACKOFF_MIN * 2_u32.pow(self.without_replica.min(8));
        self.without_replica += 1;
        self.retry_at = now + backoff.min(NO_REPLICA_BACKOFF_MAX);
        self.passive_until = self.retry_at;
    }

    pub(crate) const fn has_yielded_failover(&self) -> bool {
        self.has_yielded_failover
    }

    pub(crate) const fn yield_failover(&mut self) {
        self.has_yielded_failover = true;
    }

    pub(crate) const fn yields_until(&self) -> Time {
        self.yields_until
    }

    pub(crate) fn note_resigned(&mut self, now: Time) {
        self.yields_until = now + YIELD_TIME;
    }

    /// Ends the time that [`Self::defer_to_peer`] has left to another sentinel.
    pub(crate) const fn stop_deferring(&mut self) {
        self.passive_until = self.retry_at;
    }

    /// Resets the failure counts. A backoff in progress continues.
    pub(crate) const fn clear_failures(&mut self) {
        (self.lost, self.without_replica) = (0, 0);
        self.has_yielded_failover = false;
    }
}
