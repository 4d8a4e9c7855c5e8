//! Advice about sentinels: missing ones, wrong monitors, failing scripts and disks.

use std::os::unix::fs::PermissionsExt as _;

use codis_bed::product::{Bed, Product, Redis, free_port, neighbour, until};

use super::operator::{
    advised, attempt, follow_alert, follow_finding, notes_with, run, until_absent, until_gone,
};
use super::relay::Relay;
use crate::tool::refusal;

const BLOCKED: &str = "No replica would take over";

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_sentinels_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let (mut sentinels, mut relays) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
        relays.push(Relay::before(&sentinel.addr).await);
        sentinels.push(sentinel);
    }

    let advice = advised(&board, "the product has no sentinels").await;
    servers[0].process.kill();
    run(
        &board,
        &advice[0],
        &[("REPLICA", &servers[1].addr), ("GROUP", "1")],
    );
    assert_eq!(servers[1].info("role").await.unwrap(), "master");
    bed.redis_again(&mut servers[0]).await;
    until("the old master replicates", async || {
        board.status().await.groups[0].servers[1].replication == "replicating"
    })
    .await;

    relays[0].reject(&["MONITOR"]);
    let add = board.finding("no-sentinels").await.command;
    assert_eq!(add.replace("HOST:26379", "SENTINEL"), advice[1].trim());
    run(&board, &advice[1], &[("SENTINEL", &relays[0].addr)]);
    let resync = &advised(&board, "does not monitor the group").await[0];
    assert_eq!(
        board.finding("sentinel-differs").await.command,
        resync.trim()
    );
    let refused = refusal(&attempt(&board, resync, &[]));
    assert!(refused.contains(&relays[0].addr), "{refused}");
    relays[0].reject(&[]);
    run(&board, resync, &[]);
    assert_monitor(&sentinels[0], &servers[1]).await;

    let add = &advised(&board, "but only 1 answer").await[0];
    run(&board, add, &[("SENTINEL", &relays[1].addr)]);
    follow_finding(
        &board,
        "no-spare-sentinel",
        &[("HOST:26379", &relays[2].addr)],
    )
    .await;
    run(&board, resync, &[]);
    until_gone(&board, BLOCKED).await;

    sentinels[1..].iter_mut().for_each(|it| it.process.kill());
    notes_with(&board, "but only 1 answer").await;
    servers[1].process.kill();
    // Without a majority no promotion works, so no finding may advise one.
    let force = "codis-admin --promote-server --gid=1 --addr=REPLICA --force";
    refusal(&attempt(&board, force, &[("REPLICA", &servers[0].addr)]));
    let down = board.finding_with("master-down", "Too few sentinels").await;
    assert!(!format!("{down:?}").contains("group promote"), "{down:?}");
    let remove = &advised(&board, "but only 1 answer").await[0];
    for relay in &relays[1..] {
        run(&board, remove, &[("SENTINEL", &relay.addr)]);
    }
    notes_with(&board, "add sentinels").await;
}

async fn assert_monitor(sentinel: &Redis, master: &Redis) {
    let monitor = sentinel.info("master0").await.unwrap();
    assert!(monitor.contains(&master.addr), "{monitor}");
}

