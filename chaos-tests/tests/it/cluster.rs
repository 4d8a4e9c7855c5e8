//! The whole layout, with real daemons: it comes up, serves, survives, stops and comes back.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::process::{Process, Signal, neighbour};
use codis_cluster::control::Control;
use codis_cluster::layout::{Group, Layout, Net};
use codis_cluster::plans::Settings;
use codis_cluster::ports;
use codis_cluster::programs::Programs;
use codis_cluster::progress::Progress;
use codis_cluster::query;
use codis_cluster::{Cluster, Options};
use codis_core::addr::Addr;
use codis_scenarios::{Drill, Limit, Report, Scenario};

use crate::monitoring::prometheus::Prometheus;
use crate::released::offered;

/// One cluster at a time: two would fight for the processors and miss their deadlines.
pub(crate) static ONE_AT_A_TIME: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

const UP_MAX: Duration = Duration::from_secs(90);
const WRITE_TO_DB_1: &str = "redis.call('SELECT', 1) return redis.call('SET', 'k', 'v')";
const DOWN_MAX: Duration = Duration::from_secs(40);

/// A net of this test in this process.
pub(crate) fn net(second: u8) -> Net {
    let third = u8::try_from(std::process::id() % 250).unwrap();
    Net::loopback(second, third)
}

pub(crate) fn options(net: Net, state: &Path) -> Options {
    Options {
        net,
        state: state.to_owned(),
        programs: Programs::beside_this().unwrap(),
        settings: Settings::default(),
    }
}

async fn ask(addr: &Addr, words: &[&str]) -> redis::Value {
    let reply = codis_bed::redis::call(&addr.to_string(), words).await;
    reply.unwrap_or_else(|error| panic!("{words:?}: {error}"))
}

async fn keys_in(servers: impl Iterator<Item = &Addr>) -> Vec<i64> {
    let mut counts = Vec::new();
    for server in servers {
        match ask(server, &["DBSIZE"]).await {
            redis::Value::Int(count) => counts.push(count),
            other => panic!("{other:?}"),
        }
    }
    counts
}

#[codis_bed::test]
async fn it_serves_through_both_proxies_and_a_second_start_continues() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let state = tempfile::tempdir().unwrap();
    let options = options(net(31), state.path());
    let mut cluster = Cluster::up(&options, &Progress::silent()).await.unwrap();
    let layout = cluster.layout().clone();
    let proxies: Vec<_> = layout.proxies().map(|proxy| proxy.addr.clone()).collect();
    for number in 0..90 {
        let (key, value) = (format!("key:{number}"), number.to_string());
        ask(&proxies[number % 2], &["SET", &key, &value]).await;
        let read = ask(&proxies[(number + 1) % 2], &["GET", &key]).await;
        assert_eq!(read, redis::Value::BulkString(value.into_bytes()));
    }
    let masters = layout.groups.iter().map(|group| &group.servers[0]);
    let counts = keys_in(masters.clone()).await;
    assert_eq!(counts.iter().sum::<i64>(), 90, "{counts:?}");
    assert!(
        counts.iter().all(|count| *count > 10),
        "keys in all groups: {counts:?}"
    );
    offered::by_a_cluster(&layout, state.path()).await;
    let before = cluster.agree(UP_MAX).await.unwrap();
    cluster.stop();
    assert_eq!(ports::taken(&layout), []);
    drop(cluster);

    let again = Cluster::up(&options, &Progress::silent()).await.unwrap();
    let after = again.agree(UP_MAX).await.unwrap();
    for (group, (master, epoch)) in &before {
        assert_eq!(after[group].0, *master);
        assert!(after[group].1 > *epoch, "new processes form a new set");
    }
    assert_eq!(keys_in(masters).await, counts);
    let read = ask(&proxies[0], &["GET", "key:7"]).await;
    assert_eq!(read, redis::Value::BulkString(b"7".to_vec()));
}

#[codis_bed::test]
async fn a_creation_that_ends_after_the_slots_is_completed_by_the_next_start() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (state, progress) = (tempfile::tempdir().unwrap(), Progress::silent());
    let mut options = options(net(30), state.path());
    options.settings.pins_databases = true;
    let layout = Layout::six_hosts(options.net);
    let control = Control::new(layout.dashboards().map(|board| &board.addr));
    // While a database has a key, it cannot be pinned.
    let server = layout.groups[0].servers[0].to_string();
    let interruption = async {
        let write = async || codis_bed::redis::call(&server, &["EVAL", WRITE_TO_DB_1, "0"]).await;
        while write().await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let has_slots = async || {
            control
                .stats()
                .await
                .is_ok_and(|it| it.slots[0].group_id != 0)
        };
        codis_bed::wait::until("the slots are assigned", has_slots).await;
        assert!(control.stats().await.unwrap().pins.slot(1).is_none());
        codis_bed::redis::call(&server, &["FLUSHALL"])
            .await
            .unwrap();
    };
    tokio::select! {
        biased;
        () = interruption => {}
        up = Cluster::up(&options, &progress) => panic!("it has ended: {:?}", up.err()),
    }
    let _cluster = Cluster::up(&options, &progress).await.unwrap();
    assert!(control.stats().await.unwrap().pins.slot(15).is_some());
}

