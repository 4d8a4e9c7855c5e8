//! A rolling upgrade from the last release, in the order of `docs/by-hand.md`, under checked
//! clients. `CODIS_RELEASED_BIN` is the directory with the release's programs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use codis_bed::load::{Lane, Options, Workload, counters};
use codis_bed::process::{Probe, Process, Spec, free_port, neighbour};
use codis_bed::product::{Bed, Redis, until};
use codis_bed::{http, redis as bed_redis};
use codis_cluster::query;
use codis_core::api::Stats;
use codis_core::topology::Topology;

const COUNTERS: u64 = 64;

/// Starts a client that increments counters, with a new connection for each request.
fn load(proxy: &str) -> Workload {
    let keys = (0..COUNTERS).map(|number| format!("{proxy}:{number}"));
    let lane = Lane::counters(proxy.parse().unwrap(), 0, keys.collect());
    let options = Options {
        pause: Duration::from_millis(5),
        patience: Duration::from_secs(10),
        reconnects: true,
    };
    Workload::start([lane], options).unwrap()
}

/// Two groups of three servers, three sentinels, a dashboard and two proxies.
struct Upgrade {
    /// By name: the process, its address for clients, and its settings.
    daemons: BTreeMap<String, (Option<Process>, String, Spec)>,
    servers: Vec<Redis>,
    loads: Vec<Workload>,
    /// Whether `proxy_write_ack` is `"sync"`, or else 1.
    is_sync: bool,
    bed: Bed,
}

impl Upgrade {
    async fn start(programs: &Path, is_sync: bool) -> Self {
        let mut product = Self {
            daemons: BTreeMap::new(),
            servers: Vec::new(),
            loads: Vec::new(),
            is_sync,
            bed: Bed::new(),
        };
        let port = free_port();
        let spec = product.bed.dashboard_spec("127.0.0.1", port);
        let spec = match is_sync {
            true => spec.set("proxy_write_ack", "sync"),
            false => spec.set_number("proxy_write_ack", 1),
        };
        product.add("dashboard-1", port, spec, programs).await;
        for (group, first) in [(1, 0), (2, 512)] {
            product
                .admin(&format!("--create-group --gid={group}"))
                .await;
            for server in product.bed.replicated(2).await {
                let add = format!("--group-add --gid={group} --addr={}", server.addr);
                product.admin(&add).await;
                product.servers.push(server);
            }
            let range = format!("--beg={first} --end={} --gid={group}", first + 511);
            product
                .admin(&format!("--slots-assign {range} --confirm"))
                .await;
        }
        for name in ["sentinel-1", "sentinel-2", "sentinel-3"] {
            let port = free_port();
            let spec = product.bed.sentinel_spec(Path::new("codis-sentinel"), port);
            product.add(name, port, spec.keep_config(), programs).await;
            product
                .admin(&format!("--sentinel-add --addr=127.0.0.1:{port}"))
                .await;
        }
        for name in ["proxy-1", "proxy-2"] {
            let (port, admin) = (free_port(), free_port());
            let spec = product
                .bed
                .proxy_spec(admin, port)
                .set("ha_cache", "proxy.routes")
                .arg(format!("--dashboard={}", product.daemons["dashboard-1"].1));
            product.add(name, port, spec, programs).await;
        }
        product
    }

    async fn add(&mut self, name: &str, port: u16, spec: Spec, programs: &Path) {
        let addr = format!("127.0.0.1:{port}");
        self.daemons.insert(name.to_owned(), (None, addr, spec));
        self.restart(name, programs).await;
    }

    /// Stops a daemon as its unit does, and starts it from `programs` on the same files.
    async fn restart(&mut self, name: &str, programs: &Path) {
        let (kind, _) = name.split_once('-').unwrap();
        let (process, addr, spec) = self.daemons.get_mut(name).unwrap();
        if let Some(old) = process {
            assert!(old.stop().success(), "{name} ends");
        }
        let spec = spec.clone().program(programs.join(format!("codis-{kind}")));
        let process = process.insert(spec.up().await);
        if kind == "proxy" {
            process.ready(&Probe::ping(addr)).await;
        }
    }

    /// Repeats a command until it succeeds.
    async fn admin(&self, flags: &str) {
        until(flags, async || {
            let mut command = Command::new(neighbour("codis-admin"));
            command.arg(format!("--dashboard={}", self.daemons["dashboard-1"].1));
            let done = command.args(flags.split(' ')).output().unwrap();
            eprint!("{}", String::from_utf8_lossy(&done.stderr));
            done.status.success()
        })
        .await;
    }

    async fn stats(&self) -> Stats {
        let answer = http::call(&self.daemons["dashboard-1"].1, "GET", "/topom/stats", "").await;
        Stats::decode(answer.unwrap().body.as_bytes()).unwrap()
    }

    async fn server(&self, group: usize, place: usize) -> String {
        self.stats().await.group.models[group - 1].servers[place]
            .addr
            .clone()
    }

