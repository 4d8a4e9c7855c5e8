//! Spares replace lost replicas. Loopback addresses stand for hosts.

use std::time::{Duration, Instant};

use codis_bed::operator::{
    admin, follow_alert, follow_finding, json, refused, run, until_absent, until_writes,
};
use codis_bed::product::{Dashboard, Product, Redis, figure, free_port, until};
use codis_bed::tool::stdout;
use codis_core::addr::Addr;
use codis_core::api::{SpareState, SpareStatus};
use codis_core::topology::parking;
use redis::Value;

/// `ha_replace_after` is 1 s, and the leader decides once a second.
const DECISION_MAX: Duration = Duration::from_millis(2200);
const SYNC_DELAY: &str = "repl-diskless-sync-delay";

/// A standard product with one group, whose master is on host 1.
async fn product() -> Product {
    let builder = Product::groups(&[0]).server_setting("appendonly", "yes");
    let settings = "ha_replace_after = \"1s\"\nsentinel_down_after = \"2s\"";
    builder.settings(settings).proxies(1).start().await
}

/// Starts an empty server on a host.
async fn server(product: &Product, host: u8) -> Redis {
    let addr = Addr::new(format!("127.0.0.{host}"), free_port());
    let spec = product.bed.identified_spec_at(&addr, &product.sentinels);
    let server = Redis::up(&spec.announced()).await;
    until("it is open", async || server.call(&["PING"]).await.is_ok()).await;
    server
}

/// Writes a file with the master and this replica, and returns the words that apply it.
fn file(product: &Product, replica: &Redis, spares: &[&String]) -> String {
    let servers = [&product.groups[0][0].addr, &replica.addr];
    let zones = "[zones]\neast = ['127.0.0.1']\nwest = ['127.0.0.2', '127.0.0.3']";
    let text = format!("spares = {spares:?}\n[[groups]]\nid = 1\nservers = {servers:?}\n{zones}");
    let path = product.bed.path("product.toml");
    std::fs::write(&path, text).unwrap();
    format!("apply {}", path.display())
}

fn assert_no_change(board: &Dashboard, apply: &str) {
    for flags in ["", "--prune"] {
        let printed = run(board, &format!("codis-admin {apply} {flags}"), &[]);
        assert_eq!(stdout(&printed), "nothing changes\n", "{flags}");
    }
}

async fn until_states(board: &Dashboard, expected: &[(&Redis, SpareState)]) {
    let expected = Vec::from_iter(expected.iter().map(|it| (it.0.addr.clone(), it.1)));
    until(&format!("the spares are {expected:?}"), async || {
        let listed = json::<Vec<SpareStatus>>(board, "spare list").into_iter();
        Vec::from_iter(listed.map(|it| (it.addr, it.state))) == expected
    })
    .await;
}

async fn until_member(board: &Dashboard, replica: &Redis) {
    until("it is the only member", async || {
        board.stats().await.write_ack.sets["1"].members == [replica.addr.as_str()]
    })
    .await;
}

/// Waits until a server has saved its binding. Without that, its next start is not parked.
async fn until_bound(server: &Redis) {
    let file = server.info("config_file").await.unwrap();
    until("it is bound to its group", async || {
        let text = std::fs::read_to_string(&file).unwrap();
        text.contains("masteruser \"codis-group:")
    })
    .await;
}

/// Checks that group 1 keeps its servers for longer than the leader takes to decide.
async fn assert_unchanged(board: &Dashboard, servers: &[&str]) {
    let begun = Instant::now();
    until("the leader has decided", async || {
        assert_eq!(board.order(1).await, servers);
        begun.elapsed() > DECISION_MAX
    })
    .await;
}

