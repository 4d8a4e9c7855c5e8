//! Our programs as process 1, as in a container. The kernel drops signals without a handler there.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use codis_bed::need;
use codis_bed::process::{Process, Signal, neighbour};
use codis_bed::wait::until;
use rustix::process::{Pid, kill_process};

use super::bed::Server;

/// A program that is process 1 of a new PID namespace.
struct Init(Process);

impl Init {
    fn start(program: &Command, log: &Path) -> Self {
        need::user_namespaces();
        let mut command = Command::new("unshare");
        command.args(["--map-current-user", "--pid", "--kill-child"]);
        command.arg(program.get_program()).args(program.get_args());
        let variables = program.get_envs();
        command.envs(variables.filter_map(|(name, value)| Some((name, value?))));
        Self(Process::start(command, log))
    }

    /// Returns its id outside of the namespace, once it catches SIGINT, which is set up last.
    fn catching(&self) -> Option<Pid> {
        let parent = self.0.pid();
        let pid = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).ok()?;
        let status = fs::read_to_string(format!("/proc/{}/status", pid.trim())).ok()?;
        let mask = status.lines().find_map(|it| it.strip_prefix("SigCgt:"))?;
        let mask = u64::from_str_radix(mask.trim(), 16).ok()?;
        Pid::from_raw(pid.trim().parse().ok()?)
            .filter(|_| mask & (1 << (Signal::INT.as_raw() - 1)) != 0)
    }

    /// Sends a signal, and returns the exit code.
    async fn stop(mut self, signal: Signal) -> Option<i32> {
        until("it catches the signal", async || {
            assert!(self.0.status().is_none(), "{}", self.0.log());
            self.catching().is_some()
        })
        .await;
        kill_process(self.catching().unwrap(), signal).unwrap();
        self.0.ended().await.code()
    }
}

#[codis_bed::test]
async fn a_signal_ends_the_wait_for_sentinels_and_then_the_server() {
    let mut server = Server::new("");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set("CODIS_SENTINELS", silent.local_addr().unwrap());
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        let init = Init::start(&server.command(), &server.dir.path().join(code.to_string()));
        until("it waits", async || init.0.log().contains("0 of 1")).await;
        assert_eq!(init.stop(signal).await, Some(code));
    }
    server.variables.clear();
    let init = Init::start(&server.command(), &server.dir.path().join("log"));
    assert_eq!(server.first_role().await, "master");
    assert_eq!(init.stop(Signal::TERM).await, Some(0));
}

#[codis_bed::test]
async fn a_signal_ends_a_program_that_waits_for_its_input() {
    let dir = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let dashboard = format!("--dashboard={}", silent.local_addr().unwrap());
    let pipe = dir.path().join("pipe");
    let made = Command::new("mkfifo").arg(&pipe).status();
    assert!(made.unwrap().success());
    let pipe = pipe.to_str().unwrap();
    for (name, args) in [
        ("codis-server-start", &[pipe][..]),
        ("codis-sentinel", &[pipe]),
        ("codis-dashboard", &["--config", pipe]),
        ("codis-admin", &["status", "--watch", &dashboard]),
    ] {
        let log = dir.path().join(name);
        let init = Init::start(Command::new(neighbour(name)).args(args), &log);
        assert_eq!(init.stop(Signal::TERM).await, Some(143), "{name}");
    }
}

/// A program that listens for the signal itself still stops in order.
#[codis_bed::test]
async fn a_running_sentinel_stops_in_order() {
    let server = Server::new("");
    let mut command = Command::new(neighbour("codis-sentinel"));
    command.arg(server.file());
    let init = Init::start(&command, &server.dir.path().join("log"));
    let addr = server.addr();
    let answers = async || codis_bed::redis::call(&addr, &["PING"]).await.is_ok();
    until("it answers", answers).await;
    assert_eq!(init.stop(Signal::TERM).await, Some(0));
}
