//! Slots migrate with all their keys, and clients do not notice. `make kills` adds faults.

use codis_bed::operator::admin;
use codis_bed::oracle::Oracle;
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, until};
use codis_core::slot::SlotId;

/// The slots below this one migrate.
const SLOTS: u16 = 64;
/// Keys of those slots that no client writes meanwhile. They are enough for a snapshot.
const KEYS: usize = 4200;
const VALUE_BYTES: usize = 2048;
/// For each kind of key: the command that writes a value, and one that reads it.
const KINDS: [(&str, &str); 6] = [
    ("SET KEY VALUE", "GET KEY"),
    ("SET KEY VALUE EX 86400", "GET KEY"),
    ("HSET KEY field VALUE", "HGET KEY field"),
    ("RPUSH KEY VALUE", "LRANGE KEY 0 -1"),
    ("SADD KEY VALUE", "SMEMBERS KEY"),
    ("ZADD KEY 1 VALUE", "ZRANGE KEY 0 -1"),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_moves_every_key_without_a_client_error() {
    migrate(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_moves_every_key_without_a_client_error() {
    migrate(true).await;
}

async fn migrate(has_snapshot: bool) {
    let memory = if has_snapshot { "1gb" } else { "0" };
    let setting = format!("migration_snapshot_max_memory = \"{memory}\"");
    let builder = Product::groups(&[1, 1]).settings(&setting);
    let product = builder.proxies(2).start().await;
    let names = (0..).map(|number: u32| number.to_string());
    let moving = names.filter(|key| SlotId::of_key(key.as_bytes()).get() < SLOTS);
    let keys = Vec::from_iter(moving.take(KEYS));
    let [source, _] = product.masters();
    run_for_each(&source.addr, &keys, KINDS.map(|(write, _)| write));

    let oracle = Oracle::start(&product.data_addrs(), 1);
    let command = format!("slots move 0-{} --to 2", SLOTS - 1);
    admin(&product.board, &command);
    until("the slots have migrated", async || {
        let slots = product.board.stats().await.slots;
        slots.iter().take(SLOTS.into()).all(|it| it.group_id == 2)
    })
    .await;
    let tally = oracle.stop();
    assert!(tally.failures.is_empty(), "{tally:?}");
    let log = product.board.process.log();
    assert_eq!(log.contains("from a snapshot"), has_snapshot);

    until("the source has deleted its copies", async || {
        let found = run_for_each(&source.addr, &keys, ["EXISTS KEY"]);
        found.iter().all(|count| count == "0")
    })
    .await;
    for addr in [product.data(), &product.groups[1][1].addr] {
        let replies = run_for_each(addr, &keys, KINDS.map(|(_, read)| read));
        for (key, reply) in keys.iter().zip(replies) {
            assert!(reply == value(key), "key {key} at {addr} is {reply:?}");
        }
    }
}

fn value(key: &str) -> String {
    "v".repeat(VALUE_BYTES) + key
}

/// Sends one of the commands for each key, in turn. Returns the replies.
fn run_for_each<const N: usize>(addr: &str, keys: &[String], commands: [&str; N]) -> Vec<String> {
    let (mut client, mut replies) = (Client::connect(addr), Vec::new());
    for batch in keys.chunks(20 * N) {
        for (key, command) in batch.iter().zip(commands.iter().cycle()) {
            let value = value(key);
            client.send(&Vec::from_iter(command.split(' ').map(|word| match word {
                "KEY" => key.as_str(),
                "VALUE" => &value,
                other => other,
            })));
        }
        replies.extend(batch.iter().map(|_| client.read().text()));
    }
    replies
}
