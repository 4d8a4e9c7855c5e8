//! Faults that the status must name, and that must not cost a group its failover.

use std::process::{Command, Stdio};

use codis_bed::need;
use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{PRODUCT, Product, Redis, call, free_port, redis_call, until};
use codis_core::resp::Value;

use super::older::{is_master, members};
use super::operator::{admin, follow_alert, until_writes};

async fn until_members(product: &Product, count: usize) {
    until("the set is complete", async || {
        members(product).await.len() == count
    })
    .await;
}

async fn until_saved(server: &Redis) {
    until("the files are complete", async || {
        let is_idle = async |name| server.info(name).await.is_some_and(|it| it == "0");
        is_idle("aof_rewrite_in_progress").await && is_idle("aof_rewrite_scheduled").await
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_full_bloom_filter_costs_no_failover_and_a_replica_without_the_module_stays_out() {
    let dir = tempfile::tempdir().unwrap();
    let (module, source) = (dir.path().join("bloom.so"), "tests/it/advice/bloom.c");
    let mut compile = Command::new("cc");
    compile
        .args(["-shared", "-fPIC", source, "-o"])
        .arg(&module);
    assert!(compile.status().unwrap().success());
    let product = Product::groups(&[2]).server_setting("loadmodule", module.to_str().unwrap());
    let mut product = product.proxies(1).start().await;
    product.bed.server_settings.clear();
    let plain = &mut product.groups[0][2];
    plain.process.stop();
    *plain = Redis::up(
        &product
            .bed
            .identified_spec(plain.port(), &product.sentinels),
    )
    .await;
    let [master, member, plain] = [0, 1, 2].map(|it| &product.groups[0][it]);
    until("it has its copy", async || plain.follows(master).await).await;
    until_writes(product.data(), "before").await;
    let full_syncs = master.info("sync_full").await;
    let error = redis_call(product.data(), &["BF.ADD", "filter", "item"]).await;
    assert!(error.unwrap_err().to_string().contains("filter is full"));
    let finding = product.board.finding("replica-incompatible").await;
    assert_eq!(finding.object, plain.addr);
    until("it has left the set", async || {
        members(&product).await == [member.addr.clone()]
    })
    .await;
    assert_eq!(member.info("unexpected_error_replies").await.unwrap(), "1");
    assert_eq!(master.info("sync_full").await, full_syncs);
    master.process.signal(Signal::STOP);
    until("the member is promoted", async || is_master(member).await).await;
    until_writes(product.data(), "after").await;

    // A former master has counted the errors of its clients, after a failover and a switchover.
    master.process.signal(Signal::CONT);
    for (former, new) in [(master, member), (member, master)] {
        until("the former master is a member", async || {
            former.follows(new).await && members(&product).await.contains(&former.addr)
        })
        .await;
        let stats = former.call(&["INFO", "commandstats"]).await.unwrap();
        assert!(
            !format!("{stats:?}").to_lowercase().contains("bf.add"),
            "{stats:?}"
        );
        assert!(
            redis_call(product.data(), &["BF.ADD", "filter", "item"])
                .await
                .is_err()
        );
        if former.addr == master.addr {
            admin(&product.board, &format!("group promote 1 {}", former.addr));
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_wrong_clock_is_reported_and_another_replica_is_promoted() {
    let mut product = Product::groups(&[2]).proxies(1).start().await;
    let library = need::faketime();
    let early = &mut product.groups[0][1];
    // Debian's server hangs if this library is loaded before its allocator has started.
    let program = need::peer("redis-8");
    let spec = product
        .bed
        .identified_spec(early.port(), &product.sentinels);
    let spec = spec
        .env("LD_PRELOAD", library.display())
        .env("FAKETIME", "+1h");
    let spec = spec
        .env("FAKETIME_DONT_FAKE_MONOTONIC", 1)
        .set("replica-priority", 1);
    early.process.stop();
    *early = Redis::up(&spec.env("CODIS_SERVER_PROGRAM", program.display())).await;
    let [master, early, right] = [0, 1, 2].map(|it| &product.groups[0][it]);
    let finding = product.board.finding("clock-differs").await;
    assert!(finding.summary.contains(&early.addr), "{finding:?}");
    let run_id = early.info("run_id").await.unwrap();
    until("its new process is a member", async || {
        let set = product.sentinels[0]
            .call(&["SENTINEL", "TOPOLOGY", "demo-1"])
            .await;
        members(&product).await.len() == 2 && format!("{set:?}").contains(&run_id)
    })
    .await;
    until_writes(product.data(), "key").await;
    redis_call(product.data(), &["EXPIRE", "key", "1800"])
        .await
        .unwrap();
    master.process.signal(Signal::KILL);
    until("the other one is promoted", async || is_master(right).await).await;
    assert_eq!(
        Client::connect(&right.addr).run(&["EXISTS", "key"]),
        Value::Integer(1)
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_former_master_with_damaged_files_sets_them_aside_and_syncs() {
    let product = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = product.proxies(1).start().await;
    for key in ["a", "b", "c"] {
        until_writes(product.data(), key).await;
    }
    let old = &mut product.groups[0][0];
    let state = product.bed.path(&format!("redis-{}/state", old.port()));
    old.process.kill();
    let log = state.join("appendonlydir/appendonly.aof.1.incr.aof");
    let mut bytes = std::fs::read(&log).unwrap();
    bytes[20..40].fill(0);
    std::fs::write(log, bytes).unwrap();
    until_writes(product.data(), "d").await;
    // As systemd does.
    let old = &mut product.groups[0][0];
    until("it runs again", async || {
        if old.process.status().is_some() {
            old.process.restart().unwrap();
        }
        old.info("master_link_status")
            .await
            .is_some_and(|it| it == "up")
    })
    .await;
    assert_eq!(
        Client::connect(&old.addr).run(&["DBSIZE"]),
        Value::Integer(4)
    );
    assert!(state.join("set-aside/1/appendonlydir").exists());
    until_members(&product, 1).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_group_is_restored_from_a_snapshot_as_the_runbook_says() {
    let product = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = product.proxies(1).start().await;
    until_writes(product.data(), "old").await;
    let state = |it: &Redis| product.bed.path(&format!("redis-{}/state", it.port()));
    let [master, replica] = [0, 1].map(|it| state(&product.groups[0][it]));
    until_saved(&product.groups[0][0]).await;
    product.groups[0][0].call(&["SAVE"]).await.unwrap();
    let snapshot = std::fs::read(master.join("dump.rdb")).unwrap();
    until_writes(product.data(), "new").await;

    for place in [1, 0] {
        product.groups[0][place].process.stop();
    }
    for dir in [&master, &replica] {
        std::fs::rename(dir.join("appendonlydir"), dir.join("before-restore")).unwrap();
        let _ = std::fs::remove_file(dir.join("dump.rdb"));
    }
    std::fs::write(master.join("dump.rdb"), snapshot).unwrap();
    std::fs::write(master.join("start-empty"), "").unwrap();
    for place in [1, 0] {
        product.groups[0][place].process.restart().unwrap();
    }
    until_writes(product.data(), "later").await;
    let mut client = Client::connect(product.data());
    let found = ["old", "new"].map(|it| client.run(&["EXISTS", it]));
    assert_eq!(found, [1, 0].map(Value::Integer));
    until_members(&product, 1).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn servers_that_are_added_as_localhost_get_a_failover() {
    let product = Product::groups(&[0]).proxies(1).start().await;
    let (board, mut servers) = (&product.board, Vec::new());
    admin(board, "group create 2");
    for _ in 0..2 {
        let spec = product.bed.identified_spec(free_port(), &product.sentinels);
        let server = Redis::up(&spec).await;
        until("it is open", async || server.call(&["PING"]).await.is_ok()).await;
        admin(
            board,
            &format!("group add-server 2 localhost:{}", server.port()),
        );
        admin(
            board,
            &format!("group replicate localhost:{}", server.port()),
        );
        servers.push(server);
    }
    admin(board, "slots assign 0-1023 --to 2 --confirm");
    until("the replica is a member", async || {
        let sets = board.stats().await.write_ack.sets;
        sets.get("2").is_some_and(|it| it.members.len() == 1)
    })
    .await;
    until_writes(product.data(), "before").await;
    servers[0].process.kill();
    until_writes(product.data(), "after").await;
    assert!(is_master(&servers[1]).await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_follows_localhost_by_the_address_that_later_sentinels_get() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let (board, mut servers) = (&product.board, Vec::new());
    admin(board, "group create 2");
    for _ in 0..2 {
        let server = Redis::up(&product.bed.identified_spec(free_port(), &[])).await;
        until("it is open", async || server.call(&["PING"]).await.is_ok()).await;
        let addr = format!("localhost:{}", server.port());
        admin(board, &format!("group add-server 2 {addr}"));
        admin(board, &format!("group replicate {addr}"));
        servers.push(server);
    }
    until("the status shows the replica as linked", async || {
        let replica = &board.status().await.groups[1].servers[1];
        servers[1].info("master_link_status").await.as_deref() == Some("up")
            && replica.replication == "replicating"
    })
    .await;
    assert_eq!(servers[1].info("master_host").await.unwrap(), "127.0.0.1");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_failover_by_hand_is_followed() {
    let product = Product::groups(&[1]).proxies(1).start().await;
    let [old, new] = [0, 1].map(|it| &product.groups[0][it]);
    until_writes(product.data(), "before").await;
    old.call(&["FAILOVER"]).await.unwrap();
    until("the roles have changed", async || is_master(new).await).await;
    until_writes(product.data(), "after").await;
    assert_eq!(
        Client::connect(&new.addr).run(&["DBSIZE"]),
        Value::Integer(2)
    );
    until("the old master is a member", async || {
        members(&product).await == [old.addr.clone()]
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_hand_over_continues_when_its_sentinel_stops() {
    hand_over_without_its_sentinel(false).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_hand_over_continues_when_its_sentinel_stops_after_the_others_have_voted() {
    hand_over_without_its_sentinel(true).await;
}

async fn hand_over_without_its_sentinel(have_voted: bool) {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    until_writes(product.data(), "before").await;
    let [old, new] = [0, 1].map(|it| &product.groups[0][it]);
    // The switchover waits for the replica to apply a write.
    new.call(&["CLIENT", "PAUSE", "60000", "WRITE"])
        .await
        .unwrap();
    old.call(&["SET", "pending", "v"]).await.unwrap();
    let spec = product.bed.identified_spec(old.port(), &product.sentinels);
    let mut plan = spec.plan().unwrap();
    plan.args.insert(0, "--hand-over".to_owned());
    let votes = |it: &Redis| it.process.log().matches("+vote-for-leader").count();
    let before: usize = product.sentinels.iter().map(votes).sum();
    if have_voted {
        // The votes wait for the end of its lease.
        product.proxies[0].process.freeze();
    }
    let child = plan.command().stdout(Stdio::piped()).spawn().unwrap();
    let mut asked = None;
    until("a sentinel has the order", async || {
        let mut logs = product.sentinels.iter().map(|it| it.process.log());
        asked = logs.position(|it| it.contains("user requested") || it.contains("+try-failover"));
        let cast = product.sentinels.iter().map(votes).sum::<usize>() - before;
        asked.is_some() && (!have_voted || cast >= 3)
    })
    .await;
    product.sentinels[asked.unwrap()].process.kill();
    product.proxies[0].process.thaw();
    new.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(is_master(new).await, "{output:?}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_drops_the_names_of_waits_that_have_ended() {
    let product = Product::groups(&[0]).proxies(1).start().await;
    until_writes(product.data(), "key").await;
    let mut clients = Vec::from_iter((0..100).map(|_| Client::connect(product.data())));
    for round in 0..60 {
        for (number, client) in clients.iter_mut().enumerate() {
            client.send(&["BLPOP", &format!("reply:{round}:{number}"), "0.1"]);
        }
        clients.iter_mut().for_each(|it| drop(it.read()));
    }
    clients[0].send(&["BLPOP", "live", "0"]);
    // Names that are read without a proxy count too, in case these waits were too short.
    let mut direct = Client::connect(&product.groups[0][0].addr);
    direct.run(&["CLIENT", "TRACKING", "ON"]);
    let names = Vec::from_iter((0..5000).map(|it| format!("name:{it}")));
    direct.run(&Vec::from_iter(
        ["EXISTS"]
            .into_iter()
            .chain(names.iter().map(String::as_str)),
    ));
    let master = &product.groups[0][0];
    until("the names are dropped", async || {
        let count: u64 = master
            .info("tracking_total_keys")
            .await
            .unwrap()
            .parse()
            .unwrap();
        count < 4096 && super::settings::value(master, "tracking-table-max-keys").await == "1000000"
    })
    .await;
    redis_call(product.data(), &["RPUSH", "live", "job"])
        .await
        .unwrap();
    assert_eq!(clients[0].read().as_array().unwrap().len(), 2);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_alert_for_a_stale_backup_leads_to_the_error_of_its_follower() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let (board, token) = (&product.board, codis_core::xauth::dashboard(PRODUCT));
    let state =
        r#"{"follower": {"target": "/t", "process": "p", "newest_ms": 1, "error": "full"}}"#;
    let path = format!("/api/topom/backup/cuts/{token}");
    let answer = call(&board.addr, "POST", &path, state).await.unwrap();
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert_eq!(board.finding("backup-stale").await.detail, "full");
    assert!(follow_alert(board, "CodisBackupBehind", &[]).contains("/t is not up to date"));
}
