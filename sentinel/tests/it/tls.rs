//! TLS against real servers and stock sentinels, which use OpenSSL.

use std::path::Path;
use std::process::Command;

use codis_bed::process::Signal;
use tempfile::TempDir;

use crate::support::{
    self, Certs, Kind, Process, Sentinel, field, free_port, own_host, show, start, wait_for,
};

/// The TLS port of every sentinel; each has its own IP address.
const TLS_PORT: u16 = 16_379;

/// A server that accepts only TLS.
struct Server {
    host: String,
    port: u16,
    process: Process,
    _dir: TempDir,
}

impl Server {
    fn start(certs: &Certs, lines: &str) -> Self {
        let host = own_host();
        let port = free_port(&host);
        let dir = tempfile::tempdir().unwrap();
        let process = support::Server::spec(Path::new("redis-server"), dir.path(), &host, port)
            .set("port", 0)
            .set("tls-port", port)
            .lines(&certs.lines())
            .lines(lines)
            .launch();
        wait_for("a server answers", || {
            certs.cli(&host, port, "PING") == "PONG"
        });
        Self {
            host,
            port,
            process,
            _dir: dir,
        }
    }

    fn words(&self) -> String {
        format!("{} {}", self.host, self.port)
    }
}

fn fails_over(kinds: [Kind; 3]) {
    let certs = Certs::new();
    let mut master = Server::start(&certs, "");
    let follow = format!("replicaof {}\n", master.words());
    let replica = Server::start(&certs, &follow);
    let lines = format!(
        "tls-port {TLS_PORT}\n{}sentinel monitor m {} 2\nsentinel down-after-milliseconds m 1000\n",
        certs.lines(),
        master.words()
    );
    let sentinels = kinds.map(|kind| match kind {
        Kind::Ours => Sentinel::ours(&lines),
        Kind::Stock => Sentinel::stock(&lines),
    });
    for sentinel in &sentinels {
        wait_for("a sentinel knows everybody", || {
            let replicas = sentinel.call("SENTINEL REPLICAS m");
            let in_sync = |it| field(it, "master-link-status").as_deref() == Some("ok");
            sentinel.master_field("num-other-sentinels") == "2"
                && replicas.as_array().unwrap().iter().any(in_sync)
        });
        for peer in sentinel.call("SENTINEL SENTINELS m").as_array().unwrap() {
            let port = field(peer, "port");
            assert_eq!(
                port,
                Some(TLS_PORT.to_string()),
                "the encrypted port is announced"
            );
        }
    }
    master.process.kill();
    for sentinel in &sentinels {
        wait_for("a sentinel has switched", || {
            sentinel.master() == replica.words()
        });
    }
    let role = certs.cli(&replica.host, replica.port, "ROLE");
    assert!(role.starts_with("master"), "{role}");
}

#[codis_bed::test]
fn three_of_ours_fail_over_with_tls() {
    fails_over([Kind::Ours; 3]);
}

/// One of ours and two stock sentinels verify each other's certificates.
#[codis_bed::test]
fn a_mixed_quorum_fails_over_with_tls() {
    fails_over([Kind::Ours, Kind::Stock, Kind::Stock]);
}

/// Clients on the TLS port: with a certificate, without one, and in plaintext.
#[codis_bed::test]
fn clients_without_a_certificate_are_refused_unless_they_may() {
    let certs = Certs::new();
    for (auth, admitted) in [("yes", false), ("optional", true), ("no", true)] {
        let lines = format!(
            "tls-port {TLS_PORT}\n{}tls-auth-clients {auth}\nsentinel monitor m 127.0.0.1 30 2\n",
            certs.lines()
        );
        let sentinel = Sentinel::ours(&lines);
        let with = certs.cli(&sentinel.host, TLS_PORT, "SENTINEL MYID");
        assert_eq!(with.len(), 40, "{auth}: {with}");
        let without = certs.cli_anonymous(&sentinel.host, TLS_PORT, "PING");
        assert_eq!(without == "PONG", admitted, "{auth}: {without}");
        // Long replies and pipelined requests span several TLS records.
        let help = certs.cli(&sentinel.host, TLS_PORT, "SENTINEL HELP");
        assert!(help.contains("CKQUORUM"), "{help}");
        let mut plain = crate::support::Client::try_connect(&sentinel.host, TLS_PORT).unwrap();
        plain.write("PING");
        let reply = plain.read_or_end();
        assert_ne!(reply.map(|it| show(&it)).as_deref(), Some("+PONG"));
        wait_for("refused clients are not counted", || {
            show(&sentinel.call("INFO clients")).contains("connected_clients:1\r")
        });
    }
}

