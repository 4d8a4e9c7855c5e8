use std::time::Duration;

use super::cursor::Process;
use super::gaps::Outage;
use super::*;
use crate::rng::SplitMix64;
use crate::time::Time;

const LEASES: [Lease; 5] = [
    Lease::Held,
    Lease::HeldWithSet,
    Lease::HeldWithShortSet,
    Lease::Missing,
    Lease::Outdated,
];
const CHANGES: [Effect; 3] = [Effect::Write, Effect::Pop, Effect::Claim];

fn permits() -> impl Iterator<Item = Permit> {
    let all = [Reads::Unleased, Reads::Leased, Reads::Confirmed].into_iter();
    all.flat_map(|reads| LEASES.map(|lease| Permit { lease, reads }))
}

#[test]
fn no_change_is_sent_or_acknowledged_without_a_lease() {
    for permit in permits().filter(|it| !it.lease.lasts()) {
        for effect in CHANGES {
            assert!(!permit.admits(effect));
            let verdict = |has_set| permit.judge(effect, Answer::Value, has_set);
            assert_eq!(verdict(false), Verdict::Unconfirmed);
            assert_eq!(verdict(true), Verdict::AwaitSet);
        }
    }
}

#[test]
fn reads_need_what_their_setting_says() {
    for (reads, admitted) in [
        (Reads::Unleased, [true, true, true, true, false]),
        (Reads::Leased, [true, true, true, false, false]),
        (Reads::Confirmed, [false, true, false, false, false]),
    ] {
        let admits = |lease| Permit { lease, reads }.admits(Effect::Read);
        assert_eq!(LEASES.map(admits), admitted, "{reads:?}");
    }
}

#[test]
fn with_confirmed_reads_only_a_refusal_passes_the_set() {
    for permit in permits().filter(|it| it.reads == Reads::Confirmed) {
        for effect in CHANGES.into_iter().chain([Effect::Read]) {
            for answer in [Answer::Value, Answer::Null, Answer::Error] {
                assert_eq!(permit.judge(effect, answer, true), Verdict::AwaitSet);
            }
            let verdict = permit.judge(effect, Answer::Refusal, true);
            assert_eq!(verdict, Verdict::Deliver);
        }
    }
}

#[test]
fn only_a_pop_delivers_an_unconfirmed_element() {
    let of = |answer| CHANGES.map(|effect| fallback(effect, answer, Hazards::default()));
    use Fallback::{Deliver, Fail, Unknown};
    assert_eq!(of(Some(Answer::Value)), [Unknown, Deliver, Unknown]);
    assert_eq!(of(Some(Answer::Null)), [Unknown, Fail, Fail]);
    assert_eq!(of(None), [Unknown; 3]);
}

#[test]
fn a_read_is_repeated_only_without_a_hazard() {
    let of = |is_overtaken, is_suspect| {
        let hazards = Hazards {
            is_overtaken,
            is_suspect,
        };
        fallback(Effect::Read, Some(Answer::Value), hazards)
    };
    assert_eq!(of(false, false), Fallback::Repeat);
    assert_eq!([of(true, false), of(false, true)], [Fallback::Fail; 2]);
}

#[test]
fn a_cursor_continues_only_in_its_process() {
    let mut rng = SplitMix64::new(26);
    for _ in 0..2000 {
        let mut process = || Process::of_run_id(&rng.within(0..=u64::MAX - 1).to_le_bytes());
        let (own, other) = (process(), process());
        let of_server = rng.within(1..=u32::MAX.into());
        let cursor = own.client_cursor(of_server);
        assert!(cursor < 1 << 53);
        assert_eq!(own.server_cursor(cursor), of_server);
        assert_eq!(other.server_cursor(cursor), 0);
        assert_eq!(own.server_cursor(of_server), of_server);
        assert_eq!(own.client_cursor(0), 0);
    }
}

#[test]
fn an_outage_is_reported_again_while_it_lasts() {
    let (mut outage, limit) = (Outage::default(), Duration::from_millis(100));
    let mut observe = |at, is_failing| outage.observe(Time::from_millis(at), is_failing, limit);
    let reports = [0, 99, 100, 199, 200].map(|at| observe(at, true));
    assert_eq!(reports, [false, false, true, false, true]);
    assert!(!observe(400, false) && !observe(450, true) && observe(550, true));
}

#[test]
fn a_marker_is_parsed_as_it_was_written_and_other_bytes_do_not_panic() {
    use super::gaps::Tenure;
    use crate::epoch::Epoch;

    let mut rng = crate::rng::SplitMix64::new(1);
    for _ in 0..2_000 {
        let tenure = Tenure {
            epoch: Epoch(rng.below(u64::MAX) >> rng.below(64)),
            process: rng
                .percent(80)
                .then(|| rng.below(u64::MAX) >> rng.below(64)),
        };
        let mut text = tenure.to_string().into_bytes();
        assert_eq!(Tenure::parse(&text), Some(tenure));
        let at = rng.below(text.len() as u64) as usize;
        text[at] = rng.below(256) as u8;
        let _ = Tenure::parse(&text);
    }
    assert_eq!(Tenure::parse(b""), None);
}
