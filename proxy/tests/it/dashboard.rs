//! Coming online through a real dashboard.
//!
//! The dashboard is the binary of its own crate, beside this test in the target directory;
//! `scripts/test` builds all binaries first.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use codis_bed::process::{Spec, local};
use codis_bed::product::{Bed, PRODUCT};
use codis_bed::relay::Relay;
use codis_core::model::SlotMapping;
use codis_core::slot::SLOTS;
use codis_core::xauth;
use codis_runtime::http;

use super::harness::{Client, Server, Text, free_port, wait_for};
use super::stores::{Kind, Store};

/// A dashboard on `port` whose coordinator is named by flags.
fn dashboard(bed: &Bed, port: u16) -> Spec {
    bed.dashboard_spec("127.0.0.1", port)
        .unset("coordinator_name")
        .unset("coordinator_addr")
        .set("migration_timeout", "1s")
}

/// Makes a group of one server at the dashboard, and assigns all slots to it.
fn give_all_slots_to(server: &Server, admin: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = http::Client::new(Duration::from_secs(1), Duration::from_secs(20));
    let put = |path: String| {
        let asked = client.put::<serde_json::Value>(admin, &path);
        runtime.block_on(asked).map_err(|error| error.to_string())
    };
    let xauth = xauth::dashboard(PRODUCT);
    wait_for("the dashboard works", || {
        put(format!("/api/topom/group/create/{xauth}/1")).is_ok()
    });
    put(format!("/api/topom/group/add/{xauth}/1/{}", server.addr())).unwrap();
    let mappings: Vec<_> = (0..SLOTS as u16)
        .map(|id| SlotMapping {
            id,
            group_id: 1,
            ..SlotMapping::default()
        })
        .collect();
    let path = format!("/api/topom/slots/assign/{xauth}");
    let assigned = client.put_json::<_, serde_json::Value>(admin, &path, &mappings);
    runtime.block_on(assigned).unwrap();
}

/// Both ways to name a dashboard lead online, also when the proxy is there first; a dashboard of
/// another product ends the proxy.
#[codis_bed::test]
fn a_dashboard_is_found_by_address_and_by_its_record() {
    let (bed, server) = (Bed::new(), Server::start(&[]));
    let root = bed.path("coordinator").display().to_string();
    let (port, ports) = (free_port(), [free_port(), free_port()]);
    let (admin, addrs) = (
        local(port).to_string(),
        ports.map(|it| local(it).to_string()),
    );
    let [first, second] = ports.map(|it| bed.proxy_spec(free_port(), it));
    // Of several addresses, one without a listener is skipped.
    let by_address = format!("--dashboard=127.0.0.1:1,{admin}");
    let by_record = format!("--filesystem={root}");
    let first = first.arg(by_address);
    let _first = first.launch();
    wait_for("the proxy listens", || {
        TcpStream::connect(&addrs[0]).is_ok()
    });
    let mut refused = Client::connect(&addrs[0]);
    assert_eq!(refused.read().text(), "-ERR router is not online");
    let _dashboard = dashboard(&bed, port).arg(&by_record).launch();
    let _second = second.arg(&by_record).launch();
    wait_for("the proxy listens", || {
        TcpStream::connect(&addrs[1]).is_ok()
    });

    give_all_slots_to(&server, &admin);
    for addr in &addrs {
        wait_for("the proxy serves", || {
            let mut client = Client::connect(addr);
            client.stream.write_all(b"SET k v\r\n").unwrap();
            client.try_read().is_some_and(|reply| reply.text() == "OK")
        });
    }

    let other = first
        .arg("--product_name=other")
        .command()
        .output()
        .unwrap();
    assert_eq!(other.status.code(), Some(1));
}

/// The same through coordinators across the network, with a password where there are users.
#[codis_bed::test]
fn a_dashboard_is_found_in_etcd_and_in_zookeeper() {
    for (kind, auth) in [(Kind::Etcd, ""), (Kind::ZooKeeper, "codis:s3cret")] {
        let store = Store::start(kind);
        let (bed, server) = (Bed::new(), Server::start(&[]));
        let (port, data) = (free_port(), free_port());
        let (admin, addr) = (local(port).to_string(), local(data).to_string());
        let by_record = format!("--{}={}", store.name(), store.addr());
        let password = (!auth.is_empty()).then(|| format!("--{}-auth={auth}", store.name()));
        // The proxy starts first and polls until the dashboard has stored its address.
        let proxy = bed.proxy_spec(free_port(), data).arg(&by_record);
        let _proxy = proxy.args(password).launch();
        wait_for("the proxy listens", || TcpStream::connect(&addr).is_ok());
        let dashboard = dashboard(&bed, port).set("coordinator_auth", auth);
        let _dashboard = dashboard.arg(&by_record).launch();
        give_all_slots_to(&server, &admin);
        wait_for("the proxy serves", || {
            let mut client = Client::connect(&addr);
            client.stream.write_all(b"SET k v\r\n").unwrap();
            client.try_read().is_some_and(|reply| reply.text() == "OK")
        });
    }
}

/// After hosts have swapped addresses, a cached name leads the dashboard to the wrong proxy.
#[codis_bed::test]
fn a_proxy_asks_again_if_the_dashboard_started_another_one() {
    let (bed, server) = (Bed::new(), Server::start(&[]));
    let root = format!("--filesystem={}", bed.path("coordinator").display());
    let (port, name, data) = (free_port(), free_port(), free_port());
    let _dashboard = dashboard(&bed, port).arg(&root).launch();
    give_all_slots_to(&server, &local(port).to_string());
    let mut other = bed.proxy_spec(name, free_port()).launch();
    wait_for("the other proxy listens", || {
        TcpStream::connect(local(name).to_string()).is_ok()
    });
    let admin = free_port();
    let proxy = bed.proxy_spec(admin, data).arg(&root);
    let proxy = proxy.arg(format!("--host-admin={}", local(name))).launch();
    wait_for("the proxy notices", || {
        proxy.log().contains("the dashboard reached another proxy")
    });

    other.kill();
    let listener = TcpListener::bind(("127.0.0.1", name)).unwrap();
    let _relay = Relay::over(listener, &local(admin).to_string());
    wait_for("the proxy serves", || {
        let mut client = Client::connect(&local(data).to_string());
        client.stream.write_all(b"PING\r\n").unwrap();
        client.try_read().is_some_and(|it| it.text() == "PONG")
    });
}
