//! Sentinels and servers whose state is older than the product's.

use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{Product, Proxy, Redis, neighbour, until};
use codis_bed::state::{copy_dir, empty_sentinels, registered};
use codis_core::api::Severity;
use codis_core::model::ActionState;
use codis_core::resp::Value;

use super::operator::{attempt, commands, refused, run, until_writes};

const RESYNC: &str = "codis-admin sentinel resync";

pub(super) async fn is_master(server: &Redis) -> bool {
    server.info("role").await.is_some_and(|it| it == "master")
}

pub(super) async fn members(product: &Product) -> Vec<String> {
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

/// Replaces all sentinels but the first, as the runbook says.
async fn replace_lost_sentinels(product: &Product) -> Vec<Redis> {
    let (board, bed, mut added) = (&product.board, &product.bed, Vec::new());
    for lost in &product.sentinels[1..] {
        run(
            board,
            &format!("codis-admin sentinel remove {} --force", lost.addr),
            &[],
        );
    }
    // They get the old addresses, which the servers ask when they start.
    for port in product.sentinels[1..].iter().map(Redis::port) {
        std::fs::remove_dir_all(bed.path(&format!("sentinel-{port}"))).unwrap();
        let new = Redis::up(&bed.sentinel_spec(&neighbour("codis-sentinel"), port)).await;
        run(
            board,
            &format!("codis-admin sentinel add {}", new.addr),
            &[],
        );
        added.push(new);
    }
    added
}

#[codis_bed::test(flavor = "multi_thread")]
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

    let _added = replace_lost_sentinels(&product).await;
    let old = &product.groups[0][0].addr;
    until("the old master is a member", async || {
        members(&product).await.contains(old)
    })
    .await;
    until_writes(product.data(), "later").await;
    let found = Client::connect(product.data()).run(&["EXISTS", "before", "after"]);
    assert_eq!(found, Value::Integer(2));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stale_sentinel_does_not_undo_a_failover_that_only_the_new_master_shows() {
    let mut product = Product::groups(&[1]).start().await;
    let mut proxy = registered(&mut product, false).await;
    until_writes(&proxy.data, "before").await;
    let [old, new] = [0, 1].map(|it| &product.groups[0][it]);
    for sentinel in &product.sentinels {
        until_knows_set(sentinel, new).await;
    }
    product.board.process.stop();
    product.sentinels[0].process.kill();
    old.process.signal(Signal::STOP);
    until("the replica is promoted", async || is_master(new).await).await;
    until_writes(&proxy.data, "after").await;
    proxy.process.kill();
    product.sentinels[1..]
        .iter_mut()
        .for_each(|it| it.process.kill());
    old.process.signal(Signal::CONT);
    product.sentinels[0].process.restart().unwrap();
    product.board.process.restart().unwrap();
    let board = &product.board;
    board.online().await;

    let remove = |it: &Redis| format!("codis-admin sentinel remove {} --force", it.addr);
    let message = refused(board, &remove(&product.sentinels[1]), "may have replaced");
    let promote = commands(&message, "codis-admin group promote")[0];
    assert!(
        !attempt(board, promote, &[]).status.success(),
        "a proxy is silent"
    );
    run(
        board,
        &format!("codis-admin proxy remove {} --force", proxy.admin),
        &[],
    );
    run(board, promote, &[]);
    let _added = replace_lost_sentinels(&product).await;
    board.finding("records-unconfirmed").await;
    run(board, "codis-admin records keep --force", &[]);
    proxy.process.restart().unwrap();
    proxy.ready().await;
    until_writes(&proxy.data, "later").await;
    let found = Client::connect(&proxy.data).run(&["EXISTS", "before", "after"]);
    assert_eq!(found, Value::Integer(2));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_promotion_of_an_outdated_master_is_announced_and_reported_as_a_loss() {
    let mut product = Product::groups(&[1]).start().await;
    let [master, other] = &mut product.groups[0][..] else {
        unreachable!()
    };
    master.call(&["SET", "key", "old"]).await.unwrap();
    until("the replica has the key", async || {
        other.call(&["EXISTS", "key"]).await.ok() == Some(redis::Value::Int(1))
    })
    .await;
    product.sentinels[1..]
        .iter_mut()
        .for_each(|it| it.process.kill());
    other.call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    master.process.kill();
    let board = &product.board;
    board.finding("no-quorum").await;

    let lost = &product.sentinels[1].addr;
    let remove = format!("codis-admin sentinel remove {lost} --force");
    let message = refused(board, &remove, "loses the writes that only it has");
    assert!(message.contains(&format!("start {}", master.addr)));
    run(
        board,
        commands(&message, "codis-admin group promote")[0],
        &[],
    );
    assert!(
        board
            .finding("data-lost")
            .await
            .summary
            .contains(&master.addr)
    );
}

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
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

#[codis_bed::test(flavor = "multi_thread")]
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

/// Returns a product whose new sentinels and records lack a failover, the proxy that has used it,
/// and those sentinels. The proxy has stopped.
async fn forgotten_failover(is_cached: bool) -> (Product, Proxy, Vec<Redis>) {
    let mut product = Product::groups(&[1]).start().await;
    let mut proxy = registered(&mut product, is_cached).await;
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
        let text = || String::from_utf8_lossy(&std::fs::read(&routes).unwrap()).into_owned();
        !is_cached || text().contains(&format!("\"addr\": \"{}\"", new.addr))
    })
    .await;
    proxy.process.kill();
    product
        .sentinels
        .iter_mut()
        .for_each(|it| it.process.kill());
    old.process.signal(Signal::CONT);
    let sentinels = empty_sentinels(&product).await;
    product.board.process.restart().unwrap();
    product.board.online().await;
    product.board.finding("sentinel-differs").await;
    (product, proxy, sentinels)
}

