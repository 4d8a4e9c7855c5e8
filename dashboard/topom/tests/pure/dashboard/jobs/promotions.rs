//! Manual promotions through the sentinels.

use codis_topom::dashboard::{Failover, Readiness};
use codis_topom::groups::inquiry::{Follows, ServerInfo, ServerState, Silent};
use codis_topom::sentinels::adopt::adopt;

use super::*;

/// Returns the state of the master `m:1`, or of a replica that has all its data.
pub(super) fn linked(server: &str) -> ServerState {
    ServerState::Info(ServerInfo {
        follows: if server == "m:1" {
            Follows::Nobody
        } else {
            Follows::Master
        },
        linked: true,
        loading: false,
        offset: Some(0),
    })
}

fn promoting(silent: Silent) -> Product {
    let mut product = Product::new(&["s:1"], |_| {});
    let (group, server) = (1, "r:1".to_owned());
    product.start(Task::HandOver {
        group,
        server,
        silent,
    });
    product
}

/// A sentinel that sees the candidate with `role` and priority 1.
fn peers(role: &'static str, reply: fn(&Failover) -> Script) -> impl Fn(&Call) -> Script {
    move |call| {
        Some(Ok(match (call, of_sentinel(call)) {
            (Call::Query(Query::Readiness(_)), _) => Reading::Readiness(Readiness {
                master_answers: true,
                ..Readiness::default()
            }),
            (_, Some((_, SentinelCall::Failover(_, how)))) => return reply(how),
            (_, Some((_, SentinelCall::Replicas(..)))) => {
                let shown = fields(&[("role-reported", role), ("slave-priority", "1")]);
                Reading::Replicas([("r:1".to_owned(), shown)].into())
            }
            _ if matches!(of_server(call), Some((_, ServerCall::Demote(..)))) => Reading::Done,
            _ => of_server(call).map(|_| server(&[("role", "master"), ("slave_priority", "0")]))?,
        }))
    }
}

#[test]
fn the_old_master_is_demoted_once_the_candidate_is_adopted() {
    let mut product = promoting(Silent::MayLive);
    let script = peers("slave", |_| Some(Ok(Reading::Done)));
    product.run(1000, &script);
    let (group, server, silent) = (1, "r:1".to_owned(), Silent::MayLive);
    product.start(Task::HandOver {
        group,
        server,
        silent,
    });
    assert!(product.outcome().unwrap_err().contains("promoting"));
    product.driver.edit(|it| adopt(it, &elected(), ""));
    product.run(100, &script);
    assert_eq!(product.outcome(), Ok(()));
    let ordered = "s:1 Failover(1, Coordinated(\"r:1\"))";
    assert_eq!(
        product.calls(&["Failover", "Demote"]),
        [ordered, "m:1 Demote(\"r:1\", 3s)"]
    );
}

#[test]
fn with_an_in_sync_set_only_the_sentinels_demote_the_old_master() {
    let mut product = Product::new(&["s:1"], |records| records.fence.sync = true);
    product.start(Task::HandOver {
        group: 1,
        server: "r:1".to_owned(),
        silent: Silent::MayLive,
    });
    let script = peers("slave", |_| Some(Ok(Reading::Done)));
    product.run(1000, &script);
    product.driver.edit(|it| adopt(it, &elected(), ""));
    product.run(100, &script);
    assert_eq!(product.outcome(), Ok(()));
    assert!(product.calls(&["Demote"]).is_empty());
}

#[test]
fn a_linked_candidate_that_is_refused_is_retried_for_twelve_seconds() {
    let mut product = promoting(Silent::MayLive);
    product.run(15_000, peers("slave", |_| Some(Err("NOGOODSLAVE"))));
    assert!(product.outcome().unwrap_err().contains("NOGOODSLAVE"));
    let times = product.times("Failover");
    assert_eq!((times[1], times.last()), (500, Some(&12_000)));
}

#[test]
fn force_follows_a_refusal_whose_reason_is_kept_if_force_is_unknown() {
    let mut product = promoting(Silent::IsDead);
    let reply = |how: &Failover| match how {
        Failover::Forced(_) => Some(Err("ERR Unknown failover option")),
        _ => Some(Err("NOGOODSLAVE lags")),
    };
    product.run(13_000, peers("slave", reply));
    assert!(product.outcome().unwrap_err().ends_with("NOGOODSLAVE lags"));
    assert!(product.calls(&["Failover"])[1].contains("Forced"));
}

#[test]
fn a_stock_sentinel_fails_over_once_it_sees_a_replica_and_priorities_are_restored() {
    let mut product = promoting(Silent::MayLive);
    let reply = |how: &Failover| match how {
        Failover::Any => Some(Ok(Reading::Done)),
        _ => Some(Err("ERR wrong number of arguments")),
    };
    product.run(6000, peers("master", reply));
    assert_eq!(product.lent(Lent::Promotion), [("r:1".to_owned(), 0)]);
    product.run(31_000, peers("slave", reply));
    assert!(product.outcome().unwrap_err().contains("within 30 s"));
    assert_eq!(product.times("Any"), [6000]);
    assert_eq!(product.times("r:1 Set"), [0, 36_000]);
    assert_eq!(product.lent(Lent::Promotion), []);
}

#[test]
fn a_priority_that_an_interrupted_promotion_left_is_restored_with_retries() {
    let mut product = Product::new(&[], |records| {
        records.topologies = vec![crate::topology(1, 0, "m:1")];
        records.topologies[0].priorities = [("r:1".to_owned(), 70)].into();
    });
    product.run(1000, |_| Some(Err("down")));
    product.run(15_000, |_| Some(Ok(Reading::Done)));
    assert_eq!(product.times("r:1 Set(\"slave-priority\", 70)"), [0, 5000]);
    assert_eq!(product.lent(Lent::Promotion), []);
}

#[test]
fn a_candidate_that_was_never_linked_is_refused_if_the_master_is_dead_and_another_was() {
    for is_dead in [true, false] {
        let mut product = Product::new(&[], |records| {
            records.groups = crate::groups(&[(1, &["m:1", "r:1", "r:2"])]);
        });
        let (group, candidate) = (1, "r:1".to_owned());
        product.start(Task::CheckCandidate {
            group,
            server: candidate,
        });
        product.run(10, |call| match of_server(call)?.0 {
            "m:1" if is_dead => Some(Err("down")),
            "r:2" => Some(Ok(server(&[("master_link_status", "up")]))),
            _ => Some(Ok(server(&[("master_host", "m")]))),
        });
        assert_eq!(product.outcome().is_err(), is_dead);
    }
}

/// If that order arrived second, the new master would follow the old one.
#[test]
fn a_promotion_waits_for_the_order_of_its_candidates_sync_action() {
    let mut product = Product::new(&[], |_| {});
    product.driver.edit(|it| edit::create_sync(it, "r:1"));
    product.run(100, |_| None);
    let driver = &mut product.driver;
    driver.ask(Request::Promote {
        audit: Audit::own("a test"),
        group: 1,
        server: "r:1".to_owned(),
        silent: Silent::MayLive,
    });
    product.run(3000, |_| None);
    assert_eq!(product.times("r:1 Follow").len(), 1, "{:?}", product.log);
    let order = product
        .open
        .iter()
        .find(|it| matches!(it.1, Call::Follow { .. }));
    let (id, _) = order.unwrap();
    product.driver.answer(*id, Answer::Done(Ok(())));
    product.run(100, |_| None);
    assert_eq!(product.times("r:1 Follow").len(), 2, "{:?}", product.log);
}
