//! `apply` on real dashboards, servers and sentinels.

mod sharding;
mod zones;

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Output, Stdio};

use codis_bed::process::{free_port, neighbour};
use codis_bed::product::{Bed, Dashboard, Product, Redis};
use codis_bed::redis::call;
use codis_bed::wait::until;
use codis_core::api::Stats;
use codis_core::model::ActionState;
use codis_core::write_ack::WriteAck;
use redis::Value;

use crate::tool::{admin, admin_in, refusal, stderr, stdout};

const WAIT: &str = "--wait=90s";
const NO_CHANGE: &str = "nothing changes\n";
const KEYS: usize = 200;

fn group(id: u32, servers: &[&Redis]) -> String {
    let servers: Vec<&String> = servers.iter().map(|it| &it.addr).collect();
    format!("[[groups]]\nid = {id}\nservers = {servers:?}\n")
}

/// Starts `apply` with `file` as its standard input.
fn start(dashboard: &str, file: &str, flags: &[&str]) -> Child {
    let mut child = Command::new(env!("CARGO_BIN_EXE_codis-admin"))
        .args(["--dashboard", dashboard, "apply", "-"])
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(file.as_bytes()).unwrap();
    child
}

fn apply(board: &Dashboard, file: &str, flags: &[&str]) -> Output {
    start(&board.addr, file, flags).wait_with_output().unwrap()
}

/// Returns the number of slots of each group, and asserts that none migrates.
fn slot_counts(stats: &Stats) -> Vec<(u32, usize)> {
    let mut states = stats.slots.iter().map(|it| it.action.state);
    assert!(states.all(|it| it == ActionState::Nothing));
    let count = |id| stats.slots.iter().filter(|it| it.group_id == id).count();
    let groups = stats.group.models.iter();
    groups.map(|it| (it.id, count(it.id))).collect()
}

async fn write_keys(proxy: &str) {
    for key in (0..KEYS).map(|it| it.to_string()) {
        call(proxy, &["SET", &key, &key]).await.unwrap();
    }
}

