//! Backups and a follower under checked clients, while masters fail and slots migrate.
//!
//! In each run, the dashboard's clock steps, a group is down, and S3 delays and refuses requests.
//!
//! `CODIS_TEST_SEEDS=1-50` runs more seeds, and `CODIS_TEST_SEEDS=7` one of them.

use std::sync::Mutex;
use std::time::Duration;

use codis_bed::plain::Server;
use codis_bed::product::{Product, until};
use codis_cluster::process::Process;
use codis_core::model::ActionState;
use codis_core::rng::SplitMix64;
use serde_json::Value;

use super::clock::Clock;
use super::gateway::Gateway;
use super::workload::{Workload, Written};
use super::{HALVES, Target, admin, at, now_ms, product_of, s3};
use crate::tool::{admin_with, stdout};

pub(crate) async fn until_redundant(product: &Product) {
    until("each group has a member", async || {
        let status = product.board.status().await;
        status
            .groups
            .iter()
            .all(|it| it.servers[1].replication == "in-sync")
    })
    .await;
}

/// Kills the master of a group or its replica, and restarts it.
pub(crate) async fn kill_server(product: &mut Product, group: usize, is_master: bool) {
    until_redundant(product).await;
    let order = product.board.order(group as u32 + 1).await;
    let addr = &order[usize::from(!is_master)];
    let server = product.groups[group]
        .iter_mut()
        .find(|it| it.addr == *addr)
        .unwrap();
    server.process.kill();
    let board = &product.board;
    until("the status shows it", async || {
        let servers = &board.status().await.groups[group].servers;
        servers[1].addr == *addr && servers[1].health.state != "up"
    })
    .await;
    server.process.restart().unwrap();
}

async fn disturb(product: &mut Product, follower: &mut Process, rng: &mut SplitMix64) {
    let group = rng.below(2) as usize;
    let first = rng.below(900);
    // It is refused while some of these slots still migrate.
    let words = format!("slots move {first}-{} --to {}", first + 120, group + 1);
    let _ = admin_with(&product.board.addr, &Vec::from_iter(words.split(' ')));
    tokio::time::sleep(rng.span_below(Duration::from_millis(600))).await;
    match rng.below(5) {
        0 | 1 => kill_server(product, group, true).await,
        2 => kill_server(product, group, false).await,
        3 => {
            until_redundant(product).await;
            let replica = &product.board.order(group as u32 + 1).await[1];
            let _ = admin_with(
                &product.board.addr,
                &["group", "promote", &(group + 1).to_string(), replica],
            );
        }
        _ => {
            follower.kill();
            follower.restart().unwrap();
        }
    }
}

/// Suspends both servers of a group until the follower has saved a time without it.
async fn suspend_group(product: &mut Product, target: &Target, group: usize) {
    until_redundant(product).await;
    let (board, servers, began) = (&product.board, &mut product.groups[group], now_ms());
    servers.iter_mut().for_each(|it| it.process.freeze());
    until("a partial time is saved", async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        partial_ends(&target.json(board, "list"))
            .into_iter()
            .any(|it| true_time(it) > began)
    })
    .await;
    servers.iter_mut().for_each(|it| it.process.thaw());
}

fn partial_ends(listed: &Value) -> Vec<i64> {
    let spans = listed
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|it| it["partial_spans"].as_array().unwrap());
    spans.map(|it| it["to_ms"].as_i64().unwrap()).collect()
}

/// The clock steps by whole hours, and no test takes half an hour.
fn true_time(label_ms: i64) -> i64 {
    const HOUR_MS: i64 = 3_600_000;
    label_ms - (label_ms - now_ms() + HOUR_MS / 2).div_euclid(HOUR_MS) * HOUR_MS
}

/// Delays each request, and refuses some.
fn make_unreliable(target: &mut Target, rng: SplitMix64) {
    let rng = Mutex::new(rng);
    Gateway::before(target).set(move |_| {
        let number = rng.lock().unwrap().below(40);
        std::thread::sleep(Duration::from_millis(number));
        [(503, "SlowDown"), (500, "InternalError")]
            .get(number as usize)
            .copied()
    });
}

/// Restores into an empty server of another product.
pub(crate) struct Judge {
    server: Server,
    product: Product,
}

impl Judge {
    pub(crate) async fn start() -> Self {
        let server = Server::start(&[]);
        Self {
            product: product_of(&[&server]).await,
            server,
        }
    }

    fn restore(&self, target: &Target, flag: &str) {
        self.server.run(&["FLUSHALL"]);
        stdout(&target.run(&self.product.board, &format!("restore {flag} --confirm")));
    }

    /// The writes since the oldest piece may be missing, and no others.
    fn check_mixed(&self, target: &Target, written: &Written, time: i64) {
        self.server.run(&["FLUSHALL"]);
        let line = format!("restore {} --mixed --confirm --output=json", at(time));
        let output = target.run(&self.product.board, &line);
        let outcome: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let older = outcome["older"].as_array().unwrap().iter();
        let oldest = older
            .map(|it| true_time(it["time_ms"].as_i64().unwrap()))
            .min();
        assert_eq!(output.status.success(), oldest.is_none(), "{output:?}");
        let time = true_time(time);
        written.check(
            &self.server,
            (oldest.unwrap_or(time - 1000), time + 1000),
            false,
        );
    }