/// Returns the changes that the dashboard has made for replacements.
async fn steps(board: &Dashboard) -> Vec<String> {
    let changes = board.audit("change").await.into_iter();
    let whats = changes.map(|it| it["what"].as_str().unwrap().to_owned());
    let is_step = |it: &String| it.split(' ').next().unwrap().matches('/').count() == 1;
    whats
        .filter(|it| it.starts_with("spare/") && is_step(it))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spare_replaces_a_lost_replica_which_returns_with_its_keys() {
    let product = product().await;
    let (board, [master]) = (&product.board, product.masters());
    let (mut lost, spare) = tokio::join!(server(&product, 2), server(&product, 3));
    let apply = file(&product, &lost, &[&spare.addr]);
    let printed = admin(board, &format!("{apply} --wait 90s"));
    let add = format!("add spare {}\n", spare.addr);
    for step in ["put 127.0.0.3 into zone west\n", &add] {
        assert!(printed.contains(step), "{printed}");
    }
    until_states(board, &[(&spare, SpareState::Ready)]).await;
    until_member(board, &lost).await;
    until_bound(&lost).await;
    until_writes(product.data(), "before").await;
    let add = format!("codis-admin spare add {} --force", lost.addr);
    refused(board, &add, "it belongs to group-[1]");

    // The spare waits for its sync until the delay is reset.
    let delay = async |seconds| master.call(&["CONFIG", "SET", SYNC_DELAY, seconds]).await;
    delay("600").await.unwrap();
    lost.process.kill();
    let replacing = board.finding_with("replacing", "Wait until").await;
    assert_eq!(replacing.object, lost.addr);
    until_states(board, &[(&spare, SpareState::Joining)]).await;
    assert_no_change(board, &apply);
    assert_unchanged(board, &[&master.addr, &lost.addr, &spare.addr]).await;
    delay("0").await.unwrap();
    until_states(board, &[(&lost, SpareState::Replaced)]).await;
    assert!(spare.has("before").await);
    assert_eq!(board.order(1).await, [master.addr.as_str(), &spare.addr]);
    until_member(board, &spare).await;
    let expected = [
        format!("spare/replace 1 {} {}", lost.addr, spare.addr),
        format!("spare/retire 1 {}", lost.addr),
    ];
    assert_eq!(steps(board).await, expected);
    assert_no_change(board, &apply);
    until_writes(product.data(), "after").await;

    returns_and_becomes_a_spare(board, &mut lost, &apply).await;
    assert!(master.has("before").await && spare.has("after").await);
}

/// Restarts a replaced server when the sentinels know of its removal.
async fn restart_removed(board: &Dashboard, lost: &mut Redis) {
    until("the sentinels are in sync", async || {
        !board.stats().await.sentinels.model.out_of_sync
    })
    .await;
    lost.process.restart().unwrap();
}

async fn returns_and_becomes_a_spare(board: &Dashboard, lost: &mut Redis, apply: &str) {
    restart_removed(board, lost).await;
    let returned = board.finding_with("server-replaced", "--force").await;
    until("it has loaded its files", async || {
        lost.info("loading").await.as_deref() == Some("0")
    })
    .await;
    assert!(lost.process.log().contains("was removed from its group"));
    let port = parking().port().to_string();
    assert_eq!(lost.info("master_port").await, Some(port));
    assert_no_change(board, apply);
    let add = format!("codis-admin spare add {}", lost.addr);
    refused(board, &add, "--force deletes those keys");
    assert!(lost.has("before").await && !lost.has("after").await);

    run(board, &returned.last_resort, &[]);
    until_states(board, &[(lost, SpareState::Ready)]).await;
    assert_eq!(lost.info("db0").await, None);
    for code in ["replacing", "server-replaced", "no-spare"] {
        until_absent(board, code).await;
    }
    assert_no_change(board, apply);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_master_that_was_only_frozen_is_parked_and_its_old_files_never_change() {
    let product = product().await;
    let board = &product.board;
    let (mut lost, spare) = tokio::join!(server(&product, 2), server(&product, 3));
    admin(
        board,
        &(file(&product, &lost, &[&spare.addr]) + " --wait 90s"),
    );
    until_member(board, &lost).await;
    admin(board, &format!("group promote 1 {}", lost.addr));
    until_member(board, product.masters::<1>()[0]).await;
    until_writes(product.data(), "before").await;
    lost.process.freeze();
    until_states(board, &[(&lost, SpareState::Replaced)]).await;
    lost.process.thaw();
    let port = Some(parking().port().to_string());
    until("it is parked", async || {
        lost.info("master_port").await == port
    })
    .await;
    assert!(lost.has("before").await);

    // `codis-server-start` sets files aside as links.
    let reply = lost.call(&["CONFIG", "GET", "dir"]).await.unwrap();
    let (_, dir): (String, String) = redis::from_redis_value(reply).unwrap();
    let files = std::fs::read_dir(format!("{dir}/appendonlydir")).unwrap();
    let mut paths = files.map(|it| it.unwrap().path());
    let open = paths.find(|it| it.to_string_lossy().ends_with(".incr.aof"));
    let link = product.bed.path("set-aside.aof");
    std::fs::hard_link(open.unwrap(), &link).unwrap();
    let before = std::fs::read(&link).unwrap();
    let returned = board.finding_with("server-replaced", "--force").await;
    run(board, &returned.last_resort, &[]);
    until_states(board, &[(&lost, SpareState::Ready)]).await;
    assert_eq!(lost.info("aof_enabled").await.as_deref(), Some("1"));
    assert_eq!(std::fs::read(&link).unwrap(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_waits_for_a_spare_and_for_the_end_of_maintenance() {
    let product = product().await;
    let (board, [master]) = (&product.board, product.masters());
    let (mut lost, spare) = tokio::join!(server(&product, 2), server(&product, 3));
    admin(board, &(file(&product, &lost, &[]) + " --wait 90s"));
    until_member(board, &lost).await;
    lost.process.kill();
    let servers = [master.addr.as_str(), &lost.addr];
    until("the sentinels have not heard it for long", async || {
        let seen = board.stats().await.sentinels.stats.into_values();
        let mut groups = seen.flat_map(|it| it.sentinel.into_values());
        groups.all(|it| it.slaves.iter().all(|it| it["flags"].contains("s_down")))
    })
    .await;
    assert_unchanged(board, &servers).await;
    let stats = board.stats().await;
    assert!(stats.replacements.is_empty() && stats.spares.is_empty());
    until_absent(board, "no-spare").await;

    admin(board, "group pause 1 --for 5m");
    admin(board, &format!("spare add {}", spare.addr));
    assert_unchanged(board, &servers).await;
    let blocked = board.finding("replacement-blocked").await;
    assert_eq!(blocked.detail, "the failover of the group is paused");
    let listed = follow_finding(board, "replacement-blocked", &[]).await;
    assert!(listed.contains(&spare.addr), "{listed}");
    admin(board, "host drain 127.0.0.3");
    assert_eq!(
        board.finding("spare-unfit").await.detail,
        "its host is drained"
    );
    admin(board, "host resume 127.0.0.3");
    admin(board, "host drain 127.0.0.2");
    admin(board, "group resume 1");
    assert_unchanged(board, &servers).await;
    until_absent(board, "replacement-blocked").await;
    admin(board, "host resume 127.0.0.2");
    until_states(board, &[(&lost, SpareState::Replaced)]).await;

    refill_the_pool(&product).await;
    follow_finding(board, "server-replaced", &[]).await;
    until_absent(board, "server-replaced").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_server_keeps_its_keys_when_its_group_has_just_died() {
    let mut product = product().await;
    let board = &product.board;
    let (mut lost, mut spare) = tokio::join!(server(&product, 2), server(&product, 3));
    admin(
        board,
        &(file(&product, &lost, &[&spare.addr]) + " --wait 90s"),
    );
    until_member(board, &lost).await;
    until_bound(&lost).await;
    until_writes(product.data(), "before").await;
    lost.process.kill();
    until_states(board, &[(&lost, SpareState::Replaced)]).await;
    restart_removed(board, &mut lost).await;
    let returned = board.finding_with("server-replaced", "--force").await;
    until("it has loaded its files", async || {
        lost.info("loading").await.as_deref() == Some("0")
    })
    .await;
    spare.process.kill();
    product.groups[0][0].process.kill();
    refused(board, &returned.last_resort, "the last");
    board
        .finding_with("server-replaced", "may be the last")
        .await;
    assert!(lost.has("before").await);
}

/// Follows the advice about a pool that is empty, or has an unfit spare.
async fn refill_the_pool(product: &Product) {
    let (board, next) = (&product.board, server(product, 4).await);
    next.call(&["SET", "own", "1"]).await.unwrap();
    let add = format!("codis-admin spare add {} --force", next.addr);
    refused(board, &add, "it has keys");
    assert_eq!(next.call(&["DEL", "own"]).await, Ok(Value::Int(1)));
    follow_finding(board, "no-spare", &[("HOST:PORT", &next.addr)]).await;
    until_absent(board, "no-spare").await;

    next.call(&["SET", "own", "1"]).await.unwrap();
    let unfit = board.finding("spare-unfit").await;
    assert_eq!(unfit.detail, "it has keys");
    run(board, &unfit.last_resort, &[]);
    until_absent(board, "spare-unfit").await;
    assert_eq!(next.call(&["DEL", "own"]).await, Ok(Value::Int(1)));
    board.finding("no-spare").await;
    follow_alert(board, "CodisNoSpare", &[("SERVER", &next.addr)]);
    until_absent(board, "no-spare").await;
    let labels = format!("server=\"{}\",state=\"ready\"", next.addr);
    let series = format!("codis_dashboard_spare{{{labels}}}");
    assert_eq!(figure(&board.addr, &series).await, Some(1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spare_belongs_to_one_cluster() {
    let (product, bed) = (product().await, codis_bed::product::Bed::new());
    let (board, other, spare) = (
        &product.board,
        bed.dashboard().await,
        server(&product, 2).await,
    );
    let addr = &spare.addr;
    admin(board, &format!("spare add {addr}"));
    board.finding("one-dashboard").await;
    admin(&other, "group create 1");
    for words in ["spare add", "group add-server 1"] {
        refused(
            &other,
            &format!("codis-admin {words} {addr}"),
            "a spare of another cluster",
        );
    }
    admin(board, &format!("spare remove {addr}"));
    admin(&other, &format!("group add-server 1 {addr}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spare_replaces_a_replica_that_answers_but_cannot_sync() {
    let product = product().await;
    let board = &product.board;
    let (sick, spare) = tokio::join!(server(&product, 2), server(&product, 3));
    admin(
        board,
        &(file(&product, &sick, &[&spare.addr]) + " --wait 90s"),
    );
    until_member(board, &sick).await;
    until_writes(product.data(), "before").await;
    // A full sync cannot store its snapshot where a directory has that name.
    let reply = sick.call(&["CONFIG", "GET", "dir"]).await.unwrap();
    let (_, dir): (String, String) = redis::from_redis_value(reply).unwrap();
    let _absent = std::fs::remove_file(format!("{dir}/dump.rdb"));
    std::fs::create_dir(format!("{dir}/dump.rdb")).unwrap();
    let port = product.groups[0][0].port().to_string();
    for master in [["NO", "ONE"], ["127.0.0.1", &port]] {
        sick.call(&["REPLICAOF", master[0], master[1]])
            .await
            .unwrap();
    }
    until_states(board, &[(&sick, SpareState::Returned)]).await;
    until_member(board, &spare).await;
    assert!(spare.has("before").await);
}
