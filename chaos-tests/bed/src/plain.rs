//! Real servers for blocking tests.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::process::Signal;
pub use crate::process::free_port;
use codis_core::resp::Value;
pub use codis_peers::client::{Client, SOON, Text};
use tempfile::TempDir;

/// Waits for a condition.
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + SOON;
    while !condition() {
        assert!(Instant::now() < deadline, "not within {SOON:?}: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A redis-server of its own.
pub struct Server {
    pub port: u16,
    child: Child,
    dir: TempDir,
}

impl Server {
    pub fn start(args: &[&str]) -> Self {
        Self::start_at(free_port(), args)
    }

    pub fn start_at(port: u16, args: &[&str]) -> Self {
        // Servers from Redis 7 on ask for that.
        let debugged = ["--enable-debug-command", "yes"];
        let args = [&debugged, args].concat();
        Self::start_program(Path::new("redis-server"), port, &args)
    }

    /// A server of another version.
    pub fn start_program(program: &Path, port: u16, args: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let child = Command::new(program)
            .args([
                "--bind",
                "127.0.0.1",
                "--port",
                &port.to_string(),
                "--save",
                "",
            ])
            .args(["--appendonly", "no", "--repl-diskless-sync-delay", "0"])
            .args(["--dir", dir.path().to_str().unwrap()])
            .args(args)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("redis-server must be installed (scripts/setup)");
        let server = Self { port, child, dir };
        wait_for("redis-server answers", || {
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        server
    }

    pub fn addr(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn client(&self) -> Client {
        Client::connect(&self.addr())
    }

    /// One command on a connection of its own.
    pub fn run(&self, args: &[&str]) -> Value {
        self.client().run(args)
    }

    pub fn signal(&self, signal: Signal) {
        crate::process::signal(&self.child, signal);
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub fn follow(&self, master: &Server) {
        self.run(&["REPLICAOF", "127.0.0.1", &master.port.to_string()]);
        wait_for("replica in sync", || {
            self.run(&["INFO", "replication"])
                .text()
                .contains("master_link_status:up")
        });
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        let _ = self.dir.path();
    }
}
