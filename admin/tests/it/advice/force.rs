//! `--promote-server --force`, where the sentinels refuse to promote a replica that lacks data.

use std::io::Write as _;

use codis_bed::process::Signal;
use codis_bed::product::{
    Bed, Dashboard, Process, Proxy, Redis, figure, neighbour, redis_call, until,
};
use codis_bed::relay::Mode;
use codis_core::slot::SlotId;

use super::operator::{
    Alert, advised, attempt, commands, follow_alert, notes_with, run, shown, until_figure,
    until_writes,
};
use super::relay::RelayedProxy;
use crate::tool::{admin_with, stdout};

/// Stops a replica and closes its link, so that it misses the writes that follow.
async fn disconnect(board: &Dashboard, master: &Redis, replica: &Redis) {
    replica.process.signal(Signal::STOP);
    let cut = ["CLIENT", "KILL", "TYPE", "replica"];
    master.call(&cut).await.unwrap();
    let value = "x".repeat(100_000);
    // With `proxy_write_ack` the master refuses it until another replica has reconnected.
    until("the master has enough replicas", async || {
        master.info("min_slaves_good_slaves").await.as_deref() != Some("0")
    })
    .await;
    master.call(&["SET", "lost", &value]).await.unwrap();
    let port = replica.addr.rsplit(':').next().unwrap();
    // This takes seconds, in which they also read the offset of the master.
    until("the sentinels see the replica as down", async || {
        let seen = board.stats().await.sentinels.stats.into_values();
        let groups = seen.flat_map(|it| it.sentinel.into_values());
        let replicas = groups.flat_map(|it| it.slaves);
        let down = replicas.filter(|it| it["port"] == port && it["flags"].contains("s_down"));
        down.count() == 3
    })
    .await;
}

async fn until_replicated(servers: &[Redis]) {
    servers[0].call(&["SET", "old", "v"]).await.unwrap();
    for replica in &servers[1..] {
        until("the replica has data", async || {
            replica.info("db0").await.is_some()
        })
        .await;
    }
}

