//! A write in flight gets its reply after a failover, and takes effect once.

mod overload;
mod series;

use codis_bed::operator::admin;
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, until};
use codis_core::slot::SlotId;

const UNCONFIRMED_READS: &str = "ha_hold = \"60s\"\nproxy_read_ack = false";

fn send(client: &mut Client, lines: &str) {
    client.send_raw((lines.replace("; ", "\r\n") + "\r\n").as_bytes());
}

fn count(addr: &str, outcome: &str) -> u64 {
    let info = Client::connect(addr).text(&["INFO", "proxy"]);
    let (_, rest) = info
        .split_once(&format!("total_writes_{outcome}:"))
        .unwrap();
    rest.lines().next().unwrap().parse().unwrap()
}

/// Connects, and writes until the proxy has sampled each replica.
async fn watched_client(product: &Product) -> Client {
    let mut client = Client::connect(product.data());
    for replica in &product.groups[0][1..] {
        until("the replica is sampled", async || {
            client.run(&["INCR", "warm"]);
            Client::connect(&replica.addr)
                .text(&["CLIENT", "LIST", "TYPE", "pubsub"])
                .contains("cmd=info")
        })
        .await;
    }
    (0..3).for_each(|_| drop(client.run(&["INCR", "warm"])));
    client
}

/// Reads as many replies as `expected` has, and compares them. Errors have short names.
fn expect(client: &mut Client, expected: &str) {
    let errors = [
        ("not executed: its master has failed", "withheld"),
        ("not executed: an earlier write", "behind"),
        ("outcome of the write is unknown", "unknown"),
        ("READONLY", "refused"),
    ];
    for (number, wanted) in expected.split("; ").enumerate() {
        let reply = client.read().text();
        let error = errors.iter().find(|(text, _)| reply.contains(text));
        let reply = error.map_or(&*reply, |(_, name)| name);
        assert_eq!(reply, wanted, "reply {number} of {expected:.80}");
    }
}