    /// Checks each listed backup, and some times of each span. Returns the number of exact ones.
    pub(crate) fn check_all(
        &self,
        target: &Target,
        written: &Written,
        rng: &mut SplitMix64,
    ) -> usize {
        let board = &self.product.board;
        stdout(&target.run(board, "verify"));
        let listed = target.json(board, "list");
        for time in partial_ends(&listed) {
            self.check_mixed(target, written, time);
        }
        let listed = listed.as_array().unwrap();
        for backup in listed
            .iter()
            .filter(|it| it["spans"][0]["from_ms"] == it["time_ms"])
        {
            self.restore(target, &format!("--id={}", backup["id"].as_str().unwrap()));
            let time = true_time(backup["time_ms"].as_i64().unwrap());
            written.check(&self.server, (time, time + 2000), backup["exact"] == true);
        }
        for (from, to) in target.spans(board) {
            for _ in 0..=(to - from) / 4000 {
                let time = from + rng.within(0..=(to - from).unsigned_abs()) as i64;
                self.restore(target, &at(time));
                let time = true_time(time);
                written.check(&self.server, (time - 1000, time + 1000), false);
            }
        }
        listed.iter().filter(|it| it["exact"] == true).count()
    }
}

async fn run(seed: u64) {
    let rng = &mut SplitMix64::new(seed);
    let mut product = Product::groups(&[1, 1])
        .slots(&HALVES)
        .proxies(2)
        .start()
        .await;
    let clock = Clock::of(&mut product).await;
    let (_store, mut target) = s3::start(&product).await;
    make_unreliable(&mut target, rng.fork());
    let workload = Workload::start(&product.data_addrs());
    let mut follower = target.spawn(&product.board, "follow --base-every 12s");
    target.until_saved(&product.board).await;
    let began = now_ms();
    let down_in = rng.below(3);
    for round in 0..3 {
        clock.set(rng.pick(&[-7200, -3600, 3600, 7200]).copied().unwrap());
        if round == down_in {
            suspend_group(&mut product, &target, rng.below(2) as usize).await;
        }
        let mut create = target.spawn(&product.board, "create");
        let delay = rng.span_below(Duration::from_millis(700));
        create.freeze();
        let thaw = async {
            tokio::time::sleep(delay).await;
            create.thaw();
        };
        tokio::join!(disturb(&mut product, &mut follower, rng), thaw);
        until("the backup has ended", async || create.status().is_some()).await;
        assert!(create.status().unwrap().success(), "{}", create.log());
    }
    clock.set(0);
    let ended = target.until_saved(&product.board).await;
    let written = workload.stop();
    follower.stop();
    let spans = target.spans(&product.board);
    let is_covered = |time: &i64| {
        spans
            .iter()
            .any(|it| (true_time(it.0) - 500..=true_time(it.1) + 1000).contains(time))
    };
    let missing = (began..ended)
        .step_by(100)
        .filter(|it| !is_covered(it))
        .count();
    product.board.process.kill();
    (product.sentinels, product.proxies) = Default::default();
    let judge = Judge::start().await;
    let exact = judge.check_all(&target, &written, rng);
    judge.restore(&target, "");
    written.check(&judge.server, (now_ms(), now_ms()), true);
    let snapshots = follower.log().matches("needs a new snapshot").count();
    let seconds = (ended - began) / 1000;
    println!(
        "seed {seed}: {exact} of 3 exact; {missing}00 ms of {seconds} s lack a cut; \
         {snapshots} gaps"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn each_backup_and_each_time_is_whole() {
    for seed in codis_bed::seeds::seeds_or(1..=1) {
        println!("CODIS_TEST_SEEDS={seed}");
        run(seed).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn a_follower_takes_in_a_new_group_and_reports_a_gap() {
    let mut product = Product::groups(&[1]).proxies(2).start().await;
    let (board, target) = (&product.board, Target::folder(&product));
    let workload = Workload::start(&product.data_addrs());
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    let spec = product
        .bed
        .identified_spec(codis_bed::product::free_port(), &product.sentinels);
    let new = [codis_bed::product::Redis::up(&spec).await];
    board.fill_group(2, &new).await;
    admin(board, "slots move 0-200 --to 2 --wait");
    until("the slots have moved", async || {
        board
            .stats()
            .await
            .slots
            .iter()
            .all(|it| it.action.state == ActionState::Nothing)
    })
    .await;
    target.until_saved(board).await;

    // The follower falls behind the backlog.
    follower.kill();
    let master = &product.groups[0][0];
    let size: usize = master
        .info("repl_backlog_size")
        .await
        .unwrap()
        .parse()
        .unwrap();
    for _ in 0..=size >> 19 {
        master
            .call(&["PUBLISH", "ballast", &"x".repeat(1 << 20)])
            .await
            .unwrap();
    }
    follower.restart().unwrap();
    board.finding("backup-gap").await;
    target.until_saved(board).await;
    assert!(stdout(&target.run(board, "list")).contains("after a gap"));
    let written = workload.stop();
    assert_eq!(written.errors, [""; 0]);
    Judge::start()
        .await
        .check_all(&target, &written, &mut SplitMix64::new(1));

    // A new leader still misses the follower.
    follower.kill();
    product.board.process.kill();
    product.board.process.restart().unwrap();
    product.board.online().await;
    product.board.finding("backup-stale").await;
}
