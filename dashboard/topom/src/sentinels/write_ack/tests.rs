use std::collections::BTreeSet;

use codis_core::api::{ProxyStats, SentinelMonitored};
use codis_core::model::{GroupServer, Sentinel, SlotMapping};

use super::*;
use crate::Records;

/// One group with a replica, two sentinels unless more are added, and a proxy.
struct Product {
    fence: Fence,
    sentinels: BTreeMap<String, SentinelStats>,
    proxies: BTreeMap<String, ProxyReport>,
    registered: BTreeSet<String>,
    too_old: BTreeSet<String>,
    servers: BTreeMap<String, ServerKind>,
}

const OURS: &str = "write-ack-sync=no config-epoch=1 fence-tested=yes";

impl Product {
    /// It meets all conditions of the default.
    fn complete() -> Self {
        let mut product = Self::new();
        product.sentinel("s:3", OURS);
        product
    }

    fn new() -> Self {
        let mut product = Self {
            fence: Fence {
                leases: true,
                ..Fence::default()
            },
            sentinels: BTreeMap::new(),
            proxies: BTreeMap::new(),
            registered: BTreeSet::new(),
            too_old: BTreeSet::new(),
            servers: ["a:1", "b:1"]
                .map(|it| (it.to_owned(), ServerKind::Stock))
                .into(),
        };
        for addr in ["s:1", "s:2"] {
            product.sentinel(addr, OURS);
        }
        product.proxy(Some(0));
        product
    }

    fn sentinel(&mut self, addr: &str, fields: &str) {
        let fields = fields.split(' ').filter_map(|field| field.split_once('='));
        let monitor = SentinelMonitored {
            master: fields.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
            slaves: Vec::new(),
        };
        self.registered.insert(addr.to_owned());
        let sentinel = [("p-1".to_owned(), monitor)].into();
        self.sentinels.insert(
            addr.to_owned(),
            SentinelStats {
                sentinel,
                ..SentinelStats::default()
            },
        );
    }

    fn proxy(&mut self, write_ack: Option<u16>) {
        let stats = Some(ProxyStats {
            write_ack,
            ..ProxyStats::default()
        });
        self.proxies.insert(
            "t".to_owned(),
            ProxyReport {
                stats,
                ..ProxyReport::default()
            },
        );
    }

