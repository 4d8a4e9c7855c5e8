//! SIGTERM always ends a server, and loses nothing that can be saved.

use std::process::ExitStatus;

use codis_bed::process::{Signal, peer};
use codis_bed::redis::{call, info};
use codis_bed::wait::until;
use redis::Value;

use super::bed::Server;

const APPENDS: &str = "appendonly yes\nsave 3600 1\n";

async fn with_key(settings: &str) -> Server {
    let mut server = Server::new(settings);
    server.start().await;
    server.call("SET k v").await;
    server
}

async fn stop(server: &mut Server) -> ExitStatus {
    let process = server.process.as_mut().unwrap();
    process.signal(Signal::TERM);
    until("it has exited", async || process.status().is_some()).await;
    process.status().unwrap()
}

async fn assert_restarts_with_key(server: &mut Server) {
    server.start().await;
    let addr = server.addr();
    let has_loaded = async || call(&addr, &["GET", "k"]).await.is_ok();
    until("it has loaded its data", has_loaded).await;
    assert_eq!(server.call("GET k").await, Value::BulkString("v".into()));
}

fn has_snapshot(server: &Server) -> bool {
    server.dir.path().join("state/dump.rdb").exists()
}

#[codis_bed::test]
async fn a_complete_append_only_file_needs_no_final_snapshot() {
    let mut server = with_key(APPENDS).await;
    assert!(stop(&mut server).await.success());
    assert!(!has_snapshot(&server));
    assert_restarts_with_key(&mut server).await;
}

#[codis_bed::test]
async fn a_snapshot_is_made_if_the_next_start_may_need_it() {
    let mut edited = with_key("appendonly yes\nsave \"\"\n").await;
    edited.edit("appendonly no\n");
    let mut newer = Server::new(APPENDS);
    if let Some(program) = peer("redis-8") {
        newer.set("CODIS_SERVER_PROGRAM", program.display());
    }
    newer.start().await;
    newer.call("SET k v").await;
    newer.edit("appendonly no\n");
    let mut deleted = with_key(APPENDS).await;
    std::fs::remove_dir_all(deleted.dir.path().join("state/appendonlydir")).unwrap();
    for server in [&mut newer, &mut deleted] {
        assert!(stop(server).await.success());
        assert_restarts_with_key(server).await;
    }
    let mut switched = with_key("appendonly yes\nsave \"\"\n").await;
    switched.call("CONFIG SET appendonly no").await;
    let mut unsaved = with_key("").await;
    unsaved.call("CONFIG SET appendonly yes").await;
    let renamed = "rename-command SHUTDOWN \"\"\nrename-command CONFIG \"\"\n";
    let mut denied = with_key(&format!("{APPENDS}{renamed}")).await;
    let mut decided = with_key(&format!("{APPENDS}shutdown-on-sigterm save\n")).await;
    for server in [
        &mut edited,
        &mut switched,
        &mut unsaved,
        &mut denied,
        &mut decided,
    ] {
        assert!(stop(server).await.success());
        assert!(has_snapshot(server), "{}", server.log());
        assert_restarts_with_key(server).await;
    }
}

/// Returns a replica that has synced, and needs `micros` to write its first append-only file.
async fn saving_replica(master: &Server, micros: u64, wait: u64) -> Server {
    let (port, delay) = (master.port, format!("rdb-key-save-delay {micros}"));
    let mut replica = Server::new(&format!("{APPENDS}replicaof 127.0.0.1 {port}\n{delay}\n"));
    replica.set("CODIS_STOP_WAIT", wait);
    replica.start().await;
    until("it has synced", async || replica.is_in_sync().await).await;
    replica
}

#[codis_bed::test]
async fn a_stop_waits_for_the_first_append_only_file() {
    let master = with_key("repl-diskless-sync-delay 0\n").await;
    let mut replica = saving_replica(&master, 6_000_000, 60).await;
    replica.call("REPLICAOF NO ONE").await;
    replica.call("CONFIG REWRITE").await;
    assert!(stop(&mut replica).await.success());
    assert!(
        replica.log().contains("stops once it has written"),
        "{}",
        replica.log()
    );
    assert_restarts_with_key(&mut replica).await;
    assert_eq!(info(&replica.addr(), "role").await.unwrap(), "master");
}

