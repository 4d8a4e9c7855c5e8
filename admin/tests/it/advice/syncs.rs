//! Full syncs under load, in small: the buffers are small, or the snapshot is held up.

use std::process::Command;
use std::time::Duration;

use codis_bed::load::{Lane, Options, Workload, counters};
use codis_bed::plain::Client;
use codis_bed::product::{
    Bed, Dashboard, Product, Redis, Spec, figure, free_port, neighbour, until,
};
use codis_bed::repeat::Load;
use codis_bed::wait::eventually;
use codis_core::addr::Addr;
use codis_core::api::{SyncPhase, SyncProgress};
use codis_core::buffers::{Limit, MIB};

use super::operator::{admin, follow_finding, run, until_writes};
use super::settings::value;

/// A snapshot of the keys of [`fill`] takes 5 s.
const SLOW: [&str; 4] = ["CONFIG", "SET", "rdb-key-save-delay", "100000"];
const FAST: [&str; 4] = ["CONFIG", "SET", "rdb-key-save-delay", "0"];

/// Servers of `codis-server-start` with the shipped file, on two hosts.
fn specs(bed: &Bed) -> [Spec; 2] {
    [2, 3].map(|host| {
        let addr = Addr::new(format!("127.0.0.{host}"), free_port());
        let dir = bed.path(&format!("server-{host}"));
        Spec::server_start(neighbour("codis-server-start"), &dir, &addr)
            .state_dir(&dir.join("state"))
            .shipped()
            .announced()
    })
}

async fn fill(server: &Redis) {
    for key in 0..50 {
        server.call(&["SET", &key.to_string(), "v"]).await.unwrap();
    }
}

/// Adds to the replication stream, and to no file.
async fn publish(master: &Redis, mebibytes: u64) {
    let message = "m".repeat(MIB as usize);
    for _ in 0..mebibytes {
        master.call(&["PUBLISH", "c", &message]).await.unwrap();
    }
}

fn publishing(master: &Redis, bytes: usize) -> Load {
    let message = "m".repeat(bytes);
    Load::start(&master.addr, move |client| {
        client.text(&["PUBLISH", "c", &message]);
        std::thread::sleep(Duration::from_millis(20));
    })
}

async fn full_syncs(master: &Redis) -> u64 {
    master.info("sync_full").await.unwrap().parse().unwrap()
}

async fn progress(board: &Dashboard) -> Option<SyncProgress> {
    board.status().await.groups[0].servers[1].sync.clone()
}

async fn until_in_sync(board: &Dashboard, replica: &Redis, master: &Redis) {
    until("it follows", async || replica.follows(master).await).await;
    until("it is a member with its file", async || {
        let is_saved = replica.info("aof_rewrite_in_progress").await.unwrap() == "0";
        let row = board.status().await.groups.remove(0).servers.remove(1);
        is_saved && row.addr == replica.addr && row.replication == "in-sync" && row.sync.is_none()
    })
    .await;
}

/// Returns the process id of the server's fork, as soon as it has one.
async fn fork_of(server: &Redis) -> String {
    let pid = server.process.pid();
    eventually("the server forks", || async {
        let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        let is_fork = |it: &&str| {
            let title = std::fs::read_to_string(format!("/proc/{it}/cmdline"));
            title.is_ok_and(|it| it.contains("redis-rdb") || it.contains("redis-aof"))
        };
        children
            .unwrap()
            .split(' ')
            .find(is_fork)
            .map(str::to_owned)
    })
    .await
}

fn signal(pid: &str, signal: &str) {
    let script = format!("kill -{signal} {pid}");
    assert!(
        Command::new("sh")
            .args(["-c", &script])
            .status()
            .unwrap()
            .success()
    );
}

/// Runs `codis-server-start` with a flag for a running server. Returns whether it succeeds.
fn starter(spec: &Spec, flag: &str) -> bool {
    let mut plan = spec.plan().unwrap();
    plan.args.insert(0, flag.to_owned());
    plan.command().output().unwrap().status.success()
}

/// Returns a product with `"sync"`, and the settings with which its two servers restart.
async fn product() -> (Product, [Spec; 2]) {
    product_with(|spec| spec).await
}

/// Only with this value can a replica join the set before it has written its file.
fn everysec(spec: Spec) -> Spec {
    spec.set("appendfsync", "everysec")
}

