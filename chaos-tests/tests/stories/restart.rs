//! Everything restarts, or a lost host returns.

use codis_bed::operator::{
    admin, follow_finding, refused, until_absent, until_members, until_writes,
};
use codis_bed::product::{Bed, Product, Redis, redis_call, until};
use codis_core::api::Finding;
use codis_core::server_settings::{PARKS_WORD, STALE_SETTING};

/// Returns a product whose sentinels are down, and whose last writes have deleted 30 of 40 keys.
async fn after_deletions() -> Product {
    let builder = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = builder.proxies(1).start().await;
    until_members(&product.board, 1).await;
    let replica = &product.groups[0][1];
    until("it appends", async || {
        replica.info("aof_rewrite_in_progress").await.unwrap() == "0"
    })
    .await;
    for number in 0..40 {
        until_writes(product.data(), &format!("job{number}")).await;
    }
    for number in 0..30 {
        redis_call(product.data(), &["DEL", &format!("job{number}")])
            .await
            .unwrap();
    }
    product
        .sentinels
        .iter_mut()
        .for_each(|it| it.process.kill());
    product
}

async fn restart(product: &mut Product, servers: &[usize]) {
    for sentinel in &mut product.sentinels {
        sentinel.process.restart().unwrap();
    }
    for server in servers {
        product.groups[0][*server].process.restart().unwrap();
    }
    until_writes(product.data(), "later").await;
}

/// Returns an empty text if a change of its role has closed the connection.
async fn setting(server: &Redis, name: &str) -> String {
    let reply = server.call(&["CONFIG", "GET", name]).await;
    let pair = reply.map(|it| redis::from_redis_value(it).unwrap());
    let (_, value): (String, String) = pair.unwrap_or_default();
    value
}

fn lose_last_deletions(dir: &str) {
    for entry in std::fs::read_dir(format!("{dir}/appendonlydir")).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        if let Some((kept, _)) = text.split_once("*2\r\n$3\r\nDEL\r\n$5\r\njob10") {
            std::fs::write(path, kept).unwrap();
        }
    }
}

