//! Records that the sentinels cannot confirm, because most have lost their state.

use codis_bed::operator::{attempt, follow_finding, refused, run, shown, until_writes};
use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{Dashboard, PRODUCT, Product, Redis, call, free_port, until};
use codis_bed::state::{empty_sentinels, registered};
use codis_core::paths;
use codis_core::resp::Value;

use super::{assert_keys, revert, save, until_covered, until_migrated, write_keys};

const RECOVER: &str = "codis-admin records recover --groups 1,2 --confirm";

/// Stops the dashboard and the proxy, and returns sentinels without state.
async fn lose_witnesses(product: &mut Product) -> Vec<Redis> {
    product.board.process.kill();
    product.proxies[0].process.kill();
    for sentinel in &mut product.sentinels {
        sentinel.process.kill();
    }
    empty_sentinels(product).await
}

async fn until_doubted(board: &Dashboard) {
    board.finding("records-unconfirmed").await;
    run(board, "codis-admin sentinel resync", &[]);
}

/// Starts a migration of the key `k`, which waits for the replica of its target.
async fn begin_migration() -> Product {
    let product = Product::groups(&[0, 1]).proxies(1).start().await;
    until_covered(&product).await;
    until_writes(product.data(), "k").await;
    product.groups[1][1].process.signal(Signal::STOP);
    run(&product.board, "codis-admin slots move 861 --to 2", &[]);
    until("the copy has begun", async || {
        let actions = product.bed.record(&paths::ha_slot_action(PRODUCT));
        actions.is_some_and(|it| it.contains("copies"))
    })
    .await;
    product
}

