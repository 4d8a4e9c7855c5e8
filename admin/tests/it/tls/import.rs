//! Imports between servers with and without TLS.

use codis_bed::process::free_port;
use codis_bed::product::redis_call;

use super::{Daemon, HOST, Operator, Secure};

/// Returns a product with one server: its operator, dashboard and server.
async fn product(secure: &Secure, mode: &str) -> (Operator, Daemon, Daemon) {
    let board = secure.dashboard(mode).await;
    let server = match mode {
        "on" => secure.server().await,
        _ => Daemon::up(secure.bed.redis_spec(free_port())).await,
    };
    let admin = secure.operator(&[&board], mode);
    admin.group(1, std::slice::from_ref(&server)).await;
    admin.done("slots assign 0-1023 --to 1 --confirm");
    (admin, board, server)
}

fn url(secure: &Secure, addr: &str) -> String {
    let [ca, cert, key] = secure.files();
    format!("rediss://{addr}?ca={ca}&cert={cert}&key={key}")
}

#[codis_bed::test(flavor = "multi_thread")]
async fn source_and_product_each_have_their_own_transport() {
    for mode in ["off", "on"] {
        let (secure, foreign) = (Secure::new(), Secure::new());
        let (admin, _board, _server) = product(&secure, mode).await;
        let tls = foreign.server().await;
        foreign.cli(&tls.addr, "SETRANGE tls 3000000 v");
        let plain = Daemon::up(foreign.bed.redis_spec(free_port())).await;
        for words in [
            &["SET", "file", "v"][..],
            &["SAVE"],
            &["RENAME", "file", "plain"],
        ] {
            redis_call(&plain.addr, words).await.unwrap();
        }
        let file = foreign
            .bed
            .path(&format!("redis-{}/dump.rdb", plain.port()));

        let (wrong, advice) = (format!("import verify {}", tls.addr), "rediss://");
        admin.fails(&wrong, advice).await;
        let wrong = format!("import verify {}", url(&foreign, &plain.addr));
        admin.fails(&wrong, "does not use TLS").await;
        let (tls, plain) = (url(&foreign, &tls.addr), &plain.addr);
        let sources = format!("{tls},redis://{plain},{}", file.display());
        if mode == "on" {
            let line = format!("import run {sources} --dry-run --tls-redis=off");
            admin.fails(&line, "--tls-redis").await;
        }
        let report = admin.done(&format!("import run {sources} --cut-over"));
        assert_eq!(report.matches("1 of 1 keys").count(), 3, "{report}");

        let folder = secure.bed.path("backups");
        admin.done(&format!("backup create {}", folder.display()));
        let report = admin.done(&format!("backup restore {} --confirm", folder.display()));
        assert!(report.contains("restored 3 keys"), "{report}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_nodes_of_a_cluster_are_reached_like_the_named_one() {
    let (secure, foreign) = (Secure::new(), Secure::new());
    let (admin, _board, server) = product(&secure, "on").await;
    let (mut nodes, buses) = (Vec::new(), [free_port(), free_port()]);
    for (bus, slots) in buses.into_iter().zip(["0 8191", "8192 16383"]) {
        let spec = foreign.bed.redis_spec(free_port()).set("cluster-port", bus);
        let spec = spec.lines("cluster-enabled yes\ntls-cluster yes");
        let node = Daemon::up(foreign.only_tls(spec, &foreign.host)).await;
        foreign.cli(&node.addr, &format!("CLUSTER ADDSLOTSRANGE {slots}"));
        nodes.push(node);
    }
    let meet = format!("CLUSTER MEET {HOST} {} {}", nodes[1].port(), buses[1]);
    foreign.cli(&nodes[0].addr, &meet);
    for (node, key) in nodes.iter().zip(["b", "a"]) {
        foreign
            .shows(&node.addr, &format!("SET {key} v"), "OK")
            .await;
    }
    let source = url(&foreign, &nodes[0].addr);
    admin.done(&format!("import run {source} --cut-over"));
    assert_eq!(secure.cli(&server.addr, "EXISTS a b"), "2");
}
