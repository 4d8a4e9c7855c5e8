//! Following sentinels without a dashboard.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use codis_bed::fake::{Fake, bulk};
use codis_bed::process::{Process, Signal, Spec, local, neighbour};
use codis_core::model;
use codis_core::resp::Value;

use super::harness::{Fixture, Server, Text, free_port, settings, slot, wait_for};

/// A sentinel, by default a stock one.
pub(crate) struct Sentinel {
    pub port: u16,
    process: Process,
    _dir: tempfile::TempDir,
}

impl Sentinel {
    pub(crate) fn start(name: &str, master: &Server) -> Self {
        Self::start_with(name, master, "")
    }

    /// With more lines in its file.
    pub(crate) fn start_with(name: &str, master: &Server, more: &str) -> Self {
        Self::run("redis-sentinel".into(), name, master, more)
    }

    /// The same, one of ours.
    pub(crate) fn start_ours(name: &str, master: &Server, more: &str) -> Self {
        Self::run(neighbour("codis-sentinel"), name, master, more)
    }

    fn run(program: PathBuf, name: &str, master: &Server, more: &str) -> Self {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        let process = Spec::sentinel(program, dir.path(), &local(port))
            .monitor(name, &local(master.port), 2, Duration::from_secs(2))
            .lines(&format!("sentinel failover-timeout {name} 5000"))
            .lines(more)
            .launch();
        Self {
            port,
            process,
            _dir: dir,
        }
    }

    pub(crate) fn addr(&self) -> String {
        local(self.port).to_string()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }
}

#[codis_bed::test]
fn stock_sentinels_are_followed_by_majority() {
    let (mut master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let sentinels: Vec<_> = (0..3)
        .map(|_| Sentinel::start("codis-demo-1", &master))
        .collect();
    wait_for("sentinels know each other", || {
        sentinels.iter().all(|s| {
            std::net::TcpStream::connect(("127.0.0.1", s.port)).is_ok() && {
                let mut client = super::harness::Client::connect(&format!("127.0.0.1:{}", s.port));
                let text = client.text(&["INFO", "sentinel"]);
                text.contains("slaves=1,sentinels=3")
            }
        })
    });
    let fixture = Fixture::online(settings(), &[&master]);
    let servers = sentinels
        .iter()
        .map(|s| format!("127.0.0.1:{}", s.port))
        .collect();
    let body = model::Sentinel {
        servers,
        out_of_sync: false,
    };
    fixture.put_body("sentinels", &body).unwrap();
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "before"]), "OK");
    wait_for("replicated", || {
        replica.run(&["GET", "k"]).text() == "before"
    });
    master.kill();
    wait_for("the proxy follows", || {
        fixture.stats().sentinels.masters.get("1") == Some(&replica.addr())
    });
    assert_eq!(client.text(&["GET", "k"]), "before");
    assert_eq!(client.text(&["SET", "k", "after"]), "OK");
    let stats = fixture.stats().sentinels;
    assert!(stats.switched && stats.epochs["1"].0 > 0, "{stats:?}");

    // A dashboard that missed it, and knows no epochs, does not bring the old master back.
    let stale: Vec<_> = (0..1024).map(|id| slot(id, 1, &master.addr(), 0)).collect();
    fixture.fill(&stale).unwrap();
    assert!(
        fixture
            .slot_table()
            .iter()
            .all(|s| s.backend_addr == replica.addr())
    );
    assert_eq!(client.text(&["GET", "k"]), "after");

    // A dashboard of ours does not either, even if no sentinel answers.
    drop(sentinels);
    wait_for("the proxy has lost all sentinels", || {
        fixture.stats().sentinels.unfollowed.len() == 3
    });
    let mut stale = stale;
    stale.iter_mut().for_each(|slot| slot.group_index = 1);
    fixture.fill(&stale).unwrap();
    assert_eq!(client.text(&["GET", "k"]), "after");
}

/// A sentinel whose topology is always this one record.
fn scripted_sentinel(snapshot: String) -> Fake {
    Fake::start(move |words, proxy| match words {
        ["SENTINEL", "TOPOLOGY", _] => proxy.reply(&Value::array([bulk(&snapshot)])),
        ["SUBSCRIBE", channels @ ..] => proxy.subscribe(channels),
        _ => proxy.reply(&Value::ok()),
    })
}

fn record(master: &Server, epoch: u64) -> String {
    let (name, port) = ("codis-demo-1", master.port);
    serde_json::json!({
        "name": name, "epoch": epoch, "master": format!("127.0.0.1:{port}"), "sentinel": "x",
    })
    .to_string()
}

#[codis_bed::test]
fn one_topology_message_moves_the_group() {
    let (old, new) = (Server::start(&[]), Server::start(&[]));
    let fixture = Fixture::online(settings(), &[&old]);
    // The snapshot never changes, so only the message can move the group.
    let sentinel = scripted_sentinel(record(&old, 3));
    let addr = sentinel.addr.clone();
    fixture
        .put_body(
            "sentinels",
            &model::Sentinel {
                servers: vec![addr],
                out_of_sync: false,
            },
        )
        .unwrap();
    wait_for("the snapshot is adopted", || {
        fixture
            .stats()
            .sentinels
            .epochs
            .get("1")
            .is_some_and(|epoch| epoch.0 == 3)
    });
    let mut client = fixture.client();
    assert_eq!(client.text(&["SET", "k", "old"]), "OK");
    new.run(&["SET", "k", "new"]);
    wait_for("a subscriber receives the message", || {
        sentinel.publish("+topology", &record(&new, 4)) > 0
    });
    wait_for("the group has moved", || {
        client.text(&["GET", "k"]) == "new"
    });
    let asked = Instant::now();
    while asked.elapsed() < Duration::from_millis(1500) {
        assert_eq!(
            client.text(&["GET", "k"]),
            "new",
            "the older snapshot moves nothing back"
        );
    }
}
