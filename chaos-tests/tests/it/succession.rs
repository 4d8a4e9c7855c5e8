//! One group whose masters are replaced by each decider in turn: an operator, our sentinels, stock
//! ones, codis-ha. After each change of who decides, the master is killed, and a client that
//! writes through the proxy continues within seconds.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::process::{Process, free_port, neighbour};
use codis_bed::product::{Product, Redis};
use codis_bed::{redis as bed_redis, wait};

const DOWN_AFTER: Duration = Duration::from_secs(2);
/// How long clients may wait for a new master: the time until it counts as down, an election, and
/// what a busy machine adds. Stock sentinels ask once a second and wait at random; codis-ha looks
/// once a second and wants three failed polls.
const FOLLOWED_MAX: Duration = Duration::from_secs(45);

struct Succession {
    /// The codis-ha, while it decides.
    watcher: Option<Process>,
    servers: Vec<Redis>,
    product: Product,
}

fn port(addr: &str) -> &str {
    addr.rsplit(':').next().unwrap()
}

impl Succession {
    /// Starts a proxy, and one group of three servers that owns all slots.
    async fn start() -> Self {
        let down_after = format!("sentinel_down_after = \"{}s\"", DOWN_AFTER.as_secs());
        let builder = Product::groups(&[])
            .without_sentinels()
            .slots(&[])
            .settings(&down_after);
        let product = builder.proxies(1).start().await;
        let (mut servers, board) = (Vec::new(), &product.board);
        for _ in 0..3 {
            // Without a config file, a server restarts as a master.
            let spec = product.bed.redis_spec(free_port()).without_file();
            let spec = spec.unset("save").set("appendonly", "yes").sync_at_once();
            servers.push(Redis::up(&spec).await);
        }
        board.fill_group(1, &servers).await;
        for Redis { addr, .. } in &servers[1..] {
            board.put(&format!("group/action/create/X/{addr}")).await;
        }
        board.give(0..=1023, 1).await;
        let succession = Self {
            watcher: None,
            servers,
            product,
        };
        succession.all_follow().await;
        succession
    }

    fn start_watcher(&mut self) {
        let mut command = Command::new(neighbour("codis-ha"));
        let dashboard = format!("--dashboard={}", self.product.board.addr);
        command.args([&dashboard, "--interval=1"]);
        self.watcher = Some(Process::start(command, &self.product.bed.path("ha.log")));
    }

    /// A command that must succeed.
    fn admin(&self, flags: &[&str]) {
        let mut command = Command::new(neighbour("codis-admin"));
        command
            .arg(format!("--dashboard={}", self.product.board.addr))
            .args(flags);
        let done = command.output().unwrap();
        assert!(done.status.success(), "{flags:?}: {done:?}");
    }

    async fn master(&self) -> String {
        self.product.board.order(1).await.remove(0)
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
        let written = bed_redis::call(self.product.data(), &["SET", "key", "value"]).await;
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
            let Redis { addr, process } = self.product.bed.sentinel(program).await;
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

#[codis_bed::test]
async fn every_successor_is_followed_whoever_chose_it() {
    let mut cluster = Succession::start().await;
    cluster.promotes_by_hand().await;
    let ours = cluster.sentinels(&neighbour("codis-sentinel")).await;
    cluster.survives("our sentinels, after an operator").await;
    cluster.dismiss(ours);

    let stock = cluster.sentinels(Path::new("redis-sentinel")).await;
    cluster.survives("stock sentinels, after ours").await;
    cluster.dismiss(stock);

    cluster.promotes_by_hand().await;
    cluster.start_watcher();
    cluster.survives("codis-ha, after stock sentinels").await;
    drop(cluster.watcher.take());

    let _stock = cluster.sentinels(Path::new("redis-sentinel")).await;
    cluster
        .survives("fresh stock sentinels, after codis-ha")
        .await;
}
