use codis_core::api::{ProxyStats, SentinelMonitored};
use codis_core::model::{GroupServer, Sentinel, SlotMapping};

use super::*;
use crate::Records;

/// One group with a replica, two sentinels and a proxy.
struct Product {
    fence: Fence,
    sentinels: BTreeMap<String, SentinelStats>,
    proxies: BTreeMap<String, ProxyReport>,
}

impl Product {
    fn new() -> Self {
        let mut product = Self {
            fence: Fence {
                leases: true,
                ..Fence::default()
            },
            sentinels: BTreeMap::new(),
            proxies: BTreeMap::new(),
        };
        for addr in ["s:1", "s:2"] {
            product.sentinel(addr, "write-ack-sync=no config-epoch=1");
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

    fn with<T>(&self, file: WriteAck, ask: impl FnOnce(Observed<'_>) -> T) -> T {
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
                servers: vec!["s:1".to_owned(), "s:2".to_owned()],
                ..Sentinel::default()
            },
            fence: self.fence.clone(),
            ..Records::default()
        });
        ask(Observed {
            product: "p",
            file,
            has_leases: true,
            cluster: &cluster,
            sentinels: &self.sentinels,
            proxies: &self.proxies,
            aliases: &Aliases::default(),
        })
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
