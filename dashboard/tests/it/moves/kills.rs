//! Migrates all slots there and back under the [`Oracle`], and kills a process meanwhile.
//!
//! `SEED` chooses the moment, the direction, and between snapshots and scans. It runs the
//! standard product.

use std::time::Duration;

use codis_bed::oracle::{DISCONNECTED, Oracle};
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, Redis, until};
use codis_core::model::{ActionState, SlotMapping};
use codis_core::rng::SplitMix64;

/// Keys that no client writes: some in each slot, and enough for a snapshot.
const FILLER: u64 = 20_000;
/// How often the progress of a migration is read.
const POLL: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
enum Victim {
    None,
    Source,
    Target,
    Dashboard,
    Proxy,
    /// The source, and then the sentinel that is elected to replace it.
    SentinelLeader,
}

impl Victim {
    /// Whether its death explains the failure of a request.
    fn explains(self, failure: &str) -> bool {
        match self {
            Self::None | Self::Dashboard => false,
            Self::Source | Self::Target | Self::SentinelLeader => failure.contains("is unknown"),
            Self::Proxy => failure == DISCONNECTED,
        }
    }
}

/// A moment of a migration.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// The target has this many keys.
    Copy(u64),
    /// This slot has migrated.
    Flip(u64),
    /// The source has this many keys left to delete.
    Sweep(u64),
}

impl Moment {
    fn random(dice: &mut SplitMix64) -> Self {
        let percent = 5 + dice.next_u64() % 80;
        match dice.next_u64() % 5 {
            0 | 1 => Self::Copy(FILLER * percent / 100),
            2 | 3 => Self::Flip(1024 * percent / 100),
            _ => Self::Sweep(FILLER * (100 - percent) / 100),
        }
    }
}

/// Starts two groups of three servers, three sentinels and two proxies; group 1 has all slots.
async fn start(has_snapshots: bool) -> Product {
    let memory = if has_snapshots { "1gb" } else { "0" };
    let builder = Product::groups(&[2, 2])
        .timers("late-member=1")
        .settings(&format!("migration_snapshot_max_memory = \"{memory}\""))
        .proxy_settings("ha_hold = \"1m\"");
    let product = builder.proxies(2).start().await;
    // In small scripts, so that the sentinels do not take the master for dead.
    let mut source = Client::connect(&product.groups[0][0].addr);
    let fill = "for n = ARGV[1] + 1, ARGV[1] + 1000 do \
                redis.call('SET', n, string.rep(n, 100)) end";
    for first in (0..FILLER).step_by(1000) {
        assert_eq!(
            source.text(&["EVAL", fill, "0", &first.to_string()]),
            "(nil)"
        );
    }
    until_size(&product, 1, FILLER).await;
    product
}

fn has_moved(product: &Product, slot: u64, group: usize) -> bool {
    let record = product
        .bed
        .record(&format!("/codis3/demo/slots/slot-{slot:04}"));
    let slot: SlotMapping = serde_json::from_str(&record.unwrap()).unwrap();
    slot.group_id as usize == group && slot.action.state == ActionState::Nothing
}

async fn reach(product: &Product, moment: Moment, (from, to): (usize, usize)) {
    let mut masters = [from, to].map(|group| Client::connect(&product.groups[group - 1][0].addr));
    let mut is_reached = || match moment {
        Moment::Copy(keys) => size(&mut masters[1]) >= keys,
        Moment::Flip(slot) => has_moved(product, slot, to),
        Moment::Sweep(keys) => size(&mut masters[0]) <= keys,
    };
    let reached = async {
        while !is_reached() {
            tokio::time::sleep(POLL).await;
        }
    };
    let reached = tokio::time::timeout(codis_bed::wait::WAIT_MAX, reached).await;
    reached.expect("the move reaches the moment");
}

async fn kill(product: &mut Product, victim: Victim, (from, to): (usize, usize)) {
    match victim {
        Victim::None => {}
        Victim::Source | Victim::Target => {
            let group = if matches!(victim, Victim::Source) {
                from
            } else {
                to
            };
            let mut master = product.groups[group - 1].remove(0);
            master.process.kill();
            remove(product, group, &master).await;
        }
        Victim::Proxy => product.proxies[0].process.kill(),
        Victim::Dashboard => {
            product.board.process.kill();
            product.board = product
                .bed
                .dashboard_offline("127.0.0.1", product.board.port, &[]);
            product.board.online().await;
        }
        Victim::SentinelLeader => {
            let elected = next_leader(product);
            let mut master = product.groups[from - 1].remove(0);
            master.process.kill();
            product.sentinels[elected.recv().unwrap()].process.kill();
            remove(product, from, &master).await;
        }
    }
}

