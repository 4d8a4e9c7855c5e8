//! Measures how long slots take from one server to another, and the latency of clients meanwhile.
//!
//! Run it with `make bench-slots`, which builds the programs first. 512 slots with 1,000,000 keys
//! of 100 bytes and 20 sets of 100,000 members go from one stock server to another while clients
//! send 1,000 requests a second through a proxy; then one slot goes alone, and last one with a
//! sorted set of 100,000 members that is written 1,000 times a second. All that is done twice:
//! with the default settings, under which the 512 slots come from a snapshot, and by scans alone.
//!
//! The yardstick is what Redis needs by itself: a new replica's copy of the data under the same
//! load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use codis_bed::plain::{Client, Server, Text as _};
use codis_bed::product::{Bed, Dashboard, Process};
use codis_core::model::{ActionState, SlotMapping};
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;

const SLOTS: u16 = 512;
const KEYS: usize = 1_000_000;
const SETS: usize = 20;
const MEMBERS: usize = 100_000;
/// Requests per second of all clients.
const RATE: u32 = 1_000;
const CLIENTS: u32 = 4;
/// The mean time between two requests of a client.
const GAP_MICROS: u64 = (1_000_000 * CLIENTS / RATE) as u64;
/// How long the latency is measured without a migration.
const REST: Duration = Duration::from_secs(3);
const BATCH: usize = 1_000;
/// How often the slot of the hot key moves.
const HOT_MOVES: usize = 6;
/// How often the record of a slot is read.
const LOOK: Duration = Duration::from_millis(10);

#[tokio::main]
async fn main() {
    println!("default settings");
    measure(Bed::new()).await;
    let scans = "migration_snapshot_max_memory = \"0\"";
    println!("\n{scans}");
    measure(Bed::with_settings(scans)).await;
}

async fn measure(bed: Bed) {
    let dashboard = bed.dashboard().await;
    let servers = [Server::start(&[]), Server::start(&[])];
    for (group, server) in (1..).zip(&servers) {
        dashboard.put(&format!("group/create/X/{group}")).await;
        let path = format!("group/add/X/{group}/{}", server.addr());
        dashboard.put(&path).await;
    }
    dashboard.give(0..=1023, 1).await;
    let (proxy, admin, data) = bed.proxy().await;
    dashboard.put(&format!("proxy/create/X/{admin}")).await;
    let keys = Arc::new(fill(&servers[0]));
    let any_key = move |dice: &mut SplitMix64| {
        let key = keys[(dice.next_u64() % keys.len() as u64) as usize].clone();
        if dice.next_u64().is_multiple_of(2) {
            vec!["SET".to_owned(), key, "written".to_owned()]
        } else {
            vec!["GET".to_owned(), key]
        }
    };

    let load = Load::start(&data, any_key.clone());
    tokio::time::sleep(REST).await;
    print("nothing moves", &load.stop());

    let before = processors(&servers, &dashboard.process, &proxy);
    let load = Load::start(&data, any_key.clone());
    let begun = Instant::now();
    let last = SLOTS - 1;
    dashboard
        .put(&format!("slots/action/create-range/X/0/{last}/2"))
        .await;
    wait(&bed, 0..1, 2).await;
    println!("the first slot has moved after {:.2?}", begun.elapsed());
    wait(&bed, 0..SLOTS, 2).await;
    let took = begun.elapsed();
    println!("{SLOTS} slots have moved after {took:.2?}");
    print("slots move", &load.stop());
    let after = processors(&servers, &dashboard.process, &proxy);
    print_processors(before, after);

    let path = "/codis3/demo/ha/slot-action";
    while bed
        .record(path)
        .is_some_and(|record| record.contains("copies"))
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    println!("outdated keys are deleted after {:.2?}", begun.elapsed());
    let load = Load::start(&data, any_key.clone());
    move_one_slot(&bed, &dashboard, &servers[1]).await;
    print("one slot moves", &load.stop());
    let load = Load::start(&data, any_key);
    let ratio = took.div_duration_f64(replicate(&servers[1]));
    print("a replica syncs", &load.stop());
    println!("the slots took {ratio:.2} times as long as the replica");
    move_hot_key(&bed, &dashboard, &servers[0], &data).await;
}

