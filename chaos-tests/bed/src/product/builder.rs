//! Starts a whole product: a dashboard, groups, slots, sentinels and proxies, in that order.
//!
//! `Product::groups(&[1, 0]).proxies(1).start().await` has a group with one replica and all slots,
//! a group without either, and a proxy. It is the standard product of [`codis_cluster::standard`],
//! unless the test selects another [`Mode`].

use std::ops::RangeInclusive;
use std::path::PathBuf;

use codis_cluster::standard::HAS_IDS;
use codis_core::slot::SLOTS;

use super::{Bed, Dashboard, PRODUCT, Proxy, Redis, mappings, neighbour, redis_call, standard};

/// A running product.
pub struct Product {
    pub board: Dashboard,
    /// The servers of groups 1, 2 and so on, the first master first.
    pub groups: Vec<Vec<Redis>>,
    pub sentinels: Vec<Redis>,
    pub proxies: Vec<Proxy>,
    /// Dropped last: it has the logs that the processes print when a test fails.
    pub bed: Bed,
}

/// The kinds of products. All but the first have plain servers, write mode 0 and no read leases.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Standard,
    Asynchronous,
    StockSentinels,
    WithoutSentinels,
}

/// The description of a [`Product`].
#[must_use]
pub struct Builder {
    /// The number of replicas of each group that the builder starts.
    replicas: Vec<usize>,
    /// The masters of further groups, which the test has started.
    masters: Vec<String>,
    slots: Vec<(RangeInclusive<u16>, u32)>,
    mode: Mode,
    has_ids: bool,
    name: &'static str,
    timers: String,
    proxies: usize,
    settings: String,
    proxy_settings: String,
    server_settings: Vec<(String, String)>,
    server_program: Option<PathBuf>,
}

impl Product {
    /// Describes a product with one group for each number of replicas. Group 1 has all slots.
    pub fn groups(replicas: &[usize]) -> Builder {
        Builder {
            replicas: replicas.to_vec(),
            masters: Vec::new(),
            slots: vec![(0..=1023, 1)],
            mode: Mode::Standard,
            has_ids: HAS_IDS,
            name: PRODUCT,
            timers: String::new(),
            proxies: 0,
            settings: String::new(),
            proxy_settings: String::new(),
            server_settings: Vec::new(),
            server_program: None,
        }
    }

    /// Describes groups of two servers for tests that need no failover and no result of a poll.
    /// Slot `s` belongs to group `s % groups + 1`.
    pub fn interleaved(groups: usize) -> Builder {
        let owner = |slot: usize| (slot as u16..=slot as u16, (slot % groups + 1) as u32);
        let mut slots = Vec::from_iter((0..SLOTS).map(owner));
        slots.sort_by_key(|(_, group)| *group);
        Self::groups(&vec![1; groups])
            .slots(&slots)
            .settings("sentinel_down_after = \"60s\"")
            .timers("polls=2")
    }

    /// Returns the first server of each of the `N` groups.
    pub fn masters<const N: usize>(&self) -> [&Redis; N] {
        assert_eq!(self.groups.len(), N);
        std::array::from_fn(|group| &self.groups[group][0])
    }

    /// Returns the client address of the first proxy.
    pub fn data(&self) -> &str {
        &self.proxies[0].data
    }

    /// Writes `key` through the first proxy.
    pub async fn set(&self, key: &str) {
        redis_call(self.data(), &["SET", key, "v"]).await.unwrap();
    }

    /// Returns the client addresses of all proxies.
    pub fn data_addrs(&self) -> Vec<String> {
        self.proxies.iter().map(|it| it.data.clone()).collect()
    }
}

/// Prevents moving fields out with a pattern, which would end the processes that it omits.
impl Drop for Product {
    fn drop(&mut self) {}
}

impl Builder {
    /// Adds a group for each of these running servers.
    pub fn masters(mut self, addrs: impl IntoIterator<Item = String>) -> Self {
        self.masters.extend(addrs);
        self
    }

    /// Assigns each range to its group, and leaves the other slots offline.
    pub fn slots(mut self, slots: &[(RangeInclusive<u16>, u32)]) -> Self {
        self.slots = slots.to_vec();
        self
    }

    /// Selects three `codis-sentinel` with leases, but no other part of the standard product.
    pub fn asynchronous(mut self) -> Self {
        self.mode = Mode::Asynchronous;
        self
    }

    /// Selects three `redis-sentinel`.
    pub fn stock_sentinels(mut self) -> Self {
        self.mode = Mode::StockSentinels;
        self
    }

