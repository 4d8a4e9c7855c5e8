//! The status says why writes fail, and the commands in messages, alerts and findings help.
//!
//! Each test creates a situation with real daemons, takes the command from the text that an
//! operator would read, and runs it.

mod applications;
mod busy;
mod causes;
mod clients;
mod connections;
mod copies;
mod description;
mod findings;
mod force;
mod groups;
mod harms;
mod hosts;
mod identities;
mod load;
mod monitors;
mod moves;
mod older;
mod orders;
mod placement;
mod proxies;
mod refusals;
mod relay;
mod releases;
mod resources;
mod restore;
mod sentinels;
mod servers;
mod settings;
mod sickness;
mod sites;
mod syncs;
mod write_ack;

use std::path::Path;

use codis_bed::operator::{
    self, alerts, commands, follow_alert, follow_finding, notes_with, run, until_figure,
    until_gone, until_writes,
};
use codis_bed::process::Signal;
use codis_bed::product::{Bed, Dashboard, Product, Proxy, Redis, figure, neighbour, until};

use super::tool::{stderr, stdout};

/// Tests pass the name of an alert to `Alert` or `follow_alert`, which fail unless all of its
/// commands are run.
#[codis_bed::test]
fn each_alert_with_a_command_is_followed_by_a_test() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = ["admin/tests/it", "chaos-tests/tests/stories"];
    let sources = folders.map(|it| findings::sources(&root.join(it))).concat();
    let mut alerts = alerts();
    alerts.retain(|_, commands| !commands.is_empty());
    assert!(!alerts.is_empty());
    alerts.retain(|name, _| !sources.contains(&format!("\"{name}\"")));
    assert!(alerts.is_empty(), "no test runs {alerts:#?}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_servers_and_slots_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (servers, spare) = ([bed.redis().await], bed.redis().await);
    let master = &servers[0];
    board.fill_group(1, &servers).await;
    board.assign(0..=999, 1).await;
    notes_with(&board, "24 of 1024 slots have no group").await;
    let range = [("FIRST", "1000"), ("LAST", "1009"), ("GROUP", "1")];
    follow_alert(&board, "CodisSlotsOffline", &range);
    let notes = notes_with(&board, "14 of 1024 slots have no group").await;
    run(
        &board,
        commands(&notes, "codis-admin slots rebalance")[0],
        &[],
    );
    until_gone(&board, "Writes are failing").await;

    notes_with(&board, "One more fault would lose data").await;
    board.finding("single-copy").await;
    let values = [("{{ $labels.group }}", "1"), ("SERVER", &spare.addr)];
    follow_alert(&board, "CodisOneCopy", &[]);
    follow_alert(&board, "CodisNoReplica", &values);
    until_gone(&board, "One more fault").await;
    spare.call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    let notes = notes_with(&board, "is a master: make it a replica").await;
    run(
        &board,
        commands(&notes, "codis-admin group replicate")[0],
        &[],
    );
    until_gone(&board, "is a master").await;
    until_gone(&board, "One more fault").await;
    spare.call(&["REPLICAOF", "127.0.0.1", "0"]).await.unwrap();
    notes_with(&board, "One more fault").await;
    let values = [("{{ $labels.server }}", spare.addr.as_str())];
    follow_alert(&board, "CodisReplicaNotLinked", &values);
    until_gone(&board, "One more fault").await;

    follow_memory_advice(&board, master).await;

    let never = ["CONFIG", "SET", "replica-priority", "0"];
    spare.call(&never).await.unwrap();
    let notes = notes_with(&board, "replica-priority 0").await;
    follow_alert(&board, "CodisCannotFailOver", &[]);
    let blocked = board.finding("no-failover").await;
    assert!(blocked.detail.contains("replica-priority 0"), "{blocked:?}");
    let words: Vec<&str> = commands(&notes, "CONFIG SET")[0].split(' ').collect();
    spare.call(&words).await.unwrap();
    until_gone(&board, "replica-priority 0").await;
}

