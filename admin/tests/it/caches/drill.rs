//! All slots of a full cache migrate there and back, and a master fails on the way back.
//!
//! The seed chooses the policy and the version. `make caches` runs each pair of them.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use codis_bed::need;
use codis_bed::operator::{admin, attempt};
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{HALVES, Product, until};
use codis_bed::repeat::Load;
use codis_core::model::ActionState;
use codis_core::rng::SplitMix64;

use crate::backup::faults::{kill_server, until_redundant};

const POLICIES: [&str; 7] = [
    "allkeys-lru",
    "allkeys-random",
    "volatile-lfu",
    "volatile-ttl",
    "allkeys-lfu",
    "volatile-random",
    "volatile-lru",
];
const VERSIONS: [Option<&str>; 3] = [None, Some("redis-8"), Some("valkey-9")];
const KEYS: usize = 1200;
/// The first keys are copied in pieces.
const LARGE_KEYS: usize = 3;
const HOT_KEYS: usize = 1000;

/// Adds one element to a key that exists, or creates it whole. Returns its former size and TTL.
const UPDATE: &str = "
local key, kind, first, ttl = KEYS[1], ARGV[1] + 1, ARGV[2] + 0, ARGV[3]
local size = tonumber(redis.call(({'HLEN', 'LLEN', 'SCARD', 'GET'})[kind], key) or 0)
local before, padding = redis.call('TTL', key), string.rep('x', first)
for i = size + 1, size > 0 and size + 1 or first do
  local words = {{'HSET', key, i, padding}, {'RPUSH', key, padding}, {'SADD', key, i .. padding},
    {'INCR', key}}
  redis.call(unpack(words[kind]))
end
if size == 0 and ttl ~= '0' then redis.call('EXPIRE', key, ttl) end
return {size, before}";

/// The sizes that each key may have.
struct Model {
    sizes: Vec<RangeInclusive<i64>>,
    evicts_all: bool,
    evicted: u32,
    faults: Vec<String>,
}

impl Model {
    fn update(&mut self, client: &mut Client, number: usize) {
        let first = if number < LARGE_KEYS { 2200 } else { 30 };
        let ttl = if number.is_multiple_of(7) { 0 } else { 9000 };
        let words = [number, number % 4, first as usize, ttl].map(|it| it.to_string());
        let reply = client.run(
            &[
                &["EVAL", UPDATE, "1"][..],
                &words.each_ref().map(String::as_str),
            ]
            .concat(),
        );
        let sizes = &mut self.sizes[number];
        let Some([size, left]) = reply.as_array() else {
            assert!(reply.text().contains("unknown"), "{}", reply.text());
            *sizes = first..=sizes.end() + 1;
            return;
        };
        let (size, has_ttl) = (size.as_int().unwrap(), left.as_int() > Some(0));
        let is_right = match size {
            0 => self.evicts_all || ttl > 0 || sizes.contains(&0),
            _ => sizes.contains(&size) && has_ttl == (ttl > 0),
        };
        self.faults.extend(
            (!is_right).then(|| format!("{number}: {} instead of {sizes:?}", reply.text())),
        );
        self.evicted += u32::from(size == 0 && !sizes.contains(&0));
        let size = if size == 0 { first } else { size + 1 };
        *sizes = size..=size;
    }
}

fn insert(client: &mut Client, keys: impl Iterator<Item = String>) {
    let value = "v".repeat(4000);
    let count = keys
        .inspect(|key| client.send(&["SETEX", key, "9000", &value]))
        .count();
    (0..count).for_each(|_| drop(client.read()));
}

fn hot_keys() -> impl Iterator<Item = String> {
    (0..HOT_KEYS).map(|it| format!("hot{it}"))
}

/// Uses the hot keys without writing them, and returns how many exist.
fn read_hot(client: &mut Client) -> usize {
    hot_keys().for_each(|key| client.send(&["STRLEN", &key]));
    hot_keys()
        .filter(|_| client.read().as_int() == Some(4000))
        .count()
}