/// How long a new replica takes for the data of a server.
fn replicate(server: &Server) -> Duration {
    let replica = Server::start(&["--repl-diskless-load", "on-empty-db"]);
    let (begun, before) = (Instant::now(), of_server(server));
    replica.follow(server);
    let (took, used) = (
        begun.elapsed(),
        of_server(server) - before + of_server(&replica),
    );
    println!("a replica has synced after {took:.2?}; processors of both servers: {used:.2} s");
    took
}

async fn move_one_slot(bed: &Bed, dashboard: &Dashboard, source: &Server) {
    let (begun, before) = (Instant::now(), of_server(source));
    dashboard.put("slots/action/create/X/7/1").await;
    wait(bed, 7..8, 1).await;
    let (took, used) = (begun.elapsed(), of_server(source) - before);
    println!("one slot has moved after {took:.2?}; processor of the source: {used:.2} s");
}

/// Moves the slot of a large key there and back while clients write nothing but this key.
async fn move_hot_key(bed: &Bed, dashboard: &Dashboard, server: &Server, proxy: &str) {
    let stays = |key: &String| SlotId::of_key(key.as_bytes()).get() >= SLOTS;
    let mut names = (0..).map(|n| format!("hot:{n}")).filter(stays);
    let key = names.next().expect("a key of any slot");
    let slot = SlotId::of_key(key.as_bytes()).get();
    let mut client = server.client();
    for first in (0..MEMBERS).step_by(BATCH) {
        let members = (first..first + BATCH).flat_map(|n| [n.to_string(), format!("member:{n}")]);
        let command = ["ZADD".to_owned(), key.clone()].into_iter().chain(members);
        let command: Vec<String> = command.collect();
        client.run(&command.iter().map(String::as_str).collect::<Vec<_>>());
    }
    let write = move |dice: &mut SplitMix64| {
        let member = format!("member:{}", dice.next_u64() % MEMBERS as u64);
        vec!["ZINCRBY".to_owned(), key.clone(), "1".to_owned(), member]
    };
    let load = Load::start(proxy, write.clone());
    tokio::time::sleep(REST).await;
    print("a hot key stays", &load.stop());
    for group in [2, 1].into_iter().cycle().take(HOT_MOVES) {
        let load = Load::start(proxy, write.clone());
        let begun = Instant::now();
        dashboard
            .put(&format!("slots/action/create/X/{slot}/{group}"))
            .await;
        wait(bed, slot..slot + 1, group).await;
        let took = begun.elapsed();
        print(&format!("a hot key moves in {took:.2?}"), &load.stop());
    }
}

/// Writes keys of the first slots to a server.
fn fill(server: &Server) -> Vec<String> {
    let moves = |key: &String| SlotId::of_key(key.as_bytes()).get() < SLOTS;
    let keys: Vec<String> = (0..)
        .map(|n| format!("key:{n}"))
        .filter(moves)
        .take(KEYS)
        .collect();
    let value = "x".repeat(100);
    let mut client = server.client();
    for batch in keys.chunks(BATCH) {
        let pairs = batch.iter().flat_map(|key| [key.as_str(), &value]);
        let command: Vec<&str> = std::iter::once("MSET").chain(pairs).collect();
        client.run(&command);
    }
    for set in (0..).map(|n| format!("set:{n}")).filter(moves).take(SETS) {
        let members: Vec<String> = (0..MEMBERS).map(|n| format!("member:{n}")).collect();
        for batch in members.chunks(BATCH) {
            let members = batch.iter().map(String::as_str);
            let command: Vec<&str> = ["SADD", &set].into_iter().chain(members).collect();
            client.run(&command);
        }
    }
    keys
}

