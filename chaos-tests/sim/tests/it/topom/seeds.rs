//! Every profile over many seeds: what `make test-all` runs. `sim run --world topom` runs more.

use std::time::Duration;

use codis_sim::outcome::Stats;
use codis_sim::profile::Profile;

use crate::runs;

/// How long a promotion may hold its slots for proxies that do not accept the lock: 0.7 s, with a
/// margin because the clocks differ.
const UNDO_MAX: Duration = Duration::from_millis(701);
/// Seeds of each profile.
const SEEDS: u64 = 15;

fn hold(profile: Profile) -> Stats {
    let sum = runs::hold(profile, SEEDS);
    // A simulator in which nothing happens proves nothing.
    assert!(sum.moved > SEEDS * 4, "only {} keys moved", sum.moved);
    assert!(sum.writes > SEEDS * 100, "only {} writes", sum.writes);
    sum
}

#[test]
fn slots_move_under_load_and_nothing_is_refused() {
    let sum = hold(Profile::Moves);
    assert_eq!((sum.failed, sum.unknown, sum.tainted), (0, 0, 0));
    assert!(sum.promoted > SEEDS, "{} promotions", sum.promoted);
}

#[test]
fn dashboards_that_die_between_any_two_effects_do_no_harm() {
    let sum = hold(Profile::Dashboards);
    assert!(sum.crashes > SEEDS * 2, "{} crashes", sum.crashes);
    assert_eq!(sum.tainted, 0);
}

#[test]
fn dashboards_that_sleep_past_their_lease_do_no_harm() {
    let sum = hold(Profile::Pause);
    assert!(sum.terms > SEEDS * 2, "{} terms", sum.terms);
    assert_eq!(sum.tainted, 0);
}

#[test]
fn dashboards_that_are_suspended_and_believe_to_lead_do_no_harm() {
    let sum = hold(Profile::Suspend);
    assert!(sum.terms > SEEDS * 2, "{} terms", sum.terms);
}

#[test]
fn a_store_that_loses_acknowledgements_does_no_harm() {
    assert_eq!(hold(Profile::Store).tainted, 0);
}

#[test]
fn proxies_that_hang_hold_nothing_up_and_do_no_harm() {
    hold(Profile::Hang);
}

#[test]
fn proxies_that_start_with_nothing_do_no_harm() {
    // A write that a proxy sent before it died may reach a server after the slot has left it. Such
    // keys are not checked, and are rare (one in a hundred runs).
    let tainted = hold(Profile::Proxies).tainted;
    assert!(tainted <= SEEDS / 10, "{tainted} keys show nothing");
}

#[test]
fn proxies_out_of_reach_and_late_calls_do_no_harm() {
    assert_eq!(hold(Profile::Cut).tainted, 0);
}

#[test]
fn proxies_that_lie_are_found_out() {
    let sum = hold(Profile::Lie);
    assert!(sum.tainted > 0, "nobody lied");
}

#[test]
fn servers_that_hang_do_no_harm() {
    assert_eq!(hold(Profile::Servers).tainted, 0);
}

#[test]
fn proxies_of_codis_are_waited_for() {
    let sum = hold(Profile::Original);
    assert!(sum.undo_max > Duration::ZERO, "no lock was missed");
    assert!(sum.undo_max <= UNDO_MAX, "{:?}", sum.undo_max);
}

#[test]
fn what_waits_for_a_proxy_that_hangs_for_good_says_so() {
    let sum = hold(Profile::Stuck);
    assert!(sum.blocked > SEEDS / 2, "{} blocked", sum.blocked);
}

#[test]
fn masters_are_changed_while_servers_proxies_and_dashboards_stop() {
    let sum = hold(Profile::Promote);
    assert!(sum.promoted > SEEDS, "{} promotions", sum.promoted);
    assert!(sum.undo_max <= UNDO_MAX, "{:?}", sum.undo_max);
}

#[test]
fn proxies_come_and_go_while_dashboards_die() {
    let sum = hold(Profile::Fleet);
    assert!(sum.crashes > SEEDS * 2, "{} crashes", sum.crashes);
}

#[test]
fn orders_that_come_after_another_dashboard_leads_do_no_harm() {
    let sum = hold(Profile::Late);
    assert!(sum.terms > SEEDS * 2, "{} terms", sum.terms);
}

#[test]
fn everything_at_once_does_no_harm() {
    let sum = hold(Profile::Migrate);
    assert!(sum.promoted > SEEDS, "{} promotions", sum.promoted);
}

#[test]
fn whole_copies_of_slots_lose_nothing_whatever_strikes() {
    hold(Profile::Whole);
}
