//! Fills each disk and exhausts the descriptors of each process. The first finding must name the
//! cause, and end by itself.

use std::net::TcpStream;

use codis_bed::disk::Disk;
use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{Bed, Dashboard, Product, redis_call, until};
use codis_bed::state::registered;
use codis_bed::stores::{Kind, Store};
use codis_core::api::{Finding, Severity};
use codis_core::resp::Value;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::older::{is_master, members};
use super::operator::{admin, until_writes};
use crate::tool::admin_with;

/// Waits until the worst finding has this code and names `text`, and no other one is a warning.
async fn until_only(board: &Dashboard, code: &str, text: &str) -> Finding {
    board.finding(code).await;
    let (mut first, mut shown) = (Finding::default(), Vec::new());
    until(&format!("only {code} for {text}"), async || {
        let mut findings = board.status().await.findings;
        findings.retain(|it| it.severity > Severity::Info);
        let found = Vec::from_iter(findings.iter().map(|it| it.summary.clone()));
        if std::mem::replace(&mut shown, found) != shown {
            println!("{shown:?}");
        }
        first = findings.first().cloned().unwrap_or_default();
        let is_named = first
            .with_consequences()
            .any(|it| it.summary.contains(text));
        findings.len() == 1 && first.code == code && is_named
    })
    .await;
    first
}

async fn until_well(board: &Dashboard) {
    until("all is well", async || board.status().await.ok).await;
}

fn limit_files(pid: u32, limit: u64) {
    let (current, maximum) = (Some(limit), Some(4096));
    let pid = Pid::from_raw(pid.try_into().unwrap());
    prlimit(pid, Resource::Nofile, Rlimit { current, maximum }).unwrap();
}

