//! One group whose masters are replaced by everybody in turn: an operator, our sentinels, stock
//! ones, codis-ha. After each change of who decides, the master is killed, and a client that
//! writes through the proxy goes on within seconds.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::process::{Process, free_port, neighbour};
use codis_bed::{http, redis as bed_redis, wait};
use codis_core::api::Stats;
use tempfile::TempDir;

const PRODUCT: &str = "mixed";
const DOWN_AFTER: Duration = Duration::from_secs(2);
/// How long clients may wait for a new master: the time until it counts as down, an election, and
/// what a busy machine adds. Stock sentinels ask once a second and wait at random; codis-ha looks
/// once a second and wants three failed polls.
const FOLLOWED_MAX: Duration = Duration::from_secs(45);

struct Server {
    addr: String,
    process: Process,
}

struct Cluster {
    dir: TempDir,
    servers: Vec<Server>,
    admin: String,
    proxy: String,
    /// Dashboard, proxy and whoever decides now.
    running: Vec<Process>,
}

fn local() -> String {
    format!("127.0.0.1:{}", free_port())
}

fn port(addr: &str) -> &str {
    addr.rsplit(':').next().unwrap()
}

fn server(addr: &str, dir: &Path) -> Process {
    let folder = dir.join(port(addr));
    std::fs::create_dir_all(&folder).unwrap();
    let mut command = Command::new("redis-server");
    command.args([
        "--port",
        port(addr),
        "--bind",
        "127.0.0.1",
        "--appendonly",
        "yes",
    ]);
    command
        .args(["--repl-diskless-sync-delay", "0"])
        .current_dir(&folder);
    Process::start(command, &folder.join("log"))
}

impl Cluster {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (admin, proxy, proxy_admin) = (local(), local(), local());
        let settings = format!(
            "coordinator_name = \"filesystem\"\ncoordinator_addr = \"{}\"\n\
             product_name = \"{PRODUCT}\"\nadmin_addr = \"{admin}\"\n\
             sentinel_down_after = \"{}s\"\nsentinel_failover_timeout = \"10s\"\n",
            dir.path().join("records").display(),
            DOWN_AFTER.as_secs(),
        );
        std::fs::write(dir.path().join("dashboard.toml"), settings).unwrap();
        let settings = format!(
            "product_name = \"{PRODUCT}\"\nproxy_addr = \"{proxy}\"\n\
             admin_addr = \"{proxy_admin}\"\n"
        );
        std::fs::write(dir.path().join("proxy.toml"), settings).unwrap();
        let mut cluster = Self {
            dir,
            servers: Vec::new(),
            admin,
            proxy,
            running: Vec::new(),
        };
        cluster.run("codis-dashboard", &["-c", "dashboard.toml"]);
        cluster.run("codis-proxy", &["-c", "proxy.toml"]);
        wait::until("the dashboard leads", async || {
            let answer = http::call(&cluster.admin, "GET", "/ready", "").await;
            answer.is_ok_and(|answer| answer.status == 200)
        })
        .await;
        cluster.fill(&proxy_admin).await;
        cluster
    }

    /// One group of three servers that owns all slots.
    async fn fill(&mut self, proxy_admin: &str) {
        self.admin(&["--create-group", "--gid=1"]);
        for _ in 0..3 {
            let addr = local();
            let process = server(&addr, self.dir.path());
            wait::until("a server answers", async || {
                bed_redis::call(&addr, &["PING"]).await.is_ok()
            })
            .await;
            self.admin(&["--group-add", "--gid=1", &format!("--addr={addr}")]);
            if !self.servers.is_empty() {
                self.admin(&["--sync-action", "--create", &format!("--addr={addr}")]);
            }
            self.servers.push(Server { addr, process });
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
        command.args(flags).current_dir(self.dir.path());
        let log = self.dir.path().join(format!("{program}.log"));
        self.running.push(Process::start(command, &log));
    }

    /// A command that must succeed.
    fn admin(&self, flags: &[&str]) {
        assert_eq!(self.try_admin(flags), Ok(()), "{flags:?}");
    }

    fn try_admin(&self, flags: &[&str]) -> Result<(), String> {
        let mut command = Command::new(neighbour("codis-admin"));
        command
            .arg(format!("--dashboard={}", self.admin))
            .args(flags);
        let done = command.output().unwrap();
        let errors = String::from_utf8_lossy(&done.stderr).into_owned();
        done.status.success().then_some(()).ok_or(errors)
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

    /// Kills the master, waits until a client can write again, and starts it anew.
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
        self.servers[index].process = server(&old, self.dir.path());
        self.all_follow().await;
    }

    /// Three sentinels in place of whoever decided so far.
    async fn sentinels(&mut self, program: &Path) -> Vec<(String, Process)> {
        let mut sentinels = Vec::new();
        for _ in 0..3 {
            let addr = local();
            let folder = self.dir.path().join(port(&addr));
            std::fs::create_dir(&folder).unwrap();
            let settings = format!("port {}\nbind 127.0.0.1\nprotected-mode no\n", port(&addr));
            std::fs::write(folder.join("sentinel.conf"), settings).unwrap();
            let mut command = Command::new(program);
            command.arg("sentinel.conf").current_dir(&folder);
            let process = Process::start(command, &folder.join("log"));
            wait::until("a sentinel answers", async || {
                bed_redis::call(&addr, &["PING"]).await.is_ok()
            })
            .await;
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
        // The dashboard waits 0.7 s for the proxy. If the lock is late, nothing changes; if the new
        // master is late, the promotion stands and the proxy gets it without another call.
        wait::until("the dashboard promotes", async || {
            match self.try_admin(&["--promote-server", "--gid=1", &addr]) {
                Ok(()) => true,
                Err(error) if error.ends_with("] resync slots failed\n") => true,
                Err(error) if error.contains("try again when the proxy answers") => false,
                Err(error) => panic!("{error}"),
            }
        })
        .await;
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
