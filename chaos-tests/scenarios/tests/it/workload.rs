//! Clients and the checker against a plain Redis server.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codis_cluster::layout::{Layout, Member, Net};
use codis_cluster::plans::{Planner, Settings};
use codis_cluster::process::Process;
use codis_cluster::programs::Programs;
use codis_cluster::query;
use codis_peers::load::{Options, Workload, checker, deliveries, read_list, read_list_in};
use codis_scenarios::workload;

const SOON: Duration = Duration::from_secs(20);

/// One server of the layout, and a planner for the rest.
struct Server {
    _state: tempfile::TempDir,
    planner: Planner,
    member: Member,
    process: Process,
}

impl Server {
    async fn start(net: Net) -> Self {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::six_hosts(net);
        let member = layout.redis().next().unwrap().clone();
        let programs = Programs::in_dir("unused");
        let path = state.path().to_owned();
        let settings = Settings {
            uses_server_start: false,
            ..Settings::default()
        };
        let planner = Planner::new(layout, programs, path, settings);
        let process = planner.spec(&member).launch();
        let server = Self {
            _state: state,
            planner,
            member,
            process,
        };
        server.ready().await;
        server
    }

    async fn ready(&self) {
        let deadline = Instant::now() + SOON;
        while let Err(error) = query::pings(&self.member.addr).await {
            let log = self.process.log_tail(20);
            assert!(Instant::now() < deadline, "{error}; log:\n{log}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn ask(&self, words: &[&str]) -> redis::Value {
        query::ask(&self.member.addr, words).await.unwrap()
    }
}

/// A layout whose two proxies are that one server.
fn direct(server: &Server, net: Net) -> Layout {
    let mut layout = Layout::six_hosts(net);
    for member in &mut layout.members {
        if member.role.program() == "codis-proxy" {
            member.addr = server.member.addr.clone();
        }
    }
    layout
}

async fn wait_acked(workload: &Workload, count: u64) {
    let deadline = Instant::now() + SOON;
    while workload.acked_min() < count {
        assert!(Instant::now() < deadline, "writers got stuck");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[codis_bed::test]
async fn the_checker_finds_what_is_taken_away_behind_the_writers() {
    let net = Net::loopback(21, 2);
    let server = Server::start(net).await;
    let layout = direct(&server, net);
    let workload = workload::start(&layout, "t", workload::PAUSE).unwrap();
    wait_acked(&workload, 20).await;
    let history = workload.stop().unwrap();
    let keys = history.lanes.iter().flat_map(|(lane, _)| lane.kind.lists());
    let keys: Vec<_> = keys.cloned().collect();
    let read = || {
        let deadline = Instant::now() + SOON;
        let list = |key: &String| read_list(&server.member.addr, key, deadline);
        keys.iter()
            .map(|key| (key.clone(), list(key).unwrap()))
            .collect()
    };
    let clean = checker::check(&history, &read());
    assert!(clean.acknowledged >= 12 * 20, "{clean:?}");
    assert_eq!((clean.lost, clean.reads_stale, clean.unknown), (0, 0, 0));

    server.ask(&["LREM", &keys[3], "1", "7"]).await;
    server.ask(&["RPUSH", &keys[4], "1"]).await;
    server.ask(&["DEL", &keys[5]]).await;
    let found = checker::check(&history, &read());
    let (_, gone) = &history.lanes[5];
    assert_eq!(found.lost, 1 + gone.len() as u64);
    assert_eq!((found.doubled, found.disordered, found.foreign), (1, 1, 0));
}

#[codis_bed::test]
async fn transactions_queues_and_channels_pass_on_one_server() {
    let net = Net::loopback(21, 4);
    let server = Server::start(net).await;
    let range = workload::SlotRange {
        group: 1,
        slots: (0, 0),
    };
    let lanes = workload::application_lanes(&direct(&server, net), range, 1, true);
    let options = Options {
        pause: workload::PAUSE,
        patience: SOON,
        reconnects: false,
    };
    let workload = Workload::start(lanes, options).unwrap();
    let deadline = Instant::now() + SOON;
    while workload.counts().iter().any(|count| *count < 20) {
        assert!(Instant::now() < deadline, "{:?}", workload.counts());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(workload.errors(), 0);
    let history = workload.stop().unwrap();
    let mut lists = BTreeMap::new();
    for (lane, _) in &history.lanes {
        for key in lane.kind.lists() {
            let list = read_list_in(&lane.proxy, lane.kind.db(), key, Instant::now() + SOON);
            lists.insert(key.clone(), list.unwrap());
        }
    }
    deliveries::add_consumed(&history, &mut lists);
    let found = checker::check(&history, &lists);
    assert!(found.acknowledged >= 6 * 20, "{found:?}");
    assert!(found.examples.is_empty(), "{found:?}");
    assert!(deliveries::half_applied(&history, &lists).is_empty());
    assert!(deliveries::undelivered(&history, &lists).is_empty());
    assert_eq!(deliveries::messages(&history), Default::default());
}

#[codis_bed::test]
async fn clients_note_errors_and_go_on_after_a_restart() {
    let net = Net::loopback(21, 3);
    let mut server = Server::start(net).await;
    let layout = direct(&server, net);
    let workload = workload::start(&layout, "t", workload::PAUSE).unwrap();
    wait_acked(&workload, 20).await;
    server.process.kill();
    server.process = server.planner.spec(&server.member).launch();
    server.ready().await;
    let so_far = (1..=3)
        .flat_map(|group| workload.acked(group))
        .max()
        .unwrap();
    wait_acked(&workload, so_far + 20).await;
    let history = workload.stop().unwrap();
    let errors: Vec<_> = history.ops().filter_map(|(_, op)| op.error()).collect();
    assert!(!errors.is_empty());
    let known = |text: &&str| text.starts_with("connection: ") || text.starts_with("LOADING");
    assert!(errors.iter().all(known), "{errors:?}");
}
