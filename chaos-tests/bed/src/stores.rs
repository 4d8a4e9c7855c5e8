//! Real coordinators: etcd and ZooKeeper of Debian, one process for each test that wants one.
//!
//! Servers listen on a loopback address that is this process's own, on ports that no package uses.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use crate::need;
use crate::process::{Process, Signal};
use tempfile::TempDir;

/// How long a server may take to start on a busy machine.
pub(crate) const START_MAX: Duration = Duration::from_secs(60);
/// The session times that ZooKeeper accepts are 2 to 20 of these.
pub(crate) const TICK_MILLIS: u32 = 250;
const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";
const LOG_JAR: &str = "/usr/share/java/slf4j-simple.jar";

/// An address for servers of this process, the same each time.
pub(crate) fn host() -> String {
    let pid = std::process::id();
    let [_, high, middle, low] = pid.to_be_bytes();
    format!("127.{}.{middle}.{low}", 70 + high % 100)
}

pub(crate) fn next_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(12_001);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// A kind of coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Etcd,
    ZooKeeper,
}

/// A running server, killed when this is dropped.
pub struct Store {
    kind: Kind,
    host: String,
    port: u16,
    peer_port: u16,
    /// More arguments of etcd.
    args: Vec<String>,
    scheme: &'static str,
    process: Option<Process>,
    dir: TempDir,
}

impl Store {
    pub fn start(kind: Kind) -> Self {
        Self::start_with(kind, "http", &[])
    }

    /// A server with more arguments; `scheme` is `https` when they make etcd ask for TLS.
    pub fn start_with(kind: Kind, scheme: &'static str, args: &[String]) -> Self {
        let mut store = Self::planned(kind);
        (store.scheme, store.args) = (scheme, args.to_vec());
        store.restart();
        store
    }

    /// A server that has its addresses and does not run: see [`Store::join`].
    pub fn planned(kind: Kind) -> Self {
        Self {
            kind,
            host: host(),
            port: next_port(),
            peer_port: next_port(),
            args: Vec::new(),
            scheme: "http",
            process: None,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Where other servers of an etcd cluster find this one.
    pub fn peer_url(&self) -> String {
        format!("http://{}:{}", self.host, self.peer_port)
    }

    /// Starts a planned server of etcd as the second one of the cluster of `first`, which already
    /// lists it as a member.
    pub fn join(&mut self, first: &Self) {
        let both = format!("t={},second={}", first.peer_url(), self.peer_url());
        self.args = vec![
            "--name=second".to_owned(),
            format!("--initial-cluster={both}"),
            "--initial-cluster-state=existing".to_owned(),
        ];
        self.restart();
    }

    /// The address that servers of this process have.
    pub fn host() -> String {
        host()
    }

    /// `host:port`.
    pub fn addr(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The name of the setting `coordinator_name`.
    pub fn name(&self) -> &'static str {
        match self.kind {
            Kind::Etcd => "etcd",
            Kind::ZooKeeper => "zookeeper",
        }
    }

    /// Kills the server as `kill -9` does; its data stays.
    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn signal(&self, signal: Signal) {
        self.process.as_ref().unwrap().signal(signal);
    }

    /// Restarts the server with the same address and data.
    pub fn restart(&mut self) {
        self.kill();
        let mut command = match self.kind {
            Kind::Etcd => self.etcd(),
            Kind::ZooKeeper => self.zookeeper(),
        };
        command.current_dir(self.dir.path());
        let mut process = Process::start(command, &self.dir.path().join("log"));
        let deadline = Instant::now() + START_MAX;
        while !self.is_serving() {
            let is_starting = process.status().is_none() && Instant::now() <= deadline;
            assert!(is_starting, "{:?} does not start", self.kind);
            std::thread::sleep(Duration::from_millis(20));
        }
        self.process = Some(process);
    }

    /// ZooKeeper listens before it serves; its command `srvr` shows the difference.
    fn is_serving(&self) -> bool {
        match self.kind {
            Kind::Etcd => TcpStream::connect(self.addr()).is_ok(),
            Kind::ZooKeeper => zookeeper_mode(&self.addr()).is_some(),
        }
    }

    fn etcd(&self) -> Command {
        let client = format!("{}://{}", self.scheme, self.addr());
        let peer = self.peer_url();
        let mut command = Command::new("etcd");
        command
            .args([
                "--name=t",
                "--data-dir=data",
                "--log-level=warn",
                "--logger=zap",
            ])
            .arg(format!("--listen-client-urls={client}"))
            .arg(format!("--advertise-client-urls={client}"))
            .arg(format!("--listen-peer-urls={peer}"))
            .arg(format!("--initial-advertise-peer-urls={peer}"))
            .arg(format!("--initial-cluster=t={peer}"))
            .args(&self.args)
            // Debian starts its own with settings from the environment.
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command
    }

    fn zookeeper(&self) -> Command {
        let settings = format!(
            "tickTime={TICK_MILLIS}\ndataDir=data\nclientPort={}\nclientPortAddress={}\n\
             admin.enableServer=false\nforceSync=no\n",
            self.port, self.host
        );
        std::fs::write(self.dir.path().join("zoo.cfg"), settings).unwrap();
        java("org.apache.zookeeper.server.ZooKeeperServerMain")
    }
}

/// A program of ZooKeeper with the settings in `zoo.cfg`.
pub(crate) fn java(main: &str) -> Command {
    need::file(ZOOKEEPER_JAR);
    need::file(LOG_JAR);
    let mut command = Command::new("java");
    command
        .args(["-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
        .args(["-cp", &format!("{ZOOKEEPER_JAR}:{LOG_JAR}")])
        .args([main, "zoo.cfg"]);
    command
}

/// Whether the server at `addr` is `standalone`, `leader` or `follower`; `None` if it does not
/// serve.
pub(crate) fn zookeeper_mode(addr: &str) -> Option<String> {
    let mut stream = TcpStream::connect(addr).ok()?;
    // A server that is still starting may accept the command and never reply.
    let limit = Some(Duration::from_secs(1));
    stream.set_read_timeout(limit).unwrap();
    let mut reply = String::new();
    stream.write_all(b"srvr").ok()?;
    stream.read_to_string(&mut reply).ok()?;
    let mode = reply.lines().find_map(|line| line.strip_prefix("Mode: "))?;
    Some(mode.trim().to_owned())
}
