//! `codis-drill status` says whether clients are served, not only whether processes run.

use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::process::neighbour;
use codis_cluster::Cluster;
use codis_cluster::progress::Progress;
use serde_json::Value;

use crate::cluster::{ONE_AT_A_TIME, net, options};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Its exit code, and what it prints.
fn status(net: &str, output: &str) -> (Option<i32>, String) {
    let asked = Command::new(env!("CARGO_BIN_EXE_codis-drill"))
        .args(["status", "--net", net, "--output", output])
        .output()
        .unwrap();
    let said = String::from_utf8(asked.stdout).unwrap();
    (asked.status.code(), said)
}

#[codis_bed::test]
async fn slots_that_are_offline_are_said_and_are_a_failure() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let state = tempfile::tempdir().unwrap();
    let net = net(37);
    let cluster = Cluster::up(&options(net, state.path()), &Progress::silent()).await;
    let cluster = cluster.unwrap();
    let (net, dashboards) = (net.to_string(), cluster.layout().dashboard_list());
    let give = |owner: &str| {
        let given = Command::new(neighbour("codis-admin"))
            .args(["--dashboard", &dashboards, "--slots-assign", "--confirm"])
            .args(["--beg=0", "--end=99", owner])
            .output()
            .unwrap();
        assert!(given.status.success(), "{given:?}");
    };
    assert_eq!(status(&net, "table").0, Some(0));
    let mut admin = Command::new(neighbour("codis-admin"));
    let fresh = admin
        .args(["status", "--dashboard", &dashboards])
        .output()
        .unwrap();
    assert!(fresh.status.success(), "a new cluster is well: {fresh:?}");
    give("--offline");
    let (code, said) = status(&net, "table");
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("slots: 100 of 1024 are OFFLINE"), "{said}");
    let proxies = said.matches("online, 100 of 1024 slots are offline");
    assert_eq!(proxies.count(), 2, "{said}");
    let (_, said) = status(&net, "json");
    let said: Value = serde_json::from_str(&said).unwrap();
    assert_eq!(said["slots"]["offline"], 100);
    assert!(
        said["members"]
            .as_array()
            .unwrap()
            .iter()
            .all(|row| row["up"] == true)
    );

    give("--gid=1");
    let deadline = Instant::now() + WAIT_MAX;
    while let (code, said) = status(&net, "table")
        && code != Some(0)
    {
        assert!(Instant::now() < deadline, "{said}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
