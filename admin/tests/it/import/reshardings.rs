//! Keys move between the sources of an import.

use codis_bed::plain::{Server, Text as _, wait_for};
use codis_bed::wait::until;

use super::{attended, cluster, two_groups, two_servers};
use crate::terminal::Terminal;

const MOVED: &str = "keys may have moved between the sources";

fn migrate(from: &Server, to: &Server, key: &str) {
    let port = to.port.to_string();
    let command = ["MIGRATE", "127.0.0.1", &port, key, "0", "60000"];
    assert_eq!(from.run(&command).text(), "OK");
}

/// Moves the slot of the key `b`, as `redis-cli --cluster reshard` does.
fn reshard(from: &Server, to: &Server) {
    let [old, new] = [from, to].map(|it| it.run(&["CLUSTER", "MYID"]).text());
    let set = |node: &Server, state, id: &str| {
        let reply = node.run(&["CLUSTER", "SETSLOT", "3300", state, id]);
        assert_eq!(reply.text(), "OK");
    };
    set(to, "IMPORTING", &old);
    set(from, "MIGRATING", &new);
    migrate(from, to, "b");
    set(to, "NODE", &new);
    set(from, "NODE", &new);
    wait_for("the old owner knows the new epoch", || {
        let info = |node: &Server| node.run(&["CLUSTER", "INFO"]).text();
        let epochs = [from, to].map(info).map(|text| {
            let line = text.lines().find(|it| it.contains("current_epoch"));
            line.map(str::to_owned)
        });
        epochs[0] == epochs[1]
    });
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_slot_that_moves_and_returns_ends_the_question() {
    let product = two_groups().await;
    let nodes = cluster();
    nodes[0].run(&["SET", "b", "1"]);
    let mut import = attended(&product.board, &nodes[0]);
    reshard(&nodes[0], &nodes[1]);
    reshard(&nodes[1], &nodes[0]);
    let (status, rest) = import.finish();
    assert!(
        rest.contains("other slots") || rest.contains(MOVED),
        "{rest}"
    );
    assert_eq!(status.code(), Some(1));
    assert_eq!(nodes[0].run(&["SET", "b", "not paused"]).text(), "OK");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_that_moves_before_the_copy_is_complete_prevents_the_question() {
    let product = two_servers().await;
    let (one, other) = (Server::start(&[]), Server::start(&[]));
    one.run(&["SET", "k", "1"]);
    let options = format!("--import --from={},{}", one.addr(), other.addr());
    // The import cannot finish its copy while the targets hold its writes.
    let pause = async |words: &[&str]| {
        for target in product.masters::<2>() {
            target.call(words).await.unwrap();
        }
    };
    pause(&["CLIENT", "PAUSE", "60000", "WRITE"]).await;
    let mut import = Terminal::run(&product.board, &options);
    until("its first write waits", async || {
        let mut waits = false;
        for target in product.masters::<2>() {
            waits |= target.info("blocked_clients").await.as_deref() != Some("0");
        }
        waits
    })
    .await;
    migrate(&one, &other, "k");
    pause(&["CLIENT", "UNPAUSE"]).await;
    let (status, rest) = import.finish();
    assert!(
        rest.contains(MOVED) && !rest.contains("Press Enter"),
        "{rest}"
    );
    assert_eq!(status.code(), Some(1));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_that_moves_between_servers_and_returns_ends_the_question() {
    let product = two_groups().await;
    let (one, other) = (Server::start(&[]), Server::start(&[]));
    one.run(&["SET", "k", "1"]);
    let options = format!("--import --from={},{}", one.addr(), other.addr());
    let mut import = Terminal::run(&product.board, &options);
    import.prints("Press Enter");
    migrate(&one, &other, "k");
    migrate(&other, &one, "k");
    let (status, rest) = import.finish();
    assert!(rest.contains(MOVED) && !rest.contains("retrying"), "{rest}");
    assert_eq!(status.code(), Some(1));
    assert_eq!(one.run(&["SET", "k", "not paused"]).text(), "OK");
}
