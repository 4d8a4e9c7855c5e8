//! The proxy as a Redis Cluster of one node, compared with a real one.

use super::daemon::Place;
use super::harness::{Client, Fixture, Server, Text, free_port, settings, spread, wait_for};

/// Returns the bytes of a reply, with the identity of the node replaced.
fn anonymous(client: &mut Client, request: &[&str]) -> String {
    let id = client.text(&["CLUSTER", "MYID"]);
    assert_eq!(id.len(), 40);
    let port = client.stream.peer_addr().unwrap().port();
    client.send(request);
    let reply = String::from_utf8(client.try_read_raw().unwrap()).unwrap();
    let reply = reply.replace(&id, "ID");
    reply.replace(&format!(":{port}\r"), ":PORT\r")
}

#[codis_bed::test]
fn replies_are_those_of_a_cluster_of_one_node() {
    let bus = free_port().to_string();
    let node = Server::start(&["--cluster-enabled", "yes", "--cluster-port", &bus]);
    node.run(&["CONFIG", "SET", "cluster-announce-ip", "127.0.0.1"]);
    node.run(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    wait_for("the node has its address", || {
        node.run(&["CLUSTER", "SLOTS"]).text().contains("127.0.0.1")
    });
    let server = Server::start(&[]);
    let mut with = settings();
    with.proxy_cluster_commands = true;
    let fixture = Fixture::online(with, &[&server]);
    let (mut ours, mut real) = (fixture.client(), node.client());
    for protocol in ["2", "3"] {
        for client in [&mut ours, &mut real] {
            assert!(client.text(&["HELLO", protocol]).contains("mode cluster"));
        }
        let keys = ["", "123456789", "{a}b", "{}a", "a{b", "{{a}}", "{}{a}", "é"];
        let keys = keys.map(|key| vec!["CLUSTER", "KEYSLOT", key]);
        let others = [
            "CLUSTER slots",
            "CLUSTER SHARDS",
            "CLUSTER",
            "CLUSTER KEYSLOT",
            "READONLY",
            "READWRITE",
            "ASKING",
        ];
        let others = others.map(|line| line.split(' ').collect());
        for request in keys.iter().chain(&others) {
            let wanted = anonymous(&mut real, request);
            // Some versions list an empty host name.
            let wanted = wanted.replace("$8\r\nhostname\r\n$0\r\n\r\n", "");
            assert_eq!(anonymous(&mut ours, request), wanted, "{request:?}");
        }
    }
    let (id, address) = (ours.text(&["CLUSTER", "MYID"]), &fixture.proxy().addr);
    let nodes = ours.text(&["CLUSTER", "NODES"]);
    assert!(nodes.starts_with(&format!("{id} {address}@")), "{nodes}");
    assert!(nodes.ends_with(" myself,master - 0 0 1 connected 0-16383\n"));
    let info = ours.text(&["CLUSTER", "INFO"]);
    assert!(info.starts_with("cluster_state:ok\r\n"), "{info}");
    let info = ours.text(&["INFO"]);
    assert!(info.contains("cluster_enabled:1") && info.contains("redis_mode:cluster"));
    assert!(
        ours.text(&["INFO", "cluster"])
            .contains("cluster_enabled:1")
    );
    assert!(ours.text(&["CLUSTER", "RESET"]).ends_with("is not allowed"));
}

#[codis_bed::test]
fn by_default_the_error_is_that_of_a_single_server_and_the_log_names_the_setting() {
    let server = Server::start(&[]);
    let place = Place::new("");
    place.write_slots(&spread(&[&server], 0));
    let _proxy = place.start(&["--fillslots=slots.json"]);
    place.wait_served();
    let error = place.client().text(&["CLUSTER", "SLOTS"]);
    assert_eq!(error, server.run(&["CLUSTER", "SLOTS"]).text());
    wait_for("the advice is logged", || {
        place.said().contains("set proxy_cluster_commands = true")
    });
}

#[codis_bed::test]
fn the_node_has_the_announced_address() {
    let server = Server::start(&[]);
    let place = Place::new("proxy_cluster_commands = true\nproxy_cluster_announce = \"lb:6379\"");
    place.write_slots(&spread(&[&server], 0));
    let _proxy = place.start(&["--fillslots=slots.json"]);
    place.wait_served();
    for (part, text) in [
        ("SLOTS", " lb 6379 "),
        ("NODES", " lb:6379@"),
        ("SHARDS", "endpoint lb"),
    ] {
        let reply = place.client().text(&["CLUSTER", part]);
        assert!(reply.contains(text), "{reply}");
    }
}