#[codis_bed::test]
async fn a_file_that_does_not_grow_delays_a_stop_only_for_a_while() {
    let master = with_key("repl-diskless-sync-delay 0\n").await;
    let mut replica = saving_replica(&master, 600_000_000, 1).await;
    stop(&mut replica).await;
    assert!(replica.log().contains("does not grow"), "{}", replica.log());
}

#[codis_bed::test]
async fn a_snapshot_that_fails_is_tried_three_times() {
    let mut server = with_key("save 3600 1\n").await;
    std::fs::create_dir(server.dir.path().join("state/dump.rdb")).unwrap();
    stop(&mut server).await;
    let log = server.log();
    assert_eq!(
        log.matches("Saving the final RDB snapshot").count(),
        3,
        "{log}"
    );
    assert!(
        log.contains("ended by force, because it cannot save"),
        "{log}"
    );
}

#[codis_bed::test]
async fn a_frozen_server_is_killed() {
    let mut server = Server::new(APPENDS);
    server.set("CODIS_STOP_WAIT", 1);
    server.start().await;
    server.process.as_mut().unwrap().freeze();
    assert!(!stop(&mut server).await.success());
}

#[codis_bed::test]
async fn a_start_removes_what_a_crash_has_left_unfinished() {
    let mut server = with_key(APPENDS).await;
    server.kill();
    let names = [
        "temp-7.rdb",
        "temp-17.7.rdb",
        "temp-rewriteaof-bg-7.aof",
        "temp-mine.rdb",
    ];
    let files = names.map(|it| server.dir.path().join("state").join(it));
    files.iter().for_each(|it| std::fs::write(it, "x").unwrap());
    assert_restarts_with_key(&mut server).await;
    assert_eq!(files.map(|it| it.exists()), [false, false, false, true]);
}

#[codis_bed::test]
async fn a_script_that_only_reads_does_not_prevent_the_snapshot() {
    let mut server = with_key("save 3600 1\nlua-time-limit 10\n").await;
    let addr = server.addr();
    let mut client = std::net::TcpStream::connect(&addr).unwrap();
    std::io::Write::write_all(&mut client, b"EVAL 'while true do end' 0\r\n").unwrap();
    until("it is busy", async || {
        call(&addr, &["GET", "k"]).await.is_err()
    })
    .await;
    assert!(stop(&mut server).await.success());
    assert_restarts_with_key(&mut server).await;
}

#[codis_bed::test]
async fn files_are_sealed_after_a_crash_has_cut_a_command() {
    for version in [None, peer("redis-6.2"), peer("redis-8"), peer("valkey-9")] {
        let mut server = Server::new("appendonly yes\nappendfsync always\n");
        version.inspect(|program| server.set("CODIS_SERVER_PROGRAM", program.display()));
        server.start().await;
        let state = server.dir.path().join("state");
        for cut in [
            "*3\r\n$3\r\nSET\r\n$1\r",
            "*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n",
        ] {
            server.call("SET k v").await;
            server.kill();
            let names = ["appendonlydir/appendonly.aof.1.incr.aof", "appendonly.aof"];
            let file = names
                .map(|name| state.join(name))
                .into_iter()
                .find(|it| it.exists())
                .unwrap();
            std::fs::write(&file, [std::fs::read(&file).unwrap(), cut.into()].concat()).unwrap();
            assert_restarts_with_key(&mut server).await;
            server.call("SET later v").await;
            assert!(stop(&mut server).await.success());
            assert!(state.join("seal").exists(), "{}", server.log());
            assert_restarts_with_key(&mut server).await;
        }
    }
}

#[codis_bed::test]
async fn a_stop_at_maxclients_says_why_it_has_no_seal() {
    let mut server = Server::new(&format!("{APPENDS}requirepass secret\n"));
    server.launch();
    until("it asks for the password", async || {
        let reply = call(&server.addr(), &["PING"]).await;
        reply.is_err_and(|error| error.to_string().contains("Authentication required"))
    })
    .await;
    let mut client = codis_bed::plain::Client::connect(&server.addr());
    assert_eq!(client.text(&["AUTH", "secret"]), "OK");
    assert_eq!(client.text(&["CONFIG", "SET", "maxclients", "1"]), "OK");
    assert!(stop(&mut server).await.success());
    let log = server.log();
    let line = log
        .lines()
        .find(|it| it.contains("no proof of a clean stop"));
    assert!(
        line.is_some_and(|it| it.contains("max number of clients")),
        "{log}"
    );
}
