use codis_core::slot::SlotId;

use super::*;

fn ledger() -> Ledger {
    let mut ledger = Ledger::default();
    for slot in SlotId::all() {
        ledger.routes.set(slot, Some(usize::from(slot.get() % 2)));
    }
    ledger
}

fn at(millis: u64) -> Clock {
    Clock {
        now: Time::from_millis(millis),
        date: 1_000_000 + millis,
    }
}

fn take(ledger: &mut Ledger, clock: Clock, text: &str) -> Verdict {
    let words: Vec<&str> = text.split(' ').collect();
    ledger.take(clock, words.as_slice())
}

fn stale(ledger: &mut Ledger) -> Vec<String> {
    let keys = ledger
        .stale(100, None)
        .map(|(_, keys)| keys)
        .unwrap_or_default();
    let text = |key: Box<[u8]>| String::from_utf8_lossy(&key).into_owned();
    keys.into_iter().map(text).collect()
}

#[test]
fn a_key_is_read_once_and_then_followed() {
    let mut ledger = ledger();
    assert_eq!(take(&mut ledger, at(0), "INCR {a}1"), Verdict::Drop);
    assert_eq!(take(&mut ledger, at(0), "INCR {a}1"), Verdict::Drop);
    assert_eq!(stale(&mut ledger), ["{a}1"]);
    ledger.copied(at(0), 0, b"{a}1", None);
    let target = ledger.routes.of(0, b"{a}1").unwrap();
    let forward = Verdict::Forward { target, db: 0 };
    assert_eq!(take(&mut ledger, at(0), "INCR {a}1"), forward);
    // The other key is not in sync, so the result of both is unknown.
    assert_eq!(
        take(&mut ledger, at(0), "SMOVE {a}1 {a}2 member"),
        Verdict::Drop
    );
    assert_eq!(stale(&mut ledger), ["{a}1", "{a}2"]);
}

#[test]
fn a_key_that_is_about_to_end_is_read() {
    let mut ledger = ledger();
    take(&mut ledger, at(0), "INCR a");
    stale(&mut ledger);
    ledger.copied(at(0), 0, b"a", Some(5000));
    assert!(matches!(
        take(&mut ledger, at(2900), "INCR a"),
        Verdict::Forward { .. }
    ));
    assert_eq!(take(&mut ledger, at(3100), "INCR a"), Verdict::Drop);
    assert_eq!(stale(&mut ledger), ["a"]);
    ledger.copied(at(3100), 0, b"a", Some(1900));
    assert_eq!(
        take(&mut ledger, at(3100), "PEXPIREAT a 2000000"),
        Verdict::Drop
    );
}

#[test]
fn databases_are_apart() {
    let mut ledger = ledger();
    take(&mut ledger, at(0), "INCR a");
    take(&mut ledger, at(0), "SELECT 3");
    take(&mut ledger, at(0), "INCR a");
    assert_eq!(ledger.stale(9, None).unwrap().0, 0);
    assert_eq!(ledger.stale(9, None).unwrap().0, 3);
    assert_eq!(ledger.stale(9, None), None);
    take(&mut ledger, at(0), "MOVE b 7");
    assert_eq!(ledger.stale(9, None).unwrap().0, 3);
    assert_eq!(ledger.stale(9, None).unwrap().0, 7);
}

#[test]
fn changes_of_a_key_in_pieces_are_forwarded_until_it_is_replaced() {
    let mut ledger = ledger();
    ledger.divide(0, b"h", Pieces::unchanged());
    let verdict = take(&mut ledger, at(0), "HSET h a 1 b 2");
    assert!(matches!(verdict, Verdict::Forward { .. }));
    assert_eq!(take(&mut ledger, at(0), "PEXPIREAT h 5"), Verdict::Drop);
    assert!(ledger.pieces(0, b"h").is_some());
    take(&mut ledger, at(0), "DEL h");
    assert!(ledger.pieces(0, b"h").is_none());
    assert_eq!(ledger.stale(9, None), None, "the current read restarts");
    ledger.restart(0, b"h");
    assert_eq!(stale(&mut ledger), ["h"]);
}

#[test]
fn a_key_that_is_never_left_alone_is_read_in_one_go() {
    let mut ledger = ledger();
    for _ in 0..DIVIDED_MAX {
        assert!(ledger.can_divide(0, b"z"));
        ledger.divide(0, b"z", Pieces::unchanged());
        take(&mut ledger, at(0), "ZPOPMIN z");
        ledger.restart(0, b"z");
    }
    assert!(!ledger.can_divide(0, b"z"));
    ledger.copied(at(0), 0, b"z", None);
    assert!(ledger.can_divide(0, b"z"));
}

#[test]
fn keys_that_clients_wait_for_are_read_without_the_others() {
    let mut ledger = ledger();
    ledger.reads_first = true;
    take(&mut ledger, at(0), "MSET a 1 b 2 c 3");
    let held = ledger.routes.slots([SlotId::of_key(b"b")]);
    let (_, keys) = ledger.stale(9, Some(&held)).unwrap();
    assert_eq!(keys, [Box::from(&b"b"[..])]);
    assert_eq!(ledger.stale(9, Some(&held)), None);
    assert_eq!(stale(&mut ledger), ["a", "c"]);
}

