//! The operator's files, as they lie where a stock server ran before.

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use codis_bed::process::{Process, peer};
use codis_bed::redis::call;
use codis_bed::wait::until;
use redis::Value;

use super::bed::Server;

async fn has_key(server: &Server) {
    let is_loaded = async || call(&server.addr(), &["EXISTS", "k"]).await == Ok(Value::Int(1));
    until("the key is loaded", is_loaded).await;
}

#[codis_bed::test]
async fn a_redis_conf_beside_the_data_is_only_read() {
    let mut server = Server::new("dir ./\n");
    let (dir, text) = (server.dir.path(), fs::read(server.file()).unwrap());
    fs::write(dir.join("redis.conf"), &text).unwrap();
    let command = |file: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
        command
            .arg(file)
            .current_dir(dir)
            .env_remove("CODIS_SENTINELS");
        command.env_remove("STATE_DIRECTORY");
        command
    };
    for role in ["master", "slave"] {
        server.process = Some(Process::start(command("./redis.conf"), &dir.join("log")));
        assert_eq!(server.first_role().await, role);
        server.call("REPLICAOF 127.0.0.1 1").await;
        server.call("CONFIG REWRITE").await;
        server.process.take().unwrap().kill();
        assert_eq!(fs::read(dir.join("redis.conf")).unwrap(), text);
    }
    let refused = command("./codis-redis.conf").output().unwrap();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(error.contains("name your own settings file"), "{error}");
}

#[codis_bed::test]
async fn a_promoted_server_does_not_connect_to_the_port_of_its_first_master() {
    let neighbour = TcpListener::bind("127.0.0.1:0").unwrap();
    neighbour.set_nonblocking(true).unwrap();
    let port = neighbour.local_addr().unwrap().port();
    let mut server = Server::new(&format!("replicaof 127.0.0.2 {port}\nmaxmemory 3mb\n"));
    assert_eq!(server.start().await, "slave");
    server.call("REPLICAOF NO ONE").await;
    server.call("CONFIG REWRITE").await;
    server.kill();
    assert_eq!(server.start().await, "master");
    assert_eq!(server.setting("maxmemory").await, "3145728");
    // A replica connects once a second.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let log = server.log();
    assert!(neighbour.accept().is_err(), "{log}");
    // On a host with IPv6 the attempt would go to `::1`.
    let (_, last_start) = log.rsplit_once("starts as master").unwrap();
    assert!(!last_start.contains("Connecting to MASTER"), "{log}");
}

#[codis_bed::test]
async fn a_snapshot_is_loaded_when_the_append_only_file_is_switched_on() {
    let others = ["redis-6.2", "valkey-9"].into_iter().filter_map(peer);
    for program in others.chain(["redis-server".into()]) {
        let mut server = Server::new("");
        server.set("CODIS_SERVER_PROGRAM", program.display());
        server.start().await;
        server.call("SET k v").await;
        server.save().await;
        server.edit("appendonly yes\nappendfsync always\n");
        for count in 1..=2 {
            server.kill();
            server.start().await;
            has_key(&server).await;
            assert_eq!(server.call("INCR starts").await, Value::Int(count));
        }
    }
}

/// Runs the program, which must refuse to start; returns its message.
fn refusal(server: &Server) -> String {
    let output = server.command().output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[codis_bed::test]
async fn a_snapshot_that_is_put_beside_an_empty_append_only_file_is_checked_and_loaded() {
    let mut old = Server::new("");
    old.start().await;
    old.call("SET k v").await;
    old.save().await;
    let backup = fs::read(old.dir.path().join("state/dump.rdb")).unwrap();
    let mut server = Server::new("appendonly yes\n");
    server.start().await;
    server.kill();
    let snapshot = server.dir.path().join("state/dump.rdb");
    fs::write(&snapshot, &backup[..backup.len() - 3]).unwrap();
    let message = refusal(&server);
    assert!(message.contains("damaged: replace it"), "{message}");
    fs::write(&snapshot, &backup).unwrap();
    server.start().await;
    has_key(&server).await;
}

#[codis_bed::test]
async fn the_files_with_the_latest_data_are_never_ignored() {
    let mut server = Server::new("appendonly yes\nappendfsync always\n");
    server.start().await;
    server.call("SET k v").await;
    server.kill();
    server.edit("");
    let message = refusal(&server);
    assert!(message.contains("set `appendonly yes`"), "{message}");
    server.edit("appendonly yes\n");
    server.start().await;
    has_key(&server).await;

    for command in ["CONFIG SET appendonly no", "CONFIG REWRITE", "SET n 1"] {
        server.call(command).await;
    }
    server.save().await;
    server.kill();
    server.start().await;
    has_key(&server).await;
    assert_eq!(server.call("INCR n").await, Value::Int(2));
}

#[codis_bed::test]
async fn a_path_with_wildcards_is_no_pattern() {
    let mut server = Server::new("include more.conf\n");
    let dir = server.dir.path().join("my [1] *");
    fs::create_dir(&dir).unwrap();
    fs::rename(server.file(), dir.join("server.conf")).unwrap();
    fs::write(dir.join("more.conf"), "maxmemory 3mb\n").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
    command.arg("server.conf").current_dir(&dir);
    command.env_remove("CODIS_SENTINELS");
    command.env_remove("STATE_DIRECTORY");
    let message = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(message.contains("with --state-dir"), "{message}");
    command
        .arg("--state-dir")
        .arg(server.dir.path().join("state"));
    server.process = Some(Process::start(command, &dir.join("log")));
    server.first_role().await;
    assert_eq!(server.setting("maxmemory").await, "3145728");
}