async fn assert_keys(proxy: &str) {
    for key in (0..KEYS).map(|it| it.to_string()) {
        let value = call(proxy, &["GET", &key]).await.unwrap();
        assert_eq!(value, Value::BulkString(key.into_bytes()));
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_new_product_is_completed_after_a_kill_and_a_promotion_is_no_difference() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (a, b, c) = (bed.redis().await, bed.redis().await, bed.redis().await);
    let mut sentinels = Vec::new();
    for _ in 0..3 {
        sentinels.push(bed.sentinel(&neighbour("codis-sentinel")).await);
    }
    let addrs: Vec<&String> = sentinels.iter().map(|it| &it.addr).collect();
    let groups = group(1, &[&a, &b]) + &group(2, &[&c]);
    let pins = "[pins]\n1-2 = 'any'\n3 = { group = 2 }\n";
    let file = format!("\u{feff}write_ack = 'sync'\nsentinels = {addrs:?}\n{groups}{pins}");
    let file = file.replace('\n', "\r\n");

    let planned = stdout(&apply(&board, &file, &["--dry-run", "--output=json"]));
    let planned: serde_json::Value = serde_json::from_str(&planned).unwrap();
    assert_eq!(
        planned["changes"].as_array().unwrap().len(),
        13,
        "{planned}"
    );
    assert_eq!(planned["changes"][3]["action"], "replicate");
    assert!(board.stats().await.group.models.is_empty());

    let mut killed = start(&board.addr, &file, &[WAIT]);
    let has_server = |it: Stats| it.group.models.iter().any(|it| !it.servers.is_empty());
    until("a server is added", async || {
        has_server(board.stats().await)
    })
    .await;
    killed.kill().unwrap();
    killed.wait().unwrap();
    let resumed = stdout(&apply(&board, &file, &[WAIT]));
    assert!(!resumed.contains("create group 1"), "{resumed}");
    let stats = board.stats().await;
    assert_eq!(slot_counts(&stats), [(1, 512), (2, 512)]);
    assert_eq!(stats.sentinels.model.servers.len(), 3);
    assert_eq!(stats.write_ack.mode, WriteAck::Sync);
    assert_eq!(stats.write_ack.sets["1"].members, [b.addr.as_str()]);
    assert_eq!(stats.pins.iter().count(), 3);
    assert!(stats.pins.slot(3).unwrap().get() >= 512);
    assert_eq!(stdout(&apply(&board, &file, &[])), NO_CHANGE);

    let promote = ["--dashboard", &board.addr, "group", "promote", "1", &b.addr];
    until("b is promoted", async || admin(&promote).status.success()).await;
    until("a is a replica", async || a.follows(&b).await).await;
    assert_eq!(stdout(&apply(&board, &file, &[WAIT, "--prune"])), NO_CHANGE);
    assert_eq!(board.order(1).await[0], b.addr);

    // The master is unlisted now, and so are a sentinel and a pin.
    let groups = group(1, &[&a]) + &group(2, &[&c]);
    let fewer = format!("sentinels = {:?}\n{groups}[pins]\n1-2 = 'any'", &addrs[..2]);
    stdout(&apply(&board, &fewer, &[WAIT, "--prune"]));
    let stats = board.stats().await;
    assert_eq!(board.order(1).await, [a.addr.as_str()]);
    assert_eq!(stats.sentinels.model.servers.len(), 2);
    assert_eq!(stats.pins.iter().count(), 2);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn groups_are_added_and_pruned_with_their_keys() {
    let product = Product::groups(&[0])
        .without_sentinels()
        .proxies(1)
        .start()
        .await;
    let (board, [a]) = (&product.board, product.masters::<1>());
    let (b, c) = (product.bed.redis().await, product.bed.redis().await);
    write_keys(product.data()).await;

    let two = group(1, &[a]) + &group(2, &[&b]);
    stdout(&apply(board, &format!("rebalance = false\n{two}"), &[]));
    assert_eq!(slot_counts(&board.stats().await), [(1, 1024), (2, 0)]);
    assert_eq!(
        stdout(&apply(board, &two, &[])),
        "rebalance slots onto group 2\n"
    );
    assert_eq!(stdout(&apply(board, &two, &[WAIT])), NO_CHANGE);
    assert_eq!(slot_counts(&board.stats().await), [(1, 512), (2, 512)]);

    let kept = apply(board, &group(2, &[&b]), &[]);
    assert_eq!(stdout(&kept), NO_CHANGE);
    assert!(stderr(&kept).contains("group 1 is not in the file"));
    let other = group(2, &[&b]) + &group(3, &[&c]);
    stdout(&apply(board, &other, &[WAIT, "--prune"]));
    assert_eq!(slot_counts(&board.stats().await), [(2, 512), (3, 512)]);
    assert_eq!(a.info("db0").await, None);
    assert_keys(product.data()).await;
    assert_eq!(stdout(&apply(board, &other, &["--prune"])), NO_CHANGE);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn all_obstacles_are_reported_before_any_change_and_keys_need_force() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let (board, [a]) = (&product.board, product.masters::<1>());
    let (b, c) = (product.bed.redis().await, product.bed.redis().await);
    let sentinel = product.bed.sentinel(&neighbour("codis-sentinel")).await;
    b.call(&["SET", "own", "1"]).await.unwrap();
    let bad = group(1, &[a, &b]) + &group(2, &[&c, &sentinel]);
    let message = refusal(&apply(board, &bad, &[WAIT]));
    for part in ["nothing was changed", "has 1 keys", "is a sentinel"] {
        assert!(message.contains(part), "{message}");
    }
    let alias = format!("[[groups]]\nid = 1\nservers = ['localhost:{}']", a.port());
    let message = refusal(&apply(board, &alias, &["--prune", "--force"]));
    assert!(message.contains("is the same process as"), "{message}");
    assert_eq!(board.stats().await.group.models.len(), 1);
    assert_eq!(board.order(1).await.len(), 1);

    // A run was killed after it had added the server.
    board.put(&format!("group/add/X/1/{}", b.addr)).await;
    let file = group(1, &[a, &b]);
    let message = refusal(&apply(board, &file, &["--wait=5s"]));
    assert!(message.contains("--force to overwrite"), "{message}");
    assert!(b.info("db0").await.is_some());
    let forced = stdout(&apply(board, &file, &[WAIT, "--force"]));
    assert!(forced.ends_with("deleting its 1 keys\n"), "{forced}");
    assert!(b.follows(a).await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn wait_outlasts_the_start_of_the_dashboard_and_of_named_servers() {
    let bed = Bed::new();
    let (port, ports) = (free_port(), [free_port(), free_port()]);
    let dashboard = format!("127.0.0.1:{port}");
    let servers = ports.map(|it| format!("localhost:{it}"));
    let file = format!("[[groups]]\nid = 1\nservers = {servers:?}");
    let early = start(&dashboard, &file, &["--wait=1s"]).wait_with_output();
    assert!(refusal(&early.unwrap()).contains("the time of --wait is over"));

    let mut child = start(&dashboard, &file, &[WAIT]);
    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines();
    let mut prints = |part: &str| assert!(notes.any(|it| it.unwrap().contains(part)), "{part}");
    prints("waiting: no dashboard answers");
    let board = bed.dashboard_offline("127.0.0.1", port, &[]);
    let master = Redis::up(&bed.redis_spec(ports[0])).await;
    prints(&format!("{} does not answer", servers[1]));
    assert!(board.stats().await.group.models.is_empty());
    let replica = Redis::up(&bed.redis_spec(ports[1])).await;
    let notes: Vec<_> = notes.collect();
    assert!(child.wait().unwrap().success(), "{notes:?}");
    assert!(replica.follows(&master).await);
    assert_eq!(board.order(1).await, servers);
    assert_eq!(stdout(&apply(&board, &file, &[])), NO_CHANGE);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_new_server_with_a_password_needs_the_variable() {
    let bed = Bed::with_settings("product_auth = \"secret\"");
    let board = bed.dashboard().await;
    let server = bed.redis_with("requirepass secret").await;
    let path = bed.path("product.toml").display().to_string();
    std::fs::write(&path, group(1, &[&server])).unwrap();
    let words = ["--dashboard", &board.addr, "apply", &path];
    assert!(refusal(&admin(&words)).contains("set CODIS_PRODUCT_AUTH"));
    stdout(&admin_in(("CODIS_PRODUCT_AUTH", "secret"), &words));
    assert_eq!(stdout(&admin(&words)), NO_CHANGE);
}
