//! The Sentinel port, on proxies that run as processes and have no dashboard.

mod libraries;

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use codis_bed::process::Signal;
use codis_core::api::Membership;
use codis_core::xauth;
use socket2::{Domain, Socket, Type};

use super::daemon::{Daemon, Place};
use super::harness::{Client, Server, Text, free_port, spread, wait_for};
use super::http::ask;
use super::lifecycle::{activated, without_a_failure};

const ASK: &[&str] = &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];

struct Site {
    place: Place,
    /// The Sentinel port.
    port: String,
    daemon: Daemon,
}

impl Site {
    fn start(server: &Server, more: &str) -> Self {
        let port = format!("127.0.0.1:{}", free_port());
        let place = Place::new(&format!("proxy_sentinel_addr = {port:?}\n{more}"));
        place.write_slots(&spread(&[server], 0));
        let daemon = place.start(&["--fillslots=slots.json"]);
        place.wait_served();
        Self {
            place,
            port,
            daemon,
        }
    }

    /// Returns its data port as the replies and events have it.
    fn name(&self) -> String {
        self.place.addr.replace(':', " ")
    }

    /// Connects from the address `127.1.0.{host}`.
    fn client(&self, host: u8) -> Client {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let from = SocketAddr::from(([127, 1, 0, host], 0));
        socket.bind(&from.into()).unwrap();
        let to: SocketAddr = self.port.parse().unwrap();
        socket.connect(&to.into()).unwrap();
        Client::over(socket.into())
    }

    fn answers(&self) -> Vec<String> {
        (1..=60).map(|host| self.client(host).text(ASK)).collect()
    }

    fn wait_named(&self, count: usize) {
        let line = format!("codis_proxy_sentinel_port_named_proxies {count}\n");
        wait_for(&line, || self.metrics().contains(&line));
    }

    fn metrics(&self) -> String {
        ask(&self.place.admin, "GET", "/metrics", "", b"").text()
    }

    fn token(&self) -> String {
        let model = ask(&self.place.admin, "GET", "/proxy/model", "", b"").json();
        model["token"].as_str().unwrap().to_owned()
    }

    /// Sends the membership, as a dashboard does.
    fn join(&self, all: &[Self], is_drained: bool) {
        let others = all.iter().filter(|it| it.port != self.port);
        let peers = others.map(|it| (it.port.clone(), it.place.admin.clone()));
        let peers = peers.collect();
        let body = serde_json::to_vec(&Membership { peers, is_drained }).unwrap();
        let xauth = xauth::proxy("t", "", &self.token());
        let path = format!("/api/proxy/membership/{xauth}");
        assert_eq!(ask(&self.place.admin, "PUT", &path, "", &body).status, 200);
    }
}

fn cluster<const N: usize>(server: &Server, more: &str) -> [Site; N] {
    let sites = [(); N].map(|()| Site::start(server, more));
    sites.iter().for_each(|it| it.join(&sites, false));
    sites.iter().for_each(|it| it.wait_named(N));
    sites
}

#[codis_bed::test]
fn clients_are_sent_away_from_a_proxy_that_is_drained_frozen_or_killed() {
    let server = Server::start(&[]);
    let sites: [Site; 4] = cluster(&server, "");
    let mut before = sites[0].answers();
    assert_eq!(BTreeSet::from_iter(&before).len(), 4);
    assert!(sites.iter().all(|it| it.answers() == before));
    let faults: [&dyn Fn(&Site); 3] = [
        &|site| site.join(&sites, true),
        &|site| site.daemon.signal(Signal::STOP),
        &|site| site.daemon.signal(Signal::KILL),
    ];
    for (site, fault) in sites[1..].iter().zip(faults) {
        let host = before.iter().position(|it| *it == site.name()).unwrap();
        let mut subscriber = sites[0].client(host as u8 + 1);
        subscriber.run(&["PSUBSCRIBE", "*"]);
        fault(site);
        let down = format!("pmessage * +sdown master mymaster {}", site.name());
        assert_eq!(subscriber.read().text(), down);
        let after = sites[0].answers();
        let switch = format!("+switch-master mymaster {} {}", site.name(), after[host]);
        assert_eq!(subscriber.read().text(), format!("pmessage * {switch}"));
        for (before, after) in before.iter().zip(&after) {
            assert_eq!(before == after, *before != site.name());
        }
        before = after;
    }
    let listed = sites[0]
        .client(1)
        .text(&["SENTINEL", "SENTINELS", "mymaster"]);
    assert_eq!(listed.matches("flags s_down,sentinel").count(), 2);

    sites[1].join(&sites, false);
    sites[2].daemon.signal(Signal::CONT);
    sites[..3].iter().for_each(|it| it.wait_named(3));
    assert_eq!(sites[0].answers(), sites[2].answers());
}