/// Checks that `replica` is the master of `group`, and that the status reports a loss.
async fn assert_promoted(board: &Dashboard, group: u32, old: &Redis, replica: &Redis) {
    assert_eq!(replica.info("role").await.unwrap(), "master");
    assert_eq!(board.order(group).await[0], replica.addr);
    notes_with(board, &format!("the failover from {} lost", old.addr)).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn force_promotes_a_replica_that_lacks_an_acknowledged_write() {
    let mut bed = Bed::with_settings("proxy_write_ack = 1\n");
    // A write without a replica waits for this timeout.
    bed.proxy_settings = "proxy_write_ack = 1\nproxy_write_ack_timeout = \"1s\"\n".to_owned();
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(2).await;
    until_replicated(&servers).await;
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let _sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 2).await;
    let Proxy { data, .. } = &bed.online_proxy(&board).await;
    disconnect(&board, &servers[0], &servers[1]).await;
    until_writes(data, "acknowledged").await;

    servers[2].process.kill();
    let refused = redis_call(data, &["SET", "k", "v"]).await.unwrap_err();
    assert_eq!(refused.code(), Some("NOREPLICAS"), "{refused}");
    notes_with(&board, "has 0 replicas in sync").await;
    board.finding("too-few-replicas").await;
    let status = follow_alert(&board, "CodisWritesNotReplicated", &[]);
    assert!(status.contains("\nCRITICAL "), "{status}");
    assert!(status.contains("too few to confirm writes"), "{status}");

    servers[0].process.kill();
    servers[1].process.signal(Signal::CONT);
    let reason = format!("server-[{}] is not promoted", servers[1].addr);
    notes_with(&board, &reason).await;
    let mut alert = Alert::new("CodisMasterDown");
    alert.until_shows(&board, "status", &reason).await;
    let values = [("{{ $labels.group }}", "1"), ("REPLICA", &servers[1].addr)];
    alert.run(&board, "--force", &values);
    assert_promoted(&board, 1, &servers[0], &servers[1]).await;
    let bytes = figure(&board.addr, "codis_dashboard_group_lost_bytes{group=\"1\"}").await;
    assert!(bytes >= Some(100_000.0), "{bytes:?}");

    // The new master needs a replica to confirm writes.
    notes_with(&board, "Start or add replicas").await;
    let spare = bed.redis().await;
    let values = [("{{ $labels.group }}", "1"), ("SERVER", &spare.addr)];
    follow_alert(&board, "CodisNoReplica", &values);
    until_writes(data, "k").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn force_promotes_an_empty_replica_and_ends_the_wait_for_a_master() {
    let password = "sentinel_auth_pass = \"secret\"\n";
    let mut bed = Bed::with_settings(&format!("sentinel_master_wait = \"10m\"\n{password}"));
    bed.proxy_settings = password.to_owned();
    let board = bed.dashboard().await;
    let mut groups = [bed.replicated(1).await, bed.replicated(1).await];
    for (id, servers) in (1..).zip(&groups) {
        until_replicated(servers).await;
        board.fill_group(id, servers).await;
    }
    let slot = SlotId::of_key(b"second").get();
    board.give(0..=1023, 1).await;
    board.give(slot..=slot, 2).await;
    let _sentinels = sentinels_with_password(&bed, &board).await;
    let Proxy { data, .. } = &bed.online_proxy(&board).await;
    let [behind, empty] = &mut groups;
    disconnect(&board, &behind[0], &behind[1]).await;

    behind[0].process.kill();
    behind[1].process.signal(Signal::CONT);
    empty[1].process.kill();
    empty[0].process.kill();
    let config = bed.redis_dir(&empty[1]).join("redis.conf");
    let mut config = std::fs::File::options().append(true).open(config).unwrap();
    writeln!(config, "replicaof {}", empty[0].addr.replace(':', " ")).unwrap();
    // A full sync has left a snapshot.
    let _ = std::fs::remove_file(bed.redis_dir(&empty[1]).join("dump.rdb"));
    bed.redis_again(&mut empty[1]).await;

    let reason = format!("server-[{}] is not promoted", empty[1].addr);
    run(&board, &advised(&board, &reason).await[0], &[]);
    assert_promoted(&board, 2, &empty[0], &empty[1]).await;
    until_writes(data, "second").await;

    let command = &advised(&board, "is promoted after sentinel_master_wait").await[0];
    let arguments = command.strip_prefix("codis-admin ").unwrap();
    let advised_too = board
        .finding_with("master-down", arguments)
        .await
        .last_resort;
    let cut_off = cut_off_proxy(&mut bed, &board).await;
    let output = attempt(&board, &advised_too, &[]);
    let warning = codis_bed::tool::stderr(&output);
    let is_fenced = warning.contains("is behind, but cannot write to a former master");
    assert!(output.status.success() && is_fenced, "{warning}");
    assert_promoted(&board, 1, &behind[0], &behind[1]).await;
    until_writes(data, "first").await;
    old_master(&board, &cut_off, commands(&warning, "codis-admin ")[0]).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_promotion_succeeds_if_a_proxy_confirms_it_late() {
    // With leases, nothing waits for this proxy once a poll has shown that the fence covers it.
    let mut bed = Bed::with_settings("sentinel_auth_pass = \"secret\"\nha_lease = \"off\"\n");
    let board = bed.dashboard().await;
    let groups = [bed.replicated(1).await, bed.replicated(1).await];
    for (id, servers) in (1..).zip(&groups) {
        board.fill_group(id, servers).await;
    }
    board.give(0..=1023, 1).await;
    let _sentinels = sentinels_with_password(&bed, &board).await;
    let late = cut_off_proxy(&mut bed, &board).await;

    let (addr, replica) = (board.addr.clone(), groups[0][1].addr.clone());
    let promotion = tokio::task::spawn_blocking(move || {
        admin_with(&addr, &["group", "promote", "1", &replica])
    });
    until("the route has given up on the proxy", async || {
        let audit = admin_with(&board.addr, &["audit"]);
        stdout(&audit).contains("resync slots failed")
    })
    .await;
    late.relay.set(Mode::Pass);
    let output = promotion.await.unwrap();
    assert!(output.status.success(), "{output:?}");
    let epoch = figure(&late.admin, "codis_proxy_group_epoch{group=\"1\"}").await;
    assert_eq!(epoch, Some(1.0));
}

/// The proxy has missed a promotion in group 1, whose warning advised `command`.
async fn old_master(board: &Dashboard, cut_off: &RelayedProxy, command: &str) {
    let named = format!("Proxy {} has different routes", cut_off.relay.addr);
    until(&named, async || shown(board, command, &[]).contains(&named)).await;
    let old = figure(&cut_off.admin, "codis_proxy_group_epoch{group=\"1\"}").await;
    let new = figure(&board.addr, "codis_dashboard_group_epoch{group=\"1\"}").await;
    assert!(old < new, "{old:?}, {new:?}");
    until_figure(&cut_off.admin, "codis_proxy_group_lease{group=\"1\"}", 0.0).await;
    until_figure(&cut_off.admin, "codis_proxy_sentinels_followed", 0.0).await;
    let ready = [("{{ $labels.node }}:11080", cut_off.admin.as_str())];
    let stats = follow_alert(board, "CodisProxyWithoutSentinels", &ready);
    assert!(stats.contains("authentication failed"), "{stats}");
    until("/ready names the old master", async || {
        follow_alert(board, "CodisProxyOldMaster", &ready).contains("no connection to master")
    })
    .await;
}

/// Starts a proxy that will miss the next failover: the sentinels reject its password, and no slots
/// from the dashboard arrive.
async fn cut_off_proxy(bed: &mut Bed, board: &Dashboard) -> RelayedProxy {
    bed.proxy_settings = "sentinel_auth_pass = \"typo\"\n".into();
    let proxy = RelayedProxy::start(bed).await;
    board
        .put(&format!("proxy/create/X/{}", proxy.relay.addr))
        .await;
    until_figure(&proxy.admin, "codis_proxy_sentinels", 3.0).await;
    proxy.relay.reject(&["fillslots"]);
    proxy
}

/// Starts three sentinels, and waits until they have found each other and the replica of each of
/// two groups.
async fn sentinels_with_password(bed: &Bed, board: &Dashboard) -> Vec<Process> {
    let mut sentinels = Vec::new();
    for _ in 0..3 {
        let sentinel = bed.sentinel_with_password("secret").await;
        let add = format!("sentinels/add/X/{}", sentinel.addr);
        sentinels.push(sentinel.process);
        board.put(&add).await;
    }
    until("the sentinels are ready", async || {
        let seen = board.stats().await.sentinels.stats.into_values();
        let groups = seen.flat_map(|it| it.sentinel.into_values());
        let groups = groups.filter(|it| it.master["num-other-sentinels"] == "2");
        let replicas = groups.flat_map(|it| it.slaves);
        replicas
            .filter(|it| it["master-link-status"] == "ok")
            .count()
            == 6
    })
    .await;
    sentinels
}
