//! A rolling upgrade from the last release and back, in the order of `docs/by-hand.md`, under
//! checked clients. `CODIS_RELEASED_BIN` is the directory with the release's programs.

mod masters;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use codis_bed::load::{Lane, Options, Workload, counters};
use codis_bed::process::{Probe, Process, Spec, free_port, local, neighbour};
use codis_bed::product::{Bed, until};
use codis_bed::{http, redis as bed_redis};
use codis_cluster::query;
use codis_core::api::Stats;
use codis_core::topology::Topology;
use masters::Watch;

const COUNTERS: u64 = 64;
const SENTINELS: [&str; 3] = ["sentinel-1", "sentinel-2", "sentinel-3"];

/// What the files say about the write mode, reads and `appendfsync`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    /// The values of the files that the last release has shipped.
    Shipped,
    /// Nothing, so the cluster gains the new defaults.
    Empty,
    /// Only `proxy_write_ack = 1`.
    OneReplica,
    /// Only `proxy_write_ack = "sync"`.
    Sync,
}

impl Files {
    /// Returns the lines of a dashboard, a proxy and a server.
    const fn lines(self) -> [&'static str; 3] {
        match self {
            Self::Shipped => [
                "proxy_write_ack = 0",
                "proxy_write_ack = 0\nha_read_lease = false\nproxy_read_ack = false",
                "appendfsync everysec",
            ],
            Self::Empty => ["", "", ""],
            Self::OneReplica => ["proxy_write_ack = 1", "", ""],
            Self::Sync => ["proxy_write_ack = \"sync\"", "", ""],
        }
    }
}

fn released() -> PathBuf {
    PathBuf::from(std::env::var_os("CODIS_RELEASED_BIN").expect("CODIS_RELEASED_BIN"))
}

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
    loads: Vec<Workload>,
    files: Files,
    /// Whether `"sync"` must be in force now. Going back does not end it.
    is_sync: bool,
    watch: Watch,
    bed: Bed,
}

impl Upgrade {
    async fn start(programs: &Path, files: Files) -> Self {
        let ports = SENTINELS.map(|_| free_port());
        let mut product = Self {
            daemons: BTreeMap::new(),
            loads: Vec::new(),
            files,
            is_sync: files == Files::Sync,
            watch: Watch::start(ports.map(local)),
            bed: Bed::new(),
        };
        product.bed.has_defaults = true;
        let ([of_dashboard, of_proxy, _], port) = (files.lines(), free_port());
        let spec = product.bed.dashboard_spec("127.0.0.1", port);
        let spec = spec.lines(of_dashboard);
        product.add("dashboard-1", port, spec, programs).await;
        for (name, port) in SENTINELS.into_iter().zip(ports) {
            let spec = product.bed.sentinel_spec(Path::new("codis-sentinel"), port);
            product.add(name, port, spec.keep_config(), programs).await;
        }
        for (group, first) in [(1, 0), (2, 512)] {
            product.add_group(group, programs).await;
            let range = format!("--beg={first} --end={} --gid={group}", first + 511);
            product
                .admin(&format!("--slots-assign {range} --confirm"))
                .await;
        }
        for port in ports {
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
                .lines(of_proxy)
                .arg(format!("--dashboard={}", product.daemons["dashboard-1"].1));
            product.add(name, port, spec, programs).await;
        }
        product
    }

    async fn add_group(&mut self, group: u32, programs: &Path) {
        self.admin(&format!("--create-group --gid={group}")).await;
        let sentinels = SENTINELS.map(|name| self.daemons[name].1.clone());
        let ports = [(); 3].map(|()| free_port());
        for port in ports {
            let (name, addr) = (format!("server-{}", local(port)), local(port).to_string());
            let dir = self.bed.path(&format!("server-{port}"));
            let spec = Spec::server_start("codis-server-start", &dir, &local(port))
                .state_dir(&dir.join("state"))
                .env("CODIS_SENTINELS", sentinels.join(","))
                .set("save", "\"\"")
                .set("appendonly", "yes")
                .sync_at_once()
                .lines(self.files.lines()[2]);
            self.add(&name, port, spec, programs).await;
            let is_open = async || bed_redis::call(&addr, &["PING"]).await.is_ok();
            until("the server is open", is_open).await;
            if port != ports[0] {
                let follow = ["REPLICAOF", "127.0.0.1", &ports[0].to_string()];
                bed_redis::call(&addr, &follow).await.unwrap();
            }
            self.admin(&format!("--group-add --gid={group} --addr={addr}"))
                .await;
        }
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
        self.watch.set_syncing(addr, false);
        if let Some(old) = process {
            assert!(old.stop().success(), "{name} ends");
        }
        let suffix = if kind == "server" { "-start" } else { "" };
        *spec = spec
            .clone()
            .program(programs.join(format!("codis-{kind}{suffix}")));
        let process = process.insert(spec.up().await);
        if kind == "proxy" {
            process.ready(&Probe::ping(&*addr)).await;
        }
        let has_default = self.files != Files::Shipped && programs != released();
        self.watch
            .set_syncing(addr, kind == "server" && has_default);
    }