fn crowd(addr: &str, count: usize) -> Vec<TcpStream> {
    Vec::from_iter((0..count).map(|_| TcpStream::connect(addr).unwrap()))
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_process_reports_its_descriptors_and_a_full_proxy_follows_a_failover() {
    let mut product = Product::groups(&[1]).proxies(2).start().await;
    let board = &product.board;
    until_well(board).await;
    let (sentinel, replica) = (&product.sentinels[0], &product.groups[0][1]);
    for (process, addr) in [
        (&sentinel.process, &sentinel.addr),
        (&board.process, &board.addr),
    ] {
        let _crowd = crowd(addr, 400);
        let open = || {
            std::fs::read_dir(format!("/proc/{}/fd", process.pid()))
                .unwrap()
                .count()
        };
        until("all are accepted", async || open() > 400).await;
        limit_files(process.pid(), open() as u64 + 25);
        until_only(board, "connections-full", addr).await;
        drop(_crowd);
        until_well(board).await;
    }
    replica
        .call(&["CONFIG", "SET", "maxclients", "400"])
        .await
        .unwrap();
    let clients = crowd(&replica.addr, 360);
    until_only(board, "connections-full", &replica.addr).await;
    drop(clients);
    until_well(board).await;

    let proxy = &product.proxies[0];
    let mut old = Client::connect(&proxy.data);
    assert_eq!(old.run(&["SET", "k", "v"]), Value::ok());
    limit_files(proxy.process.pid(), 256);
    let clients = crowd(&proxy.data, 300);
    until_only(board, "connections-full", &proxy.admin).await;
    let refusal = format!("{:?}", Client::connect(&proxy.data).read());
    assert!(refusal.contains("limit of open files"), "{refusal}");
    product.groups[0][0].process.kill();
    until("an old client writes", async || {
        old.run(&["SET", "k", "w"]) == Value::ok()
    })
    .await;
    drop(clients);
    product.groups[0][0].process.restart().unwrap();
    until_well(&product.board).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_full_coordinator_is_the_only_finding_during_a_failover() {
    let mut product = Product::groups(&[1]).proxies(2).start().await;
    product.board.process.stop();
    let disk = Disk::under(&product.bed.path("store"));
    product.board.process.restart().unwrap();
    let board = &product.board;
    board.online().await;
    until_well(board).await;
    disk.fill();
    board.finding("coordinator-fails").await;
    let [old, new] = [0, 1].map(|it| &product.groups[0][it]);
    old.process.signal(Signal::STOP);
    until("the replica is promoted", async || is_master(new).await).await;
    old.process.signal(Signal::CONT);
    until_writes(product.data(), "key").await;
    until("the old master follows", async || old.follows(new).await).await;
    until_only(board, "coordinator-fails", "coordinator").await;
    let (before, began) = (board.process.log().len(), std::time::Instant::now());
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    let log = board.process.log();
    let bytes_max = 500 * (began.elapsed().as_secs() as usize + 1);
    assert!(log.len() - before < bytes_max, "{}", &log[before..]);
    assert_eq!(board.stats().await.problems, []);

    // A dashboard that cannot take the lead reports it too.
    product.board.process.kill();
    disk.fill();
    product.board.process.restart().unwrap();
    let board = &product.board;
    until("it names the coordinator", async || {
        let status = admin_with(&board.addr, &["status"]).stdout;
        String::from_utf8_lossy(&status).contains("The coordinator is full")
    })
    .await;
    disk.empty();
    board.online().await;
    until_well(board).await;
    assert_eq!(board.order(1).await[0], new.addr);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_quota_of_etcd_is_reported_before_it_is_reached() {
    // etcd reports its size as of its last batch, so a batch of writes could pass the warning.
    let flags = ["--quota-backend-bytes=4194304", "--backend-batch-limit=1"];
    let etcd = Store::start_with(Kind::Etcd, "http", &flags.map(Into::into));
    let (addr, value) = (etcd.addr(), vec![b'x'; 32 << 10]);
    let lines = format!("coordinator_name = \"etcd\"\ncoordinator_addr = \"{addr}\"");
    let bed = Bed::with_settings(&lines);
    let board = bed.dashboard().await;
    let store = codis_coordinator::open("etcd", &addr, "").await.unwrap();
    let mut count = 0;
    until("the store is nearly full", async || {
        count += 1;
        store
            .update(&format!("/other/{count}"), &value)
            .await
            .unwrap();
        store.usage().await.unwrap().is_low()
    })
    .await;
    let finding = board.finding("coordinator-fails").await;
    assert_eq!(finding.severity, Severity::Warning, "{finding:?}");
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn each_full_disk_is_the_only_finding_and_reads_continue() {
    let product = Product::groups(&[1]).server_setting("appendonly", "yes");
    let product = product.server_setting("appendfsync", "everysec");
    let mut product = product.proxies(1).start().await;
    let mut proxy = registered(&mut product, true).await;
    proxy.process.stop();
    let cache = product.bed.path("cache");
    std::fs::create_dir(&cache).unwrap();
    let mut disks = vec![(Disk::under(&cache), proxy.admin.clone())];
    product.bed.proxy_settings += &format!("\nha_cache = {:?}\n", cache.join("routes"));
    let (admin, data) = proxy.ports();
    let flag = format!("--dashboard={}", product.board.addr);
    let _proxy = product.bed.proxy_at(admin, data, &[&flag]).await;
    let servers = product.groups[0].iter_mut().rev().map(|it| ("redis", it));
    for (kind, it) in [("sentinel", &mut product.sentinels[0])]
        .into_iter()
        .chain(servers)
    {
        it.process.stop();
        let dir = product.bed.path(&format!("{kind}-{}", it.port()));
        disks.push((Disk::under(&dir), it.addr.clone()));
        it.process.restart().unwrap();
        until("it answers", async || it.call(&["PING"]).await.is_ok()).await;
        until_well(&product.board).await;
    }
    let board = &product.board;
    until_writes(product.data(), "key").await;
    for (disk, addr) in &disks[..2] {
        disk.fill();
        until_only(board, "disk-full", addr).await;
        disk.empty();
        until_well(board).await;
    }
    // Both disks of the group, so that no replica can take over.
    disks[2..].iter().for_each(|it| it.0.fill());
    let value = "v".repeat(64 << 10);
    until("writes get the error of the server", async || {
        let reply = redis_call(product.data(), &["SET", "large", &value]).await;
        reply.is_err_and(|it| it.to_string().contains("MISCONF"))
    })
    .await;
    until_only(board, "disk-full", "cannot write its append-only file").await;
    let mut client = Client::connect(product.data());
    for _ in 0..100 {
        assert_eq!(client.run(&["GET", "key"]), Value::bulk("v"));
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    disks[2..].iter().for_each(|it| it.0.empty());
    until_writes(product.data(), "key").await;
    until("the set is complete", async || {
        members(&product).await.len() == 1
    })
    .await;
    until_well(board).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_with_a_full_disk_can_be_replaced_by_force() {
    let product = Product::groups(&[1]).server_setting("appendonly", "yes");
    let product = product.server_setting("appendfsync", "everysec");
    let mut product = product.proxies(2).start().await;
    let dir = format!("redis-{}", product.groups[0][0].port());
    let [master, replica] = [0, 1].map(|it| product.groups[0][it].addr.clone());
    admin(&product.board, &format!("group promote 1 {replica}"));
    product.groups[0][0].process.stop();
    let disk = Disk::under(&product.bed.path(&dir));
    product.groups[0][0].process.restart().unwrap();
    let (board, [old, new]) = (&product.board, [0, 1].map(|it| &product.groups[0][it]));
    until("it has its copy", async || old.follows(new).await).await;
    until_well(board).await;
    admin(board, &format!("group promote 1 {master}"));
    until_well(board).await;

    // The sentinels refuse a replica that would evict.
    let limit = [
        "CONFIG",
        "SET",
        "maxmemory",
        "1",
        "maxmemory-policy",
        "allkeys-lru",
    ];
    new.call(&limit).await.unwrap();
    board.finding("memory-full").await;
    until("a failover is blocked", async || {
        let findings = board.status().await.findings;
        let mut all = findings.iter().flat_map(Finding::with_consequences);
        all.any(|it| it.detail.contains("would evict"))
    })
    .await;
    disk.fill();
    let value = "v".repeat(64 << 10);
    until("writes fail", async || {
        let reply = redis_call(product.data(), &["SET", "large", &value]).await;
        reply.is_err_and(|it| it.to_string().contains("MISCONF"))
    })
    .await;
    until("it has refused them for down-after", async || {
        let promote = ["group", "promote", "1", &replica, "--force"];
        admin_with(&board.addr, &promote).status.success()
    })
    .await;
    assert!(is_master(new).await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_crashes_on_a_full_disk_names_it() {
    let product = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = product.proxies(2).start().await;
    let replica = &mut product.groups[0][1];
    replica.process.kill();
    let disk = Disk::under(&product.bed.path(&format!("redis-{}", replica.port())));
    disk.fill();
    replica.process.restart().unwrap();
    // No client asks for the status during that start.
    until("it has failed", async || replica.process.status().is_some()).await;
    let mut first = Finding::default();
    until("the first finding names the disk", async || {
        first = product
            .board
            .status()
            .await
            .findings
            .into_iter()
            .next()
            .unwrap_or_default();
        first.code == "disk-full"
    })
    .await;
    assert!(
        first
            .with_consequences()
            .any(|it| it.code == "replica-down"),
        "{first:?}"
    );
    replica.process.kill();
    disk.empty();
    replica.process.restart().unwrap();
    until_well(&product.board).await;
}
