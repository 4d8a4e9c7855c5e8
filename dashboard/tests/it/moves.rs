//! Slot actions of a dashboard process: servers that speak SLOTS*, real proxies, and clients that
//! never stop.

mod cancel;
mod copies;
mod crash;
mod dark;
mod failover;
mod fence;
mod hung;
mod kills;
mod leaders;
mod load;
mod notifications;
mod promoted;
mod replicas;
mod routes;
mod stock;

use std::net::TcpStream;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering;

use codis_core::api::{SlotActionSection, Stats};
use codis_core::model::{ActionState, SlotMapping};

use codis_bed::double::Double;
use codis_bed::plain::Server;
use codis_bed::product::{Bed, Builder, Dashboard, Product, Proxy, call, until};
use codis_bed::proxy_double::ProxyDouble;
use load::{Load, keys_of};

/// Slots that move in a test, and the keys of each.
const SLOTS: std::ops::Range<u16> = 0..12;
const KEYS: usize = 6;
const DATABASES: u32 = 2;

/// A group of one server that knows its slots.
struct SlotServer {
    data: Server,
    double: Double,
}

impl SlotServer {
    fn new() -> Self {
        let data = Server::start(&[]);
        let double = Double::before(&data);
        // A batch takes a while, so that clients meet it.
        double.knobs().batch_millis.store(2, Ordering::Relaxed);
        Self { data, double }
    }

    /// Those of `keys` that are here.
    fn has(&self, db: u32, keys: &[String]) -> usize {
        let mut client = self.data.client();
        client.text(&["SELECT", &db.to_string()]);
        let is_here = |key: &&String| client.text(&["EXISTS", key.as_str()]) == "1";
        keys.iter().filter(is_here).count()
    }
}

/// Whether a server has commands for slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Codis,
    Stock,
}

/// Groups of one server each, and two proxies; group 1 has all slots.
struct Migration {
    product: Product,
    sites: Vec<SlotServer>,
}

impl Deref for Migration {
    type Target = Product;

    fn deref(&self) -> &Product {
        &self.product
    }
}

impl DerefMut for Migration {
    fn deref_mut(&mut self) -> &mut Product {
        &mut self.product
    }
}

impl Migration {
    async fn new(settings: &str, groups: usize) -> Self {
        Self::of(settings, &vec![Kind::Codis; groups]).await
    }

    async fn of(settings: &str, kinds: &[Kind]) -> Self {
        let (builder, sites) = Self::describe(kinds);
        let product = builder.settings(settings).start().await;
        // Keys move by commands only beside a proxy of Codis 3.2.
        if kinds.iter().all(|it| *it == Kind::Codis) {
            ProxyDouble::join(&product.board).await;
        }
        Self { product, sites }
    }

    /// Two groups under a dashboard that already leads.
    async fn around(bed: Bed, board: Dashboard) -> Self {
        let (builder, sites) = Self::describe(&[Kind::Codis; 2]);
        let product = builder.start_with(bed, board).await;
        ProxyDouble::join(&product.board).await;
        Self { product, sites }
    }

    fn describe(kinds: &[Kind]) -> (Builder, Vec<SlotServer>) {
        let sites: Vec<SlotServer> = kinds.iter().map(|_| SlotServer::new()).collect();
        let addrs = sites.iter().zip(kinds).map(|(site, kind)| match kind {
            Kind::Codis => site.double.addr.clone(),
            Kind::Stock => site.data.addr(),
        });
        (
            Product::groups(&[])
                .without_sentinels()
                .masters(addrs)
                .proxies(2),
            sites,
        )
    }

    /// Clients of both proxies.
    fn load(&self) -> Load {
        Load::start(self.data_addrs(), keys_of(SLOTS, KEYS), DATABASES)
    }

    async fn slots(&self) -> Vec<SlotMapping> {
        self.board.stats().await.slots
    }

    async fn slot_action(&self) -> SlotActionSection {
        self.board.stats().await.slot_action
    }

    /// Waits until the slots of the test belong to `group` and have no action.
    async fn moved_to(&self, group: u32) {
        until("all slots have moved", async || {
            let slots = self.slots().await;
            SLOTS.map(usize::from).all(|id| {
                slots[id].group_id == group && slots[id].action.state == ActionState::Nothing
            })
        })
        .await;
    }

    /// Each answered increment is there once, on the group that the record names and on no other.
    async fn check(&self, load: Load, may_fail: bool) {
        let late = self.late_keys(load, may_fail).await;
        assert!(late.is_empty(), "on another group as well: {late:?}");
    }

