use super::*;

const LASTS: Duration = Duration::from_millis(500);

fn at(millis: u64) -> Time {
    Time::from_millis(millis)
}

fn answer(verdict: Verdict, fence: u64) -> Answer {
    Answer {
        verdict,
        lasts: LASTS,
        config_epoch: Epoch(5),
        fence_epoch: Epoch(fence),
    }
}

fn leases() -> Leases {
    let mut leases = Leases::default();
    leases.follow(&["a", "b", "c"].map(str::to_owned));
    leases.apply(1, Epoch(5));
    leases
}

fn renew(leases: &mut Leases, sentinel: &str, sent: u64, fence: u64) {
    for claim in leases.claims(at(sent), sentinel) {
        let granted = claim.1 == Claim::Applied(Epoch(5)) && fence <= 5;
        let verdict = if granted {
            Verdict::Granted
        } else {
            Verdict::Refused
        };
        leases.answered(sentinel, at(sent), claim, answer(verdict, fence));
    }
}

#[test]
fn the_lease_of_a_majority_counts_from_the_request() {
    let mut leases = leases();
    assert_eq!(
        leases.write_permit(1),
        WritePermit::NotRequired,
        "nobody has answered yet"
    );
    renew(&mut leases, "a", 10, 5);
    assert_eq!(leases.write_permit(1), WritePermit::NotRequired);
    renew(&mut leases, "b", 30, 5);
    assert_eq!(leases.write_permit(1), WritePermit::Until(at(510)));
    renew(&mut leases, "c", 40, 5);
    assert_eq!(leases.write_permit(1), WritePermit::Until(at(530)));
    assert!(!leases.needs_lease_from(at(100), "a") && leases.needs_lease_from(at(600), "a"));
}

#[test]
fn one_sentinel_without_leases_makes_them_needless() {
    let mut leases = leases();
    for sentinel in ["a", "b"] {
        renew(&mut leases, sentinel, 10, 5);
    }
    leases.answered("c", at(10), (1, Claim::Applied(Epoch(5))), Answer::OFF);
    assert_eq!(leases.write_permit(1), WritePermit::NotRequired);
    leases.follow(&["a", "b"].map(str::to_owned));
    assert_eq!(leases.write_permit(1), WritePermit::Until(at(510)));
}

#[test]
fn after_a_vote_leases_are_released_and_requested_again() {
    let mut leases = leases();
    for sentinel in ["a", "b", "c"] {
        renew(&mut leases, sentinel, 10, 5);
    }
    leases.record_vote(1, Epoch(6));
    assert_eq!(leases.to_stop().collect::<Vec<_>>(), [(1, Epoch(6))]);
    leases.stop(at(100), 1, Epoch(6));
    assert_eq!(leases.to_stop().count(), 0);
    assert_eq!(leases.write_permit(1), WritePermit::Until(Time::ZERO));
    let late = (1, Claim::Applied(Epoch(5)));
    leases.answered("a", at(90), late, answer(Verdict::Granted, 5));
    assert_eq!(
        leases.write_permit(1),
        WritePermit::Until(Time::ZERO),
        "sent before"
    );
    assert_eq!(leases.claims(at(101), "a"), [(1, Claim::Fenced(Epoch(6)))]);
    renew(&mut leases, "a", 101, 6);
    assert_eq!(leases.claims(at(160), "a"), [(1, Claim::Applied(Epoch(5)))]);
    assert_eq!(
        leases.claims(at(160), "b"),
        [(1, Claim::Fenced(Epoch(6)))],
        "it does not have its lease back yet"
    );
    assert!(leases.apply(1, Epoch(6)));
    assert_eq!(leases.claims(at(101), "b"), [(1, Claim::Applied(Epoch(6)))]);
}

/// Returns leases that have stopped for the vote of `a` at epoch 6, and have resumed with the
/// leases of the others.
fn resumed() -> Leases {
    let mut leases = leases();
    leases.record_vote(1, Epoch(6));
    leases.stop(at(100), 1, Epoch(6));
    for sent in [101, 160] {
        for (sentinel, fence) in [("a", 6), ("b", 5), ("c", 5)] {
            renew(&mut leases, sentinel, sent, fence);
        }
    }
    assert_eq!(leases.write_permit(1), WritePermit::Until(at(660)));
    assert_eq!(leases.to_stop().count(), 0, "one vote stops writes once");
    leases
}

#[test]
fn a_late_vote_at_the_same_epoch_stops_the_writes_again() {
    let mut leases = resumed();
    renew(&mut leases, "b", 400, 6);
    assert_eq!(leases.to_stop().collect::<Vec<_>>(), [(1, Epoch(6))]);
    leases.stop(at(410), 1, Epoch(6));
    let release = [(1, Claim::Fenced(Epoch(6)))];
    assert_eq!(leases.claims(at(900), "b"), release, "until it answers");
    renew(&mut leases, "b", 900, 6);
    renew(&mut leases, "b", 901, 6);
    assert_eq!(leases.to_stop().count(), 0);
}