fn swap(product: &Product, [low, high]: [u32; 2]) {
    admin(&product.board, &format!("slots move 0-511 --to {low}"));
    admin(&product.board, &format!("slots move 512-1023 --to {high}"));
}

async fn until_left(product: &Product, most: usize) {
    for step in (most..1024).step_by(128).rev() {
        until("more slots have migrated", async || {
            let slots = product.board.stats().await.slots;
            slots
                .iter()
                .filter(|it| it.action.state != ActionState::Nothing)
                .count()
                <= step
        })
        .await;
    }
}

fn start_clients(addr: &str, model: &Arc<Mutex<Model>>, seed: u64) -> [Load; 3] {
    let (model, mut rng, mut numbers) = (model.clone(), SplitMix64::new(seed), 0_u64..);
    [
        Load::start(addr, move |client| {
            let range = if rng.below(30) == 0 { LARGE_KEYS } else { KEYS };
            model
                .lock()
                .unwrap()
                .update(client, rng.below(range as u64) as usize);
            sleep(Duration::from_micros(500));
        }),
        Load::start(addr, move |client| {
            insert(
                client,
                numbers.by_ref().take(10).map(|it| format!("new{it}")),
            );
            sleep(Duration::from_millis(30));
        }),
        Load::start(addr, |client| {
            read_hot(client);
            sleep(Duration::from_millis(100));
        }),
    ]
}

async fn run(seed: u64) {
    let (policy, version) = (POLICIES[seed as usize % 7], VERSIONS[seed as usize % 3]);
    let mut product = Product::groups(&[1, 1])
        .slots(&HALVES)
        .proxies(2)
        .settings(super::ALLOWED)
        .server_program(version.map(need::peer))
        .server_setting("maxmemory", "64mb")
        .server_setting("maxmemory-policy", policy)
        .start()
        .await;
    let mut client = Client::connect(product.data());
    for batch in 0..170 {
        insert(&mut client, (0..200).map(|it| format!("cold{batch}:{it}")));
    }
    // Redis measures idle times in seconds.
    sleep(Duration::from_secs(2));
    let model = Arc::new(Mutex::new(Model {
        sizes: vec![0..=0; KEYS],
        evicts_all: policy.starts_with("allkeys"),
        evicted: 0,
        faults: Vec::new(),
    }));
    (0..KEYS).for_each(|it| model.lock().unwrap().update(&mut client, it));
    insert(&mut client, hot_keys());
    let before = (0..30).map(|_| read_hot(&mut client)).min().unwrap();
    let clients = start_clients(product.data(), &model, seed);
    product.board.finding("memory-full").await;
    until("all is well", async || {
        attempt(&product.board, "codis-admin status", &[])
            .status
            .success()
    })
    .await;

    swap(&product, [2, 1]);
    until_left(&product, 0).await;
    let after = read_hot(&mut client);
    assert!(
        !policy.contains("-l") || after * 10 >= HOT_KEYS * 9,
        "{after} of {before} hot keys"
    );
    until_redundant(&product).await;
    swap(&product, [1, 2]);
    until_left(&product, [1024, 896, 512][seed as usize / 3 % 3]).await;
    kill_server(&mut product, seed as usize % 2, true).await;
    until_left(&product, 0).await;

    drop(clients);
    let mut model = model.lock().unwrap();
    (0..KEYS).for_each(|it| model.update(&mut client, it));
    println!(
        "{policy}, {version:?}: {after} of {before} hot keys, {} evicted",
        model.evicted
    );
    assert_eq!(model.faults, [""; 0]);
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make caches"]
async fn no_key_is_partial_or_outdated_and_hot_keys_stay() {
    for seed in codis_bed::seeds::seeds_or(21..=21) {
        println!("CODIS_TEST_SEEDS={seed}");
        run(seed).await;
    }
}
