//! Continuous verified traffic through every proxy to every group.
//!
//! A writer appends 1, 2, 3, ... to a list of its own, one request at a time, and notes when each
//! was sent and what came back. A list keeps everything: a write that was lost leaves a gap, one
//! that was executed twice stands there twice, and later writes cover up neither. A reader looks at
//! the end of lists that are written through the *other* proxy, and knows what was acknowledged
//! when it asked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::Layout;
use codis_core::addr::Addr;
use codis_core::slot::SlotId;
use codis_peers::load::{History, Lane, LaneKind, Op};
use codis_peers::session::{Client, PATIENCE, Timed};

/// Writers for each proxy and group.
const WRITERS: usize = 2;
/// Pause after each operation of a connection: enough load to hit every moment, little enough to
/// leave two cores to the servers.
pub const PAUSE: Duration = Duration::from_millis(4);
/// Operations that one connection notes at most: several minutes of them.
const OPS_MAX: usize = 100_000;

/// A range of slots that has clients of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotRange {
    /// The name of its lanes: the group of the layout that owns the slots, or 0 for slots that
    /// change groups.
    pub group: u32,
    /// The slots, both ends included.
    pub slots: (u16, u16),
}

/// How many clients there are, and how they behave.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Writers for each proxy and range.
    pub writers: usize,
    /// Whether each proxy and range has a reader too.
    pub has_readers: bool,
    /// Pause after each operation.
    pub pause: Duration,
    /// How long a client waits for one answer before it reconnects.
    pub patience: Duration,
}

/// Traffic that goes on until it is stopped.
pub struct Workload {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<(Lane, Vec<Op>)>>,
    acked: Vec<(u32, Arc<AtomicU64>)>,
    counts: Vec<Arc<AtomicU64>>,
}

/// A list that one writer appends to.
#[derive(Clone)]
struct Target {
    group: u32,
    key: String,
    proxy: Addr,
    /// The highest number that the writer got an acknowledgement for.
    acked: Arc<AtomicU64>,
    /// How many of its writes were acknowledged.
    count: Arc<AtomicU64>,
}

impl Workload {
    /// Starts traffic to every group; `run` makes the keys differ from those of other runs.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(layout: &Layout, run: &str, pause: Duration) -> anyhow::Result<Self> {
        Self::start_on(layout, &ranges(layout), run, pause)
    }

    /// Starts traffic to slots of these ranges.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start_on(
        layout: &Layout,
        ranges: &[SlotRange],
        run: &str,
        pause: Duration,
    ) -> anyhow::Result<Self> {
        let pace = Pace {
            writers: WRITERS,
            has_readers: true,
            pause,
            patience: PATIENCE,
        };
        Self::start_paced(layout, ranges, run, pace)
    }

    /// Starts traffic to slots of these ranges at `pace`.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start_paced(
        layout: &Layout,
        ranges: &[SlotRange],
        run: &str,
        pace: Pace,
    ) -> anyhow::Result<Self> {
        let proxies: Vec<_> = layout.proxies().map(|proxy| proxy.addr.clone()).collect();
        let targets = targets(ranges, &proxies, run, pace.writers);
        let stop = Arc::new(AtomicBool::new(false));
        let mut threads = Vec::new();
        for target in targets.clone() {
            let stop = stop.clone();
            threads.push(spawn(move || write_on(target, pace, &stop))?);
        }
        for range in ranges.iter().filter(|_| pace.has_readers) {
            for proxy in &proxies {
                let other =
                    |target: &&Target| target.group == range.group && target.proxy != *proxy;
                let watched: Vec<_> = targets.iter().filter(other).cloned().collect();
                let (stop, proxy, group) = (stop.clone(), proxy.clone(), range.group);
                threads.push(spawn(move || {
                    read_on((proxy, group), &watched, pace, &stop)
                })?);
            }
        }
        let counts = targets.iter().map(|t| t.count.clone()).collect();
        let acked = targets.into_iter().map(|t| (t.group, t.acked)).collect();
        Ok(Self {
            stop,
            threads,
            acked,
            counts,
        })
    }

    /// The number of acknowledged writes of each writer, in a fixed order.
    pub fn counts(&self) -> Vec<u64> {
        let counts = self.counts.iter();
        counts.map(|count| count.load(Ordering::Relaxed)).collect()
    }

    /// The fewest writes acknowledged to any writer.
    pub fn acked_min(&self) -> u64 {
        let counts = self
            .acked
            .iter()
            .map(|(_, acked)| acked.load(Ordering::Relaxed));
        counts.min().unwrap_or(0)
    }

    /// The highest number acknowledged to each writer of `group`, in a fixed order.
    pub fn acked(&self, group: u32) -> Vec<u64> {
        let of_group = self.acked.iter().filter(|(id, _)| *id == group);
        of_group
            .map(|(_, acked)| acked.load(Ordering::Relaxed))
            .collect()
    }

    /// Ends the traffic and gives what happened.
    ///
    /// # Errors
    /// A thread panicked.
    pub fn stop(mut self) -> anyhow::Result<History> {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = History::default();
        for thread in self.threads.drain(..) {
            let (lane, ops) = thread.join().ok().context("a client thread panicked")?;
            history.add(lane, ops);
        }
        Ok(history)
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<JoinHandle<T>> {
    std::thread::Builder::new()
        .name("client".to_owned())
        .spawn(work)
}

/// The groups of the layout that start with slots.
pub fn ranges(layout: &Layout) -> Vec<SlotRange> {
    let groups = layout.groups.iter();
    let groups = groups.filter(|group| group.slots.0 <= group.slots.1);
    groups
        .map(|group| SlotRange {
            group: group.id,
            slots: group.slots,
        })
        .collect()
}

fn targets(ranges: &[SlotRange], proxies: &[Addr], run: &str, writers: usize) -> Vec<Target> {
    let mut targets = Vec::new();
    for range in ranges {
        for proxy in proxies {
            for _ in 0..writers {
                let number = targets.len();
                targets.push(Target {
                    group: range.group,
                    key: key_in(*range, run, number as u32),
                    proxy: proxy.clone(),
                    acked: Arc::default(),
                    count: Arc::default(),
                });
            }
        }
    }
    targets
}

/// A key with a hash tag that lands it in a slot of `range`; every number has tags of its own, so
/// that keys of one range are in different slots.
pub(crate) fn key_in(range: SlotRange, run: &str, number: u32) -> String {
    let key = |tag: u32| format!("drill:{run}:{number}:{{{number}.{tag}}}");
    let in_range = |key: &String| {
        let slot = SlotId::of_key(key.as_bytes()).get();
        (range.slots.0..=range.slots.1).contains(&slot)
    };
    let mut keys = (0u32..).map(key);
    keys.find(in_range).unwrap_or_default()
}

fn write_on(target: Target, pace: Pace, stop: &AtomicBool) -> (Lane, Vec<Op>) {
    let mut client = Client::new(target.proxy.clone()).with_patience(pace.patience);
    let mut ops = Vec::new();
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) && ops.len() < OPS_MAX {
        number += 1;
        let timed: Timed<i64> = client.call(&["RPUSH", &target.key, &number.to_string()]);
        if timed.answer.is_ok() {
            target.acked.store(number, Ordering::Relaxed);
            target.count.fetch_add(1, Ordering::Relaxed);
        }
        ops.push(Op::write(number, &timed));
        std::thread::sleep(pace.pause);
    }
    let lane = Lane {
        proxy: target.proxy,
        group: target.group,
        kind: LaneKind::Writer { key: target.key },
    };
    (lane, ops)
}

