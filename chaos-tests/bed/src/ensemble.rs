//! Three servers of ZooKeeper that elect a leader, with links between them that a test may cut.

use std::fmt::Write as _;
use std::time::Instant;

use tempfile::TempDir;

use crate::process::Process;
use crate::stores::{START_MAX, TICK_MILLIS, host, java, next_port, zookeeper_mode};

/// How many servers there are.
pub const SERVERS: usize = 3;
/// How many ticks a server waits for a message from its leader: ten seconds, so that there is
/// time to inspect one that is cut off.
const PATIENCE_TICKS: u32 = 10_000 / TICK_MILLIS;

/// The servers, killed when this is dropped.
pub struct Ensemble {
    servers: Vec<Server>,
}

struct Server {
    host: String,
    client: u16,
    /// For its followers, and for votes.
    peers: [u16; 2],
    process: Option<Process>,
    dir: TempDir,
}

impl Ensemble {
    /// Servers that have their addresses and do not run yet.
    pub fn planned() -> Self {
        let server = |_| Server {
            host: host(),
            client: next_port(),
            peers: [next_port(), next_port()],
            process: None,
            dir: tempfile::tempdir().unwrap(),
        };
        Self {
            servers: (0..SERVERS).map(server).collect(),
        }
    }

    /// Where a server listens to others: to its followers, and to votes.
    pub fn peers(&self, server: usize) -> [String; 2] {
        let Server { host, peers, .. } = &self.servers[server];
        peers.map(|port| format!("{host}:{port}"))
    }

    /// `host:port` for clients of a server.
    pub fn addr(&self, server: usize) -> String {
        let Server { host, client, .. } = &self.servers[server];
        format!("{host}:{client}")
    }

    /// Starts all and waits until they serve. `route` returns the host and the two ports at which
    /// the first server finds the second one.
    pub fn start(&mut self, route: impl Fn(usize, usize) -> (String, [u16; 2])) {
        for from in 0..SERVERS {
            let mut settings = format!(
                "tickTime={TICK_MILLIS}\ninitLimit={PATIENCE_TICKS}\nsyncLimit={PATIENCE_TICKS}\n\
                 dataDir=data\nclientPort={}\nclientPortAddress={}\nadmin.enableServer=false\n\
                 forceSync=no\n",
                self.servers[from].client, self.servers[from].host
            );
            for to in 0..SERVERS {
                let own = || (self.servers[to].host.clone(), self.servers[to].peers);
                let (host, [peers, votes]) = if to == from { own() } else { route(from, to) };
                writeln!(settings, "server.{}={host}:{peers}:{votes}", to + 1).unwrap();
            }
            self.servers[from].start(from + 1, &settings);
        }
        let deadline = Instant::now() + START_MAX;
        while !(0..SERVERS).all(|server| zookeeper_mode(&self.addr(server)).is_some()) {
            assert!(Instant::now() < deadline, "ZooKeeper does not start");
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }

    /// The server that leads.
    pub fn leader(&self) -> usize {
        let leads = |server: &usize| {
            let mode = zookeeper_mode(&self.addr(*server));
            mode.is_some_and(|mode| mode == "leader")
        };
        (0..SERVERS).find(leads).unwrap()
    }
}

impl Server {
    fn start(&mut self, id: usize, settings: &str) {
        let dir = self.dir.path();
        std::fs::create_dir(dir.join("data")).unwrap();
        std::fs::write(dir.join("data/myid"), id.to_string()).unwrap();
        std::fs::write(dir.join("zoo.cfg"), settings).unwrap();
        let mut command = java("org.apache.zookeeper.server.quorum.QuorumPeerMain");
        command.current_dir(dir);
        self.process = Some(Process::start(command, &dir.join("log")));
    }
}
