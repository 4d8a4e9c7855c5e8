//! Proxies with different users, names of hosts, and a coordinator that does not answer.

use codis_bed::operator::{admin, attempt, refused, until_absent};
use codis_bed::product::{Bed, Product, free_port, until};
use codis_bed::stores::{Kind, Store};
use serde_json::json;

#[codis_bed::test(flavor = "multi_thread")]
async fn proxies_with_different_users_are_reported_until_they_have_the_same_file() {
    let builder = Product::groups(&[0]).without_sentinels();
    let mut product = builder.proxies(1).start().await;
    let files = ["first.acl", "second.acl"].map(|name| product.bed.path(name));
    let mut proxies = Vec::new();
    for (file, keys) in files.iter().zip(["cart:*", "*"]) {
        let text = format!("user app on >pw ~{keys} +get\nuser old off\n");
        std::fs::write(file, text).unwrap();
        product.bed.proxy_settings = format!("proxy_acl_file = \"{}\"\n", file.display());
        proxies.push(product.bed.online_proxy(&product.board).await);
    }
    let (board, open) = (&product.board, &product.proxies[0].admin);
    let summary = board.finding("users-differ").await.summary;
    let expected = format!("Proxy {open} has no proxy_acl_file");
    assert!(summary.starts_with(&expected), "{summary}");
    let inventory = &board.get("/topom/status").await["inventory"];
    let version = inventory["proxies"][open]["version"].as_str().unwrap();
    assert!(version.starts_with(env!("CARGO_PKG_VERSION")), "{version}");

    admin(board, &format!("proxy remove {open} --force"));
    until("the two files are compared", async || {
        let summary = board.finding("users-differ").await.summary;
        summary.starts_with("The users of proxy")
    })
    .await;
    let same = "# the same users\r\nuser old off\r\nuser app on >pw ~cart:* +get";
    std::fs::write(&files[1], same).unwrap();
    until_absent(board, "users-differ").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn commands_for_hosts_take_the_names_of_the_description() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let board = &product.board;
    let hosts = [json!({ "address": "127.0.0.1", "name": "db1" })];
    let record = json!({ "revision": { "id": "a" }, "hosts": hosts }).to_string();
    board.put_body("description/X/none", &record).await;
    admin(board, "host zone db1 east");
    assert_eq!(board.stats().await.placement.zones["127.0.0.1"], "east");
    admin(board, "host drain db1 --force");
    assert!(board.stats().await.drained.contains_key("127.0.0.1"));
    admin(board, "host resume db1");
    assert!(board.stats().await.drained.is_empty());
}

async fn members_are_named(kind: Kind, name: &str) {
    let (bed, mut store) = (
        Bed::with_settings("leader_lease = \"4s\"\n"),
        Store::start(kind),
    );
    store.kill();
    let flag = format!("--{}={}", store.name(), store.addr());
    let board = bed.dashboard_offline("127.0.0.1", free_port(), &[&flag]);
    let cause = format!("{name} does not answer at {}", Store::host());
    for round in ["from the start", "after a term"] {
        until(round, async || {
            let status = attempt(&board, "codis-admin status", &[]).stdout;
            let status = String::from_utf8_lossy(&status);
            status.contains("because the coordinator does not answer") && status.contains(&cause)
        })
        .await;
        let error = refused(&board, "codis-admin group create 1", &cause);
        assert!(error.contains("topom is not online"), "{error}");
        store.restart();
        board.online().await;
        store.kill();
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_without_etcd_names_the_members() {
    members_are_named(Kind::Etcd, "etcd").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_without_zookeeper_names_the_members() {
    members_are_named(Kind::ZooKeeper, "ZooKeeper").await;
}
