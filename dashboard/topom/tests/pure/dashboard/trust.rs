//! A dashboard whose records may be older than the product.

use std::time::Duration;

use codis_core::api::Slot;
use codis_core::model::{ActionState, SlotAction, SlotMapping};
use codis_core::stamp::{Conflict, ProductId, ProductRecord, Stamp};
use codis_core::table::Revision;
use codis_topom::dashboard::{
    Answer, Audit, Call, Confirmation, Decide, Input, ProxyAnswer, ProxyCall, ProxyFigures, Reply,
    Request, Testimony, Trust, Witness,
};
use codis_topom::sentinels::watchlist::Leasing;
use codis_topom::{Change, Records, edit};

use super::{Driver, is_stats, of_proxy, records};

const fn stamp(id: u64, version: u64) -> Stamp {
    let id = Some(ProductId(id));
    Stamp { id, version }
}

/// Records at version 5, in which slot 0 is being copied to group 2.
fn migrating_records(has_leases: bool) -> Records {
    let mut stored: Records = records();
    stored.groups.extend(crate::groups(&[(2, &["m:2"])]));
    stored.slots.push(SlotMapping {
        id: 0,
        group_id: 1,
        action: SlotAction {
            index: 1,
            state: ActionState::Preparing,
            target_id: 2,
        },
    });
    stored.slot_actions.note_copy(2, 0);
    stored.product.stamp = stamp(1, 5);
    if has_leases {
        stored.sentinel.servers = ["s:1", "s:2", "s:3"].map(str::to_owned).into();
        stored.fence.leases = true;
    }
    stored
}

fn lead(stored: Records) -> Driver {
    Driver::leading_as(stored, |it| it.with_stamps(ProductId(9)))
}

fn migrating(has_leases: bool) -> Driver {
    lead(migrating_records(has_leases))
}

impl Driver {
    fn testify(&mut self, witness: Witness, stamp: Stamp) {
        let stored = matches!(witness, Witness::Sentinel(_)).then_some(stamp.version);
        self.handle(Input::Testified(Testimony {
            witness,
            stamp,
            stored,
        }));
    }

    fn poll_shows(&mut self, stamp: Option<Stamp>) {
        let (id, _) = self.call(is_stats).unwrap();
        let figures = ProxyFigures {
            stamp,
            ..ProxyFigures::default()
        };
        self.answer(id, of_proxy(ProxyAnswer::Stats(figures)));
    }

    /// Lets two seconds pass with a working store and a proxy that accepts slots.
    fn work(&mut self) {
        for _ in 0..20 {
            let is_easy =
                |it: &Call| matches!(it, Call::Commit(_) | Call::Proxy { .. }) && !is_stats(it);
            while let Some((id, call)) = self.call(is_easy) {
                self.answer(
                    id,
                    match call {
                        Call::Proxy {
                            call: ProxyCall::Slots,
                            ..
                        } => of_proxy(ProxyAnswer::Slots(Vec::new())),
                        Call::Proxy { .. } => of_proxy(ProxyAnswer::Done),
                        _ => Answer::Stored(Ok(())),
                    },
                );
            }
            self.pass(Duration::from_millis(100));
        }
    }

    fn version(&self) -> u64 {
        self.machine.view().unwrap().cluster.stamp().version
    }

    fn recover(&mut self, version: u64) {
        self.repair(Request::Recover, version);
    }

    fn repair(&mut self, request: fn(Audit, Decide) -> Request, version: u64) {
        let product = ProductRecord {
            stamp: stamp(1, version),
            digest: 0,
        };
        let decide = Box::new(move |_: &_| Ok(vec![Change::PutProduct(product)]));
        self.ask(request(Audit::own("a test"), decide));
        self.work();
    }

    /// Shows a sentinel that has a floor of this version, and has stored none.
    fn shows_floor(&mut self, n: u8, leasing: Leasing, version: u64) {
        let floor = Revision::of(self.machine.term().unwrap(), version, 1);
        self.handle(Input::Leasing {
            sentinel: format!("s:{n}"),
            leasing,
            floor,
        });
        self.handle(Input::Testified(Testimony {
            witness: sentinel(n),
            stamp: stamp(1, version),
            stored: Some(0),
        }));
    }

    fn sweeps(&self) -> bool {
        self.calls
            .iter()
            .any(|it| matches!(it.1, Call::Sweep { .. }))
    }

    fn conflict(&self) -> Option<Conflict> {
        match self.machine.trust().unwrap() {
            Trust::Outdated(objection) => Some(objection.conflict),
            Trust::Checking | Trust::Trusted => None,
        }
    }
}

fn sentinel(n: u8) -> Witness {
    Witness::Sentinel(format!("s:{n}"))
}