/// Removes a dead master after the failover: migrations to its group would wait for it.
async fn remove(product: &Product, group: usize, dead: &Redis) {
    let path = format!("group/del/X/{group}/{}", dead.addr);
    until("the dead master is replaced", async || {
        let group = product.board.group(group as u32).await;
        let is_settled = !group.out_of_sync && group.promoting.state == ActionState::Nothing;
        is_settled && group.servers[0].addr != dead.addr
    })
    .await;
    product.board.put(&path).await;
}

/// Returns a channel that receives the index of each sentinel that wins an election.
fn next_leader(product: &Product) -> std::sync::mpsc::Receiver<usize> {
    let (sender, elected) = std::sync::mpsc::sync_channel(product.sentinels.len());
    for (index, sentinel) in product.sentinels.iter().enumerate() {
        let (mut client, sender) = (Client::connect(&sentinel.addr), sender.clone());
        client.run(&["SUBSCRIBE", "+elected-leader"]);
        std::thread::spawn(move || {
            if client.stream.peek(&mut [0]).is_ok_and(|len| len > 0) {
                let _late = sender.send(index);
            }
        });
    }
    elected
}

/// Waits until a group has all slots, and no server of the other one has a key.
async fn settle(product: &Product, (from, to): (usize, usize)) {
    until(
        "all slots have moved, and old keys are deleted",
        async || {
            let actions = product.bed.record("/codis3/demo/ha/slot-action");
            actions.is_some_and(|it| !it.contains("copies"))
                && (0..1024).all(|slot| has_moved(product, slot, to))
        },
    )
    .await;
    until_size(product, from, 0).await;
}

async fn until_size(product: &Product, group: usize, keys: u64) {
    for server in &product.groups[group - 1] {
        until(&format!("{} has {keys} keys", server.addr), async || {
            server.call(&["DBSIZE"]).await == Ok(redis::Value::Int(keys.cast_signed()))
        })
        .await;
    }
}

fn check_filler(product: &Product) {
    let wrong = "for n = 1, ARGV[1] do \
                 if redis.call('GET', n) ~= string.rep(n, 100) then return n end end";
    for server in &product.groups[0] {
        let wrong = Client::connect(&server.addr).run(&["EVAL", wrong, "0", &FILLER.to_string()]);
        assert_eq!(wrong.text(), "(nil)", "a wrong key at {}", server.addr);
    }
}

fn size(server: &mut Client) -> u64 {
    server.text(&["DBSIZE"]).parse().unwrap()
}

async fn there_and_back(victim: Victim) {
    let seed: u64 = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let moment = Moment::random(&mut SplitMix64::new(seed * 10 + victim as u64));
    let (has_snapshots, fatal) = (seed.is_multiple_of(2), 1 + usize::from(seed % 4 < 2));
    println!("seed {seed}: {victim:?} at {moment:?} on the way to group {fatal}");
    let mut product = start(has_snapshots).await;
    let oracle = Oracle::start(&product.data_addrs(), seed);
    for way @ (_, to) in [(1, 2), (2, 1)] {
        let path = format!("slots/action/create-range/X/0/1023/{to}");
        product.board.put(&path).await;
        if to == fatal {
            reach(&product, moment, way).await;
            kill(&mut product, victim, way).await;
        }
        settle(&product, way).await;
    }
    let tally = oracle.stop();
    println!("{tally:?}");
    // Each client has one request in flight.
    assert!(tally.answers > 1000 && tally.failures.len() <= 4);
    assert!(tally.failures.iter().all(|it| victim.explains(it)));
    until_size(&product, 1, FILLER + tally.keys.unsigned_abs()).await;
    check_filler(&product);
    let log = product.board.process.log();
    assert_eq!(log.contains("from a snapshot"), has_snapshots);
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn no_process_is_killed() {
    there_and_back(Victim::None).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_source_is_killed() {
    there_and_back(Victim::Source).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_target_is_killed() {
    there_and_back(Victim::Target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_dashboard_is_killed() {
    there_and_back(Victim::Dashboard).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn a_proxy_is_killed() {
    there_and_back(Victim::Proxy).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_leader_of_the_sentinels_is_killed() {
    there_and_back(Victim::SentinelLeader).await;
}
