use futures_util::FutureExt as _;

use super::Turn::{Behind, First, Passing};
use super::*;

fn join(lines: &Lines, keys: &[&'static str]) -> Place {
    let keys: Vec<Bytes> = keys.iter().copied().map(Bytes::from).collect();
    lines.join(0, &keys, Some("l".into()))
}

fn is_woken(place: &Place) -> bool {
    place.signal.notified().now_or_never().is_some()
}

#[test]
fn waiting_clients_are_served_one_at_a_time_and_later_ones_together() {
    let lines = Lines::default();
    let first = join(&lines, &["q"]);
    first.note_empty();
    let second = join(&lines, &["q"]);
    assert_eq!([first.turns(), second.turns()], [[First], [Behind]]);
    first.note_served();
    drop(first);
    let later = [(); 2].map(|()| join(&lines, &["q"]));
    assert!(is_woken(&second) && later.iter().all(|it| it.turns() == [Behind]));
    second.note_served();
    drop(second);
    assert!(later.iter().all(is_woken));
    assert_eq!(later.each_ref().map(Place::turns), [[First], [Passing]]);
    later[1].note_empty();
    assert_eq!(later.each_ref().map(Place::turns), [[First], [Behind]]);
    drop(later);
    assert!(lines.state().lines.is_empty());
}

#[test]
fn each_key_has_a_line_of_its_own() {
    let lines = Lines::default();
    let first = join(&lines, &["high", "high"]);
    first.note_empty();
    let both = join(&lines, &["high", "low"]);
    let alone = lines.join(0, &["high".into()], None);
    assert_eq!(
        (both.turns(), alone.turns()),
        (vec![Behind, First], vec![First])
    );
    drop(first);
    assert!(is_woken(&both) && !is_woken(&alone));
}

#[test]
fn a_client_yields_once_to_one_that_has_lost_more_often() {
    let (here, there) = (Lines::default(), Lines::default());
    let far = join(&there, &["other", "q"]);
    let needs = Duration::from_millis(7);
    here.remember(far.plea(1, 3, needs));
    here.remember(far.plea(1, 2, Duration::ZERO));
    let near = join(&here, &["q"]);
    assert_eq!([0, 0].map(|it| near.take_plea(0, it)), [Some(needs), None]);
    here.remember(far.plea(1, 3, needs));
    assert_eq!(near.take_plea(0, 3), None);
    here.remember(far.plea(1, 3, Duration::from_secs(9)));
    assert_eq!(near.take_plea(0, 0), Some(YIELD_MAX));
}
