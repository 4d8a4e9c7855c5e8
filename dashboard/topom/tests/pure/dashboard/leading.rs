//! A term, from its first order to its last.

use codis_topom::dashboard::StoreFailure;
use codis_topom::{edit, leader};

use super::*;

fn is_commit(call: &Call) -> bool {
    matches!(call, Call::Commit(_))
}

fn is_load(call: &Call) -> bool {
    matches!(call, Call::Load)
}

#[test]
fn what_arrives_together_is_stored_together() {
    let mut driver = Driver::leading();
    for id in [2, 3] {
        let decide = Box::new(move |cluster: &Cluster| edit::create_group(cluster, id));
        let request = Request::Edit(Audit::own("a test"), decide);
        let ticket = id as u64;
        driver
            .machine
            .handle(driver.now, Input::Asked { ticket, request });
    }
    driver.take();
    let (id, call) = driver.call(is_commit).unwrap();
    let Call::Commit(changes) = call else {
        panic!("{call:?}");
    };
    assert_eq!(changes.len(), 2);
    assert!(driver.replies.is_empty(), "nothing is stored yet");
    driver.answer(id, Answer::Stored(Ok(())));
    assert_eq!(driver.replies.len(), 2);
    let view = driver.machine.view().unwrap();
    assert_eq!(view.cluster.groups().count(), 3);
}

#[test]
fn a_check_of_an_older_group_does_not_mark_it_as_in_sync() {
    let mut records = records();
    records.proxies.clear();
    records.groups[0].out_of_sync = true;
    let mut changed = records.groups[0].clone();
    changed.servers[1].replica_group = true;
    let mut driver = Driver::leading_with(records);
    driver.edit(|_| Ok(vec![codis_topom::Change::PutGroup(changed)]));
    // The check runs while that change is being stored.
    for is_out_of_sync in [true, false] {
        driver.pass(Duration::from_millis(200));
        while let Some((id, _)) = driver.call(is_commit) {
            driver.answer(id, Answer::Stored(Ok(())));
        }
        let group = driver.machine.view().unwrap().cluster.group(1).unwrap();
        assert_eq!(group.out_of_sync, is_out_of_sync);
    }
}

/// It is not known what a store has that did not answer.
#[test]
fn after_a_store_that_failed_all_records_are_read_anew() {
    let mut driver = Driver::leading();
    driver.edit(|cluster| edit::create_group(cluster, 2));
    let (id, _) = driver.call(is_commit).unwrap();
    driver.answer(id, Answer::Nothing);
    let [Reply::Edited(Err(error))] = &driver.replies[..] else {
        panic!("{:?}", driver.replies);
    };
    assert_eq!(
        error.to_string(),
        "store: create group-[2] failed: no answer in time"
    );
    driver.edit(|cluster| edit::create_group(cluster, 2));
    assert!(driver.call(is_commit).is_none());
    let (id, _) = driver.call(is_load).unwrap();
    let mut found = records();
    found.groups.push(codis_core::model::Group {
        id: 2,
        ..codis_core::model::Group::default()
    });
    driver.answer(id, Answer::Records(Ok(Box::new(found))));
    let refused = driver.replies.pop().unwrap();
    let Reply::Edited(Err(error)) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(error.to_string(), "group-[2] already exists");
}

/// A process that was stopped finds its lease over before it orders anything.
#[test]
fn nothing_is_ordered_when_the_lease_is_over() {
    let mut driver = Driver::leading();
    driver.calls.clear();
    driver.others.clear();
    driver.now = Time::from_millis(61_000);
    driver.edit(|cluster| edit::create_group(cluster, 2));
    assert!(driver.calls.is_empty(), "{:?}", driver.calls);
    assert!(matches!(
        driver.others[..],
        [Effect::Leader(leader::Effect::StepDown(_))]
    ));
    assert_eq!(driver.machine.term(), None);
}

#[test]
fn a_write_that_the_store_refuses_ends_the_term() {
    let mut driver = Driver::leading();
    driver.edit(|cluster| edit::create_group(cluster, 2));
    let (id, _) = driver.call(is_commit).unwrap();
    driver.others.clear();
    let refused = StoreFailure {
        text: "store: update failed".to_owned(),
        cause: "the leader is another one".to_owned(),
        is_fenced: true,
    };
    driver.answer(id, Answer::Stored(Err(refused)));
    let is_end = |effect: &Effect| match effect {
        Effect::Leader(leader::Effect::StepDown(why)) => why.contains("is the leader"),
        _ => false,
    };
    assert!(driver.others.iter().any(is_end), "{:?}", driver.others);
}

#[test]
fn what_was_asked_for_before_the_end_is_stored_first() {
    let mut driver = Driver::leading();
    driver.edit(|cluster| edit::create_group(cluster, 2));
    let (id, _) = driver.call(is_commit).unwrap();
    driver.others.clear();
    driver.handle(Input::Close);
    assert!(driver.others.is_empty(), "the commit is in flight");
    driver.answer(id, Answer::Stored(Ok(())));
    assert!(matches!(
        driver.others.last(),
        Some(Effect::Leader(leader::Effect::StepDown(_)))
    ));
    driver.handle(Input::SteppedDown);
    driver.handle(Input::Released);
    assert!(driver.machine.is_closed());
}

/// The epoch of a group whose master an operator chose is the next one.
#[test]
fn a_promotion_asks_the_servers_and_waits_for_the_proxies() {
    let mut driver = Driver::leading();
    let (group, server) = (1, "r:1".to_owned());
    let silent = codis_topom::groups::inquiry::Silent::IsDead;
    let audit = Audit::own("a test");
    driver.ask(Request::Promote {
        audit,
        group,
        server,
        silent,
    });
    let mut ordered = Vec::new();
    for _ in 0..100 {
        driver.pass(Duration::from_millis(100));
        for (id, call) in std::mem::take(&mut driver.calls) {
            let answer = match call {
                Call::Commit(_) => Answer::Stored(Ok(())),
                Call::Proxy { call, .. } => of_proxy(match call {
                    ProxyCall::Stats => ProxyAnswer::Stats(ProxyFigures {
                        is_idle: false,
                        stall_fence: false,
                        stalls: 0,
                        ..ProxyFigures::default()
                    }),
                    ProxyCall::Slots => ProxyAnswer::Slots(Vec::new()),
                    _ => ProxyAnswer::Done,
                }),
                Call::Inspect { server, .. } if server == "r:1" => {
                    Answer::Server(codis_topom::groups::inquiry::ServerState::Info(
                        codis_topom::groups::inquiry::ServerInfo {
                            follows: codis_topom::groups::inquiry::Follows::Master,
                            linked: false,
                            loading: false,
                            offset: Some(1),
                        },
                    ))
                }
                Call::Follow { server, master, .. } => {
                    ordered.push((server, master));
                    Answer::Done(Ok(()))
                }
                _ => Answer::Nothing,
            };
            driver.answer(id, answer);
        }
    }
    let [Reply::Done(Ok(()))] = &driver.replies[..] else {
        panic!("{:?}", driver.replies);
    };
    let promoted = ("r:1".to_owned(), None);
    let follows = ("m:1".to_owned(), Some("r:1".to_owned()));
    assert_eq!(ordered, [promoted, follows]);
    let view = driver.machine.view().unwrap();
    let held = (view.cluster.master(1), view.cluster.epoch(1));
    assert_eq!(held, ("r:1", Epoch(1)));
}
