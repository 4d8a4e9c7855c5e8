//! Decides over how many links to each master a worker spreads its sessions
//! (`docs/design/0062-group-commit.md`).
//!
//! A master that syncs takes one record from each link for each sync. More links carry more, but
//! each has its own marks and its own window. So they are used only while full records wait.

use super::batches::RECORD_BYTES;

/// The most links that share the sessions of one.
pub(crate) const WIDTH_MAX: u8 = 8;
/// A decision needs this many batches, unless [`NEEDLESS_AFTER`] has passed.
const BATCHES_MIN: u32 = 8;
/// The width is halved after this long without a need.
const NEEDLESS_AFTER: u64 = 250_000;

/// What a link has in flight after it has sent to a master that syncs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub bytes: usize,
    /// Their expected execution time.
    pub work: u64,
    /// How long the master takes for one batch.
    pub sync: u64,
    /// The new batch has writes.
    pub has_writes: bool,
    /// The requests of one client cannot be spread, because they must stay in order.
    pub has_several_writers: bool,
}

/// The batches since the last decision.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    all: u32,
    /// Those that take longer to run than to sync. More links would only weaken the turns.
    slow: u32,
    /// Those that need several syncs, although their clients could use several links.
    limited: u32,
    /// Those that could be limited with half as many links.
    large: u32,
}

/// The need of one worker for links.
#[derive(Debug, Default)]
pub(crate) struct Spread {
    tally: Tally,
    decided_at: u64,
    needed_at: u64,
    wanted: u8,
}

impl Spread {
    /// Records a batch of any link.
    pub(crate) fn handle_batch(&mut self, load: Load) {
        let tally = &mut self.tally;
        let records = load.bytes.div_ceil(RECORD_BYTES) as u64;
        tally.all += 1;
        if 2 * load.work > records * load.sync {
            tally.slow += 1;
        } else if load.has_writes {
            tally.limited += u32::from(records > 1 && load.has_several_writers);
            tally.large += u32::from(load.bytes > RECORD_BYTES / 3);
        }
    }

    /// Returns the number of links that is wanted, while `width` are in use.
    pub(crate) fn poll(&mut self, now: u64, width: u8) -> u8 {
        if self.tally.all >= BATCHES_MIN || now >= self.decided_at + NEEDLESS_AFTER {
            let tally = std::mem::take(&mut self.tally);
            let is_common = |count: u32| count > 1 && 4 * count >= tally.all;
            self.decided_at = now;
            if 2 * tally.slow > tally.all {
                self.wanted = 1;
            } else if is_common(tally.limited) {
                (self.wanted, self.needed_at) = (2 * width, now);
            } else if is_common(tally.large) {
                self.needed_at = now;
            } else if now >= self.needed_at + NEEDLESS_AFTER {
                (self.wanted, self.needed_at) = (width / 2, now);
            }
        }
        self.wanted.clamp(1, WIDTH_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SWEEP: u64 = 50_000;

    /// Returns the widths after each of twenty sweeps, while the links share `bytes` equally.
    fn widths(spread: &mut Spread, (now, width): &mut (u64, u8), total: Load) -> Vec<u8> {
        let sweep = |_| {
            let share = usize::from(*width);
            let (bytes, work) = (total.bytes / share, total.work / share as u64);
            (0..20).for_each(|_| {
                spread.handle_batch(Load {
                    bytes,
                    work,
                    ..total
                })
            });
            *now += SWEEP;
            *width = spread.poll(*now, *width);
            *width
        };
        (0..20).map(sweep).collect()
    }

    fn writes(bytes: usize) -> Load {
        Load {
            bytes,
            work: 0,
            sync: 2000,
            has_writes: true,
            has_several_writers: true,
        }
    }

    #[test]
    fn the_width_follows_the_bytes_and_is_stable() {
        let (spread, state) = (&mut Spread::default(), &mut (0, 1));
        for (kilobytes, width) in [(15, 1), (20, 2), (50, 4), (900, 8), (30, 4), (4, 1)] {
            let seen = widths(spread, state, writes(kilobytes * 1024));
            assert_eq!(seen[11..], [width; 9], "{kilobytes} KB");
        }
    }

    #[test]
    fn one_client_and_reads_get_no_more_links() {
        let alone = Load {
            has_several_writers: false,
            ..writes(1 << 20)
        };
        let reads = Load {
            has_writes: false,
            ..writes(1 << 20)
        };
        for load in [alone, reads] {
            assert_eq!(widths(&mut Spread::default(), &mut (0, 1), load), [1; 20]);
        }
    }

    #[test]
    fn slow_commands_return_to_one_window_at_once() {
        let (spread, state) = (&mut Spread::default(), &mut (0, 1));
        assert_eq!(widths(spread, state, writes(1 << 20))[..3], [2, 4, 8]);
        let scripts = Load {
            work: 80_000,
            ..writes(200 * 1024)
        };
        assert_eq!(widths(spread, state, scripts), [1; 20]);
    }

    #[test]
    fn an_idle_worker_returns_to_one_link_and_a_link_that_does_not_open_stops_the_growth() {
        let mut spread = Spread::default();
        for sweep in 1..10 {
            (0..20).for_each(|_| spread.handle_batch(writes(1 << 20)));
            assert_eq!(spread.poll(sweep * SWEEP, 2), 4);
        }
        assert_eq!(spread.poll(20 * SWEEP, 2), 1);
    }
}
