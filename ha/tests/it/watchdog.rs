//! The watchdog of servers behind twemproxy, with a real ZooKeeper.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use codis_bed::need;
use codis_bed::process::{Process, Signal, free_port};
use codis_bed::product;
use codis_bed::stores::{Kind, Store};
use redis::Value;
use zookeeper_client::Client;

use crate::bed::{Redis, until};

const SET: &str = "/redis/cluster/icd/redis-0000";
/// Longer than a session: what has not happened by then does not happen.
const SESSION_OVER: Duration = Duration::from_secs(3);

/// A set in ZooKeeper, and the directory from which its watchdogs are started.
struct ServerSet {
    files: product::Bed,
    store: Store,
}

impl ServerSet {
    fn new() -> Self {
        let (files, store) = (product::Bed::new(), Store::start(Kind::ZooKeeper));
        let settings = format!(
            "# zookeeper servers\nzkServersList = {}\nlogLevel = DEBUG\n\
             logFile = ./zoo-watchdog.log\nserverDownAfter = 1s\nsessionTimeout = 1s\n",
            store.addr()
        );
        std::fs::write(files.path("zoo-watchdog.conf"), settings).unwrap();
        Self { files, store }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.files.path(name)
    }

    async fn redis(&self, lines: &str) -> Redis {
        let spec = self.files.redis_spec(free_port());
        Redis::up(&spec.sync_at_once().lines(lines)).await
    }

    /// A master with a key, and a replica that has it.
    async fn pair(&self) -> [Redis; 2] {
        let master = self.redis("").await;
        let replica = self
            .redis(&format!("replicaof 127.0.0.1 {}\n", master.port()))
            .await;
        master.call(&["SET", "k", "v"]).await.unwrap();
        until("the replica has the key", async || has_key(&replica).await).await;
        [master, replica]
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-ha"));
        command.current_dir(self.path(""));
        command.args(["-f", "zoo-watchdog.conf"]);
        command
    }

    /// A watchdog that ends with the test. All of a set write into one log.
    fn watchdog(&self, server: &Redis) -> Process {
        let mut command = self.command();
        command.args(["-c", &server.addr, SET]);
        Process::start(command, &self.path("stderr"))
    }

    fn log(&self) -> String {
        let files = std::fs::read_dir(self.path("")).unwrap().flatten();
        let is_log = |name: &str| name.starts_with("zoo-watchdog.log.");
        let logs = files.filter(|file| is_log(file.file_name().to_str().unwrap()));
        logs.map(|file| std::fs::read_to_string(file.path()).unwrap())
            .collect()
    }

    /// The names below the set, in the order in which clients take them.
    async fn names(&self) -> Vec<String> {
        let client = Client::connect(&self.store.addr()).await.unwrap();
        let mut names = client.list_children(SET).await.unwrap_or_default();
        names.sort_by_key(|name| name.rsplit_once('-').unwrap().1.to_owned());
        names
    }

    /// Waits until clients find these servers, and the first one leads the others.
    async fn settles(&self, servers: &[&Redis]) {
        let wanted: Vec<&str> = servers.iter().map(|server| server.addr.as_str()).collect();
        until(&format!("the order is {wanted:?}"), async || {
            let names = self.names().await;
            let addrs = names.iter().map(|name| name.rsplit_once('-').unwrap().0);
            addrs.eq(wanted.iter().copied())
        })
        .await;
        until("the first leads the others", async || {
            let mut is_settled = servers[0].info("role").await.as_deref() == Some("master");
            for replica in &servers[1..] {
                is_settled &= replica.follows(servers[0]).await;
            }
            is_settled
        })
        .await;
    }
}

impl Drop for ServerSet {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("---- watchdogs\n{}", self.log());
        }
    }
}

async fn has_key(server: &Redis) -> bool {
    let found = server.call(&["GET", "k"]).await;
    found.is_ok_and(|value| value == Value::BulkString(b"v".to_vec()))
}

/// The processes that were started in `dir` and run in the background.
fn daemons(dir: &Path) -> Vec<u32> {
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let number = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_ours = |pid: &u32| {
        let program = std::fs::read_link(format!("/proc/{pid}/exe"));
        let program = program.unwrap_or_default();
        std::fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == dir)
            && program.ends_with("codis-ha")
    };
    number.filter(is_ours).collect()
}