#[test]
fn one_witness_with_newer_records_stops_everything_but_a_recovery() {
    let mut driver = migrating(true);
    driver.edit(|it| edit::create_group(it, 3));
    driver.testify(sentinel(1), stamp(1, 5));
    driver.testify(sentinel(2), stamp(1, 6));
    driver.pass(Duration::from_secs(30));
    assert_eq!(driver.conflict(), Some(Conflict::Newer));
    let only_asks = |it: &Call| {
        matches!(
            it,
            Call::Proxy {
                call: ProxyCall::Stats | ProxyCall::Connect { .. },
                ..
            }
        )
    };
    assert!(
        driver.calls.iter().all(|it| only_asks(&it.1)),
        "{:?}",
        driver.calls
    );
    assert!(matches!(driver.replies[..], [Reply::Edited(Err(_))]));

    driver.recover(7);
    assert_eq!(driver.machine.trust(), Some(&Trust::Trusted));
}

#[test]
fn a_sweep_waits_for_a_majority_of_the_sentinels_but_not_for_a_silent_proxy() {
    let mut driver = migrating(true);
    driver.testify(sentinel(1), stamp(1, 5));
    driver.work();
    assert_eq!(driver.machine.trust(), Some(&Trust::Trusted));
    assert!(!driver.sweeps());
    driver.testify(sentinel(3), stamp(1, 4));
    driver.work();
    assert!(driver.sweeps());
}

#[test]
fn no_proxy_gets_slots_until_a_majority_of_the_sentinels_has_answered() {
    let is_about_slots = |it: &Call| {
        matches!(
            it,
            Call::Proxy {
                call: ProxyCall::Fill { .. } | ProxyCall::Slots | ProxyCall::Digest,
                ..
            }
        )
    };
    let mut driver = migrating(true);
    driver.testify(sentinel(1), stamp(1, 5));
    // This one has lost its state.
    driver.testify(sentinel(3), Stamp::default());
    driver.ask(Request::Refill(vec![0]));
    for _ in 0..30 {
        driver.pass(Duration::from_secs(1));
        assert!(driver.call(is_about_slots).is_none());
    }
    let (_, shown) = driver.machine.proxies().pop_first().unwrap();
    assert_eq!(
        shown.status.failing.unwrap(),
        codis_core::stamp::UNWITNESSED
    );
    driver.testify(sentinel(2), stamp(1, 5));
    assert!(driver.call(is_about_slots).is_some());
}

#[test]
fn a_change_before_any_sentinel_has_answered_hides_no_rollback() {
    let mut driver = migrating(true);
    driver.work();
    driver.edit(|it| edit::remove_sentinel(it, "s:3"));
    driver.work();
    assert_eq!(driver.version(), 5, "the next leader compares this one too");
    driver.testify(sentinel(1), stamp(1, 6));
    assert_eq!(driver.conflict(), Some(Conflict::Newer));
}

#[test]
fn the_version_covers_the_changes_of_the_wait_once_it_has_ended() {
    let mut driver = migrating(true);
    driver.testify(sentinel(1), stamp(1, 5));
    driver.work();
    driver.edit(|it| edit::remove_sentinel(it, "s:3"));
    for (n, expected) in [(1, (false, 5)), (2, (true, 6))] {
        driver.work();
        driver.testify(sentinel(n), stamp(1, 5));
        driver.work();
        assert_eq!((driver.machine.is_witnessed(), driver.version()), expected);
    }
}

#[test]
fn records_that_no_process_knows_wait_for_an_operator() {
    let answer = |driver: &mut Driver| {
        (1..=3).for_each(|n| driver.testify(sentinel(n), Stamp::default()));
        driver.work();
        driver.machine.confirmation().unwrap()
    };
    // A proxy may have missed a flip, even if its table is newer than the records.
    for version in [4, 5, 6] {
        let mut driver = migrating(true);
        driver.poll_shows(Some(stamp(1, version)));
        if version > 5 {
            driver.recover(version);
        }
        assert_eq!(answer(&mut driver), Confirmation::AwaitsOperator);
        assert_eq!((driver.version(), driver.sweeps()), (version.max(5), false));
        driver.repair(Request::Confirm, version.max(5));
        assert_eq!(answer(&mut driver), Confirmation::Complete);
    }
}

#[test]
fn a_proxy_gets_no_list_of_sentinels_before_the_slots_of_confirmed_records() {
    let is_list = |it: &Call| {
        matches!(
            it,
            Call::Proxy {
                call: ProxyCall::Sentinels(..),
                ..
            }
        )
    };
    let mut driver = migrating(true);
    for n in [1, 2] {
        driver.testify(sentinel(n), stamp(1, 5));
        driver.pass(Duration::from_secs(2));
        assert_eq!(driver.machine.is_witnessed(), n == 2);
        assert!(driver.call(is_list).is_none());
    }
}

