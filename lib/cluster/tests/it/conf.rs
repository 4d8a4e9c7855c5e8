//! The shipped config files, as stock programs take them.

use std::path::Path;
use std::time::{Duration, Instant};

use codis_cluster::layout::{Layout, Member, Net};
use codis_cluster::plans::{Planner, Settings};
use codis_cluster::process::{Process, Stopped};
use codis_cluster::programs::Programs;
use codis_cluster::query;
use codis_cluster::spec::Spec;

const SOON: Duration = Duration::from_secs(20);

fn planner(layout: &Layout, state: &Path) -> Planner {
    let programs = Programs::in_dir("unused");
    let settings = Settings {
        uses_server_start: false,
        ..Settings::default()
    };
    Planner::new(layout.clone(), programs, state.to_owned(), settings)
}

async fn started(spec: Spec) -> Process {
    let mut process = spec.launch();
    spec.probe().wait(&mut process, SOON).await.unwrap();
    process
}

#[codis_bed::test]
async fn a_server_takes_redis_conf_and_keeps_its_data_over_a_restart() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::six_hosts(Net::loopback(21, 1));
    let planner = planner(&layout, state.path());
    let member: &Member = layout.redis().next().unwrap();
    let start = async || started(planner.spec(member)).await;
    let mut process = start().await;
    query::ask(&member.addr, &["SET", "k", "v"]).await.unwrap();
    let info = query::info(&member.addr, "server").await.unwrap();
    assert_eq!(info["process_id"], process.pid().to_string());
    let stopped = process.stop_by(Instant::now() + SOON);
    assert!(matches!(stopped, Stopped::Orderly(_)), "{stopped:?}");
    let _again = start().await;
    let kept = query::ask(&member.addr, &["GET", "k"]).await.unwrap();
    assert_eq!(kept, redis::Value::BulkString(b"v".to_vec()));
}

#[codis_bed::test]
async fn a_stock_sentinel_takes_sentinel_conf() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::six_hosts(Net::loopback(21, 4));
    let member = layout.sentinels().next().unwrap();
    let spec = planner(&layout, state.path()).spec(member);
    let _taken = started(spec.program("redis-sentinel")).await;
}
