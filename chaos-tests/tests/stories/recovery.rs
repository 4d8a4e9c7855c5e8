//! Records that are outdated or lost, and their recovery.

mod unconfirmed;

use codis_bed::operator::{attempt, follow_finding, refused, run, shown, until_writes};
use codis_bed::plain::Client;
use codis_bed::process::Signal;
use codis_bed::product::{Bed, Dashboard, PRODUCT, Product, call, call_with, until};
use codis_bed::repeat::Load;
use codis_bed::state::{copy_dir, registered};
use codis_core::api::ProxyStats;
use codis_core::model::{ActionState, Proxy};
use codis_core::records::TERM_HEADER;
use codis_core::resp::Value;
use codis_core::table::{LAYOUT_HEADER, Revision};
use codis_core::{paths, xauth};

const KEYS: usize = 400;

fn write_keys(data: &str) {
    let mut client = Client::connect(data);
    (0..KEYS).for_each(|n| client.send(&["SET", &format!("key{n}"), "v"]));
    (0..KEYS).for_each(|_| assert_eq!(client.read(), Value::ok()));
}

fn assert_keys(client: &mut Client) {
    (0..KEYS).for_each(|n| client.send(&["EXISTS", &format!("key{n}")]));
    (0..KEYS).for_each(|n| assert_eq!(client.read(), Value::Integer(1), "key{n}"));
}

/// A client that fails at any error, and at any missing key.
fn reader(data: &str) -> Load {
    Load::start(data, |client| {
        assert_keys(client);
        std::thread::sleep(std::time::Duration::from_millis(200));
    })
}

/// Copies the records to `old`.
fn save(product: &Product) {
    product.board.process.signal(Signal::STOP);
    copy_dir(&product.bed.path("store"), &product.bed.path("old"));
    product.board.process.signal(Signal::CONT);
}

/// Restarts the dashboard with the records in `old`, or without any.
async fn revert(product: &mut Product) {
    if product.board.process.status().is_none() {
        product.board.process.stop();
    }
    std::fs::create_dir_all(product.bed.path("old")).unwrap();
    copy_dir(&product.bed.path("old"), &product.bed.path("store"));
    product.board.process.restart().unwrap();
    product.board.online().await;
}

async fn until_migrated(product: &Product) {
    until(
        "the slots have migrated, and their old keys are gone",
        async || {
            let slots = product.board.stats().await.slots;
            let actions = product
                .bed
                .record(&paths::ha_slot_action(PRODUCT))
                .unwrap_or_default();
            slots
                .iter()
                .all(|it| it.action.state == ActionState::Nothing)
                && !actions.contains("copies")
        },
    )
    .await;
}

/// Until the slot fence covers a proxy, a change of slots or pins fails if that proxy is slow.
async fn until_covered(product: &Product) {
    until("the fence covers the proxies", async || {
        let fence = product
            .bed
            .record(&paths::ha_fence(PRODUCT))
            .unwrap_or_default();
        let proxies = product.board.stats().await.proxy.models;
        proxies.iter().all(|it| fence.contains(&it.token))
    })
    .await;
}

