//! One group of three servers and three sentinels, with one thing wrong at a time.

use codis_core::api::{RemoteError, SentinelMonitored};
use codis_core::model::{GroupServer, Sentinel};
use codis_core::records::GroupTopology;

use super::*;
use crate::Records;

/// The dashboard's observations, which each test modifies.
struct Scene {
    cluster: Cluster,
    servers: BTreeMap<String, ServerStats>,
    sentinels: BTreeMap<String, SentinelStats>,
    aliases: Aliases,
    lacks: BTreeMap<String, Vec<String>>,
    told: BTreeMap<u32, Vec<Blocked>>,
    has_supervisor: bool,
}

fn fields(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

fn records(servers: &[&str], sentinels: &[&str]) -> Cluster {
    let server = |addr: &&str| GroupServer {
        addr: (*addr).to_owned(),
        ..GroupServer::default()
    };
    let group = Group {
        id: 1,
        servers: servers.iter().map(server).collect(),
        ..Group::default()
    };
    let sentinel = Sentinel {
        servers: sentinels.iter().map(|addr| (*addr).to_owned()).collect(),
        ..Sentinel::default()
    };
    let topology = GroupTopology {
        group_id: 1,
        adopted_at: "1970-01-01T00:01:40.000Z".to_owned(),
        ..GroupTopology::default()
    };
    Cluster::load(Records {
        groups: vec![group],
        sentinel,
        topologies: vec![topology],
        ..Records::default()
    })
}

impl Scene {
    fn new() -> Self {
        let replica = || ServerStats {
            stats: fields(&[
                ("role", "slave"),
                ("master_addr", "10.0.0.1:1"),
                ("master_link_status", "up"),
                ("slave_priority", "100"),
            ]),
            ..ServerStats::default()
        };
        let master = ServerStats {
            stats: fields(&[("role", "master")]),
            ..ServerStats::default()
        };
        let watches = || SentinelMonitored {
            master: fields(&[
                ("ip", "10.0.0.1"),
                ("port", "1"),
                ("quorum", "2"),
                ("num-other-sentinels", "2"),
            ]),
            slaves: Vec::new(),
        };
        let sentinel = |addr: &str| {
            let stats = SentinelStats {
                stats: fields(&[(CODIS_SENTINEL_FIELD, "0")]),
                sentinel: BTreeMap::from([("demo-1".to_owned(), watches())]),
                unixtime: 102,
                ..SentinelStats::default()
            };
            (addr.to_owned(), stats)
        };
        Self {
            cluster: records(
                &["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"],
                &["s:1", "s:2", "s:3"],
            ),
            servers: BTreeMap::from([
                ("10.0.0.1:1".to_owned(), master),
                ("10.0.0.2:1".to_owned(), replica()),
                ("10.0.0.3:1".to_owned(), replica()),
            ]),
            sentinels: ["s:1", "s:2", "s:3"].map(sentinel).into(),
            aliases: Aliases::default(),
            lacks: BTreeMap::new(),
            told: BTreeMap::new(),
            has_supervisor: false,
        }
    }

    fn set(&mut self, servers: &[&str], field: &str, value: &str) {
        for addr in servers {
            let stats = &mut self.servers.get_mut(*addr).unwrap().stats;
            stats.insert(field.to_owned(), value.to_owned());
        }
    }

    fn watched(&mut self, sentinel: &str) -> &mut BTreeMap<String, String> {
        let stats = self.sentinels.get_mut(sentinel).unwrap();
        &mut stats.sentinel.get_mut("demo-1").unwrap().master
    }

    /// Returns the reported reasons, each with its server.
    fn reasons(&self) -> Vec<(String, String)> {
        let seen = ObservedProduct {
            product: "demo",
            cluster: &self.cluster,
            servers: &self.servers,
            sentinels: &self.sentinels,
            aliases: &self.aliases,
            lacks: &self.lacks,
            told: &self.told,
            has_supervisor: self.has_supervisor,
        };
        let found = judge(&seen).remove("1").unwrap_or_default();
        let told = |one: Blocked| {
            assert!(one.text.len() > 20, "{one:?}");
            (one.reason, one.server)
        };
        found.into_iter().map(told).collect()
    }
}

fn pairs(all: &[(&str, &str)]) -> Vec<(String, String)> {
    all.iter()
        .map(|(reason, server)| ((*reason).to_owned(), (*server).to_owned()))
        .collect()
}

const REPLICAS: [&str; 2] = ["10.0.0.2:1", "10.0.0.3:1"];

fn of_both(reason: &str) -> Vec<(String, String)> {
    pairs(&REPLICAS.map(|addr| (reason, addr)))
}

#[test]
fn one_replica_that_could_take_over_is_enough() {
    let mut scene = Scene::new();
    assert_eq!(scene.reasons(), []);
    scene.set(&REPLICAS[..1], "slave_priority", "0");
    assert_eq!(scene.reasons(), []);
    scene.set(&REPLICAS[1..], "master_link_status", "down");
    let both = [
        ("priority-zero", "10.0.0.2:1"),
        ("no-replica-in-step", "10.0.0.3:1"),
    ];
    assert_eq!(scene.reasons(), pairs(&both));
    scene.cluster = records(&["10.0.0.1:1"], &["s:1", "s:2", "s:3"]);
    assert_eq!(scene.reasons(), pairs(&[("no-replica", "")]));
}

#[test]
fn a_replica_must_have_the_data_of_its_master() {
    for (field, value) in [
        ("loading", "1"),
        ("master_sync_in_progress", "1"),
        ("master_addr", "10.0.0.9:1"),
    ] {
        let mut scene = Scene::new();
        scene.set(&REPLICAS, field, value);
        assert_eq!(scene.reasons(), of_both("no-replica-in-step"), "{field}");
    }
    let mut scene = Scene::new();
    for addr in REPLICAS {
        scene.servers.get_mut(addr).unwrap().error = Some(RemoteError::new("gone"));
    }
    assert_eq!(scene.reasons(), of_both("no-replica-in-step"));
    // A replica that was not polled yet may be fit, so nothing is reported.
    scene.servers.remove(REPLICAS[0]);
    assert_eq!(scene.reasons(), []);
}

/// While the master is dead all links are down, but the replicas still have their data.
#[test]
fn a_replica_that_lost_a_dead_master_could_take_over() {
    let mut scene = Scene::new();
    scene.set(&REPLICAS, "master_link_status", "down");
    scene.set(&REPLICAS, "master_link_down_since_seconds", "4");
    scene.servers.get_mut("10.0.0.1:1").unwrap().timeout = true;
    assert_eq!(scene.reasons(), []);
    scene.set(&REPLICAS, "master_link_down_since_seconds", "-1");
    assert_eq!(scene.reasons(), of_both("no-replica-in-step"));
}

#[test]
fn a_master_may_be_followed_by_another_address() {
    let mut scene = Scene::new();
    scene.set(&REPLICAS, "master_addr", "redis-1:1");
    assert_eq!(scene.reasons(), of_both("no-replica-in-step"));
    let listed = crate::records::aliases::Listed {
        addr: "redis-1:1".to_owned(),
        run_id: "r1".to_owned(),
    };
    let servers = BTreeMap::from([("r1".to_owned(), "10.0.0.1:1".to_owned())]);
    scene
        .aliases
        .handle_listed(codis_core::time::Time::ZERO, listed, &servers);
    assert_eq!(scene.reasons(), []);
}

#[test]
fn stock_sentinels_want_more_commands_than_ours() {
    let mut scene = Scene::new();
    for addr in REPLICAS {
        scene
            .lacks
            .insert(addr.to_owned(), vec!["config".to_owned()]);
    }
    assert_eq!(scene.reasons(), [], "ours say it themselves");
    scene.told = BTreeMap::from([(
        1,
        vec![blocked("no-permission", "10.0.0.2:1", "x".repeat(30))],
    )]);
    assert_eq!(scene.reasons(), pairs(&[("no-permission", "10.0.0.2:1")]));
    scene.told.clear();
    scene.sentinels.get_mut("s:2").unwrap().stats = fields(&[("redis_version", "7")]);
    assert_eq!(scene.reasons(), of_both("renamed-commands"));
    // Without sentinels the dashboard promotes.
    scene.cluster = records(&["10.0.0.1:1", "10.0.0.2:1"], &[]);
    scene.sentinels.clear();
    scene.has_supervisor = true;
    assert_eq!(scene.reasons(), []);
    let mut lack = |names: &[&str]| {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        scene.lacks.insert("10.0.0.2:1".to_owned(), names);
        scene.reasons()
    };
    assert_eq!(lack(&["config", "slaveof"]), [], "it has REPLICAOF");
    assert_eq!(lack(&["config", "replicaof"]), [], "as Redis 3.2");
    let one = [("renamed-commands", "10.0.0.2:1")];
    assert_eq!(lack(&["slaveof", "replicaof"]), pairs(&one));
}

#[test]
fn enough_sentinels_must_answer_and_watch() {
    let mut scene = Scene::new();
    scene.sentinels.get_mut("s:1").unwrap().timeout = true;
    assert_eq!(scene.reasons(), []);
    scene
        .watched("s:2")
        .insert("quorum".to_owned(), "3".to_owned());
    let few = pairs(&[("too-few-sentinels", "")]);
    assert_eq!(scene.reasons(), few);
    scene
        .watched("s:2")
        .insert("quorum".to_owned(), "2".to_owned());
    // This sentinel counts five, of which two have left or are dead.
    let count = "num-other-sentinels".to_owned();
    scene.watched("s:3").insert(count, "4".to_owned());
    assert_eq!(scene.reasons(), few);

    let mut scene = Scene::new();
    for sentinel in ["s:1", "s:3"] {
        scene.sentinels.get_mut(sentinel).unwrap().sentinel.clear();
    }
    let idle = [("not-monitored", "s:1"), ("not-monitored", "s:3")];
    assert_eq!(scene.reasons(), pairs(&idle));
    scene.sentinels.remove("s:1");
    assert_eq!(scene.reasons(), [], "it was not asked yet");
}

#[test]
fn sentinels_must_agree_about_the_address() {
    let mut scene = Scene::new();
    let mut watch = |sentinel: &str, ip: &str| {
        scene
            .watched(sentinel)
            .insert("ip".to_owned(), ip.to_owned());
        scene.reasons()
    };
    assert_eq!(watch("s:1", "127.0.0.1"), []);
    assert_eq!(watch("s:2", "redis-1"), [], "a name may be any number");
    let of_two = watch("s:2", "192.168.0.1");
    assert_eq!(of_two.len(), 2);
    assert!(
        of_two
            .iter()
            .all(|(reason, _)| reason == "address-mismatch")
    );
    for sentinel in ["s:1", "s:2"] {
        watch(sentinel, "10.0.0.2");
    }
    let other = watch("s:3", "10.0.0.2");
    assert_eq!(other, pairs(&[("address-mismatch", "")]));

    // The sentinels were polled before the master changed.
    for stats in scene.sentinels.values_mut() {
        stats.unixtime = 101;
    }
    assert_eq!(scene.reasons(), []);
}

#[test]
fn without_sentinels_somebody_else_must_watch() {
    let mut scene = Scene::new();
    scene.cluster = records(&["10.0.0.1:1", "10.0.0.2:1"], &[]);
    assert_eq!(scene.reasons(), pairs(&[("no-sentinels", "")]));
    scene.has_supervisor = true;
    assert_eq!(scene.reasons(), []);
}

/// A link whose packets are dropped still shows as up; only the sentinels know the lag.
#[test]
fn the_verdict_of_sentinels_that_measure_lag_counts() {
    let mut scene = Scene::new();
    for word in ["no-replica-in-step", "waiting-for-master", "needs-force"] {
        for stats in scene.sentinels.values_mut() {
            let monitored = stats.sentinel.get_mut("demo-1").unwrap();
            let wait = fields(&[("master-wait-milliseconds", "20000")]);
            monitored.master.extend(wait);
            let refused = |ip| fields(&[("ip", ip), ("port", "1"), ("promotion-refused", word)]);
            monitored.slaves = ["10.0.0.2", "10.0.0.3"].map(refused).into();
        }
        assert_eq!(scene.reasons(), of_both(word));
    }
    // Only the first sentinel is cut off from the master.
    for stats in scene.sentinels.values_mut().skip(1) {
        for replica in &mut stats.sentinel.get_mut("demo-1").unwrap().slaves {
            replica.extend(fields(&[("promotion-refused", "no-replica-in-step")]));
        }
    }
    assert_eq!(scene.reasons(), of_both("no-replica-in-step"));
    scene.set(&REPLICAS, "master_link_status", "down");
    for stats in scene.sentinels.values_mut() {
        stats.sentinel.get_mut("demo-1").unwrap().slaves[0].remove("promotion-refused");
    }
    assert_eq!(scene.reasons(), []);
}
