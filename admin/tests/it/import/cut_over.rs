//! A cut-over needs evidence that it is safe, and leaves the source serving if it does not finish.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use codis_bed::plain::{Server, Text as _};
use codis_bed::process::{Signal, signal};
use codis_bed::product::Dashboard;
use codis_bed::relay::{Mode, Relay};
use codis_bed::wait::until;

use super::safety::import;
use super::two_groups;
use crate::tool::{refusal, stdout};

/// Starts an import over a slow network, and returns while it compares values.
async fn comparing(board: &Dashboard, source: &Server) -> (Child, Relay) {
    // Hashes are compared one by one, which takes seconds here.
    let fill = "for i=1,5000 do redis.call('HSET', 'key:'..i, 'f', i) end";
    source.run(&["EVAL", fill, "0"]);
    let relay = Relay::before(source.addr()).await;
    relay.set(Mode::Delay(Duration::from_millis(15)));
    // A test that runs in the background inherits an ignored SIGINT.
    let child = Command::new("env")
        .args(["--default-signal=INT", env!("CARGO_BIN_EXE_codis-admin")])
        .arg(format!("--dashboard={}", board.addr))
        .args(["--import", "--cut-over", &format!("--from={}", relay.addr)])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let stats = || source.run(&["INFO", "commandstats"]).text();
    until("it compares", async || stats().contains("cmdstat_hgetall:")).await;
    (child, relay)
}

fn serves_within(source: &Server, span: Duration) -> bool {
    let mut client = source.client();
    client.send(&["SET", "probe", "1"]);
    !client.is_silent_for(span)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_interrupted_comparison_ends_the_pause() {
    let product = two_groups().await;
    let board = &product.board;
    for stop in [Signal::INT, Signal::TERM] {
        let source = Server::start(&[]);
        let (child, _relay) = comparing(board, &source).await;
        signal(&child, stop);
        let message = refusal(&child.wait_with_output().unwrap());
        assert!(message.contains("interrupted"), "{message}");
        assert!(serves_within(&source, Duration::from_secs(5)));
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_pause_of_a_killed_import_expires_soon() {
    let product = two_groups().await;
    let board = &product.board;
    let source = Server::start(&[]);
    let (mut child, _relay) = comparing(board, &source).await;
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(serves_within(&source, Duration::from_secs(30)));
}

/// The write changes a value that the comparison does not read.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_write_that_gets_through_the_pause_fails_the_import() {
    let product = two_groups().await;
    let board = &product.board;
    let source = Server::start(&[]);
    let (child, _relay) = comparing(board, &source).await;
    let mut client = source.client();
    client.send_raw(b"CLIENT UNPAUSE\r\nHSET key:1 f late\r\n");
    let message = refusal(&child.wait_with_output().unwrap());
    assert!(message.contains("ended during the cut-over"), "{message}");
    assert!(serves_within(&source, Duration::from_secs(5)));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn sentinels_are_found_by_their_hellos_and_no_answer_is_no_permission() {
    let product = two_groups().await;
    let board = &product.board;
    let source = Server::start(&[]);
    let user = "ACL SETUSER me on >pw ~* &* +@all -pubsub -client|list";
    source.run(&user.split(' ').collect::<Vec<_>>());
    let from = format!("redis://me:pw@{}", source.addr());
    stdout(&import(board, &from, &["--dry-run"]));
    let sentinel = product.bed.sentinel(Path::new("redis-sentinel")).await;
    let port = source.port.to_string();
    let monitor = ["SENTINEL", "MONITOR", "old", "127.0.0.1", &port, "1"];
    sentinel.call(&monitor).await.unwrap();
    let message = refusal(&import(board, &from, &["--cut-over"]));
    assert!(message.contains(&sentinel.addr), "{message}");
    source.run(&["ACL", "SETUSER", "me", "-subscribe"]);
    let message = refusal(&import(board, &from, &["--cut-over"]));
    assert!(message.contains("unknown whether sentinels"), "{message}");
    assert!(serves_within(&source, Duration::from_secs(5)));
}
