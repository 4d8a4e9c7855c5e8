//! A product of which one server, one proxy and one sentinel will hang.

use std::ops::{Deref, DerefMut, RangeInclusive};

use codis_core::api::{MasterFields, SentinelStats, Slot};

use codis_bed::double::Double;
use codis_bed::plain::Server;
use codis_bed::product::{Bed, Hang, Product, Proxy, Redis, Remote, call, neighbour, until};
use codis_bed::relay::Relay;

/// Some slots of group 2.
pub(super) const HELD: [u16; 3] = [200, 250, 299];

/// Groups 1 and 2 have a master and a replica each, group 3 the server that hangs; 4 and 5 have one
/// server each that knows its slots.
pub(super) struct HungPeers {
    pub server: Remote,
    pub spare: Vec<Redis>,
    pub good_token: String,
    pub bad: Remote,
    pub bad_token: String,
    pub sentinel: Option<Remote>,
    /// A sentinel that is not part of the product.
    pub more: Redis,
    _doubles: [(Server, Double); 2],
    product: Product,
}

async fn behind_a_relay(redis: Redis) -> Remote {
    let net = Relay::before(&redis.addr).await;
    Remote {
        process: redis.process,
        net,
    }
}

async fn token(admin: &str) -> String {
    let answer = call(admin, "GET", "/api/proxy/model", "").await.unwrap();
    let model: serde_json::Value = serde_json::from_str(&answer.body).unwrap();
    model["token"].as_str().unwrap().to_owned()
}

/// Each group gets its share, so that a rebalance changes few records.
const SLOTS: [(RangeInclusive<u16>, u32); 9] = [
    (0..=99, 1),
    (100..=199, 3),
    (200..=299, 2),
    (300..=399, 4),
    (400..=504, 1),
    (505..=609, 2),
    (610..=714, 3),
    (715..=819, 4),
    (820..=1023, 5),
];

impl Deref for HungPeers {
    type Target = Product;

    fn deref(&self) -> &Product {
        &self.product
    }
}

impl DerefMut for HungPeers {
    fn deref_mut(&mut self) -> &mut Product {
        &mut self.product
    }
}

impl HungPeers {
    pub(super) async fn new() -> Self {
        // The lock must be renewed during the test, and outlast a stall of a busy machine.
        let bed = Bed::with_settings("leader_lease = \"8s\"\n");
        let server = behind_a_relay(bed.redis_with("maxmemory 100mb").await).await;
        let doubles = [(); 2].map(|()| {
            let data = Server::start(&["--maxmemory", "100mb"]);
            let double = Double::before(&data);
            (data, double)
        });
        let builder = Product::groups(&[1, 1])
            .without_sentinels()
            .masters([server.addr().to_owned()])
            .masters(doubles.iter().map(|(_, double)| double.addr.clone()));
        let board = bed.dashboard().await;
        let product = builder
            .slots(&SLOTS)
            .proxies(1)
            .start_with(bed, board)
            .await;
        let limit = ["CONFIG", "SET", "maxmemory", "100mb"];
        for server in product.groups.iter().flatten() {
            server.call(&limit).await.unwrap();
        }
        let (bed, board) = (&product.bed, &product.board);
        let (Proxy { process, .. }, net) = bed.relayed_proxy().await;
        let bad = Remote { process, net };
        board.put(&format!("proxy/create/X/{}", bad.addr())).await;
        until("the fence is armed", async || {
            bad.process.log().contains("stall fence enabled")
        })
        .await;
        Self {
            good_token: token(&product.proxies[0].admin).await,
            bad_token: token(bad.addr()).await,
            spare: vec![bed.redis().await, bed.redis().await],
            more: bed.sentinel(&neighbour("codis-sentinel")).await,
            server,
            bad,
            sentinel: None,
            _doubles: doubles,
            product,
        }
    }

