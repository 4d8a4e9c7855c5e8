//! A leader in a standby zone yields to a dashboard in an active zone.

use codis_core::model::Sentinel;
use codis_core::sites::Role;
use codis_topom::placement::succession::{Fitness, PROVEN_AFTER};
use codis_topom::{Change, edit, leader};

use super::*;

const EAST: &str = "east:1";
const WEST: &str = "west:1";

/// The hosts `east` and `standby` are in the standby zone.
fn on_sites(standby: &str) -> Records {
    let mut records = records();
    for host in ["east", standby] {
        records.placement.zones.insert(host.into(), "east".into());
    }
    records.placement.set_role("east", Role::Standby);
    records
}

impl Driver {
    fn yields(&mut self, own: &str, other: &str) -> bool {
        self.machine.handle_offer(self.now, own, other);
        self.take();
        self.machine.term().is_none()
    }

    fn tries_the_lock(&mut self) -> bool {
        let mut effects = self.others.drain(..);
        effects.any(|it| matches!(it, Effect::Leader(leader::Effect::TryLock)))
    }
}

#[test]
fn it_leaves_the_lock_free_for_a_while_and_yields_once_in_ten_minutes() {
    let mut driver = Driver::leading_with(on_sites("r"));
    assert!(driver.yields(EAST, WEST));
    driver.others.clear();
    driver.handle(Input::SteppedDown);
    driver.handle(Input::Released);
    driver.pass(Duration::from_millis(2999));
    assert!(!driver.tries_the_lock());
    driver.pass(Duration::from_millis(1));
    assert!(driver.tries_the_lock());

    let (until, term) = (Time::from_millis(3_600_000), None);
    driver.handle(Input::Locked(LockOutcome::Taken { until, term }));
    driver.handle(Input::Fenced(true));
    driver.handle(Input::Loaded(Some(Box::new(on_sites("r")))));
    driver.pass(Duration::from_secs(596));
    assert!(!driver.yields(EAST, WEST));
    driver.pass(Duration::from_secs(1));
    assert!(driver.yields(EAST, WEST));
}

#[test]
fn it_yields_only_to_an_active_zone_and_not_during_a_switch() {
    for (standby, own, other) in [
        ("r", WEST, "west:2"),
        ("r", WEST, EAST),
        ("r", EAST, "east:2"),
        ("m", EAST, WEST),
    ] {
        assert!(!Driver::leading_with(on_sites(standby)).yields(own, other));
    }
}

#[test]
fn it_does_not_yield_during_a_commit_or_a_hold() {
    let mut driver = Driver::leading_with(on_sites("r"));
    driver.edit(|cluster| edit::create_group(cluster, 2));
    assert!(!driver.yields(EAST, WEST));
    let (id, _) = driver.call(|it| matches!(it, Call::Commit(_))).unwrap();
    driver.answer(id, Answer::Stored(Ok(())));
    driver.edit(|_| {
        Ok(vec![Change::Hold {
            slot: 1,
            held: true,
        }])
    });
    assert!(!driver.yields(EAST, WEST));
    driver.edit(|_| {
        Ok(vec![Change::Hold {
            slot: 1,
            held: false,
        }])
    });
    assert!(driver.yields(EAST, WEST));
}

#[test]
fn it_does_not_yield_with_unconfirmed_records() {
    let mut records = on_sites("r");
    (records.sentinel.servers, records.fence.leases) = (vec!["s:1".to_owned()], true);
    let stamped = |it: Dashboard| it.with_stamps(codis_core::stamp::ProductId(1));
    assert!(!Driver::leading_as(records, stamped).yields(EAST, WEST));
}

#[test]
fn an_offer_needs_a_minute_of_checks_that_reach_the_masters_and_most_sentinels() {
    let mut records = records();
    records.sentinel = Sentinel {
        servers: ["s:1", "s:2", "s:3"].map(str::to_owned).into(),
        out_of_sync: false,
    };
    let cluster = Cluster::load(records);
    let proven_at = |unreached: &[&str], skipped: std::ops::Range<u64>| {
        let mut fitness = Fitness::default();
        (0..200).step_by(5).find(|second| {
            let now = Time::from_millis(second * 1000);
            if !skipped.contains(second) {
                let reaches = |addr: &str| *second != 30 || !unreached.contains(&addr);
                fitness.handle_check(now, &cluster, reaches);
            }
            fitness.is_proven(now, PROVEN_AFTER)
        })
    };
    assert_eq!(proven_at(&["r:1", "s:1"], 0..0), Some(60));
    assert_eq!(proven_at(&["m:1"], 0..0), Some(95));
    assert_eq!(proven_at(&["s:1", "s:2"], 0..0), Some(95));
    assert_eq!(proven_at(&[], 30..100), Some(160));
}
