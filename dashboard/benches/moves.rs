//! Measures how long slots take from one server to another, and the latency of clients meanwhile.
//!
//! Run it with `make bench-slots`, which builds the programs first. In each round 512 slots with
//! 1,000,000 keys of 100 bytes and 20 sets of 100,000 members go from one stock server to another
//! while clients send 1,000 requests a second through a proxy. Then one slot goes alone, and last
//! one with a sorted set of 100,000 members that is written 1,000 times a second.
//!
//! The yardsticks are what the server needs by itself under the same load: the sync of a new
//! replica for the 512 slots, and a bare `SCAN` of all keys for the one.

#[path = "moves/figures.rs"]
mod figures;
#[path = "moves/load.rs"]
mod load;
#[path = "moves/product.rs"]
mod product;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;

use figures::{Figure, Figures};
use load::{Command, Load};
use product::{MEMBERS, Migration, SLOTS};

/// How long the latency is measured without a migration.
const REST: Duration = Duration::from_secs(3);

/// Measures migrations of slots under load.
#[derive(Debug, Parser)]
struct Options {
    /// Each round has new servers
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The program of the servers
    #[arg(long, default_value = "redis-server")]
    server: PathBuf,
    /// Copy by scans alone, as from a server that is too large for a snapshot
    #[arg(long)]
    scan: bool,
    /// Give the target a replica
    #[arg(long)]
    replica: bool,
    /// Fill with values that do not compress
    #[arg(long)]
    random_values: bool,
    /// Stop each round after the 512 slots
    #[arg(long)]
    quick: bool,
    /// Cargo passes this to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
}

#[tokio::main]
async fn main() {
    let options = Options::parse();
    let mut figures = Figures::default();
    for round in 1..=options.rounds {
        eprintln!("round {round} of {}", options.rounds);
        let product = Migration::start(&options.server, options.scan).await;
        let _replica = options.replica.then(|| product.replica_of(2));
        let any_key = any_key(product.fill(options.random_values));
        let took = move_range(&product, &any_key, &mut figures).await;
        if !options.quick {
            product.wait_until_clean().await;
            move_one_slot(&product, &any_key, &mut figures).await;
            sync_replica(&product, &any_key, took, &mut figures);
            move_hot_key(&product, &mut figures).await;
        }
    }
    print!("{figures}");
}

/// Reads or writes any of these keys.
fn any_key(keys: Vec<String>) -> Command {
    Arc::new(move |dice: &mut SplitMix64| {
        let key = keys[(dice.next_u64() % keys.len() as u64) as usize].clone();
        if dice.next_u64().is_multiple_of(2) {
            vec!["SET".to_owned(), key, "written".to_owned()]
        } else {
            vec!["GET".to_owned(), key]
        }
    })
}

async fn move_range(product: &Migration, command: &Command, figures: &mut Figures) -> Duration {
    let load = Load::start(product.proxy_addr(), command);
    tokio::time::sleep(REST).await;
    let idle = load.stop();
    figures.add("nothing moves", idle.figures());

    let before = product.cpu();
    let load = Load::start(product.proxy_addr(), command);
    let took = product.move_slots(0..=SLOTS - 1, 2).await;
    let latency = load.stop();
    let used = product.cpu().since(before);
    let [p50, p99, longest] = latency.figures();
    let p50_ratio = latency.quantile(0.5).div_duration_f64(idle.quantile(0.5));
    let measured = [
        Figure::seconds("time", took).at_most(6.0),
        Figure::seconds("CPU", used.total()).at_most(8.0),
        Figure::seconds("CPU of the source", used.servers[0]),
        Figure::seconds("CPU of the target", used.servers[1]),
        Figure::seconds("CPU of the dashboard", used.dashboard),
        Figure::seconds("CPU of the proxy", used.proxy),
        p50,
        Figure::ratio("p50 / p50 while nothing moves", p50_ratio),
        p99.at_most(2.0),
        longest.at_most(20.0),
    ];
    figures.add("512 slots", measured);
    took
}

async fn move_one_slot(product: &Migration, command: &Command, figures: &mut Figures) {
    let load = Load::start(product.proxy_addr(), command);
    let scanned = product.scan(2);
    drop(load.stop());
    let load = Load::start(product.proxy_addr(), command);
    let took = product.move_slots(7..=7, 1).await;
    let measured = [
        Figure::seconds("time", took).at_most(1.0),
        Figure::seconds("a bare SCAN", scanned),
        Figure::ratio("time / a bare SCAN", took.div_duration_f64(scanned)),
    ];
    figures.add("one slot", measured);
    figures.add("one slot", load.stop().figures());
}

fn sync_replica(product: &Migration, command: &Command, moved: Duration, figures: &mut Figures) {
    let load = Load::start(product.proxy_addr(), command);
    let (took, used) = product.sync_replica(2);
    let measured = [
        Figure::seconds("time", took),
        Figure::ratio("time of 512 slots / time", moved.div_duration_f64(took)),
        Figure::seconds("CPU of both servers", used),
    ];
    figures.add("a replica syncs", measured);
    figures.add("a replica syncs", load.stop().figures());
}

/// Moves the slot of a large key there and back while clients write nothing but this key.
async fn move_hot_key(product: &Migration, figures: &mut Figures) {
    let slot_of = |key: &String| SlotId::of_key(key.as_bytes()).get();
    let mut names = (0..).map(|n| format!("hot:{n}"));
    let key = names.find(|key| slot_of(key) >= SLOTS).expect("a key");
    let slot = slot_of(&key);
    product.fill_sorted_set(&key);
    let write: Command = Arc::new(move |dice: &mut SplitMix64| {
        let member = format!("member:{}", dice.next_u64() % MEMBERS as u64);
        vec!["ZINCRBY".to_owned(), key.clone(), "1".to_owned(), member]
    });
    for group in [2, 1] {
        let load = Load::start(product.proxy_addr(), &write);
        product.move_slots(slot..=slot, group).await;
        let [_, _, longest] = load.stop().figures();
        figures.add("a hot key", [longest.at_most(100.0)]);
    }
}
