//! One group whose masters are replaced by each decider in turn: an operator, our sentinels, stock
//! ones, codis-ha. After each change of who decides, the master is killed, and a client that
//! writes through the proxy continues within seconds.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::process::{Process, free_port, local, neighbour};
use codis_bed::product::{Bed, Redis};
use codis_bed::{http, redis as bed_redis, wait};
use codis_core::api::Stats;

const DOWN_AFTER: Duration = Duration::from_secs(2);
/// How long clients may wait for a new master: the time until it counts as down, an election, and
/// what a busy machine adds. Stock sentinels ask once a second and wait at random; codis-ha looks
/// once a second and wants three failed polls.
const FOLLOWED_MAX: Duration = Duration::from_secs(45);

struct Cluster {
    servers: Vec<Redis>,
    admin: String,
    proxy: String,
    /// The dashboard, the proxy, and codis-ha while it decides.
    running: Vec<Process>,
    bed: Bed,
}

fn port(addr: &str) -> &str {
    addr.rsplit(':').next().unwrap()
}

impl Cluster {
    async fn start() -> Self {
        let bed = Bed::new();
        let [admin, proxy, proxy_admin] = [free_port(), free_port(), free_port()];
        let dashboard = bed
            .dashboard_spec("127.0.0.1", admin)
            .set_duration("sentinel_down_after", DOWN_AFTER)
            .set("sentinel_failover_timeout", "10s");
        let running = vec![
            dashboard.up().await,
            bed.proxy_spec(proxy_admin, proxy).up().await,
        ];
        let mut cluster = Self {
            servers: Vec::new(),
            admin: local(admin).to_string(),
            proxy: local(proxy).to_string(),
            running,
            bed,
        };
        cluster.fill(&local(proxy_admin).to_string()).await;
        cluster
    }

    /// One group of three servers that owns all slots.
    async fn fill(&mut self, proxy_admin: &str) {
        self.admin(&["--create-group", "--gid=1"]);
        for _ in 0..3 {
            // Without a config file, a server restarts as a master.
            let spec = self.bed.redis_spec(free_port()).without_file();
            let spec = spec.unset("save").set("appendonly", "yes").sync_at_once();
            let server = Redis::up(&spec).await;
            let addr = &server.addr;
            self.admin(&["--group-add", "--gid=1", &format!("--addr={addr}")]);
            if !self.servers.is_empty() {
                self.admin(&["--sync-action", "--create", &format!("--addr={addr}")]);
            }
            self.servers.push(server);
        }
        self.admin(&[
            "--slots-assign",
            "--beg=0",
            "--end=1023",
            "--gid=1",
            "--confirm",
        ]);
        self.admin(&["--create-proxy", &format!("--addr={proxy_admin}")]);
        self.all_follow().await;
    }

    fn run(&mut self, program: &str, flags: &[&str]) {
        let mut command = Command::new(neighbour(program));
        command.args(flags);
        let log = self.bed.path(&format!("{program}.log"));
        self.running.push(Process::start(command, &log));
    }

    /// A command that must succeed.
    fn admin(&self, flags: &[&str]) {
        let mut command = Command::new(neighbour("codis-admin"));
        command
            .arg(format!("--dashboard={}", self.admin))
            .args(flags);
        let done = command.output().unwrap();
        assert!(done.status.success(), "{flags:?}: {done:?}");
    }

    async fn stats(&self) -> Stats {
        let answer = http::call(&self.admin, "GET", "/topom/stats", "")
            .await
            .unwrap();
        Stats::decode(answer.body.as_bytes()).unwrap()
    }

    async fn master(&self) -> String {
        self.stats().await.group.models[0].servers[0].addr.clone()
    }

    /// Waits until every server but the master follows the master that is on record.
    async fn all_follow(&self) {
        wait::until("all servers follow the master", async || {
            let master = self.master().await;
            for server in self.servers.iter().filter(|server| server.addr != master) {
                let follows = bed_redis::info(&server.addr, "master_port").await;
                let link = bed_redis::info(&server.addr, "master_link_status").await;
                if follows.as_deref() != Some(port(&master)) || link.as_deref() != Some("up") {
                    return false;
                }
            }
            true
        })
        .await;
    }

    async fn writes(&self) -> bool {
        let written = bed_redis::call(&self.proxy, &["SET", "key", "value"]).await;
        written.is_ok()
    }

    /// Kills the master, waits until a client can write again, and restarts it.
    async fn survives(&mut self, who: &str) {
        let old = self.master().await;
        let index = self
            .servers
            .iter()
            .position(|server| server.addr == old)
            .unwrap();
        self.servers[index].process.kill();
        let begun = Instant::now();
        let what = format!("{who} replaced {old}, and the proxy follows");
        wait::until_within(FOLLOWED_MAX, &what, async || self.writes().await).await;
        println!("{who}: first write after {:?}", begun.elapsed());
        wait::until_within(FOLLOWED_MAX, "the dashboard follows", async || {
            self.master().await != old
        })
        .await;
        self.servers[index].process.restart().unwrap();
        self.all_follow().await;
    }

    /// Three sentinels that take over the failovers.
    async fn sentinels(&mut self, program: &Path) -> Vec<(String, Process)> {
        let mut sentinels = Vec::new();
        for _ in 0..3 {
            let Redis { addr, process } = self.bed.sentinel(program).await;
            self.admin(&["--sentinel-add", &format!("--addr={addr}")]);
            sentinels.push((addr, process));
        }
        self.admin(&["--sentinel-resync"]);
        for (addr, _) in &sentinels {
            wait::until("a sentinel has the whole picture", async || {
                let seen = bed_redis::info(addr, "master0").await.unwrap_or_default();
                seen.contains("status=ok") && seen.contains("slaves=2,sentinels=3")
            })
            .await;
        }
        sentinels
    }

    fn dismiss(&self, sentinels: Vec<(String, Process)>) {
        for (addr, process) in sentinels {
            self.admin(&["--sentinel-del", &format!("--addr={addr}"), "--force"]);
            drop(process);
        }
    }

    async fn promotes_by_hand(&self) {
        let master = self.master().await;
        let other = self
            .servers
            .iter()
            .find(|server| server.addr != master)
            .unwrap();
        let addr = format!("--addr={}", other.addr);
        self.admin(&["--promote-server", "--gid=1", &addr]);
        assert_eq!(self.master().await, other.addr);
        self.all_follow().await;
        wait::until("the proxy follows", async || self.writes().await).await;
    }
}

#[tokio::test]
async fn every_successor_is_followed_whoever_chose_it() {
    let mut cluster = Cluster::start().await;
    cluster.promotes_by_hand().await;
    let ours = cluster.sentinels(&neighbour("codis-sentinel")).await;
    cluster.survives("our sentinels, after an operator").await;
    cluster.dismiss(ours);

    let stock = cluster.sentinels(Path::new("redis-sentinel")).await;
    cluster.survives("stock sentinels, after ours").await;
    cluster.dismiss(stock);

    cluster.promotes_by_hand().await;
    let dashboard = format!("--dashboard={}", cluster.admin);
    cluster.run("codis-ha", &[&dashboard, "--interval=1"]);
    cluster.survives("codis-ha, after stock sentinels").await;
    let _ended = cluster.running.pop();

    let _stock = cluster.sentinels(Path::new("redis-sentinel")).await;
    cluster
        .survives("fresh stock sentinels, after codis-ha")
        .await;
}
