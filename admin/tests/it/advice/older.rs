//! Sentinels and servers whose state is older than the product's.

use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{Product, Redis, neighbour, until};
use codis_core::model::ActionState;
use codis_core::resp::Value;

use super::operator::{refused, run, until_writes};
use super::records::{copy_dir, empty_sentinels, registered};

async fn is_master(server: &Redis) -> bool {
    server.info("role").await.is_some_and(|it| it == "master")
}

async fn members(product: &Product) -> Vec<String> {
    let mut sets = product.board.stats().await.write_ack.sets;
    sets.remove("1").map(|it| it.members).unwrap_or_default()
}

/// Waits until this sentinel has stored the present set.
async fn until_knows_set(sentinel: &Redis, member: &Redis) {
    until("the sentinel knows the member", async || {
        let record = sentinel
            .call(&["SENTINEL", "TOPOLOGY", "demo-1"])
            .await
            .unwrap();
        format!("{record:?}")
            .replace('\\', "")
            .contains(&format!("\"in_sync\":[\"{}\"]", member.addr))
    })
    .await;
    sentinel.call(&["SENTINEL", "FLUSHCONFIG"]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_the_voters_of_a_failover_does_not_undo_it() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    until_writes(product.data(), "before").await;
    until_knows_set(&product.sentinels[0], &product.groups[0][1]).await;
    product.sentinels[0].process.kill();
    product.groups[0][0].process.kill();
    until("the replica is promoted", async || {
        is_master(&product.groups[0][1]).await
    })
    .await;
    until_writes(product.data(), "after").await;
    product.sentinels[1..]
        .iter_mut()
        .for_each(|it| it.process.kill());
    product.sentinels[0].process.restart().unwrap();
    product.groups[0][0].process.restart().unwrap();

    let (board, mut added) = (&product.board, Vec::new());
    for lost in &product.sentinels[1..] {
        run(
            board,
            &format!("codis-admin sentinel remove {} --force", lost.addr),
            &[],
        );
    }
    // They get the old addresses, which the servers ask when they start.
    for port in product.sentinels[1..].iter().map(Redis::port) {
        std::fs::remove_dir_all(product.bed.path(&format!("sentinel-{port}"))).unwrap();
        let new = Redis::up(
            &product
                .bed
                .sentinel_spec(&neighbour("codis-sentinel"), port),
        )
        .await;
        run(
            board,
            &format!("codis-admin sentinel add {}", new.addr),
            &[],
        );
        added.push(new);
    }
    let old = &product.groups[0][0].addr;
    until("the old master is a member", async || {
        members(&product).await.contains(old)
    })
    .await;
    until_writes(product.data(), "later").await;
    let found = Client::connect(product.data()).run(&["EXISTS", "before", "after"]);
    assert_eq!(found, Value::Integer(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_changes_only_if_the_sentinels_confirm_the_master() {
    let product = Product::groups(&[1]).start().await;
    let (board, replica) = (&product.board, &product.groups[0][1]);
    let replicate = format!("codis-admin group replicate {}", replica.addr);
    let is_done = async || board.group(1).await.servers[1].action.state == ActionState::Synced;
    product.sentinels[0].process.signal(Signal::STOP);
    run(board, &replicate, &[]);
    until("the command has run", is_done).await;

    product.sentinels[1..]
        .iter()
        .for_each(|it| it.process.signal(Signal::STOP));
    board.finding("no-quorum").await;
    replica.call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    let finding = board.finding_with("replica-strays", "Change no role").await;
    assert_eq!(finding.command, "");
    refused(board, &replicate, "sentinels confirm the master");
    assert!(is_master(replica).await);
    run(board, &format!("{replicate} --force"), &[]);
    until("it is a replica", async || !is_master(replica).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_of_a_sentinel_is_refused_and_reported() {
    let mut product = Product::groups(&[1]).start().await;
    let mut clone = product.bed.sentinel(&neighbour("codis-sentinel")).await;
    let id = product.sentinels[0]
        .call(&["SENTINEL", "MYID"])
        .await
        .unwrap();
    let id: String = redis::from_redis_value(id).unwrap();
    let bed = &product.bed;
    let restart = |sentinel: &mut Redis, id: Option<&str>| {
        sentinel.process.kill();
        let dir = bed.path(&format!("sentinel-{}", sentinel.port()));
        let mut files = std::fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
        let file = files
            .find(|it| it.extension().is_some_and(|it| it == "conf"))
            .unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        let kept = text
            .lines()
            .filter(|it| !it.contains("sentinel ") && !it.starts_with('#'));
        let lines = kept
            .map(str::to_owned)
            .chain(id.map(|id| format!("sentinel myid {id}")));
        std::fs::write(file, Vec::from_iter(lines).join("\n") + "\n").unwrap();
        sentinel.process.restart().unwrap();
    };
    restart(&mut clone, Some(&id));
    until("the clone answers", async || {
        clone.call(&["PING"]).await.is_ok()
    })
    .await;
    let add = format!("codis-admin sentinel add {}", clone.addr);
    refused(&product.board, &add, "has the id of sentinel");

    restart(&mut product.sentinels[2], Some(&id));
    product.board.finding("sentinel-clone").await;
    restart(&mut product.sentinels[2], None);
    until("the sentinels are well", async || {
        let findings = product.board.status().await.findings;
        findings.iter().all(|it| !it.code.contains("sentinel"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_with_an_old_disk_causes_a_reported_loss() {
    let settings = "sentinel_down_after = \"5s\"";
    let mut product = Product::groups(&[1])
        .proxies(1)
        .settings(settings)
        .start()
        .await;
    until_writes(product.data(), "before").await;
    for sentinel in &product.sentinels {
        until_knows_set(sentinel, &product.groups[0][1]).await;
    }
    let dir = product
        .bed
        .path(&format!("sentinel-{}", product.sentinels[1].port()));
    copy_dir(&dir, &product.bed.path("old"));
    // The first sentinel, the old master and the dashboard miss a failover.
    product.board.process.kill();
    product.sentinels[0].process.kill();
    product.groups[0][0].process.signal(Signal::STOP);
    until("the replica is promoted", async || {
        is_master(&product.groups[0][1]).await
    })
    .await;
    until_writes(product.data(), "lost").await;
    product.proxies[0].process.kill();
    product.sentinels[1].process.kill();
    product.sentinels[2].process.signal(Signal::STOP);
    product.groups[0][1].process.signal(Signal::STOP);
    copy_dir(&product.bed.path("old"), &dir);
    product.groups[0][0].process.signal(Signal::CONT);
    product.sentinels[..2]
        .iter_mut()
        .for_each(|it| it.process.restart().unwrap());
    product.board.process.restart().unwrap();
    product.board.online().await;
    let proxy = product.bed.online_proxy(&product.board).await;
    until_writes(&proxy.data, "other").await;

    product.groups[0][1].process.signal(Signal::CONT);
    product.sentinels[2].process.signal(Signal::CONT);
    product.board.finding("data-lost").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_sentinels_wait_for_the_proxy_that_knows_of_a_failover() {
    let mut product = Product::groups(&[1]).start().await;
    let mut proxy = registered(&mut product, true).await;
    until_writes(&proxy.data, "before").await;
    let (old, new) = (&product.groups[0][0], &product.groups[0][1]);
    for sentinel in &product.sentinels {
        until_knows_set(sentinel, new).await;
    }
    product.board.process.stop();
    old.process.signal(Signal::STOP);
    until("the replica is promoted", async || is_master(new).await).await;
    until_writes(&proxy.data, "after").await;
    let routes = product.bed.path("routes");
    until("the proxy has stored the failover", async || {
        let text = String::from_utf8_lossy(&std::fs::read(&routes).unwrap()).into_owned();
        text.contains(&format!("\"addr\": \"{}\"", new.addr))
    })
    .await;
    proxy.process.kill();
    product
        .sentinels
        .iter_mut()
        .for_each(|it| it.process.kill());
    old.process.signal(Signal::CONT);
    let _sentinels = empty_sentinels(&product).await;
    product.board.process.restart().unwrap();
    product.board.online().await;
    let board = &product.board;
    board.finding("sentinel-differs").await;
    refused(board, "codis-admin sentinel resync", "start that proxy");
    proxy.process.restart().unwrap();
    proxy.ready().await;
    until_writes(&proxy.data, "later").await;
    run(
        board,
        &format!("codis-admin group replicate {}", old.addr),
        &[],
    );
    until("the old master is a member", async || {
        members(&product).await.contains(&old.addr)
    })
    .await;
    let found = Client::connect(&proxy.data).run(&["EXISTS", "before", "after"]);
    assert_eq!(found, Value::Integer(2));
}
