//! Finds out that a server spends most of its time waiting for a slow disk.
//!
//! A busy server that syncs each write waits for a healthy disk most of the time too. But each of
//! its waits is short, so only long ones count there.

use std::time::Duration;

use tokio::time::sleep;

/// A wait that outlasts this is long. One `fsync` of a healthy hard disk is not.
const LONG: Duration = Duration::from_millis(20);

/// One bit for each recent look at the server's main thread.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waits {
    any: u64,
    long: u64,
}

impl Waits {
    /// Looks at the process once more.
    pub(crate) async fn look(&mut self, pid: u32) {
        let first = wait_of(pid);
        if first.is_some() {
            sleep(LONG).await;
        }
        self.record(first, first.and_then(|_| wait_of(pid)));
    }

    fn record(&mut self, first: Option<u64>, second: Option<u64>) {
        self.any = self.any << 1 | u64::from(first.is_some());
        self.long = self.long << 1 | u64::from(first.is_some() && first == second);
    }

    /// Returns true if the disk delays the clients.
    pub(crate) fn are_slow(self, syncs_each_write: impl FnOnce() -> bool) -> bool {
        let is_most = |looks: u64| looks.count_ones() > u64::BITS / 2;
        is_most(self.long) || (is_most(self.any) && !syncs_each_write())
    }
}

fn wait_of(pid: u32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // This file costs less than the next one.
    stat.rsplit_once(") ").filter(|it| it.1.starts_with('D'))?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    number_of_wait(&status)
}

/// Returns how many waits a thread has begun, if it is in an uninterruptible one.
fn number_of_wait(status: &str) -> Option<u64> {
    let field = |name| status.lines().find_map(|it| it.strip_prefix(name));
    field("State:").filter(|it| it.trim().starts_with('D'))?;
    field("voluntary_ctxt_switches:")?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use codis_core::rng::SplitMix64;

    use super::*;

    /// Returns the verdicts for a thread that waits for `wait` microseconds in each `period`.
    fn verdicts(wait: u64, period: u64, syncs_each_write: bool) -> Vec<bool> {
        let (mut waits, mut rng, mut now) = (Waits::default(), SplitMix64::new(wait), 0);
        let wait_at = |at: u64| (at % period < wait).then_some(at / period);
        let look = |_| {
            now += 250_000 + rng.below(5000);
            let first = wait_at(now);
            now += first.map_or(0, |_| LONG.as_micros() as u64);
            waits.record(first, wait_at(now));
            waits.are_slow(|| syncs_each_write)
        };
        (0..1200).map(look).collect()
    }

    #[test]
    fn a_busy_server_on_a_healthy_disk_and_a_single_stall_are_not_slow() {
        for (wait, period) in [
            (300, 310),
            (2000, 2050),
            (15_000, 15_100),
            (7_000_000, 60_000_000),
        ] {
            assert!(!verdicts(wait, period, true).contains(&true), "{wait}");
        }
    }

    #[test]
    fn long_waits_are_slow_and_so_are_short_ones_without_syncs() {
        for (wait, period, syncs) in [
            (100_000, 101_000, true),
            (350_000, 400_000, true),
            (3_000_000, 3_100_000, true),
            (2000, 2050, false),
        ] {
            assert!(
                !verdicts(wait, period, syncs)[64..].contains(&false),
                "{wait}"
            );
        }
    }

    #[test]
    fn only_an_uninterruptible_wait_has_a_number() {
        let counts = "nonvoluntary_ctxt_switches:\t3\nvoluntary_ctxt_switches:\t7\n";
        let of = |state| number_of_wait(&format!("Name:\tD\nState:\t{state}\n{counts}"));
        assert_eq!([of("D (disk sleep)"), of("S (sleeping)")], [Some(7), None]);
    }
}
