//! An operator's slips: an import that runs twice, a flushed target, a full disk.

use std::fs::File;
use std::process::Command;

use codis_bed::plain::{Server, Text as _};

use super::safety::import;
use super::{attended, count, fill, two_servers};
use crate::tool::{refusal, stderr, stdout};

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_that_another_import_follows_is_refused() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let (source, other) = (Server::start(&[]), Server::start(&[]));
    fill(&source);
    let mut first = attended(board, &source);
    let alias = format!("localhost:{}", source.port);
    let message = refusal(&import(board, &alias, &["--cut-over"]));
    assert!(message.contains("another import"), "{message}");
    other.run(&["SET", "other", "1"]);
    stdout(&import(board, &other.addr(), &["--cut-over"]));
    source.run(&["RPUSH", "queue", "once"]);
    first.enter();
    assert!(first.finish().0.success());
    assert_eq!(count(&servers, &["LLEN", "queue"]).await, 1);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_import_fails_if_keys_were_deleted_since_an_unfinished_one() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let abandon = || {
        let mut import = attended(board, &source);
        import.press(b"no\n");
        assert_eq!(import.finish().0.code(), Some(1));
    };
    let cut_over = || import(board, &source.addr(), &["--cut-over"]);
    let marker = format!("codis-import-unfinished:{}", source.addr());

    // The product's own keys do not count.
    servers[0].call(&["SET", "own", "1"]).await.unwrap();
    abandon();
    stdout(&cut_over());
    assert_eq!(count(&servers, &["EXISTS", &marker]).await, 0);
    source.run(&["CLIENT", "UNPAUSE"]);

    let advice = [vec!["FLUSHALL"], vec!["DEL", &marker]];
    for (command, (key, kept)) in advice.iter().zip([("s:1", 0), ("s:2", 1)]) {
        for server in &servers {
            server.call(&["FLUSHALL"]).await.unwrap();
        }
        abandon();
        source.run(&["DEL", key]);
        let message = refusal(&cut_over());
        assert!(message.contains("has gained 1 keys"), "{message}");
        assert!(message.contains(&command.join(" ")), "{message}");
        assert_eq!(source.run(&["SET", "s:3", "not paused"]).text(), "OK");
        for server in &servers {
            server.call(command).await.unwrap();
        }
        stdout(&cut_over());
        assert_eq!(count(&servers, &["EXISTS", key]).await, kept);
        source.run(&["CLIENT", "UNPAUSE"]);
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn copies_of_keys_that_were_deleted_since_the_last_import_are_reported() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let warnings = || {
        let output = import(board, &source.addr(), &["--cut-over"]);
        assert!(output.status.success(), "{output:?}");
        source.run(&["CLIENT", "UNPAUSE"]);
        stderr(&output)
    };
    warnings();
    source.run(&["DEL", "s:1", "h:2"]);
    let shown = warnings();
    assert!(shown.contains("2 keys that no source has"), "{shown}");
    for server in &servers {
        server.call(&["FLUSHALL"]).await.unwrap();
    }
    assert!(!warnings().contains("no source has"));
    assert_eq!(count(&servers, &["EXISTS", "s:1", "h:2"]).await, 0);

    let message = refusal(&import(board, "redis://me:se@cr/et,x@127.0.0.1:1", &[]));
    assert!(
        message.contains("%2C") && !message.contains("/et"),
        "{message}"
    );
}

/// Migrations write through the same connections, and would delete the only other copy.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_that_a_client_flushes_is_repeated() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let mut import = attended(board, &source);
    servers[0].call(&["FLUSHDB"]).await.unwrap();
    import.enter();
    import.prints("flushed or swapped a database");
    import.prints("Press Enter");
    import.press(b"no\n");
    import.prints("was not confirmed");
    assert_eq!(import.finish().0.code(), Some(1));
    let marker = format!("codis-import-unfinished:{}", source.addr());
    count(&servers, &["DEL", &marker]).await;
    assert_eq!(count(&servers, &["DBSIZE"]).await, 901);
    assert_eq!(source.run(&["SET", "not", "paused"]).text(), "OK");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_result_that_cannot_be_printed_leaves_the_source_serving() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let full = || File::create("/dev/full").unwrap();
    let status = Command::new(env!("CARGO_BIN_EXE_codis-admin"))
        .arg(format!("--dashboard={}", board.addr))
        .args([
            "--import",
            "--cut-over",
            &format!("--from={}", source.addr()),
        ])
        .stdout(full())
        .stderr(full())
        .status();
    assert!(!status.unwrap().success());
    assert_eq!(count(&servers, &["DBSIZE"]).await, 901);
    assert_eq!(source.run(&["SET", "not", "paused"]).text(), "OK");
}
