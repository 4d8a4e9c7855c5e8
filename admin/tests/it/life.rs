//! The whole life of a cluster through the tool: every pattern of its table, on each coordinator.
//!
//! After each step the test looks at what the step is for: exit code and output, the dashboard's
//! API, the records in the store, the roles of the servers, the routing of the proxies.

mod bed;
mod birth;
mod changes;
mod end;
mod keys;
mod moves;

use bed::Life;

use codis_bed::stores::{Kind, Store};

async fn live(mut life: Life) {
    birth::dashboard(&life).await;
    birth::groups(&life).await;
    birth::slots(&life).await;
    birth::proxies(&mut life).await;
    life.lose_leader().await;
    moves::slot_actions(&life).await;
    moves::rebalance(&life).await;
    moves::import(&life);
    changes::proxy(&life).await;
    changes::replicas(&life).await;
    changes::promotion(&life).await;
    life.lose_leader().await;
    changes::sentinels(&mut life).await;
    changes::shrink(&mut life).await;
    end::backup(&life).await;
    end::legacy(&life).await;
    end::shutdown(&mut life).await;
    life.nothing_was_left_out();
}

/// The tool knows two dashboards and asks the one first that does not lead. The leader is killed
/// twice in this life, and at its end.
#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_lives_on_a_directory_though_its_leaders_die() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("store").display().to_string();
    let mut life = Life::begin("filesystem", root).await;
    life.stand_by().await;
    live(life).await;
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_lives_on_etcd() {
    let server = Store::start(Kind::Etcd);
    live(Life::begin("etcd", server.addr()).await).await;
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-slow"]
async fn a_cluster_lives_on_zookeeper() {
    let server = Store::start(Kind::ZooKeeper);
    live(Life::begin("zookeeper", server.addr()).await).await;
}
