//! Random sessions get the same replies through two proxies of the standard product as from one
//! server.
//!
//! A session is a list of steps on several connections, drawn from a seed. Each step runs on both
//! sides and is complete before the next one starts, so no reply depends on timing. The
//! reference is a real server and the connections share their keys.
//!
//! The same runs with all servers full, or unable to save, for most of a session.
//!
//! `CODIS_TEST_SEEDS=1-500` runs more seeds, and `CODIS_TEST_SEEDS=7` one of them.

mod compare;
mod player;
mod sessions;
mod templates;

use std::ops::RangeInclusive;

use codis_bed::condition::Condition;
use codis_bed::plain::{Client, Server};
use codis_bed::product::{Builder, Product, until_leased};
use codis_bed::seeds::{seeds, seeds_or};

use player::Player;

/// For each kind of database, with servers in an unusual state.
const SEEDS_UNWELL: RangeInclusive<u64> = 1..=2;
const GROUPS: usize = 3;
/// A high `hz` makes blocking reads time out promptly.
const HZ: &str = "200";

/// The kind of the databases that a session uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Pinned,
    Sharded,
    /// Database 0 of a product whose slots are all on one group.
    Unsharded,
}

impl Kind {
    const fn databases(self) -> [&'static str; 2] {
        match self {
            Self::Pinned => ["1", "2"],
            Self::Sharded => ["0", "3"],
            Self::Unsharded => ["0", "1"],
        }
    }
}

/// Two proxies in front of three groups, and the server that they are compared with.
struct Sides {
    product: Product,
    reference: Server,
}

impl Sides {
    async fn start() -> Self {
        Self::of(Product::interleaved(GROUPS)).await
    }

    async fn of(product: Builder) -> Self {
        let mut product = product
            .proxy_settings("proxy_allow_flush = true\nha_hold = \"15s\"")
            .start()
            .await;
        for master in product.masters::<GROUPS>() {
            master.call(&["CONFIG", "SET", "hz", HZ]).await.unwrap();
        }
        // Not at the owner of slot 0, which gets the requests that have no keys.
        product.board.put("db/pin/X/1,2?slot=1").await;
        // The proxies come last. A pin is refused while a new one is slow.
        for _ in 0..2 {
            let proxy = product.bed.online_proxy(&product.board).await;
            until_leased(&proxy.admin).await;
            // A proxy connects to the channel between proxies in the background, when it first
            // needs it. The confirmation of a subscription shows that it has.
            let mut client = Client::connect(&proxy.data);
            assert_eq!(client.text(&["SUBSCRIBE", "start"]), "subscribe start 1");
            assert_eq!(client.text(&["RESET"]), "RESET");
            product.proxies.push(proxy);
        }
        let reference = Server::start(&["--hz", HZ]);
        Self { product, reference }
    }

    /// Connects to the proxy of the connection with this index.
    fn client(&self, index: usize) -> Client {
        Client::connect(&self.product.proxies[index % 2].data)
    }

    /// Returns the addresses of the masters and of the reference.
    fn servers(&self) -> impl Iterator<Item = String> {
        let masters = self.product.masters::<GROUPS>().map(|it| it.addr.clone());
        masters.into_iter().chain([self.reference.addr()])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pinned_database_replies_like_one_server() {
    run(&Sides::start().await, Kind::Pinned, None, seeds());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sharded_database_replies_like_one_server_or_refuses() {
    run(&Sides::start().await, Kind::Sharded, None, seeds());
}

#[tokio::test(flavor = "multi_thread")]
async fn database_0_on_one_group_replies_like_one_server() {
    let product = Product::interleaved(GROUPS).slots(&[(0..=1023, 1)]);
    run(&Sides::of(product).await, Kind::Unsharded, None, seeds());
}

#[tokio::test(flavor = "multi_thread")]
async fn full_servers_accept_what_one_full_server_accepts() {
    run_unwell(Condition::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsavable_servers_accept_what_one_unsavable_server_accepts() {
    run_unwell(Condition::Unsavable).await;
}

async fn run_unwell(state: Condition) {
    let sides = Sides::start().await;
    for kind in [Kind::Pinned, Kind::Sharded] {
        run(&sides, kind, Some(state), seeds_or(SEEDS_UNWELL));
    }
}

fn run(sides: &Sides, kind: Kind, state: Option<Condition>, seeds: RangeInclusive<u64>) {
    for seed in seeds {
        let mut player = Player::new(sides, kind);
        let steps = sessions::draw(seed, kind, state);
        if let Err(difference) = steps.iter().try_for_each(|step| player.play(step)) {
            panic!(
                "{}\nCODIS_TEST_SEEDS={seed}: {difference}",
                player.transcript
            );
        }
    }
}
