//! Files are imported whole, in the forms in which backups have them.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use codis_bed::plain::{Server, Text as _, wait_for};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::safety::import;
use super::{count, two_servers};
use crate::tool::{refusal, stdout};

#[codis_bed::test(flavor = "multi_thread")]
async fn append_only_files_are_imported_with_the_writes_after_their_snapshot() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display().to_string();
    let source = Server::start(&["--dir", &dir, "--appendonly", "yes"]);
    wait_for("it has started", || source.run(&["PING"]).text() == "PONG");
    assert_eq!(source.run(&["SET", "old", "1"]).text(), "OK");
    source.run(&["BGREWRITEAOF"]);
    wait_for("it is rewritten", || {
        let info = source.run(&["INFO", "persistence"]).text();
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrites:1")
    });
    source.run(&["SET", "new", "1"]);
    let part = |name: &str| format!("{dir}/appendonlydir/appendonly.aof.{name}");
    let [base, commands] = ["2.base.rdb", "2.incr.aof"].map(|it| fs::read(part(it)).unwrap());
    let file = |name: &str, bytes: &[u8]| {
        fs::write(folder.path().join(name), bytes).unwrap();
        format!("{dir}/{name}")
    };
    let whole = [&base[..], &commands].concat();
    for (from, keys) in [
        (file("whole.aof", &whole), 2),
        (file("plain.aof", &commands), 1),
        (format!("{dir}/appendonlydir"), 2),
        (part("manifest"), 2),
    ] {
        stdout(&import(board, &from, &[]));
        assert_eq!(
            count(&servers, &["DEL", "old", "new"]).await,
            keys,
            "{from}"
        );
    }
    assert_eq!(fs::read(part("2.incr.aof")).unwrap(), commands);
    for (from, cause) in [
        (file("cut.aof", &whole[..whole.len() - 3]), "Unexpected end"),
        (part("2.base.rdb"), "only one part"),
    ] {
        let message = refusal(&import(board, &from, &[]));
        assert!(message.contains(cause), "{message}");
    }
    assert_eq!(count(&servers, &["DBSIZE"]).await, 0);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn compressed_and_piped_dumps_are_read_or_the_cause_is_named() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display().to_string();
    let source = Server::start(&["--dir", &dir]);
    source.run(&["SET", "k", "v"]);
    source.run(&["SAVE"]);
    let dump = fs::read(format!("{dir}/dump.rdb")).unwrap();
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&dump).unwrap();
    let path = format!("{dir}/backup");
    for bytes in [packed.finish().unwrap(), [&dump[..], &[b'a'; 40]].concat()] {
        fs::write(&path, bytes).unwrap();
        stdout(&import(board, &path, &["--from-auth=unused"]));
        assert_eq!(count(&servers, &["DEL", "k"]).await, 1);
    }

    let mut piped = Command::new(env!("CARGO_BIN_EXE_codis-admin"))
        .args(["--dashboard", &board.addr, "--import", "--from=/dev/stdin"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    piped.stdin.take().unwrap().write_all(&dump).unwrap();
    assert!(piped.wait().unwrap().success());
    assert_eq!(count(&servers, &["DEL", "k"]).await, 1);

    for (bytes, cause) in [(&b"\x28\xb5\x2f\xfd.."[..], "zstd"), (b"", "is empty")] {
        fs::write(&path, bytes).unwrap();
        let message = refusal(&import(board, &path, &[]));
        assert!(message.contains(cause), "{message}");
    }
    let message = refusal(&import(board, &format!("{dir}/missing.rdb"), &[]));
    assert!(message.contains("existing file"), "{message}");
}