/// With the command line of twemproxy's watchdog, the program returns and continues as a daemon.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_old_command_line_starts_a_daemon() {
    let kill = need::program("kill");
    let bed = ServerSet::new();
    let server = bed.redis("").await;
    let status = bed.command().args(["-dc", &server.addr, SET]).status();
    assert!(status.unwrap().success());
    until("it is registered", async || {
        bed.names().await == [format!("{}-0000000000", server.addr)]
    })
    .await;
    let client = Client::connect(&bed.store.addr()).await.unwrap();
    let (data, _) = client.get_data(SET).await.unwrap();
    assert_eq!(data, br#"{"weight":"0-2047"}"#);
    let started = daemons(&bed.path(""));
    assert_eq!(started.len(), 1);
    let stopped = Command::new(kill).arg(started[0].to_string()).status();
    assert!(stopped.unwrap().success());
    until("its node and its process are gone", async || {
        bed.names().await.is_empty() && daemons(&bed.path("")).is_empty()
    })
    .await;
    let files = std::fs::read_dir(bed.path("")).unwrap().flatten();
    let is_log = |name: &str| name.starts_with("zoo-watchdog.log.");
    let logs = files.filter(|file| is_log(file.file_name().to_str().unwrap()));
    assert_eq!(logs.count(), 1);
}

/// The servers have the shipped users. The default user stays on for the test's own commands.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_rights_of_its_user_suffice_for_a_hand_over() {
    let bed = ServerSet::new();
    let users = include_str!("../../../conf/server-users.acl").lines();
    let users = users.filter(|line| !line.starts_with("user default "));
    let password = |line: &str| format!("{line} >of-{}\n", line.split(' ').nth(1).unwrap());
    let file = bed.path("users.acl");
    std::fs::write(&file, users.map(password).collect::<String>()).unwrap();
    let settings = format!(
        "aclfile {}\nmasteruser codis-replica\nmasterauth of-codis-replica\n",
        file.display()
    );
    let (first, second) = (bed.redis(&settings).await, bed.redis(&settings).await);
    let watchdog = |server: &Redis| {
        let mut command = bed.command();
        command.args(["-c", &server.addr, SET]);
        command.env("CODIS_PRODUCT_AUTH_USER", "codis-watchdog");
        command.env("CODIS_PRODUCT_AUTH_PASS", "of-codis-watchdog");
        Process::start(command, &bed.path("stderr"))
    };
    let mut of_first = watchdog(&first);
    bed.settles(&[&first]).await;
    let _of_second = watchdog(&second);
    bed.settles(&[&first, &second]).await;
    of_first.kill();
    bed.settles(&[&second]).await;
    until("it follows", async || first.follows(&second).await).await;
    for server in [&first, &second] {
        let log = server.call(&["ACL", "LOG"]).await.unwrap();
        assert_eq!(log, Value::Array(Vec::new()));
    }
    let clients = second.call(&["CLIENT", "LIST"]).await.unwrap();
    let clients: String = redis::from_redis_value(clients).unwrap();
    assert!(clients.contains("user=codis-watchdog"), "{clients}");
}

/// Everything that can end ends once, and comes back.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_next_server_leads_when_one_dies_and_the_old_one_follows() {
    let bed = ServerSet::new();
    let [mut first, second] = bed.pair().await;
    let client = Client::connect(&bed.store.addr()).await.unwrap();
    let mode = zookeeper_client::CreateMode::Persistent;
    let mode = mode.with_acls(zookeeper_client::Acls::anyone_all());
    client.mkdir("/redis/cluster/icd", &mode).await.unwrap();
    let weight = br#"{"weight":"2048-4095"}"#;
    client.create(SET, weight, &mode).await.unwrap();
    let mut of_first = bed.watchdog(&first);
    bed.settles(&[&first]).await;
    let mut of_second = bed.watchdog(&second);
    bed.settles(&[&first, &second]).await;
    assert_eq!(
        client.get_data(SET).await.unwrap().0,
        weight,
        "it is never overwritten"
    );

    first.process.kill();
    bed.settles(&[&second]).await;
    assert!(has_key(&second).await);
    // Empty, and with the settings of a master.
    first.process.restart().unwrap();
    bed.settles(&[&second, &first]).await;
    assert!(has_key(&first).await);

    // The watchdog of the master dies, its server lives: it hands over all that it has.
    of_second.kill();
    bed.settles(&[&first]).await;
    until("the old master follows", async || {
        second.follows(&first).await
    })
    .await;
    of_second = bed.watchdog(&second);
    bed.settles(&[&first, &second]).await;

    // The watchdog of the replica dies and comes back, then that of the master within its session.
    of_second.kill();
    bed.settles(&[&first]).await;
    let _of_second = bed.watchdog(&second);
    bed.settles(&[&first, &second]).await;
    of_first.kill();
    let _of_first = bed.watchdog(&first);
    tokio::time::sleep(SESSION_OVER).await;
    assert_eq!(
        first.info("role").await.as_deref(),
        Some("master"),
        "no failover without need"
    );
    assert!(has_key(&first).await && has_key(&second).await);
}

