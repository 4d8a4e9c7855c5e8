//! Processes that answer, but cannot do their job. Loopback addresses stand for hosts.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use codis_bed::disk::Disk;
use codis_bed::process::Signal;
use codis_bed::product::{Bed, Product, Redis, Spec, free_port, neighbour, redis_call, until};
use codis_bed::relay::Relay;
use codis_bed::stores::{Kind, Store};
use codis_core::addr::Addr;

use super::older::is_master;
use super::operator::{admin, follow_alert, refused, run, until_absent, until_writes};

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stuttering_master_is_named_and_its_advice_takes_it_out() {
    let builder = Product::groups(&[1]).settings("sentinel_down_after = \"5s\"");
    let product = builder.proxies(1).start().await;
    let (board, [slow, other]) = (&product.board, [0, 1].map(|it| &product.groups[0][it]));
    until_writes(product.data(), "key").await;
    // The thread ends with the sender, also if the test fails.
    let (running, ended) = std::sync::mpsc::channel::<()>();
    let pid = rustix::process::Pid::from_raw(slow.process.pid().cast_signed()).unwrap();
    let stutter = std::thread::spawn(move || {
        while ended.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
            for (signal, millis) in [(Signal::STOP, 350), (Signal::CONT, 50)] {
                rustix::process::kill_process(pid, signal).unwrap();
                std::thread::sleep(Duration::from_millis(millis));
            }
        }
    });
    let finding = board.finding_with("process-slow", "group promote").await;
    assert_eq!(finding.object, slow.addr);
    assert!(is_master(slow).await);
    assert!(follow_alert(board, "CodisProcessSick", &[]).contains("is slow"));
    run(board, &finding.command, &[]);
    let finding = board.finding_with("process-slow", "remove-server").await;
    run(board, &finding.command, &[]);
    until_absent(board, "process-slow").await;
    assert_eq!(board.order(1).await, [other.addr.as_str()]);
    until_writes(product.data(), "later").await;
    assert!(other.has("key").await);
    drop(running);
    stutter.join().unwrap();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sentinel_with_a_read_only_disk_is_no_voter_for_a_drain() {
    let disk = Disk::mount();
    let builder = Product::groups(&[1]).server_setting("protected-mode", "no");
    let product = builder.start().await;
    let (board, mut added) = (&product.board, Vec::new());
    for (host, old) in ["127.0.0.2", "127.0.0.3"]
        .into_iter()
        .zip(&product.sentinels)
    {
        let (addr, dir) = (Addr::new(host, free_port()), product.bed.path(host));
        let state = if added.is_empty() { disk.path() } else { &dir };
        let spec = Spec::sentinel(neighbour("codis-sentinel"), &dir, &addr).state_dir(state);
        added.push(Redis::up(&spec.unprotected().announced()).await);
        admin(board, &format!("sentinel add {addr}"));
        until("it votes", async || {
            let section = board.stats().await.sentinels;
            let poll = section.stats.get(&addr.to_string());
            let poll = poll.filter(|it| !it.sentinel.is_empty() && !section.model.out_of_sync);
            poll.is_some_and(|it| !it.stats.contains_key("sentinel_rejoining"))
        })
        .await;
        admin(board, &format!("sentinel remove {}", old.addr));
    }
    disk.remount("ro");
    assert_eq!(board.finding("disk-fails").await.object, added[0].addr);
    refused(
        board,
        "codis-admin host drain 127.0.0.3",
        "1 running sentinel",
    );
    disk.remount("rw");
    until_absent(board, "disk-fails").await;
    until("the host is not needed", async || {
        let hosts = board.status().await.hosts;
        hosts
            .iter()
            .any(|it| it.host == "127.0.0.3" && it.if_lost_codes.is_empty())
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_disk_without_room_for_a_rewrite_is_reported() {
    let builder = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = builder.proxies(1).start().await;
    let replica = &mut product.groups[0][1];
    replica.process.stop();
    let _disk = Disk::under(&product.bed.redis_dir(replica));
    replica.process.restart().unwrap();
    let [master, replica] = [0, 1].map(|it| &product.groups[0][it]);
    until("it has its copy", async || {
        replica.follows(master).await
            && replica.info("aof_rewrite_in_progress").await.unwrap() == "0"
    })
    .await;
    until_writes(product.data(), "key").await;
    redis_call(product.data(), &["SET", "key", &"v".repeat(10 << 20)])
        .await
        .unwrap();
    let finding = product.board.finding("disk-full").await;
    assert!(
        finding.summary.contains("a rewrite or a sync may need"),
        "{finding:?}"
    );
    redis_call(product.data(), &["DEL", "key"]).await.unwrap();
    until_absent(&product.board, "disk-full").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_ambiguous_file_is_reported_until_its_copy_is_deleted() {
    let builder = Product::groups(&[1]).server_setting("appendonly", "yes");
    let mut product = builder.start().await;
    let replica = &mut product.groups[0][1];
    until("it has its file", async || {
        replica.info("master_link_status").await.as_deref() == Some("up")
            && replica.info("aof_rewrite_in_progress").await.unwrap() == "0"
            && replica.info("aof_rewrite_scheduled").await.unwrap() == "0"
    })
    .await;
    replica.process.kill();
    // Redis itself has loaded a torn transaction, and appended a write to another database.
    let state = product.bed.redis_dir(replica).join("state");
    let parts = std::fs::read_dir(state.join("appendonlydir")).unwrap();
    let mut parts = parts.map(|it| it.unwrap().path());
    let part = parts.find(|it| it.to_string_lossy().ends_with(".incr.aof"));
    let mut bytes = Vec::new();
    for line in ["SELECT 0", "MULTI", "SET half v", "SELECT 1", "SET later v"] {
        codis_core::resp::encode_command(&mut bytes, &Vec::from_iter(line.split(' ')));
    }
    std::fs::write(part.unwrap(), bytes).unwrap();
    replica.process.restart().unwrap();
    let finding = product.board.finding("torn-transaction").await;
    assert_eq!(finding.object, replica.addr);
    std::fs::remove_dir_all(state.join("set-aside/ambiguous-1")).unwrap();
    until_absent(&product.board, "torn-transaction").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_frozen_member_of_etcd_and_a_hidden_quota_are_reported() {
    let etcd = Store::start(Kind::Etcd);
    let (relay, frozen) = (
        Relay::before(etcd.addr()).await,
        TcpListener::bind("127.0.0.2:0").unwrap(),
    );
    relay.reject(&["/metrics"]);
    let frozen = frozen.local_addr().unwrap().to_string();
    let lines = format!(
        "coordinator_name = 'etcd'\ncoordinator_addr = '{},{frozen}'",
        relay.addr
    );
    let bed = Bed::with_settings(&lines);
    let board = bed.dashboard().await;
    assert_eq!(
        board.finding("coordinator-member-down").await.object,
        frozen
    );
    board.finding("quota-unknown").await;
    relay.reject(&[]);
    until_absent(&board, "quota-unknown").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_mistyped_address_gets_no_password_and_a_long_one_is_not_logged() {
    let bed = Bed::new();
    let store = format!("coordinator_addr = '{}'", bed.path("store").display());
    let lines = format!("{store}\nadmin_auth = 'a-long-secret'");
    let board = bed.dashboard_on("127.0.0.1", free_port(), &lines, &[]);
    let attempt = |words: &[&str]| {
        let words = [&["--dashboard", &board.addr], words].concat();
        codis_bed::tool::admin_in(("CODIS_ADMIN_AUTH", "a-long-secret"), &words)
    };
    until("it leads", async || {
        attempt(&["group", "create", "1"]).status.success()
    })
    .await;
    let (listener, (sender, lines)) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        std::sync::mpsc::channel(),
    );
    let stranger = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = head.take_while(|it| !it.is_empty() && !it.starts_with('*'));
            head.for_each(|it| sender.send(it.to_lowercase()).unwrap());
            let _closed = stream.write_all(b"HTTP/1.0 401 Unauthorized\r\n\r\n");
        }
    });
    let long = "h".repeat(20_000) + ":1";
    for addr in [&stranger, &long] {
        for words in [
            &["proxy", "add", addr][..],
            &["records", "recover", "--from", addr],
        ] {
            assert!(!attempt(words).status.success());
        }
    }
    let received = Vec::from_iter(lines.try_iter()).join("\n");
    assert!(
        received.contains("get /") && !received.contains("authorization"),
        "{received}"
    );
    assert!(!board.process.log().contains(&long[..5000]));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_whose_turns_take_over_a_second_is_replaced_by_hand() {
    for (is_synchronous, seconds) in [(true, "1.2"), (true, "0.6"), (false, "1.2")] {
        let mut builder = Product::groups(&[1]).settings("sentinel_down_after = \"30s\"");
        if !is_synchronous {
            builder = builder.settings("ha_lease = \"auto\"").asynchronous();
        }
        let product = builder.proxies(1).start().await;
        let (board, [slow, other]) = (&product.board, [0, 1].map(|it| &product.groups[0][it]));
        until_writes(product.data(), "key").await;
        codis_bed::product::until_covered(board).await;
        let client = redis::Client::open(format!("redis://{}", slow.addr)).unwrap();
        let mut connection = client.get_connection().unwrap();
        // The thread ends with its connection, which the server closes when it is demoted.
        std::thread::spawn(move || {
            let sleep = redis::cmd("DEBUG").arg("SLEEP").arg(seconds).clone();
            while sleep.exec(&mut connection).is_ok() {}
        });
        tokio::time::sleep(Duration::from_secs(3)).await;
        admin(board, &format!("group promote 1 {}", other.addr));
        until_writes(product.data(), "later").await;
        assert!(is_master(other).await && other.has("key").await);
    }
}
