mod pins;
mod random;

use bytes::Bytes;

use super::pass::{BEHIND_TICKS, GATHER, GATHER_MAX, REPLICAS_MAX, REPLICAS_POLL, STALE_FEW};
use super::reads::STALE_MAX;
use super::*;
use crate::scan::Page;

const NOW: Time = Time::ZERO;

fn slot(tag: &str) -> SlotId {
    SlotId::of_key(tag.as_bytes())
}

fn effects(machine: &mut Machine<u32>) -> Vec<Effect<u32>> {
    std::iter::from_fn(|| machine.poll_effect()).collect()
}

/// Returns a machine with request 1 for the slot of `{a}`, whose pass has begun.
fn begun(databases: Vec<(u32, bool)>, has_snapshot: bool) -> Machine<u32> {
    let mut machine = Machine::new(NOW);
    machine.handle_copy(NOW, vec![slot("a")], 0, Some(1), 1);
    machine.begin_pass(databases, has_snapshot);
    machine
}

/// Returns a machine that has copied the slot of `{a}`.
fn copied() -> Machine<u32> {
    let mut machine = begun(Vec::new(), false);
    machine.end_pass();
    assert_eq!(effects(&mut machine), [Effect::Answer(1, Ok(()))]);
    machine
}

fn write_keys(machine: &mut Machine<u32>, count: usize) {
    for number in 0..count {
        let key = format!("{{a}}{number}");
        machine.ledger.mark_stale(0, key.as_bytes());
    }
}

#[test]
fn a_pass_gathers_requests_until_all_have_arrived_or_its_time_is_up() {
    let mut machine = Machine::new(NOW);
    assert_eq!(machine.poll_timeout(), None);
    let mut now = NOW;
    for slot in SlotId::all().take(30) {
        machine.handle_copy(now, vec![slot], 0, None, 0);
        let closes = (now + GATHER).min(NOW + GATHER_MAX);
        assert_eq!(machine.poll_timeout(), Some(closes));
        assert_eq!(machine.is_pass_due(now), closes <= now);
        now += GATHER - Duration::from_millis(1);
    }
    let mut machine = Machine::new(NOW);
    machine.handle_copy(NOW, vec![slot("a")], 0, Some(2), 1);
    assert!(!machine.is_pass_due(NOW));
    machine.handle_copy(NOW, vec![slot("b")], 0, Some(2), 2);
    assert!(machine.is_pass_due(NOW));
}

#[test]
fn no_value_is_read_before_the_replication_stream_is_followed() {
    let mut machine = Machine::new(NOW);
    machine.handle_copy(NOW, vec![slot("a")], 0, None, 1);
    write_keys(&mut machine, 1);
    assert!(machine.poll_read(None, true).is_none());
    machine.assume_idle();
    assert!(machine.poll_read(None, true).is_some());
}

#[test]
fn a_pass_ends_only_after_the_reads_of_its_last_page() {
    let mut machine = begun(vec![(0, false)], false);
    machine.skip_replicas();
    assert!(machine.poll_read(None, false).is_none());
    let scan = machine.poll_read(None, true).unwrap();
    assert!(machine.poll_read(None, true).is_none());
    machine.handle_returned(&scan);
    let page = Page {
        cursor: "0".to_owned(),
        keys: vec![Bytes::from("{a}")],
        found: 1,
    };
    machine.handle_page(0, page);
    assert_eq!(machine.poll_ending(NOW), Ending::NotYet);
    let read = machine.poll_read(None, true).unwrap();
    assert_eq!(machine.poll_ending(NOW), Ending::NotYet);
    assert!(machine.check_copied(&[slot("a")]).is_err());
    machine.handle_returned(&read);
    assert_eq!(machine.poll_ending(NOW), Ending::Ready);
    write_keys(&mut machine, STALE_FEW + 1);
    assert_eq!(machine.poll_ending(NOW), Ending::NotYet);
}