    /// Selects a product without automatic failover.
    pub fn without_sentinels(mut self) -> Self {
        self.mode = Mode::WithoutSentinels;
        self
    }

    /// Starts the servers without `codis-server-start`, and keeps the rest of the standard product.
    pub fn without_ids(mut self) -> Self {
        self.has_ids = false;
        self
    }

    /// Replaces the name of the product.
    pub fn named(mut self, name: &'static str) -> Self {
        self.name = name;
        self
    }

    /// Scales timers of the daemons, as in `late-member=1`.
    pub fn timers(mut self, pairs: &str) -> Self {
        self.timers += &format!(" {pairs}");
        self
    }

    pub fn proxies(mut self, count: usize) -> Self {
        self.proxies = count;
        self
    }

    /// Adds lines to the file of each dashboard.
    pub fn settings(mut self, lines: &str) -> Self {
        self.settings += &format!("\n{lines}\n");
        self
    }

    /// Adds lines to the file of each proxy.
    pub fn proxy_settings(mut self, lines: &str) -> Self {
        self.proxy_settings += &format!("\n{lines}\n");
        self
    }

    /// Adds a setting to the file of each server of a standard product.
    pub fn server_setting(mut self, name: &str, value: &str) -> Self {
        self.server_settings.push((name.into(), value.into()));
        self
    }

    /// Runs another version as the servers of the standard product.
    pub fn server_program(mut self, program: Option<PathBuf>) -> Self {
        self.server_program = program;
        self
    }

    /// Returns when replicas and sentinels are in sync, and the proxies are online.
    pub async fn start(mut self) -> Product {
        if self.mode == Mode::Standard {
            self.timers.insert_str(0, standard::TIMERS);
        }
        let mut bed = Bed::with_settings(&self.settings);
        bed.has_defaults = self.mode == Mode::Standard;
        (bed.product, bed.timers) = (self.name.to_owned(), self.timers.clone());
        let board = bed.dashboard().await;
        self.complete(bed, board).await
    }

    /// The same with one proxy, which reports a late member as soon as a shipped one does.
    pub async fn start_strict(self) -> Product {
        self.timers("late-member=1").proxies(1).start().await
    }

    /// Starts it with a dashboard that already leads on `bed`, whose file has the write mode.
    pub async fn start_with(self, bed: Bed, board: Dashboard) -> Product {
        assert!(bed.settings.contains(&self.settings), "unused settings");
        assert!(self.mode != Mode::Standard, "select a mode");
        self.complete(bed, board).await
    }

    fn sentinel_program(&self) -> Option<PathBuf> {
        match self.mode {
            Mode::Standard | Mode::Asynchronous => Some(neighbour("codis-sentinel")),
            Mode::StockSentinels => Some("redis-sentinel".into()),
            Mode::WithoutSentinels => None,
        }
    }

    async fn complete(self, mut bed: Bed, board: Dashboard) -> Product {
        bed.proxy_settings += &self.proxy_settings;
        bed.server_program.clone_from(&self.server_program);
        bed.server_settings.clone_from(&self.server_settings);
        let mut product = Product {
            board,
            groups: Vec::new(),
            sentinels: Vec::new(),
            proxies: Vec::new(),
            bed,
        };
        let (bed, board) = (&product.bed, &product.board);
        if let Some(program) = self.sentinel_program() {
            product.sentinels = bed.unregistered_sentinels(&program).await;
        }
        for (id, replicas) in (1..).zip(&self.replicas) {
            let servers = match self.mode {
                Mode::Standard if self.has_ids => {
                    bed.identified(*replicas, &product.sentinels).await
                }
                _ => bed.replicated(*replicas).await,
            };
            board.fill_group(id, &servers).await;
            product.groups.push(servers);
        }
        for (id, addr) in (self.replicas.len() + 1..).zip(&self.masters) {
            board.put(&format!("group/create/X/{id}")).await;
            board.put(&format!("group/add/X/{id}/{addr}")).await;
        }
        for ranges in self.slots.chunk_by(|one, next| one.1 == next.1) {
            board.put_body("slots/assign/X", &mappings(ranges)).await;
        }
        if !product.sentinels.is_empty() {
            let replicas = self.replicas.first().copied().unwrap_or(0);
            bed.register(&product.sentinels, board, replicas).await;
        }
        for _ in 0..self.proxies {
            product.proxies.push(bed.online_proxy(board).await);
        }
        if self.mode == Mode::Standard {
            product.until_standard(self.has_ids).await;
        }
        product
    }
}
