//! The shipped `conf/haproxy.cfg`, with a real haproxy in front of two proxies.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use codis_bed::need;
use codis_bed::process::{Process, Signal};

use super::daemon::{Daemon, Place};
use super::harness::{Client, Server, Text, free_port, spread, wait_for};

/// The names of the proxies in the shipped file, and their addresses there.
const PROXIES: [(&str, &str); 2] = [
    ("proxy1", "10.0.10.23:19000 port 11080"),
    ("proxy2", "10.0.10.24:19000 port 11080"),
];

/// A proxy with a server of its own, in which the key `proxy` has the proxy's name.
struct Backend {
    daemon: Daemon,
    place: Place,
    server: Server,
}

impl Backend {
    fn offline(name: &str) -> Self {
        let server = Server::start(&[]);
        assert_eq!(server.run(&["SET", "proxy", name]).text(), "OK");
        let place = Place::new("drain_delay = \"1h\"");
        let daemon = place.start(&[]);
        wait_for("the admin port answers", || place.status("/live") == 200);
        Self {
            daemon,
            place,
            server,
        }
    }

    fn online(name: &str) -> Self {
        let backend = Self::offline(name);
        backend.bring_online();
        backend
    }

    fn bring_online(&self) {
        self.place.bring_online(&spread(&[&self.server], 0), &[]);
        wait_for("it is ready", || self.place.status("/ready") == 200);
    }
}

struct Balancer {
    process: Process,
    addr: String,
}

impl Balancer {
    /// Starts haproxy with the shipped file. Only the addresses and the account are replaced.
    fn start(backends: &[Backend; 2]) -> Self {
        let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../conf/haproxy.cfg");
        let mut config = std::fs::read_to_string(shipped).unwrap();
        let mut replace = |old: &str, new: &str| {
            assert!(config.contains(old), "the shipped file lacks {old:?}");
            config = config.replace(old, new);
        };
        let addr = format!("127.0.0.1:{}", free_port());
        replace("127.0.0.1:6379", &addr);
        replace("user haproxy\n    group haproxy", "");
        for ((_, shipped), Backend { place, .. }) in PROXIES.iter().zip(backends) {
            let (_, port) = place.admin.rsplit_once(':').unwrap();
            replace(shipped, &format!("{} port {port}", place.addr));
        }
        let place = &backends[0].place;
        std::fs::write(place.path("haproxy.cfg"), config).unwrap();
        let mut command = Command::new(need::program("haproxy"));
        command.args(["-db", "-f"]);
        command.arg(place.path("haproxy.cfg"));
        let process = Process::start(command, &place.path("haproxy.log"));
        wait_for("haproxy listens", || TcpStream::connect(&addr).is_ok());
        Self { process, addr }
    }

    fn wait_logged(&self, text: &str) {
        wait_for(text, || self.process.log().contains(text));
    }

    /// Connects ten clients. Returns each with the name of its proxy, after a successful write.
    fn clients(&self) -> Vec<(String, Client)> {
        let connect = |_| {
            let mut client = Client::connect(&self.addr);
            assert_eq!(client.text(&["SET", "k", "v"]), "OK");
            (client.text(&["GET", "proxy"]), client)
        };
        (0..10).map(connect).collect()
    }
}

fn names(clients: &[(String, Client)]) -> Vec<&str> {
    let names: BTreeSet<&str> = clients.iter().map(|(name, _)| name.as_str()).collect();
    names.into_iter().collect()
}

/// Starts two proxies behind haproxy, and connects clients to both.
fn serving() -> ([Backend; 2], Balancer, Vec<(String, Client)>) {
    let backends = PROXIES.map(|(name, _)| Backend::online(name));
    let balancer = Balancer::start(&backends);
    let clients = balancer.clients();
    assert_eq!(names(&clients), ["proxy1", "proxy2"]);
    (backends, balancer, clients)
}

/// Asserts that only the clients of the first proxy have lost their connections.
fn assert_only_the_second_serves(clients: Vec<(String, Client)>) {
    for (name, mut client) in clients {
        let reply = client.try_run(&["GET", "proxy"]).map(|it| it.text());
        assert_eq!(reply.as_deref(), (name == "proxy2").then_some("proxy2"));
    }
}

#[codis_bed::test]
fn clients_of_a_killed_proxy_reconnect_at_once() {
    let (mut backends, balancer, clients) = serving();
    backends[0].daemon.0.kill();
    assert_only_the_second_serves(clients);
    assert_eq!(names(&balancer.clients()), ["proxy2"]);
}

#[codis_bed::test]
fn clients_of_a_frozen_proxy_are_disconnected() {
    let (backends, balancer, clients) = serving();
    backends[0].daemon.signal(Signal::STOP);
    balancer.wait_logged("codis/proxy1 is DOWN");
    assert_only_the_second_serves(clients);
    assert_eq!(names(&balancer.clients()), ["proxy2"]);
}

#[codis_bed::test]
fn a_draining_proxy_keeps_its_clients_and_gets_no_new_ones() {
    let (backends, balancer, clients) = serving();
    backends[0].daemon.signal(Signal::TERM);
    balancer.wait_logged("codis/proxy1 is stopping");
    assert_eq!(names(&balancer.clients()), ["proxy2"]);
    for (name, mut client) in clients {
        assert_eq!(client.text(&["GET", "proxy"]), name);
    }
}

#[codis_bed::test]
fn a_proxy_gets_clients_only_when_it_is_ready() {
    let backends = [Backend::offline("proxy1"), Backend::online("proxy2")];
    let balancer = Balancer::start(&backends);
    balancer.wait_logged("codis/proxy1 is stopping");
    assert_eq!(names(&balancer.clients()), ["proxy2"]);
    backends[0].bring_online();
    balancer.wait_logged("codis/proxy1 is UP");
    assert_eq!(names(&balancer.clients()), ["proxy1", "proxy2"]);
}

#[codis_bed::test]
fn all_living_proxies_get_clients_while_none_is_ready() {
    let (mut backends, balancer, _clients) = serving();
    for ((name, _), backend) in PROXIES.iter().zip(&backends) {
        backend.daemon.signal(Signal::TERM);
        balancer.wait_logged(&format!("codis/{name} is stopping"));
    }
    assert_eq!(names(&balancer.clients()), ["proxy1", "proxy2"]);
    backends[0].daemon.0.kill();
    assert_eq!(names(&balancer.clients()), ["proxy2"]);
}