/// A supervisor starts the server again before anybody can say that it is dead.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_restarts_empty_does_not_empty_its_replica() {
    let bed = ServerSet::new();
    let [mut first, second] = bed.pair().await;
    let _of_first = bed.watchdog(&first);
    bed.settles(&[&first]).await;
    let _of_second = bed.watchdog(&second);
    bed.settles(&[&first, &second]).await;
    // The replica is recorded after it was seen in sync.
    says_in_log(&bed, "record written", 2).await;
    first.process.kill();
    first.process.restart().unwrap();
    bed.settles(&[&second, &first]).await;
    assert!(has_key(&second).await && has_key(&first).await);
}

/// The watchdog of the replica is started first: it leads, with all data.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_first_registered_server_leads_whatever_it_was() {
    let bed = ServerSet::new();
    let [master, replica] = bed.pair().await;
    let _of_replica = bed.watchdog(&replica);
    bed.settles(&[&replica]).await;
    let _of_master = bed.watchdog(&master);
    bed.settles(&[&replica, &master]).await;
    assert!(has_key(&replica).await && has_key(&master).await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn without_zookeeper_all_roles_stay() {
    let mut bed = ServerSet::new();
    let [first, second] = bed.pair().await;
    let of_first = bed.watchdog(&first);
    bed.settles(&[&first]).await;
    let _of_second = bed.watchdog(&second);
    bed.settles(&[&first, &second]).await;
    says_in_log(&bed, "record written", 2).await;
    bed.store.kill();
    says_in_log(&bed, "all servers keep their roles", 2).await;
    tokio::time::sleep(SESSION_OVER).await;
    assert_eq!(first.info("role").await.as_deref(), Some("master"));
    assert!(second.follows(&first).await);
    let registered = bed.log().matches("registered").count();
    bed.store.restart();
    // The nodes of the old sessions are there for a moment, and prove nothing.
    says_in_log(&bed, "registered", registered + 2).await;
    bed.settles(&[&first, &second]).await;
    // A hung watchdog loses its session, and finds another master when it resumes.
    of_first.signal(Signal::STOP);
    bed.settles(&[&second]).await;
    of_first.signal(Signal::CONT);
    bed.settles(&[&second, &first]).await;
}

async fn says_in_log(bed: &ServerSet, text: &str, times: usize) {
    until(&format!("the log has `{text}`"), async || {
        bed.log().matches(text).count() >= times
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn what_cannot_run_says_why() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("bad.conf"), "logLevel = DEBUG\n").unwrap();
    let cases: &[(&[&str], &str)] = &[
        (&["-dc", "h:1", SET], "zoo-watchdog.conf: no such file"),
        (
            &["-f", "bad.conf", "-dc", "h:1", SET],
            "zkServersList is missing",
        ),
        (&["-dc", "h", SET], "host:port"),
        (&["-dc", "h:1"], "ZNODE"),
        (&["-dc", "h:1", "redis/cluster"], "expected a path like"),
        (
            &["-c", "h:1", "--dashboard=h:2", SET],
            "cannot be used with",
        ),
        (&["-d", "--dashboard=h:2"], "-c <HOST:PORT>"),
    ];
    for (flags, told) in cases {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-ha"));
        let output = command
            .args(*flags)
            .current_dir(dir.path())
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{flags:?}: {stderr}");
        assert!(stderr.contains(told), "{flags:?}: {stderr}");
    }
}
