//! Servers and sentinels that end with the test.

use std::path::{Path, PathBuf};
use std::process::Command;

use codis_bed::process::{Process, Spec};
use codis_core::addr::Addr;
use codis_core::resp::Value;
use tempfile::TempDir;

use super::client::{field, show};
use super::{Client, free_port, own_host, wait_for};

/// Starts a program; its output goes to a file.
pub(crate) fn start(program: &Path, args: &[&str], output: &Path) -> Process {
    let mut command = Command::new(program);
    command.args(args);
    Process::start(command, output)
}

/// A Redis server process on its own loopback address.
pub(crate) struct Server {
    pub host: String,
    pub port: u16,
    pub process: Process,
    _dir: TempDir,
    lines: String,
    spec: Spec,
}

impl Server {
    /// The common settings. They are in a file, so that CONFIG REWRITE works as in production.
    pub(crate) fn spec(program: &Path, dir: &Path, host: &str, port: u16) -> Spec {
        Spec::server(program, dir, &Addr::new(host, port))
            .unprotected()
            .in_memory()
            .announced()
            .sync_at_once()
    }

    /// Starts an empty server.
    pub(crate) fn start() -> Self {
        Self::with("")
    }

    /// Starts a server with these lines in its config file. A password, if any, must be `secret`.
    pub(crate) fn with(lines: &str) -> Self {
        Self::run_by(Path::new("redis-server"), lines)
    }

    /// Starts a server through `program`, which may be a wrapper.
    pub(crate) fn run_by(program: &Path, lines: &str) -> Self {
        let host = own_host();
        let port = free_port(&host);
        Self::at(program, host, port, lines)
    }

    /// Like [`Self::run_by`], at a given address.
    pub(crate) fn at(program: &Path, host: String, port: u16, lines: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let spec = Self::spec(program, dir.path(), &host, port).lines(lines);
        Self {
            host,
            port,
            process: spec.up_blocking(),
            _dir: dir,
            lines: lines.to_owned(),
            spec: spec.keep_config(),
        }
    }

    /// Starts a replica of `master`, and waits until it is in sync.
    pub(crate) fn replica_of(master: &Self) -> Self {
        let replica = Self::with(&master.lines);
        let order = format!("REPLICAOF {} {}", master.host, master.port);
        assert_eq!(show(&replica.client().call(&order)), "+OK");
        wait_for("a replica is in sync", || {
            show(&replica.call("ROLE")).contains("connected")
        });
        replica
    }

    /// Restarts the server after it was killed.
    pub(crate) fn restart(&mut self) {
        self.process = self.spec.up_blocking();
    }

    /// Opens a connection, authenticated if needed.
    pub(crate) fn client(&self) -> Client {
        self.try_client().unwrap()
    }

    fn try_client(&self) -> Option<Client> {
        let mut client = Client::try_connect(&self.host, self.port)?;
        if self.lines.contains("requirepass") {
            client.write("AUTH secret");
            client.read()?;
        }
        Some(client)
    }

    /// Sends an idempotent command. It is retried if a sentinel that reconfigures the server closes
    /// the connection.
    pub(crate) fn call(&self, line: &str) -> Value {
        let mut reply = None;
        wait_for("a server replies", || {
            reply = self.try_client().and_then(|mut client| {
                client.write(line);
                client.read()
            });
            reply.is_some()
        });
        reply.unwrap()
    }

    /// Returns `master` or `slave`.
    pub(crate) fn role(&self) -> String {
        let role = self.call("ROLE");
        role.as_array().unwrap()[0].as_str().unwrap().to_owned()
    }

    /// Returns `host port`, as in events.
    pub(crate) fn words(&self) -> String {
        format!("{} {}", self.host, self.port)
    }
}

/// A sentinel, ours or a stock one.
pub(crate) struct Sentinel {
    pub host: String,
    pub port: u16,
    pub process: Process,
    pub dir: TempDir,
    /// The directory for its output, separate from the disk of its state.
    logs: TempDir,
    spec: Spec,
    /// True if its default user has the password `secret`.
    secret: bool,
}

