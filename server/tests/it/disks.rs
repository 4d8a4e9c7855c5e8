//! Servers that sync each write, on small disks that fill. Mounts need root.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use codis_bed::disk::Disk;
use codis_bed::operator::{admin, until_writes};
use codis_bed::plain::Client;
use codis_bed::product::{Product, redis_call};
use codis_bed::redis::{call, info};
use codis_bed::wait::until;
use redis::Value;

use super::bed::Server;
use super::torn::{programs, start};

/// The reserve on a [`Disk::under`].
const RESERVE: u64 = 2 << 20;

async fn on_small_disk(program: &std::path::Path) -> (Server, Disk) {
    let mut server = Server::new("appendonly yes\nappendfsync always\nrdbcompression no\n");
    server.set("CODIS_SERVER_PROGRAM", program.display());
    let state = server.dir.path().join("state");
    fs::create_dir(&state).unwrap();
    let disk = Disk::under(&state);
    start(&mut server).await;
    (server, disk)
}

/// Returns the last append-only file.
fn appended(disk: &Disk) -> fs::Metadata {
    let parts = (1..9).map(|it| format!("appendonlydir/appendonly.aof.{it}.incr.aof"));
    let mut names = parts.rev().chain(["appendonly.aof".to_owned()]);
    let found = names.find_map(|it| disk.path().join(it).metadata().ok());
    found.unwrap()
}

async fn until_reserved(disk: &Disk) {
    until("the reserve is allocated", async || {
        let file = appended(disk);
        file.blocks() * 512 >= file.len() + RESERVE / 2
    })
    .await;
}

/// Writes new keys until the server refuses that. Returns how many it has acknowledged.
async fn write_until_refused(addr: &str) -> i64 {
    let value = "v".repeat(8 << 10);
    for count in 0..4096 {
        if let Err(error) = call(addr, &["SET", &format!("key-{count}"), &value]).await {
            assert_eq!(error.code(), Some("NOREPLICAS"), "{error}");
            return count;
        }
    }
    panic!("the disk has not filled");
}

#[codis_bed::test]
async fn a_full_disk_refuses_writes_until_it_has_room_and_a_rewrite_leaves_the_reserve() {
    for program in programs() {
        let (mut server, disk) = on_small_disk(&program).await;
        let (addr, ballast) = (server.addr(), disk.path().join("fill.ballast"));
        fs::write(ballast, vec![1; 4 << 20]).unwrap();
        let count = write_until_refused(&addr).await;
        assert_eq!(server.call("DBSIZE").await, Value::Int(count));
        assert_eq!(server.call("PUBLISH mark 1").await, Value::Int(0));

        // The copy of the data does not fit, and the next file needs a reserve of its own.
        server.call("BGREWRITEAOF").await;
        until("the rewrite has failed", async || {
            info(&addr, "aof_last_bgrewrite_status").await.as_deref() == Some("err")
        })
        .await;
        until_reserved(&disk).await;

        disk.empty();
        until_writes(&addr, "later").await;
        assert_eq!(server.setting("min-replicas-to-write").await, "0");
        server.kill();
        start(&mut server).await;
        assert_eq!(server.call("DBSIZE").await, Value::Int(count + 1));
    }
}

#[codis_bed::test]
async fn a_restart_counts_the_reserve_of_the_previous_run() {
    let (mut server, disk) = on_small_disk("redis-server".as_ref()).await;
    let is_whole = async || appended(&disk).blocks() * 512 >= RESERVE;
    until("the whole reserve is allocated", is_whole).await;
    server.kill();
    assert!(is_whole().await);
    // That is enough to continue, but too little to end a refusal.
    let free = codis_runtime::usage::disk(disk.path()).unwrap().free();
    let ballast = vec![1; (free - RESERVE * 7 / 4) as usize];
    fs::write(disk.path().join("fill.ballast"), ballast).unwrap();
    start(&mut server).await;
    assert!(write_until_refused(&server.addr()).await > 100);
}