    /// The keys that another group has too, after the same check of all others.
    async fn late_keys(&self, load: Load, may_fail: bool) -> Vec<String> {
        let ledger = load.stop(may_fail);
        let slots = self.slots().await;
        let mut late = Vec::new();
        for ((db, key), counted) in ledger {
            let slot = codis_core::slot::SlotId::of_key(key.as_bytes()).get();
            let owner = slots[usize::from(slot)].group_id;
            let mut at_owner = 0;
            let mut is_late = false;
            for (group, site) in (1..).zip(&self.sites) {
                let mut client = site.data.client();
                client.text(&["SELECT", &db.to_string()]);
                let value = client.text(&["GET", &key]);
                if group == owner {
                    at_owner = value.parse().unwrap_or(0);
                } else if TcpStream::connect(&site.double.addr).is_ok() {
                    is_late |= value != "(nil)";
                }
            }
            if is_late {
                late.push(format!("{key} in db {db}"));
                continue;
            }
            assert!(
                counted.contains(at_owner),
                "{key} in db {db} of group {owner} is {at_owner}: {counted:?}"
            );
        }
        self.until_proxies_are_filled().await;
        late
    }

    /// Both proxies hold what the dashboard wants.
    async fn until_proxies_are_filled(&self) {
        let wanted = self.board.get("/topom/slots").await;
        for Proxy { admin, .. } in &self.proxies {
            until("the proxy holds what is wanted", async || {
                let held = call(admin, "GET", "/proxy/slots", "").await.unwrap();
                let held: serde_json::Value = serde_json::from_str(&held.body).unwrap();
                SLOTS.map(usize::from).all(|id| {
                    ["backend_addr", "migrate_from", "locked"]
                        .iter()
                        .all(|name| held[id][name] == wanted[id][name])
                })
            })
            .await;
        }
    }
}

/// The states of the slots of a test.
fn states(stats: &Stats) -> Vec<ActionState> {
    let slots = stats.slots[usize::from(SLOTS.start)..usize::from(SLOTS.end)].iter();
    slots.map(|slot| slot.action.state).collect()
}

/// Migrates all slots of the test while clients write to them through two proxies.
async fn slots_move_under_load(settings: &str) {
    let stage = Migration::new(settings, 3).await;
    // A replica of the group that the slots go to, which proxies may read from.
    let replica = stage.bed.redis().await;
    let (host, port) = stage.sites[1].double.addr.split_once(':').unwrap();
    replica.call(&["REPLICAOF", host, port]).await.unwrap();
    let path = format!("group/add/X/2/{}", replica.addr);
    stage.board.put(&path).await;
    let path = format!("group/replica-groups/X/2/{}/1", replica.addr);
    stage.board.put(&path).await;
    let load = stage.load();
    load.warm_up();
    let (first, last) = (SLOTS.start, SLOTS.end - 1);
    let path = format!("slots/action/create-range/X/{first}/{last}/2");
    stage.board.put("slots/action/disabled/X/1").await;
    stage.board.put(&path).await;
    let refused = stage.board.assign(first..=last, 3).await;
    assert_eq!(
        (refused.status, refused.cause().as_str()),
        (800, "slot-[0] action already exists")
    );
    stage.board.put("slots/action/disabled/X/0").await;
    stage.moved_to(2).await;
    load.go_on();
    stage.check(load, false).await;
    until("the replica may be read from again", async || {
        let held = call(&stage.proxies[0].admin, "GET", "/proxy/slots", "")
            .await
            .unwrap();
        let held: serde_json::Value = serde_json::from_str(&held.body).unwrap();
        held[0]["replica_groups"][0][0] == replica.addr.as_str()
    })
    .await;
    until("nothing is shown as under way", async || {
        let shown = stage.slot_action().await;
        shown.progress.status.is_empty() && shown.executor == 0 && shown.slots.is_empty()
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn slots_move_semi_asynchronously_under_load() {
    slots_move_under_load("migration_async_numkeys = 2\n").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn codis_servers_get_whole_copies_once_all_proxies_are_ours() {
    let (builder, sites) = Migration::describe(&[Kind::Codis; 2]);
    let product = builder.start().await;
    let stage = Migration { product, sites };
    let load = stage.load();
    load.warm_up();
    let path = format!("slots/action/create-range/X/0/{}/2", SLOTS.end - 1);
    stage.board.put(&path).await;
    stage.moved_to(2).await;
    load.go_on();
    assert_eq!(
        stage.sites[0].double.knobs().seen("SLOTSMGRTTAGSLOT-ASYNC"),
        0
    );
    stage.late_keys(load, false).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn slots_move_synchronously_under_load() {
    slots_move_under_load("migration_method = \"sync\"\n").await;
}