#[test]
fn a_lease_that_counts_is_not_released_before_the_next_stop() {
    let mut leases = resumed();
    let request = (1, Claim::Applied(Epoch(5)));
    leases.answered("b", at(400), request, answer(Verdict::Drain, 7));
    for sentinel in ["b", "c"] {
        assert_eq!(leases.claims(at(401), sentinel), [request]);
    }
    leases.stop(at(410), 1, Epoch(7));
    assert_eq!(leases.claims(at(411), "c"), [(1, Claim::Fenced(Epoch(7)))]);
}

#[test]
fn the_first_write_to_another_master_is_said_once() {
    let mut leases = leases();
    leases.wrote(1);
    let applied = |epoch| (1, Claim::Applied(Epoch(epoch)));
    assert_eq!(leases.claims(at(1), "a"), [applied(5)], "the first master");
    leases.apply(1, Epoch(6));
    assert_eq!(leases.claims(at(2), "a"), [applied(6)]);
    leases.wrote(1);
    let wrote = (1, Claim::Wrote(Epoch(6)));
    assert_eq!(leases.claims(at(3), "a"), [applied(6), wrote]);
    leases.answered("a", at(3), wrote, answer(Verdict::Refused, 6));
    assert_eq!(leases.claims(at(4), "a"), [applied(6)]);
    assert_eq!(leases.claims(at(4), "b"), [applied(6), wrote]);
    assert_eq!(
        leases.write_permit(1),
        WritePermit::NotRequired,
        "it says nothing of leases"
    );
}

#[test]
fn a_lost_connection_is_reported_to_each_sentinel_once() {
    let mut leases = leases();
    let (applied, lost) = ((1, Claim::Applied(Epoch(5))), (1, Claim::Lost(Epoch(5))));
    leases.lost(1, at(10));
    assert_eq!(leases.claims(at(11), "a"), [lost, applied]);
    leases.answered("a", at(11), lost, answer(Verdict::Refused, 5));
    assert_eq!(leases.claims(at(12), "a"), [applied]);
    assert_eq!(leases.claims(at(12), "b"), [lost, applied]);
    leases.lost(1, at(13));
    assert_eq!(leases.claims(at(14), "a"), [lost, applied], "another one");
    leases.apply(1, Epoch(6));
    let claims = leases.claims(at(15), "b");
    assert_eq!(claims, [(1, Claim::Applied(Epoch(6)))], "of the old master");
    assert_eq!(
        leases.write_permit(1),
        WritePermit::NotRequired,
        "it says nothing of leases"
    );
}

fn require(leases: &mut Leases, now: u64, layout: &str) {
    let table = crate::table::TableState::restored(layout.parse().ok(), &[]);
    leases.set_table(at(now), table.revisions());
}

fn reply(leases: &mut Leases, sentinel: &str, sent: u64, verdict: Verdict) {
    for claim in leases.claims(at(sent), sentinel) {
        leases.answered(sentinel, at(sent), claim, answer(verdict, 5));
    }
}

#[test]
fn a_product_with_leases_never_writes_without_one() {
    let mut leases = Leases::default();
    require(&mut leases, 0, "1.1 leases");
    leases.apply(1, Epoch(5));
    assert_eq!(
        leases.write_permit(1),
        WritePermit::Until(Time::ZERO),
        "no sentinels"
    );
    leases.follow(&["a", "b", "c"].map(str::to_owned));
    reply(&mut leases, "a", 10, Verdict::Granted);
    reply(&mut leases, "b", 10, Verdict::Off);
    assert_eq!(leases.write_permit(1), WritePermit::Until(Time::ZERO));
    assert!(leases.needs_lease_from(at(20), "b") && leases.is_fenced(at(20)));
    reply(&mut leases, "c", 30, Verdict::Granted);
    assert_eq!(leases.write_permit(1), WritePermit::Until(at(510)));
}

#[test]
fn switching_the_fence_on_keeps_the_running_lease_and_no_more() {
    let mut leases = leases();
    renew(&mut leases, "a", 10, 5);
    renew(&mut leases, "b", 10, 5);
    require(&mut leases, 100, "1.1 leases");
    let late = (1, Claim::Applied(Epoch(5)));
    for sentinel in ["a", "b"] {
        leases.answered(sentinel, at(90), late, answer(Verdict::Granted, 5));
    }
    assert_eq!(leases.write_permit(1), WritePermit::Until(at(510)));
    assert!(!leases.is_fenced(at(509)) && leases.is_fenced(at(510)));
}

#[test]
fn a_table_is_stale_until_a_newer_one_arrives() {
    let mut leases = leases();
    require(&mut leases, 0, "1.1 leases");
    reply(&mut leases, "a", 2000, Verdict::Stale);
    assert!(leases.is_outdated(1));
    require(&mut leases, 2100, "1.2 leases");
    assert!(!leases.is_outdated(1));
}