impl Sentinel {
    /// Starts one of ours with these lines in its config file.
    pub(crate) fn ours(lines: &str) -> Self {
        Self::with(Self::our_program(), lines, &[])
    }

    /// Starts one of ours with its config file under `place`.
    pub(crate) fn ours_in(place: &Path, lines: &str) -> Self {
        let dir = tempfile::tempdir_in(place).unwrap();
        Self::at(dir, Self::our_program(), lines, &[])
    }

    /// Starts one of ours with `--state-dir`.
    pub(crate) fn ours_with_state_dir(lines: &str) -> Self {
        Self::with(Self::our_program(), lines, &["--state-dir"])
    }

    /// Starts a stock one.
    pub(crate) fn stock(lines: &str) -> Self {
        Self::with(PathBuf::from("redis-sentinel"), lines, &[])
    }

    /// Starts a sentinel through `program`, which may be a wrapper.
    pub(crate) fn run_by(program: &Path, lines: &str) -> Self {
        Self::with(program.to_owned(), lines, &[])
    }

    /// Returns the path of the `codis-sentinel` binary.
    pub(crate) fn our_program() -> PathBuf {
        PathBuf::from(env!("CARGO_BIN_EXE_codis-sentinel"))
    }

    fn with(program: PathBuf, lines: &str, options: &[&str]) -> Self {
        Self::at(tempfile::tempdir().unwrap(), program, lines, options)
    }

    fn at(dir: TempDir, program: PathBuf, lines: &str, options: &[&str]) -> Self {
        let host = own_host();
        let port = free_port(&host);
        let logs = tempfile::tempdir().unwrap();
        let mut spec = Spec::sentinel(program, dir.path(), &Addr::new(&host, port))
            .announced()
            .lines(lines)
            .log(logs.path().join("log"));
        if options.contains(&"--state-dir") {
            spec = spec.state_dir(&dir.path().join("state"));
        }
        Self {
            host,
            port,
            process: spec.up_blocking(),
            dir,
            logs,
            spec: spec.keep_config(),
            secret: lines.contains("requirepass secret"),
        }
    }

    /// Restarts the sentinel after it has exited.
    pub(crate) fn restart(&mut self) {
        assert!(self.spec.config_file().unwrap().exists(), "no config file");
        self.process = self.spec.up_blocking();
    }

    /// Starts a second one on the same files, which must refuse to start; returns its output.
    pub(crate) fn refused(&self) -> String {
        let mut second = Process::start(self.spec.command(), &self.logs.path().join("refused"));
        assert_eq!(second.wait().code(), Some(1));
        second.log()
    }

    /// Lets another program take over the same config file.
    pub(crate) fn restart_as(&mut self, program: PathBuf) {
        self.spec = self.spec.clone().program(program);
        self.restart();
    }

    /// Opens a connection, authenticated if needed.
    pub(crate) fn client(&self) -> Client {
        let mut client = Client::try_connect(&self.host, self.port)
            .unwrap_or_else(|| panic!("no connection; log:\n{}", self.log()));
        if self.secret {
            assert_eq!(show(&client.call("AUTH secret")), "+OK");
        }
        client
    }

    /// Sends one command.
    pub(crate) fn call(&self, line: &str) -> Value {
        self.client().call(line)
    }

    /// Returns a field of `SENTINEL MASTER m`.
    pub(crate) fn master_field(&self, name: &str) -> String {
        field(&self.call("SENTINEL MASTER m"), name).unwrap_or_default()
    }

    /// Returns `host port` of the master `m`.
    pub(crate) fn master(&self) -> String {
        let addr = self.call("SENTINEL GET-MASTER-ADDR-BY-NAME m");
        let parts: Vec<String> = addr
            .as_array()
            .unwrap_or_default()
            .iter()
            .map(show)
            .collect();
        parts.join(" ")
    }

    /// Returns the text of its config file.
    pub(crate) fn config(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("sentinel.conf")).unwrap()
    }

    /// Returns the text of its log.
    pub(crate) fn log(&self) -> String {
        self.process.log()
    }

    /// Waits for `text` in the log. A separate thread writes the log, so replies may arrive
    /// earlier.
    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_for(&format!("the log has `{text}`"), || {
            self.log().contains(text)
        });
    }
}
