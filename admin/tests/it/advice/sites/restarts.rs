//! The servers of the active site fail, or restart, with less data than the standby has.

use codis_bed::operator::notes_with;
use codis_bed::wait::eventually;

use super::*;

/// Waits until an append-only file has `text`, and returns that file with its content.
async fn file_with(server: &Redis, text: &[u8]) -> (PathBuf, Vec<u8>) {
    let dir = dir_of(server).await.join("appendonlydir");
    until("a file has the write", async || has_text(&dir, text)).await;
    let mut paths = std::fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let path = paths.find(|it| has_text(it, text)).unwrap();
    (path.clone(), std::fs::read(path).unwrap())
}

/// Returns a product of two groups whose active servers have lost the write of these keys.
async fn with_older_files() -> (Product, Vec<Redis>, [String; 2]) {
    let (mut product, east) = with_standby(&[1, 0], "sentinel_failover_timeout = \"2s\"").await;
    let (board, keys) = (&product.board, [key_in(0..=0), key_in(1..=1)]);
    admin(board, "slots assign 1 --to 2 --confirm");
    let mut files = Vec::new();
    for (group, key) in product.groups.iter().zip(&keys) {
        until_writes(product.data(), &format!("{{{key}}}old")).await;
        for server in group {
            files.push(file_with(server, b"}old").await);
        }
        // The size that a new server reports omits its empty base file.
        let words = ["SET", key, &"v".repeat(1000)];
        redis_call(product.data(), &words).await.unwrap();
    }
    until_sampled(board).await;
    for server in product.groups.iter_mut().flatten() {
        server.process.signal(Signal::STOP);
    }
    for (server, (path, bytes)) in product.groups.iter_mut().flatten().zip(files) {
        server.process.kill();
        std::fs::write(path, bytes).unwrap();
    }
    for server in product.groups.iter_mut().flatten() {
        server.process.restart().unwrap();
    }
    // The sentinels give up other replicas after `sentinel_failover_timeout`.
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert!(east[0].has(&keys[0]).await && east[1].has(&keys[1]).await);
    (product, east, keys)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn one_command_continues_all_waiting_groups_from_either_site() {
    for zone in ["east", "west"] {
        let (product, east, keys) = with_older_files().await;
        let (board, line) = (&product.board, format!("zone continue {zone}"));
        until("both groups wait", async || {
            // The plan fails while the masters are still starting.
            let plan = attempt(board, &format!("codis-admin {line} --output json"), &[]);
            let steps = serde_json::from_slice::<Vec<serde_json::Value>>(&plan.stdout);
            steps.is_ok_and(|it| it.len() == 2)
        })
        .await;
        let plan = admin(board, &line);
        assert_eq!(plan.matches("(certainly newer)").count(), 2, "{plan}");
        refused(
            board,
            "codis-admin zone continue north",
            "no server is in zone",
        );
        admin(board, &format!("{line} --confirm"));
        for (standby, key) in east.iter().zip(&keys) {
            let after = format!("{{{key}}}after");
            until_writes(product.data(), &after).await;
            until("the standby has it", async || standby.has(&after).await).await;
            assert_eq!(standby.has(key).await, zone == "east", "{zone}");
        }
        assert!(admin(board, &line).contains("no group waits"));
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_with_older_files_waits_for_an_operator() {
    let (product, east, keys) = with_older_files().await;
    let board = &product.board;
    let advice = async |group: u32| {
        let findings = board.status().await.findings.into_iter();
        let mut own = findings.filter(|it| it.code == "master-follows" && it.groups == [group]);
        own.find(|it| it.advice.contains("Then promote that one"))
    };
    let (keep, give_up) = eventually("the status names the choices", || async {
        Some((advice(1).await?.command, advice(2).await?.last_resort))
    })
    .await;
    let remove = format!("codis-admin group remove-server 1 {}", east[0].addr);
    refused(board, &remove, "may have the last copy");
    run(board, &give_up, &[]);
    until("the standby has copied it", async || {
        !east[1].has(&keys[1]).await
    })
    .await;
    until_writes(product.data(), &keys[1]).await;
    run(board, &keep, &[]);
    until("the master is in the west again", async || {
        let master = &board.order(1).await[0];
        let found = product.groups[0].iter().find(|it| it.addr == *master);
        found.is_some() && found.unwrap().has(&keys[0]).await
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn empty_servers_do_not_replace_the_standby() {
    let (mut product, east) = with_standby(&[1], "sentinel_down_after = \"2s\"").await;
    until_writes(product.data(), "key").await;
    until_sampled(&product.board).await;
    let mut dirs = Vec::new();
    for server in &product.groups[0] {
        dirs.push(dir_of(server).await);
    }
    for server in &product.groups[0] {
        server.process.signal(Signal::STOP);
    }
    for (server, dir) in product.groups[0].iter_mut().zip(dirs) {
        server.process.kill();
        std::fs::remove_dir_all(&dir).unwrap();
        std::fs::create_dir(dir).unwrap();
    }
    for server in &mut product.groups[0] {
        server.process.restart().unwrap();
    }
    let (board, empty) = (&product.board, &product.groups[0][1].addr);
    until(
        "the status advises a takeover beside the empty replica",
        async || {
            let status = board.status().await;
            status.groups[0].servers[1].health.state == "up"
                && status.findings.iter().any(|it| it.code == "zone-lost")
        },
    )
    .await;
    for flag in ["", "--confirm"] {
        let resume = format!("codis-admin zone continue east {flag}");
        refused(board, &resume, "run codis-admin zone takeover east");
    }
    let promote = format!("codis-admin group promote 1 {empty} --force");
    refused(board, &promote, "would lose its own");
    let is_down = async || board.status().await.groups[0].servers[2].health.state == "down";
    east[0].process.signal(Signal::STOP);
    until("the standby is silent", async || is_down().await).await;
    refused(board, &promote, "would lose its own");
    east[0].process.signal(Signal::CONT);
    until("the sentinels reach it again", async || {
        let plan: Takeover = json(board, "zone takeover east");
        plan.obstacles.is_empty()
    })
    .await;
    admin(board, "zone takeover east --confirm");
    until_writes(product.data(), "after").await;
    assert!(east[0].has("key").await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn ha_unclean_after_does_not_overwrite_the_standby() {
    let (mut product, east) = with_standby(&[1], "ha_unclean_after = \"1s\"").await;
    until_writes(product.data(), "old").await;
    until_sampled(&product.board).await;
    let (master, stale) = (&product.groups[0][0], &product.groups[0][1]);
    // Only the standby reconnects.
    stale.process.signal(Signal::STOP);
    let clients = ["CLIENT", "KILL", "TYPE", "replica"];
    master.call(&clients).await.unwrap();
    until_writes(product.data(), "new").await;
    until("the standby has it", async || east[0].has("new").await).await;
    product.groups[0][0].process.kill();
    product.groups[0][1].process.signal(Signal::CONT);

    let (board, stale) = (&product.board, &product.groups[0][1]);
    notes_with(board, "may have later writes").await;
    let findings = board.status().await.findings;
    let mut all = findings.iter().flat_map(|it| it.with_consequences());
    let down = all.find(|it| it.code == "master-down").unwrap();
    assert!(!stale.has("new").await);
    run(board, &down.last_resort, &[]);
    until_writes(product.data(), "after").await;
    until("the stale replica has copied the standby", async || {
        stale.has("new").await
    })
    .await;
}
