//! A write in flight gets its reply after a failover, and takes effect once.

mod series;

use codis_bed::operator::admin;
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, until};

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

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_the_new_master_lacks_are_resent_in_order_but_no_suspect_script() {
    let builder = Product::groups(&[1]).proxy_settings("ha_read_lease = true\nha_hold = \"60s\"");
    let mut product = builder.proxies(1).start().await;
    let mut client = watched_client(&product).await;
    product.groups[0][0].process.freeze();
    send(
        &mut client,
        "RPUSH l a; LLEN l; EVAL return 1 l; RPUSH l b; LLEN l",
    );
    let replies = [(); 5].map(|()| client.read().text());
    assert!(
        replies[2].contains("outcome of the write is unknown"),
        "{replies:?}"
    );
    assert_eq!([0, 1, 3, 4].map(|it| &*replies[it]), ["1", "1", "2", "2"]);
    assert_eq!(client.text(&["LRANGE", "l", "0", "-1"]), "a b");
    assert_eq!(
        ["resent", "unknown"].map(|it| count(product.data(), it)),
        [2, 1]
    );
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