#[test]
fn slots_that_stay_have_no_entries() {
    let mut ledger = Ledger::default();
    take(&mut ledger, at(0), "INCR a");
    assert_eq!(ledger.stale(9, None), None);
    let mut ledger = self::ledger();
    take(&mut ledger, at(0), "INCR a");
    ledger.routes = Routes::default();
    ledger.forget();
    assert_eq!(ledger.stale(9, None), None);
    assert!(!ledger.has(0, b"a"));
}

#[test]
fn it_stays_small_and_shows_that_it_forgot() {
    let mut ledger = ledger();
    for key in 0..=IN_SYNC_MAX {
        assert!(!ledger.has_forgotten);
        take(&mut ledger, at(0), &format!("SET {key} 1"));
        ledger.copied(at(0), 0, key.to_string().as_bytes(), None);
    }
    assert!(ledger.has_forgotten);
    assert!(!ledger.has(0, b"0"));
}

fn is_forwarded(ledger: &mut Ledger, millis: u64, text: &str) -> bool {
    matches!(take(ledger, at(millis), text), Verdict::Forward { .. })
}

#[test]
fn a_key_that_is_overwritten_needs_no_read() {
    for (commands, reads) in [
        ("SET a 1,INCR a", 0),
        ("SET a 1 PX 5,set a 2 px 5,DEL a,RPUSH a 1", 0),
        ("MSET {a}1 1 {a}2 2,INCR {a}2", 0),
        ("SET a 1 PX 5,INCR a", 1),
        ("INCR a,SET a 1", 1),
        ("SET a 1 NX", 1),
        ("SET a 1 XX KEEPTTL", 1),
    ] {
        let mut ledger = ledger();
        let last = commands
            .split(',')
            .fold(false, |_, it| is_forwarded(&mut ledger, 0, it));
        assert_eq!(
            (last, stale(&mut ledger).len()),
            (reads == 0, reads),
            "{commands}"
        );
    }
    let mut ledger = ledger();
    ledger.reads_first = true;
    assert!(!is_forwarded(&mut ledger, 0, "DEL a"));
}

#[test]
fn keys_that_may_have_expired_at_a_late_target_are_read() {
    for (confirmed, wanted) in [(1000, &[][..]), (2600, &["{a}1", "{a}2"])] {
        let mut ledger = ledger();
        let commands = "DEL {a}1 {a}2 {a}3,SADD {a}1 x,PEXPIRE {a}1 3000,PERSIST {a}1,\
                        SMOVE {a}1 {a}2 x,INCR {a}3";
        assert!(
            commands
                .split(',')
                .all(|it| is_forwarded(&mut ledger, 0, it))
        );
        ledger.confirm(at(confirmed).now, ledger.routes.of(0, b"a").unwrap());
        assert_eq!(stale(&mut ledger), wanted);
    }
}

#[test]
fn stale_keys_of_one_database_are_read_together_although_writes_alternate() {
    let mut ledger = ledger();
    for key in 0..50 {
        for db in [0, 5] {
            ledger.mark_stale(db, key.to_string().as_bytes());
        }
    }
    let batches = std::iter::from_fn(|| ledger.stale(30, None));
    let batches: Vec<_> = batches.map(|(db, keys)| (db, keys.len())).collect();
    assert_eq!(batches, [(0, 30), (5, 30), (0, 20), (5, 20)]);
}

#[test]
fn a_key_in_sync_stays_so_if_a_command_takes_from_it_for_another_key() {
    for (text, pop) in [
        ("RPOPLPUSH a b", Some("RPOP")),
        ("LMOVE a b left RIGHT", Some("LPOP")),
        ("LMOVE a b RIGHT LEFT", Some("RPOP")),
        ("SUNIONSTORE b a", None),
        ("COPY a b", None),
    ] {
        let mut ledger = ledger();
        take(&mut ledger, at(0), "DEL a");
        let (target, db) = (ledger.routes.of(0, b"a").unwrap(), 0);
        let pop = pop.map(|command| Verdict::Pop {
            target,
            db,
            command,
        });
        assert_eq!(take(&mut ledger, at(0), text), pop.unwrap_or(Verdict::Drop));
        assert_eq!(stale(&mut ledger), ["b"], "{text}");
    }
}

#[test]
fn nothing_is_forwarded_to_a_database_in_doubt() {
    let mut ledger = ledger();
    assert!(is_forwarded(&mut ledger, 0, "SET a 1"));
    take(&mut ledger, at(0), "SWAPDB 0 1");
    assert!(!is_forwarded(&mut ledger, 0, "INCR a"));
    take(&mut ledger, at(0), "SELECT 2");
    assert!(is_forwarded(&mut ledger, 0, "SET a 1"));
    take(&mut ledger, at(0), "FLUSHALL");
    assert!(!is_forwarded(&mut ledger, 0, "SET b 1"));
}