/// Waits until the records show that slots have moved. Each poll of the statistics would take
/// milliseconds from the processors that are measured.
async fn wait(bed: &Bed, slots: std::ops::Range<u16>, group: u32) {
    let deadline = Instant::now() + Duration::from_secs(120);
    for id in slots {
        loop {
            let record = bed.record(&format!("/codis3/demo/slots/slot-{id:04}"));
            let slot: SlotMapping = serde_json::from_str(&record.expect("a slot")).expect("JSON");
            if slot.group_id == group && slot.action.state == ActionState::Nothing {
                break;
            }
            assert!(Instant::now() < deadline, "{slot:?}");
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// Clients that send commands at a steady rate.
struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<Duration>>>,
}

impl Load {
    /// Each client sends what `command` gives.
    fn start(
        proxy: &str,
        command: impl Fn(&mut SplitMix64) -> Vec<String> + Clone + Send + 'static,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let client = |number: u32| {
            let (mut client, command) = (Client::connect(proxy), command.clone());
            let (stop, mut dice) = (stop.clone(), SplitMix64::new(number.into()));
            std::thread::spawn(move || {
                let (mut times, mut due) = (Vec::new(), Instant::now());
                while !stop.load(Ordering::Relaxed) {
                    // A fixed gap of 4 ms would meet the tick of the scheduler at one phase.
                    due += Duration::from_micros(dice.next_u64() % (2 * GAP_MICROS));
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    let command = command(&mut dice);
                    let command: Vec<&str> = command.iter().map(String::as_str).collect();
                    let begun = Instant::now();
                    let reply = client.text(&command);
                    times.push(begun.elapsed());
                    assert!(
                        !reply.starts_with('-') && reply != "(nil)",
                        "{command:?}: {reply}"
                    );
                }
                times
            })
        };
        let clients = (0..CLIENTS).map(client).collect();
        Self { stop, clients }
    }

    fn stop(self) -> Vec<Duration> {
        self.stop.store(true, Ordering::Relaxed);
        let joined = self
            .clients
            .into_iter()
            .map(|it| it.join().expect("a client"));
        let mut times: Vec<Duration> = joined.flatten().collect();
        times.sort_unstable();
        times
    }
}

fn print(what: &str, times: &[Duration]) {
    let part = |part: f64| times[((times.len() - 1) as f64 * part) as usize];
    println!(
        "{what}: {} requests, p50 {:.2?}, p99 {:.2?}, longest {:.2?}",
        times.len(),
        part(0.5),
        part(0.99),
        part(1.0)
    );
}

fn print_processors(before: [f64; 4], after: [f64; 4]) {
    let names = ["source", "target", "dashboard", "proxy"];
    let used = after
        .iter()
        .zip(before)
        .map(|(after, before)| after - before);
    let used: Vec<f64> = used.collect();
    let parts: Vec<String> = names
        .iter()
        .zip(&used)
        .map(|(name, used)| format!("{name} {used:.2} s"))
        .collect();
    println!(
        "processors: {:.2} s ({})",
        used.iter().sum::<f64>(),
        parts.join(", ")
    );
}

/// CPU seconds that each process has used.
fn processors(servers: &[Server; 2], dashboard: &Process, proxy: &Process) -> [f64; 4] {
    let of_process = |process: &Process| {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.pid()));
        let stat = stat.unwrap_or_default();
        let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or("").split(' ').collect();
        let ticks = |at: usize| fields.get(at).and_then(|it| it.parse::<f64>().ok());
        (ticks(11).unwrap_or(0.0) + ticks(12).unwrap_or(0.0)) / 100.0
    };
    let [source, target] = servers;
    [
        of_server(source),
        of_server(target),
        of_process(dashboard),
        of_process(proxy),
    ]
}

/// CPU seconds that a server has used.
fn of_server(server: &Server) -> f64 {
    let info = server.run(&["INFO", "cpu"]).text();
    let field = |name: &str| {
        let line = info.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|seconds| seconds.trim().parse::<f64>().ok())
    };
    // A child process writes the snapshot.
    let names = ["user", "sys", "user_children", "sys_children"].iter();
    names
        .filter_map(|name| field(&format!("used_cpu_{name}:")))
        .sum()
}