/// Makes the old master a replica, and checks that no write is lost.
async fn check_failover_is_kept(product: &Product, proxy: &Proxy) {
    let old = &product.groups[0][0].addr;
    until_writes(&proxy.data, "later").await;
    run(
        &product.board,
        &format!("codis-admin group replicate {old}"),
        &[],
    );
    until("the old master is a member", async || {
        members(product).await.contains(old)
    })
    .await;
    let found = Client::connect(&proxy.data).run(&["EXISTS", "before", "after"]);
    assert_eq!(found, Value::Integer(2));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn wiped_sentinels_wait_for_the_proxy_that_knows_of_a_failover() {
    let (product, mut proxy, _sentinels) = forgotten_failover(true).await;
    refused(&product.board, RESYNC, "start any proxy");
    proxy.process.restart().unwrap();
    // Its cache shows the failover, but cannot prove that the records are current.
    until("the failover is on record", async || {
        product.board.order(1).await[0] == product.groups[0][1].addr
    })
    .await;
    product.board.finding("records-unconfirmed").await;
    run(&product.board, "codis-admin records keep --force", &[]);
    proxy.ready().await;
    check_failover_is_kept(&product, &proxy).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_operator_decides_about_a_failover_that_only_the_new_master_shows() {
    let (product, mut proxy, _sentinels) = forgotten_failover(false).await;
    let (board, new) = (&product.board, &product.groups[0][1]);
    new.process.signal(Signal::STOP);
    proxy.process.restart().unwrap();
    until("the proxy answers", async || {
        let polls = board.stats().await.proxy.stats;
        polls
            .values()
            .any(|it| it.stats.is_some() && it.age_ms.is_none())
    })
    .await;
    refused(board, RESYNC, "does not answer and may have replaced");
    new.process.signal(Signal::CONT);
    let mut message = String::new();
    until("the server answers", async || {
        message = refused(board, RESYNC, "may have replaced");
        message.contains("compare the keys")
    })
    .await;
    run(
        board,
        commands(&message, "codis-admin group promote")[0],
        &[],
    );
    // No process knows the records either.
    run(board, RESYNC, &[]);
    run(
        board,
        "codis-admin records recover --groups 1 --confirm",
        &[],
    );
    check_failover_is_kept(&product, &proxy).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_restarts_from_its_files_after_a_crash_is_reported() {
    let builder = Product::groups(&[0]).server_setting("appendfsync", "everysec");
    let mut product = builder.proxies(1).start().await;
    let is_reported = async |product: &Product| {
        let findings = product.board.status().await.findings;
        let mut all = findings.iter().flat_map(|it| it.with_consequences());
        all.any(|it| it.code == "writes-in-doubt")
    };
    for command in [
        &["CONFIG", "SET", "appendonly", "yes"][..],
        &["CONFIG", "REWRITE"],
    ] {
        product.groups[0][0].call(command).await.unwrap();
    }
    until_writes(product.data(), "key").await;
    until("the files are complete", async || {
        let size = product.groups[0][0].info("aof_current_size").await;
        let is_writing = product.groups[0][0].info("aof_rewrite_in_progress").await;
        size.is_some_and(|it| it != "0") && is_writing.is_some_and(|it| it == "0")
    })
    .await;
    let servers = product.groups[0].iter_mut();
    for process in servers.chain(&mut product.sentinels) {
        process.process.kill();
        process.process.restart().unwrap();
    }
    let finding = product.board.finding("writes-in-doubt").await;
    assert_eq!(finding.severity, Severity::Info);
    until_writes(product.data(), "later").await;

    product.groups[0][0].process.stop();
    product.groups[0][0].process.restart().unwrap();
    until_writes(product.data(), "last").await;
    let run_id = product.groups[0][0].info("run_id").await;
    until("the new run is polled", async || {
        let polls = product.board.stats().await.group.stats;
        polls
            .values()
            .any(|it| it.stats.get("run_id") == run_id.as_ref())
    })
    .await;
    until("a stop is not reported", async || {
        !is_reported(&product).await
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_new_leader_starts_a_proxy_only_after_most_sentinels_have_answered() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    until("the fence covers the proxy", async || {
        let reports = product.board.stats().await.proxy.stats.into_values();
        reports.flat_map(|it| it.stats).any(|it| it.fenced)
    })
    .await;
    product.board.process.stop();
    product.sentinels[1..]
        .iter_mut()
        .for_each(|it| it.process.kill());
    product.board = product.bed.dashboard().await;
    let proxy = product.bed.proxy().await;
    let add = format!("codis-admin proxy add {}", proxy.admin);
    let remove = format!("codis-admin sentinel remove {}", product.sentinels[2].addr);
    let recover = "codis-admin records recover --confirm";
    for command in [&add, &remove, "codis-admin group resync 1", recover] {
        refused(&product.board, command, "start the missing sentinels");
    }
    let reports = product.board.stats().await.proxy.stats;
    assert!(
        reports
            .values()
            .any(|it| it.slots_error.contains("sends no slots"))
    );

    let binary = neighbour("codis-sentinel");
    product
        .bed
        .sentinel_again(&mut product.sentinels[1], &binary)
        .await;
    until_writes(&proxy.data, "k").await;
}