async fn assert_whole(server: &Redis) {
    assert!(server.has("job39").await && server.has("later").await && !server.has("job29").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_clean_stop_either_server_serves_alone() {
    for first in [0, 1] {
        let mut product = after_deletions().await;
        for server in &mut product.groups[0] {
            assert!(server.process.stop().success());
        }
        restart(&mut product, &[first]).await;
        assert_whole(&product.groups[0][first]).await;
        product.groups[0][1 - first].process.restart().unwrap();
        until_members(&product.board, 1).await;
        let findings = product.board.status().await.findings;
        let mut all = findings.iter().flat_map(Finding::with_consequences);
        assert!(
            all.all(|it| it.code != "data-lost" && it.code != "writes-in-doubt"),
            "{findings:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_master_waits_for_its_disk_unless_the_operator_says_so() {
    let builder = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = builder.proxies(1).start().await;
    let until_value = async |server: &Redis, value: &str| {
        until(value, async || {
            setting(server, "appendfsync").await == value
        })
        .await;
    };
    until_members(&product.board, 1).await;
    until_value(&product.groups[0][1], "everysec").await;
    until_value(&product.groups[0][0], "always").await;

    // No dashboard can do the leader's work.
    product.board.process.kill();
    product.groups[0][0].process.kill();
    until_writes(product.data(), "promoted").await;
    assert_eq!(
        setting(&product.groups[0][1], "appendfsync").await,
        "always"
    );

    product.board.process.restart().unwrap();
    product.groups[0][0].process.restart().unwrap();
    until_value(&product.groups[0][0], "everysec").await;
    admin(&product.board, "server set appendfsync always");
    assert_eq!(
        setting(&product.groups[0][0], "appendfsync").await,
        "always"
    );

    admin(&product.board, "server set appendfsync everysec");
    admin(&product.board, "server unset appendfsync");
    until_value(&product.groups[0][1], "always").await;
    // This reads the settings of the group again.
    admin(&product.board, "server set hz 11");
    let findings = product.board.status().await.findings;
    let differs = findings.iter().find(|it| it.code == "setting-differs");
    assert!(differs.is_none(), "{differs:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_power_cut_the_later_copy_wins_although_it_has_fewer_keys() {
    for later in [0, 1] {
        let mut product = after_deletions().await;
        let dir = setting(&product.groups[0][1 - later], "dir").await;
        product.groups[0]
            .iter_mut()
            .for_each(|it| it.process.kill());
        lose_last_deletions(&dir);
        restart(&mut product, &[0, 1]).await;
        assert_whole(&product.groups[0][later]).await;
        assert_eq!(
            product.groups[0][later].info("role").await.unwrap(),
            "master"
        );
    }
}

async fn until_noted(server: &Redis, parks: bool) {
    let file = server.info("config_file").await.unwrap();
    until("its note is saved", async || {
        std::fs::read_to_string(&file).unwrap().contains(PARKS_WORD) == parks
    })
    .await;
}

/// The master's host has lost the end of its file, and is back before the network.
#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_boots_alone_is_not_copied_by_its_intact_replica() {
    let mut product = after_deletions().await;
    let [master, replica] = &mut product.groups[0][..] else {
        panic!("the group has two servers");
    };
    until_noted(master, true).await;
    let dir = setting(master, "dir").await;
    replica.process.freeze();
    master.process.kill();
    lose_last_deletions(&dir);
    let spec = product
        .bed
        .identified_spec_at(&master.addr.parse().unwrap(), &product.sentinels);
    *master = Redis::up(&spec.env("CODIS_SENTINEL_WAIT", "0")).await;
    until("it has loaded its file", async || {
        master.info("loading").await.is_some_and(|it| it == "0")
    })
    .await;
    assert!(master.call(&["GET", "job29"]).await.is_err());

    replica.process.thaw();
    until("the replica has tried to sync", async || {
        let log = replica.process.log();
        log.contains("MASTERDOWN") || log.contains("NOMASTERLINK")
    })
    .await;
    restart(&mut product, &[]).await;
    assert_whole(&product.groups[0][1]).await;
    let former = &product.groups[0][0];
    until("it serves reads without a link again", async || {
        setting(former, STALE_SETTING).await == "yes"
    })
    .await;

    admin(&product.board, "write-ack 0");
    for server in &product.groups[0] {
        until_noted(server, false).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_and_a_dashboard_that_return_after_a_recovery_are_reported() {
    let (mut product, bed) = (Product::groups(&[1]).proxies(2).start().await, Bed::new());
    let witness = product.proxies[0].admin.clone();
    until("it knows the other proxy", async || {
        let known = codis_bed::product::call(&witness, "GET", "/proxy/witness", "").await;
        known.unwrap().body.contains(&product.proxies[1].admin)
    })
    .await;
    product.board.process.kill();
    product.proxies[1].process.kill();
    let board = bed.dashboard().await;
    let printed = admin(
        &board,
        &format!("records recover --from {witness} --confirm"),
    );
    assert!(
        printed.contains("spares") && printed.contains("zones"),
        "{printed}"
    );
    product.proxies[1].process.restart().unwrap();
    follow_finding(&board, "proxy-unlisted", &[]).await;
    until_absent(&board, "proxy-unlisted").await;
    until_writes(&product.proxies[1].data, "key").await;

    product.board.process.restart().unwrap();
    product.board.online().await;
    let finding = product
        .board
        .finding_with("records-outdated", "manages the cluster")
        .await;
    assert_eq!(finding.command, "");
    refused(
        &product.board,
        "codis-admin records recover --confirm",
        "manages the proxies",
    );
    board.online().await;
    admin(&board, "group resync 1");
}