async fn follow_memory_advice(board: &Dashboard, master: &Redis) {
    let limit = ["CONFIG", "SET", "maxmemory", "1"];
    master.call(&limit).await.unwrap();
    let notes = notes_with(board, "is at maxmemory").await;
    assert!(stdout(&run(board, "codis-admin --group-status", &[])).starts_with("[!]"));
    let labels = r#"{kind="writes-fail",reason="maxmemory",group="1",proxy=""}"#;
    let series = format!("codis_dashboard_problem{labels}");
    assert_eq!(figure(&board.addr, &series).await, Some(1.0));
    follow_alert(board, "CodisWritesFail", &[]);
    board.finding("memory-full").await;
    let status = follow_alert(board, "CodisCriticalFinding", &[]);
    assert!(status.contains("is at maxmemory"), "{status}");
    run(
        board,
        commands(&notes, "codis-admin server set")[0],
        &[("BYTES", "1gb")],
    );
    master.call(&["SET", "k", "v"]).await.unwrap();
    until_gone(board, "Writes are failing").await;
    master.call(&limit).await.unwrap();
    let values = [("{{ $labels.group }}", "1"), ("BYTES", "1gb")];
    follow_alert(board, "CodisMemoryNearFull", &values);
    master.call(&["SET", "k", "v"]).await.unwrap();

    let policy = ["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"];
    master.call(&policy).await.unwrap();
    master.call(&limit).await.unwrap();
    follow_alert(board, "CodisEvictsKeys", &values);
    assert_eq!(master.info("maxmemory").await.unwrap(), "1073741824");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn removing_lost_sentinels_as_advised_restores_writes() {
    // The test waits for the lease to end.
    let builder = Product::groups(&[1]).settings("ha_lease = \"auto\"");
    let mut product = builder.asynchronous().proxies(1).start().await;
    let (board, sentinels) = (&product.board, &mut product.sentinels);
    let Proxy { admin, data, .. } = &product.proxies[0];
    until("the proxy has a lease", async || {
        figure(admin, "codis_proxy_group_lease{group=\"1\"}").await == Some(1.0)
    })
    .await;
    sentinels[1..].iter_mut().for_each(|it| it.process.kill());
    until_figure(admin, "codis_proxy_ready", 0.0).await;
    notes_with(board, "no lease: 1 of 3 sentinels answer").await;
    board.finding("proxy-fails").await;
    let status = run(board, "codis-admin --proxy-status", &[]);
    assert!(stdout(&status).starts_with("[!]"), "{status:?}");
    assert!(stderr(&status).contains("Writes are failing"), "{status:?}");
    let port = sentinels[0].addr.rsplit(':').next().unwrap();
    let values = [("26379", port), ("{{ $labels.product }}", "demo")];
    follow_alert(board, "CodisNoQuorum", &values);
    let ready = [("{{ $labels.node }}:11080", admin.as_str())];
    for alert in ["CodisRequestsFail", "CodisProxyNotReady"] {
        until("the proxy names the cause", async || {
            follow_alert(board, alert, &ready).contains("reaches 1 of 3 sentinels")
        })
        .await;
    }
    until_figure(admin, "codis_proxy_group_lease{group=\"1\"}", 0.0).await;
    let first = [("SENTINEL", sentinels[1].addr.as_str())];
    follow_alert(board, "CodisWritesStopped", &first);
    let notes = notes_with(board, "no lease: 1 of 2 sentinels answer").await;
    let line = notes.lines().find(|it| it.contains("no lease")).unwrap();
    run(board, commands(line, "codis-admin")[0], &[]);
    until_writes(data, "k").await;
    until_gone(board, "Writes are failing").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_loss_of_a_failover_is_reported_with_its_size() {
    let bed = Bed::with_settings("sentinel_master_wait = \"200ms\"\n");
    let board = bed.dashboard().await;
    let mut servers = bed.replicated(1).await;
    servers[0].call(&["SET", "old", "v"]).await.unwrap();
    until("the replica has data", async || {
        servers[1].info("db0").await.is_some()
    })
    .await;
    board.fill_group(1, &servers).await;
    board.assign(0..=1023, 1).await;
    let sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 1).await;
    servers[1].process.signal(Signal::STOP);
    let cut = ["CLIENT", "KILL", "TYPE", "replica"];
    servers[0].call(&cut).await.unwrap();
    let value = "x".repeat(100_000);
    servers[0].call(&["SET", "k", &value]).await.unwrap();
    notes_with(&board, "One more fault would lose data").await;
    until("the sentinels have seen the write", async || {
        let seen = board.stats().await.sentinels.stats.into_values();
        let mut groups = seen.flat_map(|it| it.sentinel.into_values());
        groups.all(|it| it.slaves[0]["flags"].contains("s_down"))
    })
    .await;
    servers[0].process.kill();
    servers[1].process.signal(Signal::CONT);
    let notes = notes_with(&board, "Data was lost").await;
    assert!(notes.contains("lost at least"), "{notes}");
    follow_finding(&board, "data-lost", &[]).await;
    let bytes = figure(&board.addr, "codis_dashboard_group_lost_bytes{group=\"1\"}").await;
    assert!(bytes >= Some(100_000.0), "{bytes:?}");
    let failovers = stdout(&run(&board, "codis-admin --failovers", &[]));
    assert!(failovers.contains("data lost: at least"), "{failovers}");
    follow_alert(&board, "CodisDataLost", &[]);
    let port = sentinels[0].addr.rsplit(':').next().unwrap();
    let values = [("26379", port), ("{{ $labels.master_name }}", "demo-1")];
    follow_alert(&board, "CodisFailover", &values);
}
