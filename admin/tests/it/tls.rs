//! All programs with TLS, and with client certificates required.

mod conversion;
mod faults;
mod import;
mod product;
mod renewal;
mod starts;

use std::process::{Command, Output};

use codis_bed::certs::{Authority, Issued};
use codis_bed::process::{Process, Spec, free_port, local, neighbour};
use codis_bed::product::{Bed, until};

use crate::tool::{stderr, stdout};

const HOST: &str = "127.0.0.1";

/// A running daemon.
struct Daemon {
    process: Process,
    addr: String,
    spec: Spec,
}

impl Daemon {
    fn launch(spec: Spec) -> Self {
        let (process, addr) = (spec.launch(), spec.probe().addr().to_owned());
        Self {
            process,
            addr,
            spec,
        }
    }

    /// Starts it, and waits until its port is open.
    async fn up(spec: Spec) -> Self {
        let mut daemon = Self::launch(spec);
        until("the port is open", async || {
            assert!(daemon.process.status().is_none(), "the process has exited");
            std::net::TcpStream::connect(&daemon.addr).is_ok()
        })
        .await;
        daemon
    }

    async fn restart(&mut self, spec: Spec) {
        self.process.stop();
        *self = Self::up(spec).await;
    }

    fn port(&self) -> u16 {
        self.addr.rsplit_once(':').unwrap().1.parse().unwrap()
    }

    async fn logs(&self, text: &str) {
        until(text, async || self.process.log().contains(text)).await;
    }
}

/// A bed with an authority, and one certificate for all programs.
struct Secure {
    bed: Bed,
    ca: Authority,
    host: Issued,
}

impl Secure {
    fn new() -> Self {
        let ca = Authority::new();
        let (bed, host) = (Bed::new(), ca.issue("host", &[HOST]));
        Self { bed, ca, host }
    }

    /// Returns the CA, the certificate and the key.
    fn files(&self) -> [String; 3] {
        [&self.ca.ca_file(), &self.host.cert, &self.host.key].map(|it| it.display().to_string())
    }

