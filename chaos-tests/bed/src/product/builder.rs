//! Starts a whole product: a dashboard, groups, slots, sentinels and proxies, in that order.
//!
//! `Product::groups(&[1, 0]).sentinels().proxies(1).start().await` has a group with one replica
//! and all slots, a group without either, three sentinels and a proxy.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::{Bed, Dashboard, Proxy, Redis, neighbour};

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

/// The description of a [`Product`].
#[must_use]
pub struct Builder {
    /// The number of replicas of each group that the builder starts.
    replicas: Vec<usize>,
    /// The masters of further groups, which the test has started.
    masters: Vec<String>,
    slots: Vec<(RangeInclusive<u16>, u32)>,
    sentinel: Option<PathBuf>,
    proxies: usize,
    settings: String,
    proxy_settings: String,
}

impl Product {
    /// Describes a product with one group for each number of replicas. Group 1 has all slots.
    pub fn groups(replicas: &[usize]) -> Builder {
        Builder {
            replicas: replicas.to_vec(),
            masters: Vec::new(),
            slots: vec![(0..=1023, 1)],
            sentinel: None,
            proxies: 0,
            settings: String::new(),
            proxy_settings: String::new(),
        }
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

    /// Adds three `codis-sentinel`.
    pub fn sentinels(mut self) -> Self {
        self.sentinel = Some(neighbour("codis-sentinel"));
        self
    }

    /// Adds three `redis-sentinel`.
    pub fn stock_sentinels(mut self) -> Self {
        self.sentinel = Some("redis-sentinel".into());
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

    /// Returns when replicas and sentinels are in sync, and the proxies are online.
    pub async fn start(self) -> Product {
        let bed = Bed::with_settings(&self.settings);
        let board = bed.dashboard().await;
        self.start_with(bed, board).await
    }

    /// The same with a dashboard that already leads on `bed`.
    pub async fn start_with(self, mut bed: Bed, board: Dashboard) -> Product {
        assert!(bed.settings.contains(&self.settings), "unused settings");
        bed.proxy_settings += &self.proxy_settings;
        let mut product = Product {
            board,
            groups: Vec::new(),
            sentinels: Vec::new(),
            proxies: Vec::new(),
            bed,
        };
        let (bed, board) = (&product.bed, &product.board);
        for (id, replicas) in (1..).zip(&self.replicas) {
            let servers = bed.replicated(*replicas).await;
            board.fill_group(id, &servers).await;
            product.groups.push(servers);
        }
        for (id, addr) in (self.replicas.len() + 1..).zip(&self.masters) {
            board.put(&format!("group/create/X/{id}")).await;
            board.put(&format!("group/add/X/{id}/{addr}")).await;
        }
        for (slots, group) in self.slots {
            board.give(slots, group).await;
        }
        if let Some(program) = &self.sentinel {
            let replicas = self.replicas.first().copied().unwrap_or(0);
            product.sentinels = bed.sentinels(program, board, replicas).await;
        }
        for _ in 0..self.proxies {
            product.proxies.push(bed.online_proxy(board).await);
        }
        product
    }
}
