//! The shipped config files, as stock programs take them.

use std::path::Path;
use std::time::{Duration, Instant};

use codis_cluster::layout::{Layout, Member, Net};
use codis_cluster::plans::{Planner, Settings};
use codis_cluster::process::{Plan, Process, Stopped};
use codis_core::addr::Addr;
use codis_harness::programs::{self, Programs};
use codis_harness::query;

const SOON: Duration = Duration::from_secs(20);

fn planner(layout: &Layout, state: &Path) -> Planner {
    let programs = Programs::in_dir("unused");
    let settings = Settings::default();
    Planner::new(layout.clone(), programs, state.to_owned(), settings)
}

async fn started(plan: Plan, addr: &Addr) -> Process {
    let process = Process::start(plan).unwrap();
    let deadline = Instant::now() + SOON;
    while let Err(error) = query::pings(addr).await {
        let log = process.log_tail(20);
        assert!(Instant::now() < deadline, "{error}; log:\n{log}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    process
}

#[tokio::test]
async fn a_server_takes_redis_conf_and_keeps_its_data_over_a_restart() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::six_hosts(Net::loopback(21, 1));
    let planner = planner(&layout, state.path());
    let member: &Member = layout.redis().next().unwrap();
    let start = async || started(planner.plan(member).unwrap(), &member.addr).await;
    let mut process = start().await;
    query::ask(&member.addr, &["SET", "k", "v"]).await.unwrap();
    let info = query::info(&member.addr, "server").await.unwrap();
    assert_eq!(info["process_id"], process.id().to_string());
    let stopped = process.stop(Instant::now() + SOON);
    assert!(matches!(stopped, Stopped::Orderly(_)), "{stopped:?}");
    let _again = start().await;
    let kept = query::ask(&member.addr, &["GET", "k"]).await.unwrap();
    assert_eq!(kept, redis::Value::BulkString(b"v".to_vec()));
}

#[tokio::test]
async fn a_stock_sentinel_takes_sentinel_conf() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::six_hosts(Net::loopback(21, 4));
    let member = layout.sentinels().next().unwrap();
    let mut plan = planner(&layout, state.path()).plan(member).unwrap();
    plan.program = programs::on_path("redis-sentinel").unwrap();
    let _taken = started(plan, &member.addr).await;
}
