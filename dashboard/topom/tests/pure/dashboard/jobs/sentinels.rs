//! Reconciling, resetting and removing sentinels; unlisted replicas; maintenance.

use codis_core::api::SentinelMonitored;
use codis_core::records::Pause;
use codis_topom::dashboard::GroupReport;

use super::*;

#[test]
fn each_sentinel_has_its_own_backoff_and_a_change_reconciles_at_once() {
    let mut product = Product::new(&["s:1", "s:2"], |_| {});
    let script = |call: &Call| match of_sentinel(call)? {
        ("s:1", SentinelCall::Reconcile { .. }) => Some(Ok(Reading::Done)),
        (_, SentinelCall::Reconcile { .. }) => Some(Err("NOPERM")),
        _ => None,
    };
    product.run(10_000, script);
    assert_eq!(product.times("s:1 Reconcile"), [0, 3000, 6000, 9000]);
    let times = product.times("s:2 Reconcile");
    assert!(times[1] <= 1000 && times[3] - times[2] >= 2000, "{times:?}");
    assert_eq!(product.times("s:2 NextPoll"), [0; 0]);
    product.driver.edit(|it| edit::create_group(it, 2));
    product.run(10, script);
    assert_eq!(product.times("Reconcile").last(), Some(&10_000));
}

#[test]
fn a_sentinel_that_cannot_be_reached_is_removed_only_by_force() {
    for force in [false, true] {
        let mut product = Product::new(&["s:1"], |_| {});
        let sentinel = "s:1".to_owned();
        product.start(Task::RemoveSentinel { sentinel, force });
        product.run(100, |call| {
            (*of_sentinel(call)?.1 == SentinelCall::Forget).then_some(Err("down"))
        });
        assert_eq!(product.calls(&["Commit", "Forget"])[0], "Commit");
        assert_eq!(product.outcome().is_ok(), force);
        assert_eq!(product.cluster().has_sentinels(), !force);
    }
}

/// One sentinel that lists the replica `x:1` and counts `peers` other sentinels.
fn groups(lists: bool, follows: bool, peers: &str) -> Script {
    let replica = lists.then(|| fields(&[("ip", "x"), ("port", "1")]));
    let monitor = SentinelMonitored {
        master: fields(&[("flags", "master"), ("num-other-sentinels", peers)]),
        slaves: replica.into_iter().collect(),
    };
    let report = GroupReport {
        following: follows
            .then(|| "x:1".parse().unwrap())
            .into_iter()
            .collect(),
        shown: [("s:1".to_owned(), Some(monitor))].into(),
        ..GroupReport::default()
    };
    Some(Ok(Reading::Groups([(1, report)].into())))
}

#[test]
fn a_reset_waits_for_the_finding_to_last_and_a_wrong_count_is_reset_twice() {
    for (lists, peers, resets) in [
        (true, "0", &[10_000, 20_000][..]),
        (false, "1", &[4000, 8000]),
    ] {
        let mut product = Product::new(&["s:1"], |_| {});
        product.run(25_000, |call| match call {
            Call::Query(_) => groups(lists, false, peers),
            _ => (*of_sentinel(call)?.1 == SentinelCall::Reset(1)).then_some(Ok(Reading::Done)),
        });
        let resets: Vec<u64> = resets.iter().map(|at| at + 2000).collect();
        assert_eq!(product.times("Reset"), resets);
    }
}

#[test]
fn a_reset_for_a_wrong_count_is_repeated_until_it_succeeds() {
    let mut product = Product::new(&["s:1"], |_| {});
    for outcome in [Err("down"), Ok(Reading::Done)] {
        product.run(11_000, |call| match call {
            Call::Query(_) => groups(false, false, "1"),
            _ => (*of_sentinel(call)?.1 == SentinelCall::Reset(1)).then(|| outcome.clone()),
        });
    }
    assert_eq!(product.times("Reset"), [6000, 10_000, 14_000, 18_000]);
}

#[test]
fn an_unlisted_replica_has_priority_zero_until_it_stops_replicating() {
    let mut product = Product::new(&["s:1"], |_| {});
    let script = |follows: bool, member: &'static str| {
        move |call: &Call| match call {
            Call::Query(_) => groups(follows, follows, "0"),
            _ => Some(Ok(match of_server(call)?.0 {
                "x:1" => server(&[("slave_priority", "70"), ("run_id", "x")]),
                _ => server(&[("run_id", member)]),
            })),
        }
    };
    product.run(3000, script(true, "x"));
    assert_eq!(product.times("Set"), [0; 0], "a member has its run id");
    product.run(2000, script(true, "r"));
    assert_eq!(product.lent(Lent::Unlisted), [("x:1".to_owned(), 70)]);
    product.run(2000, script(false, "r"));
    let set = |to| format!("x:1 Set(\"slave-priority\", {to})");
    let calls = product.calls(&["Commit", "Set"]);
    assert_eq!(calls, ["Commit", &set(0), &set(70), "Commit"]);
    assert_eq!(product.lent(Lent::Unlisted), []);
}

#[test]
fn a_master_of_the_proxies_is_adopted_after_a_bounded_wait_for_their_polls() {
    let mut product = Product::new(&["s:1"], |_| {});
    product.start(Task::AdoptFromProxies);
    product.run(1600, |call| {
        let claims = vec![elected()];
        let is_complete = false;
        let reading = Reading::Claims {
            claims,
            is_complete,
        };
        matches!(call, Call::Query(Query::Claims)).then_some(Ok(reading))
    });
    assert_eq!(product.outcome(), Ok(()));
    assert_eq!(product.times("Commit")[0], 1500);
    assert_eq!(product.cluster().master(1), "r:1");
}

#[test]
fn a_pause_names_the_sentinels_that_do_not_confirm_it_and_expires() {
    let mut product = Product::new(&["s:1", "s:2"], |_| {});
    let pause = Pause {
        by: String::new(),
        at: 0,
        until: 60,
        note: String::new(),
    };
    product
        .driver
        .edit(|it| edit::pause_failover(it, 1, Some(pause)));
    product.start(Task::ConfirmPause {
        group: 1,
        until: 60,
    });
    let script = |now: i64| {
        move |call: &Call| {
            if matches!(call, Call::Query(Query::Findings)) {
                return Some(Ok(Reading::Findings(Vec::new(), now)));
            }
            let (addr, call) = of_sentinel(call)?;
            let until = if addr == "s:1" { "60" } else { "0" };
            let monitor = Reading::Monitor(fields(&[("failover-paused-until", until)]));
            (*call == SentinelCall::Monitor(1)).then_some(Ok(monitor))
        }
    };
    product.run(6000, script(59));
    assert!(product.outcome().unwrap_err().contains("it: s:2; "));
    assert_eq!(product.times("s:2 Monitor").last(), Some(&2950));
    assert_eq!(product.cluster().maintenance().paused.len(), 1);
    product.run(5000, script(60));
    assert!(product.cluster().maintenance().paused.is_empty());
}
