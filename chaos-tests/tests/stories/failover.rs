//! One fault loses no acknowledged write, and only one server acknowledges the writes of a key.

use std::time::Duration;

use codis_bed::load::{Lane, Options, Workload, counters};
use codis_bed::operator::until_writes;
use codis_bed::plain::{Client, Text as _};
use codis_bed::process::{Process, Signal};
use codis_bed::product::{Product, until};

/// The counters of each client.
const COUNTERS: u64 = 8;
/// A proxy that does not wait for the replica replies well within this time.
const SILENCE: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread")]
async fn no_client_sees_a_write_before_the_replica_has_it() {
    let product = Product::groups(&[1]).proxies(2).start().await;
    let (master, replica) = (&product.groups[0][0], &product.groups[0][1]);
    let [mut writer, mut reader] = [0, 1].map(|at| Client::connect(&product.proxies[at].data));
    for client in [&mut writer, &mut reader] {
        assert_eq!(client.text(&["SET", "before", "v"]), "OK");
    }
    // The replica answers the sentinels, and applies nothing.
    let pause = ["CLIENT", "PAUSE", "60000", "WRITE"];
    replica.call(&pause).await.unwrap();
    writer.send(&["XADD", "k", "1-1", "f", "v"]);
    until("the master has the write", async || master.has("k").await).await;
    reader.send(&["XREAD", "STREAMS", "k", "0"]);
    assert!(writer.is_silent_for(SILENCE), "the write is acknowledged");
    assert!(reader.is_silent_for(SILENCE), "the write is read");
    assert!(!replica.has("k").await);

    replica.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    assert_eq!(writer.read().text(), "1-1");
    assert_eq!(reader.read().text(), "k 1-1 f v");
    assert!(replica.has("k").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_masters_lose_no_acknowledged_write_and_repeat_none() {
    let mut product = Product::groups(&[1]).proxies(2).start().await;
    let lanes = product.proxies.iter().map(|proxy| {
        let keys = (0..COUNTERS).map(|number| format!("{}:{number}", proxy.data));
        Lane::counters(proxy.data.parse().unwrap(), 0, keys.collect())
    });
    let options = Options {
        pause: Duration::from_millis(2),
        patience: Duration::from_secs(60),
        reconnects: false,
    };
    let load = Workload::start(lanes, options).unwrap();
    until_each_counter_is_written(&load).await;
    for (old, new) in [(0, 1), (1, 0)] {
        product.groups[0][old].process.kill();
        until_master(&product, new).await;
        until_each_counter_is_written(&load).await;
        product.groups[0][old].process.restart().unwrap();
        until("the former master is in sync", async || {
            let sets = product.board.stats().await.write_ack.sets;
            sets["1"].members == [product.groups[0][old].addr.as_str()]
        })
        .await;
    }

    let history = load.stop().unwrap();
    assert_eq!(counters::wrong_replies(&history), [""; 0]);
    let mut client = Client::connect(product.data());
    for ((_, key), counted) in counters::ledger(&history, |error| error.contains("is unknown")) {
        let value = client.text(&["GET", &key]).parse().unwrap();
        assert!(counted.contains(value), "{key} is {value}: {counted:?}");
    }
}

/// The test is the sender that has paused just before its order, on the connection that a sentinel
/// or a dashboard would have prepared for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_order_does_not_undo_a_failover() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    let mut sender = Client::connect(&product.groups[0][1].addr);
    let mark = ["CLIENT", "SETNAME", "paused+codis-order"];
    assert_eq!(sender.text(&mark), "OK");
    product.groups[0][0].process.kill();
    until_master(&product, 1).await;
    until_writes(product.data(), "after").await;

    let [former, master] = [0, 1].map(|at| &product.groups[0][at]);
    let (host, port) = former.addr.split_once(':').unwrap();
    assert_eq!(sender.try_run(&["REPLICAOF", host, port]), None);
    assert_eq!(master.info("role").await.unwrap(), "master");
    assert!(master.has("after").await);
}

/// Filtering packets needs root. Here the two sides run in turn, so neither receives anything from
/// the other. The dashboard is on neither side.
#[tokio::test(flavor = "multi_thread")]
async fn a_master_and_a_proxy_that_are_cut_off_acknowledge_nothing() {
    let product = Product::groups(&[1]).proxies(2).start().await;
    let (servers, proxies) = (&product.groups[0], &product.proxies);
    let minority = [&servers[0].process, &proxies[0].process];
    let mut majority = vec![&servers[1].process, &proxies[1].process];
    majority.extend(product.sentinels.iter().map(|sentinel| &sentinel.process));
    let [mut isolated, mut served] = [0, 1].map(|at| Client::connect(&proxies[at].data));
    assert_eq!(isolated.text(&["APPEND", "k", "a"]), "1");

    signal(&[&product.board.process, &proxies[0].process], Signal::STOP);
    // The kernel would keep the news of the failover for the stopped proxy.
    for sentinel in &product.sentinels {
        for kind in ["pubsub", "normal"] {
            let close = ["CLIENT", "KILL", "TYPE", kind];
            sentinel.call(&close).await.unwrap();
        }
    }
    signal(&minority, Signal::STOP);
    until_writes(&proxies[1].data, "other").await;
    assert_eq!(served.text(&["APPEND", "k", "b"]), "2");

    signal(&majority, Signal::STOP);
    signal(&minority, Signal::CONT);
    isolated.send(&["APPEND", "k", "x"]);
    isolated.send(&["GET", "k"]);
    for reply in [isolated.read().text(), isolated.read().text()] {
        assert!(reply.contains("no lease"), "{reply}");
    }
    assert_eq!(servers[0].info("role").await.unwrap(), "master");

    signal(&majority, Signal::CONT);
    product.board.process.signal(Signal::CONT);
    let has_rejoined = async || servers[0].follows(&servers[1]).await;
    until("the former master is a replica", has_rejoined).await;
    until_writes(&proxies[0].data, "other").await;
    assert_eq!(isolated.text(&["APPEND", "k", "c"]), "3");
    assert_eq!(served.text(&["GET", "k"]), "abc");
}

fn signal(side: &[&Process], signal: Signal) {
    side.iter().for_each(|process| process.signal(signal));
}

async fn until_master(product: &Product, server: usize) {
    until("the replica is promoted", async || {
        product.board.order(1).await[0] == product.groups[0][server].addr
    })
    .await;
}

async fn until_each_counter_is_written(load: &Workload) {
    let goal = load.counts().into_iter().max().unwrap() + 10 * COUNTERS;
    until("each proxy accepts writes", async || {
        load.acked_min() >= goal
    })
    .await;
}