fn read_on(
    (proxy, group): (Addr, u32),
    watched: &[Target],
    pace: Pace,
    stop: &AtomicBool,
) -> (Lane, Vec<Op>) {
    let mut client = Client::new(proxy.clone()).with_patience(pace.patience);
    let mut ops = Vec::new();
    for target in watched.iter().cycle() {
        if stop.load(Ordering::Relaxed) || ops.len() >= OPS_MAX {
            break;
        }
        let acked = target.acked.load(Ordering::Relaxed);
        let timed: Timed<Option<u64>> = client.call(&["LINDEX", &target.key, "-1"]);
        ops.push(Op::read(acked, &timed));
        std::thread::sleep(pace.pause);
    }
    let lane = Lane {
        proxy,
        group,
        kind: LaneKind::Reader,
    };
    (lane, ops)
}

/// Everything that `key` holds, read through `proxy`, tried until `deadline`.
///
/// # Errors
/// The last error when the deadline has passed.
pub fn read_list(proxy: &Addr, key: &str, deadline: Instant) -> anyhow::Result<Vec<u64>> {
    let mut client = Client::new(proxy.clone());
    loop {
        let timed: Timed<Vec<u64>> = client.call(&["LRANGE", key, "0", "-1"]);
        match timed.answer {
            Ok(list) => return Ok(list),
            Err(text) if Instant::now() >= deadline => {
                anyhow::bail!("read {key} through {proxy}: {text}")
            }
            Err(_) => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_cluster::layout::Net;

    #[test]
    fn every_group_is_written_through_every_proxy() {
        let layout = Layout::six_hosts(Net::STANDARD);
        let proxies: Vec<_> = layout.proxies().map(|proxy| proxy.addr.clone()).collect();
        let targets = targets(&ranges(&layout), &proxies, "x", WRITERS);
        assert_eq!(targets.len(), 3 * 2 * WRITERS);
        let slots: Vec<_> = targets
            .iter()
            .map(|t| SlotId::of_key(t.key.as_bytes()))
            .collect();
        let alike = |at: usize| slots[at + 1..].contains(&slots[at]);
        assert!(!(0..slots.len()).any(alike), "each has a slot of its own");
        for target in targets {
            let slot = SlotId::of_key(target.key.as_bytes()).get();
            let group = &layout.groups[target.group as usize - 1];
            assert!((group.slots.0..=group.slots.1).contains(&slot));
        }
    }
}
