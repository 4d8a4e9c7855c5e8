use std::ops::Range;

use super::*;
use crate::combined::fault::host;
use crate::combined::pairs;

/// Two writers to one slot of group 1, through two proxies, each with one write a second for 30 s.
struct Case {
    script: Script,
    facts: Facts,
    /// The seconds in which the writes of each writer are lost.
    lost: [Range<u64>; 2],
    /// The seconds in which the first writer gets errors.
    failing: Range<u64>,
}

impl Case {
    fn new(replicas: u8, lost: Range<u64>) -> Self {
        let script = Script {
            write_ack: WriteAck::Replicas(replicas),
            ..pairs(1)
        };
        let mut facts = Facts::new(&script);
        facts.durable_before = facts.began + Duration::from_secs(3);
        facts.hosts.insert(1, vec![host(1), host(2)]);
        facts.owners.insert(1, vec![1]);
        facts.disturbed.insert(1);
        Self {
            script,
            facts,
            lost: [lost.clone(), lost],
            failing: 0..0,
        }
    }

    fn at(&self, second: u64) -> Instant {
        self.facts.began + Duration::from_secs(second)
    }

    fn verdict(&self) -> Verdict {
        let (mut history, mut lists) = (History::default(), BTreeMap::new());
        for (key, lost) in ["a", "b"].into_iter().zip(&self.lost) {
            let fails = |second: &u64| key == "a" && self.failing.contains(second);
            let op = |second| Op {
                sent: self.at(second),
                done: self.at(second) + Duration::from_millis(1),
                length: Some(second as i64),
                outcome: if fails(&second) {
                    load::Outcome::WriteFailed(second, "ERR".to_owned())
                } else {
                    load::Outcome::Written(second)
                },
            };
            let lane = Lane {
                proxy: Addr::new(key, 1),
                group: 1,
                kind: LaneKind::Writer { key: key.into() },
            };
            history.add(lane, (1..=30).map(op).collect());
            let kept = (1..=30).filter(|it| !lost.contains(it) && !fails(it));
            lists.insert(key.to_owned(), kept.collect());
        }
        judge(&self.script, self.facts.clone(), &history, &lists)
    }

    #[track_caller]
    fn breaks(&self, text: &str) {
        let verdict = self.verdict();
        assert_eq!(verdict.outcome, Outcome::Failed);
        assert!(verdict.broken[0].starts_with(text), "{:?}", verdict.broken);
    }
}

#[test]
fn a_tail_may_be_lost_only_with_its_master_and_without_write_ack() {
    assert_eq!(Case::new(1, 0..0).verdict().outcome, Outcome::NoLoss);
    let mut case = Case::new(0, 10..12);
    assert_eq!(case.verdict().outcome, Outcome::TailLost);
    case.facts.disturbed.clear();
    case.breaks("P3: writes were lost although no master was");
    Case::new(1, 10..12).breaks("P3: writes that a replica had acknowledged");
    Case::new(0, 1..3).breaks("P3: writes that were on both disks");
}

#[test]
fn a_longer_loss_needs_a_report_and_the_old_files() {
    let mut case = Case::new(0, 10..20);
    case.breaks("P5: a loss beyond the last moments");
    case.facts.reported.insert(1);
    case.breaks("P3: the files");
    case.facts.set_aside.insert(1);
    assert_eq!(case.verdict().outcome, Outcome::LossReported);
}

#[test]
fn a_power_cut_excuses_the_last_moments_only_if_it_hit_both_hosts() {
    let mut case = Case::new(1, 10..12);
    case.facts.fsync = Some(Fsync::Everysec);
    let cut = |number, at| Damage {
        host: host(number),
        from: Some(at),
        until: at,
    };
    case.facts.damages = vec![cut(1, case.at(12)), cut(2, case.at(20))];
    case.breaks("P3");
    case.facts.damages.push(cut(2, case.at(12)));
    case.breaks("P5");
    case.facts.doubted.insert(1);
    assert_eq!(case.verdict().outcome, Outcome::AllCopiesDestroyed);
    // By default it excuses nothing, unless a disk is lost too.
    case.facts.fsync = None;
    case.breaks("P3");
    case.facts.damages[0].from = None;
    assert_eq!(case.verdict().outcome, Outcome::AllCopiesDestroyed);
}

#[test]
fn lost_writes_between_surviving_ones_are_a_second_writer_whatever_was_forced() {
    let mut case = Case::new(0, 10..13);
    case.lost[1] = 0..0;
    case.facts.forced.insert(1);
    case.breaks("P1: two masters");
}

#[test]
fn failing_writes_must_show_in_the_status_and_in_ready_after_a_delay() {
    let mut case = Case::new(0, 0..0);
    case.failing = 5..25;
    let sample = |at, is_clean| Sample {
        began: at,
        ended: at,
        is_clean,
        ready: vec![Addr::new("a", 1)],
    };
    case.facts.samples = vec![sample(case.at(9), true)];
    assert_eq!(case.verdict().outcome, Outcome::NoLoss);
    case.facts.samples = vec![sample(case.at(20), true)];
    case.breaks("P5: the status was clean");
    case.facts.samples = vec![sample(case.at(20), false)];
    case.breaks("P5: /ready answered 200");
}

#[test]
fn a_connected_subscriber_may_miss_only_the_last_moments_of_a_lost_master() {
    let broken = |case: &mut Case, is_planned, missed: Range<u64>| {
        let channel = load::Channel {
            db: 0,
            name: "c".to_owned(),
            is_shard: false,
        };
        let op = |second, outcome| Op {
            sent: case.at(second),
            done: case.at(second),
            outcome,
            length: None,
        };
        let lane = |kind| Lane {
            proxy: Addr::new("a", 1),
            group: 1,
            kind,
        };
        let published = (1..=30).map(|it| op(it, load::Outcome::Written(it)));
        let received = (1..=30).filter(|it| !missed.contains(it));
        let mut seen = vec![op(0, load::Outcome::Subscribed)];
        seen.extend(received.map(|it| op(it, load::Outcome::Received(it))));
        let mut history = History::default();
        history.add(
            lane(LaneKind::Publisher(channel.clone())),
            published.collect(),
        );
        history.add(lane(LaneKind::Subscriber(channel)), seen);
        let lists = BTreeMap::new();
        case.facts
            .broken_deliveries(is_planned, &history, &lists)
            .len()
    };
    let mut case = Case::new(0, 0..0);
    assert_eq!(broken(&mut case, true, 0..0), 0);
    assert_eq!(broken(&mut case, true, 10..11), 1);
    assert_eq!(broken(&mut case, false, 10..12), 0);
    assert_eq!(broken(&mut case, false, 10..20), 1);
    case.facts.disturbed.clear();
    assert_eq!(broken(&mut case, false, 10..12), 1);
}