#[codis_bed::test]
#[ignore = "make test-slow"]
async fn a_start_after_a_failover_and_a_stop_keeps_the_new_master() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let state = tempfile::tempdir().unwrap();
    let options = options(net(32), state.path());
    let mut cluster = Cluster::up(&options, &Progress::silent()).await.unwrap();
    let group = cluster.layout().groups[0].clone();
    let prometheus = Prometheus::start(cluster.layout(), state.path()).await;
    let proxy = cluster.layout().proxies().next().unwrap().addr.clone();
    ask(&proxy, &["SET", "key", "value"]).await;
    cluster.process(&group.servers[0]).unwrap().kill();
    wait_master(&cluster, &group.monitor(), &group.servers[1]).await;
    prometheus.reports_failover(&group.monitor()).await;
    // Some of these keys belong to the group.
    for key in 0..30 {
        ask(&proxy, &["SET", &format!("after:{key}"), "1"]).await;
    }
    shows_failover(&cluster, &group, &proxy);
    drop((prometheus, cluster));

    let again = Cluster::up(&options, &Progress::silent()).await.unwrap();
    let (master, epoch) = again.agree(UP_MAX).await.unwrap()[&group.id].clone();
    assert_eq!(master, group.servers[1]);
    assert!(epoch.0 > 0);
}

