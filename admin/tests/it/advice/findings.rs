//! Findings that no other advice needs, acknowledgements, pauses, and the logs of the command line.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use codis_bed::process::Signal;
use codis_bed::product::{Bed, Dashboard, Product, free_port, neighbour, redis_call};
use codis_bed::product::{until, until_leads};
use codis_core::api::Code;
use codis_core::api::Status;

use super::operator::{attempt, follow_finding, refused, run, shown, until_writes};
use crate::mock_dashboard::MockDashboard;
use crate::tool::{admin_in, admin_with, stdout};

pub(super) fn sources(folder: &Path) -> String {
    let paths = std::fs::read_dir(folder)
        .unwrap()
        .map(|it| it.unwrap().path());
    let read = |path: std::path::PathBuf| match path.is_dir() {
        true => sources(&path),
        false => std::fs::read_to_string(path).unwrap_or_default(),
    };
    paths.map(read).collect()
}

#[codis_bed::test]
fn each_finding_is_caused_by_a_test_and_has_an_entry_in_the_docs() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = [
        "admin/tests",
        "dashboard/tests",
        "chaos-tests/tests/stories",
    ];
    let tests = folders.map(|it| sources(&root.join(it))).concat();
    let tests: String = tests.split_whitespace().collect();
    let page = std::fs::read_to_string(root.join("docs/troubleshooting.md")).unwrap();
    for code in Code::ALL.iter().map(|code| code.as_str()) {
        let calls = ["finding(", "finding_with(", "board,", "standby,"];
        let is_tested = calls
            .iter()
            .any(|call| tests.contains(&format!("{call}\"{code}\"")));
        assert!(is_tested, "no test waits for {code}");
        assert!(
            page.contains(&format!("\n| `{code}` |")),
            "{code} has no entry"
        );
    }
}

/// Starts a group with a replica, three sentinels and two proxies, and waits until all is well.
async fn healthy() -> Product {
    let product = Product::groups(&[1]).proxy_settings("slowlog_log_slower_than = \"0ms\"");
    let product = product.proxies(2).start().await;
    let is_well = async || product.board.printed_status().await.ok;
    until("all is well", is_well).await;
    product
}

