//! Transactions that a power cut has torn, with the files of each version.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use codis_bed::plain::Client;
use codis_bed::process::{Process, Signal, peer};
use codis_bed::redis::{call, info};
use codis_bed::wait::until;
use codis_core::buffers::Report;
use redis::Value;

use super::bed::Server;

const SCRIPT: &str = "for _, key in ipairs({'half', 'rest'}) do redis.call('SET', key, 'torn') end";
const WRITES: i64 = 20;

pub(crate) fn programs() -> impl Iterator<Item = PathBuf> {
    let others = ["redis-6.2", "redis-8", "valkey-9"].into_iter();
    others.filter_map(peer).chain(["redis-server".into()])
}

async fn await_data(server: &Server) {
    let addr = server.addr();
    until("it has loaded", async || {
        call(&addr, &["DBSIZE"]).await.is_ok()
    })
    .await;
}

pub(crate) async fn start(server: &mut Server) {
    server.launch();
    await_data(server).await;
}

/// Returns a server that has crashed within the last command of a script.
async fn torn(program: &Path, zeros: u64) -> Server {
    let mut server = Server::new("appendonly yes\nappendfsync always\n");
    server.set("CODIS_SERVER_PROGRAM", program.display());
    start(&mut server).await;
    server.call("SET before v").await;
    // The file of Redis 6.2 then begins with a snapshot.
    server.call("BGREWRITEAOF").await;
    let addr = server.addr();
    until("it has rewritten its file", async || {
        info(&addr, "aof_rewrite_in_progress").await.as_deref() == Some("0")
    })
    .await;
    call(&addr, &["EVAL", SCRIPT, "0"]).await.unwrap();
    server.kill();
    let names = ["appendonlydir/appendonly.aof.2.incr.aof", "appendonly.aof"];
    let mut paths = names.iter().map(|it| state(&server).join(it));
    let file = paths.find_map(|it| File::options().write(true).open(it).ok());
    let file = file.unwrap();
    let len = file.metadata().unwrap().len() - "rn\r\n*1\r\n$4\r\nEXEC\r\n".len() as u64;
    file.set_len(len).unwrap();
    file.set_len(len + zeros).unwrap();
    server
}

fn state(server: &Server) -> PathBuf {
    server.dir.path().join("state")
}

fn write(server: &Server, ends_with_transaction: bool) {
    let mut client = Client::connect(&server.addr());
    for _ in 0..WRITES {
        client.run(&["INCR", "count"]);
    }
    let transaction = [
        &["MULTI"][..],
        &["SET", "a", "1"],
        &["SET", "b", "1"],
        &["EXEC"],
    ];
    for command in transaction.iter().filter(|_| ends_with_transaction) {
        client.run(command);
    }
}

async fn assert_whole(server: &Server) {
    let log = server.log();
    assert_eq!(
        server.call("INCRBY count 0").await,
        Value::Int(WRITES),
        "{log}"
    );
    assert_eq!(
        server.call("EXISTS before half rest").await,
        Value::Int(1),
        "{log}"
    );
}

#[codis_bed::test]
async fn the_writes_between_a_torn_script_and_the_next_crash_remain() {
    for program in programs() {
        for (zeros, ends_with_transaction) in [(0, false), (5000, true)] {
            let mut server = torn(&program, zeros).await;
            start(&mut server).await;
            write(&server, ends_with_transaction);
            server.kill();
            start(&mut server).await;
            assert_whole(&server).await;
            assert!(!state(&server).join("set-aside").exists());
        }
    }
}

#[codis_bed::test]
async fn the_writes_behind_a_seam_are_loaded_without_the_torn_half() {
    for program in programs() {
        for ends_with_transaction in [false, true] {
            let mut server = torn(&program, 0).await;
            let mut plain = Command::new(program.as_os_str());
            plain.arg(state(&server).join("redis.conf"));
            server.process = Some(Process::start(plain, &server.dir.path().join("log")));
            await_data(&server).await;
            write(&server, ends_with_transaction);
            server.kill();
            start(&mut server).await;
            assert_whole(&server).await;
            assert!(state(&server).join("set-aside/seam-1").exists());
        }
    }
}

#[codis_bed::test]
async fn a_seal_outlasts_the_removal_of_a_seam() {
    let mut server = Server::new("appendonly yes\nappendfsync always\n");
    start(&mut server).await;
    server.call("SET before v").await;
    server.call("MSET half 12345678901234").await;
    // The seam replaces that command with as many bytes, so that the stop still seals the file.
    let path = state(&server).join("appendonlydir/appendonly.aof.1.incr.aof");
    let written = "*3\r\n$4\r\nMSET\r\n$4\r\nhalf\r\n$14\r\n12345678901234\r\n";
    let seam = "*1\r\n$5\r\nMULTI\r\n#fill.\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";
    let seam = seam.replace("fill.", &"x".repeat(written.len() + 5 - seam.len()));
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replace(written, &seam)).unwrap();
    write(&server, false);
    let process = server.process.as_mut().unwrap();
    process.signal(Signal::TERM);
    until("it has exited", async || process.status().is_some()).await;
    start(&mut server).await;
    assert_whole(&server).await;
    let path = info(&server.addr(), "config_file").await.unwrap();
    assert!(path.contains("/sealed-"), "{path}");
}

#[codis_bed::test]
async fn an_ambiguous_file_is_reported_until_its_copy_is_deleted() {
    let mut server = torn("redis-server".as_ref(), 0).await;
    let mut plain = Command::new("redis-server");
    plain.arg(state(&server).join("redis.conf"));
    server.process = Some(Process::start(plain, &server.dir.path().join("log")));
    await_data(&server).await;
    let mut client = Client::connect(&server.addr());
    assert_eq!(client.text(&["SELECT", "1"]), "OK");
    assert_eq!(client.text(&["SET", "later", "v"]), "OK");
    server.kill();
    start(&mut server).await;
    let mut client = Client::connect(&server.addr());
    assert_eq!(client.text(&["SELECT", "1"]), "OK");
    assert_eq!(client.text(&["GET", "later"]), "v");
    let mut is_reported =
        || Report::find(&client.text(&["CLIENT", "LIST"])).map(|it| it.is_ambiguous);
    until("it is reported", async || is_reported() == Some(true)).await;
    fs::remove_dir_all(state(&server).join("set-aside/ambiguous-1")).unwrap();
    until("the report has ended", async || {
        is_reported() == Some(false)
    })
    .await;
}