/// Pipelines for a master that hangs, their replies, and what remains in the list `$`, which
/// had the element `old`. The key `%` is in another group.
const PIPELINES: [[&str; 3]; 9] = [
    ["RPUSH $ a; LLEN $; RPUSH $ b", "2; 2; 3", "old a b"],
    ["DEL $; RPUSH $ new", "withheld; behind", "old"],
    [
        "RPUSH $ a; LLEN $; EVAL return 1 $; RPUSH $ b; LLEN $",
        "2; 2; withheld; behind; 2",
        "old a",
    ],
    [
        "DEL $; MULTI; RPUSH $ a; EXEC; SET % v",
        "withheld; OK; QUEUED; behind; OK",
        "old",
    ],
    [
        "MULTI; DEL $; EXEC; RPUSH $ a",
        "OK; QUEUED; withheld; behind",
        "old",
    ],
    [
        "DEL $; WATCH $; MULTI; LPOP $; EXEC",
        "withheld; OK; OK; QUEUED; behind",
        "old",
    ],
    [
        "LTRIM $ 1 0; BLPOP $ 0; MSET $ a $x b",
        "withheld; behind; behind",
        "old",
    ],
    ["DEL $ %; RPUSH $ a", "unknown; behind", "old"],
    ["SADD %s m; DEL $; SUNION $s %s", "1; withheld; m", "old"],
];

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_the_new_master_lacks_are_resent_in_order_up_to_a_suspect_one() {
    let settings = "ha_hold = \"60s\"";
    let other = SlotId::of_key(b"other").get();
    let slots = [
        (0..=other - 1, 1),
        (other + 1..=1023, 1),
        (other..=other, 2),
    ];
    let builder = Product::groups(&[1, 0]).slots(&slots);
    let mut product = builder.proxy_settings(settings).proxies(1).start().await;
    let mut clients = Vec::new();
    for number in 0..PIPELINES.len() + 2 {
        let mut client = watched_client(&product).await;
        client.run(&["RPUSH", &format!("l{number}"), "old"]);
        clients.push(client);
    }
    let [clients @ .., watcher, long] = &mut clients[..] else {
        unreachable!()
    };
    watcher.run(&["WATCH", "w"]);
    product.groups[0][0].process.freeze();
    for (number, [lines, ..]) in PIPELINES.iter().enumerate() {
        let lines = lines.replace('$', &format!("l{number}"));
        send(&mut clients[number], &lines.replace('%', "{other}"));
    }
    send(watcher, "MULTI; DEL w; EXEC; INCR w");
    // The transactions must be sent before this pipeline fills the window. A round of the worker
    // has fewer polls than that.
    (0..5).for_each(|_| drop(long.run(&["CLIENT", "ID"])));
    // Most of it waits in the session's buffer and in the socket.
    send(long, &format!("DEL n{}", "; INCR n".repeat(30_000)));

    expect(long, &format!("withheld{}", "; behind".repeat(30_000)));
    assert_eq!(long.text(&["INCR", "n"]), "1");
    expect(watcher, "OK; QUEUED; unknown; behind");
    for (number, [_, replies, list]) in PIPELINES.iter().enumerate() {
        let client = &mut clients[number];
        expect(client, replies);
        send(client, &format!("LRANGE l{number} 0 -1; DEL l{number}"));
        expect(client, &format!("{list}; 1"));
    }
    assert_eq!(
        ["resent", "unknown"].map(|it| count(product.data(), it)),
        [3, 2]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_demoted_master_refuses_stops_its_pipeline() {
    let builder = Product::groups(&[1]).proxy_settings(UNCONFIRMED_READS);
    let product = builder.proxies(1).start().await;
    let mut client = watched_client(&product).await;
    client.run(&["RPUSH", "l", "old"]);
    let mut direct = Client::connect(&product.groups[0][0].addr);
    // No sentinel can reopen it before it has answered the pipeline.
    direct.run(&["REPLICAOF", "127.0.0.1", "2"]);
    direct.run(&["ACL", "SETUSER", "default", "-slaveof", "-replicaof"]);
    send(&mut client, "DEL l; LLEN l; RPUSH l new");
    expect(&mut client, "refused; 1");
    direct.run(&["ACL", "SETUSER", "default", "+@all"]);
    expect(&mut client, "behind");
    send(&mut client, "DEL l");
    expect(&mut client, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_a_reader_has_seen_does_not_return_under_another_id() {
    let builder = Product::groups(&[1]).proxy_settings(UNCONFIRMED_READS);
    let mut product = builder.proxies(1).start().await;
    let mut producer = watched_client(&product).await;
    let mut reader = Client::connect(product.data());
    let master = &mut product.groups[0][0];
    let mut direct = Client::connect(&master.addr);
    for user in direct.text(&["ACL", "USERS"]).split(' ') {
        direct.run(&["ACL", "SETUSER", user, "-psync", "-sync"]);
    }
    assert_eq!(direct.text(&["CLIENT", "KILL", "TYPE", "replica"]), "1");
    send(&mut producer, "XADD s 1-1 job a; XADD s * job b");
    let seen = reader.text(&["XREAD", "BLOCK", "0", "STREAMS", "s", "1-1"]);
    master.process.kill();
    assert!(seen.ends_with("job b"), "{seen}");
    send(&mut producer, "XADD s * job c");
    expect(&mut producer, "1-1; unknown; behind");
    assert_eq!(reader.text(&["XRANGE", "s", "-", "+"]), "1-1 job a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_the_new_master_has_gets_the_reply_of_the_old_one() {
    let builder = Product::groups(&[2]).proxy_settings("ha_hold = \"60s\"");
    let mut product = builder.proxies(1).start().await;
    let mut client = watched_client(&product).await;
    let [master, fast, slow] = &mut product.groups[0][..] else {
        unreachable!()
    };
    let mut replica = Client::connect(&fast.addr);
    slow.call(&["CLIENT", "PAUSE", "60000", "WRITE"])
        .await
        .unwrap();
    send(&mut client, "MULTI; INCR n; INCR n; EXEC");
    until("one replica has it", async || {
        replica.text(&["GET", "n"]) == "2"
    })
    .await;
    // This follows the master's reply to the proxy.
    master.call(&["PING"]).await.unwrap();
    master.process.kill();
    let proxy = &product.proxies[0];
    until("the link is lost", async || {
        proxy.process.log().contains("link lost")
    })
    .await;
    slow.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    assert_eq!([(); 4].map(|()| client.read().text())[3], "1 2");
    assert_eq!(client.text(&["GET", "n"]), "2");
    assert_eq!(count(&proxy.data, "recovered"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_closes_its_clients_only_once_another_one_can_serve_them() {
    let settings = "proxy_read_ack = true\nsession_break_on_unready = true";
    let mut product = Product::groups(&[1])
        .proxy_settings(settings)
        .proxies(2)
        .start()
        .await;
    let mut client = Client::connect(product.data());
    // Neither proxy can confirm reads in this mode.
    admin(&product.board, "write-ack 0");
    until("no proxy is ready", async || {
        let polls = product.board.stats().await.proxy.stats.into_values();
        polls
            .filter(|it| it.stats.as_ref().is_some_and(|it| it.ready == Some(false)))
            .count()
            == 2
    })
    .await;
    tokio::time::sleep(std::time::Duration::from_secs(6)).await;
    assert_eq!(client.text(&["PING"]), "PONG");
    product.bed.proxy_settings.clear();
    let _ready = product.bed.online_proxy(&product.board).await;
    until("it is closed", async || client.try_run(&["PING"]).is_none()).await;
}