    /// Kills a server, and returns what starts it again.
    fn kill(&mut self, addr: &str) -> Spec {
        let (process, _, spec) = self.daemons.get_mut(&format!("server-{addr}")).unwrap();
        *process = None;
        spec.clone()
    }

    async fn revive(&mut self, addr: &str, spec: &Spec) {
        self.daemons.get_mut(&format!("server-{addr}")).unwrap().0 = Some(spec.up().await);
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
        for name in SENTINELS {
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
        let spec = self.kill(&member);
        self.await_members(3).await;
        self.revive(&member, &spec).await;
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

    /// Kills a master, or switches over if the write mode would allow a loss.
    async fn fail_over(&mut self, group: usize) {
        if !self.is_sync && self.files != Files::OneReplica {
            return self.switch_over(group).await;
        }
        let old = self.server(group, 0).await;
        let spec = self.kill(&old);
        until("a failover", async || self.server(group, 0).await != old).await;
        self.revive(&old, &spec).await;
        self.settle().await;
    }

    async fn switch_over(&self, group: usize) {
        let replica = self.server(group, 1).await;
        self.admin(&format!("--promote-server --gid={group} --addr={replica}"))
            .await;
        until("a switchover", async || {
            self.server(group, 0).await == replica
        })
        .await;
        self.settle().await;
    }

    /// Restarts a daemon, which no client may notice.
    async fn replace(&mut self, name: &str, programs: &Path) {
        println!("restarting {name} from {}", programs.display());
        let before = self.errors();
        self.restart(name, programs).await;
        self.settle().await;
        // Without a socket unit, the clients of a proxy are refused while it restarts.
        assert!(
            name.starts_with("proxy") || self.errors() == before,
            "errors: {name}"
        );
    }

    /// Restarts the replicas, promotes one, and restarts the old master.
    async fn replace_servers(&mut self, group: usize, programs: &Path) {
        let master = self.server(group, 0).await;
        for place in [1, 2] {
            let replica = self.server(group, place).await;
            self.replace(&format!("server-{replica}"), programs).await;
        }
        self.switch_over(group).await;
        self.replace(&format!("server-{master}"), programs).await;
    }

    /// Restarts everything from `programs`, with failovers and migrations between the steps.
    async fn roll(&mut self, programs: &Path) {
        for name in [
            "sentinel-1",
            "sentinel-2",
            "sentinel-3",
            "dashboard-1",
            "proxy-1",
            "proxy-2",
        ] {
            if name == "dashboard-1" {
                self.replace_servers(1, programs).await;
                self.replace_servers(2, programs).await;
            }
            self.replace(name, programs).await;
            // With the old sentinels in the majority, in the minority, and with only proxies left.
            if self.is_sync && ["sentinel-1", "sentinel-2", "dashboard-1"].contains(&name) {
                self.fail_over(2).await;
                self.rejoin(1).await;
            }
            match name {
                "sentinel-1" => self.fail_over(1).await,
                "sentinel-2" => self.move_slots(2).await,
                "sentinel-3" => self.switch_over(2).await,
                "dashboard-1" | "proxy-2" => self.move_slots(1).await,
                _ => {
                    self.move_slots(2).await;
                    self.fail_over(2).await;
                }
            }
        }
    }

    /// The cluster must have the new defaults, unless its files have other values.
    async fn check_defaults(&mut self) {
        self.is_sync = matches!(self.files, Files::Empty | Files::Sync);
        self.await_members(if self.is_sync { 4 } else { 0 }).await;
        self.fail_over(1).await;
        for group in [1, 2] {
            let master = self.server(group, 0).await.parse().unwrap();
            let syncs = masters::syncs(&master).await;
            assert_eq!(syncs, Some(self.files != Files::Shipped), "{master}");
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn a_rolling_upgrade_loses_no_write() {
    upgrade(Files::OneReplica).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn in_sync_sets_work_throughout_a_rolling_upgrade() {
    upgrade(Files::Sync).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn the_old_shipped_settings_stay_in_force() {
    upgrade(Files::Shipped).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn a_cluster_without_settings_gains_the_defaults() {
    upgrade(Files::Empty).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-long PARTS=upgrade"]
async fn a_sentinel_port_names_an_older_proxy_while_that_runs() {
    let mut product = Upgrade::start(&released(), Files::Sync).await;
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

async fn upgrade(files: Files) {
    let mut product = Upgrade::start(&released(), files).await;
    product.settle().await;
    for name in ["proxy-1", "proxy-2"] {
        product.loads.push(load(&product.daemons[name].1));
    }
    product.settle().await;
    product
        .roll(&neighbour("codis-proxy").with_file_name(""))
        .await;
    product.check_defaults().await;
    if product.is_sync {
        // `docs/upgrade.md` requires this, because the older sentinels do not restore it.
        product.admin("server set appendfsync always").await;
    }
    product.roll(&released()).await;
    for load in product.loads.drain(..) {
        assert_eq!(counters::wrong_replies(&load.stop().unwrap()), [""; 0]);
    }
    assert_eq!(product.watch.gaps(), [""; 0]);
}
