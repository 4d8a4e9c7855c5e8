//! Probes of new connections beside changes of passwords, and signals.

use codis_bed::disk::Disk;
use codis_bed::process::Signal;
use codis_bed::product::{Bed, Product, Redis, free_port, neighbour, until};

use super::operator::{admin, until_absent, until_writes};

#[codis_bed::test(flavor = "multi_thread")]
async fn a_server_that_was_down_causes_no_finding_about_connections() {
    let builder = Product::groups(&[1]).timers("probes=0.02");
    let mut product = builder.proxies(1).start().await;
    product.groups[0][1].process.kill();
    product.board.finding("replica-down").await;
    until("a sentinel reports its probes", async || {
        let failures = product.sentinels[0].info(codis_core::probes::FIELD).await;
        failures.unwrap().contains(&product.groups[0][1].addr)
    })
    .await;
    product.groups[0][1].process.restart().unwrap();
    until("the replica is back", async || {
        let findings = format!("{:?}", product.board.status().await.findings);
        assert!(!findings.contains("connection-fails"), "{findings}");
        !findings.contains("replica-") && !findings.contains("single-copy")
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sentinel_without_a_free_inode_is_reported() {
    let mut product = Product::groups(&[1]).start().await;
    let sentinel = &mut product.sentinels[0];
    sentinel.process.stop();
    let disk = Disk::under(&product.bed.path(&format!("sentinel-{}", sentinel.port())));
    sentinel.process.restart().unwrap();
    until("it answers", async || {
        sentinel.call(&["SENTINEL", "FLUSHCONFIG"]).await.is_ok()
    })
    .await;
    disk.use_all_inodes();
    let finding = product.board.finding_with("disk-fails", "df -i").await;
    assert!(finding.summary.contains("no free inode"), "{finding:?}");
    disk.empty();
    until_absent(&product.board, "disk-fails").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn daemons_continue_after_sighup() {
    let product = Product::groups(&[0])
        .without_sentinels()
        .proxies(1)
        .start()
        .await;
    for process in [&product.board.process, &product.proxies[0].process] {
        process.signal(Signal::HUP);
        until("it reopens its log", async || {
            process.log().contains("reopening the log")
        })
        .await;
    }
    admin(&product.board, "group create 2");
    until_writes(product.data(), "k").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sentinel_that_refuses_the_login_is_not_taken_for_stopped() {
    let bed = Bed::with_settings("sentinel_auth_pass = \"secret\"\n");
    let board = bed.dashboard().await;
    let servers = [bed.redis().await];
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let sentinel = bed.sentinel_with_password("secret").await;
    admin(&board, &format!("sentinel add {}", sentinel.addr));
    let mut client = codis_bed::plain::Client::connect(&sentinel.addr);
    let mut say = |line: &str| client.text(&Vec::from_iter(line.split(' ')));
    assert_eq!(say("AUTH secret"), "OK");
    assert_eq!(say("ACL SETUSER default resetpass >other"), "OK");
    say("CLIENT KILL TYPE normal");
    board.finding_with("no-quorum", "sentinel_auth_pass").await;
    assert_eq!(say("ACL SETUSER default resetpass >secret"), "OK");
    until_absent(&board, "no-quorum").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn sentinels_that_refuse_each_other_are_no_quorum() {
    let bed = Bed::with_settings("sentinel_auth_pass = \"secret\"\n");
    let board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let mut sentinels = Vec::new();
    for _ in 0..3 {
        let spec = bed.sentinel_spec(&neighbour("codis-sentinel"), free_port());
        let spec = spec.set("requirepass", "secret");
        let sentinel = Redis::up(&spec.lines("sentinel sentinel-pass wrong\n")).await;
        admin(&board, &format!("sentinel add {}", sentinel.addr));
        sentinels.push(sentinel);
    }
    let finding = board.finding_with("no-quorum", "the same password").await;
    assert!(finding.summary.starts_with("1 of 3 "), "{finding:?}");

    for sentinel in &sentinels {
        let mut client = codis_bed::plain::Client::connect(&sentinel.addr);
        for line in ["AUTH secret", "SENTINEL CONFIG SET sentinel-pass secret"] {
            assert_eq!(client.text(&Vec::from_iter(line.split(' '))), "OK");
        }
    }
    until_absent(&board, "no-quorum").await;
    until_absent(&board, "connection-fails").await;

    // They still answer each other's PING.
    let set_right = |rule: &str| {
        for sentinel in &sentinels {
            let mut client = codis_bed::plain::Client::connect(&sentinel.addr);
            assert_eq!(client.text(&["AUTH", "secret"]), "OK");
            assert_eq!(client.text(&["ACL", "SETUSER", "default", rule]), "OK");
        }
    };
    set_right("-sentinel|is-master-down-by-addr");
    board
        .finding_with("no-quorum", "rights of a sentinel")
        .await;
    set_right("+sentinel|is-master-down-by-addr");
    until_absent(&board, "no-quorum").await;
}