#[test]
fn the_last_sentinel_confirms_nothing_to_the_next_leader() {
    let mut driver = migrating(true);
    driver.work();
    for lost in ["s:2", "s:3"] {
        driver.edit(move |it| edit::remove_sentinel(it, lost));
        driver.work();
    }
    let maintenance = |it: &Driver| it.machine.view().unwrap().cluster.maintenance().clone();
    let mut stored = migrating_records(true);
    stored.sentinel.servers.truncate(1);
    stored.maintenance = maintenance(&driver);

    let mut driver = lead(stored);
    driver.testify(sentinel(1), stamp(1, 5));
    driver.work();
    assert_eq!(
        driver.machine.confirmation(),
        Some(Confirmation::AwaitsOperator)
    );
    driver.repair(Request::Confirm, 6);
    driver.testify(sentinel(1), stamp(1, 5));
    driver.work();
    assert!(driver.machine.is_witnessed() && maintenance(&driver).witnesses.is_empty());
}

#[test]
fn a_recovery_without_a_majority_hides_no_later_flip() {
    let mut driver = migrating(true);
    driver.testify(sentinel(1), stamp(1, 6));
    driver.recover(6);
    assert_eq!(driver.conflict(), None);
    assert!(!driver.machine.is_witnessed());
    driver.testify(sentinel(2), stamp(1, 7));
    assert_eq!(driver.conflict(), Some(Conflict::Newer));
    driver.recover(8);
    driver.testify(sentinel(1), stamp(1, 6));
    assert!(
        !driver.machine.is_witnessed(),
        "earlier answers do not count"
    );
    driver.testify(sentinel(2), stamp(1, 7));
    assert!(driver.machine.is_witnessed());
}

#[test]
fn a_floor_shows_a_kept_state_only_if_it_predates_stored_versions() {
    for (version, counts) in [(5, false), (0, true)] {
        let mut driver = migrating(true);
        driver.testify(sentinel(1), stamp(1, 5));
        driver.shows_floor(2, Leasing::Ready, version);
        driver.work();
        assert_eq!(driver.machine.is_witnessed(), counts);
    }
}

#[test]
fn a_sentinel_without_leases_does_not_end_the_wait() {
    let mut driver = migrating(true);
    let has_leases = |it: &Driver| it.machine.view().unwrap().cluster.fence().leases;
    driver.shows_floor(1, Leasing::Unsupported, 5);
    driver.work();
    assert!(has_leases(&driver) && !driver.machine.is_witnessed());
    driver.testify(sentinel(2), stamp(1, 5));
    driver.testify(sentinel(3), stamp(1, 5));
    driver.work();
    assert!(!has_leases(&driver));
}

#[test]
fn without_a_witness_an_inherited_sweep_asks_the_keys() {
    for (shown, needs_check) in [(stamp(1, 5), false), (Stamp::default(), true)] {
        let mut driver = migrating(false);
        driver.poll_shows(Some(shown));
        driver.work();
        let check = driver.call(|it| matches!(it, Call::CheckSweep { .. }));
        assert_eq!(
            (check.is_some(), driver.sweeps()),
            (needs_check, !needs_check)
        );
    }
}

#[test]
fn a_proxy_of_codis_that_serves_the_target_shows_a_finished_migration() {
    for (group, expected) in [(1, None), (2, Some(Conflict::Newer))] {
        let mut driver = migrating(false);
        driver.poll_shows(None);
        let is_slots = |it: &Call| {
            matches!(
                it,
                Call::Proxy {
                    call: ProxyCall::Slots,
                    ..
                }
            )
        };
        let (id, _) = driver.call(is_slots).unwrap();
        let slot = Slot {
            backend_addr: format!("m:{group}"),
            backend_addr_group_id: group,
            ..Slot::default()
        };
        driver.answer(id, of_proxy(ProxyAnswer::Slots(vec![slot])));
        assert_eq!(driver.conflict(), expected);
    }
}

#[test]
fn another_product_stops_only_records_that_no_witness_confirms() {
    let (mut driver, stranger) = (migrating(true), || Witness::Proxy("q:1".to_owned()));
    driver.testify(stranger(), stamp(2, 1));
    assert_eq!(driver.conflict(), Some(Conflict::Foreign));
    driver.pass(Duration::from_secs(20));
    assert_eq!(driver.conflict(), None, "it has left");
    driver.testify(sentinel(1), stamp(1, 5));
    driver.testify(stranger(), stamp(2, 99));
    assert_eq!(driver.conflict(), None);
}

#[test]
fn only_a_change_of_what_is_served_raises_the_version() {
    let mut driver = Driver::leading_as(records(), |it| it.with_stamps(ProductId(9)));
    let stored = |driver: &mut Driver| {
        driver.work();
        driver.machine.view().unwrap().cluster.stamp()
    };
    assert_eq!(stored(&mut driver), stamp(9, 1), "records of a release");
    driver.edit(|it| edit::create_group(it, 3));
    assert_eq!(stored(&mut driver), stamp(9, 1));
    driver.edit(|it| edit::remove_server(it, 1, "r:1"));
    assert_eq!(stored(&mut driver), stamp(9, 2));
    assert_eq!(driver.machine.view().unwrap().layout.revision.version(), 2);
}
