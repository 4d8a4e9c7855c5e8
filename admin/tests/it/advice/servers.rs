//! Advice about servers and migrations, in a product that is set up by following its findings.

use codis_bed::product::{Bed, Dashboard, Proxy, Redis, figure, redis_call, until};
use codis_core::slot::SlotId;

use super::operator::{
    Alert, commands, follow_alert, follow_finding, run, slot_error, until_gone, until_served_by,
    until_writes,
};

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_of_findings_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (mut master, replica) = (bed.redis().await, bed.redis().await);
    follow_finding(&board, "no-group", &[]).await;
    board.put(&format!("group/add/X/1/{}", master.addr)).await;
    follow_finding(&board, "slots-offline", &[]).await;
    let Proxy { admin, data, .. } = &bed.online_proxy(&board).await;
    until_writes(data, "k").await;
    follow_finding(&board, "no-replica", &[("HOST:PORT", &replica.addr)]).await;
    follow_finding(&board, "replica-strays", &[]).await;
    until("the replica has the data", async || {
        replica.info("db0").await.is_some()
    })
    .await;
    until_gone(&board, "One more fault").await;

    master
        .call(&["CONFIG", "SET", "maxmemory", "1"])
        .await
        .unwrap();
    let writes = async {
        loop {
            redis_call(data, &["SET", "k", "v"]).await.unwrap_err();
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    let info = tokio::select! {
        info = follow_finding(&board, "requests-fail", &[]) => info,
        never = writes => never,
    };
    assert!(info.contains("OOM"), "{info}");
    let ready = [("{{ $labels.node }}:11080", admin.as_str())];
    let raise = board.finding("memory-full").await.command;
    let status = follow_alert(&board, "CodisRequestsFail", &ready);
    assert!(status.contains("is at maxmemory"), "{status}");
    run(&board, &raise, &[("BYTES", "1gb")]);
    until_writes(data, "k").await;

    // A directory in its place keeps the snapshot from being saved.
    let snapshot = bed.redis_dir(&master).join("dump.rdb");
    std::fs::create_dir(&snapshot).unwrap();
    master.call(&["BGSAVE", "SCHEDULE"]).await.unwrap();
    let save = board.finding("save-fails").await.command;
    std::fs::remove_dir(snapshot).unwrap();
    run(&board, &save, &[]);
    until_gone(&board, "cannot save").await;

    replica_behind(&board, &master, &replica).await;

    master.call(&["REPLICAOF", "127.0.0.1", "0"]).await.unwrap();
    follow_finding(&board, "master-follows", &[]).await;
    until_writes(data, "k").await;
    until("the replica follows again", async || {
        let id = master.info("master_replid").await;
        replica.info("master_replid").await == id
            && replica.info("master_link_status").await.unwrap() == "up"
    })
    .await;

    master.process.kill();
    let promote = board.finding_with("master-down", "group promote").await;
    run(&board, &promote.command, &[]);
    until_writes(data, "k").await;
    assert_eq!(board.order(1).await[0], replica.addr);
}

/// A slow command runs on the replica, and it falls behind; a pause keeps it there.
async fn replica_behind(board: &Dashboard, master: &Redis, replica: &Redis) {
    let slow = "local function now() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end \
                local began = now() while now() < began + 20000 do end";
    replica.call(&["EVAL", slow, "0"]).await.unwrap();
    replica
        .call(&["CLIENT", "PAUSE", "600000", "WRITE"])
        .await
        .unwrap();
    let value = "x".repeat(1 << 20);
    for _ in 0..65 {
        master.call(&["SET", "large", &value]).await.unwrap();
    }
    let labels = format!("group=\"1\",server=\"{}\"", replica.addr);
    let series = format!("codis_dashboard_server_lag_bytes{{{labels}}}");
    let lag = async || figure(&board.addr, &series).await;
    until("it is behind", async || lag().await > Some(67_108_864.0)).await;
    let values = [("{{ $labels.server }}", replica.addr.as_str())];
    let log = follow_alert(board, "CodisReplicaBehind", &values);
    assert!(log.contains("EVAL"), "{log}");
    let info = follow_finding(board, "replica-behind", &[]).await;
    assert!(info.contains("slave_repl_offset"), "{info}");
    replica.call(&["CLIENT", "UNPAUSE"]).await.unwrap();
    until("it catches up", async || lag().await == Some(0.0)).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_stuck_moves_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (source, mut target) = ([bed.redis().await], bed.replicated(1).await);
    board.fill_group(1, &source).await;
    board.fill_group(2, &target).await;
    board.give(0..=1023, 1).await;
    source[0].call(&["MSET", "a", "v", "b", "v"]).await.unwrap();
    let [first, second] = [b"a", b"b"].map(|key| SlotId::of_key(key).get());
    let start = async |slot| board.put(&format!("slots/action/create/X/{slot}/2")).await;
    let suspend = "codis-admin --slot-action --disabled=1";

    target[1].call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    run(&board, suspend, &[]);
    start(first).await;
    let mut alert = Alert::new("CodisMoveStuck");
    alert.run(&board, "slots resume", &[]);
    alert
        .until_shows(&board, "stats", "waiting for the replicas")
        .await;
    alert.run(&board, "slots cancel", &[("SLOT", &first.to_string())]);
    until_served_by(&board, first, 1).await;
    assert_has(&source[0], "a").await;

    run(&board, suspend, &[]);
    start(first).await;
    let resume = board.finding_with("slots-move", "slots resume").await;
    run(&board, &resume.command, &[]);
    let error = slot_error(&board, first, "waiting for the replicas").await;
    run(
        &board,
        commands(&error, "codis-admin group replicate")[0],
        &[],
    );
    until_served_by(&board, first, 2).await;
    assert_has(&target[1], "a").await;

    target[1].process.kill();
    start(second).await;
    let error = slot_error(&board, second, "waiting for the replicas").await;
    run(
        &board,
        commands(&error, "codis-admin group remove-server")[0],
        &[],
    );
    until_served_by(&board, second, 2).await;
    assert_has(&target[0], "b").await;
}

async fn assert_has(server: &Redis, key: &str) {
    let found = server.call(&["EXISTS", key]).await.unwrap();
    assert_eq!(found, redis::Value::Int(1), "{key}");
}
