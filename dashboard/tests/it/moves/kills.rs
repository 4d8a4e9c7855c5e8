//! Migrates all slots there and back under the [`Oracle`], and kills a process meanwhile.
//!
//! `SEED` chooses the moment, the direction, and between snapshots and scans. Writes are confirmed
//! by a replica: otherwise a master would lose its last ones with or without a migration.

use std::time::Duration;

use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Bed, Dashboard, Process, Redis, neighbour, until};
use codis_core::model::{ActionState, SlotMapping};
use codis_core::rng::SplitMix64;

use super::oracle::{DISCONNECTED, Oracle};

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

/// Two groups of three servers, three sentinels and two proxies; group 1 has all slots.
struct Product {
    dashboard: Dashboard,
    /// The servers that live, by group. Before a kill the first one is the master.
    groups: Vec<Vec<Redis>>,
    sentinels: Vec<Redis>,
    proxies: Vec<(Process, String, String)>,
    bed: Bed,
}

impl Product {
    async fn start(has_snapshots: bool) -> Self {
        let memory = if has_snapshots { "1gb" } else { "0" };
        let mut bed = Bed::with_settings(&format!(
            "proxy_write_ack = 1\nmigration_snapshot_max_memory = \"{memory}\"\n"
        ));
        bed.proxy_settings = "ha_hold = \"1m\"\nproxy_write_ack_timeout = \"20s\"\n".to_owned();
        let dashboard = bed.dashboard().await;
        let groups = vec![bed.replicated(2).await, bed.replicated(2).await];
        for (id, servers) in (1..).zip(&groups) {
            dashboard.fill_group(id, servers).await;
        }
        // A server that is busy with this would answer too late to be added to a group.
        let mut source = Client::connect(&groups[0][0].addr);
        let fill = "for n = 1, ARGV[1] do redis.call('SET', n, string.rep(n, 100)) end";
        assert_eq!(
            source.text(&["EVAL", fill, "0", &FILLER.to_string()]),
            "(nil)"
        );
        dashboard.give(0..=1023, 1).await;
        let sentinels = bed
            .sentinels(&neighbour("codis-sentinel"), &dashboard, 2)
            .await;
        let proxies = vec![bed.proxy().await, bed.proxy().await];
        for (_, admin, _) in &proxies {
            dashboard.put(&format!("proxy/create/X/{admin}")).await;
        }
        Self {
            dashboard,
            groups,
            sentinels,
            proxies,
            bed,
        }
    }

    fn has_moved(&self, slot: u64, group: usize) -> bool {
        let record = self
            .bed
            .record(&format!("/codis3/demo/slots/slot-{slot:04}"));
        let slot: SlotMapping = serde_json::from_str(&record.unwrap()).unwrap();
        slot.group_id as usize == group && slot.action.state == ActionState::Nothing
    }

    async fn reach(&self, moment: Moment, (from, to): (usize, usize)) {
        let mut masters = [from, to].map(|group| Client::connect(&self.groups[group - 1][0].addr));
        let mut is_reached = || match moment {
            Moment::Copy(keys) => size(&mut masters[1]) >= keys,
            Moment::Flip(slot) => self.has_moved(slot, to),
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

    async fn kill(&mut self, victim: Victim, (from, to): (usize, usize)) {
        match victim {
            Victim::None => {}
            Victim::Source | Victim::Target => {
                let group = if matches!(victim, Victim::Source) {
                    from
                } else {
                    to
                };
                let mut master = self.groups[group - 1].remove(0);
                master.process.kill();
                self.remove(group, &master).await;
            }
            Victim::Proxy => self.proxies[0].0.kill(),
            Victim::Dashboard => {
                self.dashboard.process.kill();
                self.dashboard = self
                    .bed
                    .dashboard_offline("127.0.0.1", self.dashboard.port, &[]);
                self.dashboard.online().await;
            }
            Victim::SentinelLeader => {
                let elected = self.next_leader();
                let mut master = self.groups[from - 1].remove(0);
                master.process.kill();
                self.sentinels[elected.recv().unwrap()].process.kill();
                self.remove(from, &master).await;
            }
        }
    }

    /// Removes a dead master after the failover: migrations to its group would wait for it.
    async fn remove(&self, group: usize, dead: &Redis) {
        let path = format!("group/del/X/{group}/{}", dead.addr);
        until("the dead server is removed", async || {
            self.dashboard.try_put(&path, "").await.status == 200
        })
        .await;
    }

    /// Returns a channel that receives the index of each sentinel that wins an election.
    fn next_leader(&self) -> std::sync::mpsc::Receiver<usize> {
        let (sender, elected) = std::sync::mpsc::sync_channel(self.sentinels.len());
        for (index, sentinel) in self.sentinels.iter().enumerate() {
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
    async fn settle(&self, (from, to): (usize, usize)) {
        until(
            "all slots have moved, and old keys are deleted",
            async || {
                let actions = self.bed.record("/codis3/demo/ha/slot-action");
                actions.is_some_and(|it| !it.contains("copies"))
                    && (0..1024).all(|slot| self.has_moved(slot, to))
            },
        )
        .await;
        self.until_size(from, 0).await;
    }

    async fn until_size(&self, group: usize, keys: u64) {
        for server in &self.groups[group - 1] {
            until(&format!("{} has {keys} keys", server.addr), async || {
                server.call(&["DBSIZE"]).await == Ok(redis::Value::Int(keys.cast_signed()))
            })
            .await;
        }
    }

    fn check_filler(&self) {
        let wrong = "for n = 1, ARGV[1] do \
                     if redis.call('GET', n) ~= string.rep(n, 100) then return n end end";
        for server in &self.groups[0] {
            let wrong =
                Client::connect(&server.addr).run(&["EVAL", wrong, "0", &FILLER.to_string()]);
            assert_eq!(wrong.text(), "(nil)", "a wrong key at {}", server.addr);
        }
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
    let mut product = Product::start(has_snapshots).await;
    let proxies = product.proxies.iter().map(|(_, _, data)| data.clone());
    let oracle = Oracle::start(&proxies.collect::<Vec<_>>(), seed);
    for way @ (_, to) in [(1, 2), (2, 1)] {
        let path = format!("slots/action/create-range/X/0/1023/{to}");
        product.dashboard.put(&path).await;
        if to == fatal {
            product.reach(moment, way).await;
            product.kill(victim, way).await;
        }
        product.settle(way).await;
    }
    let tally = oracle.stop();
    println!("{tally:?}");
    // Each client has one request in flight.
    assert!(tally.answers > 1000 && tally.failures.len() <= 4);
    assert!(tally.failures.iter().all(|it| victim.explains(it)));
    product
        .until_size(1, FILLER + tally.keys.unsigned_abs())
        .await;
    product.check_filler();
    let log = product.dashboard.process.log();
    assert_eq!(log.contains("from a snapshot"), has_snapshots);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn no_process_is_killed() {
    there_and_back(Victim::None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_source_is_killed() {
    there_and_back(Victim::Source).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_target_is_killed() {
    there_and_back(Victim::Target).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_dashboard_is_killed() {
    there_and_back(Victim::Dashboard).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn a_proxy_is_killed() {
    there_and_back(Victim::Proxy).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make kills"]
async fn the_leader_of_the_sentinels_is_killed() {
    there_and_back(Victim::SentinelLeader).await;
}
