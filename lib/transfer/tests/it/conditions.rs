//! Servers that are full, busy, loading, stale, read-only or unable to save.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_bed::condition::Condition;
use codis_bed::plain::{Server, Text as _};
use codis_runtime::peer::Login;
use codis_transfer::{Act, Failure, Names, Request, sweep_pinned};
use tokio::sync::oneshot;

use crate::faults::{all, start};
use crate::follow::compare;

/// The copier checks each of its connections once a second.
const TWO_CHECKS: Duration = Duration::from_millis(2200);

fn filled() -> Server {
    let server = Server::start(&[]);
    server.run(&["DEBUG", "POPULATE", "1000"]);
    server
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_that_refuses_only_writes_is_copied() {
    let copy = async |condition: Condition| {
        let (source, target) = (filled(), Server::start(&[]));
        let entered = condition.enter(&source.addr());
        let running = start(&source).await;
        running.copy(&target, all()).await;
        tokio::time::sleep(TWO_CHECKS).await;
        running.complete(all()).await;
        entered.leave();
        compare(&source, &target).await;
    };
    tokio::join!(
        copy(Condition::Unsavable),
        copy(Condition::Full),
        copy(Condition::NoReplicas)
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_with_nothing_to_write_outlasts_long_scripts_at_both_ends() {
    let (source, target) = (filled(), Server::start(&[]));
    let running = start(&source).await;
    running.copy(&target, all()).await;
    let busy = [&source, &target].map(|it| Condition::Busy.enter(&it.addr()));
    tokio::time::sleep(TWO_CHECKS).await;
    busy.into_iter().for_each(|it| it.leave());
    for server in [&source, &target] {
        let errors = server.run(&["INFO", "errorstats"]).text();
        assert!(errors.contains("errorstat_BUSY"), "{errors}");
    }
    source.run(&["SET", "late", "1"]);
    running.complete(all()).await;
    compare(&source, &target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_that_refuses_writes_is_named_before_a_key_is_read() {
    let (source, target) = (filled(), Server::start(&[]));
    for condition in Condition::ALL {
        let entered = condition.enter(&target.addr());
        let (running, (done, answer)) = (start(&source).await, oneshot::channel());
        let request = Request::Copy {
            slots: all(),
            target: target.addr(),
            queued: None,
            done,
        };
        running.requests.send(request).await.unwrap();
        let failure = answer.await.unwrap().unwrap_err();
        let text = failure.to_string();
        assert!(text.contains(condition.code()), "{text}");
        assert!(text.contains(&target.addr()), "{text}");
        // Only a full target needs the operator; the other states may end in a moment.
        let is_stopped = matches!(failure, Failure::Stopped(_));
        assert_eq!(is_stopped, condition == Condition::Full, "{text}");
        assert_eq!(running.progress.figures().keys, 0, "{text}");
        entered.leave();
    }
    let running = start(&source).await;
    running.copy(&target, all()).await;
    running.complete(all()).await;
    compare(&source, &target).await;
}

/// Its `INFO` lists only the databases that it has loaded so far.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_loading_server_does_not_count_as_having_no_keys() {
    let server = Server::start(&[]);
    let mut client = server.client();
    client.run(&["SELECT", "10"]);
    client.run(&["SET", "k", "v"]);
    let _loading = Condition::Loading.enter(&server.addr());
    let (slot, name) = (all()[7], Names::new("test", "1").hold());
    let pins = || [(10, slot), (9, all()[8])].into_iter().collect();
    let (at, slots) = ((&*server.addr(), &Login::default()), BTreeSet::from([slot]));
    let error = sweep_pinned(at, &name, &slots, pins, Act::Delete).await;
    assert!(error.unwrap_err().to_string().contains("LOADING"));
}