    fn with<T>(&self, file: impl Into<Option<WriteAck>>, ask: impl FnOnce(Observed<'_>) -> T) -> T {
        let server = |addr: &str| GroupServer {
            addr: addr.to_owned(),
            ..GroupServer::default()
        };
        let cluster = Cluster::load(Records {
            groups: vec![Group {
                id: 1,
                servers: vec![server("a:1"), server("b:1")],
                ..Group::default()
            }],
            slots: vec![SlotMapping {
                group_id: 1,
                ..SlotMapping::default()
            }],
            proxies: vec![Proxy {
                token: "t".to_owned(),
                admin_addr: "p:1".to_owned(),
                ..Proxy::default()
            }],
            sentinel: Sentinel {
                servers: self.registered.iter().cloned().collect(),
                ..Sentinel::default()
            },
            fence: self.fence.clone(),
            ..Records::default()
        });
        ask(Observed {
            product: "p",
            file: file.into(),
            servers: &self.servers,
            has_leases: true,
            cluster: &cluster,
            sentinels: &self.sentinels,
            proxies: &self.proxies,
            aliases: &Aliases::default(),
            too_old: &self.too_old,
        })
    }

    /// Makes the dashboard's next step, and returns what it then shows.
    fn step(&mut self, file: Option<WriteAck>) -> WriteAckSection {
        self.fence = self.with(file, |seen| seen.fence());
        self.with(file, |seen| seen.section())
    }

    fn refusal(&self, mode: WriteAck) -> String {
        let stored = self.with(WriteAck::default(), |seen| seen.store(Some(mode)));
        stored.err().map(|it| it.to_string()).unwrap_or_default()
    }
}

#[test]
fn sync_is_refused_with_the_name_of_each_obstacle() {
    let mut product = Product::new();
    assert_eq!(product.refusal(WriteAck::Sync), "");
    product.sentinel("s:1", "config-epoch=1");
    product.sentinels.remove("s:2");
    product.proxy(None);
    let refusal = product.refusal(WriteAck::Sync);
    for part in [
        "[s:1] is redis-sentinel",
        "[s:2] does not answer",
        "[p:1] is a Codis 3.2",
    ] {
        assert!(refusal.contains(part), "{refusal}");
    }
    assert!(!product.with(WriteAck::Sync, |seen| seen.wants_sets()));
    assert_eq!(
        product
            .with(WriteAck::Sync, |seen| seen.section())
            .pending
            .len(),
        3
    );
    assert_eq!(product.refusal(WriteAck::Replicas(1)), "");
    assert!(
        product
            .refusal(WriteAck::Replicas(2))
            .contains("group-[1] has too few")
    );
}

#[test]
fn the_old_guard_ends_after_the_new_one_has_begun() {
    let mut product = Product::new();
    product.proxy(Some(1));
    let step = |product: &Product, mode| {
        product.with(mode, |seen| {
            (seen.wants_sets(), seen.outdated_proxies().len())
        })
    };
    assert_eq!(step(&product, WriteAck::Sync), (true, 0));
    product.fence.sync = true;
    product.sentinel("s:1", "write-ack-sync=yes config-epoch=2 in-sync-set=0/a/h");
    assert_eq!(step(&product, WriteAck::Sync), (true, 1));
    product.proxy(Some(0));
    assert_eq!(step(&product, WriteAck::Replicas(1)), (true, 1));
    product.proxy(Some(1));
    assert_eq!(step(&product, WriteAck::Replicas(1)), (false, 0));
}

#[test]
fn silence_does_not_end_the_mode_and_the_highest_epoch_has_the_set() {
    let mut product = Product::new();
    product.fence.sync = true;
    product.proxies.clear();
    product.sentinel(
        "s:1",
        "write-ack-sync=yes config-epoch=2 in-sync-set=0/a/h/b@b:1",
    );
    let section = |product: &Product| product.with(WriteAck::Sync, |seen| seen.section());
    assert!(product.with(WriteAck::Sync, |seen| seen.wants_sets()));
    assert_eq!(section(&product).pending, [""; 0]);
    assert_eq!(section(&product).sets["1"].members, ["b:1"]);
    product.sentinel(
        "s:2",
        "write-ack-sync=yes config-epoch=3 in-sync-set=0/a/h in-sync-empty-time=70",
    );
    assert_eq!(section(&product).sets["1"].single_copy_ms, Some(70));
}

type Fault = fn(&mut Product);

/// What keeps the default from starting, and how the status names it.
const OBSTACLES: [(Fault, &str); 9] = [
    (|it| drop(it.registered.pop_last()), "has 2 of 3 sentinels"),
    (|it| it.registered.clear(), "has no sentinels"),
    (
        |it| it.sentinel("s:3", "config-epoch=1"),
        "[s:3] is redis-sentinel",
    ),
    (
        |it| it.sentinels.get_mut("s:3").unwrap().timeout = true,
        "[s:3] does not answer",
    ),
    (|it| it.proxy(None), "[p:1] is a Codis 3.2 proxy"),
    (
        |it| it.proxies.get_mut("t").unwrap().stats = None,
        "[p:1] does not answer",
    ),
    (
        |it| *it.servers.get_mut("b:1").unwrap() = ServerKind::Codis,
        "[b:1] is codis-server 3.2",
    ),
    (
        |it| *it.servers.get_mut("b:1").unwrap() = ServerKind::Silent,
        "[b:1] does not answer",
    ),
    (|it| it.servers.clear(), "[a:1] does not answer"),
];

#[test]
fn the_default_names_what_it_waits_for_and_is_no_warning() {
    for (fault, named) in OBSTACLES {
        let mut product = Product::complete();
        fault(&mut product);
        let section = product.step(None);
        assert!(section.waits_for[0].contains(named), "{section:?}");
        assert_eq!(
            (section.mode, section.pending),
            (WriteAck::Replicas(0), vec![])
        );
        assert_eq!(section.is_starting, product.servers.is_empty(), "{named}");
        assert!(!product.fence.sync, "{named}");
    }
}

#[test]
fn the_default_outlasts_each_obstacle_and_warns_if_it_loses_its_leases() {
    for (fault, named) in OBSTACLES {
        let mut product = Product::complete();
        let section = product.step(None);
        assert!(section.is_default && !section.stored && section.pending.is_empty());
        // An older dashboard knows only this field.
        assert_eq!(product.fence.write_ack, Some(WriteAck::Sync));
        fault(&mut product);
        assert_eq!(product.step(None).mode, WriteAck::Sync, "{named}");
        assert!(product.fence.sync, "{named}");
        (product.fence.leases, product.fence.sync) = (false, false);
        let section = product.step(None);
        assert!(
            section.mode == WriteAck::Sync && !section.pending.is_empty(),
            "{named}"
        );
    }
}

#[test]
fn a_written_mode_prevents_the_default_and_ends_it() {
    let zero = Some(WriteAck::Replicas(0));
    let mut product = Product::complete();
    let before = product.fence.clone();
    assert!(product.step(zero).waits_for.is_empty());
    assert_eq!(product.fence, before);
    product.step(None);
    product.step(zero);
    assert_eq!(product.fence, before);
    product.fence.write_ack = zero;
    assert!(product.step(None).stored && !product.fence.sync);
}

#[test]
fn a_deleted_line_leaves_no_write_unprotected() {
    let mut product = Product::new();
    product.step(Some(WriteAck::Sync));
    assert_eq!(product.step(None).mode, WriteAck::Sync);
    assert!(product.fence.sync && product.fence.is_default);

    let mut product = Product::complete();
    product.proxy(Some(1));
    product.servers.clear();
    assert!(product.with(None, |seen| seen.outdated_proxies().is_empty()));
}

#[test]
fn sync_does_not_start_beside_a_sentinel_that_is_too_old() {
    let mut product = Product::complete();
    product.too_old.insert("s:2".to_owned());
    let section = product.step(None);
    assert!(
        !product.fence.sync && section.waits_for[0].contains("s:2"),
        "{section:?}"
    );
    product.too_old.clear();
    assert_eq!(product.step(None).mode, WriteAck::Sync);
}

#[test]
fn the_default_waits_until_each_sentinel_has_the_rights_of_the_fence() {
    for (fields, named, is_starting) in [
        ("fence-tested=yes fence-denied=b:1", "b:1 denies", false),
        ("fence-tested=no", "have not tested", true),
        ("", "older than 0.7", false),
    ] {
        let mut product = Product::complete();
        product.sentinel("s:2", &format!("write-ack-sync=no {fields}"));
        let section = product.step(None);
        assert!(section.waits_for[0].contains(named), "{section:?}");
        assert_eq!(
            (product.fence.sync, section.is_starting),
            (false, is_starting)
        );
        product.sentinel("s:2", OURS);
        assert_eq!(product.step(None).mode, WriteAck::Sync);
    }
}
