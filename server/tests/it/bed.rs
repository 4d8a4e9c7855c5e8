//! Servers that the program starts, and sentinels.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use codis_bed::process::{Process, Spec, free_port, local, neighbour};
use codis_bed::redis::{call, info};
use codis_bed::wait::{eventually, until};
use redis::Value;
use tempfile::TempDir;

/// The monitored name.
pub(crate) const GROUP: &str = "codis-demo-1";

/// A server with its files. It runs once it is started.
pub(crate) struct Server {
    pub dir: TempDir,
    pub port: u16,
    pub process: Option<Process>,
    /// Variables for the program.
    pub variables: Vec<(&'static str, String)>,
}

impl Server {
    pub(crate) fn new(settings: &str) -> Self {
        let server = Self {
            dir: tempfile::tempdir().unwrap(),
            port: free_port(),
            process: None,
            variables: Vec::new(),
        };
        server.edit(settings);
        server
    }

    /// Writes the operator's file.
    pub(crate) fn edit(&self, settings: &str) {
        let port = self.port;
        let text = format!("bind 127.0.0.1\nport {port}\n{settings}");
        std::fs::write(self.file(), text).unwrap();
    }

    pub(crate) fn file(&self) -> PathBuf {
        self.dir.path().join("6379.conf")
    }

    pub(crate) fn addr(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Sets a variable of the next start.
    pub(crate) fn set(&mut self, name: &'static str, value: impl ToString) {
        self.variables.retain(|(known, _)| *known != name);
        self.variables.push((name, value.to_string()));
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
        let state = self.dir.path().join("state");
        command.arg(self.file()).arg("--state-dir").arg(state);
        let cleared = ["CODIS_SENTINELS", "NOTIFY_SOCKET", "STATE_DIRECTORY"];
        cleared.iter().for_each(|name| {
            command.env_remove(name);
        });
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Runs the program, and does not wait for the server.
    pub(crate) fn launch(&mut self) {
        let log = self.dir.path().join("log");
        self.process = Some(Process::start(self.command(), &log));
    }

    /// Runs the program; returns the role in the first answer of the server.
    pub(crate) async fn start(&mut self) -> String {
        self.launch();
        self.first_role().await
    }

    /// The role in the first answer.
    pub(crate) async fn first_role(&self) -> String {
        let addr = self.addr();
        eventually("the server answers", || info(&addr, "role")).await
    }

    pub(crate) async fn role(&self) -> String {
        info(&self.addr(), "role").await.unwrap_or_default()
    }

    pub(crate) async fn call(&self, line: &str) -> Value {
        let words: Vec<&str> = line.split(' ').collect();
        call(&self.addr(), &words).await.unwrap()
    }

    /// Writes a snapshot, which is refused while one is being sent to a replica.
    pub(crate) async fn save(&self) {
        let addr = self.addr();
        let is_idle = async || {
            let saves = codis_bed::redis::info(&addr, "rdb_bgsave_in_progress").await;
            saves.as_deref() == Some("0")
        };
        until("no snapshot is in progress", is_idle).await;
        call(&addr, &["SAVE"]).await.unwrap();
    }

    /// The value of a setting.
    pub(crate) async fn setting(&self, name: &str) -> String {
        let pair = self.call(&format!("CONFIG GET {name}")).await;
        let pair: Vec<String> = redis::from_redis_value(pair).unwrap();
        pair[1].clone()
    }

    pub(crate) fn kill(&mut self) {
        self.process.take().unwrap().kill();
    }

    pub(crate) fn log(&self) -> String {
        let log = std::fs::read(self.dir.path().join("log")).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    pub(crate) async fn is_in_sync(&self) -> bool {
        info(&self.addr(), "master_link_status").await.as_deref() == Some("up")
    }
}

/// A sentinel with its files.
pub(crate) struct Sentinel {
    process: Process,
    dir: TempDir,
    pub port: u16,
}

impl Sentinel {
    /// Starts one that monitors `master`, with these lines in its file.
    pub(crate) fn start(program: &Path, master: &Server, quorum: usize, lines: &str) -> Self {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        let process = Spec::sentinel(program, dir.path(), &local(port))
            .lines(lines)
            // redis-sentinel connects to a new master up to 1 s after a failover. With a down-after
            // of 1 s, it would sometimes replace that master too.
            .monitor(GROUP, &local(master.port), quorum, Duration::from_secs(2))
            .lines(&format!("sentinel failover-timeout {GROUP} 5000"))
            .launch();
        Self { process, dir, port }
    }

    /// Restarts it after it was killed.
    pub(crate) fn run(&mut self) {
        self.process.restart().unwrap();
    }

    pub(crate) fn log(&self) -> String {
        let log = std::fs::read(self.dir.path().join("log")).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Its file, which holds its state.
    pub(crate) fn config(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("sentinel.conf")).unwrap()
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill();
    }

    pub(crate) fn addr(&self) -> String {
        local(self.port).to_string()
    }
}

/// A master, its replica, and three sentinels that know both.
pub(crate) struct Group {
    pub servers: [Server; 2],
    pub sentinels: Vec<Sentinel>,
}

/// Whose sentinels.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Ours,
    Stock,
    Mixed,
}

impl Group {
    pub(crate) async fn start(kind: Kind) -> Self {
        let ours = || neighbour("codis-sentinel");
        let stock = || PathBuf::from("redis-sentinel");
        let programs = match kind {
            Kind::Ours => [ours(), ours(), ours()],
            Kind::Stock => [stock(), stock(), stock()],
            Kind::Mixed => [ours(), stock(), ours()],
        };
        let mut master = Server::new("");
        assert_eq!(master.start().await, "master");
        let mut replica = Server::new(&format!("replicaof 127.0.0.1 {}\n", master.port));
        assert_eq!(replica.start().await, "slave");
        until("the replica is in sync", async || {
            replica.is_in_sync().await
        })
        .await;
        let start = |program: &PathBuf| Sentinel::start(program, &master, 2, "");
        let sentinels: Vec<Sentinel> = programs.iter().map(start).collect();
        let addrs: Vec<String> = sentinels.iter().map(Sentinel::addr).collect();
        let mut servers = [master, replica];
        for server in &mut servers {
            server.set("CODIS_SENTINELS", addrs.join(","));
        }
        let group = Self { servers, sentinels };
        group.is_known().await;
        group
    }

    /// Waits until each sentinel knows the other two and the replica.
    async fn is_known(&self) {
        for sentinel in &self.sentinels {
            let addr = sentinel.addr();
            until("the sentinels know each other", async || {
                let Ok(fields) = call(&addr, &["SENTINEL", "MASTER", GROUP]).await else {
                    return false;
                };
                let fields: Vec<String> = redis::from_redis_value(fields).unwrap_or_default();
                let field = |name| {
                    let at = fields.iter().position(|field| field == name)?;
                    fields.get(at + 1).map(String::as_str)
                };
                field("num-other-sentinels") == Some("2") && field("num-slaves") == Some("1")
            })
            .await;
        }
    }

    /// Kills the first server, and waits until the second one is master for all sentinels.
    pub(crate) async fn fail_over(&mut self) {
        self.servers[0].kill();
        let port = self.servers[1].port.to_string();
        for sentinel in &self.sentinels {
            let addr = sentinel.addr();
            until("the replica is promoted", async || {
                let ask = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP];
                let master = call(&addr, &ask).await.unwrap();
                redis::from_redis_value::<Vec<String>>(master).unwrap()[1] == port
            })
            .await;
        }
        assert_eq!(self.servers[1].role().await, "master");
    }
}