fn admin(product: &Product, words: &str) -> String {
    shown(&product.board, &format!("codis-admin {words}"), &[])
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_promotion_raises_no_alarm_and_shows_in_all_lists() {
    let product = healthy().await;
    let (board, [old, new]) = (&product.board, [0, 1].map(|i| &product.groups[0][i].addr));
    redis_call(product.data(), &["SET", "\x1b[2J", "v"])
        .await
        .unwrap();
    let words = ["--dashboard", &board.addr, "group", "promote", "1", new];
    let promoted = admin_in(("SUDO_USER", "张伟"), &words);
    assert!(promoted.status.success(), "{promoted:?}");
    assert_eq!(board.order(1).await[0], *new);
    until("all is well again", async || {
        let status = board.status().await;
        let mut all = status.findings.iter().flat_map(|it| it.with_consequences());
        assert!(
            !all.any(|it| it.command.contains("sentinel resync")),
            "{status:#?}"
        );
        status.ok
    })
    .await;

    let status = admin(&product, "status");
    assert!(status.starts_with("demo: all is well\n"), "{status}");
    assert!(status.contains(&format!("{old} ==> {new}")), "{status}");
    let groups = admin(&product, "group list");
    let row = |addr: &str| groups.lines().find(|line| line.contains(addr)).unwrap();
    assert!(
        row(new).contains("master") && row(old).contains("in-sync"),
        "{groups}"
    );
    assert!(admin(&product, "slots list").contains("0-1023"));
    assert!(admin(&product, "proxy list").contains(product.data()));
    assert_eq!(admin(&product, "sentinel list").matches(" up ").count(), 3);
    assert!(admin(&product, "failovers 1").contains(&format!("{new} is the master")));
    let audit = admin(&product, "audit --who 张伟");
    assert_eq!(audit.lines().count(), 2, "one row per action: {audit}");
    assert!(audit.contains(&format!("group promote 1 {new}")), "{audit}");
    let slow = admin(&product, "slowlog --limit 200");
    assert!(slow.contains("SET \\u{1b}[2J v"), "{slow}");
    until("the charts have the requests", async || {
        redis_call(product.data(), &["GET", "k"]).await.unwrap();
        let series = board.read("/topom/series").await.body;
        let points: Vec<codis_core::api::Point> = serde_json::from_str(&series).unwrap();
        points
            .iter()
            .any(|it| it.requests > 0.0 && it.p50_us > Some(0) && it.p99_us >= it.p50_us)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_weaker_product_is_well_and_the_status_names_what_it_lacks() {
    let product = Product::groups(&[1])
        .settings("proxy_write_ack = 0")
        .proxy_settings("ha_read_lease = false");
    let product = product.proxies(2).start().await;
    let expected = "\nLess than the standard product: write mode 0 (";
    until("the status names both settings", async || {
        let output = admin_with(&product.board.addr, &["status"]);
        let status = String::from_utf8_lossy(&output.stdout);
        let is_named = status.contains(expected) && status.contains("; no read leases (");
        output.status.success() && is_named && !status.contains("; no leases (")
    })
    .await;
    let status: serde_json::Value = codis_bed::operator::json(&product.board, "status");
    let missing = status["missing_protections"].as_array().unwrap().iter();
    let missing: Vec<_> = missing.map(|it| &it["protection"]).collect();
    assert_eq!(missing[..3], ["sync", "read-leases", "confirmed-reads"]);
    for (protection, value) in [("sync", 1.0), ("read-leases", 1.0), ("leases", 0.0)] {
        let series = format!("codis_dashboard_protection_missing{{protection=\"{protection}\"}}");
        codis_bed::operator::until_figure(&product.board.addr, &series, value).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pause_outlasts_restarts_and_ends_on_request() {
    let mut product = healthy().await;
    refused(
        &product.board,
        "codis-admin group pause 1 --for 25h",
        "1 s to 24 h",
    );
    admin(&product, "group pause 1 --for 10m --note switch");
    assert_eq!(
        product.board.finding("failover-paused").await.detail,
        "switch"
    );

    product.board.process.kill();
    product.groups[0][0].process.kill();
    for sentinel in &mut product.sentinels {
        sentinel.process.kill();
        product
            .bed
            .sentinel_again(sentinel, &neighbour("codis-sentinel"))
            .await;
    }
    until("the sentinels agree that the master is down", async || {
        product.sentinels[0]
            .info("master0")
            .await
            .unwrap()
            .contains("odown")
    })
    .await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(product.groups[0][1].info("role").await.unwrap(), "slave");

    product.board = product.bed.dashboard().await;
    let resume = product.board.finding_with("master-down", "resume").await;
    run(&product.board, &resume.command, &[]);
    until_writes(product.data(), "k").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pause_does_not_let_a_restarted_master_overwrite_its_replica() {
    let mut product = Product::groups(&[1]).without_ids().proxies(2).start().await;
    until_writes(product.data(), "saved").await;
    product.groups[0][0].call(&["SAVE"]).await.unwrap();
    until_writes(product.data(), "unsaved").await;
    admin(&product, "group pause 1 --for 10m");
    product.groups[0][0].process.kill();
    // Without codis-server-start or Redis's default delay, the replica may sync before a sentinel
    // has seen the restart.
    let config = product.bed.redis_dir(&product.groups[0][0]);
    let config = File::options().append(true).open(config.join("redis.conf"));
    writeln!(config.unwrap(), "repl-diskless-sync-delay 5").unwrap();
    product.bed.redis_again(&mut product.groups[0][0]).await;
    until("the replica is the master", async || {
        product.board.order(1).await[0] == product.groups[0][1].addr
    })
    .await;
    until_writes(product.data(), "later").await;
    let stored = product.groups[0][1].info("db0").await.unwrap();
    assert!(stored.starts_with("keys=3,"), "{stored}");
    let findings = product.board.status().await.findings;
    assert!(findings.iter().all(|it| it.code != "data-lost"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pause_ends_by_itself_without_a_dashboard() {
    let mut product = healthy().await;
    product.sentinels[2].process.kill();
    let unconfirmed = format!("have not confirmed it: {}", product.sentinels[2].addr);
    refused(
        &product.board,
        "codis-admin group pause 1 --for 6s",
        &unconfirmed,
    );
    product.board.process.kill();
    product.groups[0][0].process.kill();
    until_writes(product.data(), "k").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stock_sentinel_prevents_a_pause() {
    let Product { board, .. } = &Product::groups(&[0]).stock_sentinels().start().await;
    refused(
        board,
        "codis-admin group pause 1 --for 1m",
        "cannot pause failovers",
    );
    assert!(board.stats().await.group.paused.is_empty());
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_acknowledgement_outlasts_the_dashboard_but_not_its_finding() {
    let bed = Bed::new();
    let mut board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    servers[1].process.kill();
    let id = board.finding("replica-down").await.id;
    refused(
        &board,
        "codis-admin ack replica-down",
        "there is no finding",
    );
    let words = [
        "--dashboard",
        &board.addr,
        "ack",
        &id,
        "--note",
        "disk & 100%",
    ];
    stdout(&admin_in(("SUDO_USER", "ana"), &words));

    board.process.stop();
    board = bed.dashboard().await;
    let seen = board.finding("replica-down").await.acknowledged.unwrap();
    assert_eq!((&*seen.by, &*seen.note), ("ana", "disk & 100%"));
    run(&board, &format!("codis-admin ack {id} --undo"), &[]);
    assert_eq!(board.finding("replica-down").await.acknowledged, None);

    run(&board, &format!("codis-admin ack {id}"), &[]);
    servers[0].process.kill();
    board.finding("group-lost").await;
    until("the acknowledgement has ended", async || {
        !bed.record("/codis3/demo/ha/maintenance")
            .unwrap()
            .contains(&id)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dead_host_is_one_finding() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut replicas = Vec::new();
    let masters = [bed.redis().await, bed.redis().await];
    for (gid, master) in (1..).zip(&masters) {
        let lines = format!(
            "bind 127.0.0.1 127.0.0.2\nreplicaof {}\n",
            master.addr.replace(':', " ")
        );
        let mut replica = bed.redis_with(&lines).await;
        replica.addr = replica.addr.replace("127.0.0.1", "127.0.0.2");
        board.fill_group(gid, std::slice::from_ref(master)).await;
        run(
            &board,
            &format!("codis-admin group add-server {gid} {}", replica.addr),
            &[],
        );
        board.give(0..=if gid == 1 { 1023 } else { 9 }, gid).await;
        replicas.push(replica);
    }
    replicas.iter_mut().for_each(|it| it.process.kill());
    let host = board.finding("host-down").await;
    assert_eq!(
        (&*host.object, &host.groups[..]),
        ("127.0.0.2", &[1, 2][..])
    );
    let findings = board.status().await.findings;
    assert!(
        findings.iter().all(|it| it.code != "replica-down"),
        "{findings:#?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_mismatch_right_after_a_change_is_no_alarm_yet() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = [bed.redis().await, bed.redis().await];
    board.fill_group(1, &servers).await;
    // Each change starts the time again, so the test does not depend on its speed.
    let changes = async {
        for value in [1, 0].into_iter().cycle() {
            board
                .put(&format!("group/replica-groups-all/X/{value}"))
                .await;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::select! {
        _ = board.finding("settling") => {}
        () = changes => {}
    }
    board.finding("replica-strays").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_slow_sync_and_a_full_master_are_reported() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = [
        bed.redis_with("rdb-key-save-delay 1000000\n").await,
        bed.redis().await,
    ];
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    for key in 0..100 {
        servers[0]
            .call(&["SET", &key.to_string(), "v"])
            .await
            .unwrap();
    }
    follow_finding(&board, "replica-strays", &[]).await;
    let info = follow_finding(&board, "replica-syncing", &[]).await;
    assert!(info.contains("master_sync_in_progress:1"), "{info}");
    servers[0]
        .call(&["CONFIG", "SET", "maxclients", "1"])
        .await
        .unwrap();
    assert!(
        board
            .finding("master-refuses")
            .await
            .summary
            .contains("maxclients")
    );
}

/// Checks the status of a dashboard that is not the leader, and so has no metrics of the product.
async fn only_finding(board: &Dashboard, code: &str) {
    until(code, async || {
        let findings = board.printed_status().await.findings;
        findings.len() == 1 && findings[0].code == code
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn without_a_leader_nothing_is_well() {
    let bed = Bed::new();
    let store = bed.path("store");
    let lines = format!(
        "coordinator_name = \"filesystem\"\ncoordinator_addr = \"{}\"\nleader_lease = \"60s\"\n",
        store.display()
    );
    let leader = bed.dashboard_on("127.0.0.1", free_port(), &lines, &[]);
    until_leads(&leader).await;
    let mut standby = bed.dashboard_on("127.0.0.1", free_port(), &lines, &[]);
    until("the standby forwards", async || {
        attempt(&standby, "codis-admin group list", &[])
            .status
            .success()
    })
    .await;
    leader.process.signal(Signal::STOP);
    only_finding(&standby, "no-leader").await;
    standby.process.kill();
    only_finding(&standby, "no-dashboard").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_status_of_a_codis32_dashboard_is_computed_by_the_tool() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    servers[1].process.kill();
    board.finding("replica-down").await;
    let mut overview: serde_json::Value =
        serde_json::from_str(&board.read("/topom").await.body).unwrap();
    overview["stats"]
        .as_object_mut()
        .unwrap()
        .remove("findings");
    let older = MockDashboard::start(move |asked| match asked {
        "GET /topom" => Some((200, overview.to_string())),
        _ => asked
            .starts_with("GET /topom/")
            .then(|| (404, "404 page not found".to_owned())),
    })
    .await;
    let output = admin_with(&older.addr, &["status", "--output", "json"]);
    assert_eq!(output.status.code(), Some(1));
    let status: Status = serde_json::from_slice(&output.stdout).unwrap();
    assert!(
        status.findings.iter().any(|it| it.code == "replica-down"),
        "{status:#?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn watch_repeats_until_nobody_reads() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut watch = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
    watch.args([
        "group",
        "list",
        "--watch=1",
        "--output=json",
        "--dashboard",
        &board.addr,
    ]);
    let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "[]");
    run(&board, "codis-admin group create 7", &[]);
    assert!(
        lines
            .take(60)
            .any(|line| line.unwrap().contains("\"id\":7"))
    );
    assert!(watch.wait().unwrap().success());
    refused(
        &board,
        "codis-admin group create 8 --watch",
        "--watch works only",
    );
}
