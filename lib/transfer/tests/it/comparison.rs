//! The comparison reports real differences only.

use std::time::Duration;

use codis_bed::plain::Server;
use codis_bed::relay::{Mode, Relay};
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

async fn differences(source: &Server, target: &str) -> Vec<String> {
    let targets = SlotId::all()
        .map(|slot| (slot, target.to_owned()))
        .collect();
    let (source, login) = (source.addr(), Login::default());
    let compared = codis_transfer::compare((&source, &login), (&targets, &login), 1, |_| ());
    let mut named = compared.await.unwrap().named;
    named.sort();
    named
}

#[codis_bed::test(flavor = "multi_thread")]
async fn ttls_that_are_read_seconds_apart_are_equal() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    for server in [&source, &target] {
        server.run(&["SET", "k", "v", "EXAT", "9999999999"]);
    }
    let slow = Relay::before(target.addr()).await;
    slow.set(Mode::Delay(Duration::from_millis(300)));
    assert_eq!(differences(&source, &slow.addr).await, [""; 0]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_may_expire_a_little_later_but_not_earlier() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    for (key, seconds) in [("delayed", "1005"), ("early", "980"), ("late", "1100")] {
        source.run(&["SET", key, "v", "EX", "1000"]);
        target.run(&["SET", key, "v", "EX", seconds]);
    }
    source.run(&["SET", "never", "v", "EX", "1000"]);
    target.run(&["SET", "never", "v"]);
    let found = differences(&source, &target.addr()).await;
    assert_eq!(found, ["early differs", "late differs", "never differs"]);
}

/// `PFCOUNT` would block at the paused source.
#[codis_bed::test(flavor = "multi_thread")]
async fn hyperloglogs_are_compared_by_their_registers() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let fill = "for i = 1, 500 do redis.call('PFADD', 'same', i) end";
    for (server, element) in [(&source, "a"), (&target, "b")] {
        server.run(&["EVAL", fill, "0"]);
        server.run(&["PFADD", "other", element]);
    }
    target.run(&["PFDEBUG", "TODENSE", "same"]);
    source.run(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    assert_eq!(
        differences(&source, &target.addr()).await,
        ["other differs"]
    );
}
