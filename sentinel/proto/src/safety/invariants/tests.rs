//! Steps that bypass the rules, as a defect would.

use std::sync::Arc;
use std::time::Duration;

use codis_core::time::Time;

use super::*;
use crate::effect::Effect;
use crate::event::Event;
use crate::holders::HolderId;
use crate::ids::SentinelId;
use crate::info::Info;
use crate::master::course::{Course, Order, Stage};
use crate::master::leases::Lease;
use crate::schedule::MasterId;
use crate::settings::{MasterSettings, Settings};

const NOW: Time = Time::from_millis(100_000);

fn outsider() -> Addr {
    Addr::new("outsider", 1)
}

/// Returns the leader of epoch 1. Its set has one member, and another replica is outside it.
fn leader() -> (Core, Master) {
    let settings = Settings {
        myid: SentinelId::new("me"),
        announce_port: 1,
        announce_ip: None,
        seed: 1,
    };
    let mut core = Core::new(NOW, settings, Epoch::ZERO);
    core.survives_breaches = true;
    let (addr, settings) = (Addr::new("master", 1), MasterSettings::default());
    let mut master = Master::new(&mut core, MasterId(1), "demo", addr, 1, settings);
    master.restore_set(&mut core, "0/m/h/a@member:1".parse().ok());
    master.add_replica(&mut core, &outsider());
    let report = Info::parse("run_id:b\nrole:master\nmaster_replid:other");
    master.replicas.get_mut(&outsider()).unwrap().server.info = Some((NOW, Arc::new(report)));
    master.start_reelection(&mut core);
    store(&mut core);
    (core, master)
}

fn store(core: &mut Core) {
    let id = core.disk.take(NOW).unwrap();
    assert!(core.disk.persisted(NOW, id, true).is_empty());
}

/// Confirms the master with `set`. Returns the breach, after checking that nothing has changed.
fn confirm(core: &mut Core, master: &mut Master, set: &str) -> Option<Breach> {
    let failover = master.failover().unwrap().clone();
    master.confirm(core, &failover, set.parse().ok());
    assert_eq!(master.course, Course::Idle);
    let breach = master.obstacles.breach();
    assert_eq!(master.config.epoch(), Epoch(u64::from(breach.is_none())));
    breach
}

#[test]
fn a_confirmation_is_refused_if_its_set_could_lose_a_write() {
    let table = [
        ("0/m/h/a@member:1", None),
        ("0/m/h", None),
        ("0/restarted/new", Some("confirm a restarted master")),
        ("0/m/h/b@outsider:1", Some("admit a member")),
    ];
    for (set, expected) in table {
        let (mut core, mut master) = leader();
        let breach = confirm(&mut core, &mut master, set);
        assert_eq!(breach.is_some(), expected.is_some(), "{set}: {breach:?}");
        assert!(breach.zip(expected).is_none_or(|(a, b)| a.starts_with(b)));
    }
}

#[test]
fn a_leader_whose_lease_lasts_is_stopped_and_reported() {
    let (mut core, mut master) = leader();
    let lease = Lease::new(NOW, Duration::from_secs(1), Epoch::ZERO, None);
    assert!(
        master
            .leases
            .try_grant(&core, &master.votes, HolderId(1), lease)
    );
    assert!(confirm(&mut core, &mut master, "0/m/h").is_some());

    let mut effects = std::iter::from_fn(|| core.out.pop());
    let is_breach = |event: &Event| event.name == "+broken-invariant";
    assert!(effects.any(|it| matches!(it, Effect::Event(it) if is_breach(&it))));
    for seconds in [0, 10] {
        core.now = NOW + Duration::from_secs(seconds);
        master.check_obstacles(&mut core);
    }
    let reported = &master.obstacles.reported()[0];
    assert_eq!(reported.reason, "broken-invariant");
    assert!(reported.text.starts_with("sentinel me has refused to lead"));
}

#[test]
fn a_replica_outside_the_set_is_promoted_only_with_a_reported_loss() {
    let (core, mut master) = leader();
    let (to, until, order) = (outsider(), NOW, Order::Answered);
    master
        .course
        .update(Stage::WaitPromotion { to, until, order });
    assert!(master.check_promotion(&core, &outsider()).is_err());
    master
        .course
        .set_data(Vec::new(), Some(Default::default()), false);
    assert_eq!(master.check_promotion(&core, &outsider()), Ok(()));
}

#[test]
fn no_lease_follows_a_vote_for_another_leader() {
    let (mut core, mut master) = leader();
    core.rise(Epoch(2));
    master.vote_for(&mut core, SentinelId::new("peer"), Epoch(2));
    store(&mut core);
    assert!(master.check_lease(&core, Epoch(1)).is_err());
    assert_eq!(master.check_lease(&core, Epoch(2)), Ok(()));
}

#[test]
#[should_panic(expected = "a sentinel would confirm a restarted master")]
fn a_breach_panics_by_default() {
    let (mut core, mut master) = leader();
    core.survives_breaches = false;
    confirm(&mut core, &mut master, "0/restarted/new");
}