/// No master has been elected yet. After an election the hellos of the third sentinel would
/// correct the two that were pointed at other servers.
#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_sentinels_that_monitor_other_servers_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let (mut sentinels, mut relays) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
        let relay = Relay::before(&sentinel.addr).await;
        board.put(&format!("sentinels/add/X/{}", relay.addr)).await;
        relays.push(relay);
        sentinels.push(sentinel);
    }
    board.put("sentinels/resync-all/X").await;
    let mut strangers = Vec::new();
    for (sentinel, relay) in sentinels.iter().zip(&relays).skip(1) {
        let stranger = bed.redis().await;
        let (host, port) = stranger.addr.split_once(':').unwrap();
        relay.reject(&["MONITOR", "REMOVE"]);
        sentinel
            .call(&["SENTINEL", "REMOVE", "demo-1"])
            .await
            .unwrap();
        let monitor = ["SENTINEL", "MONITOR", "demo-1", host, port, "2"];
        sentinel.call(&monitor).await.unwrap();
        strangers.push(stranger);
    }
    let resync = &advised(&board, "can't agree that it is down").await[0];
    assert_eq!(
        board.finding("sentinel-differs").await.command,
        resync.trim()
    );
    relays.iter().for_each(|relay| relay.reject(&[]));
    run(&board, resync, &[]);
    for sentinel in &sentinels {
        assert_monitor(sentinel, &servers[0]).await;
    }
    until_gone(&board, BLOCKED).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_a_sentinel_that_monitors_the_replica_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
    let relay = Relay::before(&sentinel.addr).await;
    relay.reject(&["MONITOR", "REMOVE"]);
    let (host, port) = servers[1].addr.split_once(':').unwrap();
    // With a higher quorum the status would report too few sentinels instead.
    let monitor = ["SENTINEL", "MONITOR", "demo-1", host, port, "1"];
    sentinel.call(&monitor).await.unwrap();
    board.put(&format!("sentinels/add/X/{}", relay.addr)).await;

    let resync = &advised(&board, "but the records name").await[0];
    assert_eq!(
        board.finding("sentinel-differs").await.command,
        resync.trim()
    );
    relay.reject(&[]);
    run(&board, resync, &[]);
    assert_monitor(&sentinel, &servers[0]).await;
    until_gone(&board, "but the records name").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn alerts_about_scripts_and_the_disk_of_a_sentinel_show_the_cause() {
    let bed = Bed::new();
    let (board, server, port) = (bed.dashboard().await, bed.redis().await, free_port());
    let mut config = String::new();
    for (name, code) in [("retries", 1), ("fails", 2)] {
        let script = bed.path(name);
        std::fs::write(&script, format!("#!/bin/sh\nexit {code}\n")).unwrap();
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).unwrap();
        let (master, script) = (server.addr.replace(':', " "), script.display());
        config += &format!("sentinel monitor {name} {master} 2\n");
        config += &format!("sentinel notification-script {name} {script}\n");
    }
    let (state, log) = (bed.path("state"), bed.path("log"));
    std::fs::create_dir(&state).unwrap();
    let spec = bed.sentinel_spec(&neighbour("codis-sentinel"), port);
    let spec = spec.lines(&config).state_dir(&state);
    let sentinel = Redis::up(&spec.arg("--logfile").arg(log.display())).await;
    let has_logged = |text| std::fs::read_to_string(&log).is_ok_and(|log| log.contains(text));
    until("a script fails", async || has_logged("-script-error")).await;
    let (port, folder) = (port.to_string(), bed.path(""));
    let values = [
        ("26379", port.as_str()),
        ("/var/log/codis/codis-sentinel.log", log.to_str().unwrap()),
        ("/var/lib/codis", folder.to_str().unwrap()),
    ];
    let scripts = follow_alert(&board, "CodisScriptFails", &values);
    assert!(scripts.contains("/retries\n"), "{scripts}");
    assert!(scripts.contains("/fails 0 2"), "{scripts}");

    std::fs::rename(&state, bed.path("gone")).unwrap();
    sentinel
        .call(&["SENTINEL", "FLUSHCONFIG"])
        .await
        .unwrap_err();
    until("it cannot write", async || has_logged("not able to save")).await;
    assert_eq!(sentinel.info("sentinel_disk_refuses").await.unwrap(), "1");
    let disk = follow_alert(&board, "CodisSentinelCannotWrite", &values);
    assert!(disk.contains("No such file or directory"), "{disk}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_new_sentinel_is_a_finding_until_it_votes() {
    let product = Product::groups(&[1]).start().await;
    let (bed, board) = (&product.bed, &product.board);
    let spec = bed.sentinel_spec(&neighbour("codis-sentinel"), free_port());
    std::fs::create_dir(bed.path("state")).unwrap();
    let new = Redis::up(&spec.state_dir(&bed.path("state"))).await;
    let abstain_for = async |millis| {
        let words = ["SENTINEL", "DEBUG", "ELECTION-TIMEOUT", millis];
        new.call(&words).await.unwrap();
    };
    abstain_for("600000").await;
    run(
        board,
        &format!("codis-admin sentinel add {}", new.addr),
        &[],
    );
    assert_eq!(board.finding("sentinel-rejoining").await.object, new.addr);
    assert!(!board.status().await.ok);
    abstain_for("100").await;
    until_absent(board, "sentinel-rejoining").await;
    assert_eq!(new.info("sentinel_rejoining").await, None);
}
