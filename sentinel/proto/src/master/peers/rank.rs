//! The order in which sentinels become candidates.
//!
//! Simultaneous candidates split the vote. So every sentinel computes the same order from the
//! sentinel ids and the master's name, and waits one step for each sentinel before it. Masters that
//! fail together have different orders, hence different leaders. The order only saves a round: if
//! two sentinels compute different ones, or the first is dead, the next starts a step later and the
//! votes decide as usual.

use std::time::Duration;

use super::Peers;
use crate::core::Core;
use crate::ids::SentinelId;

/// In a quorum of the usual size, all ranks start within this time.
const SPREAD: Duration = Duration::from_millis(45);
/// Limits of the time between two ranks: above the time that a vote takes to reach the others.
const STEP_MIN: Duration = Duration::from_millis(5);
const STEP_MAX: Duration = Duration::from_millis(20);
/// A slow disk lengthens the steps up to this limit, because votes wait for the disk.
const SLOW_MAX: Duration = Duration::from_millis(100);
/// How much later a sentinel with a slow disk starts.
const HANDICAP_MAX: Duration = Duration::from_millis(500);
/// The random part of the delay, in milliseconds: for sentinels that see different orders.
const JITTER_MS: u64 = 3;

impl Peers {
    /// Returns how long this sentinel waits before it starts an election.
    pub(crate) fn candidacy_delay(&self, core: &mut Core, name: &str) -> Duration {
        let jitter = core.random_ms(0, JITTER_MS);
        let others: Vec<&SentinelId> = self.reachable(core).collect();
        let own = weight(&core.settings.myid, name);
        let before = others.iter().filter(|id| weight(id, name) < own);
        let rank = u32::try_from(before.count()).unwrap_or(u32::MAX);
        let steps = u32::try_from(others.len()).unwrap_or(u32::MAX);
        // A candidate with a fast disk is elected sooner.
        let handicap = core.disk.slowness().min(HANDICAP_MAX);
        step(steps, core.disk.took()).saturating_mul(rank) + handicap + jitter
    }
}

/// Returns the time between two ranks, with `others` rival sentinels and `disk` per stored vote.
fn step(others: u32, disk: Duration) -> Duration {
    let usual = (SPREAD / others.max(1)).clamp(STEP_MIN, STEP_MAX);
    usual.max((2 * disk).min(SLOW_MAX))
}

/// Returns a sentinel's place in a master's order; the lowest starts first. The id breaks ties
/// between equal hashes (FNV-1a with a final bit mix).
fn weight<'a>(id: &'a SentinelId, name: &str) -> (u64, &'a SentinelId) {
    let bytes = name.bytes().chain([0]).chain(id.as_str().bytes());
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    let mixed = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    (mixed ^ (mixed >> 33), id)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn all_ranks_of_a_usual_quorum_stand_within_fifty_milliseconds() {
        let fast = Duration::from_millis(2);
        for voters in 3..=7 {
            let last = step(voters - 1, fast) * (voters - 1) + Duration::from_millis(JITTER_MS);
            assert!(last <= Duration::from_millis(50), "{voters}: {last:?}");
        }
        assert_eq!(step(100, fast), STEP_MIN);
        assert_eq!(step(0, fast), STEP_MAX);
        let slow = Duration::from_millis(30);
        assert_eq!(step(2, slow), 2 * slow);
        assert_eq!(step(2, 10 * slow), SLOW_MAX);
    }

    #[test]
    fn masters_that_die_together_have_different_leaders() {
        let ids: Vec<SentinelId> = (0..5)
            .map(|n| SentinelId::new(format!("{n:040}")))
            .collect();
        let mut led: BTreeMap<&SentinelId, u32> = BTreeMap::new();
        for group in 0..1000 {
            let name = format!("codis-demo-{group}");
            let first = ids.iter().min_by_key(|id| weight(id, &name)).unwrap();
            *led.entry(first).or_default() += 1;
        }
        assert_eq!(led.len(), 5);
        assert!(
            led.values().all(|count| (150..=250).contains(count)),
            "{led:?}"
        );
    }
}