#[test]
fn a_backlog_replaces_the_snapshot_by_a_scan_and_its_last_key_is_read_again() {
    let mut machine = begun(vec![(3, false)], true);
    let last = (3, b"{a}partial".as_slice().into());
    assert!(machine.handle_batch(Some(last), false).is_some());
    write_keys(&mut machine, STALE_MAX);
    assert!(!machine.has_room());
    for _ in 1..BEHIND_TICKS {
        machine.handle_tick().unwrap();
        assert_eq!(effects(&mut machine), [Effect::ReportBacklog(0)]);
    }
    machine.handle_tick().unwrap();
    assert!(effects(&mut machine).contains(&Effect::CloseSnapshot));
    assert!(machine.ledger.has(3, b"{a}partial"));
    assert!(machine.handle_batch(None, true).is_none());
    // The scan is paused until the backlog shrinks.
    let mut poll = || machine.poll_read(None, true);
    assert!(matches!(poll(), Some(Read::Keys(..))));
    assert!(matches!(poll(), Some(Read::Scan { db: 3, .. })));
}

#[test]
fn the_wait_for_replicas_keeps_its_goal_and_is_bounded() {
    let mut machine = begun(Vec::new(), false);
    let goals = |goal| Goals::from([(0, goal)]);
    assert_eq!(machine.poll_ending(NOW), Ending::CheckReplicas(goals(None)));
    assert!(machine.handle_replicas(NOW, goals(Some(7)), true));
    assert_eq!(machine.poll_ending(NOW), Ending::NotYet);
    assert_eq!(machine.poll_timeout(), Some(NOW + REPLICAS_POLL));
    let late = NOW + REPLICAS_MAX;
    let check = Ending::CheckReplicas(goals(Some(7)));
    assert_eq!(machine.poll_ending(late), check);
    assert!(!machine.handle_replicas(late, goals(Some(7)), true));
}

#[test]
fn a_failed_target_fails_only_its_own_slots() {
    let mut machine = copied();
    machine.handle_copy(NOW, vec![slot("b")], 1, None, 2);
    let failure = Failure::Lost("closed".to_owned());
    assert!(machine.handle_target_failure(1, &failure));
    assert!(!machine.handle_target_failure(1, &failure));
    let answer = Effect::Answer(2, Err(failure.clone()));
    assert_eq!(effects(&mut machine), [answer]);
    assert_eq!(machine.check_copied(&[slot("b")]), Err(failure));
    assert_eq!(machine.check_copied(&[slot("a")]), Ok(()));
}

#[test]
fn a_slot_stays_followed_until_its_completion_is_delivered() {
    let (mut machine, slots) = (copied(), [slot("a")]);
    let late = Failure::Late("a replica is behind".to_owned());
    let (failures, none) = (BTreeMap::from([(0, late.clone())]), BTreeMap::new());
    let outcome = machine.handle_completed(&slots, &failures, false);
    assert_eq!(outcome, Err(late));
    assert_eq!(machine.handle_completed(&slots, &none, true), Ok(()));
    assert!(!machine.poll_finished(NOW));
    assert_eq!(machine.check_copied(&slots), Ok(()));
    assert_eq!(machine.handle_completed(&slots, &none, false), Ok(()));
    assert!(machine.ledger.routes.is_empty());
    assert!(!machine.poll_finished(NOW));
    assert!(machine.poll_finished(NOW + NEXT_SLOT_MAX));
}

#[test]
fn a_completion_fails_if_the_copy_ended_after_it_was_accepted() {
    let (mut machine, slots) = (copied(), [slot("a")]);
    assert_eq!(machine.check_copied(&slots), Ok(()));
    let failure = Failure::Lost("closed".to_owned());
    machine.handle_target_failure(0, &failure);
    let outcome = machine.handle_completed(&slots, &BTreeMap::new(), false);
    assert_eq!(outcome, Err(failure));
}