    /// Adds three sentinels of ours, of which the last one will hang.
    pub(super) async fn add_sentinels(&mut self) {
        let binary = neighbour("codis-sentinel");
        for _ in 0..2 {
            let sentinel = self.bed.sentinel(&binary).await;
            self.sentinels.push(sentinel);
        }
        let third = behind_a_relay(self.bed.sentinel(&binary).await).await;
        let addrs = self.sentinels.iter().map(|sentinel| sentinel.addr.as_str());
        for addr in addrs.chain([third.addr()]) {
            self.board.put(&format!("sentinels/add/X/{addr}")).await;
        }
        self.sentinel = Some(third);
        self.sentinels_are_ready(3).await;
    }

    /// Waits until `count` sentinels know each other and the replicas, and are in sync.
    pub(super) async fn sentinels_are_ready(&self, count: usize) {
        let has = |fields: &MasterFields, name: &str, value: &str| {
            fields.get(name).is_some_and(|held| held == value)
        };
        let is_ready = |stats: &SentinelStats| {
            ["demo-1", "demo-2"].iter().all(|name| {
                let link = |slave| has(slave, "master-link-status", "ok");
                stats.sentinel.get(*name).is_some_and(|monitored| {
                    let slaves = &monitored.slaves;
                    has(&monitored.master, "num-other-sentinels", "2")
                        && slaves.len() == 1
                        && slaves.iter().all(link)
                })
            })
        };
        until(
            "the sentinels know each other and the replicas",
            async || {
                let section = self.board.stats().await.sentinels;
                !section.model.out_of_sync
                    && section.stats.values().filter(|s| is_ready(s)).count() >= count
            },
        )
        .await;
    }

    /// Makes them all hang.
    pub(super) async fn hang(&self, how: Hang) {
        self.server.hang(how).await;
        self.bad.hang(how).await;
        if let Some(sentinel) = &self.sentinel {
            sentinel.hang(how).await;
        }
    }

    pub(super) async fn go_on(&self) {
        self.server.go_on().await;
        self.bad.go_on().await;
    }

    /// As statistics name those that hang.
    pub(super) fn hung(&self) -> Vec<&str> {
        let sentinel = self.sentinel.as_ref().map(Remote::addr);
        let hung = [self.server.addr(), &self.bad_token];
        hung.into_iter().chain(sentinel).collect()
    }

    pub(super) async fn term(&self) -> u64 {
        let who = self.board.get("/topom/leader").await;
        assert!(who["lease_left_ms"].as_u64().unwrap() > 0, "{who}");
        who["term"].as_u64().unwrap()
    }

    /// The slots as the proxy that is well has them.
    pub(super) async fn held_by_good(&self) -> Vec<Slot> {
        let answer = call(&self.proxies[0].admin, "GET", "/proxy/slots", "")
            .await
            .unwrap();
        codis_core::json::decode(answer.body.as_bytes()).unwrap()
    }

    /// Waits until the peers that hung have caught up.
    pub(super) async fn all_in_step(&self) {
        let wanted = self.board.get("/topom/slots").await;
        until("the proxy that hung holds what is wanted", async || {
            let held = call(self.bad.addr(), "GET", "/proxy/slots", "")
                .await
                .unwrap();
            let held: serde_json::Value = serde_json::from_str(&held.body).unwrap();
            let same = |id: usize| {
                let names = ["backend_addr", "migrate_from", "locked"];
                names.iter().all(|name| held[id][name] == wanted[id][name])
            };
            (0..1024).all(same)
        })
        .await;
        until("nobody is stale", async || {
            let stats = self.board.stats().await;
            stats.group.stats.values().all(|s| s.age_ms.is_none())
                && stats.proxy.stats.values().all(|s| s.age_ms.is_none())
        })
        .await;
    }

    /// Checks that a dashboard that is shutting down waits for no hung peer.
    pub(super) async fn process_ends(&mut self) {
        let took = std::time::Instant::now();
        assert!(self.board.process.ended().await.success());
        let took = took.elapsed();
        assert!(took < std::time::Duration::from_secs(15), "{took:?}");
    }
}
