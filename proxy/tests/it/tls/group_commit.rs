//! Links to a master that syncs each write.

use std::time::Duration;

use codis_bed::plain::Client;
use codis_bed::process::Signal;

use super::{HOST, TlsProxy};
use crate::daemon::Daemon;
use crate::harness::{Server, Text, wait_for};

/// A write of some milliseconds. It makes the master count as nearby, however fast its disk is.
const SLOW_WRITE: [&str; 4] = [
    "EVAL",
    "for i = 1, 500000 do end return redis.call('INCR', KEYS[1])",
    "1",
    "slow",
];

fn start() -> (TlsProxy, Server, Daemon) {
    let site = TlsProxy::new("tls_redis = \"on\"");
    let (server, backend) = site.server(&site.authority.issue("server", HOST));
    for setting in [["appendfsync", "always"], ["appendonly", "yes"]] {
        let reply = server.run(&["CONFIG", "SET", setting[0], setting[1]]);
        assert_eq!(reply.text(), "OK");
    }
    site.write_slots(&backend);
    let proxy = site.place.start(&["--fillslots=slots.json", "--ncpu=1"]);
    site.wait_online();
    (site, server, proxy)
}

fn reads(server: &Server) -> u64 {
    let info = server.run(&["INFO", "stats"]).text();
    let (_, rest) = info.split_once("total_reads_processed:").unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[codis_bed::test]
fn writes_that_arrive_during_a_sync_share_one_record() {
    let (site, server, _proxy) = start();
    let mut clients = [(); 20].map(|()| site.place.client());
    wait_for("the proxy has asked whether the master syncs", || {
        for client in &mut clients[..2] {
            client.send(&SLOW_WRITE);
            std::thread::sleep(Duration::from_millis(1));
        }
        clients[..2].iter_mut().for_each(|it| drop(it.read()));
        let calls = server.run(&["INFO", "commandstats"]).text();
        calls.contains("cmdstat_config|get")
    });
    // This reply follows that to the question.
    assert_eq!(clients[0].text(&["GET", "n"]), "(nil)");
    let before = reads(&server);
    server.signal(Signal::STOP);
    for client in &mut clients {
        client.send(&["INCR", "n"]);
        std::thread::sleep(Duration::from_millis(1));
    }
    server.signal(Signal::CONT);
    clients.iter_mut().for_each(|it| drop(it.read()));
    let records = reads(&server) - before;
    assert_eq!(clients[0].text(&["GET", "n"]), "20");
    // Two batches, perhaps a question, and the connection for `INFO`.
    assert!(records <= 7, "{records}");
}

/// Clients whose pipelines fill several records, and check their order.
struct Writers {
    clients: [Client; 16],
    written: usize,
}

impl Writers {
    fn value(number: usize) -> String {
        format!("{number:01000}")
    }

    fn new(site: &TlsProxy) -> Self {
        let mut clients = [(); 16].map(|()| site.place.client());
        for (key, client) in clients.iter_mut().enumerate() {
            let reply = client.text(&["SET", &key.to_string(), &Self::value(0)]);
            assert_eq!(reply, "OK");
        }
        Self {
            clients,
            written: 0,
        }
    }

    fn write(&mut self) {
        const PIPELINE: usize = 16;
        for _ in 0..4 {
            let numbers = self.written..self.written + PIPELINE;
            for (key, client) in self.clients.iter_mut().enumerate() {
                for number in numbers.clone() {
                    client.send(&["SET", &key.to_string(), &Self::value(number + 1), "GET"]);
                }
            }
            for client in &mut self.clients {
                for number in numbers.clone() {
                    assert_eq!(client.read().text(), Self::value(number));
                }
            }
            self.written += PIPELINE;
        }
    }
}

#[codis_bed::test]
fn pipelines_of_several_clients_spread_over_links_and_stay_in_order() {
    let (site, server, _proxy) = start();
    let mut writers = Writers::new(&site);
    wait_for("four links carry writes", || {
        writers.write();
        let links = server.run(&["CLIENT", "LIST"]).text();
        links.matches(" cmd=set ").count() >= 4
    });
}

#[codis_bed::test]
fn a_master_that_refuses_more_links_leaves_the_proxy_ready() {
    let (site, server, _proxy) = start();
    let mut writers = Writers::new(&site);
    assert_eq!(
        server.run(&["CONFIG", "SET", "maxclients", "1"]).text(),
        "OK"
    );
    wait_for("a companion is refused", || {
        writers.write();
        site.place.said().contains("backend link lost")
    });
    // Two checks of the master would end the readiness.
    for _ in 0..7 {
        std::thread::sleep(Duration::from_millis(500));
        writers.write();
        assert_eq!(site.place.status("/ready"), 200);
    }
}