/// Renewed certificates are read without a signal. Unusable ones do not replace them.
#[codis_bed::test]
fn certificates_are_renewed_without_a_restart() {
    let certs = Certs::new();
    let lines = format!(
        "tls-port {TLS_PORT}\n{}sentinel monitor m 127.0.0.1 30 2\n",
        certs.lines()
    );
    let sentinel = Sentinel::ours(&lines);
    let ping = || certs.cli(&sentinel.host, TLS_PORT, "PING");
    assert_eq!(ping(), "PONG");
    certs.renew();
    wait_for("the new ones are in use", || ping() == "PONG");
    std::fs::write(certs.path("it.crt"), "nonsense").unwrap();
    sentinel.process.signal(Signal::HUP);
    wait_for("the refusal is logged", || {
        sentinel
            .log()
            .contains("Cannot reload the TLS certificates, using the old ones: cannot use")
    });
    assert!(certs.cli_anonymous(&sentinel.host, TLS_PORT, "PING") != "PONG");
}

/// During a conversion to TLS, one port accepts both kinds of clients, and each link uses what its
/// server supports.
#[codis_bed::test]
fn a_sentinel_in_the_mode_mixed_works_with_and_without_tls() {
    let certs = Certs::new();
    let (secure, plain) = (Server::start(&certs, ""), support::Server::start());
    let mut sentinel = Sentinel::ours(&format!(
        "{}tls-replication mixed\nsentinel monitor m {} 1\nsentinel monitor p {} 1\n",
        certs.lines(),
        secure.words(),
        plain.words()
    ));
    assert!(sentinel.process.stop().success());
    let config = format!("{}tls-port {}\n", sentinel.config(), sentinel.port);
    std::fs::write(sentinel.dir.path().join("sentinel.conf"), config).unwrap();
    sentinel.restart();
    assert_eq!(certs.cli(&sentinel.host, sentinel.port, "PING"), "PONG");
    for name in ["m", "p"] {
        wait_for("the master has answered", || {
            let master = sentinel.call(&format!("SENTINEL MASTER {name}"));
            field(&master, "runid").is_some_and(|id| id.len() == 40)
        });
    }
}

#[codis_bed::test]
fn a_wrong_name_is_logged_if_names_are_verified() {
    let certs = Certs::new();
    let master = Server::start(&certs, "");
    let sentinel = Sentinel::ours(&format!(
        "{}tls-verify-name yes\nsentinel monitor m {} 2\n",
        certs.lines(),
        master.words()
    ));
    sentinel.wait_for_log("certificate has the wrong name");
    assert_eq!(sentinel.master_field("runid"), "");
}

/// A sentinel can run with only a TLS port.
#[codis_bed::test]
fn the_port_in_clear_can_be_off() {
    let certs = Certs::new();
    let (host, dir) = (own_host(), tempfile::tempdir().unwrap());
    let config = dir.path().join("sentinel.conf");
    let text = format!(
        "bind {host}\nport 0\ntls-port {TLS_PORT}\n{}sentinel monitor m 127.0.0.1 30 2\n",
        certs.lines()
    );
    std::fs::write(&config, text).unwrap();
    let program = Sentinel::our_program();
    let log = dir.path().join("log");
    let mut process = start(&program, &[config.to_str().unwrap()], &log);
    wait_for("it answers", || {
        certs.cli(&host, TLS_PORT, "PING") == "PONG"
    });
    let info = certs.cli(&host, TLS_PORT, "INFO server");
    assert!(info.contains(&format!("tcp_port:{TLS_PORT}")), "{info}");
    assert!(process.stop().success());
}

/// Certificate errors are reported with exit status 1, before a port is opened.
#[codis_bed::test]
fn unusable_certificates_prevent_the_start() {
    let certs = Certs::new();
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("sentinel.conf");
    let missing = "tls-cert-file /no/such/file.crt\n";
    for (lines, said) in [
        (missing, "cannot read /no/such/file.crt"),
        ("tls-key-file \"\"\n", "`tls-key-file`"),
        (
            "tls-ca-cert-file \"\"\n",
            "`tls-ca-cert-file` or `tls-ca-cert-dir` must be set",
        ),
    ] {
        let text = format!("port 0\ntls-port 1\n{}{lines}", certs.lines());
        std::fs::write(&config, text).unwrap();
        let out = Command::new(Sentinel::our_program()).arg(&config).output();
        let out = out.unwrap();
        let stderr = String::from_utf8(out.stderr).unwrap();
        assert_eq!(out.status.code(), Some(1), "{stderr}");
        assert!(stderr.contains(said), "{stderr}");
    }
}
