//! Commands that would harm the product, and settings that make a server unfit.

use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{Product, Redis, until};
use codis_core::resp::Value;

use super::older::{is_master, members};
use super::operator::{admin, follow_finding, refused, until_writes};
use super::settings::value;
use crate::tool::{admin_with, stderr};

/// Writes 3,000 keys of 2 KB.
fn fill(addr: &str) {
    let (mut client, value) = (Client::connect(addr), "v".repeat(2000));
    (0..3000).for_each(|n| client.send(&["SET", &format!("key{n}"), &value]));
    (0..3000).for_each(|_| assert_eq!(client.read(), Value::ok()));
}

fn apply(product: &Product, groups: &[&[&Redis]], flags: &str) -> String {
    let group = |(id, servers): (u32, &&[&Redis])| {
        let servers = Vec::from_iter(servers.iter().map(|it| &it.addr));
        format!("[[groups]]\nid = {id}\nservers = {servers:?}\n")
    };
    let (file, groups) = (product.bed.path("product.toml"), (1..).zip(groups));
    let text = "rebalance = false\n".to_owned() + &groups.map(group).collect::<String>();
    std::fs::write(&file, text).unwrap();
    format!("codis-admin apply {} {flags}", file.display())
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_removal_that_breaks_a_promise_needs_force_and_the_old_flags_warn() {
    let product = Product::groups(&[1]).settings("ha_min_sync = 1");
    let product = product.proxies(1).start().await;
    let (board, [master, replica]) = (&product.board, [0, 1].map(|it| &product.groups[0][it]));
    let needs = "would keep 0 replicas in sync, and its writes need 1";
    refused(board, &apply(&product, &[&[master]], "--prune"), needs);
    let remove = format!("codis-admin group remove-server 1 {}", replica.addr);
    refused(board, &remove, needs);
    let remove = format!("codis-admin proxy remove {}", product.proxies[0].admin);
    refused(board, &remove, "0 running proxies would remain");
    admin(
        board,
        &format!("sentinel remove {}", product.sentinels[0].addr),
    );
    let remove = format!("codis-admin sentinel remove {}", product.sentinels[1].addr);
    refused(
        board,
        &remove,
        "1 running sentinels would remain, and it takes 2",
    );
    until_writes(product.data(), "key").await;

    let prune = apply(&product, &[&[master]], "--prune --force");
    admin(board, &prune["codis-admin ".len()..]);
    let restore = apply(&product, &[&[master, replica]], "--force --wait 150s");
    admin(board, &restore["codis-admin ".len()..]);
    until_writes(product.data(), "key").await;
    until("it is a member", async || {
        board.status().await.groups[0].servers[1].replication == "in-sync"
    })
    .await;

    let addr = format!("--addr={}", replica.addr);
    let removed = admin_with(&board.addr, &["--group-del", "--gid=1", &addr]);
    assert!(
        removed.status.success() && stderr(&removed).contains(needs),
        "{removed:?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn no_slots_migrate_to_a_drained_master() {
    let product = Product::groups(&[1]).start().await;
    let (board, port) = (&product.board, codis_bed::product::free_port());
    let spec = product
        .bed
        .redis_spec(port)
        .set("bind", "127.0.0.1 127.0.0.2");
    let _server = Redis::up(&spec).await;
    admin(board, "group create 2");
    admin(board, &format!("group add-server 2 127.0.0.2:{port}"));
    admin(board, "slots pause");
    admin(board, "slots move 7 --to 2");
    until("the server is polled", async || {
        board.status().await.groups[1].servers[0].health.state == "up"
    })
    .await;
    let drain = "codis-admin host drain 127.0.0.2";
    refused(
        board,
        drain,
        "group 2 has no replica in sync on another host",
    );
    admin(board, "slots cancel 7");
    admin(board, "host drain 127.0.0.2");
    admin(board, "slots resume");
    for command in ["slots move 7 --to 2", "slots rebalance --confirm"] {
        refused(
            board,
            &format!("codis-admin {command}"),
            "is on a drained host",
        );
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_setting_that_evicts_or_locks_out_is_refused_and_a_password_is_not_logged() {
    let product = Product::groups(&[1]).start().await;
    let (board, master) = (&product.board, &product.groups[0][0]);
    // Writes make the dashboard read and then set this size, which could overwrite it.
    let backlog = ["CONFIG", "SET", "repl-backlog-size", "64mb"];
    master.call(&backlog).await.unwrap();
    fill(&master.addr);
    let below_backlog = "codis-admin server set maxmemory 40mb";
    refused(board, below_backlog, "repl-backlog-size");
    admin(board, "server set maxmemory-policy volatile-lru --force");
    admin(board, "server set maxmemory 2mb --force");
    refused(
        board,
        "codis-admin server set maxmemory-policy allkeys-lru",
        "--force",
    );
    assert_eq!(
        Client::connect(&master.addr).run(&["DBSIZE"]),
        Value::Integer(3000)
    );

    let mut crowd = Vec::from_iter((0..143).map(|_| Client::connect(&master.addr)));
    refused(
        board,
        "codis-admin server set maxclients 128 --force",
        "would lock out",
    );
    crowd[0].run(&["CONFIG", "SET", "maxclients", "128"]);
    refused(
        board,
        "codis-admin server set maxclients 5000",
        "is not in force at",
    );
    drop(crowd);
    until("the value is in force", async || {
        master.call(&["PING"]).await.is_ok() && value(master, "maxclients").await == "5000"
    })
    .await;

    board.refused("server/set/X/0/requirepass/hunter2").await;
    let audit = admin(board, "audit --steps");
    assert!(
        audit.contains("requirepass") && !audit.contains("hunter2"),
        "{audit}"
    );
    assert!(!board.process.log().contains("hunter2"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_moved_server_reports_its_old_limit_and_is_not_promoted_until_it_is_raised() {
    let product = Product::groups(&[0, 1]).proxies(1).start().await;
    let (board, master, moved) = (&product.board, &product.groups[0][0], &product.groups[1][1]);
    admin(board, "server set maxmemory 4mb --group 2");
    admin(board, "server set maxmemory-policy allkeys-lru --group 2");
    // Servers that have seen an unset keep the value. Any other would get that of its file.
    admin(board, "server unset maxmemory --group 2");
    admin(board, "server unset maxmemory-policy --group 2");
    until_writes(product.data(), "key0").await;
    fill(product.data());
    let other = &product.groups[1][0];
    for first in [&[master][..], &[master, moved]] {
        let command = apply(&product, &[first, &[other]], "--prune --force --wait 150s");
        admin(board, &command["codis-admin ".len()..]);
    }
    until("it is a member", async || {
        members(&product).await.len() == 1
    })
    .await;
    board
        .finding_with("setting-differs", "maxmemory-policy noeviction")
        .await;
    board.finding("memory-full").await;
    let promote = format!("codis-admin group promote 1 {}", moved.addr);
    refused(board, &promote, "would evict keys");

    master.process.signal(Signal::STOP);
    until("the master does not answer", async || {
        board.status().await.groups[0].servers[0].health.state == "down"
    })
    .await;
    follow_finding(board, "memory-full", &[]).await;
    until("it is promoted", async || is_master(moved).await).await;
    until_writes(product.data(), "key0").await;
    assert_eq!(
        Client::connect(&moved.addr).run(&["DBSIZE"]),
        Value::Integer(3000)
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_user_of_a_group_is_not_open_when_its_server_gets_a_password() {
    let product = Product::groups(&[1]).start().await;
    let master = &product.groups[0][0];
    let user = value(master, "masteruser").await;
    master
        .call(&["CONFIG", "SET", "requirepass", "new"])
        .await
        .unwrap();
    let reply = Client::connect(&master.addr).run(&["AUTH", &user, "any"]);
    assert!(format!("{reply:?}").contains("WRONGPASS"), "{reply:?}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_harmful_file_keeps_its_setting_stored_and_an_assignment_warns() {
    let product = Product::groups(&[0, 0]).server_setting("maxmemory", "4mb");
    let product = product.proxies(1).start().await;
    let board = &product.board;
    admin(board, "server set maxmemory 1gb");
    fill(product.data());
    let unset = "codis-admin server unset maxmemory";
    refused(board, unset, "would get maxmemory 4194304 from its file");
    product.groups[0][0]
        .process
        .signal(codis_bed::process::Signal::STOP);
    refused(board, unset, "does not answer");
    product.groups[0][0]
        .process
        .signal(codis_bed::process::Signal::CONT);
    admin(board, "server unset maxmemory --force");

    until("the keys are polled", async || {
        board.status().await.groups[0].servers[0].keys > 0
    })
    .await;
    for (words, warning) in [
        (
            &["slots", "assign", "7", "--to=2", "--confirm", "--force"][..],
            "no longer see the keys",
        ),
        (
            &["slots", "assign", "7", "--offline", "--confirm"],
            "offline slot fail",
        ),
        (
            &[
                "server",
                "set",
                "client-output-buffer-limit",
                "normal 1mb 0 0",
                "--force",
            ],
            "proxies are normal",
        ),
    ] {
        let done = admin_with(&board.addr, words);
        assert!(
            done.status.success() && stderr(&done).contains(warning),
            "{done:?}"
        );
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_server_that_has_missed_an_unset_gets_the_value_of_its_file() {
    let mut product = Product::groups(&[1])
        .server_setting("maxmemory", "500000000")
        .start()
        .await;
    let (board, replica) = (&product.board, &mut product.groups[0][1]);
    admin(board, "server set maxmemory 1gb");
    replica.process.stop();
    admin(board, "server unset maxmemory --force");
    replica.process.restart().unwrap();
    until("it has that value", async || {
        replica.info("maxmemory").await.as_deref() == Some("500000000")
    })
    .await;
}