async fn until_recovered(board: &Dashboard) {
    until("no finding is left", async || {
        let findings = board.status().await.findings;
        findings
            .iter()
            .all(|it| ["one-proxy", "no-replica", "shared-host"].contains(&&*it.code))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_from_the_middle_of_a_migration_delete_no_key() {
    let mut product = Product::groups(&[1, 1]).proxies(1).start().await;
    let (mut cached, mut plain) = (
        registered(&mut product, true).await,
        registered(&mut product, false).await,
    );
    write_keys(product.data());
    let mut client = Client::connect(product.data());
    for slot in 100..=115 {
        let is_there =
            |key: &String| codis_core::slot::SlotId::of_key(key.as_bytes()).get() == slot;
        let key = (0..).map(|n: u32| format!("extra{n}")).find(is_there);
        assert_eq!(client.text(&["SET", &key.unwrap(), "v"]), "OK");
    }
    // The migration waits for this replica, but only with a slot that has a key.
    product.groups[1][1].process.signal(Signal::STOP);
    product
        .board
        .put("slots/action/create-range/X/100/115/2")
        .await;
    until("the migration has begun", async || {
        let slots = product.board.stats().await.slots;
        let mut states = slots[100..=115].iter().map(|slot| slot.action.state);
        states.all(|state| state == ActionState::Preparing)
    })
    .await;
    save(&product);
    product.groups[1][1].process.signal(Signal::CONT);
    until_migrated(&product).await;
    let load = reader(product.data());

    revert(&mut product).await;
    let board = &product.board;
    board.finding("records-outdated").await;
    refused(board, "codis-admin slots move 7 --to 2", "records recover");
    until("the listing of Codis 3.2 shows it too", async || {
        let listed = attempt(board, "codis-admin --proxy-status", &[]);
        String::from_utf8_lossy(&listed.stderr).contains("records recover")
    })
    .await;
    cached.process.kill();
    plain.process.kill();
    cached.process.restart().unwrap();
    plain.process.restart().unwrap();
    cached.ready().await;
    assert_keys(&mut Client::connect(&cached.data));
    let unready = call(&plain.admin, "GET", "/ready", "").await.unwrap();
    assert_eq!(unready.status, 503);

    let printed = follow_finding(board, "records-outdated", &[]).await;
    let expected = "slots 100-115: group 1, moving to 2 -> group 2";
    assert!(printed.contains(expected), "{printed}");
    assert_eq!(board.stats().await.slots[100].group_id, 1, "not confirmed");
    run(board, "codis-admin records recover --confirm", &[]);
    plain.ready().await;
    assert_keys(&mut Client::connect(&plain.data));
    run(board, "codis-admin slots move 100-115 --to 1", &[]);
    until_migrated(&product).await;
    until_recovered(board).await;
    drop(load);
}

/// Saves the records, and kills the dashboard while it holds the slot of `k` on its way to group 2.
async fn abandon_hold() -> Product {
    // The fence waits for the lease of the stopped proxy, which keeps the slot held.
    let builder = Product::groups(&[0, 0]).settings("ha_lease = \"5s\"");
    let mut product = builder.asynchronous().proxies(2).start().await;
    save(&product);
    run(&product.board, "codis-admin server set hz 11", &[]);
    until_covered(&product).await;
    for proxy in &product.proxies {
        until_writes(&proxy.data, "k").await;
    }
    product.proxies[1].process.signal(Signal::STOP);
    product.board.put("slots/action/create/X/861/2").await;
    until("the slot is held", async || {
        let slots = call(&product.proxies[0].admin, "GET", "/proxy/slots", "").await;
        slots.unwrap().body.contains("locked")
    })
    .await;
    product.board.process.kill();
    product.proxies[1].process.signal(Signal::CONT);
    product
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_slot_whose_flip_was_announced_goes_to_its_target() {
    let mut product = abandon_hold().await;
    // As if a fill of other slots had overtaken that of the flip.
    let admin = &product.proxies[0].admin;
    let read = async |path| call(admin, "GET", path, "").await.unwrap().body;
    let model: Proxy = serde_json::from_str(&read("/proxy/model").await).unwrap();
    let stats: ProxyStats = serde_json::from_str(&read("/proxy/stats").await).unwrap();
    let held = stats.table_revision.unwrap();
    let flip = Revision::of(held.term, held.version() + 1, 0);
    let headers = format!(
        "{TERM_HEADER}: {}\r\n{LAYOUT_HEADER}: {flip} leases 861:1 1:2 162:1\r\n",
        held.term.0
    );
    let secret = xauth::proxy(PRODUCT, "", &model.token);
    let path = format!("/api/proxy/fillslots/{secret}");
    let filled = call_with(admin, "PUT", &path, &headers, "[]")
        .await
        .unwrap();
    assert_eq!(filled.status, 200, "{}", filled.body);

    revert(&mut product).await;
    product.board.finding("records-recovered").await;
    for proxy in &product.proxies {
        until_writes(&proxy.data, "{k}later").await;
    }
    assert!(product.groups[1][0].has("{k}later").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_is_held_when_the_records_go_back_is_released() {
    let mut product = abandon_hold().await;
    copy_dir(&product.bed.path("store"), &product.bed.path("lost"));
    revert(&mut product).await;
    product.board.finding("records-recovered").await;
    for proxy in &product.proxies {
        until_writes(&proxy.data, "k").await;
    }
    assert_eq!(product.board.stats().await.slots[861].group_id, 1);

    // The lost records cannot finish their migration.
    copy_dir(&product.bed.path("lost"), &product.bed.path("old"));
    revert(&mut product).await;
    product.board.finding("records-outdated").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_records_are_rebuilt_from_one_proxy() {
    let builder = Product::groups(&[1, 1])
        .proxies(1)
        .slots(&[(0..=511, 1), (512..=1023, 2)]);
    let mut product = builder.start().await;
    let proxy = registered(&mut product, false).await;
    until_covered(&product).await;
    run(&product.board, "codis-admin db pin 3 --group 2", &[]);
    run(&product.board, "codis-admin server set maxmemory 1gb", &[]);
    write_keys(product.data());
    let before = product.board.stats().await;
    let load = reader(product.data());

    revert(&mut product).await;
    let board = &product.board;
    board.finding("records-outdated").await;
    let add = format!("codis-admin proxy add {}", proxy.admin);
    refused(board, &add, "records recover");
    refused(board, "codis-admin group create 1", "records recover");
    run(board, "codis-admin records recover --confirm", &[]);
    until_recovered(board).await;
    let after = board.stats().await;
    assert_eq!((&after.slots, &after.pins), (&before.slots, &before.pins));
    assert_eq!(after.group.ids, before.group.ids);
    assert_eq!(
        after.sentinels.model.servers,
        before.sentinels.model.servers
    );
    assert_eq!(after.server_settings, before.server_settings);
    assert_eq!(
        (after.proxy.models.len(), after.write_ack.mode),
        (2, before.write_ack.mode)
    );
    let promote = format!("codis-admin group promote 1 {}", product.groups[0][1].addr);
    run(board, &promote, &[]);
    drop(load);
    let again = shown(board, "codis-admin records recover --confirm", &[]);
    assert!(again.contains("No process that answers"), "{again}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_proxy_the_keys_propose_the_owners_and_a_split_slot_is_a_question() {
    let builder = Product::groups(&[0, 0])
        .proxies(1)
        .slots(&[(0..=511, 1), (512..=1023, 2)]);
    let mut product = builder.start().await;
    until_covered(&product).await;
    run(&product.board, "codis-admin db pin 3 --group 2", &[]);
    write_keys(product.data());
    let pinned = |data: &str, words: &[&str]| {
        let mut client = Client::connect(data);
        client.run(&["SELECT", "3"]);
        client.run(words)
    };
    let write = ["MSET", "a", "v", "b", "v", "c", "v", "d", "v"];
    assert_eq!(pinned(product.data(), &write), Value::ok());
    // The slot of this key is 861.
    for master in product.masters::<2>() {
        master.call(&["SET", "k", "v"]).await.unwrap();
    }
    product.proxies[0].process.kill();
    revert(&mut product).await;
    let (board, sentinel) = (&product.board, &product.sentinels[0].addr);
    refused(
        board,
        &format!("codis-admin sentinel add {sentinel}"),
        "--from",
    );
    let recover = format!("codis-admin records recover --from {sentinel} --confirm");
    let asked = attempt(board, &recover, &[]);
    let text = String::from_utf8_lossy(&asked.stdout);
    assert!(
        !asked.status.success() && text.contains("slot 861: 1 keys in group 1"),
        "{asked:?}"
    );
    let recover = format!("{recover} --owner 861=2");
    let asked = attempt(board, &recover, &[]);
    let text = String::from_utf8_lossy(&asked.stdout);
    assert!(
        !asked.status.success() && text.contains("only group 1 has keys"),
        "{asked:?}"
    );
    let proposed = text.split("add ").skip(1);
    let proposed = Vec::from_iter(proposed.filter_map(|it| Some(it.split_once(" only if")?.0)));
    let printed = shown(board, &format!("{recover} {}", proposed.join(" ")), &[]);
    assert!(
        printed.contains("database 3: pinned to group 2"),
        "{printed}"
    );
    let proxy = product.bed.online_proxy(board).await;
    assert_keys(&mut Client::connect(&proxy.data));
    let found = pinned(&proxy.data, &["EXISTS", "a", "b", "c", "d"]);
    assert_eq!(found, Value::Integer(4));
    let leftover = async || product.groups[0][0].call(&["EXISTS", "k"]).await;
    assert_eq!(leftover().await, Ok(redis::Value::Int(1)));
    let discard = "codis-admin slots discard 861-861 --from 1 --confirm";
    assert!(printed.contains(discard), "{printed}");
    run(board, discard, &[]);
    until("the leftover is deleted", async || {
        leftover().await == Ok(redis::Value::Int(0))
    })
    .await;
    assert_keys(&mut Client::connect(&proxy.data));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_dashboard_notices_that_its_coordinator_went_back() {
    let builder = Product::groups(&[0, 0]).proxies(1).without_sentinels();
    let product = builder.start().await;
    let (board, path) = (&product.board, product.bed.path("store/data/codis3"));
    let path = path.join(PRODUCT).join("ha/product");
    let old = std::fs::read(&path).unwrap();
    board.give(861..=861, 2).await;
    std::fs::write(&path, old).unwrap();
    refused(
        board,
        "codis-admin slots move 7 --to 2",
        "slots/action/create",
    );
    board.finding("records-outdated").await;
    run(board, "codis-admin records recover --confirm", &[]);

    // Also without a command.
    let old = std::fs::read(&path).unwrap();
    board.give(862..=862, 2).await;
    std::fs::write(&path, old).unwrap();
    board.finding("records-outdated").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_keep_older_records() {
    let mut product = Product::groups(&[0, 0])
        .proxies(1)
        .without_sentinels()
        .start()
        .await;
    save(&product);
    product.board.give(861..=861, 2).await;
    Client::connect(product.data()).run(&["SET", "k", "v"]);
    revert(&mut product).await;
    let board = &product.board;
    board.finding("records-outdated").await;
    refused(board, "codis-admin records keep", "--force");
    let exists = || Client::connect(product.data()).run(&["EXISTS", "k"]);
    assert_eq!(exists(), Value::Integer(1));
    run(board, "codis-admin records keep --force", &[]);
    until("the proxy has the old table", async || {
        exists() == Value::Integer(0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_product_with_the_same_name_is_refused() {
    let product = Product::groups(&[1]).proxies(1).start().await;
    write_keys(product.data());
    let bed = Bed::new();
    let (board, server) = (bed.dashboard().await, bed.redis().await);
    board.fill_group(1, std::slice::from_ref(&server)).await;
    board.put("group/create/X/2").await;
    let (proxy, master) = (&product.proxies[0].admin, &product.groups[0][0].addr);
    until("the sentinels have the id", async || {
        let stats = product.board.stats().await.sentinels.stats;
        let mut monitors = stats.values().flat_map(|it| it.sentinel.values());
        monitors.all(|it| it.master["product-id"] != "none")
    })
    .await;
    for (words, cause) in [
        (
            format!("sentinel add {}", product.sentinels[0].addr),
            "other records",
        ),
        (format!("proxy add {proxy}"), "serves another product"),
        (
            format!("records recover --from {proxy} --confirm"),
            "another dashboard manages",
        ),
        (
            format!(
                "records recover --from {} --confirm",
                product.sentinels[0].addr
            ),
            "uses these sentinels",
        ),
        (
            format!("group add-server 2 {master}"),
            "its disk belongs to",
        ),
    ] {
        refused(&board, &format!("codis-admin {words}"), cause);
    }
    assert_keys(&mut Client::connect(product.data()));
    until_recovered(&product.board).await;
}