async fn product_with(change: fn(Spec) -> Spec) -> (Product, [Spec; 2]) {
    let builder = Product::groups(&[]).without_sentinels().slots(&[]);
    let mut product = builder.settings("proxy_write_ack = \"sync\"").start().await;
    let (bed, board) = (&product.bed, &product.board);
    let specs = specs(bed).map(change);
    let servers = vec![Redis::up(&specs[0]).await, Redis::up(&specs[1]).await];
    board.fill_group(1, &servers).await;
    admin(board, &format!("group replicate {}", servers[1].addr));
    board.give(0..=1023, 1).await;
    product.sentinels = bed.sentinels(&neighbour("codis-sentinel"), board, 1).await;
    product.proxies.push(bed.online_proxy(board).await);
    fill(&servers[0]).await;
    until_in_sync(board, &servers[1], &servers[0]).await;
    product.groups.push(servers);
    let sentinels = Vec::from_iter(product.sentinels.iter().map(|it| it.addr.clone())).join(",");
    (
        product,
        specs.map(|it| it.env("CODIS_SENTINELS", &sentinels)),
    )
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_crash_and_restart_costs_one_sync_and_no_write() {
    let (mut product, specs) = product().await;
    let keys = (0..16).map(|it| format!("counter:{it}")).collect();
    let lane = Lane::counters(product.data().parse().unwrap(), 0, keys);
    let options = Options {
        pause: Duration::from_millis(5),
        patience: Duration::from_secs(30),
        reconnects: true,
    };
    let clients = Workload::start([lane], options).unwrap();
    let (board, [first, second]) = (&product.board, &mut product.groups[0][..]) else {
        panic!("a group of two");
    };

    second.call(&SLOW).await.unwrap();
    first.process.kill();
    until("a failover", async || {
        board.order(1).await[0] == second.addr
    })
    .await;
    *first = Redis::up(&specs[0]).await;
    signal(&fork_of(second).await, "STOP");
    publish(second, Limit::DEFAULT.hard / MIB + 20).await;
    let labels = format!("group=\"1\",server=\"{}\",phase=\"receiving\"", first.addr);
    let series = format!("codis_dashboard_server_sync{{{labels}}}");
    until(&series, async || {
        figure(&board.addr, &series).await == Some(1.0)
    })
    .await;
    let finding = board.finding("replica-syncing").await;
    assert!(finding.summary.contains("is copying"), "{finding:?}");
    signal(&fork_of(second).await, "CONT");
    second.call(&FAST).await.unwrap();
    until_in_sync(board, first, second).await;
    assert_eq!(full_syncs(second).await, 1, "a crash of the master");

    first.process.stop();
    *first = Redis::up(&specs[0]).await;
    until_in_sync(board, first, second).await;
    assert_eq!(full_syncs(second).await, 2, "a restart of the replica");

    assert!(starter(&specs[1], "--hand-over"));
    second.process.stop();
    *second = Redis::up(&specs[1]).await;
    until_in_sync(board, second, first).await;
    assert_eq!(full_syncs(first).await, 1, "a restart of the master");

    first.process.kill();
    second.process.kill();
    (*first, *second) = tokio::join!(Redis::up(&specs[0]), Redis::up(&specs[1]));
    let goal = clients.counts()[0] + 32;
    until("writes succeed", async || clients.counts()[0] >= goal).await;
    let is_first = board.order(1).await[0] == first.addr;
    let (master, replica) = if is_first {
        (first, second)
    } else {
        (second, first)
    };
    until_in_sync(board, replica, master).await;
    assert_eq!(full_syncs(master).await, 1, "a crash of both");
    assert_eq!(counters::wrong_replies(&clients.stop().unwrap()), [""; 0]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_drain_and_readiness_wait_for_the_file_of_the_other_copy() {
    let (mut product, specs) = product_with(everysec).await;
    let (board, [master, replica]) = (&product.board, &mut product.groups[0][..]) else {
        panic!("a group of two");
    };
    hold_first_file(board, replica, &specs[1]).await;
    assert!(!starter(&specs[1], "--ready"));

    let mut drain = Command::new(neighbour("codis-admin"));
    drain.args(["host", "drain", "127.0.0.2", "--dashboard", &board.addr]);
    let mut drain = drain.spawn().unwrap();
    until("the status names the file", async || {
        let findings = board.status().await.findings;
        findings
            .iter()
            .any(|it| it.effect.contains("has not saved its copy"))
    })
    .await;
    assert_eq!(drain.try_wait().unwrap(), None);
    replica.call(&FAST).await.unwrap();
    // The server then writes the file again, without the delay.
    signal(&fork_of(replica).await, "USR1");
    assert!(drain.wait().unwrap().success());
    assert_eq!(replica.info("aof_rewrite_in_progress").await.unwrap(), "0");
    assert!(starter(&specs[1], "--ready"));
    assert!(master.follows(replica).await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_hand_over_waits_for_a_replica_that_rejoins_the_set() {
    let (mut product, specs) = product().await;
    let data = product.data().to_owned();
    let replica = &mut product.groups[0][1];
    replica.process.freeze();
    until_writes(&data, "without the replica").await;
    replica.process.thaw();
    assert!(starter(&specs[0], "--hand-over"));
    assert_eq!(replica.info("role").await.unwrap(), "master");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn no_server_is_made_the_replica_of_a_master_that_is_down() {
    let (mut product, _) = product().await;
    let (board, [master, replica]) = (&product.board, &mut product.groups[0][..]) else {
        panic!("a group of two");
    };
    admin(board, "group pause 1 --for 10m");
    master.process.freeze();
    let path = format!("group/action/create/X/{}", replica.addr);
    let refusal = board.try_put(&path, "").await.cause();
    assert!(
        refusal.contains("may lack acknowledged writes"),
        "{refusal}"
    );
    master.process.thaw();
    board.put(&path).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_has_freed_its_backlog_gets_a_new_replica() {
    let (mut product, _) = product().await;
    let new = product.bed.redis().await;
    let (board, [master, replica]) = (&product.board, &mut product.groups[0][..]) else {
        panic!("a group of two");
    };
    replica.process.stop();
    until("it has left the set", async || {
        board.stats().await.write_ack.sets["1"].members.is_empty()
    })
    .await;
    // By default, that takes an hour. The master then starts a new replication id.
    let soon = ["CONFIG", "SET", "repl-backlog-ttl", "1"];
    master.call(&soon).await.unwrap();
    until("the backlog is freed", async || {
        master.info("repl_backlog_active").await.unwrap() == "0"
    })
    .await;

    admin(board, &format!("group add-server 1 {}", new.addr));
    let path = format!("group/action/create/X/{}", new.addr);
    until("the order is accepted", async || {
        board.try_put(&path, "").await.status == 200
    })
    .await;
    until("it follows", async || new.follows(master).await).await;
}

/// Restarts the replica, and waits until it is a member that cannot finish its file.
async fn hold_first_file(board: &Dashboard, replica: &mut Redis, spec: &Spec) {
    replica.process.stop();
    until("it has left the set", async || {
        board.stats().await.write_ack.sets["1"].members.is_empty()
    })
    .await;
    *replica = Redis::up(&spec.clone().set("rdb-key-save-delay", 10_000_000)).await;
    until("it is a member without its file", async || {
        let row = board.status().await.groups.remove(0).servers.remove(1);
        row.replication == "in-sync" && row.sync.is_some_and(|it| it.phase == SyncPhase::Saving)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_with_files_from_before_its_sync_does_not_erase_the_other_copy() {
    let (mut product, specs) = product_with(everysec).await;
    let data = product.data().to_owned();
    let (board, [first, second]) = (&product.board, &mut product.groups[0][..]) else {
        panic!("a group of two");
    };
    hold_first_file(board, second, &specs[1]).await;
    until_writes(&data, "after the sync").await;
    let mut plan = specs[0].plan().unwrap();
    plan.args.insert(0, "--hand-over".to_owned());
    let mut hand_over = plan.start().unwrap();
    let waits = async || hand_over.log().contains("waiting until");
    until("the hand-over waits for the file", waits).await;
    hand_over.kill();

    first.process.stop();
    let fork = fork_of(second).await;
    second.process.kill();
    signal(&fork, "KILL");
    // With the seal of its clean stop, the other copy would be promoted without a command.
    std::fs::remove_file(product.bed.path("server-2/state/seal")).unwrap();
    *first = Redis::up(&specs[0]).await;
    second.process = specs[1].launch();
    let waits = async || second.process.log().contains("only outdated files");
    until("the master stays closed", waits).await;
    admin(board, &format!("group promote 1 {} --force", first.addr));
    until_in_sync(board, second, first).await;
    let kept = second.call(&["EXISTS", "after the sync"]).await;
    assert_eq!(kept.unwrap(), redis::Value::Int(1));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_full_disk_at_the_replica_is_named_and_slows_the_attempts() {
    let bed = Bed::new();
    let (board, [master, replica]) = plain(&bed, "", "").await;
    // What the companion notes and reports on a full disk.
    let note = ["CONFIG", "SET", "ignore-warnings", "codis-memory:1,9000"];
    replica.call(&note).await.unwrap();
    let mut companion = Client::connect(&replica.addr);
    let blocked = bed.redis_dir(&replica).join("dump.rdb");
    std::fs::create_dir(&blocked).unwrap();
    replica
        .call(&["REPLICAOF", "127.0.0.1", &master.port().to_string()])
        .await
        .unwrap();
    companion.text(&["CLIENT", "SETNAME", "codis-memory:1,9000;disk:0"]);
    board
        .finding_with("replica-syncing", "Its disk may lack")
        .await;
    let delay = async || value(&master, "repl-diskless-sync-delay").await;
    until("the attempts slow down", async || delay().await == "31").await;
    std::fs::remove_dir(blocked).unwrap();
    until("the sync has ended", async || {
        replica.follows(&master).await
    })
    .await;
    until("the delay has ended", async || delay().await == "0").await;
}

/// Returns a group of plain servers whose replica does not replicate yet.
async fn plain(bed: &Bed, settings: &str, master: &str) -> (Dashboard, [Redis; 2]) {
    let board = bed.dashboard_with(settings).await;
    let servers = [
        bed.redis_with(&format!("repl-diskless-sync-delay 0\n{master}"))
            .await,
        bed.redis().await,
    ];
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    fill(&servers[0]).await;
    (board, servers)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_was_away_needs_no_full_sync() {
    let bed = Bed::new();
    let (board, [master, mut replica]) = plain(&bed, "", "").await;
    follow_finding(&board, "replica-strays", &[]).await;
    until("it follows", async || replica.follows(&master).await).await;
    let limits = value(&master, "client-output-buffer-limit").await;
    assert!(!limits.contains(&Limit::DEFAULT.to_string()), "{limits}");
    publish(&master, 20).await;
    for server in [&master, &replica] {
        let size = async || {
            value(server, "repl-backlog-size")
                .await
                .parse::<u64>()
                .unwrap()
        };
        until("the backlog has grown", async || size().await > 20 * MIB).await;
    }
    assert!(
        board
            .status()
            .await
            .findings
            .iter()
            .all(|it| it.code != "setting-differs")
    );
    replica.process.freeze();
    master
        .call(&["CLIENT", "KILL", "TYPE", "replica"])
        .await
        .unwrap();
    publish(&master, 15).await;
    replica.process.thaw();
    let resumed = async || master.info("sync_partial_ok").await.unwrap() == "1";
    until("it resumes", resumed).await;
    assert_eq!(full_syncs(&master).await, 1);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_limit_that_is_too_low_is_named_and_the_advice_ends_the_sync() {
    let bed = Bed::new();
    let (board, [master, replica]) = plain(&bed, "ha_backlog_span = \"off\"", "").await;
    let set = "codis-admin server set client-output-buffer-limit 'replica 1mb 0 0 pubsub 0 0 0'";
    run(&board, set, &[]);
    master.call(&SLOW).await.unwrap();
    let _load = publishing(&master, 64 << 10);
    follow_finding(&board, "replica-strays", &[]).await;
    let finding = board
        .finding_with("replica-syncing", "above the limit")
        .await;
    assert!(finding.summary.contains("had overflowed"), "{finding:?}");
    let delay = async || value(&master, "repl-diskless-sync-delay").await;
    until("the attempts slow down", async || delay().await != "0").await;

    run(&board, &finding.command, &[]);
    until("the sync has ended", async || {
        replica.follows(&master).await && progress(&board).await.is_none()
    })
    .await;
    until("the delay has ended", async || delay().await == "0").await;
    assert_eq!(value(&master, "repl-backlog-size").await, MIB.to_string());
    let limits = value(&master, "client-output-buffer-limit").await;
    assert_eq!(limits, "normal 0 0 0 slave 268435456 0 0 pubsub 0 0 0");
    admin(&board, "server unset client-output-buffer-limit");
    assert!(!admin(&board, "server settings").contains("pubsub"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sync_that_does_not_fit_into_memory_ends_when_the_load_does() {
    let bed = Bed::new();
    // What codis-server-start notes where 30 MiB are left.
    let note = "ignore-warnings codis-memory:1,30\nrdb-key-save-delay 200000\n";
    let (board, [master, replica]) = plain(&bed, "", note).await;
    let load = publishing(&master, 256 << 10);
    follow_finding(&board, "replica-strays", &[]).await;
    board.finding_with("replica-syncing", "MiB of memory").await;
    assert!(progress(&board).await.unwrap().attempts > 1);
    master.call(&FAST).await.unwrap();
    drop(load);
    until("the sync has ended", async || {
        replica.follows(&master).await && progress(&board).await.is_none()
    })
    .await;
}