/// `codis-admin --failovers` has a line for it, and its timeline.
fn shows_failover(cluster: &Cluster, group: &Group, proxy: &Addr) {
    let admin = |words: &[&str]| {
        let mut command = Command::new(neighbour("codis-admin"));
        let dashboards = cluster.layout().dashboard_list();
        let output = command
            .env("CODIS_DASHBOARD", dashboards)
            .args(words)
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let [old, new, ..] = &group.servers[..] else {
        panic!("group {} has one server", group.id);
    };
    let change = format!("{old} ==> {new}");
    let line = admin(&["--failovers"]);
    assert!(
        line.contains(&change) && line.contains("replaced after"),
        "{line}"
    );
    let timeline = admin(&["--failovers", &format!("--gid={}", group.id)]);
    for stage in [
        format!("last answer of {old}"),
        format!("{new} is the master"),
        format!("first write through {proxy}"),
    ] {
        assert!(timeline.contains(&stage), "{timeline}");
    }
}

async fn wait_master(cluster: &Cluster, monitor: &str, wanted: &Addr) {
    let deadline = Instant::now() + UP_MAX;
    for sentinel in cluster.layout().sentinels() {
        loop {
            let records = query::topology(&sentinel.addr).await.unwrap_or_default();
            let record = records.iter().find(|record| record.name == monitor);
            if record.is_some_and(|record| record.master == *wanted) {
                break;
            }
            assert!(Instant::now() < deadline, "{records:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Less load than `make drill` has: other tests run beside this one.
const CLIENTS_PAUSE: Duration = Duration::from_millis(15);
/// One of each kind of fault and process. `codis-drill run` has the others.
const DRILLS: [Scenario; 3] = [
    Scenario::KillMaster,
    Scenario::Switchover,
    Scenario::FreezeDashboard,
];

#[codis_bed::test]
async fn the_drills_pass() {
    let _turn = ONE_AT_A_TIME.lock().await;
    for scenario in DRILLS {
        let state = tempfile::tempdir().unwrap();
        let mut options = options(net(33), &state.path().join("drill"));
        options.settings.leader_lease = Duration::from_secs(3);
        let drill = Drill {
            pause: CLIENTS_PAUSE,
            ..Drill::of(scenario)
        };
        let summary = codis_scenarios::run(&drill, &options, &Progress::silent()).await;
        let summary = summary.unwrap_or_else(|error| panic!("{}: {error:#}", scenario.name()));
        let run = &summary.runs[0];
        println!("{}: {}", scenario.name(), run.headline());
        assert!(
            broken(run).is_empty(),
            "{}\n\n{summary}",
            summary.missed().join("\n")
        );
    }
}

/// The promises that a run broke, except for steps that completed late. `make drill` measures those
/// on an idle machine.
fn broken(run: &Report) -> Vec<&Limit> {
    let is_time = |text: &str| {
        text.strip_suffix(" ms")
            .is_some_and(|it| it.parse::<u64>().is_ok())
    };
    let missed = run.limits.iter().filter(|limit| !limit.pass);
    missed.filter(|limit| !is_time(&limit.measured)).collect()
}

/// `codis-drill up` as a person would run it.
pub(crate) fn start_up(net: Net, state: &Path) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-drill"));
    command.args(["up", "--net", &net.to_string(), "--state"]);
    command.arg(state);
    Process::start(command, &state.with_extension("out"))
}

pub(crate) async fn wait_said(up: &mut Process, words: &str) {
    let deadline = Instant::now() + UP_MAX;
    while !up.log().contains(words) {
        let runs = up.status().is_none();
        assert!(runs && Instant::now() < deadline, "{}", up.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) async fn wait_end(up: &mut Process) -> Option<i32> {
    let ended = tokio::time::timeout(DOWN_MAX, up.ended()).await;
    ended.expect("it ends in time").code()
}

/// Processes that work in a directory below `state`, as all members do.
fn left_behind(state: &Path) -> Vec<String> {
    let commands = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| {
            let dir = std::fs::read_link(entry.path().join("cwd")).ok()?;
            let command = std::fs::read(entry.path().join("cmdline")).ok()?;
            let command = String::from_utf8_lossy(&command).replace('\0', " ");
            dir.starts_with(state).then_some(command)
        });
    commands.collect()
}

pub(crate) async fn wait_until_none_is_left(state: &Path) {
    let deadline = Instant::now() + DOWN_MAX;
    while !left_behind(state).is_empty() {
        assert!(Instant::now() < deadline, "{:?}", left_behind(state));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// What `codis-drill status` prints.
fn status(net: Net) -> serde_json::Value {
    let asked = Command::new(env!("CARGO_BIN_EXE_codis-drill"))
        .args(["status", "--output=json", "--net", &net.to_string()])
        .output()
        .unwrap();
    serde_json::from_slice(&asked.stdout).unwrap()
}

#[codis_bed::test]
async fn ctrl_c_stops_everything() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let (state, net) = (dir.path().join("state"), net(34));
    let mut up = start_up(net, &state);
    wait_said(&mut up, "Ctrl-C stops everything").await;
    // `codis-server-start` leaves a process beside each server, which exits after the server.
    let is_beside = |command: &String| command.contains("--keep-files-of");
    let layout = Layout::six_hosts(net);
    let (beside, members): (Vec<_>, Vec<_>) = left_behind(&state).into_iter().partition(is_beside);
    assert_eq!(members.len(), layout.members.len(), "{members:#?}");
    assert_eq!(beside.len(), layout.redis().count(), "{beside:#?}");
    let status = status(net);
    let rows = status["members"].as_array().unwrap();
    let leads = |row: &&serde_json::Value| row["says"].as_str().unwrap().starts_with("leads, term");
    let stands_by =
        |row: &&serde_json::Value| row["says"].as_str().unwrap().starts_with("stands by for");
    assert_eq!(rows.iter().filter(leads).count(), 1, "{status}");
    assert_eq!(rows.iter().filter(stands_by).count(), 1, "{status}");
    assert!(rows.iter().all(|row| row["up"] == true), "{status}");
    let said = up.log();
    assert!(
        said.contains("leads, term ") && said.contains("standby"),
        "{said}"
    );
    up.signal(Signal::INT);
    assert_eq!(wait_end(&mut up).await, Some(0), "{}", up.log());
    let left = left_behind(&state);
    assert!(left.iter().all(is_beside), "{left:#?}");
    assert_eq!(ports::taken(&layout), []);
    wait_until_none_is_left(&state).await;
}

#[codis_bed::test]
async fn a_killed_harness_leaves_nothing_behind() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let (state, net) = (dir.path().join("state"), net(35));
    let mut up = start_up(net, &state);
    wait_said(&mut up, "Ctrl-C stops everything").await;
    up.signal(Signal::KILL);
    wait_end(&mut up).await;
    wait_until_none_is_left(&state).await;
}

#[codis_bed::test]
async fn a_port_in_use_is_said_and_nothing_is_left() {
    let dir = tempfile::tempdir().unwrap();
    let (state, net) = (dir.path().join("state"), net(36));
    let layout = Layout::six_hosts(net);
    let dashboard = &layout.dashboards().next().unwrap().addr;
    let _busy = TcpListener::bind((dashboard.host(), dashboard.port())).unwrap();
    let mut up = start_up(net, &state);
    assert_eq!(wait_end(&mut up).await, Some(2));
    let said = up.log();
    let line =
        format!("port 18080 of {net}.25 (for codis06/codis-dashboard-18080): already in use");
    assert!(said.contains(&line), "{said}");
    assert!(
        said.contains(&format!("held by process {}", std::process::id())),
        "{said}"
    );
    assert_eq!(left_behind(&state), Vec::<String>::new());
    assert!(!state.join("codis01").exists(), "nothing was started");
}