#[codis_bed::test]
async fn keys_expire_on_a_disk_that_another_process_has_filled() {
    let (mut server, disk) = on_small_disk("redis-server".as_ref()).await;
    server.call("SET k v").await;
    server.kill();
    let written = appended(&disk).modified().unwrap();
    // This frees the reserve of the first run.
    let path = disk.path().join("appendonlydir/appendonly.aof.1.incr.aof");
    let file = fs::File::options().write(true).open(path).unwrap();
    file.set_len(appended(&disk).len()).unwrap();
    file.set_modified(written).unwrap();
    start(&mut server).await;
    until_reserved(&disk).await;
    until("the reserve does not count as a write", async || {
        appended(&disk).modified().unwrap() == written
    })
    .await;

    let (addr, long) = (server.addr(), "k".repeat(64 << 10));
    let mut client = Client::connect(&addr);
    assert_eq!(client.text(&["SET", &long, "v", "PX", "1000"]), "OK");
    assert_eq!(client.text(&["CLIENT", "PAUSE", "60000", "WRITE"]), "OK");
    server.call("CONFIG SET min-replicas-to-write 1").await;
    disk.fill();
    let is = async |value: &str| server.setting("min-replicas-to-write").await == value;
    until("writes are refused", async || is("7379001").await).await;
    assert_eq!(client.text(&["CLIENT", "UNPAUSE"]), "OK");
    until("the key has expired", async || {
        server.call("DBSIZE").await == Value::Int(1)
    })
    .await;
    assert_eq!(server.call("GET k").await, Value::BulkString("v".into()));
    disk.empty();
    until("the operator's value is back", async || is("1").await).await;
}

#[codis_bed::test]
async fn a_server_starts_on_a_disk_that_has_only_its_reserve_left() {
    let (mut server, disk) = on_small_disk("redis-server".as_ref()).await;
    server.call("SET k v").await;
    let is_whole = async || appended(&disk).blocks() * 512 >= RESERVE;
    until("the whole reserve is allocated", is_whole).await;
    disk.fill();
    server.kill();
    start(&mut server).await;
    assert_eq!(server.call("GET k").await, Value::BulkString("v".into()));
    until("writes are refused", async || {
        server.setting("min-replicas-to-write").await == "7379000"
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn a_group_serves_reads_on_full_disks_and_writes_once_one_of_them_has_room() {
    let builder = Product::groups(&[1]).server_setting("appendonly", "yes");
    let builder = builder.server_setting("appendfsync", "always");
    let mut product = builder.proxies(2).start().await;
    let mut disks = Vec::new();
    // Each server moves to its disk as a replica. The first one ends as the master.
    for index in [1, 0] {
        let server = &mut product.groups[0][index];
        server.process.stop();
        disks.push(Disk::under(&product.bed.redis_dir(server).join("state")));
        server.process.restart().unwrap();
        let [server, other] = [index, 1 - index].map(|it| &product.groups[0][it]);
        until("it has its copy", async || server.follows(other).await).await;
        until("all is well", async || product.board.status().await.ok).await;
        admin(&product.board, &format!("group promote 1 {}", server.addr));
    }
    let (board, data) = (&product.board, product.data());
    until_writes(data, "key").await;
    for disk in &disks {
        until_reserved(disk).await;
        disk.fill();
    }
    write_until_refused(data).await;
    until("the status names only the disks", async || {
        let findings = board.status().await.findings;
        let mut warnings = findings
            .iter()
            .filter(|it| it.severity > codis_core::api::Severity::Info);
        let mut all = findings.iter().flat_map(|it| it.with_consequences());
        println!(
            "{:?}",
            Vec::from_iter(warnings.clone().map(|it| &it.summary))
        );
        warnings.all(|it| it.code == "disk-full") && all.any(|it| it.code == "save-fails")
    })
    .await;
    assert_eq!(
        redis_call(data, &["GET", "key"]).await,
        Ok(Value::BulkString("v".into()))
    );
    assert_eq!(board.order(1).await[0], product.groups[0][0].addr);

    disks[0].empty();
    until_writes(data, "later").await;
    assert_eq!(board.order(1).await[0], product.groups[0][1].addr);
    disks[1].empty();
    until("all is well", async || board.status().await.ok).await;
    assert!(product.groups[0][0].has("later").await);
}
