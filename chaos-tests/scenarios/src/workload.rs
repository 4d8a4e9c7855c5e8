//! The lanes of a drill: checked traffic through every proxy to every group.

use std::io;
use std::time::Duration;

use codis_cluster::layout::Layout;
use codis_core::slot::SlotId;
use codis_peers::load::{Channel, Lane, LaneKind, Options, Queue, Workload};
use codis_peers::session::PATIENCE;

/// Writers for each proxy and group.
const WRITERS: usize = 2;
/// The pause after each operation of a client: short enough to hit every phase of a fault, long
/// enough to leave two cores to the servers.
pub const PAUSE: Duration = Duration::from_millis(4);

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
pub(crate) struct Pace {
    /// Writers for each proxy and range.
    pub writers: usize,
    /// Whether each proxy and range has a reader too.
    pub has_readers: bool,
    /// Pause after each operation.
    pub pause: Duration,
    /// The reply timeout, after which a client reconnects.
    pub patience: Duration,
}

/// Starts traffic to every group. `run` makes the keys differ from those of other runs.
///
/// # Errors
/// A thread cannot be started.
pub fn start(layout: &Layout, run: &str, pause: Duration) -> io::Result<Workload> {
    start_on(layout, &ranges(layout), run, pause)
}

/// Starts traffic to slots of these ranges.
pub(crate) fn start_on(
    layout: &Layout,
    ranges: &[SlotRange],
    run: &str,
    pause: Duration,
) -> io::Result<Workload> {
    let pace = Pace {
        writers: WRITERS,
        has_readers: true,
        pause,
        patience: PATIENCE,
    };
    start_paced(layout, ranges, run, pace, Vec::new())
}

/// Starts traffic to slots of these ranges at `pace`, together with the lanes of `more`.
pub(crate) fn start_paced(
    layout: &Layout,
    ranges: &[SlotRange],
    run: &str,
    pace: Pace,
    more: Vec<Lane>,
) -> io::Result<Workload> {
    let options = Options {
        pause: pace.pause,
        patience: pace.patience,
        reconnects: false,
    };
    Workload::start([lanes(layout, ranges, run, pace), more].concat(), options)
}

/// Returns the groups of the layout that start with slots.
pub(crate) fn ranges(layout: &Layout) -> Vec<SlotRange> {
    let groups = layout.groups.iter();
    let groups = groups.filter(|group| group.slots.0 <= group.slots.1);
    groups
        .map(|group| SlotRange {
            group: group.id,
            slots: group.slots,
        })
        .collect()
}

/// Returns the writers, followed by the readers.
fn lanes(layout: &Layout, ranges: &[SlotRange], run: &str, pace: Pace) -> Vec<Lane> {
    let (mut writers, mut readers) = (Vec::new(), Vec::new());
    for range in ranges {
        for proxy in layout.proxies() {
            let lane = |kind| Lane {
                proxy: proxy.addr.clone(),
                group: range.group,
                kind,
            };
            for _ in 0..pace.writers {
                let key = key_in(*range, run, writers.len() as u32);
                writers.push(lane(LaneKind::Writer { key }));
            }
            readers.extend(pace.has_readers.then(|| lane(LaneKind::Reader)));
        }
    }
    [writers, readers].concat()
}

/// Returns transactions, queues and channels for the one slot of `range`: in database 0 with a hash
/// tag, and without one in `pinned_db`, which must be pinned to that slot. Each element and message
/// passes two proxies. `has_pops` adds queues that are read with `BLPOP`.
pub fn application_lanes(
    layout: &Layout,
    range: SlotRange,
    pinned_db: u32,
    has_pops: bool,
) -> Vec<Lane> {
    let mut proxies: Vec<_> = layout.proxies().map(|it| it.addr.clone()).collect();
    let (group, mut lanes) = (range.group, Vec::new());
    let tagged = key_in(range, "app", group);
    for (db, prefix) in [(0, tagged), (pinned_db, format!("drill:app:{group}"))] {
        let key = |name: &str| format!("{prefix}:{name}");
        let mut add = |proxy: usize, kind| {
            let proxy = proxies[proxy % proxies.len()].clone();
            lanes.push(Lane { proxy, group, kind });
        };
        let keys = [key("first"), key("second")];
        add(0, LaneKind::Transactions { db, keys });
        let moved = (key("moved"), Some(key("done")));
        let popped = has_pops.then(|| (key("popped"), None));
        for (n, (key, done)) in [moved].into_iter().chain(popped).enumerate() {
            add(
                n,
                LaneKind::Producer(Queue {
                    db,
                    key: key.clone(),
                    done: done.clone(),
                }),
            );
            add(n + 1, LaneKind::Consumer(Queue { db, key, done }));
        }
        // In a sharded database only shard channels follow a hash tag.
        let (name, is_shard) = (key("channel"), db == 0);
        let channel = Channel { db, name, is_shard };
        add(1, LaneKind::Publisher(channel.clone()));
        add(0, LaneKind::Subscriber(channel));
        proxies.reverse();
    }
    lanes
}

/// Returns a key whose hash tag maps to a slot of `range`. Each number has its own tags, so that
/// the keys of one range are in different slots.
pub(crate) fn key_in(range: SlotRange, run: &str, number: u32) -> String {
    let key = |tag: u32| format!("drill:{run}:{number}:{{{number}.{tag}}}");
    let in_range = |key: &String| {
        let slot = SlotId::of_key(key.as_bytes()).get();
        (range.slots.0..=range.slots.1).contains(&slot)
    };
    let mut keys = (0u32..).map(key);
    keys.find(in_range).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_cluster::layout::Net;

    #[test]
    fn every_group_is_written_through_every_proxy() {
        let layout = Layout::six_hosts(Net::STANDARD);
        let pace = Pace {
            writers: WRITERS,
            has_readers: false,
            pause: PAUSE,
            patience: PATIENCE,
        };
        let lanes = lanes(&layout, &ranges(&layout), "x", pace);
        assert_eq!(lanes.len(), 3 * 2 * WRITERS);
        let mut slots = std::collections::BTreeSet::new();
        for lane in lanes {
            let LaneKind::Writer { key } = &lane.kind else {
                panic!("{lane:?} is not a writer");
            };
            let slot = SlotId::of_key(key.as_bytes()).get();
            assert!(slots.insert(slot), "each has a slot of its own");
            let group = &layout.groups[lane.group as usize - 1];
            assert!((group.slots.0..=group.slots.1).contains(&slot));
        }
    }
}