    fn variables(&self, mode: &str) -> [(&'static str, String); 5] {
        let [ca, cert, key] = self.files();
        [
            ("CODIS_TLS_REDIS", mode.to_owned()),
            ("CODIS_TLS_HTTP", mode.to_owned()),
            ("CODIS_TLS_CA_FILE", ca),
            ("CODIS_TLS_CERT_FILE", cert),
            ("CODIS_TLS_KEY_FILE", key),
        ]
    }

    /// Moves a server or sentinel to a TLS port with the certificate `issued`.
    fn only_tls(&self, spec: Spec, issued: &Issued) -> Spec {
        let port = spec.probe().addr().rsplit_once(':').unwrap().1.to_owned();
        let spec = spec.set("port", 0).set("tls-port", port);
        spec.lines(&self.ca.redis_lines(issued))
    }

    /// Sets both modes of a dashboard or proxy.
    fn configured(&self, spec: Spec, mode: &str) -> Spec {
        let [ca, cert, key] = self.files();
        let clients = if mode == "on" { "yes" } else { "no" };
        spec.set("tls_redis", mode)
            .set("tls_http", mode)
            .set("tls_http_auth_clients", clients)
            .set("tls_ca_file", ca)
            .set("tls_cert_file", cert)
            .set("tls_key_file", key)
    }

    async fn server(&self) -> Daemon {
        let spec = self.bed.redis_spec(free_port()).sync_at_once();
        Daemon::up(self.only_tls(spec, &self.host)).await
    }

    /// Returns a plaintext sentinel that keeps its state beside its settings.
    fn sentinel_spec(&self) -> Spec {
        let (program, port) = (neighbour("codis-sentinel"), free_port());
        let state = self.bed.path(&format!("state-{port}"));
        let spec = self.bed.sentinel_spec(&program, port);
        spec.unset("dir").state_dir(&state)
    }

    async fn sentinel(&self) -> Daemon {
        Daemon::up(self.only_tls(self.sentinel_spec(), &self.host)).await
    }

    /// Returns a plaintext server that codis-server-start starts.
    fn start_spec(&self, port: u16, sentinels: &[Daemon]) -> Spec {
        let dir = self.bed.path(&format!("server-{port}"));
        let addrs: Vec<&str> = sentinels.iter().map(|it| it.addr.as_str()).collect();
        Spec::server_start(neighbour("codis-server-start"), &dir, &local(port))
            .in_memory()
            .sync_at_once()
            .state_dir(&dir.join("state"))
            .env("CODIS_SENTINELS", addrs.join(","))
    }

    /// Starts a dashboard, and waits until it answers.
    async fn dashboard(&self, mode: &str) -> Daemon {
        let spec = self.bed.dashboard_spec(HOST, free_port());
        let board = Daemon::up(self.configured(spec.set("sentinel_down_after", "5s"), mode)).await;
        self.operator(&[&board], mode).succeeds("group list").await;
        board
    }

    fn operator(&self, boards: &[&Daemon], mode: &str) -> Operator {
        let addrs: Vec<&str> = boards.iter().map(|it| it.addr.as_str()).collect();
        let mut variables = self.variables(mode).to_vec();
        variables.push(("CODIS_DASHBOARD", addrs.join(",")));
        Operator(variables)
    }

    /// Runs a command over TLS with redis-cli, and returns its output.
    fn cli(&self, addr: &str, line: &str) -> String {
        let ([ca, cert, key], url) = (self.files(), format!("rediss://{addr}"));
        let mut command = Command::new("redis-cli");
        command.args(["-u", &url, "--cacert", &ca, "--cert", &cert, "--key", &key]);
        let output = command.args(line.split(' ')).output().unwrap();
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Waits until the output of a command contains `text`.
    async fn shows(&self, addr: &str, line: &str, text: &str) {
        until(text, async || self.cli(addr, line).contains(text)).await;
    }
}

/// codis-admin with these variables.
struct Operator(Vec<(&'static str, String)>);

impl Operator {
    fn without(mut self, names: &[&str]) -> Self {
        self.0.retain(|(name, _)| !names.contains(name));
        self
    }

    fn run(&self, line: &str) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
        let command = command.args(line.split(' ')).envs(self.0.iter().cloned());
        command.output().unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    fn done(&self, line: &str) -> String {
        stdout(&self.run(line))
    }

    /// Repeats a command until it succeeds.
    async fn succeeds(&self, line: &str) {
        until(line, async || self.run(line).status.success()).await;
    }

    /// Repeats a command that must fail until it names `cause`: a busy machine causes timeouts too.
    async fn fails(&self, line: &str, cause: &str) {
        until(&format!("{line}: {cause}"), async || {
            let output = self.run(line);
            assert!(!output.status.success(), "{line}: {output:?}");
            eprintln!("{}", stderr(&output));
            stderr(&output).contains(cause)
        })
        .await;
    }

    /// Creates a group whose first server is the master.
    async fn group(&self, id: u32, servers: &[Daemon]) {
        self.done(&format!("group create {id}"));
        for (index, Daemon { addr, .. }) in servers.iter().enumerate() {
            self.succeeds(&format!("group add-server {id} {addr}"))
                .await;
            if index > 0 {
                self.done(&format!("group replicate {addr}"));
            }
        }
    }

    /// Waits until `status` has no findings but these.
    async fn finds_only(&self, codes: &[&str]) {
        let mut last = String::new();
        until("the product is healthy", async || {
            let output = self.run("status --output=json").stdout;
            let status: serde_json::Value = serde_json::from_slice(&output).unwrap();
            let findings = status["findings"].as_array().cloned().unwrap_or_default();
            let is_other = |it: &&serde_json::Value| codes.iter().all(|code| it["code"] != *code);
            let other = findings.iter().find(is_other).map(ToString::to_string);
            if let Some(other) = other.as_ref().filter(|it| **it != last) {
                eprintln!("{other}");
                last.clone_from(other);
            }
            other.is_none()
        })
        .await;
    }
}
