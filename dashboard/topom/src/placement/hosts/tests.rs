//! Drains and balances of products that are written as text.

use codis_core::api::{GroupSet, SentinelStatus, ServerStatus};

use super::*;

struct Product(Status, Stats);

fn health(is_up: bool) -> Health {
    Health {
        state: if is_up { "up" } else { "down" }.to_owned(),
        ..Health::default()
    }
}

impl Product {
    /// Each word is a group, and each letter the host of a server. A capital runs Redis 8.
    fn new(groups: &str) -> Self {
        let (mut status, mut stats) = (Status::default(), Stats::default());
        for (id, hosts) in (1..).zip(groups.split(' ')) {
            let server = |host: char| {
                let addr = format!("{}:{id}", host.to_ascii_lowercase());
                let version = if host.is_uppercase() { "8.0" } else { "7.0" };
                let fields = &mut stats.group.stats.entry(addr.clone()).or_default().stats;
                fields.insert("redis_version".to_owned(), version.to_owned());
                ServerStatus {
                    addr,
                    health: health(true),
                    replication: "in-sync".to_owned(),
                    ..ServerStatus::default()
                }
            };
            let servers = hosts.chars().map(server).collect();
            stats
                .write_ack
                .sets
                .insert(id.to_string(), GroupSet::default());
            status.groups.push(GroupStatus {
                id,
                slots: 1,
                servers,
                paused: None,
            });
        }
        Self(status, stats)
    }

    fn hosts<'a>(&'a self, drained: &'a str) -> Hosts<'a> {
        Hosts {
            status: &self.0,
            stats: &self.1,
            drained: drained.split_whitespace().collect(),
        }
    }

    /// The last of the hosts is the new one.
    fn obstacles(&self, drained: &str) -> String {
        let host = &drained[drained.len() - 1..];
        self.hosts(drained)
            .obstacles(host, &Others::default())
            .join("; ")
    }
}

fn targets(moves: &[Switchover]) -> String {
    Vec::from_iter(moves.iter().map(|it| &*it.to)).join(" ")
}

#[test]
fn a_drain_needs_a_copy_on_a_host_that_stays() {
    let mut product = Product::new("ab bc ca");
    assert_eq!(product.obstacles("a"), "");
    assert_eq!(targets(&product.hosts("a").evacuations()), "b:1");
    let lacks = "group 1 has no replica in sync on another host";
    assert_eq!(product.obstacles("a b"), lacks);
    product.1.write_ack.sets.get_mut("3").unwrap().min = 1;
    assert!(product.obstacles("a").starts_with("group 3 would keep 0"));
    "replicating".clone_into(&mut product.0.groups[0].servers[1].replication);
    assert!(product.obstacles("a").starts_with(lacks));
}

#[test]
fn a_drain_keeps_the_quorums() {
    let mut product = Product::new("ab");
    let sentinel = |(addr, is_up): (&str, bool)| SentinelStatus {
        addr: addr.to_owned(),
        health: health(is_up),
        groups: 1,
    };
    product.0.sentinels = [("x:1", true), ("y:1", true), ("z:1", false)]
        .map(sentinel)
        .into();
    product.0.quorum = 2;
    assert_eq!([product.obstacles("z"), product.obstacles("a")], ["", ""]);
    assert!(product.obstacles("x").starts_with("1 running sentinels"));
    let others = Others {
        coordinators: vec![
            ("a:2".into(), true),
            ("b:2".into(), true),
            ("c:2".into(), false),
        ],
        dashboards: vec!["a:3".into()],
    };
    assert_eq!(product.hosts("a").obstacles("a", &others).len(), 2);
}

#[test]
fn masters_go_to_the_oldest_version_and_then_to_the_emptiest_host() {
    let product = Product::new("aBc abd abd");
    assert_eq!(targets(&product.hosts("a").evacuations()), "c:1 b:2 d:3");
}

#[test]
fn a_balance_follows_chains_and_moves_nothing_else() {
    let plan = |groups, drained| targets(&Product::new(groups).hosts(drained).balance());
    assert_eq!(plan("ab bc ca", ""), "");
    assert_eq!(plan("ba bc ca", ""), "a:1");
    assert_eq!(plan("ab ab bc", ""), "b:1 c:3");
    assert_eq!(plan("ba bc ca", "a"), "");
    assert_eq!(plan("aB aB", ""), "");
}

#[test]
fn a_priority_is_raised_once_and_restored() {
    for present in [0, 1, 100, 999_999_999] {
        let drained = priority(priority(present, true), true);
        assert_eq!(
            (drained > present, priority(drained, false)),
            (present > 0, present)
        );
    }
}

#[test]
fn a_master_with_a_full_disk_moves_only_to_a_replica_with_room() {
    for (full, expected) in [
        ("", ""),
        ("b", ""),
        ("a", "b:1"),
        ("ab", "c:1"),
        ("abc", ""),
    ] {
        let mut product = Product::new("abc");
        for host in full.chars() {
            let poll = product.1.group.stats.get_mut(&format!("{host}:1")).unwrap();
            let field = codis_core::sickness::FIELD.to_owned();
            poll.stats.insert(field, "disk-full".to_owned());
        }
        assert_eq!(
            targets(&product.hosts("").relocations()),
            expected,
            "{full}"
        );
    }
}
