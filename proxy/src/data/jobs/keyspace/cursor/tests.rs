use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use codis_core::epoch::Epoch;
use codis_core::slot::SlotId;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::route::BackendId;

const GROUPS: usize = 5;
const SLOTS: usize = 12;
const KEYS: usize = 120;

/// A product in which key `k` is in slot `k % SLOTS`.
#[derive(Clone, Debug)]
struct Product {
    is_numbered: bool,
    /// The group and the arrival of each slot.
    slots: Vec<(usize, u32)>,
    epochs: [u64; GROUPS],
    counter: u32,
    /// Each master has 2 to the power of this many buckets.
    table_bits: u32,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Migrate(usize, usize),
    Failover(usize, u64),
    /// A dashboard of another version takes over.
    OtherDashboard,
    Pages(usize),
}

impl Product {
    fn new(slots: usize, counter: u32) -> Self {
        Self {
            is_numbered: true,
            slots: (0..slots).map(|slot| (slot % 3, counter)).collect(),
            epochs: [1; GROUPS],
            counter,
            table_bits: 8,
        }
    }

    fn migrate(&mut self, slot: usize, group: usize) {
        let slot = slot % self.slots.len();
        self.counter += 1;
        self.slots[slot] = (group, self.counter);
    }

    fn owners(&self) -> Vec<Owner> {
        let owner = |group: usize| {
            let owned = || (0..self.slots.len()).filter(|slot| self.slots[*slot].0 == group);
            let arrival = owned().map(|slot| self.slots[slot].1).max()?;
            Some(Owner {
                master: BackendId(group as u32),
                address: format!("server{group}:{}", self.epochs[group]).into(),
                group: group as u32,
                index: u16::from(self.is_numbered) * (1 + 60 * group as u16),
                epoch: Epoch(self.epochs[group]),
                arrival: u32::from(self.is_numbered) * arrival,
                slots: owned().filter_map(|it| SlotId::new(it as u16)).collect(),
            })
        };
        (0..GROUPS).filter_map(owner).collect()
    }

    /// Scans as a server does: in the order of the reversed bits of a hash with a seed of its own.
    fn server_page(&self, owner: &Owner, cursor: u64, keys: &mut BTreeSet<usize>) -> u64 {
        let reverse = |it: u64| it.reverse_bits() >> (64 - self.table_bits);
        let (from, size) = (reverse(cursor), 1 << self.table_bits);
        let to = size.min(from + size / 7 + 1);
        keys.extend((0..KEYS).filter(|key| {
            let mut hasher = DefaultHasher::new();
            (&owner.address, key).hash(&mut hasher);
            let is_owned = owner.slots.iter().any(|it| it.index() == key % SLOTS);
            is_owned && (from..to).contains(&reverse(hasher.finish()))
        }));
        reverse(to)
    }

    fn page(&self, cursor: u64, keys: &mut BTreeSet<usize>) -> u64 {
        let owners = self.owners();
        let at = decode(cursor, &owners);
        let next = self.server_page(&owners[at.rank], at.server, keys);
        let cursor = encode(at.rank, next, &owners);
        assert!(cursor < 1 << 53);
        cursor
    }

    /// Returns a cursor in the middle of the second group.
    fn halfway(&self) -> u64 {
        encode(1, 9, &self.owners())
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..SLOTS, 0..GROUPS).prop_map(|(slot, group)| Event::Migrate(slot, group)),
        2 => (0..GROUPS, 1..6_u64).prop_map(|(group, step)| Event::Failover(group, step)),
        1 => Just(Event::OtherDashboard),
        8 => (1..12_usize).prop_map(Event::Pages),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        rng_seed: RngSeed::Fixed(35),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// One slot stands for a pinned database.
    #[test]
    fn a_scan_ends_with_every_key_whatever_changes(
        slots in prop_oneof![Just(1), Just(SLOTS)],
        counter in prop_oneof![0..5_u32, 1010..1030_u32],
        table_bits in prop_oneof![Just(8), Just(30)],
        is_numbered in any::<bool>(),
        events in prop::collection::vec(event(), 0..30),
    ) {
        let mut product = Product { table_bits, is_numbered, ..Product::new(slots, counter) };
        let mut keys = BTreeSet::new();
        let mut cursor = product.page(0, &mut keys);
        // Once the changes have stopped, one pass is enough.
        for event in events.into_iter().chain([Event::Pages(8 * GROUPS)]) {
            match event {
                Event::Migrate(slot, group) => product.migrate(slot, group),
                Event::Failover(group, step) => product.epochs[group] += step,
                Event::OtherDashboard => product.is_numbered ^= true,
                Event::Pages(count) => {
                    for _ in 0..count {
                        if cursor != 0 {
                            cursor = product.page(cursor, &mut keys);
                        }
                    }
                }
            }
        }
        prop_assert_eq!(cursor, 0);
        prop_assert_eq!(keys.len(), KEYS / SLOTS * slots);
    }

    #[test]
    fn any_number_is_a_position(cursor in any::<u64>(), shift in 0..64_u32, numbered: bool) {
        let product = Product { is_numbered: numbered, ..Product::new(SLOTS, 3) };
        let owners = product.owners();
        prop_assert!(decode(cursor >> shift, &owners).rank < owners.len());
    }
}

#[test]
fn a_scan_goes_back_no_further_than_needed() {
    let after = |change: fn(&mut Product)| {
        let mut product = Product::new(SLOTS, 7);
        let cursor = product.halfway();
        change(&mut product);
        let at = decode(cursor, &product.owners());
        (at.rank, at.server)
    };
    assert_eq!(after(|_| {}), (1, 9));
    assert_eq!(after(|it| it.migrate(0, 4)), (1, 9), "to a later group");
    assert_eq!(after(|it| it.migrate(2, 1)), (1, 0), "to this group");
    assert_eq!(after(|it| it.migrate(2, 0)), (0, 0), "to an earlier group");
    assert_eq!(after(|it| it.epochs[0] += 1), (1, 9), "another's failover");
    assert_eq!(after(|it| it.epochs[1] += 1), (1, 0), "its own failover");
}

#[test]
fn a_table_that_is_older_than_the_cursor_restarts_the_scan() {
    let old = Product::new(SLOTS, 2000);
    let mut new = old.clone();
    new.migrate(0, 4);
    assert_eq!(decode(new.halfway(), &old.owners()), Position::start_of(0));
}

#[test]
fn the_cursor_of_a_server_restarts_the_scan() {
    let mut product = Product::new(SLOTS, 0);
    for is_numbered in [true, false] {
        product.is_numbered = is_numbered;
        assert_eq!(decode(9, &product.owners()), Position::start_of(0));
        assert_eq!(product.halfway() & 0xff_ffff, 9, "the low bits");
    }
}

#[test]
fn high_bits_of_a_server_cursor_are_no_progress() {
    let at = Position { rank: 0, server: 5 };
    assert!(!at.is_passed_by(5 | (1 << 27)));
    assert!(at.is_passed_by(7) && at.is_passed_by(0));
}
