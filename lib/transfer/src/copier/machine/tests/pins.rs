//! Pinned databases, and databases that are flushed.

use std::iter::empty;

use super::*;
use crate::ledger::Clock;

/// Returns a machine that copies the slots of `{a}` and `{b}`, as requests 1 and 2. Databases 1
/// and 2 are pinned to them, and database 3 to a slot that stays.
fn pinned(databases: &[u32], has_snapshot: bool) -> Machine<u32> {
    let mut machine = Machine::new(NOW);
    machine.handle_pins(pins());
    machine.handle_copy(NOW, vec![slot("a")], 0, None, 1);
    machine.handle_copy(NOW, vec![slot("b")], 0, None, 2);
    let databases = databases.iter().map(|db| (*db, false));
    machine.begin_pass(databases.collect(), has_snapshot);
    machine
}

fn pins() -> Pins {
    Pins::from_iter([(1, slot("a")), (2, slot("b")), (3, slot("c"))])
}

fn run(machine: &mut Machine<u32>, commands: &str) {
    for command in commands.split(',') {
        let words: Vec<&str> = command.split(' ').collect();
        machine.ledger.take(Clock::default(), words.as_slice());
    }
}

#[test]
fn a_database_that_is_pinned_to_another_slot_is_neither_scanned_nor_followed() {
    let mut machine = pinned(&[3], false);
    run(&mut machine, "SELECT 3,INCR {a}1,FLUSHDB");
    assert!(machine.take_doubts(None, empty()).is_empty());
    assert!(machine.poll_read(None, true).is_none());
    assert!(machine.is_wanted(1, b"{c}") && !machine.is_wanted(3, b"{a}"));
}

#[test]
fn a_hold_reads_the_keys_of_its_pinned_database_whatever_their_hash() {
    let mut machine = pinned(&[], false);
    run(&mut machine, "SELECT 2,INCR {a}1,SELECT 1,INCR {b}1");
    let held = machine.ledger.routes.slots([slot("a")]);
    let read = machine.poll_read(Some(&held), true);
    assert!(matches!(read, Some(Read::Keys(keys, _)) if keys.db == 1 && keys.keys == ["{b}1"]));
    assert!(machine.poll_read(Some(&held), true).is_none());
}

#[test]
fn a_change_of_the_pins_ends_all_copies() {
    let mut machine = pinned(&[0], false);
    machine.handle_pins(pins());
    assert_eq!(effects(&mut machine), []);
    machine.handle_pins(Pins::default());
    let lost = |request| Effect::Answer(request, Err(Failure::Lost(PINS_CHANGED.to_owned())));
    assert_eq!(effects(&mut machine), [lost(1), lost(2)]);
    machine.handle_copy(NOW, vec![slot("a")], 0, None, 3);
    assert!(machine.requested().has_key(3, b"{a}"));
}

#[test]
fn a_flush_of_a_large_database_ends_only_the_copies_that_have_it() {
    let mut machine = pinned(&[], false);
    machine.end_pass();
    run(&mut machine, "SELECT 1,FLUSHDB");
    let other = machine.ledger.routes.slots([slot("b")]);
    assert!(machine.has_doubts(None) && !machine.has_doubts(Some(&other)));
    assert_eq!(machine.take_doubts(None, empty()), [1]);
    machine.handle_listed(1, None);
    assert!(machine.check_copied(&[slot("a")]).is_err());
    assert_eq!(machine.check_copied(&[slot("b")]), Ok(()));
}

#[test]
fn a_snapshot_from_before_a_flush_is_dropped() {
    for flush in ["FLUSHALL", "SELECT 1,FLUSHDB", "SWAPDB 1 3"] {
        let mut machine = pinned(&[], true);
        run(&mut machine, flush);
        for db in machine.take_doubts(None, empty()) {
            machine.handle_listed(db, Some(Vec::new()));
        }
        assert_eq!(effects(&mut machine)[0], Effect::CloseSnapshot, "{flush}");
    }
}

#[test]
fn a_snapshot_pays_by_the_share_of_all_keys_that_leave() {
    let slots = Slots::new(&pins(), [slot("a")]);
    let sample = |wanted| Page {
        cursor: "0".to_owned(),
        keys: vec![Bytes::new(); wanted],
        found: 100,
    };
    for (keys, wanted, pays) in [
        ([(0, 1000), (1, 1000)], 0, true),
        ([(0, 1000), (1, 10)], 0, false),
        ([(0, 1000), (3, 1000)], 50, true),
        ([(0, 1000), (3, 9000)], 50, false),
    ] {
        let found = snapshot_pays(&slots, &keys.into(), Some(&sample(wanted)));
        assert_eq!(found, pays, "{keys:?}");
    }
}