/// Checks that a recovery asks for the owner of `k`, and that the answer keeps its newer value.
async fn choose_newer_key(product: &mut Product) {
    assert!(!attempt(&product.board, RECOVER, &[]).status.success());
    run(&product.board, &format!("{RECOVER} --owner 861=2"), &[]);
    let proxy = registered(product, false).await;
    until_writes(&proxy.data, "{k}later").await;
    let value = Client::connect(&proxy.data).run(&["GET", "k"]);
    assert_eq!(value, Value::bulk("new"));
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_records_outrank_the_keys() {
    let mut product = Product::groups(&[0, 0]).proxies(1).start().await;
    until_covered(&product).await;
    until_writes(product.data(), "a").await;
    save(&product);
    let _sentinels = lose_witnesses(&mut product).await;
    revert(&mut product).await;
    until_doubted(&product.board).await;
    run(&product.board, "codis-admin records keep --force", &[]);
    let mut proxy = registered(&mut product, false).await;
    until_writes(&proxy.data, "a").await;
    proxy.process.kill();

    // The slot of this leftover is 861.
    product.groups[1][0].call(&["SET", "k", "v"]).await.unwrap();
    let board = &product.board;
    let printed = shown(board, RECOVER, &[]);
    assert!(printed.contains("slots assign 861-861 --to 2"), "{printed}");
    assert!(
        printed.contains("Only if the last line \"slot migrated\""),
        "{printed}"
    );
    assert!(
        printed.contains("and each migration starts at"),
        "{printed}"
    );
    let assign = "codis-admin slots assign 861 --to 2 --confirm --force";
    refused(board, &format!("{RECOVER} --owner 861=2"), assign);
    assert_eq!(board.stats().await.slots[861].group_id, 1);
    proxy.process.restart().unwrap();
    proxy.ready().await;
    run(board, assign, &[]);
    assert_eq!(
        Client::connect(&proxy.data).run(&["GET", "k"]),
        Value::bulk("v")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_the_records_lack_must_be_added_first() {
    let mut product = Product::groups(&[0]).proxies(1).start().await;
    until_covered(&product).await;
    write_keys(product.data());
    save(&product);
    let server = product.bed.redis().await;
    product
        .board
        .fill_group(2, std::slice::from_ref(&server))
        .await;
    run(&product.board, "codis-admin slots move 100-199 --to 2", &[]);
    until_migrated(&product).await;
    until("the log names each new owner once", async || {
        let log = product.board.process.log();
        let line = |slot| format!("slot migrated slot={slot} from=1 to=2 outcome=stored");
        (100..200).all(|slot| log.matches(&line(slot)).count() == 1)
    })
    .await;
    let _sentinels = lose_witnesses(&mut product).await;
    revert(&mut product).await;

    let board = &product.board;
    until_doubted(board).await;
    let unnamed = "codis-admin records recover --confirm";
    refused(board, unnamed, "name all of them with --groups");
    let incomplete = format!("{unnamed} --groups 1");
    refused(board, &incomplete, "no group has keys of slots");
    refused(board, RECOVER, "no server of group 2");
    run(board, "codis-admin group create 2", &[]);
    run(
        board,
        &format!("codis-admin group add-server 2 {} --force", server.addr),
        &[],
    );
    run(board, "codis-admin sentinel resync", &[]);
    refused(board, &incomplete, "--groups lacks group 2");
    run(
        board,
        &format!("{RECOVER} --owner 0-1023=1 --owner 100-199=2"),
        &[],
    );
    let proxy = registered(&mut product, false).await;
    until_writes(&proxy.data, "later").await;
    assert_keys(&mut Client::connect(&proxy.data));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_reveal_a_migration_that_no_process_remembers() {
    let mut product = Product::groups(&[1, 1]).proxies(1).start().await;
    write_keys(product.data());
    let promote = format!("codis-admin group promote 1 {}", product.groups[0][1].addr);
    for command in [
        &promote,
        "codis-admin slots pause",
        "codis-admin slots move 100-109 --to 2",
    ] {
        run(&product.board, command, &[]);
    }
    let store = product.bed.path("store");
    let place = format!("--filesystem={} --product={PRODUCT}", store.display());
    let dump = shown(
        &product.board,
        &format!("codis-admin --config-dump {place}"),
        &[],
    );
    let file = product.bed.path("dump");
    std::fs::write(&file, dump).unwrap();
    run(&product.board, "codis-admin server set maxmemory 1gb", &[]);
    run(&product.board, "codis-admin slots resume", &[]);
    run(&product.board, "codis-admin slots move 110-115 --to 2", &[]);
    until_migrated(&product).await;

    let _sentinels = lose_witnesses(&mut product).await;
    std::fs::remove_dir_all(&store).unwrap();
    let restore = format!(
        "codis-admin --config-restore={} {place} --confirm",
        file.display()
    );
    let restored = attempt(&product.board, &restore, &[]);
    let (note, check) = (
        String::from_utf8_lossy(&restored.stderr),
        "codis-admin records recover",
    );
    assert!(
        restored.status.success() && note.contains(check),
        "{restored:?}"
    );
    product.board.process.restart().unwrap();
    product.board.online().await;
    let flag = format!("--dashboard={}", product.board.addr);
    let proxy = product
        .bed
        .proxy_at(free_port(), free_port(), &[&flag])
        .await;
    until_doubted(&product.board).await;
    let unready = call(&proxy.admin, "GET", "/ready", "").await.unwrap();
    assert_eq!(unready.status, 503);
    let printed = follow_finding(&product.board, "records-unconfirmed", &[]).await;
    for text in [
        "group 1, moving to 2 -> group 2",
        "--confirm needs --groups",
        "the last known owner is group 1",
    ] {
        assert!(printed.contains(text), "{printed}");
    }
    run(
        &product.board,
        &format!("{RECOVER} --owner 0-1023=1 --owner 100-115=2"),
        &[],
    );
    proxy.ready().await;
    assert!(!shown(&product.board, check, &[]).contains("Changes"));
    until_writes(&proxy.data, "later").await;
    assert_keys(&mut Client::connect(&proxy.data));
    let findings = product.board.status().await.findings;
    assert!(findings.iter().all(|it| !it.code.starts_with("records-")));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_sentinels_let_no_restored_migration_delete_newer_keys() {
    let mut product = begin_migration().await;
    save(&product);
    product.groups[1][1].process.signal(Signal::CONT);
    until_migrated(&product).await;
    // As if the source had not been swept yet.
    for (master, value) in product.masters::<2>().into_iter().zip(["old", "new"]) {
        master.call(&["SET", "k", value]).await.unwrap();
    }
    let _sentinels = lose_witnesses(&mut product).await;
    revert(&mut product).await;

    until_doubted(&product.board).await;
    choose_newer_key(&mut product).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_and_the_last_sentinel_serve_no_outdated_table() {
    let mut product = Product::groups(&[0, 0]).proxies(1).start().await;
    until_covered(&product).await;
    until_writes(product.data(), "k").await;
    product.board.process.kill();
    for sentinel in &mut product.sentinels[1..] {
        sentinel.process.kill();
    }
    // As if the slot had migrated, and the rest of the cluster came from an earlier snapshot.
    let [source, target] = product.masters::<2>();
    source.call(&["DEL", "k"]).await.unwrap();
    target.call(&["SET", "k", "new"]).await.unwrap();
    product.board.process.restart().unwrap();
    let board = &product.board;
    board.online().await;
    for lost in &product.sentinels[1..] {
        let remove = format!("codis-admin sentinel remove {} --force", lost.addr);
        run(board, &remove, &[]);
    }
    until_doubted(board).await;
    until("the proxy has no lease", async || {
        let ready = call(&product.proxies[0].admin, "GET", "/ready", "").await;
        ready.unwrap().status == 503
    })
    .await;
    let reply = Client::connect(product.data()).run(&["SET", "k", "misplaced"]);
    assert_ne!(reply, Value::ok());

    run(board, &format!("{RECOVER} --owner 861=2"), &[]);
    until_writes(product.data(), "{k}later").await;
    let found = Client::connect(product.data()).run(&["EXISTS", "k", "{k}later"]);
    assert_eq!(found, Value::Integer(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_a_migration_may_have_left_decide_no_owner() {
    let mut product = Product::groups(&[0, 0]).proxies(1).start().await;
    until_covered(&product).await;
    until_writes(product.data(), "k").await;
    save(&product);
    let _sentinels = lose_witnesses(&mut product).await;
    // The servers look as if slot 861 had migrated without its sweep, and `k` was deleted since.
    revert(&mut product).await;

    until_doubted(&product.board).await;
    let asked = attempt(&product.board, RECOVER, &[]);
    let text = String::from_utf8_lossy(&asked.stdout);
    assert!(
        !asked.status.success() && text.contains("--owner 861-861=1 only if"),
        "{asked:?}"
    );
    run(&product.board, &format!("{RECOVER} --owner 861=2"), &[]);
    let proxy = registered(&mut product, false).await;
    until_writes(&proxy.data, "{k}later").await;
    let found = Client::connect(&proxy.data).run(&["EXISTS", "k"]);
    assert_eq!(found, Value::Integer(0));
}