    /// Waits until replicas and sentinels are in sync, and each counter was written again.
    async fn settle(&self) {
        for (group, place) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
            until("a replica is in sync", async || {
                let addr = self.server(group, place).await;
                bed_redis::info(&addr, "master_link_status")
                    .await
                    .as_deref()
                    == Some("up")
            })
            .await;
        }
        for (name, (_, addr, _)) in self
            .daemons
            .iter()
            .filter(|it| it.0.starts_with("sentinel"))
        {
            for master in ["master0", "master1"] {
                until(&format!("{name} knows all others"), async || {
                    let seen = bed_redis::info(addr, master).await.unwrap_or_default();
                    seen.contains("status=ok") && seen.contains("slaves=2,sentinels=3")
                })
                .await;
            }
        }
        if self.is_sync {
            self.await_members(4).await;
        }
        for load in &self.loads {
            let goal = load.counts()[0] + 2 * COUNTERS;
            let writes = async || load.counts()[0] >= goal;
            until("each proxy accepts writes", writes).await;
        }
    }

    /// Waits until each sentinel has this many members in the in-sync sets of both groups together.
    async fn await_members(&self, count: usize) {
        let size = |it: &Topology| it.in_sync.as_ref().map_or(0, Vec::len);
        for name in ["sentinel-1", "sentinel-2", "sentinel-3"] {
            let addr = self.daemons[name].1.parse().unwrap();
            until(&format!("{name} has {count} members"), async || {
                let records = query::topology(&addr).await.unwrap_or_default();
                records.iter().map(size).sum::<usize>() == count
            })
            .await;
        }
    }

    /// A member crashes, leaves its set, and joins it again.
    async fn rejoin(&mut self, group: usize) {
        let (before, member) = (self.errors(), self.server(group, 1).await);
        let at = self
            .servers
            .iter()
            .position(|it| it.addr == member)
            .unwrap();
        self.servers[at].process.kill();
        self.await_members(3).await;
        self.bed.redis_again(&mut self.servers[at]).await;
        self.settle().await;
        assert_eq!(self.errors(), before, "errors during a rejoin");
    }

    fn errors(&self) -> u64 {
        self.loads.iter().map(Workload::errors).sum()
    }

    async fn move_slots(&self, group: u32) {
        let before = self.errors();
        let range = format!("--beg=0 --end=255 --gid={group}");
        self.admin(&format!("--slot-action --create-range {range}"))
            .await;
        until("the slots have moved", async || {
            let slots = self.stats().await.slots;
            slots[..256].iter().all(|slot| slot.group_id == group)
        })
        .await;
        self.settle().await;
        assert_eq!(self.errors(), before, "errors during a move");
    }

    async fn fail_over(&mut self, group: usize) {
        let old = self.server(group, 0).await;
        let at = self.servers.iter().position(|it| it.addr == old).unwrap();
        self.servers[at].process.kill();
        until("a failover", async || self.server(group, 0).await != old).await;
        self.bed.redis_again(&mut self.servers[at]).await;
        self.settle().await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn a_rolling_upgrade_loses_no_write() {
    upgrade(false).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn in_sync_sets_work_throughout_a_rolling_upgrade() {
    upgrade(true).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn a_sentinel_port_names_an_older_proxy_while_that_runs() {
    let old = PathBuf::from(std::env::var_os("CODIS_RELEASED_BIN").expect("CODIS_RELEASED_BIN"));
    let mut product = Upgrade::start(&old, true).await;
    let port = format!("127.0.0.1:{}", free_port());
    let spec = &mut product.daemons.get_mut("proxy-1").unwrap().2;
    *spec = spec.clone().set("proxy_sentinel_addr", &port);
    let new = neighbour("codis-proxy").with_file_name("");
    for name in ["dashboard-1", "proxy-1"] {
        product.restart(name, &new).await;
    }
    let older = product.daemons["proxy-2"].1.clone();
    let is_named = async || {
        let named = bed_redis::info(&port, "named_proxies").await;
        named.map(|it| it.split(',').any(|addr| addr == older))
    };
    until("it is named", async || is_named().await == Some(true)).await;
    product.daemons.get_mut("proxy-2").unwrap().0 = None;
    until("it is not named", async || is_named().await == Some(false)).await;
}

async fn upgrade(is_sync: bool) {
    let old = PathBuf::from(std::env::var_os("CODIS_RELEASED_BIN").expect("CODIS_RELEASED_BIN"));
    let new = neighbour("codis-proxy").with_file_name("");
    let mut product = Upgrade::start(&old, is_sync).await;
    product.settle().await;
    for name in ["proxy-1", "proxy-2"] {
        product.loads.push(load(&product.daemons[name].1));
    }
    product.settle().await;
    for name in [
        "sentinel-1",
        "sentinel-2",
        "sentinel-3",
        "dashboard-1",
        "proxy-1",
        "proxy-2",
    ] {
        println!("upgrading {name}");
        let before = product.errors();
        product.restart(name, &new).await;
        product.settle().await;
        // Without a socket unit, the clients of a proxy are refused while it restarts.
        assert!(
            name.starts_with("proxy") || product.errors() == before,
            "errors: {name}"
        );
        // With the old sentinels in the majority, in the minority, and with only old proxies left.
        if is_sync && ["sentinel-1", "sentinel-2", "dashboard-1"].contains(&name) {
            product.fail_over(2).await;
            product.rejoin(1).await;
        }
        match name {
            "sentinel-1" => product.fail_over(1).await,
            "sentinel-2" => product.move_slots(2).await,
            "sentinel-3" => {
                let replica = product.server(2, 1).await;
                product
                    .admin(&format!("--promote-server --gid=2 --addr={replica}"))
                    .await;
                product.settle().await;
            }
            "dashboard-1" | "proxy-2" => product.move_slots(1).await,
            _ => {
                product.move_slots(2).await;
                product.fail_over(2).await;
            }
        }
    }
    for load in product.loads.drain(..) {
        assert_eq!(counters::wrong_replies(&load.stop().unwrap()), [""; 0]);
    }
}