#[codis_bed::test]
fn a_successor_answers_as_its_predecessor_did() {
    let server = Server::start(&[]);
    let [mut first, second] = cluster(&server, "proxy_handover = \"handover.sock\"");
    wait_for("both are settled", || {
        let asked = |it: &Site| ask(&it.place.admin, "GET", "/proxy/announcement", "", b"");
        [&first, &second]
            .iter()
            .all(|it| asked(it).json()["standing"] == "settled")
    });
    let before = first.answers();
    let host = before.iter().position(|it| *it == first.name()).unwrap();
    let mut subscriber = second.client(host as u8 + 1);
    subscriber.run(&["PSUBSCRIBE", "*"]);
    let port = first.port.clone();
    without_a_failure(
        || {
            std::thread::sleep(Duration::from_millis(2));
            let connected = TcpStream::connect(&port);
            connected.map(drop).map_err(|it| it.to_string())
        },
        |served| {
            let successor = first.place.start(&["--takeover"]);
            assert_eq!(first.daemon.wait(), Some(0), "{}", first.place.said());
            first.daemon = successor;
            served();
        },
    );
    wait_for("the probes have left", || {
        first.metrics().contains("port_clients 0\n")
    });
    assert_eq!(first.answers(), before);
    assert_eq!(subscriber.text(&["PING"]), "pong ", "it has got no event");
}

#[codis_bed::test]
fn the_longest_idle_connection_without_a_subscription_makes_room() {
    let server = Server::start(&[]);
    let site = Site::start(&server, "proxy_max_clients = 4");
    let [mut subscriber, mut silent, mut active] = [1, 2, 3].map(|host| site.client(host));
    subscriber.text(&["SUBSCRIBE", "+switch-master"]);
    let mut leaked = Vec::new();
    for _ in 0..20 {
        assert_eq!(active.text(&["PING"]), "PONG");
        let mut client = site.client(4);
        let asked = client.text(&["SENTINEL", "GET-PRIMARY-ADDR-BY-NAME", "mymaster"]);
        assert_eq!(asked, site.name());
        leaked.push(client);
    }
    assert!(silent.try_read().is_none() && leaked[0].try_read().is_none());
    assert!(subscriber.text(&["PING"]).starts_with("pong"));
    assert!(active.text(&["SENTINEL", "PRIMARIES"]).contains("mymaster"));
    assert!(
        active
            .text(&["SENTINEL", "PRIMARY", "mymaster"])
            .contains("mymaster")
    );
}

#[codis_bed::test]
fn the_port_has_its_own_limit_and_password_and_the_log_names_each_remedy() {
    let server = Server::start(&[]);
    let site = Site::start(
        &server,
        "proxy_max_clients = 8\nproxy_sentinel_auth = \"pw\"",
    );
    let mut clients = Vec::from_iter((1..=8).map(|host| site.client(host)));
    for client in &mut clients {
        assert!(client.text(ASK).starts_with("-NOAUTH"));
    }
    for client in &mut clients {
        client.text(&["AUTH", "pw"]);
        client.text(&["SUBSCRIBE", "+switch-master"]);
    }
    let refusal = site.client(9).read().text();
    assert_eq!(refusal, "-ERR max number of clients reached");
    let error = site.place.client().text(ASK);
    let (_, port) = site.port.split_once(':').unwrap();
    assert!(error.ends_with(&format!("to port {port}")), "{error}");

    clients[0].text(&["UNSUBSCRIBE"]);
    let client = &mut site.client(9);
    assert!(client.text(&["AUTH", "other"]).starts_with("-WRONGPASS"));
    client.send_raw(b"AUTH \"pw\"\r\n");
    assert_eq!(client.read().text(), "OK");
    assert_eq!(client.text(ASK), site.name());
    assert_eq!(client.text(&[ASK[0], ASK[1], "a\nb"]), "(nil array)");
    assert!(
        client
            .text(&["PING", &"x".repeat(20_000)])
            .contains("more than 8192 bytes")
    );
    for key in [
        "proxy_max_clients",
        "proxy_sentinel_auth",
        "proxy_sentinel_masters",
    ] {
        wait_for(key, || {
            let said = site.place.said();
            said.lines()
                .any(|it| it.contains("[WARN]") && it.contains(key))
        });
    }
}

#[codis_bed::test]
fn a_proxy_that_is_not_online_sends_clients_to_the_next_sentinel() {
    let port = format!("127.0.0.1:{}", free_port());
    let place = Place::new(&format!("proxy_sentinel_addr = {port:?}"));
    let _proxy = place.start(&[]);
    wait_for("it runs", || place.status("/live") == 200);
    let mut client = Client::connect(&port);
    assert!(client.text(ASK).starts_with("-LOADING"));
    assert!(client.try_read().is_none());
}

#[codis_bed::test]
fn the_socket_unit_serves_only_with_the_setting() {
    let (server, mut place) = (Server::start(&[]), Place::new(""));
    let sockets = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [addr, admin, _, port] = sockets
        .each_ref()
        .map(|it| it.local_addr().unwrap().to_string());
    let served = addr.replace(':', " ");
    (place.addr, place.admin) = (addr, admin);
    place.write_slots(&spread(&[&server], 0));
    let unused = "-ERR this port is not in use: check proxy_sentinel_addr";
    for (setting, reply) in [(&*port, &*served), ("", unused)] {
        place.write_settings(&format!("proxy_sentinel_addr = {setting:?}"));
        let _proxy = activated(&place, &sockets.each_ref(), "/nonexistent");
        assert_eq!(Client::connect(&port).text(ASK), reply);
    }
}
